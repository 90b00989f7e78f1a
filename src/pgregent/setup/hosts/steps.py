"""Checks a folder against this host, and plans the steps of `install`."""

import re
import shutil
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.tcp_ports import bind_error
from pgregent.core.errors import Refused
from pgregent.member.config.load import load_config
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.postgres.pgbackrest.mounts import missing_mount
from pgregent.postgres.programs.installation import postgres_version
from pgregent.setup.hosts import (
    agent_start,
    etcd_join,
    existing_server,
    keepalived,
    open_proxies,
    other_hosts,
    ownership,
    pgbackrest,
    proxy_choice,
    proxy_files,
    system_files,
    systemd,
    trust,
    upstream_keys,
)
from pgregent.setup.hosts.debian_defaults import unused_services
from pgregent.setup.hosts.existing_server import Pending
from pgregent.setup.hosts.layouts import LAYOUTS
from pgregent.setup.hosts.merge import Update, plan_update, read_text
from pgregent.setup.hosts.open_proxies import Proxies
from pgregent.setup.hosts.proxy_choice import Wish
from pgregent.setup.hosts.services import (
    CA,
    DCS_CA,
    DCS_PEM,
    ETC,
    ETCD_PORT,
    HOST_PEM,
    KEEPALIVED,
    MANIFEST,
    MEMBERS,
    PGBACKREST,
    RESTART,
    SERVICES,
    SHELL,
    WATCH_ENV,
    Manifest,
    Service,
)
from pgregent.setup.hosts.step import Step

_BASES = Path("/var/lib/pgregent/installed")
_AGENT = "agent.yml"


@dataclass(frozen=True, slots=True, kw_only=True)
class InstallPlan:
    host: Manifest
    steps: list[Step]
    member: AgentConfig | None
    """What the agent's file will say; None on a witness."""
    pending: Pending | None
    """The conversion of an existing server, if that is still to come."""
    proxies: Proxies


def plan(
    folder: Path,
    keep: Collection[Path],
    check_reload: Callable[[Path, str], None],
    accepted: Collection[str] = (),
    copied: Mapping[str, Any] | None = None,
    *,
    wish: Wish | None = None,
) -> InstallPlan:
    """Return whose folder it is, and the steps that install it. `check_reload` is called with the
    file and the name of an agent that was reloaded. `accepted` names the changes that an existing
    server may undergo. `copied` has the keys of agent.yml that a second site has just read from its
    upstream. `wish` is what to do with open proxies. Changes nothing. Raises Refused."""
    host = Manifest.parse(_read(folder, MANIFEST), folder / MANIFEST)
    services = [SERVICES[name] for name in host.services]
    _check_host(host, folder)
    _check_programs(host, services)
    proxies = _plan_proxies(host, folder, wish)
    plan_file = partial(_plan_file, host, folder, keep=keep, proxies=proxies)
    updates = _plan_files(host, plan_file, proxies, keep)
    files = host.files() | dict.fromkeys(proxies.added_files(), "postgres")
    pending = member = None
    preparation: list[Step] = []
    if "agent" in host.services:
        updates[_AGENT], pending, preparation = _plan_member(
            host, folder, partial(plan_file, _AGENT), accepted, copied
        )
        member = _load_agent(updates[_AGENT], folder)
    if accepted and not (pending and pending.server) and host.standby_of is None:
        raise Refused(
            "--accept and --accept-change apply only on the host of an existing server that is "
            "still to be converted, and on a second site: leave them out"
        )
    if any(updates[file].verb for file in files.keys() & {CA, HOST_PEM, DCS_CA, DCS_PEM}):
        trust.check_trust(host, folder)
    stopped = [service for service in services if not systemd.is_running(service.unit)]
    if SERVICES["zookeeper"] in stopped:
        other_hosts.check_one_ensemble(other_hosts.find_servers(host, folder), folder)
    kept_port = pending.server.port if pending and pending.server else 0
    steps = [*_free_ports(host, stopped, kept_port), Step("", partial(_make_directories, host))]
    steps += preparation
    if host.pgbackrest:
        _check_backups(host, updates[PGBACKREST])
    before_start, after_start = _join_etcd(updates, folder)

    steps += _write_system_files(services, keep)
    for file, update in updates.items():
        if ownership.is_exposed(file, update.path):
            steps += ownership.take_over(file, files[file], update)
    changed = {file: update for file, update in updates.items() if update.verb}
    for file, update in changed.items():
        write = partial(update.write, *ownership.access(file, files[file]))
        steps.append(Step(f"{update.verb} {update.path}", write))
    gone = unused_files(host, _BASES)
    steps += [Step(f"disable {ETC / file}", partial(_disable, ETC / file)) for file in gone]
    noticed = [file for file, update in changed.items() if not _has_only_new_key(file, update)]
    touched = {Path(file).parts[0] for file in (*noticed, *gone)}
    steps += before_start
    runs = [step for one in services for step in _run_service(one, one in stopped, touched)]
    restart = [*_restart_moved_pooler(updates, stopped)]
    # The virtual address passes from PgBouncer to HAProxy, or back. Its holder must release it.
    steps += (*restart, *runs) if proxies.closing else (*runs, *restart)
    steps += after_start
    affected = [s.unit for s in services if s not in stopped and _actions(s, touched)]
    if affected:
        steps.append(Step("", partial(_check_running, affected, member, pending)))
    if SERVICES["agent"].unit in affected and pending is None:
        steps.append(Step("", partial(check_reload, ETC / _AGENT, host.name)))
    # Last, so that a repeated command also repeats a reload that has failed.
    steps += [Step("", update.record) for update in changed.values()]
    steps += [Step("", (_BASES / file).unlink) for file in gone]
    steps += proxies.steps
    return InstallPlan(host=host, steps=steps, member=member, pending=pending, proxies=proxies)


def _plan_proxies(host: Manifest, folder: Path, wish: Wish | None) -> Proxies:
    open_proxies.require_nothing_to_keep(host, wish)
    if not proxy_choice.has_choice(host):
        return Proxies()
    ownership.require_protected(folder / _AGENT)
    config = existing_server.before_installation(_read(folder, _AGENT), folder)
    return open_proxies.plan(host, config, folder, wish)


def _plan_files(
    host: Manifest, plan_file: Callable[[str], Update], proxies: Proxies, keep: Collection[Path]
) -> dict[str, Update]:
    updates = {file: plan_file(file) for file in host.files()}
    for file, text in proxies.added_files().items():
        updates[file] = plan_update(_place(file), _BASES / file, text, keep)
    if proxies.closing and proxies.steps:
        open_proxies.require_closed(
            updates, proxies.closing, shows_certificate=proxies.shows_certificate
        )
    return updates


def _restart_moved_pooler(
    updates: Mapping[str, Update], stopped: Collection[Service]
) -> Iterator[Step]:
    pooler = SERVICES["pgbouncer"]
    if (file := updates.get("pgbouncer.ini")) is None or pooler in stopped:
        return
    before = proxy_files.pooler_addresses(read_text(file.base) or "")
    if before != proxy_files.pooler_addresses(file.generated):
        text = f"restart {pooler.unit} for its new addresses, which ends its sessions"
        yield Step(text, partial(systemd.change, pooler.unit, RESTART))


def _check_running(
    units: Collection[str], member: AgentConfig | None, pending: Pending | None
) -> None:
    if member is not None and agent_start.UNIT in units:
        agent_start.wait_started(member, may_wait=pending is not None)
    systemd.check_running(units)


def check_result(installed: InstallPlan) -> str:
    """Return the state of the DCS. Raises Unavailable if a service of this host does not work."""
    host = installed.host
    units = [SERVICES[name].unit for name in host.services]
    _check_running(units, installed.member, installed.pending)
    servers = [s for s in other_hosts.find_servers(host, ETC) if s.service != other_hosts.AGENT]
    own = other_hosts.Server(service=other_hosts.ETCD, address=host.address, port=ETCD_PORT)
    # A ZooKeeper server that has moved joins only when the other hosts have their new files.
    if own in servers and (found := other_hosts.serving(servers, ETC)) and own not in found:
        other_hosts.wait_serving(own, found, ETC)
    return other_hosts.describe_dcs(servers, ETC)


def unused_files(host: Manifest, bases: Path) -> list[str]:
    """Return the watchers' files that were installed, and that the folder no longer has."""
    installed = (*bases.glob(f"{MEMBERS}/*.yml"), *bases.glob(WATCH_ENV))
    names = (str(path.relative_to(bases)) for path in installed)
    return [file for file in names if file not in host.files()]


def _place(file: str) -> Path:
    return pgbackrest.PATH if file == PGBACKREST else ETC / file


def _read(folder: Path, file: str) -> str:
    text = read_text(folder / file)
    if text is None:
        raise Refused(
            f"{folder / file} does not exist: expected one host's complete folder from "
            "`pgregent init`, such as pgregent-hosts/db1",
            "missing_file",
        )
    return text


def _check_host(host: Manifest, folder: Path) -> None:
    if bind_error(host.address):
        raise Refused(
            f"{folder} is for {host.name}, but this host does not have the address "
            f"{host.address}: use this host's own folder",
            "wrong_host",
        )
    systemd.require_control("docs/compose.md")
    if ETC.exists() and not ETC.stat().st_mode & 0o001:
        raise Refused(
            f"{ETC} is closed to other users, as in an installation by hand, which `install` does "
            "not take over. If it is not in use, move it away"
        )
    if (text := read_text(ETC / MANIFEST)) is not None:
        installed = Manifest.parse(text, ETC / MANIFEST)
        if (installed.cluster_id, installed.name) != (host.cluster_id, host.name):
            raise Refused(
                f"this host is {installed.name} of the cluster {installed.scope}, and {folder} is "
                "for another host or cluster: use the folder from the directory in which "
                "`pgregent init` created this cluster",
                "wrong_host",
            )
        if installed.closed_proxies != host.closed_proxies:
            raise Refused(
                "closed_proxies in cluster.yml has changed, which would lock out the agents: "
                "change it back, and run `pgregent init`. `pgregent install --close-proxies` "
                "closes the proxies of an older cluster",
                "cluster_mismatch",
            )


def _check_programs(host: Manifest, services: Collection[Service]) -> None:
    layout = LAYOUTS[host.layout]
    programs = {
        layout.programs.get(file, file): package
        for service in services
        for file, package in service.programs.items()
    }
    missing = [name for file, name in programs.items() if not system_files.find_program(file)]
    missing += ["pgbackrest"] * (host.pgbackrest and not shutil.which("pgbackrest"))
    if missing:
        packages = " ".join(layout.packages.get(name, name) for name in missing)
        raise Refused(f"programs are missing: {layout.installer} {packages}")
    for service in services:
        if systemd.show(service.unit, "LoadState") == "masked":
            raise Refused(f"the unit {service.unit}.service is masked: unmask it")


def _plan_file(
    host: Manifest,
    folder: Path,
    file: str,
    *,
    keep: Collection[Path],
    proxies: Proxies,
    keys: Mapping[str, Any] | None = None,
    copied: Mapping[str, Any] | None = None,
) -> Update:
    path = _place(file)
    base = _BASES / file
    ownership.require_protected(folder / file)
    ownership.require_protected(path, but_itself=True)
    text = proxies.edit(file, _read(folder, file))
    if file == _AGENT:
        text = existing_server.with_keys(text, keys or existing_server.recorded_keys())
        text = upstream_keys.with_keys(text, host, copied)
    if file == KEEPALIVED:
        text = keepalived.complete(text, host.address, host.virtual_ip or "")
    if file == PGBACKREST:
        text = pgbackrest.yield_to_edits(text, path=path, base=base)
    if file == SHELL and ownership.is_exposed(file, path):
        # Root's shell runs it, so no change is kept.
        return Update(
            path=path,
            base=base,
            generated=text,
            text=text,
            verb="update" * (text != read_text(base)),
        )
    return plan_update(path, base, text, keep)


def _write_system_files(services: Collection[Service], keep: Collection[Path]) -> Iterator[Step]:
    files = system_files.missing_from_package(services).items()
    updates = [plan_update(path, _BASES / "system" / path.name, text, keep) for path, text in files]
    changed = [update for update in updates if update.verb]
    for update in changed:
        if not update.path.parent.is_dir():
            raise Refused(f"{update.path.parent} does not exist: install logrotate")
        yield Step(f"{update.verb} {update.path}", partial(update.write, None, 0o644))
    if changed:
        yield Step("", systemd.reload_units)
    yield from (Step("", update.record) for update in changed)


def _free_ports(host: Manifest, stopped: Collection[Service], kept_port: int) -> Iterator[Step]:
    """`kept_port` is that of the existing server, which goes on running."""
    ports = {port: one.unit for one in stopped for port in one.ports if port != kept_port}
    for unused in list(unused_services(ports)):
        ports.pop(unused.port, None)
        text = f"stop and mask {unused.unit}: {unused.what} uses port {unused.port}"
        # Debian's scripts would start a unit that is only disabled.
        yield Step(text, partial(_stop_and_mask, unused.unit))
    for port, unit in ports.items():
        if bind_error(host.address, port):
            raise Refused(
                f"{unit} needs port {port}, which is in use: stop the program that "
                f"`ss -ltnp sport {port}` shows",
                "port_in_use",
            )


def _stop_and_mask(unit: str) -> None:
    systemd.change(unit, "stop")
    systemd.change(unit, "mask")


def _make_directories(host: Manifest) -> None:
    modes = {_place(file).parent: 0o755 for file in host.files()}
    for directory, mode in (*modes.items(), (_BASES, 0o700)):
        if not directory.exists():
            with file_errors(f"could not create {directory}"):
                directory.mkdir(mode, parents=True)
                directory.chmod(mode)


def _plan_member(
    host: Manifest,
    folder: Path,
    plan_agent: Callable[..., Update],
    accepted: Collection[str],
    copied: Mapping[str, Any] | None,
) -> tuple[Update, Pending | None, list[Step]]:
    """Return the update of agent.yml, a pending conversion, and the steps for the data's folder."""
    agent = plan_agent(copied=copied)
    config = _load_agent(agent, folder)
    postgresql = config.postgresql
    _check_version(postgresql.bin_dir, postgresql.data_dir)
    steps = list(_prepare_data_dir(agent, postgresql.data_dir))
    if copied is not None:
        steps.append(Step("", partial(upstream_keys.record, copied)))
    if not (awaited := existing_server.awaited_host(config)):
        return agent, None, steps
    pending = Pending(host=awaited, agent=agent.text, folder=folder)
    if awaited != host.name or existing_server.has_begun(config):
        return agent, pending, steps
    server = existing_server.find_server(awaited)
    _check_version(postgresql.bin_dir, server.data_dir)
    settings = existing_server.read_settings(server)
    keys = existing_server.kept_keys(config, settings, server, accepted)
    agent = plan_agent(keys=keys)
    steps += existing_server.steps(server, postgresql.data_dir, keys)
    return agent, replace(pending, agent=agent.text, server=server), steps


def _load_agent(agent: Update, folder: Path) -> AgentConfig:
    with tempfile.NamedTemporaryFile("w", encoding="utf-8") as file:
        file.write(agent.text)
        file.flush()
        try:
            return load_config(Path(file.name))
        except Refused as refused:
            source = folder / agent.path.name if agent.text == agent.generated else agent.path
            raise Refused(str(refused).replace(file.name, str(source))) from None


def _prepare_data_dir(agent: Update, data_dir: Path) -> Iterator[Step]:
    parent = data_dir.parent
    if not parent.parent.is_dir():
        raise Refused(
            f"{parent.parent} does not exist: mount the disk for postgresql.data_dir. Hosts with "
            "PostgreSQL's RPMs need the folders of `pgregent init --layout rpm`"
        )
    if parent.exists():
        return
    if agent.text != agent.generated and ownership.is_exposed(_AGENT, agent.path):
        raise Refused(f"{parent} does not exist: check data_dir in {agent.path}, and create it")
    yield Step(f"create {parent}", partial(ownership.create_for_postgres, parent))


def _check_version(configured: Path | None, data_dir: Path) -> None:
    """Raise Refused unless the next agent would find programs that can run the data directory."""
    major = postgres_version(upgraded_bin_dir.find(configured, data_dir)).major
    found = (read_text(data_dir / "PG_VERSION") or "").strip()
    if found.isdecimal() and int(found) != major:
        raise Refused(
            f"{data_dir} is of PostgreSQL {found}, but this folder would run {major}: correct "
            "pg_version in cluster.yml. `pgregent upgrade` changes a cluster's version"
        )


def _check_backups(host: Manifest, file: Update) -> None:
    pgbackrest.check_other_files(host.scope)
    repository = pgbackrest.local_repository(file.text)
    if repository is None:
        return
    if why := missing_mount(repository):
        raise Refused(why)
    if ownership.as_postgres("test", "-d", repository, "-a", "-w", repository).returncode:
        raise Refused(
            f"{repository} is not a directory that postgres can write to: mount pgBackRest's "
            "repository there, the same on all members"
        )
    is_shared = host.standby_of is not None and host.standby_of.shares_archive
    stanza = repository / "archive" / host.scope
    if (
        is_shared
        and not file.path.exists()
        and ownership.as_postgres("test", "-d", stanza).returncode
    ):
        raise Refused(
            f"{stanza} does not exist, so {repository} is not the first site's repository: mount "
            "that one. For a repository of this site's own, run `pgregent init --standby-of` "
            "again, with a new directory and `--pgbackrest` with another path"
        )


def _join_etcd(updates: Mapping[str, Update], folder: Path) -> tuple[list[Step], list[Step]]:
    """Return the steps before and after the start of etcd."""
    if "etcd.env" not in updates:
        return [], []
    server = etcd_join.Server(updates["etcd.env"].text, folder)
    join = server.plan_join()
    if join is None and not etcd_join.JOIN_FILE.exists():
        note = Step("set up etcd as one of the first servers of a new DCS", lambda: None)
        return [] if server.has_data() else [note], []
    return [Step(*join)] if join else [], [Step("wait until etcd has joined", server.wait_joined)]


def _has_only_new_key(file: str, update: Update) -> bool:
    """True for a member's file that the watchers reread by themselves. After a restart they would
    know only the new key, which the other hosts' agents do not accept yet."""
    key = re.compile(r'(?m)^  key: ".*')
    before = read_text(_BASES / file) or ""
    return file.startswith(MEMBERS) and key.sub("", before) == key.sub("", update.generated)


def _disable(file: Path) -> None:
    """Hide a file, such as a former member's, from the watchers."""
    if file.exists():
        file.rename(file.with_suffix(".removed"))


def _run_service(service: Service, is_stopped: bool, touched: Collection[str]) -> Iterator[Step]:
    unit = service.unit
    if is_stopped:
        yield Step(
            f"start {unit}, now and at boot", partial(systemd.change, unit, "enable", "--now")
        )
        return
    if not systemd.is_enabled(unit):
        yield Step(f"start {unit} at boot", partial(systemd.change, unit, "enable"))
    for action in _actions(service, touched):
        yield Step(f"{action} {unit}", partial(systemd.change, unit, action))


def _actions(service: Service, touched: Collection[str]) -> set[str]:
    return {action for file, action in service.after_change.items() if file in touched}
