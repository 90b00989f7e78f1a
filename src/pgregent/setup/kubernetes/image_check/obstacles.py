"""Decides what a new image must have, and what speaks against it. It uses no I/O."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pgregent.core.minor_releases import old_release_refusal
from pgregent.core.types.problem_kinds import POSTGRES_TOO_OLD
from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import Policy
from pgregent.postgres.collations.changes import Comparison
from pgregent.postgres.collations.in_use import NAMED
from pgregent.postgres.collations.model import Affected
from pgregent.postgres.needs.model import LIBDIR, Kind, Need, Needs, Source
from pgregent.postgres.needs.settings import with_settings
from pgregent.setup.kubernetes.chart_values import ImageChange

_VERSION_MISSING = "version_missing"
_NEED_UNMET = "need_unmet"
_COLLATION_CHANGE = "collation_change"
IMAGE = Policy(
    firm=(_VERSION_MISSING, POSTGRES_TOO_OLD, _NEED_UNMET), acceptable=(_COLLATION_CHANGE,)
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """What the running cluster needs, and what its pod has."""

    needs: Needs
    """It has only the collations that work on the running server."""
    libdir: str
    altered: Mapping[str, str] = frozendict()
    """The values from ALTER SYSTEM, which override the chart's."""
    missing: Collection[tuple[Kind, str]] = ()
    """What the running pod lacks too."""

    def after(self, change: ImageChange) -> Needs:
        """Return the needs with the chart's new parameters."""
        return with_settings(self.needs, {**change.parameters, **self.altered})


def blocking(found: Iterable[Finding], change: ImageChange) -> list[Finding]:
    """Return the findings that refuse the image. The chart has a value in place of --accept."""
    return IMAGE.blocking(found, [_COLLATION_CHANGE] if change.accepts_collations else [])


def may_differ(change: ImageChange, images: Iterable[str]) -> bool:
    """Whether the change gives another image to any of the pods, which have these."""
    return any(change.is_pulled_always or image != change.image for image in images)


def to_try(use: Use, change: ImageChange) -> list[Need]:
    """Return the libraries that the image must be able to load, in that order, and the locales of
    the settings. The comparison of the collations covers the other locales."""
    after = use.after(change)
    removed = _loaded(use.needs) - _loaded(after)

    def is_needed(one: Need) -> bool:
        if one.kind is not Kind.LIBRARY:
            return one.kind is Kind.LOCALE and one.source is Source.SETTING
        # If the values stop loading a library, its functions may stay behind.
        if one.source is Source.DATA and _stem(one.name) in removed:
            return False
        return not _may_be_mounted(one.name, use.libdir, after.library_path, change.mounts)

    working = (one for one in after.items if (one.kind, one.name) not in use.missing)
    return [one for one in working if is_needed(one)]


def _loaded(needs: Needs) -> set[str]:
    """Return the libraries that the server's settings load."""
    of_settings = (one for one in needs.items if one.source is Source.SETTING)
    return {_stem(one.name) for one in of_settings if one.kind is Kind.LIBRARY}


def _stem(library: str) -> str:
    return PurePosixPath(library).name.removesuffix(".so")


def _may_be_mounted(library: str, libdir: str, path: str, mounts: Collection[str]) -> bool:
    """Whether the library may be on one of the members' volumes, which the check's pod lacks."""
    searched = library.removeprefix(f"{LIBDIR}/")
    directories = () if "/" in searched else path.split(":")
    names = (library, *(f"{directory}/{searched}" for directory in directories))
    files = (name.replace(LIBDIR, libdir, 1) + end for name in names for end in ("", ".so"))
    return any(PurePosixPath(f).is_relative_to(mount) for f in files for mount in mounts)


def version_obstacles(
    directories: Mapping[str, Mapping[str, int]], installed: Collection[int]
) -> Iterator[Finding]:
    """Yield an obstacle for each needed major version that is not installed. `directories` has the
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
        text = f"it lacks PostgreSQL {major}, whose data is on {', '.join(pods)}: {remedy}"
        yield IMAGE.obstacle(_VERSION_MISSING, text)


def age_obstacles(*, offered: int, running: int) -> Iterator[Finding]:
    """Yield an obstacle if the image's server_version_num stores data in an older format."""
    if why := old_release_refusal({"the image": offered}, running):
        yield IMAGE.obstacle(POSTGRES_TOO_OLD, why)


def lack_obstacles(lacks: Mapping[Need, str], refused_slots: Iterable[str]) -> Iterator[Finding]:
    for need, error in lacks.items():
        what = "load the library" if need.kind is Kind.LIBRARY else "use the locale"
        text = (
            f"it cannot {what} {need.name}, for {need.user} ({error}): install it in the "
            "image, or remove what uses it"
        )
        yield IMAGE.obstacle(_NEED_UNMET, text)
    yield from (IMAGE.obstacle(_NEED_UNMET, text) for text in refused_slots)


def collation_obstacles(comparison: Comparison, change: ImageChange) -> Iterator[Finding]:
    for collation, why in comparison.unusable:
        text = f"it cannot use the {collation} ({why}): install that locale or library in the image"
        yield IMAGE.obstacle(_NEED_UNMET, text)
    for one in comparison.changed:
        yield IMAGE.obstacle(_COLLATION_CHANGE, f"it changes the {one}")
    if comparison.changed:
        text = (
            "with another sort order, these would miss rows and accept duplicates: build the image "
            "on the present one's base system, or set image.acceptCollationsOf to "
            f'"{change.tag}", and rebuild them after the update'
        )
        yield IMAGE.obstacle(_COLLATION_CHANGE, text)


def release_obstacles(affected: Sequence[Affected], change: ImageChange) -> Iterator[Finding]:
    for database in affected:
        text = f"its PostgreSQL reads text differently in {database.describe(NAMED)}"
        yield IMAGE.obstacle(_COLLATION_CHANGE, text)
    if affected:
        text = (
            f'queries on these would miss rows: set image.acceptCollationsOf to "{change.tag}", '
            "and rebuild them after the update"
        )
        yield IMAGE.obstacle(_COLLATION_CHANGE, text)


def collation_warnings(comparison: Comparison, affected: Sequence[Affected]) -> Iterator[str]:
    """Say what remains to be done after the update to an image that is accepted."""
    for database in affected:
        yield f"after this update, rebuild in {database.describe(NAMED)}"
    for one in comparison.changed:
        yield f"after this update, rebuild what depends on the {one}"
    for collation in comparison.unknown:
        yield f"PostgreSQL cannot tell whether the image changes the {collation}"
