"""Describes the agent's own server, or its standby cluster's upstream. Methods raise Refused and
Unavailable."""

import hmac
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.adapters import dns
from pgregent.common.ports.keyring import Key, accepted
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.parameter_names import CLUSTER_WIDE
from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Refused
from pgregent.member.agent.reload import Reload
from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.member.config.load import Loaded
from pgregent.member.config.parse_thread import run_in_parse_thread
from pgregent.member.config.shown_values import is_harmless_parameter, without_options
from pgregent.member.server.conf import access_files, manual_edits, remote_files
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig, UpstreamCluster
from pgregent.member.server.standby import upstream_host
from pgregent.operations.comparison.decisions import setup
from pgregent.operations.comparison.decisions.setup import HBA, IDENT, Rule, Rules, Setup
from pgregent.operations.comparison.messages import AccessFile, Originals
from pgregent.operations.comparison.parameters import Parameter, read_parameters
from pgregent.postgres.conf import hba
from pgregent.postgres.conf.plain_files import expand_lines, read_records
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import AUTO_CONF

_LABEL = b"pgregent setting v1\0"


@dataclass(slots=True, kw_only=True)
class DescribedMember:
    server: LocalServer
    reload: Reload
    key: Key
    load_config: Callable[[], Loaded]
    _file: str | None = None

    async def describe(self) -> Setup:
        return (await self.read_originals(())).setup

    async def read_originals(self, names: Collection[str]) -> Originals:
        config = self.server.config
        async with config.local_session() as conn:
            parameters = await read_parameters(conn)
        # The server has just read its files from the same disk, so this thread is unlikely to hang.
        return await start_thread(lambda: self._with_files(config, parameters, names), "setup")

    async def read_upstream(self, names: Collection[str]) -> Originals:
        async with upstream_host.upstream_session(self.server.config) as conn:
            return await self.describe_upstream(conn, names)

    async def describe_upstream(
        self, conn: sql.Connection, names: Collection[str] = ()
    ) -> Originals:
        """`conn` is a superuser's session there."""
        parameters = await read_parameters(conn)
        places = await remote_files.locations(conn)
        remote = remote_files.RemoteFiles(conn)
        records = {
            HBA: await read_records(remote, places["hba_file"]),
            IDENT: await read_records(remote, places["ident_file"], is_optional=True),
        }
        files = {
            name: AccessFile(records=lines, own_lines=None, is_edited=False)
            for name, lines in records.items()
        }
        found = await run_in_parse_thread(self._originals, parameters, files, names)
        sources = {name: one.file for name, one in parameters.items() if one.file}
        hosts = await _upstream_hosts(self.server.config.upstream_cluster)
        return replace(found, setup=replace(found.setup, sources=sources, hosts=hosts))

    def _with_files(
        self, config: ServerConfig, parameters: Mapping[str, Parameter], names: Collection[str]
    ) -> Originals:
        own = self.reload.config.postgresql
        shared = self.reload.dynamic.postgresql
        with file_errors("could not read", name_file=True):
            files = {
                HBA: _read_file(config, HBA, own.pg_hba if config.access.pg_hba else None),
                IDENT: _read_file(config, IDENT, own.pg_ident if config.access.pg_ident else None),
            }
            hba_at = _dynamic_position(config, own.pg_hba)
        ident_at = 0 if config.access.pg_ident and not own.pg_ident else None

        def located(rules: Rules, at: int | None, lines: Sequence[str]) -> Rules:
            count = 0 if at is None else len(expand_lines(lines, config.conf_file))
            return replace(rules, dynamic_at=at, dynamic_count=count)

        found = self._originals(parameters, files, names)
        sources = {name: self._source(name, one.file) for name, one in parameters.items()}
        described = replace(
            found.setup,
            sources={name: source for name, source in sources.items() if source},
            hba=located(found.setup.hba, hba_at, shared.pg_hba),
            ident=located(found.setup.ident, ident_at, shared.pg_ident),
            file=self._member_file(),
        )
        return replace(found, setup=described)

    def _originals(
        self,
        parameters: Mapping[str, Parameter],
        files: Mapping[str, AccessFile],
        names: Collection[str],
    ) -> Originals:
        config = self.server.config
        values = {name: one.value for name, one in parameters.items()}
        shown = {
            n: text for n, text in values.items() if not text or is_harmless_parameter(n, text)
        }
        described = Setup(
            values=shown,
            digests={n: self._digest(f"{n}={values[n]}") for n in values.keys() - shown.keys()},
            hba=Rules(records=tuple(self._hba_rule(config, line) for line in files[HBA].records)),
            ident=Rules(records=tuple(map(self._ident_rule, files[IDENT].records))),
            key_id=self._digest(""),
        )
        return Originals(
            setup=described,
            values={name: parameters[name].spelling for name in names if name in parameters},
            files={name: files[name] for name in names if name in files},
            roles={"replication": config.replication.user, "postgres": config.rewind_role.user},
        )

    def _digest(self, text: str) -> str:
        """Without the cluster's key, a reader cannot use this to try out passwords."""
        message = _LABEL + text.encode("utf-8", "surrogateescape")
        return "#" + hmac.digest(accepted(self.key)[0], message, "sha256").hex()[:12]

    def _source(self, name: str, file: str) -> str:
        if file.endswith(f"/{AUTO_CONF}"):
            return setup.ALTER_SYSTEM
        if not file or Path(file).resolve() != self.server.config.conf_file.resolve():
            return file
        if name in self.reload.config.postgresql.parameters and name not in CLUSTER_WIDE:
            return setup.MEMBER_FILE
        return setup.DYNAMIC if name in self.reload.dynamic.postgresql.parameters else ""

    def _hba_rule(self, config: ServerConfig, line: str) -> Rule:
        fields = hba.parse_record(line)
        whole = hba.format_record(fields)
        text = without_options(whole, is_hba=True)
        is_for_agents = _is_for_agents(config, fields)
        is_open = fields[1:3] == ((hba.Token("all"),),) * 2
        return Rule(
            text=text,
            digest="" if text == whole else self._digest(hba.comparable(fields)),
            outcome=self._digest(hba.outcome(fields)),
            agent_host=hba.single_host(fields) if is_for_agents else "",
            is_for_agents=is_for_agents,
            open_host=hba.single_host(fields) if is_open else "",
        )

    def _ident_rule(self, line: str) -> Rule:
        fields = hba.parse_record(line)
        whole = hba.format_record(fields)
        text = without_options(whole, is_hba=False)
        return Rule(text=text, digest="" if text == whole else self._digest(hba.comparable(fields)))

    def _member_file(self) -> str:
        if self._file is None:
            with suppress(Refused):  # `doctor` reports an invalid file.
                self._file = str(self.load_config().path or "")
        return self._file or ""


async def _upstream_hosts(cluster: UpstreamCluster | None) -> tuple[str, ...]:
    """Return the names in standby_cluster.host, and their addresses."""
    listed = upstream_host.each_host(cluster.host, cluster.port) if cluster else []
    hosts = {host for host, _ in listed}
    for host in list(hosts):
        with suppress(OSError):
            hosts.update(await dns.addresses(host))
    return tuple(sorted(hosts))


def _read_file(config: ServerConfig, name: str, own: Sequence[str] | None) -> AccessFile:
    """`own` is the list in the member's file, if the agent writes this file. Raises OSError."""
    file = config.conf_dir / f"{name}.conf"
    lines = access_files.read_lines(config, file.name)
    return AccessFile(
        records=tuple(expand_lines(lines, file)),
        own_lines=None if own is None else _expand_own(own, file),
        is_edited=own is not None and manual_edits.is_edited(file),
    )


def _expand_own(lines: Sequence[str], file: Path) -> list[str]:
    if DYNAMIC_HBA not in lines:
        return expand_lines(lines, file)
    at = lines.index(DYNAMIC_HBA)
    before = expand_lines(lines[:at], file)
    return [*before, DYNAMIC_HBA, *expand_lines(lines[at:], file)]


def _dynamic_position(config: ServerConfig, own: Sequence[str]) -> int | None:
    if not own:
        return 0 if config.access.pg_hba else None
    lines = access_files.read_lines(config, f"{HBA}.conf")
    if DYNAMIC_HBA not in own or DYNAMIC_HBA not in lines:
        return None
    return len(expand_lines(lines[: lines.index(DYNAMIC_HBA)], config.conf_dir / f"{HBA}.conf"))


def _is_for_agents(config: ServerConfig, fields: hba.Record) -> bool:
    """Whether a record matches only physical replication, or the agents' roles."""
    if len(fields) < 3:
        return False
    roles = {role.user for role in config.roles}
    is_replication = all(token.is_keyword("replication") for token in fields[1])
    return is_replication or all(token.text in roles for token in fields[2])
