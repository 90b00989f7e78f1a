"""Tests how a real clone or rewind treats what operators put into a data directory, such as
certificates and tablespaces."""

import os
import stat
from dataclasses import replace

import pytest

from pgregent.common.utilities.atomic_files import make_dir, write_file
from pgregent.postgres.formats import conf_format
from tests.member.server.monitor.liveness_helpers import primary
from tests.rigs.postgresql.members import NOBODY, Members, run, upstream
from tests.rigs.refusals import refused


@pytest.mark.parametrize("name", ["server.key", "tls/server.key"])
async def test_a_member_keeps_its_certificate_through_a_clone_and_a_rewind(
    members: Members, name: str
) -> None:
    n1, n2 = await primary(members), await members.add("n2")
    await n1.keep_slots(("n2",))
    keys = {server: server.config.data_dir / name for server in (n1, n2)}
    if name != "server.key":
        make_dir(keys[n1].parent, members.owner)
        for server in keys:
            parameters = {**server.config.parameters, "ssl_key_file": name}
            await server.reconfigure(replace(server.config, parameters=parameters))
    write_file(keys[n1], "of n1", members.owner)
    await n2.clone(upstream(n1))
    write_file(keys[n2], "of n2", members.owner)
    await members.start_standby(n2, n1)
    assert keys[n2].read_text() == "of n2"

    await n2.seal(1, NOBODY)
    await n2.promote(2, NOBODY, ("n1",))
    await run(n1, "CREATE TABLE public.diverged ()")
    await n1.stop(immediate=False)
    locked = n1.config.data_dir / conf_format.AUTO_CONF
    for path in (locked, keys[n1]):
        path.chmod(0o400)
    await n1.rewind(upstream(n2))
    assert stat.S_IMODE(locked.stat().st_mode) == 0o400
    (n1.config.data_dir / conf_format.BASE_CONF).unlink()
    await members.restart_standby(n1, n2)
    assert keys[n1].read_text() == "of n1"


async def test_clone_rejects_a_tablespace_inside_the_data_directory(
    members: Members,
) -> None:
    n1, n2 = await primary(members), await members.add("n2")
    await n2.clone(upstream(n1))
    inside = n2.config.data_dir / "space"
    inside.mkdir(mode=0o700)
    os.chown(inside, inside.parent.stat().st_uid, -1)
    await run(n1, f"CREATE TABLESPACE space LOCATION '{inside}'")
    with refused("inside_data_dir"):
        await n2.prepare_clone(upstream(n1))
