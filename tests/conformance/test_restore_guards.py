"""A restore changes no stanza of another cluster, and fills no disk."""

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.adapters.postgres.restore import ownership, placement
from pgregent.api.signed.restore import update_stanza
from pgregent.core.errors import Refused
from pgregent.core.types.register import Incarnation, Restore
from tests.conformance import pg
from tests.conformance.members import SMALL, Members
from tests.conformance.restores import Site


@pytest.mark.needs("pgbackrest")
async def test_only_its_owner_changes_a_stanza(members: Members) -> None:
    root, other = members.root, members.root / "other"
    call = [str(shutil.which("pgbackrest")), "--no-config", f"--repo1-path={root}/repo"]
    call += ["--stanza=main", "--log-level-file=off", f"--lock-path={root}/lock"]
    config = (await members.add("n1")).config
    site = Site(pg.Servers(members.bin_dir, root, members.template, members.owner), config)
    for place in (other, root / "own"):
        await site.run(members.bin_dir / "initdb", "--no-sync", place)
    push = f"{' '.join(call)} --pg1-path={root}/own archive-push %p"
    parameters = {**SMALL, "archive_mode": "on", "archive_command": push}
    config = replace(config, data_dir=root / "own", parameters=parameters)
    ours, theirs = (str(config.control_data(d).system_identifier) for d in (config.data_dir, other))
    await ownership.check(config, ours, theirs, None, undo=False)  # There is no stanza yet.
    await site.run(*call, f"--pg1-path={other}", "--no-online", "stanza-create")
    with pytest.raises(Refused) as refusal:
        await ownership.check(config, ours, theirs, None, undo=False)
    assert refusal.value.code == "foreign_archive"

    member = Incarnation("n1", "a")
    restore = Restore(1, member, 12, 0.0, member, theirs, 0.0)
    info = root / "repo/archive/main/archive.info"
    for settings, last in (
        (config, replace(restore, old_system_id="1")),
        (config, replace(restore, is_undo=True)),
        (replace(config, parameters={**parameters, "archive_mode": "off"}), restore),
    ):
        await update_stanza(settings, last, ours, original_is_gone=False)
        assert ours not in info.read_text()
    await update_stanza(config, restore, ours, original_is_gone=False)
    assert ours in info.read_text()


async def test_work_is_cancelled_while_the_disk_has_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    nearly_full = shutil.disk_usage(tmp_path)._replace(free=60 << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: nearly_full)
    work = asyncio.Future[None]()
    with pytest.raises(Refused) as refusal:
        await placement.watching_space(work, [tmp_path])
    assert (refusal.value.code, work.cancelled()) == ("no_space", True)
