"""Chooses one version, store or mode for each test, instead of running it with all of them.

The mark `rotates("store")` says that the parameter `store` is not the test's subject. Of the cases
that differ only in such parameters, `make test-all` runs one, and with `FULL=1` all. Only `FULL=1`
runs the cases that are `exhaustive`, except for further versions and stores, and for one case of a
function that has no others.
"""

from collections import Counter
from collections.abc import Container, Sequence
from itertools import groupby

import pytest

from tests.rigs.suites.backlog import Case

type Choice = tuple[str, str]
"""The name of a parameter, and its value."""


def rotated_by(item: pytest.Item) -> tuple[str, frozenset[Choice]]:
    """Return what a case has in common with its alternatives, and what tells it from them."""
    names = {name for mark in item.iter_markers("rotates") for name in mark.args}
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    values = {(name, repr(value)) for name, value in parameters.items()}
    choices = frozenset(one for one in values if one[0] in names)
    return f"{item.nodeid.partition('[')[0]} {sorted(values - choices)}", choices


def is_wider(item: pytest.Item) -> bool:
    """The further versions of `every_version` are the test's subject, unless they rotate."""
    marks = {mark.name for mark in item.iter_markers()}
    return "exhaustive" in marks and "every_version" not in marks


def chosen(cases: Sequence[Case], also: Container[str] = ()) -> list[Case]:
    """Return one of each set of alternatives, the cases with an id in `also`, and the other cases
    that are not wider.

    A value that an area has not used yet comes first. Otherwise a file keeps its values, because
    its tests share servers, and the area's files take turns."""
    dropped = _wider(cases)
    rotating = [case for case in cases if case.choices and case not in dropped]
    rotating.sort(key=lambda case: case.file)
    for _, of_area in groupby(rotating, lambda case: case.area):
        files_with = Counter[Choice]()
        for _, of_file in groupby(of_area, lambda case: case.file):
            dropped |= _dropped_from_file(list(of_file), files_with)
    return [case for case in cases if case not in dropped or case.id in also]


def _wider(cases: Sequence[Case]) -> set[Case]:
    """Return the wider cases, but for those that a function or a rotation needs."""
    first: dict[str, Case] = {}
    for case in sorted(cases, key=lambda case: case.is_wider):
        first.setdefault(case.function, case)
    needed = {case.subject for case in cases if not case.is_wider or first[case.function] is case}
    return {case for case in cases if case.subject not in needed}


def _dropped_from_file(cases: Sequence[Case], files_with: Counter[Choice]) -> set[Case]:
    """`files_with` counts the area's files that use each value, and is updated."""
    used = Counter[Choice]()

    def preference(case: Case) -> tuple[int, ...]:
        further = case.choices - used.keys()
        new_in_area = sum(not files_with[choice] for choice in further)
        in_other_files = sum(files_with[choice] for choice in further)
        in_this_file = sum(used[choice] for choice in case.choices)
        return -new_in_area, len(further), in_other_files, in_this_file

    alternatives: dict[str, list[Case]] = {}
    for case in cases:
        alternatives.setdefault(case.subject, []).append(case)
    kept: set[Case] = set()
    for one_set in alternatives.values():
        kept.add(best := min(one_set, key=preference))
        used.update(best.choices)
    files_with.update(used.keys())
    return set(cases) - kept
