"""Reads the firewall of the manual's table `inet pgregent`. No other firewall is understood."""

import ipaddress
import re
import subprocess
from collections.abc import Collection, Iterable
from contextlib import suppress

_RULE = re.compile(
    r"\s*(?:ip6? saddr (?P<hosts>\{.*?\}|\S+) )?(?:tcp dport (?P<ports>\{.*?\}|\S+) )?accept"
)
_SPAN = re.compile(r"([^\s{},-]+)(?:-([^\s{},]+))?")


def read_rules() -> str:
    """Return the table's text; empty if this host has none."""
    with suppress(OSError):
        command = ("nft", "--numeric", "--stateless", "list", "table", "inet", "pgregent")
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout
    return ""


def shut_out(rules: str, addresses: Iterable[str], ports: Collection[int]) -> list[str]:
    """Return the addresses that no rule evidently admits to all these ports."""
    if "policy drop" not in rules:
        return []
    lines = re.sub(r",\s*\n\s*", ", ", rules).splitlines()
    accepting = [found for line in lines if (found := _RULE.fullmatch(line))]

    def is_open(address: str, port: int) -> bool:
        return any(
            _has_address(rule["hosts"], address) and _has_port(rule["ports"], port)
            for rule in accepting
        )

    return [one for one in addresses if not all(is_open(one, port) for port in ports)]


def _has_address(text: str | None, address: str) -> bool:
    wanted = ipaddress.ip_address(address)
    for first, last in _SPAN.findall(text or ""):
        with suppress(ValueError):  # It may be a named set.
            low, high = (ipaddress.ip_network(one) for one in (first, last or first))
            if low.version == wanted.version and int(low[0]) <= int(wanted) <= int(high[-1]):
                return True
    return text is None


def _has_port(text: str | None, port: int) -> bool:
    spans = ((first, last or first) for first, last in _SPAN.findall(text or ""))
    return text is None or any(a.isdecimal() and int(a) <= port <= int(b) for a, b in spans)
