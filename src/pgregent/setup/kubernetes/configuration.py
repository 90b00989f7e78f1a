"""Stores the dynamic configuration of the chart's values, as soon as the pods can run with it.

Some of it must come before the new pods, such as the removal of a library that their image lacks.
Other parts must come after them, such as a library that only their image has.

Keys that the values lack are removed only if the chart wrote them. The others are an operator's.
"""

import json
import re
from collections.abc import Callable, Collection, Set
from copy import deepcopy
from dataclasses import replace

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config import strict_mode
from pgregent.operations.client.dynamic_config import (
    StoredConfig,
    difference,
    read_stored,
    store_config,
)
from pgregent.operations.client.output import say
from pgregent.setup.kubernetes import cross_site, written_keys
from pgregent.setup.kubernetes.release import Members, require_no_site_failure
from pgregent.setup.kubernetes.written_keys import Config, Key, keys_of

AGENT_S = 30.0
"""Seconds to wait for an agent that validates or applies parameters."""
_SET_BY_COMMANDS = ("pause", "standby_cluster")
_NEED_CERTIFICATE = {
    "hostssl all postgres all scram-sha-256 clientcert=verify-ca",
    "hostssl replication replicator all scram-sha-256 clientcert=verify-ca",
}


def stanza_of(config: Config) -> str:
    """Return the stanza of the chart's archive_command; empty if there is none."""
    command = config.get("postgresql", {}).get("parameters", {}).get("archive_command", "")
    found = re.fullmatch(r"pgbackrest --stanza=(\S+) archive-push %p", str(command))
    return found[1] if found else ""


def with_stanza(wanted: Config, stanza: str) -> Config:
    former = stanza_of(wanted)
    config = deepcopy(wanted)
    commands = {"parameters": "archive_command", "recovery_conf": "restore_command"}
    for section, key in commands.items():
        values = config["postgresql"][section]
        values[key] = values[key].replace(f"--stanza={former} ", f"--stanza={stanza} ")
    return config


def without_certificate_login(wanted: Config, stored: Config) -> Config:
    """Keep the stored pg_hba if the wanted one would lock out the pods that send no certificate."""
    present = stored.get("postgresql", {}).get("pg_hba", [])
    lines = wanted.get("postgresql", {}).get("pg_hba", [])
    if _NEED_CERTIFICATE.intersection(lines).issubset(present):
        return wanted
    return {**wanted, "postgresql": {**wanted["postgresql"], "pg_hba": present}}


class Configuration:
    """`written` are the keys that the chart has stored so far, and `record` saves their successors.
    Methods raise Refused if an agent rejects the configuration, and Unavailable."""

    def __init__(
        self, wanted: Config, written: Set[Key], record: Callable[[Set[Key]], None]
    ) -> None:
        self.wanted = wanted
        self._written = written
        self._record = record
        self._is_begun = False
        self._awaits_new_pod = False

    def store_early(self, members: Members, outdated: Collection[str]) -> None:
        """Store what does not need all pods to be new. If the outdated pods refuse it, a later call
        lets the first new pod judge it."""
        new = _judges(members, outdated)
        if self._is_begun or (self._awaits_new_pod and not new):
            return
        stored = read_from_agents(members)
        wanted = without_certificate_login(self.wanted, stored.config) if outdated else self.wanted
        try:
            judged = replace(stored, agent=next(iter(new), stored.agent))
            self._store_fitting(wanted, judged, members)
        except Refused as refused:
            if new or not outdated:
                raise
            say(f"the old pods refuse the new settings, so a new pod will check them: {refused}")
            self._awaits_new_pod = True
        else:
            self._is_begun = True

    def store_all(self, members: Members) -> None:
        stored = read_from_agents(members)
        config = self._store(self.wanted, stored, members)
        others = keys_of(config) - keys_of(self.wanted)
        expected = (*_SET_BY_COMMANDS, *strict_mode.NEW_CLUSTER)
        if kept := sorted(".".join(key) for key in others if key[0] not in expected):
            say(
                f"the values lack {', '.join(kept)}, but the chart is not known to have set these "
                "keys, so they stay; `pgregent edit-config` can remove them"
            )

    def require_strict_choice(self, replicas: int, members: Members) -> None:
        """Raise Refused if the cluster has become too small for the strict mode that it was created
        with, and the values do not say what to do. Helm asks this before it changes anything."""
        if replicas >= strict_mode.MEMBERS_MIN or strict_mode.STRICT in self.wanted:
            return
        if strict_mode.depends_on_members(read_from_agents(members).config):
            raise Refused(
                f"replicas: with {replicas}, commits wait whenever a standby is down; set "
                "settings.synchronous_mode_strict to true to accept that, or to false to let the "
                "primary commit alone then",
                "strict_mode_undecided",
            )

    def _store_fitting(self, wanted: Config, stored: StoredConfig, members: Members) -> None:
        """Store the configuration, without the settings for sites if only new pods have a site."""
        try:
            self._store(wanted, stored, members)
        except Refused as refused:
            if refused.code not in cross_site.REFUSALS:
                raise
            self._store(wanted, stored, members, waiting=cross_site.KEYS)

    def _store(
        self, wanted: Config, stored: StoredConfig, members: Members, waiting: Collection[str] = ()
    ) -> Config:
        """Leave the `waiting` keys as they are. Return the new configuration."""
        left = {*waiting, *(name for name in _SET_BY_COMMANDS if name in stored.config)}
        wanted = {name: value for name, value in wanted.items() if name not in left}
        staying = {key for key in self._written if key[0] in left}
        config = written_keys.merged(stored.config, wanted, self._written - staying)
        if config != stored.config:
            store_config(members.target, stored, config, AGENT_S)
            both = (stored.config, config)
            ordered = (json.loads(json.dumps(one, sort_keys=True)) for one in both)
            say(difference(*ordered).rstrip("\n"))
        # Only now, because the keys of a refused change may be an operator's.
        self._written = keys_of(wanted) | staying
        self._record(self._written)
        return config


def read_from_agents(members: Members) -> StoredConfig:
    if not any(status and status.register for status in members.statuses.values()):
        require_no_site_failure(members.pods)
        said = (f"{n}: {s.own.why}" for n, s in members.statuses.items() if s)
        why = "; ".join(said) or "see `kubectl get pods`"
        raise Unavailable("cluster", f"no agent knows it yet; {why}")
    return read_stored(members.target)


def _judges(members: Members, outdated: Collection[str]) -> list[str]:
    """Return the new pods whose agents can store a configuration."""
    return [
        name
        for name, status in members.statuses.items()
        if name not in outdated and status and status.register and status.dcs.ok
    ]
