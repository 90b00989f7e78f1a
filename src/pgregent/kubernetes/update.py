"""Brings a release's members up to date after `helm install`, `upgrade` or `rollback`.

A StatefulSet's own rolling update goes by ordinal, so it may move the primary to a pod that it
replaces next. The chart turns that off (OnDelete), and this module replaces the pods instead.
"""

import json
import os
import pwd
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from pgregent.client.agent_requests import ask_agent
from pgregent.client.dynamic_config import difference, read_stored, store_config
from pgregent.client.follow import require_commits
from pgregent.client.members import find_member, require_register, state_message
from pgregent.client.output import say
from pgregent.client.restart import restart_member
from pgregent.client.switchover import switch_over
from pgregent.core.errors import Refused, Unavailable
from pgregent.kubernetes import cross_site
from pgregent.kubernetes.chart_values import ChartValues
from pgregent.kubernetes.release import Members, NoRetry, Pod, Release
from pgregent.kubernetes.rotation import change_ca, change_passwords
from pgregent.kubernetes.secret_store import SecretStore
from pgregent.kubernetes.volumes import parse_size, size_for_new_claims
from pgregent.messages.configuration import (
    ShowConfig,
)
from pgregent.messages.operations import (
    RemoveMember,
)
from pgregent.utilities.wal_names import parse_lsn

_SET_BY_COMMANDS = ("pause", "standby_cluster")
_AGENT_S = 30.0
"""Seconds to wait for an agent that validates or applies parameters."""
_ELECTION_S = 120.0
"""Seconds without a primary after which waiting is unlikely to help."""


@dataclass(frozen=True, slots=True)
class Goal:
    """The pods that the StatefulSet wants, and the revision of their template."""

    names: Sequence[str]
    revision: str


def check_user() -> None:
    """Raises Refused if the image lacks the pods' user: initdb and pgBackRest need its name."""
    try:
        pwd.getpwuid(os.getuid())
    except KeyError:
        raise Refused(
            f"image.uid: the image has no user with the ID {os.getuid()}: set image.uid and "
            "image.gid to the IDs that `docker run --rm IMAGE id postgres` shows"
        ) from None


def update_members(
    release: Release, dynamic_config: Mapping[str, Any], values: ChartValues | None
) -> None:
    """Earlier charts pass no `values`. Raises Refused if the agents reject the configuration, and
    Unavailable."""
    if values and values.job_suffix:
        release.retry(partial(_delete_earlier_jobs, release, values.job_suffix))
    store = release.retry(partial(SecretStore, release, values)) if values else None
    goal = release.retry(partial(_read_goal, release, values))
    # These come first, as they may be what keeps the cluster from running.
    if store:
        change_ca(release, store, goal.revision)
    while release.wait_for(partial(_replace_broken_pod, release, goal)):
        pass
    is_stored = release.wait_for(partial(_store_config_early, dynamic_config))
    _wait_for_leader(release, goal)
    release.wait_for(partial(_remove_surplus, goal))
    while release.wait_for(partial(_replace_next_pod, release, goal)):
        pass
    if store:
        change_passwords(release, store)
    _restart_pending(release, goal)
    if not is_stored:
        release.wait_for(partial(_store_config, dynamic_config))
    release.wait_for(partial(_require_sites, release, dynamic_config, goal))
    require_commits(release.retry(release.members).target, "the members are updated")


def _delete_earlier_jobs(release: Release, suffix: str) -> None:
    """Do what Helm does for hooks. An earlier Job must not run beside this one, and has to run
    again if its values come back."""
    for component in ("update", "grow"):
        jobs = (job["metadata"] for job in release.api.jobs(release.selector(component)))
        created = {job["name"]: job["creationTimestamp"] for job in jobs}
        own = created.get(f"{release.name}-{component}{suffix}", "")
        for name in (name for name, moment in created.items() if moment < own):
            release.api.delete_job(name)


def _read_goal(release: Release, values: ChartValues | None) -> Goal:
    found = release.api.stateful_set(release.name)
    if found is None:
        raise Unavailable("StatefulSet", "does not exist; apply the manifests again")
    if values and parse_size(size_for_new_claims(found)) != parse_size(values.size):
        why = f"its size is not {values.size}; see the Job {release.name}-grow{values.job_suffix}"
        raise Unavailable("StatefulSet", why)
    if found["status"].get("observedGeneration") != found["metadata"]["generation"]:
        raise Unavailable("StatefulSet", "its controller has not seen the change yet")
    names = [f"{release.name}-{ordinal}" for ordinal in range(found["spec"]["replicas"])]
    return Goal(names, found["status"]["updateRevision"])


def _outdated(goal: Goal, members: Members) -> list[str]:
    """Return the pods to replace, in their order: unready ones first, the leader last."""
    pods = {name: pod for name, pod in members.pods.items() if name in goal.names}
    names = [name for name, pod in pods.items() if pod.revision != goal.revision]
    return sorted(names, key=lambda name: (name == members.leader, pods[name].ready, name))


def _evict(release: Release, members: Members, name: str) -> None:
    release.api.evict(name, members.pods[name].uid)
    release.steps.show(f"replacing the pod {name}")


def _replace_broken_pod(release: Release, goal: Goal, members: Members) -> bool:
    """Replace an outdated pod in which no agent runs, and return whether there was one."""
    for name in _outdated(goal, members):
        pod = members.pods[name]
        if not pod.ready and not pod.deleted and members.statuses.get(name) is None:
            _evict(release, members, name)
            return True
    return False


def _store_config_early(wanted: Mapping[str, Any], members: Members) -> bool:
    """Store the configuration before pods are replaced. Return False if the settings for sites
    have to wait, because only the new pods have a site."""
    if all(cross_site.knows_sites(status) for status in members.statuses.values() if status):
        try:
            _store_config(wanted, members)
        except Refused as refused:
            if refused.code not in cross_site.REFUSALS:
                raise
        else:
            return True
    _store_config(wanted, members, with_sites=False)
    return False


def _store_config(wanted: Mapping[str, Any], members: Members, *, with_sites: bool = True) -> None:
    if not any(status and status["register"] for status in members.statuses.values()):
        _require_no_site_failure(members.pods)
        said = (f"{n}: {state_message(s)}" for n, s in members.statuses.items() if s)
        why = "; ".join(said) or "see `kubectl get pods`"
        raise Unavailable("cluster", f"no agent knows it yet; {why}")
    stored = read_stored(members.target)
    if not with_sites:
        wanted = cross_site.keep_site_settings(wanted, stored.config)
    config = {**wanted, **{key: v for key, v in stored.config.items() if key in _SET_BY_COMMANDS}}
    if config != stored.config:
        store_config(members.target, stored, config, _AGENT_S)
        ordered = (json.loads(json.dumps(one, sort_keys=True)) for one in (stored.config, config))
        say(difference(*ordered).rstrip("\n"))


def _require_no_site_failure(pods: Mapping[str, Pod]) -> None:
    """Raise Unavailable with the message of a pod that has no site. Kubelet lets it try again."""
    for name, pod in pods.items():
        if pod.site_failure and not pod.deleted:
            raise Unavailable(f"pod {name}", pod.site_failure)


def _require_sites(
    release: Release, wanted: Mapping[str, Any], goal: Goal, members: Members
) -> None:
    cross_site.require_in_force(wanted, goal.names, members.leader_status())
    _require_no_site_failure(release.pods("gate"))


def _wait_for_leader(release: Release, goal: Goal) -> None:
    began = time.monotonic()
    patience = min(_ELECTION_S, release.timeout / 2)
    release.wait_for(lambda found: require_leader(goal, found, time.monotonic() > began + patience))


def require_leader(goal: Goal, members: Members, overdue: bool) -> None:
    """Raise Unavailable while there is none. The disruption budget then prevents all evictions."""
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


def _remove_surplus(goal: Goal, members: Members) -> None:
    """Remove the members beyond the replicas. Raises Unavailable while one is left."""
    if stopping := sorted(members.pods.keys() - set(goal.names)):
        raise Unavailable(f"pod {stopping[0]}", "has not stopped yet")
    status = members.leader_status()
    # A member that someone runs outside of the StatefulSet has another kind of name.
    prefix = f"{members.target.scope}-"
    for member in status["members"] if status["primary"] else ():
        name: str = member["name"]
        if name in goal.names or not name.removeprefix(prefix).isdecimal():
            continue
        if name not in status["removing"]:
            try:
                request = RemoveMember(name=name, beat=member["beat"])
                ask_agent(members.target, members.leader, request)
            except Refused as refused:
                raise Unavailable(f"member {name}", f"cannot be removed yet: {refused}") from None
        raise Unavailable(f"member {name}", "is being removed")


def _replace_next_pod(release: Release, goal: Goal, members: Members) -> bool:
    """Take one step, and return False if all pods are current and healthy. Raises Unavailable
    while it has to wait."""
    name = next(iter(_outdated(goal, members)), "")
    if name and members.pods[name].deleted:
        raise Unavailable(f"pod {name}", "has not stopped yet")
    _require_healthy([n for n in goal.names if n != name or n == members.leader], members)
    if not name:
        return False
    status = members.leader_status()
    if status["paused"]:
        raise Unavailable("cluster", "is paused; run `pgregent resume` to let the update continue")
    if name != members.leader or len(goal.names) == 1:
        _evict(release, members, name)
        return True
    try:
        switch_over(members.target, status, "", "switched over")
    except Refused as refused:
        raise Unavailable("switchover", str(refused)) from None
    except Unavailable as failed:
        # No second attempt: each may stop writes.
        raise NoRetry(failed.port, f"{failed.reason}; the pod {name} is still outdated") from None
    return True


def _require_healthy(names: Sequence[str], members: Members) -> None:
    """Raise Unavailable unless these members are ready, and each standby could take over."""
    status = members.leader_status()
    sync_sets = require_register(status)["rules"]
    standbys = [name for name in members.pods if name != members.leader]
    synchronous = cross_site.expected_synchronous(status, standbys)
    _require_no_site_failure({name: pod for name, pod in members.pods.items() if name in names})
    for name in names:
        pod = members.pods.get(name)
        own = members.statuses.get(name)
        if pod is None or pod.deleted or own is None:
            raise Unavailable(f"pod {name}", f"no agent answers; see `kubectl describe pod {name}`")
        if not pod.ready or own["term"] != status["term"]:
            raise Unavailable(f"pod {name}", f"not ready: {state_message(own)}")
        if name == members.leader or status["standby_leader"]:
            continue
        listed = find_member(status, name)
        ids = [{member["id"] for member in sync_set["members"]} for sync_set in sync_sets]
        if listed.get("state") != "streaming" or (
            name in synchronous and any(listed["incarnation"] not in s for s in ids)
        ):
            raise Unavailable(f"member {name}", f"could not take over yet: {state_message(own)}")


def _restart_pending(release: Release, goal: Goal) -> None:
    """Restart PostgreSQL where a parameter needs that. The standbys get a second turn, since they
    can lower max_connections and similar limits only after the primary."""

    def pending(name: str, members: Members) -> tuple[Members, list[str]]:
        _require_healthy(goal.names, members)
        answer = ask_agent(members.target, name, ShowConfig(pending_restart=True), _AGENT_S)
        return members, sorted(answer.pending_restart or ())

    leader = release.wait_for(lambda members: members.leader_status()["name"])
    standbys = [name for name in goal.names if name != leader]
    for name in (*standbys, leader, *standbys):
        members, parameters = release.wait_for(partial(pending, name))
        if parameters:
            release.steps.show(f"restarting PostgreSQL on {name} for {', '.join(parameters)}")
            restart_member(members.target, name, members.statuses[name], release.timeout)
            if name == leader:
                _wait_for_replay(release, standbys)
    for name in goal.names:
        if parameters := release.wait_for(partial(pending, name))[1]:
            why = f"{', '.join(parameters)} still needs a restart; run `pgregent restart --pending`"
            raise Unavailable(f"member {name}", why)


def _wait_for_replay(release: Release, standbys: Sequence[str]) -> None:
    """Wait until the standbys have replayed the primary's start, which carries its new limits."""
    ends: dict[str, int] = {}

    def check(members: Members) -> None:
        status = members.leader_status()
        for name in standbys:
            member = find_member(status, name)
            if not member or member["replay_lag"] is None or member["replay_lsn"] is None:
                raise Unavailable(f"member {name}", "is not streaming")
            replayed = parse_lsn(member["replay_lsn"])
            if replayed < ends.setdefault(name, replayed + member["replay_lag"]):
                raise Unavailable(f"member {name}", "has not replayed the primary's start yet")

    release.wait_for(check)
