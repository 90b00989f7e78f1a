"""Reads the URL at which a member announces its REST API."""


def api_address(api_url: str) -> tuple[str, int] | None:
    """Return the host and port of a member's API URL. An IPv6 address loses its brackets."""
    host, _, port = api_url.partition("//")[2].partition("/")[0].rpartition(":")
    return (host.strip("[]"), int(port)) if host and port.isdigit() else None
