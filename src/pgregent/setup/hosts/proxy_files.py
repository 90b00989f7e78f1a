"""Closes the proxies in the text of a member's files: for `init` in a new cluster, and for
`install` in one that was created with open proxies.

pg_hba sees a proxy's address, which is a member's. So it cannot tell the agents from the proxy's
clients by address, and demands the host's certificate with the agents' roles. A line after the
agents' lines rejects all other logins of these roles and of postgres, whatever later lines admit.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from pgregent.core.errors import Refused
from pgregent.entry import haproxy, pgbouncer
from pgregent.member.config.yaml_edit import overlay
from pgregent.postgres.conf import same_cluster
from pgregent.setup.hosts import hba_lines
from pgregent.setup.hosts.services import (
    CA,
    ETC,
    HOST_PEM,
    POOLER_HBA,
    POOLER_PORT,
    READ_ONLY_PORT,
    READ_WRITE_PORT,
    SHELL,
    STATS_PORT,
    Manifest,
)

CLIENTS = "    # The members. Clients of HAProxy arrive from these addresses, too.\n"
"""In agent.yml, this precedes the lines that admit every role through the proxies."""
CLIENT_CERTIFICATE = "clientcert=verify-ca"
_PEM = ETC / HOST_PEM
_OPEN_BIND = re.compile(r"(?m)^ *bind +(?:\*|::|0\.0\.0\.0)?:(\d+)\b.*\n")
_POOLER_LISTEN = re.compile(r"(?m)^listen_addr *= *(.*)$")
_POOL_MODE = re.compile(r"(?m)^pool_mode *=.*\n")
_GUARD = "    # No later line admits these roles through HAProxy or PgBouncer.\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class Closing:
    """`members` has the addresses from which the agents' roles may log in, also another site's.
    `certified` has those from which they must show a certificate."""

    host: Manifest
    superuser: str
    replicator: str
    members: Collection[str]
    certified: Collection[str]

    @property
    def addresses(self) -> list[str]:
        """Where the proxies listen, besides the virtual address."""
        own = self.host.address
        return [own, "127.0.0.1", *["::1"] * (":" in own)]

    @property
    def reserved_roles(self) -> list[str]:
        """The roles that no client of a proxy may use."""
        return [*dict.fromkeys((self.superuser, self.replicator, "postgres"))]

    def close(self, file: str, text: str) -> str:
        """Return the text of a file with closed proxies. Raises Refused."""
        match file:
            case "agent.yml":
                return self._close_hba(text)
            case "haproxy.cfg":
                return self._close_haproxy(text)
            case "pgbouncer.ini":
                rules = f"auth_type = hba\nauth_hba_file = {ETC / POOLER_HBA}\n"
                text = text.replace("auth_type = scram-sha-256\n", rules)
                if pgbouncer.RESET not in text:
                    text = _POOL_MODE.sub(lambda line: line[0] + pgbouncer.RESET, text, 1)
                return _POOLER_LISTEN.sub(f"listen_addr = {','.join(self.addresses)}", text)
            case _:
                return text

    def missing_lines(self, file: str, text: str) -> list[str]:
        """Return what the operator's version of a file lacks, to keep the reserved roles out."""
        match file:
            case "agent.yml":
                of_agents = hba_lines.of_agents(self.superuser, self.replicator)
                certified = hba_lines.admit(self.certified, *of_agents)
                needed = [f"{line} {CLIENT_CERTIFICATE}" for line in certified]
                needed.append(same_cluster.guard(self.reserved_roles))
                # PostgreSQL takes the first line that matches.
                for everybody in hba_lines.admit(self.members, "all all"):
                    text = text.partition(f"- {everybody}")[0]
                return _not_in(text, needed)
            case "pgbouncer.ini":
                return _not_in(text, ["auth_type = hba", f"auth_hba_file = {ETC / POOLER_HBA}"])
            case _:
                return []

    def pooler_hba(self) -> str:
        """Return the text of PgBouncer's own access rules."""
        roles = ",".join(self.reserved_roles)
        return f"""\
# PostgreSQL trusts this PgBouncer as it does an agent, so no client may use the agents' roles.
local all {roles} reject
host all {roles} 0.0.0.0/0 reject
host all {roles} ::/0 reject
local all all scram-sha-256
host all all 0.0.0.0/0 scram-sha-256
host all all ::/0 scram-sha-256
"""

    def _close_hba(self, text: str) -> str:
        of_agents = hba_lines.of_agents(self.superuser, self.replicator)
        before, found, after = text.partition(CLIENTS)
        for address in self.members if found else ():
            everybody, agents = _items(address, "all all", of_agents[0])
            # The operator's own lines follow, and may be the same.
            after = after.replace(everybody, "" if agents in before else agents, 1)
        text = self._with_guard(before + after)
        for line in (one for address in self.certified for one in _items(address, *of_agents)):
            text = text.replace(line, f"{line.rstrip()} {CLIENT_CERTIFICATE}\n", 1)
        return text

    def _with_guard(self, text: str) -> str:
        of_agents = hba_lines.of_agents(self.superuser, self.replicator)
        lines = [one for address in self.members for one in _items(address, *of_agents)]
        if missing := [line for line in lines if line not in text]:
            raise Refused(
                f"closed proxies need the entry `{missing[0].strip(' -').rstrip()}` of pg_hba in "
                "the folder's agent.yml: undo your change there, or use --keep-proxies-open",
                "proxies_open",
            )
        end = max(text.index(line) + len(line) for line in lines)
        return f"{text[:end]}{_GUARD}    - {same_cluster.guard(self.reserved_roles)}\n{text[end:]}"

    def _close_haproxy(self, text: str) -> str:
        shared = self.host.virtual_ip
        addresses = [*self.addresses, *filter(None, [shared])]
        places = {READ_WRITE_PORT: addresses, READ_ONLY_PORT: addresses, STATS_PORT: ["127.0.0.1"]}

        def rebind(line: re.Match[str]) -> str:
            port = int(line[1])
            return haproxy.bind_lines(places[port], port) if port in places else line[0]

        text = _OPEN_BIND.sub(rebind, text)
        if shared and "pgbouncer" in self.host.services:
            return haproxy.with_pooler(text, shared, POOLER_PORT)
        return text


def _items(address: str, *logins: str) -> list[str]:
    return [f"    - {line}\n" for line in hba_lines.admit([address], *logins)]


def _not_in(text: str, parts: Collection[str]) -> list[str]:
    """Return the parts that the text lacks, apart from its comments."""
    active = " ".join(re.sub(r"(?m)^\s*[#;].*", "", text).split())
    return [part for part in parts if part not in active]


def missing_certificate_settings(file: str, text: str) -> list[str]:
    """Return what the operator's version of a file lacks of `with_certificate`."""
    needed = {
        "agent.yml": ("sslcert:", "sslkey:", "ssl_ca_file:"),
        "pgbouncer.ini": (f"server_tls_cert_file = {_PEM}", f"server_tls_key_file = {_PEM}"),
    }
    return _not_in(text, needed.get(file, ()))


def with_certificate(file: str, text: str) -> str:
    """Return the text of a file with which PostgreSQL can check the hosts' certificates, and this
    host's programs show theirs."""
    match file:
        case "agent.yml":
            login = {"sslcert": str(_PEM), "sslkey": str(_PEM)}
            keys: dict[str, Any] = {}
            # The operator's own values stay.
            if not re.search(r"(?m)^ +sslcert:", text):
                keys["authentication"] = {"superuser": login, "replication": login}
            if not re.search(r"(?m)^ +ssl_ca_file:", text):
                keys["parameters"] = {"ssl_ca_file": str(ETC / CA)}
            return overlay(text, {"postgresql": keys})
        case "pgbouncer.ini":
            line = "server_tls_ca_file = "
            own = f"server_tls_cert_file = {_PEM}\nserver_tls_key_file = {_PEM}\n"
            # PgBouncer verifies any certificate that a client shows, even if it demands none.
            of_clients = f"client_tls_ca_file = {ETC / CA}\n"
            return text.replace(line, of_clients + own + line)
        case _ if file == SHELL:
            return f"{text}export PGSSLCERT={_PEM}\nexport PGSSLKEY={_PEM}\n"
        case _:
            return text


def pooler_addresses(text: str) -> list[str]:
    """Return the values of listen_addr in pgbouncer.ini."""
    return _POOLER_LISTEN.findall(text)


def shares_sessions(file: str, text: str) -> bool:
    """Whether this file lets a client of PgBouncer get the session of another."""
    values = dict(re.findall(r"(?m)^(\w+) *= *(.*?) *$", text))
    if file != "pgbouncer.ini" or values.get("pool_mode", "session") == "session":
        return False
    return values.get("server_reset_query_always") != "1" or values.get("server_reset_query") == ""


def listens_everywhere(file: str, text: str) -> bool:
    """Whether this file lets a proxy listen on all of the host's addresses."""
    if file == "haproxy.cfg":
        ports = {int(port) for port in _OPEN_BIND.findall(text)}
        return not ports.isdisjoint((READ_WRITE_PORT, READ_ONLY_PORT, STATS_PORT))
    return file == "pgbouncer.ini" and "*" in "".join(pooler_addresses(text))
