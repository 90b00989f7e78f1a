"""The dynamic configuration: stored in the DCS, with a copy on each member's disk.

The first member that finds none in the DCS stores its own bootstrap.dcs; after that, the section
has no effect. If the DCS loses the configuration, it is restored from the copy. An invalid
configuration is neither stored nor copied, so the copy is the last valid one. An agent ignores and
preserves keys from a newer release, but does not add unknown keys.
"""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, cast

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import NO_PAUSES, ReportedElsewhere, Work, WorkPlan
from pgregent.common.ports.dcs import CasDone, CasResult, Dcs
from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.log import log_config_warnings
from pgregent.member.config.bounded_json import parse_json
from pgregent.member.config.dynamic import Dcs as Dynamic
from pgregent.member.config.dynamic import compact, document
from pgregent.member.config.dynamic_size import BYTES_MAX, why_too_large
from pgregent.member.config.load import (
    LoadedDynamic,
    parse_dynamic,
    parse_patroni_dynamic,
    parse_stored,
)
from pgregent.member.config.parse_thread import run_in_parse_thread
from pgregent.member.config.redact import HIDDEN
from pgregent.member.config.sections.slots import SLOTS_KEYS
from pgregent.member.config.sections.standby_cluster import has_port

log = logging.getLogger("pgregent")

COPY_FILE = "dynamic.json"
STANDBY_CLUSTER = "standby_cluster"
READ_AGAIN_S = 0.5
APPLY_S = 900.0
"""Seconds after which applying a change counts as hanging."""
CAS_ATTEMPTS = 3
"""More than one, because in ZooKeeper the first write to a key that Patroni created conflicts."""


Check = Callable[[Dynamic], Awaitable[None]]
"""Raises Refused for a configuration that the schema allows, but this member could not run with."""
OnStored = Callable[[Mapping[str, object], Mapping[str, object], int], None]
"""Gets the configuration before and after a change in the DCS, and the new one's version."""


async def _do_nothing(*_: object) -> None:
    pass


def _report_nothing(*_: object) -> None:
    pass


class DynamicConfig:
    """The current dynamic configuration. `check` validates a new one before it is stored.
    `why_unsuitable` says why the cluster's members would not do what a new one asks for, and
    `on_saved` is called after `document` has changed. Only a running agent needs those two, and
    `on_stored`. `bytes_max` is the size that this DCS can store."""

    def __init__(
        self,
        dcs: Dcs,
        key: str,
        state_dir: Path,
        bootstrap: Dynamic,
        check: Check = _do_nothing,
        *,
        bytes_max: int = BYTES_MAX,
        why_unsuitable: Callable[[Dynamic], str] = lambda _: "",
        on_saved: Callable[[], Awaitable[None]] = _do_nothing,
        on_stored: OnStored = _report_nothing,
    ) -> None:
        self._on_stored = on_stored
        self._reported: str | None = None
        """The configuration from which the next change is reported."""
        self._dcs = dcs
        self._bytes_max = bytes_max
        self._check = check
        self._why_unsuitable = why_unsuitable
        self._on_saved = on_saved
        self._key = key
        self._copy = state_dir / COPY_FILE
        self._text = document(bootstrap)
        self._copy_lock = asyncio.Lock()
        self._copy_is_outdated = asyncio.Event()
        self.current = bootstrap

    def for_running_agent(
        self,
        check: Check,
        *,
        why_unsuitable: Callable[[Dynamic], str],
        on_saved: Callable[[], Awaitable[None]],
        on_stored: OnStored = _report_nothing,
    ) -> DynamicConfig:
        """Return the one that continues from what this one has loaded at the agent's start."""
        made = DynamicConfig(
            self._dcs,
            self._key,
            self._copy.parent,
            self.current,
            check,
            bytes_max=self._bytes_max,
            why_unsuitable=why_unsuitable,
            on_saved=on_saved,
            on_stored=on_stored,
        )
        made._reported = self._reported
        made._text = self._text
        made._copy_is_outdated = self._copy_is_outdated
        return made

    @property
    def document(self) -> dict[str, Any]:
        """The last valid configuration, as JSON."""
        return json.loads(self._text)

    async def read(self) -> tuple[dict[str, Any], int]:
        """Return the configuration in the DCS and its version. Raises Unavailable."""
        before, version = await self._read()
        if not version:
            raise Unavailable("dcs", f"{self._key} does not exist yet")
        if not isinstance(before, dict):
            raise Unavailable(
                "dcs", f"{self._key} is not a JSON object; replace it with PUT /config"
            )
        return cast(dict[str, Any], before), version

    async def _read(self) -> tuple[object, int]:
        """Return the value in the DCS (None if it is not JSON) and its version (0 if the key does
        not exist). Raises Unavailable."""
        entry = (await self._dcs.read(self._key)).get(self._key)
        if entry is None:
            return None, 0
        try:
            return await run_in_parse_thread(parse_json, entry.value), entry.version
        except ValueError:
            return None, entry.version

    async def patch(self, changes: Mapping[str, Any]) -> CasResult:
        """Apply `changes` to the configuration in the DCS as a JSON Merge Patch: null removes a
        key. Raises Refused for an invalid result, and Unavailable; nothing is changed then."""
        before, version = await self.read()
        after = merge_patch(before, changes)
        return CasDone(version) if after == before else await self.exchange(version, after)

    async def patch_with_retry(self, changes: Mapping[str, Any]) -> None:
        """Like `patch`, but retry after concurrent changes. Raises Refused, Unavailable."""
        for _ in range(CAS_ATTEMPTS):
            if isinstance(await self.patch(changes), CasDone):
                return
        raise Unavailable(
            "dcs", f"could not update {self._key} because of concurrent changes; try again"
        )

    async def preview(self, changes: Mapping[str, Any]) -> LoadedDynamic:
        """Return the configuration that `patch` would store, without storing it. It is parsed as
        Patroni's, which may have ignored keys. Raises the errors of `patch`."""
        before, _ = await self.read()
        text = compact(merge_patch(before, changes))
        where = f"the DCS key {self._key}"
        self._require_room(text, where, before)
        loaded = await run_in_parse_thread(parse_patroni_dynamic, text, where)
        await self._check(loaded.dcs)
        return loaded

    async def exchange(self, version: int, document: Mapping[str, Any]) -> CasResult:
        """Store `document` if the DCS still holds that version. Raises the errors of `patch`."""
        text = await self._serialize(document)
        result = await self._dcs.cas(self._key, version, text.encode())
        if isinstance(result, CasDone):
            await self._save_copy(text)
        return result

    async def replace(self, document: Mapping[str, Any]) -> None:
        """Store `document` unconditionally. Raises Refused like `patch`, and Unavailable if it is
        unknown whether the document was stored."""
        text = await self._serialize(document)
        await self._dcs.put(self._key, text.encode())
        await self._save_copy(text)

    async def _serialize(self, document: Mapping[str, Any]) -> str:
        """Validate and serialize the document for the DCS. Raises the errors of `validate`."""
        stored, _ = await self._read()
        before = cast(dict[str, Any], stored) if isinstance(stored, dict) else {}
        if before.get(STANDBY_CLUSTER) and not document.get(STANDBY_CLUSTER):
            # Removing the section promotes the cluster, as in Patroni; see ends_standby_cluster.
            document = {**document, STANDBY_CLUSTER: {}}
        host = _upstream_host(document)
        if host != _upstream_host(before) and has_port(host):
            raise Refused(
                f"the new configuration: standby_cluster.host: found {host}, expected hosts "
                "without ports; give those in standby_cluster.port"
            )
        await self.validate(document)
        return compact(document)

    async def validate(self, document: Mapping[str, Any]) -> Dynamic:
        """Parse the document. Raises Refused if it is invalid, and Unavailable."""
        stored, _ = await self._read()
        text = compact(document)
        self._require_room(text, "the new configuration", stored)
        if HIDDEN in text:
            raise Refused(
                f"the new configuration: {_masked_key(document)}: {HIDDEN} stands for a value that "
                "was read without credentials; read the configuration again with them, or give "
                "the real value"
            )
        parsed = await run_in_parse_thread(parse_dynamic, text, "the new configuration", stored)
        if why := self._why_unsuitable(parsed.dcs):
            raise Refused(why)
        await self._check(parsed.dcs)
        return parsed.dcs

    def _require_room(self, text: str, where: str, stored: object = None) -> None:
        """Raise Refused if `text` exceeds the limit. If the `stored` one does too, the DCS decides,
        so that such a cluster can still be paused and changed."""
        expected = why_too_large(text, self._bytes_max)
        before = cast(dict[str, Any], stored) if isinstance(stored, dict) else {}
        if expected and not why_too_large(compact(before), self._bytes_max):
            raise Refused(f"{where}: expected {expected}")

    async def load(self, on_warning: Callable[[str], None], spare: Path | None = None) -> Dynamic:
        """Load the configuration from the DCS, or from the local copy if the DCS is unreachable or
        its configuration is invalid. Without a copy, use `bootstrap.dcs` in the first case, and
        raise Refused in the second. The file `spare` stands in for a missing or damaged copy."""
        copy = _read_copy(self._copy, spare)
        text, where = copy or (self._text, "bootstrap.dcs")
        try:
            stored, _ = await self._read_or_create(text, where)
            loaded = await run_in_parse_thread(parse_stored, stored, f"the DCS key {self._key}")
            text = stored
        except Unavailable as error:
            log.info("DCS unreachable, using the dynamic configuration from %s: %s", where, error)
            loaded = await run_in_parse_thread(parse_stored, text, where)
        except Refused as error:
            if copy is None:
                raise
            loaded = await run_in_parse_thread(parse_stored, text, where)
            log.error(
                "invalid dynamic configuration in the DCS, using %s instead: %s", where, error
            )
        if json.loads(text) != self.document:
            for warning in loaded.warnings:
                (log.info if warning in loaded.harmless else on_warning)(warning)
        self.current = loaded.dcs
        self._reported = self._reported or (copy[0] if copy else text)
        await self._save_copy(text)
        return loaded.dcs

    def start(self, runner: Runner, on_change: Check, *, is_dcs_down: Callable[[], bool]) -> None:
        """Call `on_change` with each changed configuration, and store the last one again if the DCS
        has lost it. The owner of `on_change` reports its errors."""
        name = "the dynamic configuration"
        reading = runner.add(
            WorkPlan(name=f"reading {name}", backoff=NO_PAUSES, is_excused=is_dcs_down)
        )
        applying = runner.add(
            WorkPlan(name=f"applying {name}", time_limit=APPLY_S, is_retried=False)
        )
        runner.keep_running(f"watching {name}", partial(self._watch, on_change, reading, applying))
        saving = WorkPlan(name=f"saving the local copy of {name}")
        runner.repeat(saving, self._save_outdated_copy, self._copy_is_outdated.wait)

    async def _watch(self, on_change: Check, reading: Work, applying: Work) -> None:
        last_seen = self._text
        async for _ in self._dcs.watch(self._key):
            text, version = await self._read_with_retry(reading)
            await self._report(text, version)
            if text != last_seen:
                last_seen = text
                await applying.run(partial(self._apply, text, on_change))

    async def _report(self, text: str, version: int) -> None:
        """Report a change, also one that was made while this agent was not running."""
        if text == self._reported:
            return
        before = await run_in_parse_thread(_as_object, self._reported or "")
        if (after := await run_in_parse_thread(_as_object, text)) is not None:
            self._reported = text
            if before is not None:
                self._on_stored(before, after, version)

    async def _apply(self, text: str, on_change: Check) -> None:
        """Apply and save a configuration. Raises Refused if it is invalid, ReportedElsewhere."""
        loaded = await run_in_parse_thread(parse_stored, text, f"the DCS key {self._key}")
        try:
            await on_change(loaded.dcs)
        except (Refused, Unavailable) as error:
            log.error("could not apply the changed dynamic configuration: %s", error)
            raise ReportedElsewhere(error) from error
        log_config_warnings(loaded.warnings, loaded.harmless)
        self.current = loaded.dcs
        await self._save_copy(text)

    async def _read_with_retry(self, reading: Work) -> tuple[str, int]:
        """Read the configuration until that succeeds, since a watch reports a change only once."""
        found: list[tuple[str, int]] = []

        async def read() -> None:
            found.append(await self._read_or_create(self._text, str(self._copy)))

        while True:
            await reading.run(read)
            if found:
                return found[0]
            await asyncio.sleep(READ_AGAIN_S)

    async def _read_or_create(self, ours: str, where: str) -> tuple[str, int]:
        """Return the text in the DCS, and its version. If there is none, first store `ours`, read
        from `where`."""
        found = (await self._dcs.read(self._key)).get(self._key)
        if found is None:
            await run_in_parse_thread(parse_stored, ours, where)
            self._require_room(ours, where)
            if isinstance(await self._dcs.cas(self._key, 0, ours.encode()), CasDone):
                log.info(
                    "the DCS had no dynamic configuration: stored the one from %s; `pgregent "
                    "edit-config` changes it",
                    where,
                )
            found = (await self._dcs.read(self._key)).get(self._key)
        if found is None:
            raise Unavailable("dcs", f"could not store {self._key}")
        return found.value.decode("utf-8", "replace"), found.version

    async def _save_copy(self, text: str) -> None:
        self._text = text
        async with self._copy_lock:
            try:
                await asyncio.to_thread(write_file, self._copy, text)
                self._copy_is_outdated.clear()
            except Refused as error:
                self._copy_is_outdated.set()
                log.warning("could not save the local copy of the dynamic configuration: %s", error)
            await self._on_saved()

    async def _save_outdated_copy(self) -> None:
        """Write the local copy of the configuration if it is outdated. Raises Refused."""
        async with self._copy_lock:
            if self._copy_is_outdated.is_set():
                await asyncio.to_thread(write_file, self._copy, self._text)
                self._copy_is_outdated.clear()


def _as_object(text: str) -> dict[str, object] | None:
    with suppress(ValueError):
        if isinstance(found := parse_json(text.encode()), dict):
            return cast(dict[str, object], found)
    return None


def _masked_key(document: Mapping[str, Any]) -> str:
    """Return the dotted name of the first key that has HIDDEN in its name or its value."""
    key, value = next(item for item in document.items() if HIDDEN in json.dumps(item))
    if HIDDEN in key or not isinstance(value, dict):
        return key
    return f"{key}.{_masked_key(cast(dict[str, Any], value))}"


def _read_copy(*paths: Path | None) -> tuple[str, str] | None:
    """Return the text and the name of the first file that has a JSON object, or else of the first
    that exists, which then fails to parse."""
    damaged = None
    for path in filter(None, paths):
        try:
            text = path.read_text("utf-8", "replace")
        except FileNotFoundError:
            continue
        except OSError as error:
            log.warning("could not read file %s: %s", path, error.strerror)
            text = ""
        with suppress(ValueError):
            if isinstance(parse_json(text.encode()), dict):
                if path != paths[0]:
                    log.warning(
                        "%s is missing or damaged: using %s in its place, which may be older; "
                        "check the settings with `pgregent show-config`",
                        paths[0],
                        path,
                    )
                return text, str(path)
        damaged = damaged or (text, str(path))
    return damaged


def _upstream_host(document: Mapping[str, Any]) -> object:
    section = document.get(STANDBY_CLUSTER)
    return cast(dict[str, Any], section).get("host") if isinstance(section, dict) else None


def merge_patch(before: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return `before` with `changes` applied: mappings merge, null removes, other values replace.
    As in Patroni, a new `slots` section is taken unchanged: there, `NAME: null` is a physical
    slot."""
    after = dict(before)
    for key, value in changes.items():
        if value is None:
            after.pop(key, None)
        elif isinstance(value, dict) and (key in before or key not in SLOTS_KEYS):
            inner: Any = after.get(key)
            base = cast(dict[str, Any], inner if isinstance(inner, dict) else {})
            after[key] = merge_patch(base, cast(dict[str, Any], value))
        else:
            after[key] = value
    return after
