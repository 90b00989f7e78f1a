"""What a real rewind must not damage: files with hard links, a clone, and read-only files."""

import os

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.reasons import CANNOT_REWIND, REWIND_NOT_BEGUN
from pgregent.member.server.datadir import clone
from tests.member.server.datadir.diverging import follows
from tests.member.server.datadir.rewind_helpers import diverged
from tests.member.server.storage.layout import link, write
from tests.rigs.postgresql.members import Members, upstream
from tests.rigs.refusals import refused


async def test_hard_links_of_another_version_prevent_a_rewind_and_a_clone_expires(
    members: Members,
) -> None:
    n1, n2 = await diverged(members)
    await n1.stop(False)
    location, space = members.root / "tables", n1.config.data_dir / "pg_tblspc/7"
    link(space, location)
    write(location / "PG_9_1/5/unlinked")
    os.link(write(location / f"PG_{n1.config.major}_1/5/6"), location / "PG_9_1/5/6")
    with refused(CANNOT_REWIND, location / "PG_9_1"):
        await n1.prepare_rewind(upstream(n2))
    with refused(REWIND_NOT_BEGUN, location / "PG_9_1"):
        await n1.rewind(upstream(n2))
    (location / "PG_9_1/5/6").rename(members.root / "linked")
    await n1.prepare_rewind(upstream(n2))
    space.unlink()

    await n1.prepare_clone(upstream(n2))
    for server in (n1, n2):
        write_file(server.config.data_dir / "read-only", "", members.owner, mode=0o400)
    await n1.rewind(upstream(n2))
    assert (n1.config.data_dir / "read-only").stat().st_mode & 0o777 == 0o400
    assert clone.completed_clone(n1.config) is None
    await follows(members, n1, n2)
