"""`pgregent gate`: the entry point on an application's host, and the one that `up` starts."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from pgregent.cli.help_text import Command
from pgregent.cli.values import HOLD_TIMEOUT
from pgregent.core.errors import Refused
lazy from pgregent.entry.gate.main import GateOptions, run_gate
lazy from pgregent.operations.client.cluster_dir import open_cluster
lazy from pgregent.setup.hosts import gate_service
lazy from pgregent.setup.up import gate as gate_of_up

_FILE = click.Path(path_type=Path)
_HOST = r"(?P<host>\[[0-9a-fA-F:.]+\]|[\w-]{1,63}(?:\.[\w-]{1,63})*\.?)"
_AGENT = re.compile(rf"(?:(?P<scheme>https?)://)?{_HOST}(?::(?P<port>\d{{1,5}}))?(?:/|/patroni)?")
_LISTEN = re.compile(rf"(?:(?:{_HOST}|(?P<all>\*)):)?(?P<port>\d{{1,5}})")
_PORTS = range(1, 65536)


def _option(name: str, metavar: str, text: str, **more: Any) -> Callable[[Any], Any]:
    more.setdefault("envvar", "PGREGENT_GATE_" + name.upper().replace("-", "_"))
    return click.option(f"--{name}", metavar=metavar, help=text, **more)


@click.command(
    "gate",
    cls=Command,
    examples={
        "Run a gate on localhost:5432 in the foreground.": (
            "pgregent gate --cacert ca.crt --agent 192.0.2.11 --agent 192.0.2.12"
        ),
        "Install it as a service, as root.": (
            "pgregent gate --install --cacert ca.crt --scope main \\\n"
            "    --agent 192.0.2.11 --agent 192.0.2.12 --agent 192.0.2.13"
        ),
    },
)
@click.argument(
    "directory",
    metavar="[DIR]",
    required=False,
    help="The directory of a cluster of `up`, which starts its own gate this way.",
)
@_option(
    "agent",
    "URL",
    "A member's REST API; repeat it for each member. A bare host means port 8008, and https "
    "with --cacert or --cert.",
    multiple=True,
    envvar="PGREGENT_GATE_AGENTS",
)
@_option(
    "cacert", "FILE", "Use https, and verify the agents' certificates with this CA.", type=_FILE
)
@_option("listen", "HOST:PORT", "The address that leads to the primary [default: localhost:5432].")
@_option(
    "listen-read-only",
    "HOST:PORT",
    "The address that leads to the standbys [default: localhost:5433, but none with --listen].",
)
@_option("listen-pooler", "HOST:PORT", "An address that leads to the members' PgBouncers.")
@_option(
    "pooler-port",
    "PORT",
    "The port of the members' PgBouncers [default: 6432].",
    type=click.IntRange(1, 65535),
    default=6432,
)
@_option("listen-status", "HOST:PORT", "An address that serves /health and /metrics.")
@_option(
    "scope",
    "NAME",
    "The cluster's name; agents of other clusters are ignored. If a standby cluster has another "
    "name, add that after a comma.",
    default="",
)
@_option("site", "NAME", "Prefer this site's standbys for read-only sessions.", default="")
@_option(
    "hold-timeout",
    "DURATION",
    "How long a new connection waits for a primary [default: the agents' pgregent.hold_timeout].",
    type=HOLD_TIMEOUT,
)
@_option(
    "state-file",
    "FILE",
    "Remember the cluster and its members in this file, across restarts.",
    type=_FILE,
)
@_option("cert", "FILE", "A client certificate, if the agents require one.", type=_FILE)
@_option("key", "FILE", "The private key of --cert.", type=_FILE)
@click.option(
    "--install",
    is_flag=True,
    help="Run it as the systemd service pgregent-gate, now and at every boot. Needs root.",
)
def command(
    directory: str | None,
    agent: tuple[str, ...],
    listen: str | None,
    listen_read_only: str | None,
    install: bool,
    **options: Any,
) -> None:
    """Run a gate (proxy) on an application's host.

    The application connects to localhost. In a failover, the gate closes the old primary's
    sessions, and holds new ones. It needs no password, and finds new members by itself. Given
    the agents of a standby cluster too, it moves there when that cluster replaces its upstream.

    SIGUSR1, or a restart of the service, keeps all sessions. Outside the service, SIGTERM gives
    them 8 s.

    Each option has an environment variable, such as PGREGENT_GATE_STATE_FILE.
    PGREGENT_GATE_AGENTS is a list with commas or spaces. `pgregent up` starts its own gate with
    DIR instead of options.
    """
    if directory is not None:
        _run_in_directory(directory)
        return
    has_tls = bool(options["cacert"] or options["cert"])
    agents = tuple(_agent_url(one, has_tls) for one in " ".join(agent).replace(",", " ").split())
    if not agents:
        raise Refused("no agent is given; name the members with --agent or PGREGENT_GATE_AGENTS")
    if options["key"] and not options["cert"]:
        raise Refused("--key is given without its certificate; add --cert")
    if listen is None:
        listen = "5432"
        listen_read_only = listen_read_only or "5433"
    read_write = _address("--listen", listen)
    read_only = _address("--listen-read-only", listen_read_only) if listen_read_only else None
    for name in ("listen_pooler", "listen_status"):
        given = options[name]
        options[name] = _address(f"--{name.replace('_', '-')}", given) if given else None
    checked = GateOptions(agents=agents, listen=read_write, listen_read_only=read_only, **options)
    if install:
        gate_service.install(checked, click.echo)
    else:
        run_gate(checked)


def _run_in_directory(directory: str) -> None:
    context = click.get_current_context()
    sources = [context.get_parameter_source(name) for name in context.params.keys() - {"directory"}]
    if ParameterSource.COMMANDLINE in sources:
        raise Refused(
            f"found both options and the directory {directory!r}; if that is a member, put --agent "
            "before it"
        )
    gate_of_up.run_gate(open_cluster(Path(directory).resolve()))


def _agent_url(text: str, has_tls: bool) -> str:
    if "@" in text:
        raise Refused("--agent: found a user name or a password; remove it, the gate needs none")
    found = _AGENT.fullmatch(text)
    if found is None or (port := int(found["port"] or 8008)) not in _PORTS:
        raise Refused(f"--agent: found {text!r}, expected HOST, HOST:PORT or https://HOST:PORT")
    if has_tls and found["scheme"] == "http":
        raise Refused(f"--agent: {text} would not use --cacert or --cert; write https instead")
    return f"{found['scheme'] or ('https' if has_tls else 'http')}://{found['host']}:{port}"


def _address(option: str, text: str) -> tuple[str, int]:
    found = _LISTEN.fullmatch(text)
    if found is None or int(found["port"]) not in _PORTS:
        raise Refused(f"{option}: found {text!r}, expected HOST:PORT, such as localhost:5432")
    return (found["host"] or found["all"] or "localhost").strip("[]"), int(found["port"])
