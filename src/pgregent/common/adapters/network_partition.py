"""Simulates a network partition with nftables, for `pgregent drill`."""

import ipaddress
import math
import shutil
import socket
import subprocess
from collections.abc import Iterable

from pgregent.common.utilities.tcp_ports import bind_error
from pgregent.core.errors import Refused

# The kernel expires the addresses after their timeout, even if this process dies.
_RULES = """\
table inet pgregent_drill
delete table inet pgregent_drill
table inet pgregent_drill {{
    set ipv4 {{ type ipv4_addr; flags timeout; {ipv4} }}
    set ipv6 {{ type ipv6_addr; flags timeout; {ipv6} }}
    chain from {{
        type filter hook input priority -1;
        ip saddr @ipv4 drop
        ip6 saddr @ipv6 drop
    }}
    chain to {{
        type filter hook output priority -1;
        ip daddr @ipv4 drop
        ip6 daddr @ipv6 drop
    }}
}}
"""


def addresses(hosts: Iterable[str]) -> list[str]:
    """Resolve the hosts. Raises Refused if one is unknown or is this machine."""
    found: list[str] = []
    for host in hosts:
        try:
            infos = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except OSError as error:
            raise Refused(f"could not resolve host {host}: {error.strerror}") from error
        found += [str(info[4][0]) for info in infos]
    if here := [a for a in found if _is_own(a)]:
        raise Refused(
            f"cannot partition the network: another member is on this machine ({here[0]})",
            "same_host",
        )
    return sorted(set(found))


def _is_own(address: str) -> bool:
    """Whether this host has the address, even as a secondary one, unlike `dns.is_this_host`."""
    return bind_error(address) is None or ipaddress.ip_address(address).is_loopback


def cut_off(addresses: Iterable[str], seconds: float, *, dry_run: bool = False) -> None:
    """Drop all packets from and to these addresses for a while. With `dry_run`, only check that
    this is possible. Raises Refused."""
    sets: dict[int, list[str]] = {4: [], 6: []}
    for address in addresses:
        sets[ipaddress.ip_address(address).version].append(
            f"{address} timeout {math.ceil(seconds)}s"
        )
    elements = {v: f"elements = {{ {', '.join(a)} }};" if a else "" for v, a in sets.items()}
    nft = shutil.which("nft", path="/usr/sbin:/sbin:/usr/bin:/bin")
    if nft is None:
        raise Refused("the program `nft` is missing: install nftables")
    done = subprocess.run(
        [nft, *(["--check"] if dry_run else []), "--file", "-"],
        input=_RULES.format(ipv4=elements[4], ipv6=elements[6]),
        capture_output=True,
        text=True,
        timeout=10,
        check=False,
    )
    if done.returncode:
        why = done.stderr.strip().partition("\n")[0]
        raise Refused(f"could not change the firewall ({why}): the agent must run as root")
