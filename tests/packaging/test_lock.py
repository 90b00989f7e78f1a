"""Tests that requirements.lock agrees with pyproject.toml and with the installed packages."""

import re
from collections.abc import Iterable, Iterator
from importlib import metadata

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from deploy import lock

_ENTRY = re.compile(r"([\w.-]+==\S+(?: ; [^\\]+)?)(?: \\\n +--hash=sha256:[0-9a-f]{64})+\n")
_REMEDY = "run `make lock UPGRADE=`, and then `make dev`"
INSTALLED_TOGETHER = (
    "runtime",
    "runtime embedded",
    "runtime embedded test",
    # `make test` lacks `docs` and `dev`.
    pytest.param("runtime docs", marks=pytest.mark.slow),
    pytest.param("runtime docs embedded test dev", marks=pytest.mark.slow),
)


def locked(sections: Iterable[str]) -> list[Requirement]:
    return [Requirement(one) for name in sections for one in _ENTRY.findall(lock.sections()[name])]


def applies(requirement: Requirement, extras: Iterable[str] = ()) -> bool:
    marker = requirement.marker
    return not marker or any(marker.evaluate({"extra": e}) for e in ("", *extras))


def versions(sections: Iterable[str]) -> dict[str, str]:
    found = (one for one in locked(sections) if applies(one))
    return {one.name: str(one.specifier).removeprefix("==") for one in found}


def needed(requirements: Iterable[str], extras: Iterable[str] = ()) -> Iterator[Requirement]:
    """Yield these, and all that their installed versions require."""
    for one in map(Requirement, requirements):
        if applies(one, extras):
            yield one
            yield from needed(metadata.requires(one.name) or (), one.extras)


def test_the_file_has_only_versions_and_hashes() -> None:
    """No index and no path, which would be those of one machine."""
    rest = _ENTRY.sub("", lock.LOCK.read_text()).split("\n")
    assert [line for line in rest[1:] if line] == [f"# [{name}]" for name in lock.wanted()]


def test_the_lower_bounds_are_the_locked_versions() -> None:
    """Only those are tested."""
    for section, requirements in lock.wanted().items():
        found = versions({section, "runtime"})
        for one in map(Requirement, requirements):
            version = found.get(canonicalize_name(one.name))
            assert version and version in one.specifier, f"{one}: {_REMEDY}"
            [bound] = (part.version for part in one.specifier if part.operator in (">=", "=="))
            assert bound == version, f"{one}: raise the bound in pyproject.toml to {version}"


@pytest.mark.parametrize("names", INSTALLED_TOGETHER)
def test_it_has_exactly_what_is_needed_and_installed(names: str) -> None:
    requirements = needed(one for name in names.split() for one in lock.wanted()[name])
    installed = {canonicalize_name(one.name): metadata.version(one.name) for one in requirements}
    assert versions(names.split()) == installed, _REMEDY
