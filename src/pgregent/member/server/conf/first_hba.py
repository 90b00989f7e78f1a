"""Decides which lines pg_hba.conf has in a new cluster.

PostgreSQL uses the first line that matches. So what the member's file states comes first: the
methods in `bootstrap.initdb`, and then `bootstrap.pg_hba`. The defaults follow: `peer` for the
system user's own role on the socket, and a password for everything else. If the superuser has no
password, the server trusts its own host instead, as after a plain initdb.
"""

import os
import pwd
from collections.abc import Iterator, Mapping

from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import hba, hba_logins
from pgregent.postgres.instance import Directories, Instance

_OWN_HOST = (
    ("local", "local all all"),
    ("host", "host all all 127.0.0.1/32"),
    ("host", "host all all ::1/128"),
    ("local", "local replication all"),
    ("host", "host replication all 127.0.0.1/32"),
    ("host", "host replication all ::1/128"),
)
"""The lines of initdb without their methods, each after its connection type."""
OTHER_HOSTS = (
    "host replication all 0.0.0.0/0",
    "host replication all ::/0",
    "host all all 0.0.0.0/0",
    "host all all ::/0",
)
_LOOPBACK = ("127.0.0.1/32", "::1/128")
_USABLE_METHODS = frozenset({"trust", *hba_logins.PASSWORD_METHODS})


def lines(config: ServerConfig) -> tuple[str, ...]:
    """Return the lines of pg_hba.conf in a cluster that initdb creates."""
    return config.access.pg_hba or (
        *leading(config),
        *config.bootstrap.added_hba,
        *_defaults(config),
    )


def leading(config: ServerConfig) -> tuple[str, ...]:
    """Return the lines that precede those of the member's file."""
    if config.access.pg_hba:
        return ()
    methods = _initdb_methods(config)
    stated = [f"{line} {methods[kind]}" for kind, line in _OWN_HOST if kind in methods]
    return (*stated, *_for_agent(config))


def _initdb_methods(config: ServerConfig) -> Mapping[str, str]:
    """Return the method of each connection type for which no default applies."""
    if config.superuser.password:
        return config.bootstrap.initdb_auth
    return {"local": "trust", "host": "trust", **config.bootstrap.initdb_auth}


def _for_agent(config: ServerConfig) -> Iterator[str]:
    """Yield lines for the agent's roles where `bootstrap.pg_hba` would keep them out of their own
    server. Patroni's users write such lines, because there initdb's lines come first."""
    methods = _initdb_methods(config)
    roles = (config.rewind_role, config.superuser)
    passwords = {("all", role.user): role.password for role in roles}
    passwords["replication", config.replication.user] = config.replication.password
    for (database, user), password in passwords.items():
        networks = [] if "host" in methods else [*_LOOPBACK]
        uses_socket = config.use_unix_socket and (database, user) == ("all", config.superuser.user)
        if uses_socket and "local" not in methods and not _is_agent_peer(config):
            networks.append("")
        for network in networks:
            login = hba_logins.Login(
                user=user, database=database, address=network.partition("/")[0]
            )
            if (
                password
                and hba_logins.possible_methods(config.bootstrap.added_hba, login) - _USABLE_METHODS
            ):
                kind = "host" if network else "local"
                fields = (kind, database, hba.quote(user), network, _password_method(config))
                yield " ".join(filter(None, fields))


def _defaults(config: ServerConfig) -> Iterator[str]:
    methods = _initdb_methods(config)
    method = _password_method(config)
    user = _system_user(config)
    # `peer` has no fallback, so it would reject an agent that runs as root.
    rejects_agent = config.use_unix_socket and user == config.superuser.user and config.owner
    if "local" not in methods and user and not rejects_agent:
        yield f"local all {hba.quote(user)} peer"
    yield from (f"{line} {method}" for kind, line in _OWN_HOST if kind not in methods)
    if not config.bootstrap.added_hba:
        yield from (f"{line} {method}" for line in OTHER_HOSTS)


def _password_method(instance: Instance) -> str:
    """Return a method that accepts the passwords that the server stores. md5 also accepts SCRAM."""
    stores_md5 = instance.parameters.get("password_encryption", "").lower() == "md5"
    return "md5" if stores_md5 else "scram-sha-256"


def _is_agent_peer(instance: Instance) -> bool:
    """True if `peer` admits the agent as the superuser."""
    return instance.owner is None and _system_user(instance) == instance.superuser.user


def _system_user(dirs: Directories) -> str:
    """Return the name of the user that runs PostgreSQL; empty if it has none."""
    try:
        return pwd.getpwuid(dirs.owner.uid if dirs.owner else os.geteuid()).pw_name
    except KeyError:
        return ""
