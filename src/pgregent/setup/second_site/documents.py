"""Computes the dynamic configurations of both sites."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.member.config import strict_mode
from pgregent.member.config.restored import CLUSTER_STATE
from pgregent.member.config.sections.slots import SLOTS_KEYS

Document = Mapping[str, Any]
_OF_ONE_SITE = (*CLUSTER_STATE, "failback", "sites", "synchronous_cross_site")
"""These keys describe a cluster's present state, or name its members and sites."""


def _mark(slot: str) -> str:
    return f" # for the standby cluster {slot}"


def _hba(config: Document) -> list[str]:
    section: Document = config.get("postgresql") or {}
    return section.get("pg_hba") or []


def admitting(config: Document, slot: str, lines: Sequence[str]) -> Document:
    """Return the first site's configuration with exactly these lines for the second site."""
    wanted = [line + _mark(slot) for line in lines]
    present = _hba(config)
    others = [line for line in present if not line.endswith(_mark(slot))]
    if {*present} == {*wanted, *others}:
        return config
    return merge_patch(config, {"postgresql": {"pg_hba": [*wanted, *others]}})


def with_slot(config: Document, slot: str) -> Document:
    """Add the slot. On the standby cluster it has no consumer, and follows the upstream's."""
    key = next((key for key in SLOTS_KEYS if key in config), "slots")
    slots: Document = config.get(key) or {}
    return {**config, key: {slot: {"type": "physical"}, **slots}}


def following(config: Document, addresses: Collection[str]) -> Document:
    """Bring the upstream's hosts up to date, if the cluster follows the site with these members."""
    section: Document = config.get("standby_cluster") or {}
    hosts = {one.strip() for one in str(section.get("host", "")).split(",")}
    if hosts.isdisjoint(addresses) or hosts == {*addresses} or "," in str(section.get("port")):
        return config
    return merge_patch(config, {"standby_cluster": {"host": ",".join(addresses)}})


def logical_slots(slots: Iterable[Mapping[str, str]], ignored: Iterable[Document]) -> Document:
    """Return the entries for the upstream's logical slots: a standby cluster copies no others."""
    return {
        slot["name"]: {key: slot[key] for key in ("type", "database", "plugin")}
        for slot in slots
        if slot["type"] == "logical" and not any(one.items() <= slot.items() for one in ignored)
    }


def of_second_site(first: Document, own: Document, slot: str, logical: Document) -> Document:
    """Return what a new second site adds to `own`, its file's bootstrap.dcs, which prevails."""
    copied = merge_patch({"slots": logical}, with_slot(admitting(first, slot, ()), slot))
    # The copied lines are appended to those that the file has.
    merged = merge_patch(copied, merge_patch(own, {"postgresql": {"pg_hba": None}}))
    left_out = (*_OF_ONE_SITE, *strict_mode.NEW_CLUSTER)
    shared = {key: value for key, value in merged.items() if key not in left_out}
    if own.get(strict_mode.STRICT) is False:
        return shared
    return shared | strict_mode.of_copy(first, own)
