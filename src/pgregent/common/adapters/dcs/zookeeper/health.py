"""Asks each configured ZooKeeper server for its mode, with the command `srvr`."""

import asyncio
import os
import re
import ssl

from pgregent.common.adapters import dns
from pgregent.common.adapters.dcs.network import connect_timeout, host_of
from pgregent.common.adapters.dcs.zookeeper.options import ZookeeperOptions
from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.reports.dcs_majority import Ensemble, Server

_MODE = re.compile(r"^Mode: (\S+)", re.MULTILINE)
_VERSION = re.compile(r"^Zookeeper version: ([0-9.]+)", re.MULTILINE)
_BYTES_MAX = 1 << 16


async def health(options: ZookeeperOptions) -> DcsFacts:
    """Return what the servers report."""
    answers = await asyncio.gather(*(_ask(address, options.tls) for address in options.hosts))
    servers: list[DcsServer] = []
    unchecked: list[Unchecked] = []
    standalone = False
    for address, (text, error) in zip(options.hosts, answers, strict=True):
        name = f"ZooKeeper {address}"
        mode = found[1] if (found := _MODE.search(text)) else ""
        if mode == "read-only" or "not currently serving" in text:
            error = "it is not part of a majority"
        elif not mode and not error:
            unchecked.append(
                Unchecked(
                    what=name, why="it does not answer `srvr`; add that to 4lw.commands.whitelist"
                )
            )
        standalone = standalone or mode == "standalone"
        votes = mode != "observer"
        version = found[1] if (found := _VERSION.search(text)) else ""
        servers.append(
            DcsServer(name=name, error=error, host=host_of(address), votes=votes, version=version)
        )
    return DcsFacts("zookeeper", tuple(servers), int(standalone), unchecked=tuple(unchecked))


async def survey(options: ZookeeperOptions) -> Ensemble:
    """Return which servers serve."""
    facts = await health(options)
    unknown = {one.what for one in facts.unchecked}
    servers = tuple(
        Server(one.host, None if one.name in unknown else not one.error)
        for one in facts.servers
        if one.votes
    )
    return Ensemble(servers, facts.ensemble)


async def _ask(address: str, tls: ssl.SSLContext | None) -> tuple[str, str]:
    """Return the server's answer, and why there is none."""
    answer = b""
    try:
        async with asyncio.timeout(connect_timeout()):
            port = int(address.rpartition(":")[2])
            reader, writer = await dns.open_connection(host_of(address), port, tls)
            try:
                writer.write(b"srvr")
                while len(answer) < _BYTES_MAX and (chunk := await reader.read(_BYTES_MAX)):
                    answer += chunk
            finally:
                writer.close()
    except TimeoutError:
        return "", f"no answer within {connect_timeout():g} s"
    except OSError as error:
        if not answer:
            known = isinstance(error, ConnectionError) and error.errno
            return "", os.strerror(known) if known else str(error)
    return answer.decode(errors="replace"), ""
