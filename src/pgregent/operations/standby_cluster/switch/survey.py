"""Asks the agents of both sites, and changes neither site's role or configuration."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.request import Request
from pgregent.core.errors import Unavailable
from pgregent.operations.client.dynamic_config import StoredConfig, read_stored
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.standby_cluster.switch.decisions.situation import Site, Situation
from pgregent.operations.standby_cluster.switch.messages import LookAround, ReportProgress
from pgregent.operations.standby_cluster.upstream_agents import NoAgents, find_upstream_agents

ANSWER_S = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """A site, with what it takes to change its configuration if that is still the same."""

    target: Target
    statuses: Statuses
    stored: StoredConfig
    site: Site


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    new: Reading
    old: Reading | None
    situation: Situation


class Sites:
    """`named` is the value of `--upstream`. The methods raise Refused and Unavailable."""

    def __init__(self, target: Target, named: str | None) -> None:
        self._target = target
        self._named = named
        self._upstream: Target | NoAgents = NoAgents("")

    def survey_for_switch(self) -> Survey:
        """Read the old site first. A write there then fails if a cancellation has changed it since
        the new site's record was read."""
        if isinstance(self._upstream, NoAgents):
            self._find_upstream(_read(self._target))
        old, why = self._read_upstream()
        new = _read(self._target)
        situation = Situation(new=new.site, old=old.site if old else None, why_no_old=why)
        survey = Survey(new=new, old=old, situation=situation)
        return _with_progress(survey) if new.site.has_upstream else survey

    def survey_for_cancelling(self) -> Survey:
        """Read the old site last, so that it shows all that happened before the cancellation."""
        new = _read(self._target)
        if isinstance(self._upstream, NoAgents):
            self._find_upstream(new)
        old, why = self._read_upstream()
        situation = Situation(new=new.site, old=old.site if old else None, why_no_old=why)
        return Survey(new=new, old=old, situation=situation)

    def _find_upstream(self, new: Reading) -> None:
        record = new.site.record
        if record is None:
            section = new.site.section
        elif record.has_upstream_agents:
            section = {"host": record.host, "port": record.port}
        else:
            return  # The upstream has no agents, or this cluster is the old site.
        if section:
            self._upstream = find_upstream_agents(self._target, new.statuses, section, self._named)

    def _read_upstream(self) -> tuple[Reading | None, str]:
        if isinstance(self._upstream, NoAgents):
            return None, f"{self._upstream.why}; start them, or name that site with --upstream"
        try:
            return _read(self._upstream), ""
        except Unavailable as error:
            return None, f"waiting for the first site: {error}"


def _read(target: Target) -> Reading:
    statuses = poll_agents_or_fail(target)
    if (register := statuses.register) is None:
        raise Unavailable(f"cluster {target.scope}", str(statuses.judged.why))
    stored = read_stored(target, statuses)
    site = Site(
        config=stored.config, register=register, status=statuses.judged, by_node=statuses.by_node
    )
    return Reading(target=target, statuses=statuses, stored=stored, site=site)


def _with_progress(survey: Survey) -> Survey:
    """Add the members' positions. The copies of logical slots advance on the way, so that little
    is left to do once the writes have stopped."""
    situation = survey.situation
    new = survey.new
    originals = None
    if (old := survey.old) is not None:
        names = {old.site.leader, old.site.last_primary}
        theirs = replace(old.site, progress=ask_each(old, ReportProgress(), names)[0])
        situation = replace(situation, old=theirs)
        originals = theirs.logical_slots
    elif (record := new.site.record) is not None and not record.has_upstream_agents:
        look = LookAround(host=record.host, port=record.port)
        for seen in ask_each(new, look, [new.site.leader])[0].values():
            situation = replace(situation, servers=seen.servers)
    progress, _ = ask_each(new, ReportProgress(originals=originals or {}))
    return replace(survey, situation=replace(situation, new=replace(new.site, progress=progress)))


def ask_each[A](
    reading: Reading, request: Request[A], names: Iterable[str] | None = None
) -> tuple[dict[str, A], dict[str, str]]:
    """Ask these members, or all, as far as their agents run. Return the answers, and why the others
    gave none."""
    by_node = reading.statuses.by_node
    asked = [name for name in (by_node if names is None else names) if by_node.get(name)]
    results = reading.target.ask_all(asked, request, ANSWER_S)
    return results.answers, {name: str(error) for name, error in results.failures.items()}
