"""Gathers this member's facts for `pgregent doctor`. The first request imports this module."""

import asyncio
import hashlib
import threading
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from pathlib import Path

from pgregent.common.adapters.dcs.network import host_of
from pgregent.common.messages.signing import SIGNED
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.common.utilities.parameter_names import ARCHIVER
from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.state import State
from pgregent.core.timing import leader_replaced_after, replaced_after
from pgregent.core.types.observation import Problem
from pgregent.member.agent.certificates import SERVER_FILES, certificate_files, is_ca_setting
from pgregent.member.api.access import Access
from pgregent.member.config.load import Loaded
from pgregent.member.config.parameters import parameter_warnings
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.datadir.matching_programs import major_of
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.comparison.decisions.setup import Setup
from pgregent.operations.doctor.checks.maintenance import UNSAFE
from pgregent.operations.doctor.dcs_health import DcsHealth
from pgregent.operations.doctor.facts import AccessFacts, CertificateFile, Facts, ServerFacts
from pgregent.operations.doctor.queries import server_facts
from pgregent.operations.standby_cluster.decisions.readiness import UpstreamFacts
from pgregent.postgres.datadir import debian_clusters
from pgregent.postgres.datadir.disk_space import disk_space
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs.installation import installed_version

SERVER_S = 3.0
FILES_S = 2.0
DCS_S = 5.0
UPSTREAM_S = 4.5
"""Time limits. The files are read after the server has answered, and the DCS and a standby
cluster's upstream are asked meanwhile."""
_THREAD = "doctor"
_PARAMETERS = (
    "archive_mode",
    "max_wal_senders",
    "max_replication_slots",
    "recovery_min_apply_delay",
    "ssl",
    *SERVER_FILES,
    *UNSAFE,
)
_WARNED_OF = ("archive_command", "password_encryption")


async def gather_facts(
    config: AgentConfig,
    server: ServerConfig,
    state: State,
    access: Access,
    load_config: Callable[[], Loaded],
    *,
    dcs_health: DcsHealth,
    what_is_open: Callable[[str, str], str],
    describe: Callable[[], Awaitable[Setup]] | None = None,
    read_upstream: Callable[[float], Awaitable[UpstreamFacts]] | None = None,
) -> Facts:
    """Return the facts within DCS_S. `config` is the one that the agent started with."""
    unchecked: list[Unchecked] = []

    async def read_setup(running: ServerFacts | None) -> Setup | None:
        if running is None or describe is None:
            return None
        return await attempt("parameters and access rules", describe(), FILES_S, unchecked)

    async def on_this_host() -> Facts:
        what = "PostgreSQL's settings, certificates, slots and archive"
        running = None
        archiver = dict[str, str]()
        if not state.is_kept:
            answer = await attempt(what, _ask_server(server), SERVER_S, unchecked)
            running, archiver = answer or (None, archiver)
        reading = in_own_thread(
            lambda: _read_files(config, server, running, load_config, what_is_open), _THREAD
        )
        files, setup = await asyncio.gather(
            attempt("disks, certificates and installed programs", reading, FILES_S, unchecked),
            read_setup(running),
        )
        commands = _command_digests(server, state, archiver)
        return replace(files or Facts(), server=running, setup=setup, commands=commands)

    async def of_upstream() -> UpstreamFacts | None:
        if read_upstream is None or not state.is_standby_leader:
            return None
        return await attempt("the upstream", read_upstream(UPSTREAM_S), DCS_S, unchecked)

    facts, dcs, upstream = await asyncio.gather(
        on_this_host(),
        attempt("the DCS's servers", dcs_health.ask(), DCS_S, unchecked),
        of_upstream(),
    )
    settings = state.settings
    return replace(
        facts,
        dcs=dcs,
        upstream=upstream,
        logical_slots=state.postgres.logical_slots,
        access=access_facts(config, access),
        failover_timeout=round(leader_replaced_after(settings), 1),
        failover_loses_commits=not (settings.synchronous or settings.is_standby_cluster),
        short_lease_allowed=settings.short_lease,
        short_lease_standbys=len(state.heartbeats.published.short_lease_for)
        if state.heartbeats.published
        else 0,
        failover_without_short_lease=round(
            replaced_after(replace(settings, short_lease=False, synchronous=False)), 1
        ),
        unchecked=(*unchecked, *facts.unchecked),
    )


async def attempt[T](
    what: str, work: Awaitable[T], limit: float, unchecked: list[Unchecked]
) -> T | None:
    """Return the result of `work`, or add to `unchecked` why there is none."""
    limit = time_limit(limit)
    try:
        async with asyncio.timeout(limit):
            return await work
    except TimeoutError:
        unchecked.append(Unchecked(what=what, why=f"no answer within {limit:g} s"))
    except (OSError, Refused, Unavailable) as error:
        unchecked.append(Unchecked(what=what, why=str(error)))
    return None


async def _ask_server(instance: Instance) -> tuple[ServerFacts, dict[str, str]]:
    """Return the facts, and the archiver's settings if archiving is on. Only warnings and digests
    of those leave the agent: a command may contain a password."""
    facts = await server_facts(instance, (*_PARAMETERS, *_WARNED_OF, *ARCHIVER))
    settings = dict(facts.settings)
    warnings = parameter_warnings({key: settings[key] for key in _WARNED_OF}, local=False)
    archiver = {key: settings.pop(key, "") for key in ARCHIVER}
    facts = replace(facts, settings=settings, warnings=dict(warnings))
    return facts, {} if settings["archive_mode"] == "off" else archiver


def _command_digests(
    server: ServerConfig, state: State, archiver: dict[str, str]
) -> dict[str, str]:
    """Return a hash of each command, without the member's data directory."""
    methods = server.cloning.replica_methods
    commands = {
        **archiver,
        "restore_command": server.restore_command,
        "create_replica_methods": repr(methods) if any(m.command for m in methods) else "",
        "pre_promote": " ".join(state.settings.pre_promote),
    }
    own = str(server.data_dir)
    return {
        key: text and hashlib.sha256(text.replace(own, "").encode()).hexdigest()[:8]
        for key, text in commands.items()
    }


def access_facts(config: AgentConfig, access: Access) -> AccessFacts:
    rest = access.rest
    zookeeper = config.zookeeper
    consul = config.consul
    unverified = {
        "ctl.insecure": config.ctl.insecure and rest.certfile is not None,
        "zookeeper.verify: false": zookeeper and zookeeper.use_ssl and not zookeeper.verify,
        "consul.verify: false": consul and consul.uses_tls and not consul.verify,
    }
    dcs_hosts, dcs_authenticates = _dcs_access(config)
    return AccessFacts(
        rest_host=config.restapi.listen.host,
        rest_authenticates=rest.authentication is not None or rest.verify_client != "none",
        rest_has_allowlist=bool(rest.allowlist or rest.allowlist_include_members),
        rest_has_tls=rest.certfile is not None,
        key_is_public=access.unprotected() >= SIGNED,
        dcs_hosts=dcs_hosts,
        dcs_authenticates=dcs_authenticates,
        unverified=tuple(setting for setting, is_set in unverified.items() if is_set),
    )


def _dcs_access(config: AgentConfig) -> tuple[tuple[str, ...], bool]:
    """Return the hosts of a DCS that may be open to anyone, and whether the agent authenticates."""
    if zookeeper := config.zookeeper:
        return config.dcs_hosts, bool(zookeeper.set_acls or zookeeper.cert)
    if etcd := config.etcd3:
        return config.dcs_hosts, bool(etcd.login or etcd.cert)
    if consul := config.consul:
        return (host_of(consul.connect_string),), bool(consul.token or consul.cert)
    return (), config.kubernetes is not None


async def in_own_thread[T](work: Callable[[], T], name: str) -> T:
    """Run `work`, which a disk may block permanently, in at most one thread of this name. It must
    not use up the threads that monitor the server, or keep the agent from exiting. Raises Refused.
    """
    if any(thread.name == name for thread in threading.enumerate()):
        raise Refused("a disk has not answered since an earlier check")
    return await start_thread(work, name)


def _read_files(
    config: AgentConfig,
    server: ServerConfig,
    running: ServerFacts | None,
    load_config: Callable[[], Loaded],
    what_is_open: Callable[[str, str], str],
) -> Facts:
    facts = Facts()
    unchecked = list[Unchecked]()
    try:
        loaded = load_config()
        facts = replace(facts, config_warnings=len(set(loaded.warnings) - loaded.harmless))
    except Refused:
        facts = replace(facts, config_is_invalid=True)
    try:
        if text := what_is_open(config.scope, config.name):
            facts = replace(facts, findings=(Problem(kind="proxies_open", text=text),))
    except Refused as error:
        unchecked.append(Unchecked(what="the proxies", why=str(error)))
    try:
        facts = replace(facts, disks=disk_space(server.data_dir))
    except OSError as error:
        unchecked.append(Unchecked(what="disk space", why=f"{error.filename}: {error.strerror}"))
    try:
        facts = replace(facts, installed_version=installed_version(server.bin_dir, server.owner))
    except Refused as error:
        unchecked.append(Unchecked(what="the installed PostgreSQL", why=str(error)))
    if (major := major_of(server.data_dir)) is not None:
        risks = debian_clusters.purge_risks(server, major, custom_conf=server.custom_conf_path)
        facts = replace(facts, purge_risks=tuple(risks))
    certificates: list[CertificateFile] = []
    parameters: Mapping[str, str] = (
        running.settings if running and running.settings["ssl"] == "on" else {}
    )
    for key, path in certificate_files(config, server, parameters):
        try:
            now = time.time()
            is_ca = is_ca_setting(key)
            left = tuple(at - now for at in _expiry_times(path))
            certificates.append(
                CertificateFile(
                    key=key,
                    path=str(path),
                    is_ca=is_ca,
                    left=left,
                    changed_ago=now - path.stat().st_mtime,
                )
            )
        except (OSError, ValueError) as error:
            why = error.strerror if isinstance(error, OSError) else error
            unchecked.append(Unchecked(what=f"{key} ({path})", why=str(why)))
    return replace(facts, certificates=tuple(certificates), unchecked=tuple(unchecked))


def _expiry_times(path: Path) -> list[float]:
    """This blocks, also for its import."""
    from pgregent.common.adapters.x509 import read_expiry_times

    return read_expiry_times(path)
