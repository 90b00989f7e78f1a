"""A restore changes no stanza of another cluster."""

import shutil
from dataclasses import replace

import pytest

from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.core.errors import Refused
from pgregent.core.types.register import Incarnation, Restore
from pgregent.member.server.conf import own_archive
from pgregent.member.server.datadir import clone, inherited_archive, swap
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.archiver import archiver
from pgregent.operations.backups.restore import ownership
from pgregent.operations.backups.restore.service import update_stanza
from pgregent.postgres.connections import sql
from pgregent.postgres.pgbackrest.stanza import read_stanza
from tests.operations.backups.restore.restores import Site
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import SMALL, Members, run, upstream
from tests.rigs.refusals import refused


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

    member = Incarnation(name="n1", id="a")
    restore = Restore(
        id=1,
        member=member,
        term=12,
        at=0.0,
        old_primary=member,
        old_system_id=theirs,
        old_until=0.0,
    )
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


@pytest.mark.slow
async def test_a_copys_standby_does_not_get_the_archive_of_the_original(members: Members) -> None:
    primary, backup = await members.add("n1"), members.root / "backup"
    await members.start_primary(primary)
    await run(primary, "ALTER SYSTEM SET archive_mode = always")
    await run(primary, "ALTER SYSTEM SET archive_command = 'true original'")
    config = (await members.add("n2")).config
    await sql.close(await clone.ensure(config, upstream(primary)))
    clone.new_data_dir(config).rename(backup)
    await run(primary, "ALTER SYSTEM RESET archive_mode")
    await run(primary, "ALTER SYSTEM SET archive_command = 'true copy'")
    lines = await inherited_archive.overriding_lines(primary.config, {"archive_mode": "off"})
    own_archive.write_own_lines(primary.config, primary.config.data_dir, lines)

    method = ReplicaMethod(
        name="old", command=("sh", "-c", f'cp -a {backup}/. "$PGDATA"'), gets_parameters=False
    )
    await sql.close(
        await clone.ensure(config_with(config, replica_methods=(method,)), upstream(primary))
    )
    swap.swap(config)
    assert (await ownership.own_settings(config))["archive_mode"] == "off"
    turned_on = replace(config, parameters={**SMALL, "archive_mode": "on"})
    assert archiver(await ownership.own_settings(turned_on)) == "true copy"


async def test_an_overridden_archive_command_names_no_stanza(config: ServerConfig) -> None:
    push = f"{config.bin_dir}/pgbackrest archive-push %p --stanza="
    config.data_dir.mkdir()
    (config.data_dir / "postgresql.auto.conf").write_text(f"archive_command = '{push}copy'\n")
    with refused("foreign_archive"):
        await read_stanza(replace(config, parameters={"archive_command": f"{push}original"}))
