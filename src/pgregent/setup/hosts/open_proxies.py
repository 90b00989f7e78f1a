"""Plans what `install` does about the open proxies of a cluster from release 0.7 or earlier.

Closing takes one host at a time. A member demands a certificate only from the members that are
seen to show one, so those that were closed first need the command again.
"""

import shlex
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused
from pgregent.member.config.schema import AgentConfig
from pgregent.postgres.conf import hba, hba_logins
from pgregent.setup.hosts import hba_lines, proxy_choice, proxy_clients, proxy_files
from pgregent.setup.hosts.merge import Update, read_text
from pgregent.setup.hosts.proxy_choice import Choice, Wish
from pgregent.setup.hosts.proxy_clients import Server
from pgregent.setup.hosts.proxy_files import Closing
from pgregent.setup.hosts.services import (
    CA,
    ETC,
    POOLER_HBA,
    POOLER_PORT,
    READ_ONLY_PORT,
    READ_WRITE_PORT,
    STATS_PORT,
    Manifest,
)
from pgregent.setup.hosts.step import Step

_MANUAL = "docs/security.md#close-the-proxies-of-an-older-cluster"


@dataclass(frozen=True, slots=True, kw_only=True)
class Proxies:
    """The default changes nothing. `question` is set if the operator has yet to choose. `notes`
    tell what closing would do."""

    closing: Closing | None = None
    shows_certificate: bool = False
    steps: tuple[Step, ...] = ()
    notes: tuple[str, ...] = ()
    question: str = ""

    def added_files(self) -> dict[str, str]:
        """Return the texts of the files that the folder lacks."""
        if self.closing is None or "pgbouncer" not in self.closing.host.services:
            return {}
        return {POOLER_HBA: self.closing.pooler_hba()}

    def edit(self, file: str, text: str) -> str:
        """Return the text to install for one of the folder's files."""
        if self.shows_certificate:
            text = proxy_files.with_certificate(file, text)
        return self.closing.close(file, text) if self.closing else text


def require_nothing_to_keep(host: Manifest, wish: Wish | None) -> None:
    if host.closed_proxies and wish == "kept":
        raise Refused(
            "--keep-proxies-open: this cluster was created with closed proxies: leave it out, and "
            "admit applications as docs/operations.md#admit-an-application says"
        )


def require_closed(
    updates: Mapping[str, Update], closing: Closing, *, shows_certificate: bool
) -> None:
    """Raise Refused if the operator's version of a file would undo the closing, or would lock out
    this host's agent or PgBouncer."""
    for file, update in updates.items():
        if proxy_files.listens_everywhere(file, update.text):
            raise Refused(
                f"your version of {update.path} listens on all addresses: name the addresses "
                "there, or use --keep-proxies-open",
                "proxies_open",
            )
        if proxy_files.shares_sessions(file, update.text):
            raise Refused(
                f"your version of {update.path} lets clients share sessions: set "
                "server_reset_query to DISCARD ALL and server_reset_query_always to 1 there, or "
                "use --keep-proxies-open",
                "proxies_open",
            )
        missing = closing.missing_lines(file, update.text)
        if shows_certificate:
            missing += proxy_files.missing_certificate_settings(file, update.text)
        if missing:
            remedy = (
                "add them, in pg_hba before the lines for all roles, or use --keep-proxies-open"
            )
            lines = (f"your version of {update.path} lacks these settings: {remedy}", *missing)
            raise Refused("\n  ".join(lines), "proxies_open")


def plan(host: Manifest, config: AgentConfig, folder: Path, wish: Wish | None) -> Proxies:
    """`config` is the folder's agent.yml, with paths that work before the installation. Raises
    Refused."""
    before = proxy_choice.recorded()
    wanted = wish or (before.proxies if before else None)
    if wanted == "closed":
        _require_tls(config)
    is_settled = before is not None and before.proxies == wanted and not before.awaited(host)
    servers = {} if is_settled else proxy_clients.ask_members(config, folder)
    if wanted == "closed":
        _require_upgraded(servers)
    choice = before if before and is_settled else _choose(host, config, wanted, before, servers)
    closing = _closing(host, config, choice)
    notes = () if is_settled or wanted == "kept" else _notes(closing, config, choice, servers)
    if wanted is None:
        return Proxies(notes=(*_what_is_open(host), *notes), question=_question(host))
    text = "close the proxies" if wanted == "closed" else "keep the proxies open"
    record = partial(write_file, proxy_choice.RECORD, choice.model_dump_json(), mode=0o644)
    return Proxies(
        closing=closing if wanted == "closed" else None,
        shows_certificate=choice.shows_certificate,
        steps=() if choice == before else (Step(f"{text}, also in later installations", record),),
        notes=tuple(notes),
    )


def _require_tls(config: AgentConfig) -> None:
    roles = config.postgresql.authentication
    if "disable" in (roles.superuser.sslmode, roles.replication.sslmode):
        raise Refused(
            "with closed proxies, pg_hba admits the agents only with TLS: remove `sslmode: "
            "disable` from their roles, or use --keep-proxies-open",
            "proxies_open",
        )


def _require_upgraded(servers: Mapping[str, Server]) -> None:
    if old := [name for name, server in servers.items() if server.has_unexpanded_rule]:
        raise Refused(
            f"on {', '.join(old)}, an agent of release 0.7 takes `{hba.SAME_CLUSTER}` in "
            "pg_hba for a host name, so closing would lock out the roles that you have admitted: "
            "first upgrade all agents, as docs/operations.md#upgrade-pgregent says",
            "old_release",
        )


def _choose(
    host: Manifest,
    config: AgentConfig,
    wanted: Wish | None,
    before: Choice | None,
    servers: Mapping[str, Server],
) -> Choice:
    is_demanded = any(host.address in server.certified for server in servers.values())
    shows = is_demanded or (before is not None and before.shows_certificate)
    if wanted == "kept":
        return Choice(proxies="kept", shows_certificate=shows)
    # A second site has no certificates for clients, and a converted server may trust its own CA.
    is_converted = config.postgresql.authentication.superuser.username != "postgres"
    ca_files = {server.ca_file for server in servers.values()} - {"", str(ETC / CA)}
    if not shows and (host.standby_of or is_converted or ca_files):
        return Choice(proxies="closed")
    if not (shows or servers):
        return Choice(proxies="closed", certified=())
    peers = config.pgregent.peers
    ready = {name for name, server in servers.items() if peers[name].host in server.certified}
    ready |= {host.name, *((before.certified or ()) if before else ())}
    certified = tuple(name for name in host.members if name in ready)
    return Choice(proxies="closed", shows_certificate=True, certified=certified)


def _closing(host: Manifest, config: AgentConfig, choice: Choice) -> Closing:
    members = {name: at.host for name, at in config.pgregent.peers.items()}
    upstream = host.standby_of
    first_site = upstream.hosts if upstream and not upstream.is_plain_server else {}
    roles = config.postgresql.authentication
    return Closing(
        host=host,
        superuser=roles.superuser.username,
        replicator=roles.replication.username,
        members=[*members.values(), *first_site.values()],
        certified=[at for name, at in members.items() if name in (choice.certified or ())],
    )


def _what_is_open(host: Manifest) -> Iterator[str]:
    pooler = f", PgBouncer (port {POOLER_PORT})" * ("pgbouncer" in host.services)
    yield (
        f"HAProxy (ports {READ_WRITE_PORT} and {READ_ONLY_PORT}){pooler} and the statistics (port "
        f"{STATS_PORT}, without a password) listen on all addresses of {host.name}. pg_hba sees "
        "the proxy's address, so whoever reaches a proxy logs in as if from a member, also as the "
        "superuser."
    )
    if pooler:
        yield (
            "A client of PgBouncer can get the settings, role, temporary tables and locks of "
            "another."
        )


def _question(host: Manifest) -> str:
    return (
        f"the proxies of {host.name} are open: repeat the command with --close-proxies, after you "
        "have admitted the roles that use them, or with --keep-proxies-open; "
        f"see {_MANUAL}"
    )


def _notes(
    closing: Closing, config: AgentConfig, choice: Choice, servers: Mapping[str, Server]
) -> list[str]:
    host = closing.host
    addresses = [*closing.addresses, *filter(None, [host.virtual_ip])]
    ports = dict.fromkeys((READ_WRITE_PORT, READ_ONLY_PORT, POOLER_PORT), addresses)
    clients = proxy_clients.at_other_addresses({**ports, STATS_PORT: ["127.0.0.1"]})
    locked_out = [*clients, *_unadmitted(closing, config, servers.values())]
    notes = [
        f"Closed proxies listen on {', '.join(addresses)}, and admit only the roles that your own "
        "lines of pg_hba admit from the members' addresses."
    ]
    if "pgbouncer" in host.services:
        notes.append(
            "A closed PgBouncer runs DISCARD ALL after each transaction, which undoes SET and SET "
            "ROLE without an error: see docs/pgbouncer.md#what-applications-get"
        )
    if locked_out:
        notes += ["Closing locks out these present clients:", *(f"  {one}" for one in locked_out)]
    notes.append("Clients that are not connected now cannot be seen.")
    if silent := [name for name in host.members if name not in servers]:
        notes.append(f"Neither can those of {', '.join(silent)}, whose PostgreSQL did not answer.")
    if awaited := choice.awaited(host):
        notes.append(
            f"Repeat --close-proxies here when it has been run on {', '.join(awaited)}. Until "
            f"then, the password of {closing.superuser} suffices through HAProxy there."
        )
    elif choice.certified is None:
        notes.append(
            f"The password of {closing.superuser} still suffices through HAProxy, because this "
            f"cluster cannot demand the hosts' certificates: see {_MANUAL}"
        )
    return notes


def _unadmitted(closing: Closing, config: AgentConfig, servers: Collection[Server]) -> list[str]:
    """Name the sessions from the members' addresses that this member's closed pg_hba rejects."""
    lines = hba.split_lines(read_text(config.postgresql.data_dir / "pg_hba.conf") or "")
    if proxy_files.CLIENTS in (read_text(ETC / "agent.yml") or ""):
        for line in hba_lines.admit(closing.members, "all all"):
            if line in lines:
                lines.remove(line)
    found: dict[str, None] = {}
    for one in (one for server in servers for one in server.sessions):
        if one.address not in closing.members:
            continue
        place = f"in the database {one.database}" if one.database else "with physical replication"
        who = f"the role {one.role} {place}"
        login = hba_logins.Login(
            user=one.role, database=one.database or "replication", address=one.address
        )
        if one.role == closing.superuser:
            found[f"{who}, except from {ETC}/env: give the application a role of its own"] = None
        elif one.role in closing.reserved_roles:
            found[f"{who}: give the application a role of its own"] = None
        elif not hba_logins.may_log_in(lines, login):
            database = hba.quote(one.database) if one.database else "replication"
            names = f"{database} {hba.quote(one.role)}"
            line = shlex.quote(f"hostssl {names} {hba.SAME_CLUSTER} scram-sha-256")
            found[f"{who}; to admit it, run: pgregent edit-config --add-hba {line}"] = None
    return [*found]
