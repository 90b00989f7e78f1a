"""Creates a new cluster's data directory from a backup (bootstrap.method).

The configured command restores the backup. PostgreSQL then recovers it in single-user mode, so that
no client can connect, and finally starts a new timeline.
"""

import asyncio
import logging
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pgregent.adapters.postgres import conf_format
from pgregent.adapters.postgres.atomic_files import remove_file, write_file
from pgregent.adapters.postgres.conf import conf_files, hba
from pgregent.adapters.postgres.conf.auto_conf import strip_auto_conf
from pgregent.adapters.postgres.datadir import clone, replica_method
from pgregent.adapters.postgres.preflight import check_data_dir
from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Refused
from pgregent.ports.postgres import BackupBootstrap

OUTPUT_FILE = "bootstrap.log"
"""The file in the state directory with the last output of a failed command or recovery."""
_NO_ARCHIVE = {"restore_command": "false"}
"""PostgreSQL requires a restore_command. This one finds no file, so WAL comes only from pg_wal."""
_SINGLE_USER = {
    "hot_standby": "off",  # "on" needs max_connections as high as on the backup's source.
    "lc_messages": "C",
    "log_checkpoints": "off",
    "log_destination": "stderr",
    "log_line_prefix": "",
    "recovery_min_apply_delay": "0",
    "recovery_target_action": "promote",
}
_PASSWORD_SAFE_SETTINGS = {
    "default_transaction_read_only": "off",
    "log_error_verbosity": "terse",
    "log_min_duration_statement": "-1",
    "log_min_error_statement": "panic",
    "log_statement": "none",
    "password_encryption": "scram-sha-256",
    "shared_preload_libraries": "",
}
"""Settings that keep the superuser's password out of the server log and of extensions."""

_END = re.compile("LOG:  (recovery stopping|last completed transaction)")

log = logging.getLogger("pgregent")


async def restore(config: ServerConfig, restoration: BackupBootstrap) -> None:
    """Restore the backup into the existing, empty `new_data_dir`. Raises Refused, Unavailable."""
    fresh, name = clone.new_data_dir(config), f"bootstrap.{restoration.method.name}"
    work_dir = clone.rename_to_unique(fresh)
    arguments = {"scope": config.scope, "datadir": str(work_dir)}
    try:
        await replica_method.run(
            config, restoration.method, work_dir, arguments, output_file=OUTPUT_FILE
        )
        check_data_dir(work_dir, config.bin_dir, "")
        # pgBackRest archives and restores only for the directory into which it restored the backup.
        restored = replace(config, data_dir=work_dir, config_dir=None)
        await asyncio.to_thread(_write_recovery_config, restored, restoration, config.state_dir)
        output = await _run_single_user(restored, config.state_dir, {})
        await asyncio.to_thread(_write_role, restored, conf_format.role_conf(conf_format.Role()))
        await _set_superuser(restored, config.state_dir)
    except Refused as error:
        raise Refused(f"{name}: could not create the cluster from the backup: {error}") from error
    ends = (line.removeprefix("LOG:  ") for line in output if _END.match(line))
    log.info("%s: %s", name, "; ".join(("recovered the backup", *ends)))
    work_dir.rename(fresh)


def _write_recovery_config(
    restored: ServerConfig, restoration: BackupBootstrap, state_dir: Path
) -> None:
    """Write the configuration with which the backup is recovered."""
    place, owner = restored.data_dir, restored.owner
    remove_file(place / "postmaster.pid")
    conf_format.ensure_base_conf(place, place, owner)
    # Settings in postgresql.auto.conf would override all others.
    removed = strip_auto_conf(place, owner, state_dir / conf_files.REMOVED_CONF)
    conf_files.write_static(restored)
    text = conf_format.settings({**_NO_ARCHIVE, **restoration.recovery})
    if restoration.keep_existing:
        found = (pair for pair in removed if pair[0].startswith(("recovery_", "restore_")))
        text += "".join(f"{name} = {raw}\n" for name, raw in found)
    _write_role(restored, text)
    conf_format.set_standby_signal(place, False, owner)
    write_file(place / "recovery.signal", b"", owner)


def _write_role(restored: ServerConfig, text: str) -> None:
    write_file(restored.data_dir / conf_format.ROLE_CONF, text, restored.owner)


async def _set_superuser(restored: ServerConfig, state_dir: Path) -> None:
    """Create the configured superuser and set its password: the backup may have a different one."""
    # psycopg 3.1 cannot quote without a connection. Here a line break would end the statement.
    role, password = hba.quote(restored.superuser.user), restored.superuser.password
    secret = f" PASSWORD E{conf_format.conf_value(password)}" if password else ""
    text = f"CREATE ROLE {role}\nALTER ROLE {role} SUPERUSER LOGIN{secret}\n"
    output = await _run_single_user(restored, state_dir, _PASSWORD_SAFE_SETTINGS, text)
    errors = [line for line in output if "ERROR:" in line and "already exists" not in line]
    if errors:
        raise Refused(f"could not set up superuser {restored.superuser.user}: {errors[0]}")


async def _run_single_user(
    restored: ServerConfig, state_dir: Path, settings: dict[str, str], statements: str = ""
) -> Sequence[str]:
    """Run PostgreSQL in single-user mode until it has recovered and executed `statements`. Return
    its last lines of output."""
    given = (f"--{name}={value}" for name, value in {**_SINGLE_USER, **settings}.items())
    code, lines = await tools.run_postgres(
        restored.bin_dir,
        ("--single", *restored.path_arguments, *given, "template1"),
        restored.owner,
        timeout=replica_method.TIMEOUT_S,
        env=tools.data_dir_environment(restored.data_dir),  # For restore_command.
        statements=statements,
    )
    if code:
        # The output of restore_command may contain a secret.
        output_file = state_dir / OUTPUT_FILE
        write_file(output_file, "".join(f"{line}\n" for line in lines))
        reasons = [line for line in lines if line.startswith(("FATAL:", "PANIC:"))]
        why = "; ".join(reasons) or f"exit code {code}"
        raise Refused(f"recovery failed: {why}; the last lines of output are in {output_file}")
    return lines
