"""Runs the gate in a pod. The agents' Service leads it to one agent, which names the others."""

import asyncio
from contextlib import closing
from functools import partial
from pathlib import Path

from pgregent.entry.gate import main
from pgregent.setup.kubernetes.credentials import AGENT_PORT, Credentials

_STATUS_PORT = 8009


def run_gate(release: str, credentials: Credentials, hold_timeout: float | None, site: str) -> None:
    """Run until SIGTERM or SIGINT. The read-only port prefers the standbys in `site`, if given.
    Raises Refused."""
    credentials.tls()  # Its refusal names --credentials, whereas the gate's would name --cacert.
    url = f"https://{release}-agents:{AGENT_PORT}"
    roots = credentials.directory / "ca.crt"
    options = main.GateOptions(
        agents=(url,),
        listen=("*", 5432),
        listen_read_only=("*", 5433),
        listen_status=("*", _STATUS_PORT),
        scope=release,
        site=site,
        hold_timeout=hold_timeout,
        cacert=roots,
        # The open port makes the pod ready: a gate that reaches no agent must not get clients.
        awaits_agent=True,
    )
    main.run_gate(options, [partial(_serve_roots, roots)])


async def _serve_roots(roots: Path) -> None:
    """Show which CAs this gate trusts. The update Job waits for that before it uses a new one."""

    def send(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            writer.write(roots.read_bytes())

    # The pod's probes connect here. With so short a queue, they fail if this process hangs.
    async with await asyncio.start_server(send, port=AGENT_PORT, backlog=1) as server:
        await server.serve_forever()
