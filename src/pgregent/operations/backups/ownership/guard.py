"""Checks to whose archive a member would write: before PostgreSQL gets archive_command, before each
backup, and regularly. The primary keeps the owner's record up to date."""

import asyncio
import logging
import secrets
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.booleans import is_off
from pgregent.common.utilities.repeated_work import Attempts
from pgregent.common.utilities.timeline_history import restored_timeline
from pgregent.core import replacement
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import FOREIGN_ARCHIVE, REPLACED
from pgregent.core.types.register import REPLACEMENT, Promotion
from pgregent.member.api.node import Node
from pgregent.member.health.finding_kinds import KINDS
from pgregent.member.server.archive.admission import Admission, load_admission, save_admission
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import Rehearsal
from pgregent.operations.backups.decisions.ownership import (
    Archive,
    Claim,
    Claimant,
    OwnerRecord,
    Ownership,
    describe,
    due_records,
    fingerprint,
    inherits,
    must_hold_wal,
    next_claim,
    overall,
)
from pgregent.operations.backups.ownership.cluster_keys import ClusterKeys
from pgregent.operations.backups.repositories.owner_records import (
    has_records,
    read_archives,
    record_text,
    selector,
    write_owner,
)
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.pgbackrest.stanza import require_call
from pgregent.postgres.system.own_thread import in_own_loop
from pgregent.postgres.system.postmaster import postmaster_of
from pgregent.postgres.wal.control_file import system_id_of
from pgregent.postgres.wal.timelines import newest_timeline

log = logging.getLogger("pgregent")

START_WAIT_S = 5.0
"""Seconds for which a start or a reload waits for the check of a new command."""
LOOK_S = 2.0
"""Seconds between looks at whether a check is due."""
OWNER_EVERY_S = 300.0
"""Seconds between the checks of a primary that owns its archive, or of an admitted standby."""
PAUSES = Backoff(first=LOOK_S, limit=30.0)
"""After a check that has found no archive of this cluster, or could not write the record."""
_HANGS_AFTER_S = 900.0
_ADVICE = KINDS[FOREIGN_ARCHIVE].remedy


@dataclass(frozen=True, slots=True, kw_only=True)
class _Check:
    """The result of one check. `why` describes a foreign or unknown owner."""

    member: Claimant
    claim: Claim
    ownership: Ownership
    why: str
    archives: list[Archive]


class ArchiveGuard:
    """Create it before the agent's loop runs. Ask `must_hold` before each start and reload, and
    `require_own` before each backup."""

    def __init__(self, node: Node, server: LocalServer, keys: ClusterKeys) -> None:
        self._node = node
        self._server = server
        self._keys = keys
        self._one_at_a_time = asyncio.Lock()
        self._first_check: asyncio.Task[_Check] | None = None
        self._last: tuple[str, _Check] | None = None
        """The last check, with the key of the command that it concerned."""
        self._situation: object = None
        """A check is due when this changes."""
        self._due_at = 0.0
        self._checks = Attempts(PAUSES)
        self._writes = Attempts(PAUSES)
        self._awaits_lock = False
        """True if a backup has kept the last record from being written."""
        self._unwritten: dict[int, OwnerRecord] = {}
        """The records that were due at the last check, by repository, until they are written."""
        self._admission = load_admission(server.config.state_dir) or self._first_admission()
        self._is_applied = self._admission.key == self._key(server.config)
        """False while the server may differ from `holds_wal`: an earlier agent may have held its
        WAL, or a reload has failed."""

    def _first_admission(self) -> Admission:
        """Create the admission. A member that an older release or Patroni has run is admitted."""
        config = self._server.config
        is_new = self._node.state.register is None
        admission = Admission(key="" if is_new else self._key(config))
        with suppress(Refused):
            save_admission(config.state_dir, admission)
        return admission

    @property
    def problems(self) -> tuple[Problem, ...]:
        config = self._server.config
        found = self._last_check(config)
        if found is None or not _archives(config) or self._is_standby_cluster or config.rehearsal:
            return ()
        if self._is_replaced:
            return ()  # That has its own finding.
        if config.holds_wal:
            text = f"{found.why}, so WAL is kept in pg_wal instead of being archived"
        elif found.ownership is Ownership.FOREIGN:
            text = f"{found.why}; this cluster still archives its WAL there, but takes no backups"
        else:
            return self._writes.problems("recording the owner of the archive", after=60.0)
        return (Problem(kind=FOREIGN_ARCHIVE, text=text),)

    async def must_hold(self, instance: Instance) -> bool:
        """True if PostgreSQL must not get the archive_command of `instance`."""
        self._is_applied = True
        if self._first_check is None and await self._may_have_been_away(instance):
            await self._check_briefly(instance)
        if self.holds_as_replaced(instance):
            return True
        if not has_records(instance):
            return False
        # A restore's cut-over may have recorded the operator's statement.
        saved = await asyncio.to_thread(load_admission, instance.state_dir)
        if saved is not None and saved.original_is_gone:
            self._admission = saved
        if self._is_admitted(instance):
            return False
        member = await self._claimant(instance)
        found = self._last_check(instance)
        if found is None or found.member.system_id != member.system_id:
            found = await self._check_briefly(instance)
        if found is None:
            return must_hold_wal(Ownership.UNKNOWN, member)
        if found.ownership is Ownership.UNCLAIMED:
            # Otherwise the member could take its own first WAL for that of another cluster.
            with suppress(Refused):
                await self._remember(instance, found)
        member = replace(member, has_claim=found.member.has_claim)
        return must_hold_wal(found.ownership, member)

    async def _may_have_been_away(self, instance: Instance) -> bool:
        """True if this agent has yet to start a server that has archived before. Its cluster may
        have been replaced meanwhile, which the archive would say."""
        has_archived = has_records(instance) and _archives(instance) and self._is_admitted(instance)
        if not has_archived or self._is_standby_cluster or self._node.state.running:
            return False
        return self._last is None and not await asyncio.to_thread(postmaster_of, instance.data_dir)

    async def _check_briefly(self, instance: Instance) -> _Check | None:
        """Return a check's result if it is quick. One that hangs in a lost mount cannot be
        cancelled, and no second one is started."""
        if self._first_check is not None and not self._first_check.done():
            return None
        self._first_check = asyncio.create_task(self._check(instance))
        await asyncio.wait({self._first_check}, timeout=time_limit(START_WAIT_S))
        return self._first_check.result() if self._first_check.done() else None

    async def require_own(self) -> None:
        """Raise Refused or Unavailable unless this cluster may back up and expire now."""
        require_call(self._server.config)
        _refuse_rehearsal(self._server.config.rehearsal)
        found = await self._refresh()
        self._refuse_if_replaced()
        if found.ownership is Ownership.FOREIGN:
            raise Refused(f"{found.why}; {_ADVICE}", "foreign_archive")
        # If only the repository is unreadable, the backup itself fails with a better message.
        has_doubt = self._server.config.holds_wal or not found.member.identity
        if found.ownership is Ownership.UNKNOWN and has_doubt:
            raise Unavailable("pgBackRest's repository", found.why)

    def _refuse_if_replaced(self) -> None:
        if notice := replacement.in_force(self._node.replacement, self._node.state.register):
            raise Refused(replacement.describe(notice), REPLACED)

    async def why_foreign(self) -> str:
        """Check now, and say why the archive is another cluster's; empty if it is not."""
        if not has_records(self._server.config):
            return ""
        found = await self._refresh()
        return found.why if found.ownership is Ownership.FOREIGN else ""

    def unwritten_record(self, repository: int) -> str:
        """Return the owner's record if pgBackRest has failed to write it, for a full backup to
        carry. Otherwise backups carry none: one that ended after a claim would undo that."""
        record = self._unwritten.get(repository) if self._writes.error else None
        return record_text(record) if record else ""

    async def claim(self) -> None:
        """Take the archive over, whoever owns it. Raises Refused, Unavailable."""
        config = self._server.config
        _refuse_rehearsal(config.rehearsal)
        if not has_records(config):
            raise Refused(
                "there is nothing to claim: archive_command is no plain call of pgBackRest, and "
                "does not call `pgregent wal-archive`"
            )
        if not _archives(config):
            raise Refused("archive_mode is off, so this cluster needs no archive")
        async with self._one_at_a_time:
            found = await self._check(config)
            self._refuse_if_replaced()
            _require_claimable(found)
            await self._update_claim(config, found, displaces=True)
            await self._save(Admission(key=self._key(config)))
        found = await self._refresh()
        if not found.ownership.is_ours:
            raise Unavailable("could not claim the archive", found.why)

    def start(self, runner: Runner) -> None:
        name = "checking who owns the archive"
        plan = WorkPlan(name=name, interval=LOOK_S, delay=LOOK_S, time_limit=_HANGS_AFTER_S)
        runner.repeat(plan, self.check_if_due)

    async def check_if_due(self) -> None:
        config = self._server.config
        node = self._node
        if not node.state.running or config.rehearsal:
            return
        # This must not wait for the archive, and also applies to one that is never checked.
        if (is_held := self.holds_as_replaced(config)) or not has_records(config):
            async with self._one_at_a_time:
                if config is self._server.config:
                    await self._hold(is_held)
        if not has_records(config):
            return
        leads = node.serving or node.is_standby_leader
        as_owner = Admission(key=self._key(config), owner_at=self._own_fingerprint)
        if self._admission == as_owner and not (leads or self.problems or config.holds_wal):
            return
        role = (leads, node.serving, self._is_standby_cluster, self._is_replaced, node.own_notice())
        situation = (self._key(config), role, self._fingerprints(node.scope))
        if situation == self._situation and time.monotonic() < self._due_at:
            return
        found = await self._refresh()
        self._situation = situation
        is_settled = not leads and found.member.is_admitted and not self.problems
        waits = self._awaits_lock or any(one.may_be_unmounted for one in found.archives)
        is_recorded = found.ownership.is_ours and not waits and not self._writes.error
        if is_settled or is_recorded:
            self._checks.reset()
        else:
            self._checks.note_failure(found.ownership)
        self._due_at = time.monotonic() + (self._checks.pause_left or OWNER_EVERY_S)

    async def _refresh(self) -> _Check:
        """Check, bring the record up to date, and hold or release the server's WAL."""
        async with self._one_at_a_time:
            config = self._server.config
            found = await self._check(config)
            failure: Exception | None = None
            try:
                if self._may_write(config, found):
                    is_foreign = found.ownership is Ownership.FOREIGN
                    displaces = is_foreign and self._is_successor(found)
                    if await self._update_claim(config, found, displaces=displaces):
                        found = await self._check(config)
                    self._awaits_lock = not await self._record(config, found)
            except (Refused, Unavailable, OSError) as error:
                failure = error
            if self._key(config) == self._key(self._server.config):
                try:
                    await self._apply(config, found)
                except (Refused, Unavailable) as error:
                    failure = error
            if failure is None:
                self._writes.reset()
            else:
                self._writes.note_failure(failure)
            return found

    def _is_successor(self, found: _Check) -> bool:
        """True if the operator has said that this cluster replaces the archive's owner."""
        is_heir = inherits(found.archives, found.member, found.claim, self._promotion)
        return is_heir or self._admission.original_is_gone

    async def _apply(self, instance: Instance, found: _Check) -> None:
        is_copy = must_hold_wal(found.ownership, found.member)
        await self._hold(is_copy or self.holds_as_replaced(instance))
        await self._remember(instance, found)

    async def _hold(self, is_held: bool) -> None:
        if is_held != self._server.config.holds_wal or not self._is_applied:
            self._is_applied = False
            await self._server.hold_wal(is_held)
            self._is_applied = True

    async def _remember(self, instance: Instance, found: _Check) -> None:
        """Save what a check has found about the archive's owner. Raises Refused."""
        key = self._key(instance)
        # A restore's --original-is-gone must be kept until the DCS has the claim.
        is_claim_due = self._admission.original_is_gone and not found.member.has_claim
        if found.ownership.is_ours and not is_claim_due:
            await self._save(Admission(key=key, owner_at=self._own_fingerprint))
        elif self._is_standby_cluster:
            await self._save(replace(self._admission, key=key, foreign_key=""))
        elif found.ownership is Ownership.FOREIGN or found.member.was_foreign:
            await self._save(replace(self._admission, foreign_key=key))
        elif found.ownership is not Ownership.UNKNOWN:
            await self._save(replace(self._admission, foreign_key=""))

    async def _check(self, instance: Instance) -> _Check:
        member = await self._claimant(instance)
        identity, claim = await self._keys.fetch()
        try:
            read = partial(read_archives, instance, member.system_id)
            archives = await in_own_loop(instance.data_dir, read)
        except Refused, Unavailable, OSError:
            archives = []  # The finding repository_unreadable or archive_failing has the cause.
        member = replace(
            member,
            identity=identity,
            former_identities=await self._former_identities(archives),
            displaced=frozenset(claim.displaced),
            has_claim=claim.archive == fingerprint(identity, selector(instance)),
        )
        ownership = overall(archives, member)
        why = describe(archives, member)
        before = self._last_check(instance)
        is_news = before is None or before.why != why
        found = _Check(member=member, claim=claim, ownership=ownership, why=why, archives=archives)
        self._read_notices(found)
        is_expected = self._is_standby_cluster or self._is_replaced or self._is_successor(found)
        if is_news and ownership is Ownership.FOREIGN and not is_expected:
            log.warning("%s; %s", why, _ADVICE)
        self._last = self._key(instance), found
        return found

    def _read_notices(self, found: _Check) -> None:
        """Learn from the owner's record whether that owner has replaced this cluster. A member that
        has never been admitted belongs to a copy, which nobody replaces."""
        node = self._node
        if (register := node.state.register) is None or not found.member.is_admitted:
            return
        for record in (archive.record for archive in found.archives):
            if record and (notice := record.notice):
                node.replacement = replacement.after_notice(node.replacement, notice, register)

    async def _former_identities(self, archives: Iterable[Archive]) -> set[str]:
        """Return the identities that the DCS has for this cluster's former scopes. A scope is one
        only if all of its members are here: a member that was split off is a copy."""
        found: set[str] = set()
        for record in (archive.record for archive in archives if archive.record):
            are_all_here = set(record.members) <= set(self._fingerprints(record.scope))
            if record.scope != self._node.scope and record.members and are_all_here:
                with suppress(Unavailable):
                    found.add(await self._keys.identity_of(record.scope))
        return found

    def _may_write(self, instance: Instance, found: _Check) -> bool:
        leads = self._node.serving or self._node.is_standby_leader
        is_barred = self._is_replaced or self._server.config.rehearsal is not None
        return leads and bool(found.member.identity) and _archives(instance) and not is_barred

    async def _update_claim(self, instance: Instance, found: _Check, *, displaces: bool) -> bool:
        """Return True if the DCS had another claim. A standby cluster has given its own up."""
        name = fingerprint(found.member.identity, selector(instance))
        claim = next_claim(found.archives, found.member, name, displaces=displaces)
        if claim is not None:
            promotion = self._promotion
            has_it = claim.archive and promotion and promotion.kind == REPLACEMENT
            term = promotion.term if promotion and has_it else found.claim.promotion
            claim = replace(claim, promotion=term)
        claim = Claim() if self._is_standby_cluster else claim
        if claim is None or claim == found.claim:
            return False
        await self._keys.store(claim)
        return True

    async def _record(self, instance: Instance, found: _Check) -> bool:
        """Write the records that are missing or outdated. Return False if any has to wait."""
        node = self._node
        # A member that has not been heard since this agent's start still belongs to the cluster.
        unheard = (fingerprint(name) for name, peer in node.state.peers.items() if not peer.record)
        promoted_in = self._promotion.term if self._promotion else 0
        record = OwnerRecord(
            scope=node.scope,
            system_id=found.member.system_id,
            identity=found.member.identity,
            members=(*self._fingerprints(node.scope), *sorted(unheard)),
            is_released=self._is_standby_cluster,
            takeover=secrets.token_hex(4),
            first_term=max(promoted_in, found.member.restored_timeline),
            notice=node.own_notice(),
        )
        due = due_records(found.archives, found.member, record, is_primary=node.serving)
        self._unwritten = {archive.key: record for archive, record in due.items()}
        is_complete = True
        for archive, record in due.items():
            write = partial(write_owner, instance, archive, record)
            is_complete &= await in_own_loop(instance.data_dir, write)
            del self._unwritten[archive.key]
        return is_complete

    async def _claimant(self, instance: Instance) -> Claimant:
        """Return what the member knows without the DCS."""
        system_id, timeline = await asyncio.to_thread(_read_origin, instance)
        return Claimant(
            system_id=system_id,
            fingerprint=self._own_fingerprint,
            restored_timeline=timeline,
            is_admitted=self._is_admitted(instance),
            has_moved=self._admission.owner_at not in ("", self._own_fingerprint),
            has_same_command=self._admission.key == _key_at(self._admission.owner_at, instance),
            was_foreign=self._was_foreign(instance),
        )

    def _was_foreign(self, instance: Instance) -> bool:
        """Whether the archive was found to be foreign, also by a check that is not saved yet."""
        last = self._last_check(instance)
        if last is not None and last.ownership is Ownership.FOREIGN:
            return True
        return self._admission.foreign_key == self._key(instance)

    async def _save(self, admission: Admission) -> None:
        if admission != self._admission:
            await asyncio.to_thread(save_admission, self._server.config.state_dir, admission)
            self._admission = admission

    def _last_check(self, instance: Instance) -> _Check | None:
        if self._last is None or self._last[0] != self._key(instance):
            return None
        return self._last[1]

    def _is_admitted(self, instance: Instance) -> bool:
        """Whether this member may archive. A standby cluster only copies its upstream's WAL."""
        is_saved = self._admission.key == self._key(instance)
        return is_saved or self._admission.original_is_gone or self._is_standby_cluster

    @property
    def _is_standby_cluster(self) -> bool:
        register = self._node.state.register
        return register is not None and register.is_standby_cluster

    @property
    def _promotion(self) -> Promotion | None:
        """The promotion that has made this cluster writable."""
        register = self._node.state.register
        return register.promotion if register and not register.is_standby_cluster else None

    @property
    def _is_replaced(self) -> bool:
        return replacement.bars_archiving(self._node.replacement, self._node.state.register)

    def holds_as_replaced(self, instance: Instance) -> bool:
        """True if the WAL has to be held, because another cluster has replaced this one."""
        # No member can tell whether an archive_command writes where the successor's does.
        return self._is_replaced and bool(instance.parameters.get("archive_command"))

    @property
    def _own_fingerprint(self) -> str:
        state = self._node.state
        return fingerprint(self._node.scope, state.me.base, state.settings.api_url)

    def _fingerprints(self, scope: str) -> tuple[str, ...]:
        """Return those that the present members have, or had, in this scope."""
        state = self._node.state
        peers = ((one.incarnation.base, one.api_url) for one in self._node.peer_records)
        members = {(state.me.base, state.settings.api_url), *peers}
        return tuple(sorted(fingerprint(scope, *member) for member in members))

    def _key(self, instance: Instance) -> str:
        return _key_at(self._own_fingerprint, instance)


def _refuse_rehearsal(rehearsal: Rehearsal | None) -> None:
    if rehearsal is not None:
        raise Refused(
            "a rehearsal leaves the archive alone; if this cluster is to replace its upstream, run "
            "`pgregent promote-cluster --replace` first",
            FOREIGN_ARCHIVE,
        )


def _require_claimable(found: _Check) -> None:
    """Raise Refused or Unavailable unless the archive can be claimed now."""
    if found.ownership.refuses_wal:
        raise Refused(
            "there is nothing to claim: the archive is missing, or has another system identifier"
        )
    if not found.member.identity:
        raise Unavailable("could not claim the archive", "the DCS is unreachable")
    if not any(archive.is_readable for archive in found.archives):
        raise Unavailable("could not claim the archive", "it is unreadable: see `pgregent doctor`")


def _key_at(member: str, instance: Instance) -> str:
    return fingerprint(member, instance.parameters.get("archive_command", ""))


def _archives(instance: Instance) -> bool:
    """Whether archiving is configured. The command is held even if not, until the next restart."""
    return not is_off(instance.parameters.get("archive_mode"))


def _read_origin(dirs: Directories) -> tuple[str, int]:
    """Return the data's system identifier, and the timeline of its last restore. Blocks."""
    timeline = 0
    with suppress(Refused, OSError):
        timeline = restored_timeline(newest_timeline(dirs.data_dir)[1])
    return str(system_id_of(dirs.data_dir) or ""), timeline
