"""Reads a plain server, and plans its conversion. This needs no DCS, and changes nothing."""

import json
import os
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.booleans import is_on
from pgregent.common.utilities.parameter_names import HOST_FILES
from pgregent.common.utilities.root_safety import acting_as
from pgregent.core.errors import Refused
from pgregent.core.minor_releases import FORMAT_CHANGES, needed_version, version_text
from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.member.agent.settings import build_server_config, load_custom_conf
from pgregent.member.config.dynamic import DYNAMIC_HBA, document
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.types import HostPort
from pgregent.member.health.findings import Finding
from pgregent.member.server.control import unmanaged
from pgregent.member.server.server_config import (
    ServerConfig,
    cluster_defaults,
    cluster_wide_parameters,
)
from pgregent.operations.client.output import listed
from pgregent.postgres.conf import plain_files
from pgregent.postgres.conf.plain_files import Setup, Start
from pgregent.postgres.conf.setting_lines import format_settings, parse_settings
from pgregent.postgres.datadir import debian_clusters
from pgregent.postgres.formats import conf_format
from pgregent.postgres.instance import Directories
from pgregent.postgres.needs.model import Needs
from pgregent.postgres.needs.settings import for_copy
from pgregent.postgres.system.plain_server import RunningServer, running_server
from pgregent.setup.adoption import inspection, subscriptions
from pgregent.setup.adoption.decisions.adoption import DataDir
from pgregent.setup.conversion import access, own_files
from pgregent.setup.conversion.catalog import Catalog, find_login, read_catalog
from pgregent.setup.conversion.changes import change, unsuited
from pgregent.setup.conversion.own_files import Handover
from pgregent.setup.conversion.settings import SLOT_LIMIT, Carried, carry_settings

_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----([^-]+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class ConversionPlan:
    data: DataDir
    login: ServerConfig | None
    """How to log in to the server before its restart; None if it is stopped."""
    document: Mapping[str, Any]
    """The dynamic configuration, with the secrets of pg_hba still in their lines."""
    handover: Handover | None
    """None for the data directory of a former member, whose files an agent has written."""
    needs: Needs
    kept: tuple[str, ...]
    changes: tuple[Finding, ...]
    obstacles: tuple[Finding, ...]
    """Those besides the changes."""

    def describe(self) -> str:
        changes = (one.text for one in self.changes)
        return "\n".join(
            (
                listed("Every member gets the server's:", self.kept),
                listed("What changes:", changes),
                f"Each other member needs {self.needs}.",
                *filter(None, [mix_warning(self.needs.version)]),
            )
        )


def mix_warning(version: int) -> str:
    """Say what follows if the other hosts install a minor release that stores data differently
    from this server_version_num, as the newest one does; empty if there is no such release."""
    needed = max(needed_version(version, change) for change in FORMAT_CHANGES)
    if not needed:
        return ""
    return (
        f"This server has PostgreSQL {version_text(version)}, but {version_text(needed)} "
        "and newer store data differently. Once a member with such a release has been the "
        "primary, no switchover can return here, and a failover can leave unreadable rows. So "
        "update this host right after the conversion; see docs/operations.md#patch-postgresql"
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Found:
    """What was read of the server."""

    data: DataDir
    catalog: Catalog
    running: RunningServer | None = None
    login: ServerConfig | None = None
    subscriptions: tuple[str, ...] = ()


async def plan_conversion(
    config: AgentConfig, bin_dir: Path, log_file: Path | None = None
) -> ConversionPlan:
    """Plan the conversion of the server in the member's data directory. `log_file` is for a member
    that will reach the directory through a link. Raises Refused, Unavailable."""
    server = build_server_config(config, config.bootstrap.dcs, bin_dir, load_custom_conf(config))
    found = await _inspect(server)
    in_control = {n: str(v) for n, v in cluster_wide_parameters(server.control_data()).items()}
    with acting_as(server.owner):
        config_file, setup = await _read_setup(server, found.running)
    settings = {**found.catalog.from_environment, **in_control, **setup.settings}
    shared = config.bootstrap.dcs.postgresql.parameters
    if config_file is None and SLOT_LIMIT in shared:
        settings[SLOT_LIMIT] = shared[SLOT_LIMIT]  # A former member has had this limit.
    carried = carry_settings(
        settings,
        shared=shared,
        own=config.postgresql.parameters,
        defaults=cluster_defaults(server.major),
        usage=found.catalog.usage,
    )
    rules = _shared_rules(config, setup)
    of_all = {**carried.in_file, **carried.dynamic}
    after = {**of_all, **config.postgresql.parameters}
    handover = config_file and _handover(config_file, server, settings, carried)
    with acting_as(server.owner):
        changes = (
            *_of_connections(config, setup, found, after),
            *_of_logins(config, server, setup, found.catalog, rules),
            *(_of_files(handover, server, carried) if handover else ()),
            # A former member has had the settings of these files already.
            *(one if handover else change(one.text) for one in carried.changes),
            *_of_the_restart(server, found, log_file or server.log_file),
        )
        obstacles = tuple(unsuited(_obstacles(server, setup, found, handover, rules)))
    return ConversionPlan(
        data=found.data,
        login=found.login,
        document=_document(config, carried, rules, found.catalog.physical_slots),
        handover=handover,
        needs=for_copy(
            found.catalog.needs, {**of_all, "ssl": after.get("ssl", "off")}, server.data_dir
        ),
        kept=tuple(_kept(setup, carried, rules, found.catalog)),
        changes=changes,
        obstacles=obstacles,
    )


async def _inspect(server: ServerConfig) -> _Found:
    if (running := running_server(server.data_dir)) is None:
        return _Found(
            data=(await inspection.inspect(server)).data,
            catalog=Catalog(needs=Needs(major=server.major)),
            subscriptions=await subscriptions.describe_changes(server),
        )
    with acting_as(server.owner):
        login = await find_login(server, running)
        return _Found(
            data=(await inspection.inspect(login)).data,
            catalog=await read_catalog(
                lambda name: unmanaged.session(login, database=name),
                [role.user for role in server.roles],
            ),
            running=running,
            login=login,
            subscriptions=(
                *await subscriptions.describe_changes(login),
                *await subscriptions.describe_risks(login),
            ),
        )


async def _read_setup(
    server: ServerConfig, running: RunningServer | None
) -> tuple[Path | None, Setup]:
    """Return the server's postgresql.conf, and what its files say. The options of a stopped server
    do not count: pg_upgrade may have started it last."""
    data_dir = str(server.data_dir)
    with file_errors("could not read", name_file=True):
        if running is not None:
            start = plain_files.parse_start(running.opts, data_dir)
        else:
            debian = debian_clusters.config_files(server.data_dir)
            own = debian[0] if debian and not server.conf_file.exists() else server.conf_file
            start = Start(data_dir=data_dir, directory=str(own.parent))
        file = Path(start.config_file)
        if not file.exists() and server.custom_conf is None:
            raise Refused(
                f"found no {file.name} in {file.parent}; start the server, or set "
                "postgresql.config_dir to the directory that has this file"
            )
        if not file.exists() or conf_format.is_written_by_agent(file):
            return None, Setup()
    return file, await plain_files.read_setup(plain_files.LocalFiles(), start)


def _shared_rules(config: AgentConfig, setup: Setup) -> dict[str, tuple[str, ...]]:
    """Return the dynamic pg_hba and pg_ident. The server's lines come first, so that they still
    decide. They are left out if the member's file has a list that would hide them."""
    given = config.bootstrap.dcs.postgresql
    own = config.postgresql
    hba = setup.hba if not own.pg_hba or DYNAMIC_HBA in own.pg_hba else ()
    ident = () if own.pg_ident else setup.ident
    lines = {"pg_hba": (*hba, *given.pg_hba), "pg_ident": (*ident, *given.pg_ident)}
    return {key: tuple(dict.fromkeys(one)) for key, one in lines.items() if one}


def _document(
    config: AgentConfig,
    carried: Carried,
    rules: Mapping[str, tuple[str, ...]],
    physical_slots: Collection[str],
) -> dict[str, Any]:
    found = json.loads(document(config.bootstrap.dcs))
    found["postgresql"] = {
        **found.get("postgresql", {}),
        "parameters": carried.as_stored,
        **{key: list(lines) for key, lines in rules.items()},
    }
    # An agent drops an inactive physical slot that is not listed.
    slots = {name: {"type": "physical"} for name in physical_slots}
    return merge_patch(found, {"slots": slots}) if slots else found


def _handover(
    config_file: Path, server: ServerConfig, settings: Mapping[str, str], carried: Carried
) -> Handover:
    used = (server.config_dir and server.conf_file, server.custom_conf_path)
    return Handover(
        config_file=str(config_file),
        stays_in_use=any(file and file.resolve() == config_file.resolve() for file in used),
        base=own_files.BASE_HEADER + format_settings(carried.in_file),
        moved=tuple(sorted(settings.keys() - carried.in_file.keys())),
    )


def _kept(
    setup: Setup, carried: Carried, rules: Mapping[str, tuple[str, ...]], catalog: Catalog
) -> Iterator[str]:
    if shared := sorted(setup.settings.keys() & carried.dynamic.keys()):
        yield f"settings, in the dynamic configuration: {', '.join(shared)}"
    if carried.in_file:
        yield f"settings, in {conf_format.BASE_CONF}: {', '.join(sorted(carried.in_file))}"
    for key, lines in (("pg_hba", setup.hba), ("pg_ident", setup.ident)):
        if count := len({*lines} & {*rules.get(key, ())}):
            yield f"lines of {key}.conf: {count}"
    if catalog.physical_slots:
        yield f"physical slots: {', '.join(catalog.physical_slots)}"


def _of_connections(
    config: AgentConfig, setup: Setup, found: _Found, after: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield the changes in how clients reach the server, and verify it."""
    listen = config.postgresql.listen
    if found.running is not None:
        before = HostPort(setup.settings.get("listen_addresses", "localhost"), found.running.port)
        yield from access.changed_address(before, listen, found.catalog.clients)
    if setup.files:
        data_dir = config.postgresql.data_dir
        certificates = (_certificate(one, data_dir) for one in (setup.settings, after))
        yield from access.changed_certificate(*certificates)


def _of_logins(
    config: AgentConfig,
    server: ServerConfig,
    setup: Setup,
    catalog: Catalog,
    rules: Mapping[str, tuple[str, ...]],
) -> Iterator[Finding]:
    dcs = config.bootstrap.dcs
    dcs = dcs.model_copy(update={"postgresql": dcs.postgresql.model_copy(update=rules)})
    yield from access.changed_rules(setup.hba, config.server_hba(dcs), config.postgresql.listen)
    yield from access.lost_maps(setup.ident, config.server_ident(dcs))
    if config.bootstrap.existing_server is not None:
        members = [address.host for address in config.pgregent.peers.values()]
        yield from access.opened_by_proxies(setup.hba, members)
        yield from access.closed_by_guard(setup.hba, config.postgresql.pg_hba, members)
    if catalog.roles is None:
        yield change(
            f"the role {server.replication.user}, if the stopped server has it, gets the "
            "password in the member's file",
            name="roles" if setup.files else "",
        )
        return
    wanted = {"superuser": server.superuser, "replication": server.replication}
    if config.postgresql.authentication.rewind is not None:
        wanted["rewind"] = server.rewind_role
    yield from access.changed_roles(wanted, catalog.roles)


def _certificate(settings: Mapping[str, str], data_dir: Path) -> str:
    """Return the certificate of a server with these settings, or the path of one that is not
    installed yet; empty without TLS."""
    if not is_on(settings.get("ssl")):
        return ""
    file = data_dir / settings.get("ssl_cert_file", HOST_FILES["ssl_cert_file"])
    try:
        found = _CERTIFICATE.search(file.read_text(errors="replace"))
    except OSError:
        found = None
    return "".join(found[1].split()) if found else str(file)


def _of_files(handover: Handover, server: ServerConfig, carried: Carried) -> Iterator[Finding]:
    file = Path(handover.config_file)
    if not handover.stays_in_use:
        yield change(f"{file} gets the suffix {own_files.SUFFIX}, and no longer counts")
    if handover.debian_unit:
        yield change(f"Debian's unit {handover.debian_unit} no longer starts the server")
    if handover.debian_unit and handover.stays_in_use:
        yield change(
            f"`apt purge postgresql-{server.major}` would still delete the data: the "
            f"member's file names {file.parent}: leave config_dir and custom_conf out to end that"
        )
    if handover.stays_in_use and carried.in_file:
        yield change(
            f"a member whose config_dir has a {file.name} uses that in place of "
            f"{conf_format.BASE_CONF}: add those settings there"
        )
    if handover.debian_unit and own_files.has_variables(file):
        yield change(
            f"the variables in {file.with_name('environment')} no longer reach the server, "
            "unless you set them for the service pgregent on every member",
            name="environment",
        )
    if server.custom_conf is not None and not handover.stays_in_use:
        custom = parse_settings(server.custom_conf.decode(errors="replace"))
        for name in sorted(carried.in_file.keys() - custom.keys()):
            yield change(f"{name} is lost, unless you add it to postgresql.custom_conf", name=name)


def _of_the_restart(server: ServerConfig, found: _Found, log_file: Path) -> Iterator[Finding]:
    for name in found.catalog.pending_restart:
        yield change(f"the restart applies a change of {name} that is waiting for one", name=name)
    yield from map(change, found.catalog.warnings())
    yield from (change(line) for line in found.subscriptions)
    if server.subscriptions.is_synchronous:
        yield change("each commit waits for a standby, once there is one")
    yield change(f"PostgreSQL's log moves to {log_file}, unless logging_collector is on")
    yield change("PostgreSQL restarts once, which ends all sessions")


def _obstacles(
    server: Directories,
    setup: Setup,
    found: _Found,
    handover: Handover | None,
    rules: Mapping[str, tuple[str, ...]],
) -> Iterator[str]:
    if found.data.is_standby:
        yield "the server is a standby: convert its primary, or promote it with `pg_ctl promote`"
    for file in dict.fromkeys(setup.files):
        if os.stat(file).st_mtime > found.catalog.loaded_at:
            yield (
                f"{file} has changed since the server read it: reload the server with `SELECT "
                "pg_reload_conf()`, and check that its clients still work"
            )
    if handover and not os.access(Path(handover.config_file).parent, os.W_OK, effective_ids=True):
        yield f"the server's user cannot rename {handover.config_file}: make it the folder's owner"
    if server.config_dir is not None and access.separate_secrets(rules.get("pg_hba", ()))[1]:
        yield (
            "pg_hba.conf has secrets, which reach the other members only in the data directory: "
            "leave postgresql.config_dir out on all members"
        )


def with_separate_secrets(plan: ConversionPlan) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the dynamic configuration for the DCS, and the files that have its secrets."""
    lines, files = access.separate_secrets(plan.document["postgresql"].get("pg_hba", ()))
    return merge_patch(plan.document, {"postgresql": {"pg_hba": lines or None}}), files


def with_base(server: ServerConfig, plan: ConversionPlan) -> ServerConfig:
    """Return the member's server as a trial start needs it before the files have changed."""
    if plan.handover is None or server.custom_conf is not None:
        return server
    return replace(server, custom_conf=plan.handover.base.encode("utf-8", "surrogateescape"))
