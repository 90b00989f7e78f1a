"""Checks data directories and configurations before an agent uses them."""

import asyncio
import contextlib
import logging
import os
import re
from collections.abc import Collection, Generator, Mapping
from dataclasses import replace
from pathlib import Path

from pgregent.common.adapters.dns import is_address
from pgregent.common.utilities.booleans import as_shown
from pgregent.core.errors import Refused
from pgregent.member.server.conf import awaited_files, first_hba
from pgregent.member.server.server_config import CLUSTER_PARAMETERS, ServerConfig
from pgregent.postgres.conf import agent_files, hba, hba_logins
from pgregent.postgres.conf.setting_lines import format_settings
from pgregent.postgres.conf.validation import parse, unknown_parameters
from pgregent.postgres.formats import conf_format
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs import installation
from pgregent.postgres.wal.control_file import controldata

log = logging.getLogger("pgregent")


DURABILITY_PARAMETERS = {
    "fsync": ("on",),
    "full_page_writes": ("on",),
    "synchronous_commit": ("on", "remote_apply"),
}
"""The parameters that can make acknowledged commits unsafe, with their allowed values."""


def check_parameters(parameters: Mapping[str, str]) -> None:
    """Raise Refused for a parameter with which an acknowledged commit could be lost."""
    found: list[str] = []
    for name, allowed in DURABILITY_PARAMETERS.items():
        value = parameters.get(name, allowed[0]).lower()
        if as_shown(value) not in allowed:
            found.append(
                f"postgresql.parameters.{name}: found {value}, expected {' or '.join(allowed)}: "
                "acknowledged commits could be lost; remove this parameter"
            )
    if found:
        raise Refused("\n".join(found))


def check_data_dir(data_dir: Path, bin_dir: Path, system_id: str) -> None:
    """Raise Refused unless `data_dir` is absent or empty, or matches the installed major version
    and `system_id` (if given)."""
    try:
        names = sorted(p.name for p in data_dir.iterdir())
    except FileNotFoundError:
        return
    except OSError as error:
        raise Refused(f"data_dir {data_dir}: {error.strerror}; expected a directory") from error
    if not names:
        return
    if "PG_VERSION" not in names:
        raise Refused(
            f"data_dir {data_dir}: found {', '.join(names[:3])}, expected an empty directory or a "
            "PostgreSQL data directory: set another data_dir, or move these files away"
        )
    found = (data_dir / "PG_VERSION").read_text().strip()
    installed = installation.postgres_version(bin_dir)
    if found != str(installed.major):
        raise Refused(
            f"data_dir {data_dir} was initialized by PostgreSQL {found}, but "
            f"{bin_dir} contains version {installed}; set bin_dir to version {found}"
        )
    control = controldata(bin_dir, data_dir)
    if system_id and (identifier := str(control.system_identifier)) != system_id:
        raise Refused(
            f"data_dir {data_dir}: found system identifier {identifier}, expected {system_id}: "
            "the directory belongs to another cluster; correct data_dir, or move it away",
            "other_cluster",
        )


def check_replication(config: ServerConfig) -> None:
    """Raise Refused for parameters with which PostgreSQL starts, but no standby can stream."""
    found: list[str] = []
    level = config.parameters.get("wal_level", "replica")
    if level.lower() == "minimal":
        found.append(
            f"postgresql.parameters.wal_level: found {level}, expected replica or logical: "
            "no standby could stream; remove this parameter"
        )
    minimums = {"max_wal_senders": 2, "max_replication_slots": 1 if config.slots.use_slots else 0}
    for name, minimum in minimums.items():
        value = config.parameters.get(name, "")
        if value.isdigit() and int(value) < minimum:
            found.append(
                f"postgresql.parameters.{name}: found {value}, expected at least {minimum}: "
                "standbys could not clone or stream; raise it, and add one for each member"
            )
    if found:
        raise Refused("\n".join(found))


async def check_configuration(config: ServerConfig, before: ServerConfig | None = None) -> None:
    """Raise Refused for a configuration that is unsafe, cannot start, or locks members out.

    Checks that need PostgreSQL's programs are skipped if those cannot run. `before` is the current
    configuration: an error that it already has does not block an unrelated change.
    """
    check_parameters(config.parameters)
    if before is not None and _startup_inputs(config) == _startup_inputs(before):
        return
    unknown = await unknown_parameters(config)
    if before is not None:
        # A change may keep what was ignored before, but must not add to it.
        unknown = unknown.keys() & (await unknown_parameters(before) if unknown else ())
    config = without_parameters(config, unknown)
    check_replication(config)
    await check_values(config)
    await check_files(config)
    if before is None or config.access.pg_hba != before.access.pg_hba:
        await asyncio.to_thread(check_members_login, config)
    await check_start(config)


async def current_custom_conf(config: ServerConfig) -> bytes | None:
    """Return the content of custom_conf, or its previous content if the new one is invalid."""
    if config.custom_conf_path is None:
        return config.custom_conf
    try:
        content = await asyncio.to_thread(agent_files.read_custom_conf, config.custom_conf_path)
        if content != config.custom_conf:
            await check_configuration(replace(config, custom_conf=content), config)
    except Refused as refused:
        log.error("%s; starting with the previous content of custom_conf", refused)
        return config.custom_conf
    return content


async def collect_errors(config: ServerConfig, *, on_member_host: bool, is_new: bool) -> list[str]:
    """Return all errors that would stop an agent from starting. With `on_member_host`, also check
    the configured directories on this machine. `is_new`: the cluster does not exist yet."""
    config = without_parameters(config, await unknown_parameters(config))
    found: list[str] = []
    with _collect_refusal(found):
        check_parameters(config.parameters)
    with _collect_refusal(found):
        check_replication(config)
    with _collect_refusal(found):
        if on_member_host:
            await check_files(config)
        else:
            check_own_login(config)
    with _collect_refusal(found):
        await check_values(config)
        if on_member_host:
            await check_start(config, is_new=is_new)
    return found


@contextlib.contextmanager
def _collect_refusal(found: list[str]) -> Generator[None]:
    try:
        yield
    except Refused as refused:
        found += str(refused).splitlines()


def without_parameters(config: ServerConfig, unknown: Collection[str]) -> ServerConfig:
    kept = {name: value for name, value in config.parameters.items() if name not in unknown}
    dropped = {name: value for name, value in config.parameters.items() if name in unknown}
    return replace(
        config, parameters=kept, unknown_parameters={**config.unknown_parameters, **dropped}
    )


async def check_values(instance: Instance) -> None:
    """Raise Refused for parameters that PostgreSQL's parser does not accept."""
    parameters = format_settings({**CLUSTER_PARAMETERS, **instance.parameters})
    result = await parse(instance.bin_dir, parameters.encode())
    if result.code:
        # The line numbers are those of a temporary file.
        shown = re.sub(r" line \d+(, near [^;]*)?", "", result.text)
        raise Refused(
            f"postgresql.parameters: PostgreSQL would not start: {shown}", "would_not_start"
        )


async def check_start(config: ServerConfig, *, is_new: bool = False) -> None:
    """Raise Refused if a trial start in a temporary data directory fails."""
    if found := await awaited_files.find_start_error(config, is_new=is_new):
        raise Refused(
            f"PostgreSQL would not start with this configuration: {found}", "would_not_start"
        )


async def check_no_new_files(config: ServerConfig, before: ServerConfig) -> None:
    """Raise Refused if a change names a further file in a data directory that is still empty. This
    member cannot tell whether the others have that file, without which they would not start."""
    if awaited_files.has_data(config) or _startup_inputs(config) == _startup_inputs(before):
        return
    awaited = (await awaited_files.try_start(config)).awaited
    if awaited and (added := awaited - (await awaited_files.try_start(before)).awaited):
        raise Refused(
            f"{config.name} has no data yet, so it cannot check {min(added)}; repeat the change "
            "when it has, or send it to another member",
            "would_not_start",
        )


def _startup_inputs(config: ServerConfig) -> tuple[object, ...]:
    return (
        config.parameters,
        config.access.pg_hba,
        config.access.pg_ident,
        config.access.pg_hosts,
        config.custom_conf,
    )


async def check_files(config: ServerConfig) -> None:
    """Raise Refused for an unwritable config_dir, a pg_hba that locks the agent out, or a
    custom_conf that is invalid or names another data directory."""
    await asyncio.to_thread(check_own_login, config)
    folder = config.config_dir
    if folder is not None and not folder.is_dir():
        if not _command_may_create_dirs(config):
            raise Refused(f"postgresql.config_dir {folder}: no such directory; create it")
    elif folder is not None and not os.access(folder, os.W_OK | os.X_OK):
        raise Refused(
            f"postgresql.config_dir {folder}: not writable by the agent; change its owner"
        )
    if config.custom_conf is None:
        return
    result = await parse(config.bin_dir, config.custom_conf)
    error = result.text if result.code else ""
    if not awaited_files.has_data(config):
        error = awaited_files.separate(error, config.data_dir).error
    if error:
        # PostgreSQL quotes the text near an error, which may be a secret.
        shown = re.sub(r", near [^;]*", "", error)
        raise Refused(
            f"postgresql.custom_conf: PostgreSQL would not start: {shown}", "would_not_start"
        )
    # pg_rewind would run recovery in the directory that this parameter names.
    if not result.code and result.data_directory not in ("", os.path.realpath(config.data_dir)):
        raise Refused(
            f"postgresql.custom_conf: found data_directory {result.data_directory}, expected none, "
            f"or postgresql.data_dir, which is {config.data_dir}: remove it from that file"
        )


def _command_may_create_dirs(config: ServerConfig) -> bool:
    """True if a command such as pg_createcluster may still create data_dir and config_dir."""
    commands = config.bootstrap.restoration is not None or any(
        m.command for m in config.cloning.replica_methods
    )
    return commands and not awaited_files.has_data(config)


def check_own_login(config: ServerConfig) -> None:
    """Raise Refused if pg_hba locks the agent out, or needs an unset replication password."""
    if _has_operator_hba(config):
        return
    _check_replication_password(config)
    user = config.superuser.user
    lines = first_hba.lines(config)
    has_secret = bool(config.superuser.password)
    if config.use_unix_socket:
        if not hba_logins.may_log_in(
            lines,
            hba_logins.Login(user=user, database="postgres", address="", has_password=has_secret),
        ):
            raise Refused(
                f"pg_hba: found no line `local all {user} {'…' if has_secret else 'peer'}`, "
                "expected one, because postgresql.use_unix_socket is true: the agent could not "
                "log in; add it",
                "hba_rejects",
            )
        return
    host = config.tcp_host
    addresses = ("127.0.0.1", "::1") if host == "localhost" else (host,)
    if not is_address(addresses[0]):
        return  # A host name's address may change, so it proves nothing.
    has_secret = has_secret or "sslcert" in config.superuser.options
    logins = (
        hba_logins.Login(user=user, database="postgres", address=address, has_password=has_secret)
        for address in addresses
    )
    if not any(hba_logins.may_log_in(lines, login) for login in logins):
        method = "scram-sha-256" if has_secret else "trust"
        line = f"host all {user} {addresses[0]}/{128 if ':' in addresses[0] else 32} {method}"
        qualifier = "" if has_secret else " without a password"
        raise Refused(
            f"pg_hba: no line allows the agent to connect to its own server at {host} as "
            f"{user}{qualifier}: add the line `{line}`, before any reject line",
            "hba_rejects",
        )


def _has_operator_hba(config: ServerConfig) -> bool:
    """True if the operator manages pg_hba.conf. It can change at any time, so it is not checked."""
    return not config.access.pg_hba and os.path.exists(config.conf_dir / conf_format.HBA_CONF)


def _check_replication_password(config: ServerConfig) -> None:
    # Lines for the server's own host help no standby.
    own_host = {"127.0.0.1/32", "::1/128"}
    role = config.replication
    lines = [
        line
        for line in hba.join_continuations(first_hba.lines(config))
        if hba.address(hba.parse_record(line)) not in own_host
    ]
    login = hba_logins.Login(user=role.user, database="replication", address=None)
    if role.password or hba_logins.may_log_in(lines, replace(login, has_password=False)):
        return
    if hba_logins.may_log_in(lines, login):
        raise Refused(
            "postgresql.authentication.replication.password: found none, expected one, because "
            f"pg_hba requires a password for {role.user}; set the same one on all members"
        )


def check_members_login(config: ServerConfig) -> None:
    """Raise Refused for a pg_hba that certainly locks the other members out of a primary."""
    if _has_operator_hba(config):
        return
    lines = first_hba.lines(config)
    needed = (
        (config.replication.user, "replication", "standbys could not stream"),
        (config.rewind_role.user, "postgres", "pg_rewind could not repair a member"),
    )
    for user, database, why in needed:
        if not hba_logins.may_log_in(
            lines, hba_logins.Login(user=user, database=database, address=None)
        ):
            name = "replication" if database == "replication" else "all"
            raise Refused(
                f"pg_hba: {user} cannot connect from other hosts, so {why}: add the line "
                f"`host {name} {user} ADDRESS scram-sha-256` with the members' network as ADDRESS, "
                "before any reject line",
                "hba_rejects",
            )
