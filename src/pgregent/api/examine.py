"""Collects the status and the facts of all agents, and runs the checks of `pgregent doctor`."""

import asyncio
import json
import ssl
from collections.abc import Mapping

from pgregent.api.client import fetch_statuses, request
from pgregent.api.signing import FACTS, HEADER, sign
from pgregent.core import codec
from pgregent.core.doctor.facts import Cluster, Facts, Unchecked, has_facts
from pgregent.core.doctor.findings import Finding, finding
from pgregent.core.doctor.report import run_checks
from pgregent.core.errors import Refused
from pgregent.core.types import Register
from pgregent.ports.keyring import Key

TIMEOUT_S = 7.0
"""Longer than an agent takes to give up on all its facts."""
_REJECTED = {
    401: "its agent has another key: use a current configuration file of this cluster",
    403: "its agent denies access: see restapi.allowlist and restapi.verify_client",
}


async def examine(
    agents: Mapping[str, tuple[str, int]], key: Key, tls: ssl.SSLContext | None
) -> list[Finding]:
    """Return the findings about the cluster of these agents. Raises Refused if its register is of
    an unknown format."""
    statuses = await fetch_statuses(agents, tls)
    if (best := statuses.best) is None:
        names = ", ".join(f"{name} at {host}:{port}" for name, (host, port) in agents.items())
        return [finding("no_agent", None, f"nothing was checked: no answer from {names}")]
    able = [name for name, one in sorted(statuses.by_node.items()) if one and has_facts(one)]
    answers = await asyncio.gather(*(_fetch_facts(*agents[name], key, tls) for name in able))
    register = None
    if fields := best.get("register"):
        stored = json.dumps({"v": codec.VERSION, **fields}).encode()
        register = codec.decode(Register, stored, f"the register of {statuses.best_name}")
    facts = dict(zip(able, answers, strict=True))
    return run_checks(Cluster(best, register, statuses.by_node, statuses.problems, facts))


async def _fetch_facts(host: str, port: int, key: Key, tls: ssl.SSLContext | None) -> Facts:
    body = b"{}"
    header = f"{HEADER}: {sign(key, FACTS, body)}\r\n"
    try:
        async with asyncio.timeout(TIMEOUT_S):
            code, answer = await request(
                host, port, "POST", FACTS, body=body, headers=header, tls=tls
            )
        if code == 200:
            return codec.decode(Facts, answer, "its agent's answer")
        why = _REJECTED.get(code, f"its agent returned HTTP status {code}; see its log")
    except TimeoutError:
        why = f"its agent did not answer within {TIMEOUT_S:g} s"
    except (OSError, ValueError, asyncio.IncompleteReadError, Refused) as error:
        why = str(error)
    return Facts(unchecked=(Unchecked("more than its status", why),))
