"""Tells which addresses never leave a host."""

import ipaddress


def is_local(host: str, netmask: str = "") -> bool:
    """Whether this name, address or network means only the member's own host."""
    try:
        bits = int(ipaddress.ip_address(netmask)).bit_count() if netmask else None
        network = ipaddress.ip_network(host if bits is None else f"{host}/{bits}", strict=False)
    except ValueError:
        return host in ("localhost", "samehost")
    return network.is_loopback
