"""Decides how a plain server's access rules reach every member, and finds what would change for its
clients: how they reach the server, and how they log in."""

import ipaddress
import re
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import count
from typing import Self

from pgregent.common.adapters.dns import is_address
from pgregent.common.utilities.candidates import Candidates, prefix, prefixes
from pgregent.member.config.redact import apparent_secrets, is_secret_name
from pgregent.member.config.types import HostPort
from pgregent.member.health.findings import Finding
from pgregent.postgres.conf import hba, hba_logins
from pgregent.postgres.conf.hba import Network
from pgregent.postgres.conf.same_cluster import is_guard
from pgregent.postgres.connections.sql import Credentials
from pgregent.postgres.queries.roles import is_stored_as
from pgregent.setup.conversion.changes import change

_REPLICATION = hba.Token("replication")
_ALL = hba.Token("all")
_WILDCARDS = {4: ("*", "0.0.0.0"), 6: ("*", "::")}


@dataclass(frozen=True, kw_only=True)
class Rule:
    """A record of pg_hba.conf. `head` has its fields up to the method."""

    head: hba.Record
    options: hba.Record

    @classmethod
    def parse(cls, line: str) -> Self:
        fields = hba.parse_record(line)
        end = hba.method_index(fields) + 1
        return cls(head=fields[:end], options=fields[end:])

    def __str__(self) -> str:
        """Return the record without its options, which can be secrets."""
        return hba.format_record(self.head)

    @property
    def kind(self) -> str:
        return self.head[0][0].text

    @property
    def method(self) -> str:
        return self.head[-1][0].text

    @cached_property
    def clients(self) -> Network | str:
        """The network, or else the keyword or host name; empty for a Unix socket."""
        record = self.head + self.options
        return hba.network(record) or hba.address(record)

    def covers(self, other: Rule) -> bool:
        """Whether this line applies to every login that `other` applies to."""
        kinds = (other.kind,) if other.kind == "local" else (other.kind, "host")
        databases, users = ({*self.head[at]} for at in (1, 2))
        return (
            self.kind in kinds
            and all(one in databases or _is_in_all(one, databases) for one in other.head[1])
            and (_ALL in users or users.issuperset(other.head[2]))
            and _contains(self.clients, other.clients)
        )


class _Lookup:
    """Finds the first rule that covers another."""

    def __init__(self, rules: Sequence[Rule]) -> None:
        self._rules = rules
        self._lengths = {one.clients.prefixlen for one in rules if not isinstance(one.clients, str)}
        self._candidates = Candidates(map(self._keys, rules))

    @staticmethod
    def _keys(rule: Rule) -> Iterator[Hashable]:
        yield from ((at, token) for at in (1, 2) for token in rule.head[at])
        yield rule.clients if isinstance(rule.clients, str) else prefix(rule.clients)

    def first_covering(self, rule: Rule) -> Rule | None:
        clients = rule.clients
        around = [clients] if isinstance(clients, str) else prefixes(clients, self._lengths)
        names = ([(at, rule.head[at][0]), (at, _ALL)] for at in (1, 2))
        found = (self._rules[at] for at in self._candidates.meeting(*names, ["all", *around]))
        return next((one for one in found if one.covers(rule)), None)


def _is_in_all(database: hba.Token, databases: Collection[hba.Token]) -> bool:
    return _ALL in databases and database != _REPLICATION


def _contains(outer: Network | str, inner: Network | str) -> bool:
    if isinstance(outer, str) or isinstance(inner, str):
        return outer in ("all", inner)
    return inner.network_address in outer and inner.broadcast_address in outer


def _rules(lines: Sequence[str]) -> list[Rule]:
    rules = map(Rule.parse, hba.join_continuations(lines))
    return [rule for rule in rules if len(rule.head) > 3]


def separate_secrets(lines: Sequence[str]) -> tuple[list[str], dict[str, str]]:
    """Return the lines for the DCS, and the text of the files that they name. The options of a line
    with a secret move into a file beside pg_hba.conf, which PostgreSQL reads for `@name`."""
    shared: list[str] = []
    files: dict[str, str] = {}
    # A former member's lines name such files already.
    names = (f"pg_hba.secret-{number}.conf" for number in count(1))
    used = set(re.findall(r"pg_hba\.secret-[0-9]+\.conf", "\n".join(lines)))
    unused = (name for name in names if name not in used)
    for line in lines:
        rule = Rule.parse(line)
        if any(_is_secret(token.text) for field in rule.options for token in field):
            name = next(unused)
            files[name] = f"{hba.format_record(rule.options)}\n"
            shared.append(f"{rule} @{name}")
        else:
            shared.append(line)
    return shared, files


def _is_secret(option: str) -> bool:
    name, _, value = option.partition("=")
    return not name.startswith("@") and (is_secret_name(name) or any(apparent_secrets(value)))


def changed_rules(
    before: Sequence[str], after: Sequence[str], listen: HostPort
) -> Iterator[Finding]:
    """Yield the server's rules that would no longer decide their logins."""
    old = _rules(before)
    former = _Lookup(old)
    new = _Lookup(_rules(after))
    for rule in old:
        was = former.first_covering(rule) or rule
        now = new.first_covering(rule)
        if now is not None and _admits_alike(was, now):
            continue
        if _is_unused(rule, listen):
            yield change(f"the line `{rule}`, which only this host could use, no longer applies")
            continue
        if now is not None:
            text = f"the member's line `{now}` takes the place of the server's `{rule}`"
        else:
            text = f"postgresql.pg_hba in the member's file lacks the server's line `{rule}`"
        yield change(text, name="pg_hba")


def _admits_alike(was: Rule, now: Rule) -> bool:
    if (was.method, was.options) == (now.method, now.options):
        return True
    # The member's file asks for `trust`, which locks nobody out.
    return now.method == "trust" and was.method != "reject"


def _is_unused(rule: Rule, listen: HostPort) -> bool:
    """Whether it is one of initdb's rules for replication on the server's own host, or is for a
    loopback address on which the member does not listen."""
    clients = rule.clients
    is_replication = rule.head[1] == (_REPLICATION,)
    if isinstance(clients, str):
        return is_replication and rule.kind == "local"
    return clients.is_loopback and (is_replication or not _has_loopback(listen, clients.version))


def _has_loopback(listen: HostPort, version: int) -> bool:
    hosts = [host.strip() for host in listen.host.split(",")]
    addresses = (ipaddress.ip_address(host) for host in hosts if is_address(host))
    is_named = not {"localhost", *_WILDCARDS[version]}.isdisjoint(hosts)
    return is_named or any(one.is_loopback and one.version == version for one in addresses)


def lost_maps(before: Sequence[str], after: Sequence[str]) -> Iterator[Finding]:
    kept = {hba.parse_record(line) for line in after}
    for line in before:
        if hba.parse_record(line) not in kept:
            text = f"postgresql.pg_ident in the member's file lacks the server's line `{line}`"
            yield change(text, name="pg_ident")


def opened_by_proxies(lines: Sequence[str], proxies: Collection[str]) -> Iterator[Finding]:
    """Yield the lines that ask for no password from the addresses of `proxies`, on whose hosts
    HAProxy forwards anybody's connections."""
    networks = [ipaddress.ip_network(address) for address in proxies if is_address(address)]
    for rule in _rules(lines) if networks else ():
        clients = rule.clients
        is_near = clients in ("samehost", "samenet") or any(_contains(clients, n) for n in networks)
        if rule.method == "trust" and is_near:
            text = (
                f"the line `{rule}` will admit everyone who reaches HAProxy on a member, unless "
                "you restrict it or the firewall"
            )
            yield change(text, name="pg_hba")


def closed_by_guard(
    before: Sequence[str], after: Sequence[str], members: Collection[str]
) -> Iterator[Finding]:
    """Yield the loss of the logins of postgres from the addresses of the `members`' proxies."""
    login = partial(hba_logins.Login, user="postgres", database="all")
    lost = [
        one
        for one in members
        if is_address(one) and hba_logins.may_log_in(before, login(address=one))
    ]
    if lost and any(map(is_guard, after)):
        text = (
            f"postgres will be rejected from {', '.join(lost)}, where HAProxy "
            "forwards anybody's connections; the Unix socket and localhost still work"
        )
        yield change(text, name="pg_hba")


def changed_address(
    before: HostPort, after: HostPort, clients: Collection[str]
) -> Iterator[Finding]:
    """Yield the changes of the server's address. `clients` are the addresses of its sessions."""
    if before.port != after.port:
        yield change(f"the port changes from {before.port} to {after.port}", name="port")
    if before.host.replace(" ", "") == after.host:
        return
    text = f"listen_addresses changes from '{before.host}' to '{after.host}'"
    addresses = (ipaddress.ip_address(client) for client in clients)
    if any(one.is_loopback and not _has_loopback(after, one.version) for one in addresses):
        yield change(f"{text}, but sessions use the loopback address", name="listen_addresses")
    else:
        yield change(text, name="listen_addresses" if _loses_address(before, after) else "")


def _loses_address(before: HostPort, after: HostPort) -> bool:
    """Whether the server was told to listen on a network address that the member lacks."""
    kept = {host.strip() for host in after.host.split(",")}
    hosts = (host.strip() for host in before.host.split(","))
    lost = (ipaddress.ip_address(host) for host in hosts if is_address(host) and host not in kept)
    return any(
        not (one.is_loopback or one.is_unspecified) and kept.isdisjoint(_WILDCARDS[one.version])
        for one in lost
    )


def changed_certificate(before: str, after: str) -> Iterator[Finding]:
    """Compare the server's certificate with the member's. Each is empty without TLS."""
    if before and not after:
        yield change("the server no longer offers TLS", name="certificate")
    elif after and not before:
        yield change("the server begins to offer TLS")
    elif before != after:
        text = (
            "the server gets another TLS certificate, so a client with sslmode=verify-ca or "
            "verify-full must first trust the cluster's ca.crt"
        )
        yield change(text, name="certificate")


@dataclass(frozen=True, slots=True, kw_only=True)
class Role:
    """A role that the server has. `stored` is the hash of its password, if it has one."""

    can_log_in: bool
    is_superuser: bool
    can_replicate: bool
    stored: str


def changed_roles(
    wanted: Mapping[str, Credentials], found: Mapping[str, Role]
) -> Iterator[Finding]:
    """Compare the agent's roles, by their keys in postgresql.authentication, with the server's."""
    for user in dict.fromkeys(role.user for role in wanted.values() if role.user not in found):
        yield change(f"the role {user} is created")
    for key, login in wanted.items():
        if (role := found.get(login.user)) is None:
            continue
        may = role.is_superuser or key == "rewind" or (key == "replication" and role.can_replicate)
        if login.password and not is_stored_as(role.stored, login.user, login.password):
            what = "another password"
        elif not (role.can_log_in and may):
            what = "further privileges"
        else:
            continue
        text = (
            f"the role {login.user} exists, and gets {what}, unless you correct "
            f"postgresql.authentication.{key} or name a new role there"
        )
        yield change(text, name="roles")
