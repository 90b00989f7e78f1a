"""Reads the authentication methods in initdb's options."""

from collections.abc import Mapping, Sequence

_PEER_AND_IDENT: Mapping[tuple[str, str], str] = {
    ("local", "ident"): "peer",
    ("host", "peer"): "ident",
}
"""With `--auth`, initdb substitutes one of these methods for the other, because each works for only
one connection type."""


def auth_methods(options: Sequence[str]) -> Mapping[str, str]:
    """Return the authentication method that initdb's `options` (`--auth-local=peer`) select for
    the connection types `local` and `host`. A type without an option is left out."""
    methods: dict[str, str] = {}
    for option in options:
        name, _, method = option.partition("=")
        for kind in ("local", "host"):
            if name == f"--auth-{kind}":
                methods[kind] = method
            elif name == "--auth":
                methods[kind] = _PEER_AND_IDENT.get((kind, method), method)
    return methods
