"""Installs the gate as a service on an application's host."""

import asyncio
import re
import socket
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.atomic_files import file_errors, write_file
from pgregent.common.utilities.tcp_ports import accepts
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.routing.route_reports import RouteReport
from pgregent.entry.gate.choice import choose
from pgregent.entry.gate.clusters import with_reports
from pgregent.entry.gate.main import GateOptions, load_tls
from pgregent.entry.gate.route_streams import read_report
from pgregent.member.config.types import HostPort
from pgregent.setup.hosts import system_files, systemd
from pgregent.setup.hosts.merge import read_text
from pgregent.setup.hosts.services import CA, Service

UNIT = "pgregent-gate"
_ETC = Path("/etc/pgregent-gate")
_ENV = _ETC / "env"
_STATE = Path("/var/lib/pgregent-gate/state.json")
_CONNECT_S = 2.0
_START_S = 30.0


def install(options: GateOptions, say: Callable[[str], None]) -> None:
    """Install and start the gate's service. Raises Refused before any change, or Unavailable. Only
    new options restart a running gate."""
    if options.state_file or options.cert:
        raise Refused(
            "--install supports neither --state-file nor --cert: omit them. The service keeps its "
            f"state in {_STATE}; for a client certificate, write your own unit"
        )
    load_tls(options)
    ca = read_text(options.cacert) if options.cacert else None
    if ca and "PRIVATE KEY" in ca:
        raise Refused(f"--cacert: {options.cacert} contains a private key; use the cluster's {CA}")
    systemd.require_control("docs/gate.md")
    files = system_files.missing_from_package([Service(unit=UNIT, user=UNIT)]) | {
        _ENV: _variables(options)
    }
    in_use = (read_text(_ENV) or "") if systemd.is_running(UNIT) else ""
    others = (options.listen_read_only, options.listen_pooler, options.listen_status)
    addresses = [options.listen, *filter(None, others)]
    if len({port for _, port in addresses}) < len(addresses):
        raise Refused("--listen and the other --listen-… options need different ports; change one")
    for host, port in addresses:
        _require_free(host, port, is_own=bool(re.search(f'LISTEN.*:{port}"', in_use)))
    say("Connecting to the members")
    reports = asyncio.run(_reach_members(options, say))
    _require_one_cluster(reports)

    changed = {path: text for path, text in files.items() if read_text(path) != text}
    with file_errors(f"could not create {_ETC}"):
        _ETC.mkdir(exist_ok=True)
        _ETC.chmod(0o755)
    if ca:
        write_file(_ETC / CA, ca, mode=0o644)
    if changed and in_use:
        # First, so that an interruption leaves no gate running with other options than its file's.
        say(f"Restarting {UNIT} with the new options, which closes its sessions")
        systemd.change(UNIT, "stop")
    for path, text in changed.items():
        write_file(path, text, mode=0o644)
    systemd.reload_units()
    systemd.change(UNIT, "enable", "--now")
    _wait_listening(*options.listen)
    say(f"{UNIT} listens on {HostPort(*options.listen)}. The members' pg_hba must admit this host.")


def _variables(options: GateOptions) -> str:
    values = {
        "AGENTS": " ".join(options.agents),
        "CACERT": options.cacert and _ETC / CA,
        "LISTEN": HostPort(*options.listen),
        "LISTEN_READ_ONLY": options.listen_read_only and HostPort(*options.listen_read_only),
        "LISTEN_POOLER": options.listen_pooler and HostPort(*options.listen_pooler),
        "POOLER_PORT": options.listen_pooler and options.pooler_port,
        "LISTEN_STATUS": options.listen_status and HostPort(*options.listen_status),
        "SCOPE": _escaped(options.scope) or None,
        "SITE": _escaped(options.site) or None,
        "HOLD_TIMEOUT": options.hold_timeout,
    }
    lines = (f'PGREGENT_GATE_{key}="{one}"\n' for key, one in values.items() if one is not None)
    return "# Do not edit: `pgregent gate --install` replaces this file.\n" + "".join(lines)


def _escaped(text: str) -> str:
    return re.sub(r'["\\]', r"\\\g<0>", text)


def _require_free(host: str, port: int, is_own: bool) -> None:
    """Refuse an address that is unusable. If the running gate has the port, test only the host."""
    remedy = "choose another address with --listen or --listen-read-only"
    if port < 1024:
        raise Refused(f"the service has no privileges for port {port}; {remedy}")
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        socket.create_server((host.strip("*"), 0 if is_own else port), family=family).close()
    except OSError as error:
        raise Refused(f"could not listen on {host}:{port}: {error.strerror}; {remedy}") from None


async def _reach_members(
    options: GateOptions, say: Callable[[str], None]
) -> dict[str, RouteReport]:
    """Return the reports of the members whose two ports are open, and warn of the others."""

    async def reach(url: str) -> RouteReport | None:
        try:
            report = await read_report(url, load_tls(options), options.scopes)
        except Refused as refused:
            return say(f"warning: cannot use the agent at {url}: {refused}")
        server = report.member.host, report.member.port
        if not await asyncio.to_thread(accepts, server, time_limit(_CONNECT_S)):
            return say(f"warning: could not connect to PostgreSQL at {HostPort(*server)}")
        return report

    answers = zip(options.agents, await asyncio.gather(*map(reach, options.agents)), strict=True)
    if reports := {url: report for url, report in answers if report is not None}:
        return reports
    raise Refused(
        "no member can be used, so nothing was installed; check --agent and --cacert, and open "
        "the agents' and PostgreSQL's ports for this host (see docs/gate.md)"
    )


def _require_one_cluster(reports: Mapping[str, RouteReport]) -> None:
    """Raise Refused unless a gate that starts could choose among these agents' clusters."""
    clusters = with_reports((), reports, reports)
    if len({report.register.system_id for report in reports.values()}) > 1:
        raise Refused(
            "the given agents belong to different clusters, other than a cluster and its standby "
            "cluster; correct --agent"
        )
    if why := choose(clusters, clusters, set(reports), None).why_none:
        raise Refused(why)


def _wait_listening(host: str, port: int) -> None:
    deadline = time.monotonic() + time_limit(_START_S)
    while not accepts((host.replace("*", "localhost"), port), time_limit(_CONNECT_S)):
        systemd.check_running([UNIT])
        if time.monotonic() > deadline:
            raise Unavailable(UNIT, f"it does not listen; see `journalctl -u {UNIT}`")
    systemd.check_running([UNIT])
