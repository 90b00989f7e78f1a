"""Collects the parts of a report from the agents, the DCS and this host, all at the same time.

Every step has a time limit, and no failure ends the collection: it is noted as something missing.
"""

import asyncio
import os
import sqlite3
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from pgregent.common.client.client import Client
from pgregent.common.client.replies import Declined
from pgregent.common.client.statuses import STATUS_PATH, Statuses, with_checked_dcs
from pgregent.common.messages.events import EVENTS_PATH, parse_events
from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.report import FindSecrets, MemberPart, ReadClock, ReadMember
from pgregent.common.messages.request import Request
from pgregent.common.messages.status import Status, read_status
from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.api_urls import api_address
from pgregent.common.utilities.json_objects import parse_object
from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.open_dcs import keys
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.masking import map_texts
from pgregent.member.config.schema import AgentConfig
from pgregent.member.health.findings import Finding
from pgregent.member.stalls.decisions.record import Summary
from pgregent.operations.client.events import fetch_stalls
from pgregent.operations.client.target import known_agents, opened_dcs
from pgregent.operations.doctor.dcs_health import DcsHealth
from pgregent.operations.doctor.examine import examine
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.report.endpoints import READ_S
from pgregent.operations.report.logs import EVENT, event_entry
from pgregent.operations.report.member import Member, all_secrets, read_member
from pgregent.operations.report.place import Place, is_dcs_file_missing

ANSWER_S = 3.0
STATUS_S = 4.0
MEMBER_S = READ_S + 12.0
"""Seconds for an agent to read and send some megabytes."""
DCS_S = 10.0
DOCTOR_S = 55.0
"""More seconds than `doctor` waits for the statuses, the facts and the probes together."""
_CLOCK_READINGS = 3
_PIECE = 600
_BATCH = 100 * _PIECE
"""The characters in a string and in a request. Even if escaped, both fit an agent's limits."""
_OVERLAP = 4000
"""The characters that two batches share, so that one has all of a secret at their border."""
_NO_KEY = "the configuration lacks the cluster's key; use a member's file"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClockOffset:
    """The seconds by which a member's clock is ahead of this host's, give or take `error`."""

    ahead: float
    error: float


@dataclass(slots=True, kw_only=True)
class Collected:
    """All that a report has. It may still contain secrets."""

    scope: str
    taken_at: float
    asked: ReadMember
    statuses: Statuses = field(default_factory=lambda: Statuses({}))
    parts: dict[str, MemberPart] = field(default_factory=dict[str, MemberPart])
    clocks: dict[str, ClockOffset] = field(default_factory=dict[str, ClockOffset])
    stalls: Mapping[str, Summary] | None = None
    doctor: tuple[list[Finding], Cluster | None] | None = None
    register: dict[str, Any] | None = None
    """As the DCS has it."""
    dynamic_configuration: dict[str, Any] | None = None
    """As the DCS has it, with its secrets."""
    dcs: DcsFacts | None = None
    outputs: Mapping[str, str] = frozendict()
    """What commands print, by file name."""
    secrets: set[str] = field(default_factory=set[str])
    missing: list[str] = field(default_factory=list[str])

    @property
    def names(self) -> list[str]:
        """The names of all members that are known to exist."""
        listed = self.statuses.members
        return sorted({*self.statuses.by_node, *self.parts, *(one.name for one in listed)})


Render = Callable[[Collected], Mapping[str, str]]


async def collect(
    place: Place, asked: ReadMember, render: Render, progress: Callable[[str], None]
) -> Collected:
    """Return whatever can be had. `render` makes the outputs from the rest. `progress` gets a line
    whenever a step ends."""
    return await _Collector(place, asked, progress).run(render)


class _Collector:
    def __init__(self, place: Place, asked: ReadMember, progress: Callable[[str], None]) -> None:
        self._place = place
        self._target = place.target
        self._progress = progress
        self._agents = dict(place.target.agents)
        self._local: dict[str, Member] = {}
        """The members whose state directories are on this host."""
        self._silent: dict[str, str] = {}
        """Why these members' agents have given no status."""
        self._serving: set[str] = set()
        """The members whose agents have answered any request for a report."""
        self._found = Collected(
            scope=place.target.scope,
            taken_at=time.time(),
            asked=asked,
            secrets=set(place.secrets),
            missing=list(place.missing),
        )

    async def run(self, render: Render) -> Collected:
        await asyncio.gather(self._read_dcs(), self._read_members())
        await self._ask_for_dynamic_configuration()
        self._found.outputs = render(self._found)
        await self._learn_members_secrets()
        return self._found

    async def _attempt[T](self, what: str, work: Awaitable[T], limit: float) -> T | None:
        """Return the result of `work`, or note why `what` is missing."""
        try:
            async with asyncio.timeout(time_limit(limit)):
                return await work
        except Exception as error:
            # A broken cluster may send anything, and the report is still wanted.
            self._found.missing.append(f"{what}: {_explain_error(error, limit)}")
        return None

    async def _read_members(self) -> None:
        found = self._found
        await asyncio.gather(*map(self._look_on_this_host, self._place.members.values()))
        statuses = await self._read_statuses(list(self._agents))
        if others := known_agents(statuses).keys() - self._agents.keys():
            self._agents |= {name: known_agents(statuses)[name] for name in others}
            further = await self._read_statuses(sorted(others))
            statuses = Statuses({**statuses.by_node, **further.by_node})
        found.statuses = statuses
        answering = [name for name, status in statuses.by_node.items() if status]
        self._progress(f"{len(answering)} of {len(self._agents)} agents answer")
        # The clocks come first, because other work would delay their answers.
        await asyncio.gather(*map(self._compare_clock, answering))
        names = {*found.names, *self._place.members}
        await asyncio.gather(
            self._forecast(),
            self._read_stalls(answering),
            self._examine(),
            *map(self._read_member, names),
        )

    async def _read_statuses(self, names: Sequence[str]) -> Statuses:
        statuses = await asyncio.gather(*map(self._read_status, names))
        return Statuses(dict(zip(names, statuses, strict=True)))

    async def _read_status(self, name: str) -> Status | None:
        """Unlike other commands, wait for an agent on a busy host, and keep a failure's reason."""
        try:
            status = await self._get(name, STATUS_PATH, STATUS_S)
            if status.get("name") != name:
                raise Refused(f"the agent there is that of {status.get('name')}")
            return read_status(status)
        except Exception as error:
            self._silent[name] = _explain_error(error, STATUS_S)
            return None

    async def _look_on_this_host(self, member: Member) -> None:
        """Learn the secrets and the other agents' addresses from the member's state directory."""
        what = f"{member.name}: its files on this host"
        reading = start_thread(partial(_read_state_dir, member), "report")
        if (saved := await self._attempt(what, reading, READ_S)) is None:
            return
        secrets, urls = saved
        self._local[member.name] = member
        self._found.secrets |= secrets
        addresses = {name: at for name, url in urls.items() if (at := api_address(url))}
        self._agents = addresses | self._agents

    async def _forecast(self) -> None:
        found = self._found
        found.statuses = await with_checked_dcs(found.statuses, self._agents, self._target.tls)

    async def _read_stalls(self, names: Iterable[str]) -> None:
        asking = fetch_stalls({name: self._agents[name] for name in names}, self._target.tls)
        self._found.stalls = await self._attempt("the stalls in history.txt", asking, ANSWER_S)

    async def _examine(self) -> None:
        if self._found.statuses.best is not None:
            self._found.doctor = await self._attempt("doctor", self._run_doctor(), DOCTOR_S)
            self._progress("doctor has ended")

    async def _run_doctor(self) -> tuple[list[Finding], Cluster | None]:
        return await examine(self._agents, self._target.key(), self._target.tls)

    async def _compare_clock(self, name: str) -> None:
        """Measure the member's clock. A failure is left for the request for its part to note."""
        readings: list[ClockOffset] = []
        try:
            async with asyncio.timeout(time_limit(ANSWER_S)):
                for _ in range(_CLOCK_READINGS):
                    sent = time.time()
                    now = (await self._ask(name, ReadClock())).now
                    half = (time.time() - sent) / 2
                    readings.append(ClockOffset(ahead=now - sent - half, error=half))
        except Exception:
            return
        self._found.clocks[name] = min(readings, key=lambda reading: reading.error)

    async def _read_member(self, name: str) -> None:
        """Ask the agent; else read this host's files; else take the agent's recent events."""
        found = self._found
        what = f"{name}: its configuration, state and logs"
        answers = found.statuses.by_node.get(name) is not None
        local = self._local.get(name)
        part = None
        if answers:
            from_agent = f"{name}: its agent's part (read on this host instead)" if local else what
            part = await self._attempt(from_agent, self._ask(name, found.asked), MEMBER_S)
        else:
            address = "{}:{}".format(*self._agents[name]) if name in self._agents else "any address"
            lacking = "its status" if local else "its status, configuration, state and logs"
            why = f" ({self._silent[name]})" if name in self._silent else ""
            found.missing.append(f"{name}: {lacking}: its agent does not answer at {address}{why}")
        if part is None and local:
            reading = start_thread(partial(read_member, local, found.asked), "report")
            part = await self._attempt(what, reading, READ_S)
        elif configured := self._place.members.get(name):
            found.missing += [f"{name}: {text}" for text in configured.missing]
        if part is None and answers:
            part = await self._attempt(f"{name}: its events", self._recent_events(name), ANSWER_S)
        if part is not None:
            found.parts[name] = replace(part, name=name)
            found.missing += [f"{name}: {text}" for text in part.missing]
        self._progress(f"{name}: {len(part.entries)} entries" if part else f"{name}: no logs")

    async def _recent_events(self, name: str) -> MemberPart:
        events = parse_events(name, await self._get(name, EVENTS_PATH))
        entries = [event_entry(one) for one in events if one["ts"] >= self._found.asked.since]
        return MemberPart(name=name, entries=entries, missing=["all but its last 100 events"])

    async def _ask_for_dynamic_configuration(self) -> None:
        """Ask Patroni's route for the dynamic configuration if no other source has given it."""
        found = self._found
        known = (
            found.dynamic_configuration,
            *(p.dynamic_configuration for p in found.parts.values()),
        )
        if (name := found.statuses.best_name) and all(one is None for one in known):
            what = f"{name}: its dynamic configuration"
            asking = self._get(name, "/config")
            found.dynamic_configuration = await self._attempt(what, asking, ANSWER_S)

    async def _learn_members_secrets(self) -> None:
        """Have each agent find its secrets in what the others have passed on about it."""
        text = _shared_text(self._found)

        async def ask(name: str) -> None:
            what = f"{name}: the search for its secrets in the statuses, the events and doctor.txt"
            await self._attempt(what, self._find_secrets(name, text), MEMBER_S)

        await asyncio.gather(*map(ask, self._serving))

    async def _find_secrets(self, name: str, text: str) -> None:
        for start in range(0, len(text), _BATCH - _OVERLAP):
            batch = text[start : start + _BATCH]
            pieces = [batch[at : at + _PIECE] for at in range(0, len(batch), _PIECE)]
            answer = await self._ask(name, FindSecrets(pieces=pieces))
            self._found.secrets.update(batch[span.start : span.end] for span in answer.spans)

    async def _ask[T](self, name: str, asked: Request[T]) -> T:
        if not self._target.has_secret:
            raise Refused(_NO_KEY)
        client = Client(self._target.key(), self._target.tls)
        answer = await client.ask(name, self._agents[name], asked, MEMBER_S)
        self._serving.add(name)
        return answer

    async def _get(self, name: str, path: str, limit: float = ANSWER_S) -> dict[str, Any]:
        return await Client(tls=self._target.tls).get(name, self._agents[name], path, limit)

    async def _read_dcs(self) -> None:
        if (config := self._place.dcs) is None:
            self._found.missing.append("the DCS's keys: no valid configuration names the DCS")
            return
        if is_dcs_file_missing(config):
            self._found.missing.append("the DCS's keys: the file of local.path does not exist")
            return
        _, self._found.dcs = await asyncio.gather(
            self._attempt("the DCS's keys", self._read_keys(config), DCS_S),
            self._attempt("the DCS's servers", _ask_servers(config), DCS_S),
        )
        self._progress("read the DCS" if self._found.register else "no register from the DCS")

    async def _read_keys(self, config: AgentConfig) -> None:
        register = keys(config).register
        dynamic = f"{config.dcs_path}/config"
        async with opened_dcs(config) as dcs:
            values = {**await dcs.read(register), **await dcs.read(dynamic)}
        documents: dict[str, dict[str, Any]] = {}
        for key in (register, dynamic):
            if key not in values:
                self._found.missing.append(f"the DCS key {key}: it does not exist")
            elif (document := parse_object(values[key].value)) is None:
                self._found.missing.append(f"the DCS key {key}: it is not a JSON object")
            else:
                documents[key] = document
        self._found.register = documents.get(register)
        self._found.dynamic_configuration = documents.get(dynamic)


def _shared_text(found: Collected) -> str:
    """Return the texts in which members quote each other, each once. The agents' logs are too long
    to send to every member; a secret that is found here is removed from them too."""
    entries = (entry for part in found.parts.values() for entry in part.entries)
    events = [entry.text for entry in entries if entry.kind == EVENT]
    documents = [part.documents for part in found.parts.values()]
    texts: list[str] = []

    def keep(text: str) -> str:
        texts.append(text)
        return text

    shared = (found.outputs, write_answer(found.statuses.by_node), found.register, found.missing)
    map_texts(keep, (*shared, documents, events))
    return "\n".join(dict.fromkeys(texts))


def _explain_error(error: Exception, limit: float) -> str:
    match error:
        case TimeoutError():
            return f"no answer within {time_limit(limit):g} s"
        case Declined() | Unavailable():
            return error.reason
        case Refused() | OSError():
            return str(error) or type(error).__name__
        case _:
            return f"unexpected error: {error!r}"


def _read_state_dir(member: Member) -> tuple[frozenset[str], Mapping[str, str]] | None:
    """Return the member's secrets and its peers' URLs; None if it is on another host. Blocks.
    Raises OSError if this user may not read the directory."""
    try:
        os.listdir(member.state_dir)
    except FileNotFoundError:
        return None
    try:
        urls = StateFile(member.state_dir).load(member.name).api_urls
    except Refused as error:
        if error.code == "name_mismatch":  # All members may use the same path.
            return None
        urls = dict[str, str]()
    return all_secrets(member), urls


async def _ask_servers(config: AgentConfig) -> DcsFacts:
    if config.local is not None:
        return DcsFacts("local", (DcsServer(name="SQLite", version=sqlite3.sqlite_version),))
    return await DcsHealth(config).ask()
