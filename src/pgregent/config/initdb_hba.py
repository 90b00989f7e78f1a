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
"""With its option `auth`, initdb takes one of the two for the other, since each is only for one
kind of connection."""


def auth_methods(options: Sequence[str]) -> Mapping[str, str]:
    """How initdb's `options` (`--auth-local=peer`) let users of the host log in: the method by the
    kind of connection, `local` or `host`."""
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
    """The lines that initdb writes into pg_hba.conf if it has these `options`."""
    return tuple(line.format(**auth_methods(options)) for line in _INITDB_HBA)
