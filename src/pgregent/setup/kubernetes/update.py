"""Brings a release's members up to date after `helm install`, `upgrade` or `rollback`.

A StatefulSet's own rolling update goes by ordinal, so it may move the primary to a pod that it
replaces next. The chart turns that off (OnDelete), and this module replaces the pods instead.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.configuration import ShowConfig
from pgregent.common.messages.operations import ExpectRestart, RemoveMember
from pgregent.common.messages.progress import REMOVAL, Operation
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.register import ANALYZING, UPGRADED
from pgregent.operations.client.follow import Timeouts, follow, require_commits
from pgregent.operations.client.members import require_register
from pgregent.operations.client.output import Steps
from pgregent.operations.client.switchover import switch_over_if_harmless
from pgregent.operations.client.target import Target
from pgregent.operations.rolling.procedure import RollingChange, roll
from pgregent.operations.rolling.restart import Pending, restart_members
from pgregent.setup.kubernetes import access, application, backup, cross_site, volumes
from pgregent.setup.kubernetes.api_server import Object
from pgregent.setup.kubernetes.chart_values import ChartValues
from pgregent.setup.kubernetes.configuration import AGENT_S, Configuration, stanza_of
from pgregent.setup.kubernetes.protection import protect_secrets
from pgregent.setup.kubernetes.release import Members, NoRetry, Release, require_no_site_failure
from pgregent.setup.kubernetes.rotation import change_ca, change_passwords, require_clients_ca
from pgregent.setup.kubernetes.secret_store import SecretStore

_ELECTION_S = 120.0
"""Seconds without a primary after which waiting is unlikely to help."""


@dataclass(frozen=True, slots=True)
class Goal:
    """The pods that the StatefulSet wants, and the revision of their template."""

    names: Sequence[str]
    revision: str
    stateful_set: Object = field(default_factory=dict[str, Any])


def update_release(
    release: Release, dynamic_config: Mapping[str, Any], values: ChartValues, *, has_backups: bool
) -> None:
    """Bring the release to its values. Raises Refused if the cluster cannot do what they say, and
    Unavailable."""
    if values.job_suffix:
        release.retry(partial(_delete_earlier_jobs, release, values.job_suffix))
    release.retry(partial(access.require_answer, release, values.question))
    goal = release.retry(partial(_read_goal, release))
    if (policy := values.network_policy) is not None:
        release.retry(partial(access.apply_policy, release, policy, goal.stateful_set))
    release.retry(partial(protect_secrets, release.api, release.name))
    # This comes first, as a full volume may be what keeps the cluster from running.
    with suppress(Unavailable):
        _grow_claims(release, goal, values.size)
    volumes.require_applied(goal.stateful_set, values.rendered_size)
    store = release.retry(partial(SecretStore, release, values))
    if not goal.names:
        release.retry(partial(_require_stopped, release))
        return
    _repair(release, goal, store)
    wanted = backup.choose_stanza(release, store, values, dynamic_config, has_backups=has_backups)
    configuration = Configuration(wanted, store.written, store.record_written)
    _update_members(release, goal, configuration, store)
    release.retry(partial(_grow_claims, release, goal, values.size))
    release.wait_for(partial(backup.reload_schedule, release, values.schedule_file))
    if has_backups:
        backup.prepare_repository(
            release, stanza_of(wanted), restore_follows=values.restore_follows
        )
    if values.application and not values.restore_follows:
        release.wait_for(partial(application.create, release, store, values))


def _repair(release: Release, goal: Goal, store: SecretStore) -> None:
    """Change what may keep the cluster from running. This needs no answer from an agent."""
    store.check_clients_ca()
    change_ca(release, store, store.ca_for_any_pod, goal.revision)
    while release.wait_for(partial(_replace_broken_pod, release, goal)):
        pass


def _update_members(
    release: Release, goal: Goal, configuration: Configuration, store: SecretStore
) -> None:
    def store_early(members: Members) -> None:
        _require_no_major_upgrade(members)
        configuration.store_early(members, _outdated(goal, members))

    release.wait_for(store_early)
    _wait_for_leader(release, goal)
    release.wait_for(partial(configuration.require_strict_choice, len(goal.names)))
    release.wait_for(partial(_remove_surplus, goal, release.timeout))
    _replace_pods(release, goal, store_early)
    release.wait_for(configuration.store_all)
    change_ca(release, store, store.members_ca, goal.revision)
    release.retry(partial(require_clients_ca, release, store))
    change_passwords(release, store)
    _restart_pending(release, goal)
    release.wait_for(partial(_require_sites, release, configuration.wanted, goal))
    require_commits(release.retry(release.members).target, "the members are updated")


def _grow_claims(release: Release, goal: Goal, size: str) -> None:
    for note in volumes.grow(release.api, release.name, goal.names, size):
        release.steps.show(note)


def _require_stopped(release: Release) -> None:
    if pods := sorted(release.pods("member")):
        raise Unavailable(f"pod {pods[0]}", "has not stopped yet")


def _delete_earlier_jobs(release: Release, suffix: str) -> None:
    """Do what Helm does for hooks. An earlier Job must not run beside this one, and has to run
    again if its values come back."""
    jobs = (job["metadata"] for job in release.api.jobs(release.selector("update")))
    created = {job["name"]: job["creationTimestamp"] for job in jobs}
    own = created.get(f"{release.name}-update{suffix}", "")
    for name in (name for name, moment in created.items() if moment < own):
        release.api.delete_job(name)


def _read_goal(release: Release) -> Goal:
    found = release.api.stateful_set(release.name)
    if found is None:
        raise Unavailable("StatefulSet", "does not exist; apply the manifests again")
    if found["status"].get("observedGeneration") != found["metadata"]["generation"]:
        raise Unavailable("StatefulSet", "its controller has not seen the change yet")
    names = [f"{release.name}-{ordinal}" for ordinal in range(found["spec"]["replicas"])]
    return Goal(names, found["status"]["updateRevision"], found)


def _outdated(goal: Goal, members: Members) -> list[str]:
    """Return the pods to replace, in their order: unready ones first, the leader last."""
    pods = {name: pod for name, pod in members.pods.items() if name in goal.names}
    names = [name for name, pod in pods.items() if pod.revision != goal.revision]
    return sorted(names, key=lambda name: (name == members.leader, pods[name].ready, name))


def _evict(release: Release, members: Members, name: str) -> None:
    """Evict a pod, or delete one that does not run, which the disruption budget may protect too."""
    pod = members.pods[name]
    try:
        release.api.evict(name, pod.uid)
    except Unavailable:
        if pod.running:
            raise
        release.api.delete_pod(name, pod.uid)
    release.steps.show(f"replacing the pod {name}")


def _replace_broken_pod(release: Release, goal: Goal, members: Members) -> bool:
    """Replace an outdated pod in which no agent runs, and return whether there was one."""
    for name in _outdated(goal, members):
        pod = members.pods[name]
        if not pod.ready and not pod.deleted and members.statuses.get(name) is None:
            _evict(release, members, name)
            return True
    return False


def _require_no_major_upgrade(members: Members) -> None:
    """Raise an error during a major upgrade: a new pod would cancel it, or never be ready."""
    for upgrade in (status.upgrade for status in members.statuses.values() if status):
        if upgrade and (upgrade.pending or upgrade.phase == ANALYZING):
            raise Unavailable("cluster", "a major upgrade is in progress")
        if upgrade and upgrade.kept and upgrade.phase == UPGRADED:
            raise Refused(
                f"the major upgrade keeps {upgrade.kept} on the old version; run `pgregent "
                "upgrade --finish` or `--rollback` in a pod, and repeat this update"
            )


def _require_sites(
    release: Release, wanted: Mapping[str, Any], goal: Goal, members: Members
) -> None:
    cross_site.require_in_force(wanted, goal.names, members.leader_status())
    require_no_site_failure(release.pods("gate"))


def _wait_for_leader(release: Release, goal: Goal) -> None:
    began = time.monotonic()
    patience = min(_ELECTION_S, release.timeout / 2)
    release.wait_for(lambda found: require_leader(goal, found, time.monotonic() > began + patience))


def require_leader(goal: Goal, members: Members, overdue: bool) -> None:
    """Raise Unavailable while no member leads. The disruption budget then prevents all
    evictions."""
    if members.leader:
        return
    why = "no agent knows one; see the members' logs"
    settled = all(pod.running and not pod.deleted for pod in members.pods.values())
    if overdue and settled and (outdated := _outdated(goal, members)):
        why += (
            f". If the pods' old settings are the cause, run `kubectl delete pod {outdated[0]}`, "
            "and wait for the next message"
        )
    raise Unavailable("primary", why)


def _remove_surplus(goal: Goal, timeout: float, members: Members) -> None:
    """Remove the members beyond the replicas, each within `timeout` seconds. Raises Unavailable if
    one is left."""
    if stopping := sorted(members.pods.keys() - set(goal.names)):
        raise Unavailable(f"pod {stopping[0]}", "has not stopped yet")
    status = members.leader_status()
    # A member that someone runs outside of the StatefulSet has another kind of name.
    prefix = f"{members.target.scope}-"
    for member in status.members if status.primary else ():
        name: str = member.name
        if name in goal.names or not name.removeprefix(prefix).isdecimal():
            continue
        removal = replace(Operation.of(REMOVAL, status), other=name)
        if name not in status.removing:
            try:
                request = RemoveMember(name=name, beat=member.beat)
                removal = replace(removal, id=members.target.ask(members.leader, request).id)
            except Refused as refused:
                raise Unavailable(f"member {name}", f"cannot be removed yet: {refused}") from None
        steps = Steps()
        steps.show(f"removing the member {name}")
        follow(members.target, removal, steps, Timeouts(total=timeout))


def _replace_pods(release: Release, goal: Goal, store_early: Callable[[Members], None]) -> None:
    """Replace the outdated pods, and wait until all members are healthy."""

    def outdated(members: Members) -> list[str]:
        store_early(members)
        names = _outdated(goal, members)
        _require_healthy(
            [n for n in goal.names if n not in names[:1] or n == members.leader], members
        )
        return names

    def replace_pod(name: str, members: Members) -> bool:
        store_early(members)
        return _replace_pod(release, goal, name, members)

    def require_new_agent(name: str, members: Members) -> None:
        # The new pod's PostgreSQL may start only with settings that the old pods have refused.
        store_early(members)
        _require_new_agent(goal, name, members)

    def apply(_target: Target, name: str, _statuses: Statuses) -> bool:
        if not release.wait_for(partial(replace_pod, name)):
            return False
        release.wait_for(partial(require_new_agent, name))
        return True

    change = RollingChange(
        name="update",
        apply=apply,
        how_to_continue=lambda _: "correct that, then repeat this update",
        has_new_programs=True,
        switches_over=len(goal.names) > 1,
    )
    while names := release.wait_for(outdated):
        roll(lambda: release.retry(release.target), change, names)


def _replace_pod(release: Release, goal: Goal, name: str, members: Members) -> bool:
    """Evict the pod, unless that has happened. Return False if its member has only handed over.
    Raises Unavailable while it has to wait."""
    if name not in _outdated(goal, members) or members.pods[name].deleted:
        return True
    status = members.leader_status()
    if status.paused:
        raise Unavailable("cluster", "is paused; run `pgregent resume` to let the update continue")
    if name != members.leader or len(goal.names) == 1:
        _evict(release, members, name)
        return True
    try:
        if switch_over_if_harmless(members.target, Statuses(members.statuses)):
            return False
    except Refused as refused:
        raise Unavailable("switchover", str(refused)) from None
    except Unavailable as failed:
        # No second attempt: each may stop writes.
        raise NoRetry(failed.port, f"{failed.reason}; the pod {name} is still outdated") from None
    _evict_primary(release, members, name)
    return True


def _evict_primary(release: Release, members: Members, name: str) -> None:
    """Evict the primary's pod so that it keeps its role, and with it its unlogged tables."""
    status = members.leader_status()
    if not status.checks_losses:
        raise NoRetry(
            f"pod {name}",
            "a switchover may empty its unlogged tables, and its release cannot keep the role of a "
            "primary whose pod is replaced; run ALTER TABLE … SET LOGGED, or `pgregent switchover "
            "--empty-unlogged-tables` in an updated pod, and repeat this update",
        )
    request = ExpectRestart(term=status.term, started_at=status.started_at)
    try:
        members.target.ask(name, request)
    except Refused as refused:
        raise Unavailable(f"member {name}", str(refused)) from None
    release.steps.show(f"{name} stays the primary, because a switchover may empty unlogged tables")
    _evict(release, members, name)


def _require_new_agent(goal: Goal, name: str, members: Members) -> None:
    """Raise Unavailable until the member runs in a new pod, which may need an image or a clone."""
    if name in _outdated(goal, members):
        raise Unavailable(f"pod {name}", "has not stopped yet")
    require_no_site_failure({n: pod for n, pod in members.pods.items() if n == name})
    if (status := members.statuses.get(name)) is None:
        raise Unavailable(f"pod {name}", f"no agent answers; see `kubectl describe pod {name}`")
    if status.state != "running":
        raise Unavailable(f"pod {name}", f"not ready: {status.own.why}")


def _require_healthy(names: Sequence[str], members: Members) -> None:
    """Raise Unavailable unless these members are ready, and each standby could take over."""
    status = members.leader_status()
    sync_sets = require_register(status).sync_sets
    standbys = [name for name in members.pods if name != members.leader]
    synchronous = cross_site.expected_synchronous(status, standbys)
    require_no_site_failure({name: pod for name, pod in members.pods.items() if name in names})
    for name in names:
        pod = members.pods.get(name)
        own = members.statuses.get(name)
        if pod is None or pod.deleted or own is None:
            raise Unavailable(f"pod {name}", f"no agent answers; see `kubectl describe pod {name}`")
        if not pod.ready or own.term != status.term:
            raise Unavailable(f"pod {name}", f"not ready: {own.own.why}")
        if name == members.leader or status.standby_leader:
            continue
        listed = status.member(name)
        ids = [{member.id for member in sync_set.members} for sync_set in sync_sets]
        if (
            listed is None
            or listed.state != "streaming"
            or (name in synchronous and any(listed.incarnation not in s for s in ids))
        ):
            raise Unavailable(f"member {name}", f"could not take over yet: {own.own.why}")


def _restart_pending(release: Release, goal: Goal) -> None:
    """Restart PostgreSQL where a parameter needs that."""

    def find_pending(members: Members) -> tuple[Members, dict[str, Pending]]:
        _require_healthy(goal.names, members)
        request = ShowConfig(pending_restart=True)
        answers = {name: members.target.ask(name, request, AGENT_S) for name in goal.names}
        found = {name: answer.pending_restart for name, answer in answers.items()}
        return members, {name: parameters for name, parameters in found.items() if parameters}

    members, pending = release.wait_for(find_pending)
    if not pending:
        return
    for name, parameters in pending.items():
        release.steps.show(f"restarting PostgreSQL on {name} for {', '.join(sorted(parameters))}")
    restart_members(
        members.target,
        Statuses(members.statuses),
        list(pending),
        pending,
        release.timeout,
        terminate=False,
        trial=True,
    )
    for name, parameters in release.wait_for(find_pending)[1].items():
        why = f"{', '.join(sorted(parameters))} still needs a restart"
        raise Unavailable(f"member {name}", f"{why}; run `pgregent restart --pending`")
