"""The lines of pg_hba.conf that initdb writes: who may log in from the server's own host."""

from collections.abc import Mapping, Sequence

_INITDB_HBA = (
    "local all all {local}",
    "host all all 127.0.0.1/32 {host}",
    "host all all ::1/128 {host}",
    "local replication all {local}",
    "host replication all 127.0.0.1/32 {host}",
    "host replication all ::1/128 {host}",
)
_PEER_AND_IDENT: Mapping[tuple[str, str], str] = {
    ("local", "ident"): "peer",
    ("host", "peer"): "ident",
}
"""With `--auth`, initdb substitutes one of these methods for the other, because each works for only
one connection type."""


def auth_methods(options: Sequence[str]) -> Mapping[str, str]:
    """Return the authentication method that initdb's `options` (`--auth-local=peer`) select for
    each connection type, `local` and `host`."""
    methods = {"local": "trust", "host": "trust"}
    for option in options:
        name, _, method = option.partition("=")
        for kind in methods:
            if name == f"--auth-{kind}":
                methods[kind] = method
            elif name == "--auth":
                methods[kind] = _PEER_AND_IDENT.get((kind, method), method)
    return methods


def initdb_hba(options: Sequence[str]) -> tuple[str, ...]:
    """Return the lines that initdb writes into pg_hba.conf with these `options`."""
    return tuple(line.format(**auth_methods(options)) for line in _INITDB_HBA)
