"""Decides what a new image must have, and what speaks against it. It uses no I/O."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pgregent.operations.doctor.probes.libraries import split_list
from pgregent.postgres.collations.changes import Comparison
from pgregent.postgres.collations.in_use import NAMED
from pgregent.postgres.collations.model import Affected
from pgregent.setup.kubernetes.chart_values import ImageChange

LIBRARY_PATH = "dynamic_library_path"
LOADING = (
    "shared_preload_libraries",
    "session_preload_libraries",
    "local_preload_libraries",
    "archive_library",
)
"""The parameters that name libraries."""
_LIBDIR = "$libdir"


@dataclass(frozen=True, slots=True, kw_only=True)
class LibraryUse:
    """The libraries of the running cluster. Each mapping of a library has one of its users."""

    libdir: str
    parameters: Mapping[str, str]
    """The values of LOADING in force."""
    altered: Mapping[str, str]
    """The values from ALTER SYSTEM, which override the chart's."""
    stored: Mapping[str, str]
    """The libraries of roles' and databases' settings, and of logical slots."""
    of_functions: Mapping[str, str]
    missing: Collection[str] = ()
    """Those of all these that the running pod lacks too."""


def may_differ(change: ImageChange, images: Iterable[str]) -> bool:
    """Whether the change gives another image to any of the pods, which have these."""
    return any(change.is_pulled_always or image != change.image for image in images)


def named_in(parameters: Mapping[str, str]) -> dict[str, str]:
    """Return the libraries that these parameters load, each with its parameter."""
    found: dict[str, str] = {}
    for key in LOADING:
        for name in split_list(parameters.get(key, "")):
            in_plugins = key.startswith("local") and "/" not in name
            found.setdefault(f"{_LIBDIR}/plugins/{name}" if in_plugins else name, key)
    return found


def library_path(use: LibraryUse, change: ImageChange) -> str:
    return {**change.parameters, **use.altered}.get(LIBRARY_PATH, _LIBDIR)


def needed_libraries(use: LibraryUse, change: ImageChange) -> dict[str, str]:
    """Return the libraries that the image must be able to load, in that order, each with a user. If
    the values stop loading a library, its functions may stay behind."""
    loaded = named_in({**change.parameters, **use.altered})
    removed = {_stem(name) for name in named_in(use.parameters)} - {_stem(name) for name in loaded}
    of_functions = {n: user for n, user in use.of_functions.items() if _stem(n) not in removed}
    needed: dict[str, str] = {}
    for name, user in (*loaded.items(), *use.stored.items(), *of_functions.items()):
        if name not in use.missing and not _may_be_mounted(name, use, change):
            needed.setdefault(name, user)
    return needed


def _stem(library: str) -> str:
    return PurePosixPath(library).name.removesuffix(".so")


def _may_be_mounted(library: str, use: LibraryUse, change: ImageChange) -> bool:
    """Whether the library may be on one of the members' volumes, which the check's pod lacks."""
    searched = library.removeprefix(f"{_LIBDIR}/")
    directories = () if "/" in searched else library_path(use, change).split(":")
    names = (library, *(f"{directory}/{searched}" for directory in directories))
    files = (name.replace(_LIBDIR, use.libdir, 1) + end for name in names for end in ("", ".so"))
    return any(PurePosixPath(f).is_relative_to(mount) for f in files for mount in change.mounts)


def version_obstacles(
    directories: Mapping[str, Mapping[str, int]], installed: Collection[int]
) -> Iterator[str]:
    """Yield a message for each needed major version that is not installed. `directories` has the
    major version of each pod's data directories, by their names. A major upgrade has two until it
    is finished, and a rollback needs both on every member."""
    for major in sorted({m for own in directories.values() for m in own.values()} - {*installed}):
        pods = [pod for pod, own in sorted(directories.items()) if major in own.values()]
        is_unfinished = any(len(set(own.values())) > 1 for own in directories.values())
        remedy = (
            "keep both versions until `pgregent upgrade --finish`"
            if is_unfinished
            else "add it to the build argument VERSIONS; only `pgregent upgrade` changes the "
            "cluster's version"
        )
        yield f"it lacks PostgreSQL {major}, whose data is on {', '.join(pods)}: {remedy}"


def library_obstacles(needed: Mapping[str, str], errors: Mapping[str, str]) -> Iterator[str]:
    for name, error in errors.items():
        yield (
            f"it cannot load the library {name}, for {needed[name]} ({error}): install it in the "
            "image, or remove what uses it"
        )


def collation_obstacles(comparison: Comparison, change: ImageChange) -> Iterator[str]:
    for collation, why in comparison.unusable:
        yield f"it cannot use the {collation} ({why}): install that locale or library in the image"
    if comparison.changed and not change.accepts_collations:
        yield from (f"it changes the {one}" for one in comparison.changed)
        yield (
            "with another sort order, these would miss rows and accept duplicates: build the image "
            "on the present one's base system, or set image.acceptCollationsOf to "
            f'"{change.tag}", and rebuild them after the update'
        )


def release_obstacles(affected: Sequence[Affected], change: ImageChange) -> Iterator[str]:
    if affected and not change.accepts_collations:
        for database in affected:
            yield f"its PostgreSQL reads text differently in {database.describe(NAMED)}"
        yield (
            f'queries on these would miss rows: set image.acceptCollationsOf to "{change.tag}", '
            "and rebuild them after the update"
        )


def collation_warnings(comparison: Comparison, affected: Sequence[Affected]) -> Iterator[str]:
    """Say what remains to be done after the update to an image that is accepted."""
    for database in affected:
        yield f"after this update, rebuild in {database.describe(NAMED)}"
    for one in comparison.changed:
        yield f"after this update, rebuild what depends on the {one}"
    for collation in comparison.unknown:
        yield f"PostgreSQL cannot tell whether the image changes the {collation}"
