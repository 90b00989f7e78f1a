"""Lists the injected bugs, and the test that catches each. README.md explains them."""

from tests.mutants.backups import BACKUP_MUTANTS
from tests.mutants.mutant import Mutant
from tests.mutants.services import SERVICE_MUTANTS

SYNC_SETS = "tests/core/simulator/stories/mutants/test_mutants_sync_sets.py::"
STRICT = "tests/core/simulator/stories/operations/test_switchover_strict.py::"
LASTING = "tests/core/simulator/stories/faults/test_lasting_faults.py::"
DAMAGED_WAL = "tests/core/simulator/stories/faults/test_damaged_wal.py::"
HOLES = "tests/member/server/wal/test_wal_holes.py::"
ELECTIONS = "tests/core/simulator/stories/mutants/test_mutants_elections.py::"
PROMOTIONS = "tests/core/simulator/stories/mutants/test_mutants_promotions.py::"
LEASE = "tests/core/simulator/stories/mutants/test_mutants_lease.py::"
DCS_RESTORE = "tests/core/simulator/stories/mutants/test_mutants_dcs_restore.py::"
CORNERS = "tests/core/simulator/stories/mutants/test_mutants_corner_cases.py::"
GATE = "tests/core/simulator/stories/mutants/test_mutants_gate.py::"
REGISTER = "tests/core/simulator/stories/mutants/test_mutants_register.py::"
SYNC_SET_STORIES = "tests/core/simulator/stories/replication/test_sync_sets.py::"
GRACE = "tests/core/simulator/stories/replication/test_standby_grace.py::"
WALSENDERS = "tests/core/simulator/stories/replication/test_stale_walsenders.py::"
DCS_STORIES = "tests/core/simulator/stories/dcs/test_dcs.py::"
LOOP = "tests/member/agent/test_loop.py::"
REAL = "tests/mutants/test_real_postgres.py::"
GUARD = "tests/member/server/process/test_guard.py::"
WAITING_COMMITS = "tests/member/server/waiting_commits/test_suspension.py::"
FAILOVER = "tests/core/simulator/stories/failover/test_failover.py::"
SUBSCRIPTIONS = "tests/core/simulator/stories/failover/test_subscriptions.py::"
PAUSE = "tests/core/simulator/stories/operations/test_pause.py::"
ROLLBACK = "tests/core/simulator/stories/operations/test_rollback.py::"
NO_CONNECTIONS = "tests/core/simulator/stories/faults/test_not_accepting_connections.py::"
REINITIALIZE = "tests/core/simulator/stories/operations/test_reinitialize.py::"
REPAIR = "tests/core/simulator/stories/operations/test_repair_in_place.py::"
REWINDS = "tests/core/simulator/stories/faults/test_failing_rewinds.py::"
LOSSES = "tests/core/simulator/stories/failover/test_accepted_loss.py::"
DECLARED = "tests/core/simulator/stories/failover/test_declared_stopped.py::"
DEMOTION = "tests/core/simulator/stories/operations/test_demotion.py::"
FUTILE = "tests/core/simulator/stories/timing/test_futile_failovers.py::"
BUSY_PRIMARY = "tests/core/simulator/stories/faults/test_busy_primary.py::"
HEALTH = "tests/core/simulator/stories/reports/test_health.py::"
SITES = "tests/core/simulator/stories/failover/test_sites.py::"
RESTORED = "tests/core/simulator/stories/faults/test_restored.py::"
RESTART = "tests/core/simulator/stories/operations/test_restart.py::"
ASYNCHRONOUS = "tests/core/simulator/stories/failover/test_asynchronous.py::"
POOLERS = "tests/core/simulator/stories/operations/test_poolers.py::"
SHORT_LEASE = "tests/core/simulator/stories/failover/test_short_lease.py::"
SUSPENSION = "tests/core/simulator/stories/failover/test_suspension.py::"
UPGRADE = "tests/core/simulator/stories/operations/test_upgrade.py::"
NETWORK = "tests/core/simulator/stories/faults/test_network_faults.py::"
EARLY_VOTES = "tests/core/simulator/stories/failover/test_early_votes.py::"
SETTINGS = "tests/core/simulator/stories/operations/test_settings.py::"
BARRIER = "tests/member/server/test_postgres_sql.py::test_barrier[pg18]"
LOST_WINNER = "tests/core/simulator/stories/failover/test_lost_winner.py::"
ADMISSION = "tests/core/simulator/stories/failover/test_admission.py::"
MISSING_DISKS = "tests/core/simulator/stories/faults/test_missing_disks.py::"

MUTANTS: tuple[Mutant, ...] = (
    *BACKUP_MUTANTS,
    *SERVICE_MUTANTS,
    # Missing disks
    Mutant(
        name="a server starts without a disk",
        file="core/requests.py",
        old="isinstance(effect, Start | PrepareRewind | Rewind | Seal | Promote)",
        new="isinstance(effect, PrepareRewind | Rewind | Seal | Promote)",
        why="Replay fills the mount point, and the disk lacks those rows.",
        caught_by=MISSING_DISKS
        + "test_the_only_member_with_all_commits_continues_once_its_disk_is_back[a tablespace]",
        says="S12",
    ),
    Mutant(
        name="a member votes with an unmounted pg_wal",
        file="core/requests.py",
        old="        return not storage.has_wal",
        new="        return False",
        why="The vote hides the commits on the missing disk.",
        caught_by=MISSING_DISKS
        + "test_an_asynchronous_primary_without_a_disk_keeps_its_commits[pg_wal-8.0]",
        says="S12",
    ),
    Mutant(
        name="a standby keeps running without a disk",
        file="core/step.py",
        old=" or stop_without_storage(state):",
        new=":",
        why="It serves reads that lack rows.",
        caught_by=MISSING_DISKS + "test_a_standby_is_stopped_at_once_although_the_primary_is_gone",
        says="n2 is stopped",
    ),
    # The recorded end of acknowledged WAL
    Mutant(
        name="acknowledged WAL ends at the lowest vote",
        file="core/quorum.py",
        old="min(enough, default=max(ends.values()))",
        new="min(ends.values())",
        why="A member that lacks commits succeeds the winner.",
        caught_by=LOST_WINNER
        + "test_a_member_that_lacks_commits_does_not_succeed_the_winner[kill]",
        says="S1: ",
    ),
    Mutant(
        name="acknowledged WAL ends before the handover",
        file="core/operations/handover.py",
        old="Position(register.term, end)",
        new="Position(register.term, 0)",
        why="A member that lacks commits succeeds the candidate.",
        caught_by=LOST_WINNER
        + "test_a_member_that_lacks_commits_does_not_succeed_the_winner[leave]",
        says="S1: ",
    ),
    Mutant(
        name="a winner resigns after it has served",
        file="core/requests.py",
        old="may_have_served = state.register.term if state.register else None",
        new="may_have_served = 0",
        why="The commits that the winner acknowledged alone are lost.",
        caught_by=LOST_WINNER + "test_a_winner_that_has_served_alone_does_not_resign[False]",
        says="S1: ",
    ),
    Mutant(
        name="a new agent resigns for its predecessor",
        file="core/cluster/view.py",
        old="may_have_served = register.term",
        new="may_have_served = 0",
        why="The commits that the winner acknowledged alone are lost.",
        caught_by=LOST_WINNER + "test_a_winner_that_has_served_alone_does_not_resign[True]",
        says="S1: ",
    ),
    # Synchronous standby sets and their changes
    Mutant(
        name="sync set applied before the CAS",
        file="core/primary/serving.py",
        old="""\
    if state.dcs.cas is None:
        write_register(state, with_set_appended(""",
        new="""\
    if state.dcs.cas is None:
        request(state, ApplySyncSet(sync_set=wanted, checkpoint=False))
        write_register(state, with_set_appended(""",
        why="A cut-off primary shrinks its sync set by itself while another primary is elected.",
        caught_by=SYNC_SETS + "test_a_cut_off_primary_does_not_shrink_its_sync_set_by_itself",
        says="S2: ",
    ),
    Mutant(
        name="older sync set dropped at the CAS",
        file="core/synchronous/sync_sets.py",
        old="sync_sets=with_sync_set(mixed, sync_set), why=why",
        new="sync_sets=(sync_set,), why=why",
        why="Until the new names take effect, commits are acknowledged under the old sync set.",
        caught_by=SYNC_SETS + "test_the_old_sync_set_holds_until_the_standby_names_change",
        says="S1: ",
    ),
    Mutant(
        name="older sync sets dropped before the barrier",
        file="core/primary/serving.py",
        old="elif state.server.confirmed != sync_set and _needs_no_barrier(state, register):",
        new="elif state.server.confirmed != sync_set and len(register.sync_sets) > 1:",
        why="Commits acknowledged under the old sync set may be on no member of the new one.",
        caught_by=SYNC_SETS + "test_the_old_sync_set_holds_until_a_barrier_confirms_the_new_one",
        says="S1: ",
    ),
    Mutant(
        name="older sync sets dropped at the election",
        file="core/failover/election.py",
        old="sync_sets=with_sync_set(retired, first),",
        new="sync_sets=(first,),",
        why="A member without the old term's commits can win an election before the barrier.",
        caught_by=SYNC_SETS + "test_the_elected_member_dies_and_only_a_lagging_standby_is_left",
        says="S1: ",
    ),
    Mutant(
        name="older sync sets dropped at the switchover",
        file="core/operations/handover.py",
        old="sync_sets=with_sync_set(retired, _first_sync_set(state, target, others)),",
        new="sync_sets=(_first_sync_set(state, target, others),),",
        why="After a switchover, a member without the old term's commits can win an election.",
        caught_by=SYNC_SETS
        + "test_the_switchover_candidate_dies_and_only_a_lagging_standby_is_left",
        says="S1: ",
    ),
    Mutant(
        name="canceled barrier counted as acknowledged",
        file="postgres/queries/barrier.py",
        old="""\
    if warnings:
""",
        new="""\
    if False:
""",
        why="Only a WARNING reports that no standby has the barrier.",
        caught_by=BARRIER,
        says="DID NOT RAISE",
    ),
    Mutant(
        name="barrier without a checkpoint after empty names",
        file="core/primary/serving.py",
        old="checkpoint = state.process.names_were_empty and not empty",
        new="checkpoint = False",
        why="The checkpointer has not loaded the names, so the barrier waits for no standby.",
        caught_by=SYNC_SETS + "test_the_first_standby_confirms_from_the_barrier_on",
        says="n1 acknowledged a write",
    ),
    Mutant(
        name="checkpoint for new standby names left out",
        file="member/server/actions/primary.py",
        old="                    if checkpoint:\n",
        new="                    if False:\n",
        why="The checkpointer has not loaded the names, so the barrier waits for no standby.",
        caught_by=REAL + "test_standby_names_are_applied_with_a_checkpoint",
        says="there was no checkpoint",
        needs="postgresql-15",
    ),
    Mutant(
        name="barrier committed under other standby names",
        file="postgres/queries/barrier.py",
        old="current_setting('synchronous_standby_names') = {names}",
        new="{names}::text IS NOT NULL",
        why="A barrier confirms a sync set that is not in force yet.",
        caught_by=BARRIER,
        says="DID NOT RAISE",
    ),
    Mutant(
        name="empty standby names on a standby",
        file="core/synchronous/sync_sets.py",
        old="return f'ANY 1 (\"{PLACEHOLDER}\")'",
        new='return ""',
        why="A promotion begins without the sync flag, so commits wait for no standby.",
        caught_by=SYNC_SETS + "test_a_new_primary_keeps_the_minimum_of_synchronous_standbys",
        says="n2 acknowledged a write",
    ),
    Mutant(
        name="minimum ignored by a new primary",
        file="core/synchronous/sync_sets.py",
        old="""\
k < state.settings.minimum_k and (k or""",
        new="""\
k < 0 and (k or""",
        why="The primary acknowledges alone, although the operator requires a standby.",
        caught_by=SYNC_SETS + "test_a_new_primary_keeps_the_minimum_of_synchronous_standbys",
        says="n2 acknowledged a write",
    ),
    Mutant(
        name="mix of sync sets not listed",
        file="core/synchronous/sync_sets.py",
        old="return () if mixed in (*sync_sets, sync_set) else (mixed,)",
        new="return ()",
        why="While k changes, walsenders release commits that satisfy neither sync set.",
        caught_by=SYNC_SETS + "test_one_standby_may_release_a_commit_while_k_rises_to_two",
        says="serves",
    ),
    Mutant(
        name="stale walsender left running",
        file="core/primary/serving.py",
        old="all_walsenders=sync_set.k > 1",
        new="all_walsenders=False",
        why="The walsender waits for an older, smaller k, and releases the barrier too.",
        caught_by=SYNC_SETS + "test_a_stale_walsender_waits_for_one_standby_when_two_are_required",
        says="S1: ",
    ),
    Mutant(
        name="standby past the fork counted",
        file="core/synchronous/sync_sets.py",
        old="""\
        current = current and record.upstream_timeline == register.term
""",
        new="",
        why="The standby seems to have flushed WAL that it does not have.",
        caught_by=SYNC_SETS + "test_a_standby_that_streams_an_older_timeline_does_not_count",
        says=") == False",
    ),
    Mutant(
        name="standby without a walsender counted",
        file="core/synchronous/sync_sets.py",
        old="not application_names(state, record.incarnation) & labels",
        new="not labels",
        why="The sync set keeps a standby that confirms nothing.",
        caught_by=SYNC_SET_STORIES + "test_a_standby_without_a_walsender_does_not_count",
        says="n3 counts",
        breaks_safety=False,
    ),
    # Elections
    Mutant(
        name="one seal too few",
        file="core/types/register.py",
        old=">= len(self.members) - self.k + 1",
        new=">= len(self.members) - self.k",
        why="The voters may include no member that confirmed the last commit.",
        caught_by="tests/core/simulator/schedules/test_sim.py::test_false_alarms_break_no_invariant",
        says="S1: ",
    ),
    Mutant(
        name="a lost successor is waited for",
        file="core/quorum.py",
        old="retired=r not in lacking",
        new="retired=False",
        why="There is no primary, although a member has every commit.",
        caught_by="tests/core/simulator/schedules/test_sim.py::test_a_lost_successor_breaks_no_invariant",
        says="L12: ",
        breaks_safety=False,
    ),
    Mutant(
        name="an outage is judged by old records",
        file="member/health/verdict.py",
        old="peer.record if writes else state.recent_record(name, NEWS_WITHIN)",
        new="peer.record",
        why="`why` says that a dead primary accepts writes.",
        caught_by="tests/core/simulator/schedules/test_sim.py::test_the_remedy_of_why_ends_an_outage",
        says="L12: ",
        breaks_safety=False,
    ),
    Mutant(
        name="LSNs compared without their terms",
        file="core/types/register.py",
        old="""\
    timeline: int
    lsn: int
""",
        new="""\
    timeline: int = field(compare=False)
    lsn: int
""",
        why="Longer WAL of an older term wins against newer WAL.",
        caught_by=ELECTIONS + "test_longer_wal_of_an_older_term_does_not_win",
        says="S1: ",
    ),
    Mutant(
        name="election without a timeline check",
        file="core/failover/election.py",
        old="if timeline not in elected and timeline >= forgotten:",
        new="if not elected:",
        why="WAL on a timeline that no elected primary wrote counts as the newest.",
        caught_by=ELECTIONS + "test_a_manually_promoted_member_is_not_elected",
        says="S1: ",
    ),
    Mutant(
        name="term reused from a voter's disk",
        file="core/failover/election.py",
        old="max([register.newest_term, *(v.newest_history for v in cast.values())])",
        new="register.newest_term",
        why="Two timelines get the same number.",
        caught_by=ELECTIONS + "test_a_manually_promoted_member_is_not_elected",
        says="S1: ",
    ),
    Mutant(
        name="vote with a manually promoted timeline",
        file="core/primary/in_place_restore.py",
        old="""\
    elif postgres.state is PgState.STOPPED and postgres.was_primary:
        timeline = 0 if state.is_as_upgraded else postgres.disk_timeline
""",
        new="",
        why="A manually promoted member has the number of a term, but not that term's WAL.",
        caught_by=ELECTIONS
        + "test_a_member_promoted_manually_while_its_agent_was_down_does_not_vote",
        says="S1: ",
    ),
    Mutant(
        name="lost register restored twice with one number",
        file="core/cluster/lost_register.py",
        old="known = max(register.seq, register.round, state.durable.dcs_restore_seq)",
        new="known = max(register.seq, register.round)",
        why="After the wall clock is set back, a restore reuses an earlier number.",
        caught_by=DCS_STORIES + "test_a_register_is_never_restored_with_an_earlier_number",
        says="an earlier number",
    ),
    Mutant(
        name="ineligible member with the most WAL skipped",
        file="core/failover/election.py",
        old="if v.position <= vote.position}",
        new="if v.position <= vote.position or not v.eligible}",
        why="Only that member has the last acknowledged commits.",
        caught_by=FAILOVER + "test_candidate_catches_up_from_a_member_with_paused_replay",
        says="S1: ",
    ),
    Mutant(
        name="vote of an earlier election counted",
        file="core/failover/election.py",
        old="""\
        and peer.record.vote.round == register.round
""",
        new="""\
        and peer.record.vote.round > 0
""",
        why="The voter has received and confirmed more WAL since.",
        caught_by=ELECTIONS + "test_a_vote_counts_in_one_election_only",
        says="was elected",
    ),
    Mutant(
        name="vote from a directory that is being rewound",
        file="core/failover/voting.py",
        old="case PgState.STOPPED if state.durable.stage is Stage.NONE:",
        new="case PgState.STOPPED:",
        why="A server is started on a half-rewound data directory.",
        caught_by=ELECTIONS + "test_a_data_directory_under_repair_is_not_started_to_vote",
        says="it was started",
    ),
    Mutant(
        name="recreated node keeps its incarnation",
        file="core/requests.py",
        old='incarnation=Incarnation(name=durable.incarnation.name, id=f"{base}.{count}"),',
        new="incarnation=durable.incarnation,",
        why="The node counts as having the commits of its old data directory.",
        caught_by=FAILOVER + "test_primary_loses_its_data_directory",
        says="'n11' != 'n11'",
    ),
    Mutant(
        name="member without a state file reuses an incarnation",
        file="member/agent/state_file.py",
        old="secrets.token_hex(4)",
        new='"0"',
        why="A recreated node counts as having the commits of the node that it replaces.",
        caught_by="tests/member/agent/state/test_state_file.py::test_a_member_without_a_file_gets_a_new_incarnation",
        says="!= Incarnation",
    ),
    Mutant(
        name="rewound member keeps its incarnation",
        file="core/standby/rewinding.py",
        old="new_incarnation(before, Stage.REWIND), promoted=before.promoted)",
        new="new_incarnation(before, Stage.REWIND), incarnation=state.me)",
        why="The member counts as having commits that the rewind has removed.",
        caught_by=PROMOTIONS
        + "test_a_diverged_primary_is_rewound_only_after_the_barrier_and_as_a_new_incarnation",
        says="n1 counts as it did before",
    ),
    Mutant(
        name="data overwritten while commits depend on it",
        file="core/standby/in_place.py",
        old="return any(state.me in (s.primary, *s.members) for s in register.sync_sets)",
        new="return False",
        why="If the primary fails during the repair, its last commits are on no disk.",
        caught_by=REPAIR
        + "test_keep_data_waits_until_the_primary_has_removed_a_standby_that_cannot_start",
        says="still counts on n2",
    ),
    Mutant(
        name="rewound member follows a primary that lacks its WAL",
        file="core/standby/rewinding.py",
        old="return fork is not None and fork.start >= needs.lsn",
        new="return True",
        why="Its pages have changes that the new primary's WAL never made.",
        caught_by=REWINDS
        + "test_a_rewound_member_follows_the_next_primary_if_that_has_its_wal[False]",
        says="n1 streams",
    ),
    Mutant(
        name="member cloned before the barrier",
        file="core/standby/replacing_data.py",
        old="ready = can_be_spared(state, register) and primary_serves(state, register)",
        new="ready = True",
        why="WAL that an older sync set relies on is destroyed.",
        caught_by=ELECTIONS + "test_a_manually_promoted_member_is_cloned_only_after_the_barrier",
        says="S8: ",
    ),
    Mutant(
        name="recreated member counted",
        file="core/types/register.py",
        old="return sum(m in holders for m in self.members)",
        new="""\
names = {h.name for h in holders}
        return sum(m.name in names for m in self.members)""",
        why="A member restored from a backup lacks commits that it confirmed.",
        caught_by=ELECTIONS + "test_a_recreated_member_satisfies_no_sync_set",
        says="the name counts",
    ),
    Mutant(
        name="recreated writer counted",
        file="core/types/register.py",
        old="if self.primary in holders:",
        new="if self.primary.name in {h.name for h in holders}:",
        why="A former primary restored from a backup lacks commits that it acknowledged.",
        caught_by=ELECTIONS + "test_a_member_recreated_from_a_backup_does_not_count",
        says="S1: n1 serves",
    ),
    Mutant(
        name="member that shuts down stays a candidate",
        file="core/operations/shutdown.py",
        old="    renew_eligibility(state)\n",
        new="",
        why="The member is elected after its host is gone, and the next election needs its vote.",
        caught_by=ELECTIONS + "test_a_member_that_shuts_down_after_its_vote_is_not_elected[SIGINT]",
        says="n3 elected a member that is gone",
        breaks_safety=False,
    ),
    Mutant(
        name="paused member suspects the primary",
        file="core/failover/detection.py",
        old="if is_excused or state.settings.paused:",
        new="if is_excused:",
        why="A manually stopped primary is replaced although the cluster is paused.",
        caught_by=PAUSE + "test_a_dead_primary_is_not_replaced_until_the_pause_ends",
        says="serves('n2')",
        breaks_safety=False,
    ),
    Mutant(
        name="starting standby keeps an earlier primary",
        file="core/standby/plan.py",
        old="earlier = starts and 0 < state.server.requested_term < register.term",
        new="earlier = False",
        why="The standby waits forever for WAL from a primary that is gone.",
        caught_by=NO_CONNECTIONS + "test_a_standby_was_starting_at_a_failover",
        says="n3 streams from n2",
        breaks_safety=False,
    ),
    Mutant(
        name="clone started while commits wait for the member",
        file="core/operations/reinitialize.py",
        old="if is_still_in_sync_set(state, register, reinit.since):",
        new="if False:",
        why="Commits block and elections lack the member, although the others would suffice.",
        caught_by=REINITIALIZE + "test_the_standby_leaves_the_sync_set_and_is_then_cloned",
        says="the standby stopped before it left the sync set",
        breaks_safety=False,
    ),
    Mutant(
        name="restart requests a failover",
        file="core/primary/restart.py",
        old="if not at_once and waited < FAILOVER_TIME and",
        new="if waited < FAILOVER_TIME and",
        why="A restart becomes a failover.",
        caught_by=RESTART + "test_a_primary_stays_primary",
        says="suspect",
        breaks_safety=False,
    ),
    Mutant(
        name="seal lifted on a timeout",
        file="core/standby/plan.py",
        old="""\
        vote_in_election(state, register)
""",
        new="""\
        vote_in_election(state, register)
        if state.server.vote is not None and state.now - state.server.voted_at > 5.0:
            follow(state, role, register)
""",
        why="The member confirms newer commits while its vote still counts.",
        caught_by=ELECTIONS + "test_a_vote_is_kept_until_its_election_ends",
        says="S4: ",
    ),
    Mutant(
        name="vote after a requested promotion without stopping",
        file="core/failover/voting.py",
        old="""\
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if needs_par""",
        new="""\
            request(state, Seal(register.round), preempt=True)
        case PgState.STANDBY if needs_par""",
        why="A promotion cannot be canceled, so the voter's server starts to write.",
        caught_by=PROMOTIONS + "test_a_server_that_may_still_promote_is_stopped_before_it_votes",
        says="is about to promote",
    ),
    Mutant(
        name="requested promotion forgotten by a new agent",
        file="core/primary/promotion.py",
        old="state.durable = replace(durable, promoting=register.term)",
        new="pass",
        why="The member votes or follows with a server that is about to promote.",
        caught_by=PROMOTIONS + "test_a_server_that_may_still_promote_is_stopped_before_it_votes",
        says="is about to promote",
    ),
    Mutant(
        name="superseded promotion left to complete",
        file="core/standby/plan.py",
        old="""\
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if restart_if""",
        new="""\
            follow(state, role, register)
        case PgState.STANDBY if restart_if""",
        why="A standby of the new term becomes a primary of the old one.",
        caught_by=PROMOTIONS + "test_a_server_that_may_still_promote_follows_no_primary",
        says="not within 1.0 s: it is stopped",
    ),
    Mutant(
        name="one of two members elects on silence alone",
        file="core/failover/pre_vote.py",
        old="if decided or has_stopped:",
        new="if True:",
        why="The standby itself may be cut off: the primary's heartbeat in the DCS continues.",
        caught_by=ELECTIONS + "test_a_standby_of_two_nodes_does_not_elect_on_silence_alone",
        says="[election]",
        breaks_safety=False,
    ),
    Mutant(
        name="elections canceled without limit",
        file="core/primary/plan.py",
        old="return role.may_cancel_election or role.cancelled_round == register.round",
        new="return True",
        why="A primary that gets no acknowledgments is never replaced.",
        caught_by=ELECTIONS + "test_a_primary_cancels_one_election_per_acknowledged_barrier",
        says="round 2 term 1",
        breaks_safety=False,
    ),
    Mutant(
        name="election canceled without a fresh reply",
        file="core/primary/plan.py",
        old="elif postgres.answered_at > state.dcs.register_seen_at or is_only_suspended(state):",
        new="else:",
        why="The primary's server may have frozen since its last reply.",
        caught_by=ELECTIONS + "test_a_primary_cancels_no_election_without_a_reply_from_its_server",
        says="n1 is replaced",
        breaks_safety=False,
    ),
    Mutant(
        name="switchover to a candidate that lacks WAL",
        file="core/operations/handover.py",
        old="if target.replay_lsn > postgres.checkpoint_lsn:",
        new="if target.replay_lsn > 0:",
        why="The new primary serves without the last acknowledged commits.",
        caught_by=PROMOTIONS + "test_a_switchover_requires_a_candidate_with_all_wal",
        says="S1: ",
    ),
    Mutant(
        name="no barrier for any single standby",
        file="core/synchronous/sync_sets.py",
        old="all(newest.members == (one.primary,) for one in older)",
        new="len(newest.members) == 1",
        why="The old sets are dropped although the new standby lacks commits, and it is elected.",
        caught_by=STRICT + "test_another_single_standby_has_to_confirm_a_barrier",
        says="S1: ",
    ),
    Mutant(
        name="no barrier for a successor that has restarted",
        file="core/synchronous/sync_sets.py",
        old="if state.server.closed_to_clients or role.promotion.parent",
        new="if role.promotion.parent",
        why="Clients read commits that the old primary lacks, and that member takes over again.",
        caught_by=STRICT + "test_a_successor_restarts_before_it_opens",
        says="S3: ",
    ),
    # The register
    Mutant(
        name="lost CAS settled by a read",
        file="core/primary/restart.py",
        old="if state.server.written_seq != register.seq:",
        new="if state.dcs.read_at < state.started_at:",
        why="The write can still succeed after the old primary has resumed acknowledging.",
        caught_by=REGISTER
        + "test_a_pending_switchover_write_is_overtaken_before_the_old_primary_restarts",
        says="n2 is elected",
    ),
    Mutant(
        name="older register accepted",
        file="core/cluster/view.py",
        old="            _note_register_lost(state, register.seq)\n",
        new="""\
            state.durable = replace(state.durable, register=register)
""",
        why="A DCS restored from a backup undoes an election.",
        caught_by=DCS_STORIES + "test_outdated_dcs_is_restored_by_the_newest_primary",
        says="S7: ",
    ),
    Mutant(
        name="lost register restored during an election",
        file="core/cluster/lost_register.py",
        old="    if state.in_election:\n",
        new="    if not register:\n",
        why="The election may already have chosen a new primary.",
        caught_by=DCS_RESTORE + "test_no_restore_while_another_primary_may_have_been_elected",
        says="assert not [WriteRegister",
    ),
    Mutant(
        name="lost register restored during a switchover",
        file="core/cluster/lost_register.py",
        old="if state.durable.handover_seq == register.seq:",
        new="if state.durable.handover_seq < 0:",
        why="The switchover may already have named the new primary.",
        caught_by=DCS_RESTORE + "test_no_restore_while_another_primary_may_have_been_elected",
        says="assert not [WriteRegister",
    ),
    Mutant(
        name="lost register restored although copies differ",
        file="core/cluster/lost_register.py",
        old="and record.register.is_copy_of(register)",
        new="and record.register.term == register.term",
        why="A newer copy may name another primary or sync set.",
        caught_by=DCS_RESTORE + "test_a_member_with_a_different_copy_does_not_agree_to_the_restore",
        says="assert not [WriteRegister",
    ),
    Mutant(
        name="lost register restored on old heartbeats",
        file="core/cluster/lost_register.py",
        old=">= loss.beat",
        new=">= 0",
        why="The members may have elected a primary since those heartbeats.",
        caught_by=DCS_RESTORE
        + "test_a_heartbeat_from_before_the_loss_does_not_agree_to_the_restore",
        says="assert not [WriteRegister",
    ),
    Mutant(
        name="lost register restored with the next numbers",
        file="core/cluster/lost_register.py",
        old="fresh = max(known + SEQ_JUMP, int(state.epoch * 1000))",
        new="fresh = register.seq + 1",
        why="Votes and copies from before the loss are mistaken for the restored register's.",
        caught_by=DCS_RESTORE + "test_the_restored_register_is_newer_than_every_earlier_one",
        says="a lost append",
    ),
    # The lease
    Mutant(
        name="sealed member grants a lease",
        file="core/fencing/lease.py",
        old="register is None or state.in_election else",
        new="register is None else",
        why="A member that voted for a new primary keeps the old one serving.",
        caught_by=LEASE + "test_a_sealed_member_grants_no_lease",
        says="assert 2 == 0",
    ),
    Mutant(
        name="grant of another term accepted",
        file="core/fencing/lease.py",
        old="if peer.granted_term != register.term:",
        new="if not peer.granted_term:",
        why="The grant was meant for another primary.",
        caught_by=LEASE + "test_a_grant_is_valid_for_one_term",
        says="-inf",
    ),
    Mutant(
        name="grants of an older sync set counted",
        file="core/fencing/lease.py",
        old="    sync_set = register.sync_set\n    if needed == 0",
        new="    sync_set = register.sync_sets[0]\n    if needed == 0",
        why="That set may have been dropped without a reply, so the other members can elect.",
        caught_by=DCS_STORIES + "test_grants_of_a_sync_set_dropped_without_a_reply_do_not_count",
        says="S6: ",
    ),
    Mutant(
        name="grant of a recreated member counted",
        file="core/fencing/lease.py",
        old="peer.record is None or peer.record.incarnation != member:",
        new="peer.record is None:",
        why="The sender has the name of a member of the sync set, but is not that member.",
        caught_by=LEASE + "test_a_recreated_member_grants_no_lease",
        says="-inf",
    ),
    Mutant(
        name="one grant where two have to confirm",
        file="core/fencing/lease.py",
        old="return granted[needed - 1] if len(granted) >= needed else",
        new="return granted[0] if granted else",
        why="The other members suffice for an election.",
        caught_by=LEASE + "test_two_have_to_grant_where_two_have_to_confirm",
        says="-inf",
    ),
    Mutant(
        name="grant counted from the reply",
        file="core/cluster/view.py",
        old="max(peer.granted_at, sent)",
        new="state.now",
        why="The reply may be old when it arrives.",
        caught_by=LEASE + "test_a_grant_counts_from_the_time_of_the_request",
        says="assert 18.0 == (10.0 + 5.0)",
    ),
    Mutant(
        name="read counted from when it is handled",
        file="core/cluster/view.py",
        old="""\
state.dcs.read_at = max(state.dcs.read_at, asked_at)
            if not register.electing:""",
        new="""\
state.dcs.read_at = state.now
            if not register.electing:""",
        why="The reply may be old when it arrives.",
        caught_by=LEASE + "test_a_read_counts_from_the_time_of_the_request",
        says="assert 18.0 == (11.0 + 5.0)",
    ),
    Mutant(
        name="lease never expires",
        file="core/fencing/lease.py",
        old="return until is None or state.now < until",
        new="return True",
        why="A cut-off primary serves stale reads forever.",
        caught_by=LEASE + "test_a_primary_whose_lease_expired_does_not_serve",
        says="assert not True",
    ),
    Mutant(
        name="guard given a deadline that never comes",
        file="core/fencing/lease.py",
        old="    at = guard_deadline(state)\n",
        new="    at = guard_deadline(state) and state.now + 1e6\n",
        why="Nothing stops a cut-off primary, whose clients then read stale data.",
        caught_by=SETTINGS + "test_lease_bounds_how_long_a_primary_that_is_cut_off_serves",
        says="the guard suspends n1",
    ),
    Mutant(
        name="serving without a lease",
        file="core/heartbeats/heartbeat.py",
        old="        and has_lease(state)\n",
        new="",
        why="A cut-off primary serves stale reads while its guard is late.",
        caught_by=LEASE + "test_a_primary_whose_lease_expired_does_not_serve",
        says="assert not True",
    ),
    Mutant(
        name="older sync sets dropped before the guard has its deadline",
        file="core/primary/serving.py",
        old="    elif len(register.sync_sets) > 1 and not is_deadline_confirmed(state, sync_set):",
        new="    elif False:",
        why="Another member can be elected, and nothing stops this server if its agent dies.",
        caught_by=LEASE + "test_older_sync_sets_are_dropped_when_the_guard_has_its_deadline",
        says="is None",
    ),
    Mutant(
        name="superseded primary left to its deadline",
        file="core/standby/plan.py",
        old="""\
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.durable.promoting:""",
        new="        case PgState.STANDBY if state.durable.promoting:",
        why="The old primary serves stale reads until its lease expires.",
        caught_by=PROMOTIONS + "test_a_superseded_primary_is_stopped_before_its_lease_expires",
        says="not within 3.0 s: n1 is stopped",
    ),
    # The entry point
    Mutant(
        name="gate opened before the barrier",
        file="core/primary/serving.py",
        old="    elif state.server.applied != sync_set:\n",
        new="""\
    elif state.server.closed_to_clients:
        request(state, AdmitClients())
    elif not state.server.opened:
        _open(state, role, register)
    elif state.server.applied != sync_set:
""",
        why="Clients read commits that a crash made visible and that are lost later.",
        caught_by=PROMOTIONS
        + "test_commits_visible_after_a_crash_are_not_served_before_they_are_replicated",
        says="serves('n1')",
    ),
    Mutant(
        name="routing during an election",
        file="core/routing/routes.py",
        old="    if newest.electing:",
        new="    if newest.round < 0:",
        why="The primary is about to be replaced.",
        caught_by=GATE + "test_no_route_during_an_election",
        says="is None",
    ),
    Mutant(
        name="routing on a heartbeat of an earlier term",
        file="core/routing/routes.py",
        old="is_open and _current(record, newest)",
        new="is_open",
        why="The member was primary before, but does not serve in the new term yet.",
        caught_by=GATE + "test_no_route_on_a_heartbeat_of_an_earlier_term",
        says="is None",
    ),
    # The agent: what is on disk, and when
    Mutant(
        name="seal without fsync",
        file="member/agent/state_file.py",
        old="""\
            os.fsync(fd) if new else os.fdatasync(fd)
""",
        new="",
        why="After a power failure the member does not know that it has voted.",
        caught_by="tests/member/agent/state/test_state_file_syncs.py::test_a_save_is_on_disk_when_it_returns",
        says="was not synced after its write",
    ),
    Mutant(
        name="promise sent before it is on disk",
        file="member/agent/loop.py",
        old="""\
        if self.state.durable is not self._saved:
            self._persist()
        for effect in effects:
            await self._perform(effect)
""",
        new="""\
        for effect in effects:
            await self._perform(effect)
        if self.state.durable is not self._saved:
            self._persist()
""",
        why="After a crash the member does not know what it has promised.",
        caught_by=LOOP + "test_state_is_on_disk_before_it_is_published",
        says="Left contains one more item",
    ),
    Mutant(
        name="failure to save a promise ignored",
        file="member/agent/loop.py",
        old='raise Unavailable("disk", f"could not save the member\'s state: {error}") from error',
        new='log.error("could not save the member\'s state: %s", error)',
        why="The member continues as if the promise were on disk.",
        caught_by=LOOP + "test_state_that_cannot_be_saved_is_not_acted_on",
        says="it goes on",
    ),
    Mutant(
        name="lease counted from the reply to a read",
        file="member/agent/dcs_link.py",
        old="""\
        asked_at = self._clock.now()
        values = await self._dcs.read(self._keys.prefix)
""",
        new="""\
        values = await self._dcs.read(self._keys.prefix)
        asked_at = self._clock.now()
""",
        why="The reply may be old when it arrives.",
        caught_by=LOOP + "test_a_read_counts_from_the_time_of_the_request",
        says="assert 103.0 == 100.0",
    ),
    Mutant(
        name="lease counted from the reply to a write",
        file="member/agent/dcs_link.py",
        old="self._post(CasAnswer(effect, True, asked_at=asked_at))",
        new="self._post(CasAnswer(effect, True, asked_at=self._clock.now()))",
        why="The reply may be old when it arrives.",
        caught_by=LOOP + "test_a_write_counts_from_the_time_of_the_request",
        says="assert 106.0 == 103.0",
    ),
    Mutant(
        name="winner forgets its vote in a crash",
        file="core/step.py",
        old="    note_own_vote(state)\n",
        new="",
        why="A start ends its WAL at a damaged record, before acknowledged commits.",
        caught_by="tests/core/simulator/stories/faults/test_damaged_wal.py"
        "::test_a_winner_that_dies_before_it_finds_the_damage_is_not_promoted",
        says="without the acknowledged write",
    ),
    Mutant(
        name="a vote is no high-water mark",
        file="core/wal/high_water.py",
        old="(is_sealed or record.upstream_timeline",
        new="(record.upstream_timeline",
        why="A voter that restarts with damaged WAL votes again, without acknowledged commits.",
        caught_by="tests/core/simulator/stories/faults/test_damaged_wal.py"
        "::test_a_voter_that_restarts_before_it_finds_the_damage_is_not_promoted",
        says="without the acknowledged write",
    ),
    # Sites
    Mutant(
        name="local standbys confirm beside remote ones",
        file="core/synchronous/sites.py",
        old="others[: max(0, k - len(preferred))]",
        new="others",
        why="A commit is then only in the primary's site.",
        caught_by=SITES + "test_the_mode_chooses_the_synchronous_standbys",
        says="the sync set is",
    ),
    Mutant(
        name="a member without a site is remote",
        file="core/synchronous/sites.py",
        old='''"" != site_of(state, name) != site_of(state, other) != ""''',
        new="site_of(state, name) != site_of(state, other)",
        why="It may be beside the primary.",
        caught_by=SITES + "test_a_member_without_a_valid_site_is_never_remote",
        says="S11: ",
    ),
    Mutant(
        name="protection judged by the last sync set",
        file="core/synchronous/site_problems.py",
        old="for sync_set in register.sync_sets)",
        new="for sync_set in register.sync_sets[-1:])",
        why="Earlier commits reach the other site only with the barrier.",
        caught_by=SITES
        + "test_protection_is_reported_only_once_older_commits_are_in_the_other_site",
        says="site_unprotected",
        breaks_safety=False,
    ),
    Mutant(
        name="one site's majority replaces a silent primary",
        file="core/failover/pre_vote.py",
        old="elif not has_evidence and _may_be_cut_link(state, register, holders):",
        new="elif False:",
        why="A cut link moves a healthy primary.",
        caught_by=SITES + "test_a_cut_link_does_not_move_an_idle_primary",
        says="electing",
        breaks_safety=False,
    ),
    Mutant(
        name="a reserve that does not stream is a candidate",
        file="core/operations/handover.py",
        old="        and role.is_upstream_of(record.incarnation)\n",
        new="",
        why="Nothing shows that its WAL is this primary's.",
        caught_by=SITES + "test_a_local_standby_that_does_not_stream_is_no_candidate",
        says="assert",
    ),
    # A member that cannot serve is replaced
    Mutant(
        name="member without the DCS elected",
        file="core/failover/election.py",
        old="""\
    if not state.dcs.ok:
        return False, "the member""",
        new="""\
    if False:
        return False, "the member""",
        why="The member cannot drop the older sync sets, and never serves.",
        caught_by=LASTING + "test_a_member_that_does_not_reach_the_dcs_is_passed_over",
        says="one of n1, n3 serves",
        breaks_safety=False,
    ),
    Mutant(
        name="member elected again after a failed promotion",
        file="core/failover/election.py",
        old="return lately and state.process.promotions_failed >= PROMOTIONS_TRIED",
        new="return lately and state.process.promotions_failed < 0",
        why="Another member has all commits, but is never elected.",
        caught_by=LASTING + "test_a_member_that_cannot_be_promoted_is_replaced",
        says="one of n3 serves",
        breaks_safety=False,
    ),
    Mutant(
        name="standby without an agent stays in the sync set",
        file="core/synchronous/sync_sets.py",
        old="    streaming -= _without_agent(state, streaming)\n",
        new="",
        why="No election can get the standby's vote.",
        caught_by=LASTING + "test_a_member_without_an_agent_leaves_the_sync_set",
        says="serves",
        breaks_safety=False,
    ),
    Mutant(
        name="no catch-up from an ineligible member",
        file="core/failover/voting.py",
        old="if (found := catch_up_plan(counted, cast)) is not None:",
        new="if (found := catch_up_plan(register, {})) is not None:",
        why="The only member with all commits cannot be primary, and blocks the election.",
        caught_by=LASTING + "test_an_ineligible_standby_does_not_block_the_election",
        says="one of n3 serves",
        breaks_safety=False,
    ),
    # PostgreSQL and its guard
    Mutant(
        name="WAL segment with a hole at server start",
        file="member/server/conf/conf_files.py",
        old="        complete_first_segments(data)\n",
        new="        pass\n",
        why="The hole hides commits that the standby confirmed.",
        caught_by=HOLES + "test_after_a_power_cut",
        says="its log is shorter than what it acknowledged",
        needs="postgresql-15",
    ),
    Mutant(
        name="WAL segment with a hole at a seal",
        file="member/server/standby/sealed_wal.py",
        old="await self._files(complete_first_segments, instance.data_dir, position.lsn)",
        new="pass",
        why="PostgreSQL cannot read its last record again, and the promotion ends in a PANIC.",
        caught_by=HOLES + "test_promoted_without_a_restart",
        says="PostgreSQL ended its promotion",
        breaks_safety=False,
        needs="postgresql-15",
    ),
    Mutant(
        name="seal reported before the walreceiver has exited",
        file="member/server/standby/seal.py",
        old="""\
            await _until_no_request_follows(conn, instance)
            while not""",
        new="""\
            while False and not""",
        why="WAL arrives, and is confirmed, after the vote.",
        caught_by=REAL + "test_a_seal_waits_for_a_walreceiver_that_does_not_go",
        says="its walreceiver is there",
        needs="postgresql-15",
    ),
    Mutant(
        name="vote without a seal",
        file="member/server/actions/standby.py",
        old="await self._apply_role(RoleSettings(names=names))\n        archived = 0",
        new="return self._sealed(round_, (await self.observe()).position)\n        archived = 0",
        why="The voter goes on confirming the old primary's commits.",
        caught_by=REAL + "test_a_seal_waits_for_a_walreceiver_that_does_not_go",
        says="its walreceiver is there",
        needs="postgresql-15",
    ),
    Mutant(
        name="rewind without a checkpoint on its source",
        file="member/server/datadir/rewind.py",
        old="if timeline == status.timeline and ends_with_record:",
        new="if True:",
        why="pg_rewind before version 16 sees the old timeline, and leaves diverged WAL in place.",
        caught_by=REAL + "test_a_rewind_waits_for_a_checkpoint_on_the_new_timeline",
        says="did not wait for a checkpoint",
        needs="postgresql-15",
    ),
    Mutant(
        name="restore_command left on",
        file="postgres/conf/agent_files.py",
        old="""\
            format_setting("restore_command", role.restore_command),
""",
        new="",
        why="A sealed member receives WAL from the archive.",
        caught_by=REAL + "test_a_sealed_standby_restores_nothing_from_the_operators_archive",
        says="cp /nowhere",
        needs="postgresql-15",
    ),
    Mutant(
        name="barrier with the operator's synchronous_commit",
        file="postgres/connections/sql.py",
        old='    "synchronous_commit": "on",\n',
        new="",
        why="The barrier may wait for no standby.",
        caught_by=REAL + "test_a_barrier_waits_also_where_the_operators_sessions_do_not",
        says="DID NOT RAISE",
        needs="postgresql-15",
    ),
    Mutant(
        name="guard kills only the postmaster",
        file="member/server/process/guard/server.py",
        old="""\
        signal_descendants(signal.SIGKILL)
        self.sweep_at""",
        new="""\
        if self.postmaster:
            os.kill(self.postmaster, signal.SIGKILL)
        self.sweep_at""",
        why="An orphaned backend keeps committing.",
        caught_by=GUARD + "test_killed_postmaster_takes_its_backends_along",
        says="no process is left",
    ),
    Mutant(
        name="guard ignores its deadline",
        file="member/server/process/guard/server.py",
        old="        self.deadline = deadline\n        self.grace = None\n",
        new="        self.deadline = None\n        self.grace = None\n",
        why="A primary whose agent has died goes on beside its successor.",
        caught_by=GUARD + "test_extension_that_comes_late_does_not_rescue",
        says="DID NOT RAISE",
    ),
    Mutant(
        name="guard that does not own orphans",
        file="member/server/process/guard/main.py",
        old="""\
    prctl(_PR_SET_CHILD_SUBREAPER, 1)
""",
        new="",
        why="A dead postmaster leaves backends that the guard does not track.",
        caught_by=GUARD + "test_killed_postmaster_takes_its_backends_along",
        says="== set()",
    ),
    Mutant(
        name="renewed lease resumes waiting commits",
        file="member/server/process/guard/server.py",
        old="            if pid not in waiting:\n",
        new="            if pid:\n",
        why="A pending cancel request turns a commit that no standby has into a success.",
        caught_by=WAITING_COMMITS + "test_a_renewed_lease_resumes_no_waiting_commit",
        says="assert False",
        needs="postgresql-15",
    ),
    Mutant(
        name="backend of a suspended server is resumed",
        file="member/server/process/guard/suspension.py",
        old="            self._may_resume = False\n",
        new="            self._may_resume = True\n",
        why="A session runs although the lease has ended.",
        caught_by=WAITING_COMMITS + "test_no_backend_of_a_suspended_server_is_resumed",
        says="assert not True",
        needs="postgresql-15",
    ),
    Mutant(
        name="any wait counts as the wait on the latch",
        file="member/server/process/guard/suspension.py",
        old='fdinfo.count(b"\\ntfd:") == 2',
        new='fdinfo.count(b"\\ntfd:") >= 2',
        why="A backend that waits for its client stays suspended.",
        caught_by=WAITING_COMMITS + "test_only_the_sleep_on_the_latch_is_verified",
        says="assert not True",
        needs="postgresql-15",
        breaks_safety=False,
    ),
    # Bugs that are easy to overlook
    Mutant(
        name="only an agent's first switchover remembered",
        file="core/register_writes.py",
        old="if state.durable.handover_seq != replaced:",
        new="if not state.durable.handover_seq:",
        why="A primary restores a lost register, although its second switchover succeeded.",
        caught_by=CORNERS + "test_a_second_switchover_write_may_also_succeed_without_a_reply",
        says="S2: ",
    ),
    Mutant(
        name="end of WAL read before recovery is idle",
        file="member/server/monitor/observer.py",
        old="""\
        if unread:
            status = await status_queries.observe(conn)
        return await""",
        new="        return await",
        why="A vote understates the voter's WAL, so a member with less WAL is elected.",
        caught_by="tests/member/server/wal/test_end_of_wal.py::"
        "test_vote_includes_wal_replayed_between_two_polls",
        says="the vote is behind the end of WAL",
        needs="postgresql-15",
    ),
    Mutant(
        name="mix of sync sets with the new k",
        file="core/synchronous/sync_sets.py",
        old="k=min(r.k for r in real),",
        new="k=sync_set.k,",
        why="While k rises, walsenders that still wait for fewer standbys release commits.",
        caught_by=SYNC_SETS + "test_one_standby_may_release_a_commit_while_k_rises_to_two",
        says="serves",
    ),
    Mutant(
        name="term reused from a losing voter's disk",
        file="core/failover/election.py",
        old="max([register.newest_term, *(v.newest_history for v in cast.values())])",
        new="max(register.newest_term, vote.newest_history)",
        why="Two timelines get the same number, and the longer one is not the newer one.",
        caught_by=ELECTIONS + "test_a_term_is_above_the_timelines_of_all_voters",
        says="n3 has timeline 4",
    ),
    Mutant(
        name="turn counted from the newest suspicion",
        file="core/failover/detection.py",
        old="if before is None or before.term != found.term:",
        new="if before is None or before != found:",
        why="Only the first member in turn ever begins an election, and it may not reach the DCS.",
        caught_by=CORNERS + "test_a_member_without_the_dcs_leaves_its_turn_to_the_next",
        says="not within 5.0 s: n3 serves",
        breaks_safety=False,
    ),
    Mutant(
        name="vote outlives its server",
        file="core/effect_results.py",
        old="state.server = ServerRun(",
        new="state.server = ServerRun(vote=state.server.vote, ",
        why="The others may elect a member whose server is dead.",
        caught_by=CORNERS + "test_a_voter_whose_server_dies_votes_again",
        says="a dead server votes",
        breaks_safety=False,
    ),
    Mutant(
        name="any sync set may agree to a restore",
        file="core/cluster/lost_register.py",
        old="if not register.sync_set.can_elect(absent):",
        new="if not all(sync_set.can_elect(absent) for sync_set in register.sync_sets):",
        why="The older sets may have been dropped without a reply.",
        caught_by=DCS_STORIES
        + "test_a_standby_may_have_been_removed_from_the_sync_set_without_a_reply",
        says="S2: ",
    ),
    Mutant(
        name="each agent numbers its saves from the start",
        file="member/agent/state_file.py",
        old="slot, (self._number, data) = max(",
        new="slot, (_, data) = max(",
        why="A new agent overwrites the newest state, and the next agent loads an older one.",
        caught_by="tests/member/agent/state/test_state_file.py::test_the_newest_save_is_loaded",
        says="assert 4 == 7",
    ),
    Mutant(
        name="newest grant used where two have to grant",
        file="core/fencing/lease.py",
        old="""\
    return granted[needed - 1] if len(granted) >= needed else float("-inf")""",
        new="""\
    return max(granted) if len(granted) >= needed else float("-inf")""",
        why="One standby that is unaware of the new primary keeps the old one serving.",
        caught_by=LEASE + "test_two_have_to_grant_where_two_have_to_confirm",
        says="assert 15.0 == -inf",
    ),
    Mutant(
        name="minimum enforced before a member could clone",
        file="core/synchronous/sync_sets.py",
        old="(can_open or not _surely_gone(state, gone))",
        new="True",
        why="A new primary that lost its only standby never serves, so no member can join it.",
        caught_by=CORNERS
        + "test_a_new_primary_below_the_minimum_serves_so_that_a_standby_can_rewind",
        says="not within 15.0 s: n2 serves",
        breaks_safety=False,
    ),
    Mutant(
        name="deadline sent to the guard counted as confirmed",
        file="core/fencing/lease.py",
        old="return sync_set.k == 0 or kept is not None",
        new="return sync_set.k == 0 or state.server.deadline is not None",
        why="Another member can be elected, and nothing stops this server.",
        caught_by=CORNERS + "test_no_failover_while_the_guard_has_not_confirmed_its_deadline",
        says="S6: ",
    ),
    Mutant(
        name="lost register restored with its old round",
        file="core/cluster/lost_register.py",
        old="again = replace(register, seq=fresh, round=fresh, electing=False, why=why)",
        new="again = replace(register, seq=fresh, electing=False, why=why)",
        why="Votes of an election before the loss count in the next one.",
        caught_by=DCS_STORIES + "test_emptied_dcs_is_restored",
        says="S7: ",
    ),
    # Asynchronous replication
    Mutant(
        name="asynchronous primary replaced before its lease expires",
        file="core/failover/asynchronous.py",
        old="over = began + max(sync_set.lease for sync_set in sync_sets) * DRIFT",
        new="over = began",
        why="Two nodes acknowledge commits.",
        caught_by=ASYNCHRONOUS + "test_a_host_crash_fails_over_after_the_lease",
        says="assert 2.0 < ",
    ),
    Mutant(
        name="new primary lacks more WAL than the limit",
        file="core/failover/asynchronous.py",
        old="if behind > state.settings.maximum_lag:",
        new="if False:",
        why="More commits are lost than the operator allowed.",
        caught_by=ASYNCHRONOUS + "test_no_member_takes_over_with_more_lag_than_the_limit",
        says="assert not True",
    ),
    Mutant(
        name="one grant where each member could be elected alone",
        file="core/fencing/lease.py",
        old="needed = len(sync_set.members) if sync_set.asynchronous else sync_set.k",
        new="needed = 1 if sync_set.asynchronous else sync_set.k",
        why="The other standby can be elected meanwhile.",
        caught_by=ASYNCHRONOUS + "test_a_primary_without_dcs_goes_on_while_all_standbys_answer",
        says="n1 stops",
    ),
    Mutant(
        name="no catch-up from a dead PostgreSQL's WAL",
        file="core/primary/restart.py",
        old="voters = (state.me,) if register.sync_set.asynchronous else ()",
        new="voters = ()",
        why="Clients wait for crash recovery, although a standby could get all commits at once.",
        caught_by=ASYNCHRONOUS + "test_nothing_is_lost_while_the_old_primarys_agent_lives",
        says="n2 or n3 serves",
        breaks_safety=False,
    ),
    Mutant(
        name="restored register marks no loss",
        file="core/cluster/lost_register.py",
        old="start=lost_from,",
        new="start=0,",
        why="The old primary is rewound, and with it the only copy of its last commits.",
        caught_by=LOSSES + "test_commits_lost_in_a_dcs_restore_are_not_rewound_away",
        says="S8: ",
    ),
    Mutant(
        name="no start without the primary's address",
        file="core/standby/plan.py",
        old="state.now - state.started_at >= CLIENT_WAIT:",
        new="False:",
        why="The only member that is left cannot be made the primary.",
        caught_by=LOSSES + "test_a_loss_can_be_accepted_without_the_primarys_address",
        says="is not running",
        breaks_safety=False,
    ),
    Mutant(
        name="usable directory discarded before its replacement is in place",
        file="core/standby/replacing_data.py",
        old="    if keeps:\n",
        new="    if False:\n",
        why="If the primary fails just then, two complete copies are left and neither serves.",
        caught_by=REINITIALIZE + "test_the_old_data_serves_if_the_primary_is_lost_at_the_swap",
        says="is not running",
    ),
    Mutant(
        name="seal reported while a walreceiver is still to start",
        file="member/server/standby/seal.py",
        old="            await _until_no_request_follows(conn, instance)\n",
        new="",
        why="The walreceiver needs no password, so the old primary acknowledges after the vote.",
        caught_by=REAL + "test_a_seal_waits_for_a_walreceiver_that_is_still_to_come",
        says="a walreceiver can follow",
        needs="postgresql-15",
    ),
    Mutant(
        name="dying guard kills only the postmaster",
        file="member/server/process/guard/launch.py",
        old="PR_SET_PDEATHSIG, signal.SIGQUIT",
        new="PR_SET_PDEATHSIG, signal.SIGKILL",
        why="A long statement is acknowledged after an asynchronous failover, and lost.",
        caught_by=GUARD + "test_a_killed_guard_takes_busy_sessions_along",
        says="the session ends",
    ),
    Mutant(
        name="unfit member votes as eligible",
        file="core/failover/election.py",
        old="return not why_unfit(state), why_unfit(state)",
        new='return True, ""',
        why="A standby with a full disk is elected, and cannot start to vote again.",
        caught_by=HEALTH + "test_a_standby_with_a_full_disk_is_not_elected",
        says="n2 was elected",
        breaks_safety=False,
    ),
    Mutant(
        name="lost WAL ignored",
        file="core/wal/high_water.py",
        old="return known is not None and end < known",
        new="return False",
        why="A member restored from a snapshot votes without commits that it confirmed.",
        caught_by=RESTORED + "test_a_restored_standby_does_not_vote_for_wal_that_it_lost",
        says="S1: ",
    ),
    Mutant(
        name="only replayed WAL counts against a snapshot",
        file="core/wal/high_water.py",
        old="record.flushed_lsn if current and not record.has_cascaded_wal else 0",
        new="0",
        why="A restored primary starts behind a standby whose replay is held back.",
        caught_by=RESTORED + "test_wal_that_was_flushed_and_not_replayed_shows_a_restored_primary",
        says="S1: ",
    ),
    Mutant(
        name="short lease promised before the guard confirms",
        file="core/fencing/short_lease.py",
        old="    if lease.confirmed:\n",
        new="    if True:\n",
        why="Two nodes acknowledge commits.",
        caught_by=SHORT_LEASE + "test_a_guard_that_cannot_suspend_gets_the_full_lease",
        says="S1: ",
    ),
    Mutant(
        name="revoked promise used",
        file="core/fencing/short_lease.py",
        old=" or promise.seq != register.seq - 1",
        new="",
        why="Two nodes acknowledge commits.",
        caught_by=SHORT_LEASE + "test_a_standby_cannot_use_a_revoked_promise",
        says="S1: ",
    ),
    Mutant(
        name="expired promise used",
        file="core/fencing/short_lease.py",
        old=" or state.dcs.register_seen_at > promise.until",
        new="",
        why="Two nodes acknowledge commits.",
        caught_by=SHORT_LEASE + "test_a_standby_cannot_use_an_expired_promise",
        says="S2: ",
    ),
    Mutant(
        name="promise forgotten without a write",
        file="core/fencing/short_lease.py",
        old="if lease.seq != register.seq and not register.electing:",
        new="if True:",
        why="Two nodes acknowledge commits.",
        caught_by=SHORT_LEASE + "test_a_primary_that_is_cut_off_is_suspended_first[3]",
        says="S1: ",
    ),
    Mutant(
        name="promises forgotten by the next agent",
        file="core/state/server.py",
        old="lease.promised_at = dict.fromkeys(members, now)",
        new="lease.promised_at = {}",
        why="Two nodes acknowledge commits.",
        caught_by=SHORT_LEASE + "test_a_new_agent_keeps_the_promises_of_its_predecessor",
        says="S1: ",
    ),
    Mutant(
        name="short lease not waited for",
        file="core/fencing/short_lease.py",
        old="return granted + promise.seconds * DRIFT",
        new="return granted",
        why="Two nodes acknowledge commits.",
        caught_by=SHORT_LEASE + "test_an_early_election_still_waits_for_the_short_lease",
        says="S1: ",
    ),
    Mutant(
        name="suspension taken for a failure",
        file="core/fencing/agent_restart.py",
        old="    if may_be_suspended(state):\n",
        new="    if False:\n",
        why="A crash of the agent causes a failover, which can lose commits.",
        caught_by=SHORT_LEASE + "test_a_killed_agent_that_returns_keeps_its_server[3]",
        says="[election]",
        breaks_safety=False,
    ),
    Mutant(
        name="any report counts as drained",
        file="core/routing/poolers.py",
        old="report is not None and report.drained == pause.number",
        new="report is not None",
        why="A planned change aborts running transactions.",
        caught_by=POOLERS + "test_all_poolers_are_paused_until_a_primary_serves[Switchover]",
        says="stopped before all poolers were drained",
        breaks_safety=False,
    ),
    Mutant(
        name="poolers forgotten by the next agent",
        file="core/routing/poolers.py",
        old="for name in r.poolers or ())",
        new="for name in ())",
        why="A planned change silently goes ahead without a pooler.",
        caught_by=POOLERS + "test_a_dead_watcher_is_missed_even_by_a_new_agent_and_then_forgotten",
        says="p2 was not missed",
        breaks_safety=False,
    ),
    Mutant(
        name="pause needs no renewal",
        file="core/routing/pause_timer.py",
        old="min(self.limit_at, self.requested_at + RECOVERY_LIMIT)",
        new="self.limit_at",
        why="Clients stay paused for minutes after the agents have died.",
        caught_by=POOLERS + "test_a_watcher_resumes_if_no_primary_returns",
        says="clients stay paused",
        breaks_safety=False,
    ),
    Mutant(
        name="offered WAL is not fetched",
        file="core/failover/voting.py",
        old="        is_worth = is_worth or is_wal_offered(state, register)\n",
        new="",
        why="A subscription misses the rows that its worker confirmed when the postmaster died.",
        caught_by=SUBSCRIPTIONS + "test_the_successor_has_all_wal_of_a_crashed_subscriber[3-1]",
        says="confirmed rows are missing",
    ),
    Mutant(
        name="vote from disk replaces a standby's",
        file="core/failover/subscriptions.py",
        old="if satisfies_all(register, ends):",
        new="if True:",
        why="A commit is lost if the end of the crashed primary's WAL is damaged.",
        caught_by=SUBSCRIPTIONS
        + "test_a_vote_from_disk_does_not_replace_that_of_a_standby[slow-1]",
        says="a commit is missing",
    ),
    Mutant(
        name="guard does not suspend",
        file="member/server/process/guard/server.py",
        old="        signal_descendants(signal.SIGSTOP)\n        self.sweep_at",
        new="        self.sweep_at",
        why="The old primary acknowledges commits after an asynchronous failover.",
        caught_by=GUARD + "test_suspension_keeps_sessions_and_only_suspend_ends_it",
        says="the server is suspended",
    ),
    Mutant(
        name="deadline lifted during a promotion",
        file="core/fencing/guard.py",
        old=" and not server.may_be_promoted:",
        new=":",
        why="Nothing stops the new primary if its agent dies.",
        caught_by=SUSPENSION + "test_only_a_certain_standby_runs_without_a_deadline[promoting]",
        says="== False",
    ),
    Mutant(
        name="report of a suspension ignored",
        file="core/fencing/guard.py",
        old="state.now if event.is_suspended else ",
        new="",
        why="The agent takes its suspended server for one that hangs.",
        caught_by=SUSPENSION + "test_a_new_agent_reports_the_suspension_that_it_finds",
        says="== 'suspended'",
        breaks_safety=False,
    ),
    # Major upgrades
    Mutant(
        name="upgrade committed without standbys",
        file="core/upgrade/primary.py",
        old="    if not enough:\n",
        new="    if False:\n",
        why="Commits are on fewer members than the operator wants.",
        caught_by=UPGRADE + "test_too_few_standbys_are_ready",
        says="ends with {18}",
    ),
    Mutant(
        name="failed standby counted in an upgrade",
        file="core/upgrade/primary.py",
        old="        elif report.failure:\n",
        new="        elif False:\n",
        why="The sync set names a member that has none of the commits.",
        caught_by=UPGRADE + "test_a_standby_that_fails_is_cloned",
        says="ANY 1 (n2, n3)",
    ),
    Mutant(
        name="upgrade reverted before the register has decided",
        file="core/upgrade/plan.py",
        old="    if state.durable.upgrade not in (0, pending.id if pending is not None else 0):",
        new="    if state.durable.upgrade and (not pending or state.is_primary and not operation):",
        why="A commit that lands late names a primary that has removed its new cluster.",
        caught_by=UPGRADE + "test_the_next_agent_waits_for_the_register_to_decide",
        says="[rejoin]",
    ),
    Mutant(
        name="new cluster installed under a running server",
        file="core/upgrade/member.py",
        old="elif not state.stopped or state.running_effect is not None",
        new="elif False",
        why="Servers of both versions write to the same files.",
        caught_by=UPGRADE + "test_all_members_come_along[3-settings2]",
        says="S9: ",
    ),
    Mutant(
        name="changed files installed",
        file="core/upgrade/member.py",
        old="    wrote = postgres.was_primary and postgres.system_id == upgrade.old_system_id",
        new="    wrote = False",
        why="A standby has rows that its primary lacks.",
        caught_by=UPGRADE + "test_a_manually_promoted_standby_is_cloned",
        says="S9: ",
    ),
    Mutant(
        name="unanswered commit of an upgrade forgotten",
        file="core/upgrade/primary.py",
        old="    write_new_term(state, _comm",
        new="    write_register(state, _comm",
        why="After DCS data loss, members go on with both versions.",
        caught_by=UPGRADE + "test_an_unanswered_commit_blocks_the_restore_of_the_dcs",
        says="restored without the commit",
    ),
    Mutant(
        name="upgrade committed without its kept member",
        file="core/upgrade/primary.py",
        old="    enough = is_kept and len(counted) >= needed",
        new="    enough = len(counted) >= needed",
        why="The way back lacks commits, or does not exist.",
        caught_by=ROLLBACK + "test_the_upgrade_is_cancelled_if_the_member_cannot_be_kept",
        says="not within 30.0 s: the cancellation",
    ),
    Mutant(
        name="kept member cloned",
        file="core/upgrade/plan.py",
        old="    if state.is_kept:",
        new="    if False:",
        why="The way back is gone before the operator has finished the upgrade.",
        caught_by=ROLLBACK + "test_the_kept_member_is_left_alone_until_the_finish[3-settings1]",
        says="S9: ",
    ),
    Mutant(
        name="rollback to incomplete data",
        file="core/upgrade/rollback.py",
        old="        if not _has_all_commits(state, upgrade):",
        new="        if False:",
        why="Commits from before the upgrade are lost, too.",
        caught_by=ROLLBACK + "test_the_new_version_goes_on_if_the_kept_data_is_incomplete",
        says="S9: ",
    ),
    Mutant(
        name="rollback does not wait for the new version",
        file="core/upgrade/rollback.py",
        old="        if may_write:",
        new="        if False:",
        why="Both versions acknowledge commits at once.",
        caught_by=ROLLBACK + "test_the_rollback_waits_for_the_new_primary_to_stop[cut off]",
        says="n1 acknowledged a write",
    ),
    Mutant(
        name="demotion does not end the remaining sessions",
        file="core/cluster/standby_cluster.py",
        old="    if not ensure_sessions_ended(state):",
        new="    if False:",
        why="A session commits in a standby cluster.",
        caught_by=DEMOTION
        + "test_a_demotion_ends_the_sessions_that_have_outlived_their_postmaster",
        says="a session can still commit",
    ),
    # Network faults
    Mutant(
        name="declared stop ends the wait at once",
        file="core/operations/accepted_loss.py",
        old="over = leases_expired_at(state, register, register.sync_sets, began)",
        new="over = began",
        why="A primary that is only cut off still commits beside its successor.",
        caught_by=DECLARED + "test_a_primary_that_was_only_cut_off_has_stopped_by_then",
        says="two primaries acknowledge commits",
    ),
    Mutant(
        name="futile failover is not delayed",
        file="core/failover/suspicion.py",
        old="    if is_failover_futile(state) or (",
        new="    if (",
        why="Each short stall of a strict pair ends all sessions, and prolongs the outage.",
        caught_by=FUTILE + "test_a_strict_pair_rides_out_a_silence[freeze-3.0]",
        says="a successor was elected that cannot commit",
        breaks_safety=False,
    ),
    Mutant(
        name="late poll of a standby counts as time without WAL",
        file="core/fitness/health.py",
        old="    return state.postgres.queried_at - last_wal_from_primary(state, register)",
        new="    return state.now - last_wal_from_primary(state, register)",
        why="A busy primary that commits is replaced before its timeout.",
        caught_by=BUSY_PRIMARY
        + "test_late_queries_do_not_shorten_the_timeout[excused-repeated-on-3]",
        says="a primary that commits was replaced",
        breaks_safety=False,
    ),
    Mutant(
        name="cut-off primary serves for its whole lease",
        file="core/fencing/lease.py",
        old="    return min(end, contact_at + state.settings.isolation_timeout)",
        new="    return end",
        why="A failover loses twice as many commits as with Patroni.",
        caught_by=NETWORK + "test_an_asynchronous_primary_rides_out_a_cut[True-15.0-3]",
        says="assert False",
    ),
    Mutant(
        name="primary killed at the end of its lease",
        file="core/fencing/lease.py",
        old="    return max(0.0, state.settings.kill_after - lease)",
        new="    return 0.0",
        why="A short fault of the whole network ends all sessions.",
        caught_by=NETWORK + "test_an_asynchronous_primary_rides_out_a_cut[True-15.0-2]",
        says="assert False",
        breaks_safety=False,
    ),
    Mutant(
        name="known damage forgotten by a restart",
        file="core/wal/damaged_wal.py",
        old="Position(end.timeline, postgres.replay_lsn + 1)",
        new="Position(end.timeline, 0)",
        why="A restarted standby is promoted without the commits behind its damaged WAL.",
        caught_by=DAMAGED_WAL + "test_a_restart_does_not_hide_known_damage",
        says="S1",
    ),
    Mutant(
        name="damaged WAL given up without a primary",
        file="core/standby/when_to_clone.py",
        old="    if not failed or not (spared or register.is_standby_cluster):",
        new="    if not failed:",
        why="A standby's vote no longer counts, so the intact copy cannot take over.",
        caught_by=DAMAGED_WAL + "test_the_failover_waits_for_the_standby_with_the_intact_copy",
        says="a primary",
    ),
    Mutant(
        name="own isolation taken for the primary's silence",
        file="core/failover/pre_vote.py",
        old="    if not has_evidence and may_be_own_isolation(state, register.primary.name):",
        new="    if False:",
        why="A healthy primary is replaced after a fault of the whole network.",
        caught_by=NETWORK + "test_sessions_survive_a_blackout[n1-5.0-on-3]",
        says="n1 acknowledges a write",
        breaks_safety=False,
    ),
    Mutant(
        name="flapping link does not prolong the damping",
        file="core/failover/damping.py",
        old="        state.network.damped_until = state.now + settings.damping_period",
        new="        pass",
        why="A link that goes on flapping causes two failovers in every period.",
        caught_by=NETWORK + "test_a_flapping_link_causes_two_failovers[on-3]",
        says="== 3",
        breaks_safety=False,
    ),
    Mutant(
        name="suspended server resumed after its deadline",
        file="member/server/process/guard/server.py",
        old="        if since is None or (until is not None and until <= boottime()):",
        new="        if since is None:",
        why="A primary that may have been replaced acknowledges commits.",
        caught_by=GUARD + "test_a_new_deadline_within_the_grace_period_resumes_the_server",
        says="the short lease extended the deadline",
    ),
    Mutant(
        name="winner's replay judged by a heartbeat from before the election",
        file="core/standby/following.py",
        old="is_outdated or record",
        new="record",
        why="A standby overwrites the last intact copy of a commit with the winner's damaged WAL.",
        caught_by=DAMAGED_WAL
        + "test_a_heartbeat_from_before_the_election_says_nothing_of_the_winners_replay",
        says="is None",
    ),
    # Waits while commits are blocked
    Mutant(
        name="standby_grace for a connecting standby",
        file="core/synchronous/sync_sets.py",
        old="missing >= connect_wait(state.settings)",
        new="missing >= state.settings.standby_grace",
        why="After a failover, clients wait for the whole of a long standby_grace.",
        caught_by=GRACE + "test_a_new_primary_gives_up_a_standby_that_cannot_connect[600.0]",
        says="a commit succeeds",
        breaks_safety=False,
    ),
    Mutant(
        name="standby_grace before a strict primary opens",
        file="core/synchronous/sync_sets.py",
        old="    wait = connect_wait(state.settings)\n    return all(",
        new="    wait = state.settings.standby_grace\n    return all(",
        why="No member can be rewound or cloned, so commits wait for a long standby_grace.",
        caught_by=GRACE
        + "test_a_strict_new_primary_lets_a_member_rejoin_while_its_standby_is_silent",
        says="commits wait for n1",
        breaks_safety=False,
    ),
    Mutant(
        name="stale walsender kept",
        file="core/primary/serving.py",
        old="    end_stale_walsenders(state)\n",
        new="",
        why="Commits wait for a restarted standby until wal_sender_timeout frees its slot.",
        caught_by=WALSENDERS
        + "test_commits_resume_soon_after_a_standby_returns_from_a_power_cut[1]",
        says="n1 acknowledges a write",
        breaks_safety=False,
    ),
    Mutant(
        name="walsender ended for its silence",
        file="core/replication/stale_walsenders.py",
        old="record.lacks_stream and ",
        new="",
        why="A slow standby loses its stream, and may be unable to log in again.",
        caught_by=WALSENDERS + "test_the_walsender_of_a_standby_that_is_cut_off_stays",
        says="L14",
        breaks_safety=False,
    ),
    Mutant(
        name="walsender ended on an old report",
        file="core/replication/stale_walsenders.py",
        old="written_after - since",
        new="state.now - since",
        why="A standby that has just connected loses its stream.",
        caught_by=WALSENDERS + "test_an_old_report_ends_no_walsender",
        says="L14",
        breaks_safety=False,
    ),
    Mutant(
        name="why misses a standby that runs",
        file="member/health/verdict.py",
        old="if n not in running)",
        new="if n not in running or not running[n].streaming)",
        why="The operator is told to bring back a member that is running.",
        caught_by=WALSENDERS + "test_why_does_not_ask_to_bring_back_a_standby_that_runs",
        says="n2",
        breaks_safety=False,
    ),
    # Early votes, and clients before the barrier
    Mutant(
        name="early seal ends without a write",
        file="core/failover/early_votes.py",
        old="    write_register(state, replace(register, seq=register.seq + 1))",
        new="    state.durable = replace(state.durable, sealed_seq=0)",
        why="The old primary acknowledges commits that a late write then discards.",
        caught_by=EARLY_VOTES + "test_an_early_voter_stays_sealed_until_the_register_changes",
        says="n1 acknowledged a write",
    ),
    Mutant(
        name="early voter renews the lease",
        file="core/fencing/lease.py",
        old="state.in_election else register.term",
        new="register.electing else register.term",
        why="A replaced primary serves stale reads, and a lost register overwrites a newer one.",
        caught_by=EARLY_VOTES + "test_early_voters_renew_no_lease",
        says="the guard suspends n1",
    ),
    Mutant(
        name="lost register restored on the word of early voters",
        file="core/cluster/lost_register.py",
        old="        and not has_voted_early(record, register)\n",
        new="",
        why="The old primary goes on beside a new one that only the lost register named.",
        caught_by=EARLY_VOTES + "test_a_lost_register_is_not_restored_on_the_word_of_early_voters",
        says="is None",
    ),
    Mutant(
        name="clients admitted to commits that only the winner has",
        file="core/primary/admission.py",
        old=" and end.lsn >= promotion.start",
        new="",
        why="Clients read rows that the next failover discards.",
        caught_by=ADMISSION + "test_clients_are_held_while_only_the_winner_has_the_last_commits",
        says="2 == 0",
    ),
)
