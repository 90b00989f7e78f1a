"""Asks the members' pods what they need, and refuses this image if it lacks that."""

import asyncio
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, suppress

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.health.findings import Finding
from pgregent.operations.client.output import listed, say, warn
from pgregent.postgres.connections import sql
from pgregent.postgres.programs import installation
from pgregent.setup.kubernetes.api_server import ApiServer
from pgregent.setup.kubernetes.chart_values import ImageChange
from pgregent.setup.kubernetes.image_check import obstacles
from pgregent.setup.kubernetes.image_check.survey import survey_server
from pgregent.setup.kubernetes.image_check.trial import try_image
from pgregent.setup.kubernetes.image_check.tunnel import open_tunnel
from pgregent.setup.kubernetes.release import Pod, Release

_ANSWER_S = 10.0
_SUPERUSER = sql.Credentials(user="postgres", password="")
_AFTER_ROLLBACK = (
    "If this was a rollback, Helm refuses upgrades until you roll back to the revision that `helm "
    "history` shows as deployed."
)
_LIST_VERSIONS = """
exec 2>/dev/null
cd /var/lib/postgresql/data
for name in main main.upgrade-old main.upgrade-new; do
    read major <$name/PG_VERSION && [ -x /usr/lib/postgresql/$major/bin/postgres ] &&
        echo $name $major
done
"""
"""It leaves out a version that the running pod lacks too."""


def require_fitting_image(release: Release, change: ImageChange) -> None:
    """Refuse an unfit image. Raises Unavailable if a running cluster cannot be asked."""
    pods = release.retry(lambda: release.pods("member"))
    if not obstacles.may_differ(change, (pod.image for pod in pods.values())):
        say(f"no member has another image than {change.image}")
    elif found := release.retry(lambda: _find_obstacles(release, change)):
        refusal = listed(f"the image {change.image} is refused:", (one.text for one in found))
        raise Refused(f"{refusal}\n{_AFTER_ROLLBACK}" if change.is_by_helm else refusal)


def _find_obstacles(release: Release, change: ImageChange) -> list[Finding]:
    pods = {name: pod for name, pod in release.pods("member").items() if pod.running}
    return asyncio.run(_compare(release.api, pods, change))


async def _compare(api: ApiServer, pods: Mapping[str, Pod], change: ImageChange) -> list[Finding]:
    answers = await asyncio.gather(*(_read_versions(api, name) for name in pods))
    directories = dict(zip(pods, answers, strict=True))
    majors = {major for own in answers for major in own.values()}
    installed = {major: path for major in majors if (path := installation.find_major(major))}
    if found := obstacles.blocking(obstacles.version_obstacles(directories, installed), change):
        return found
    member = await _choose_member(api, pods)
    if not member:
        what = "libraries and collations are" if majors else "image is"
        warn(f"warning: no member's PostgreSQL runs, so the {what} not checked")
        return []
    offered = [installation.postgres_version(path) for path in installed.values()]
    async with open_tunnel(api, member) as server:
        survey = await survey_server(lambda database: _open_session(server, database), offered)
    needs = survey.use.needs
    if (bin_dir := installation.find_major(needs.major)) is None:
        lacking = obstacles.version_obstacles({member: {"main": needs.major}}, installed)
        return obstacles.blocking(lacking, change)
    found, comparison = await try_image(bin_dir, survey, change)
    for name, error in needs.skipped.items():
        warn(f'warning: database "{name}" is not checked: {sql.server_message(error)}')
    if not found:
        for text in obstacles.collation_warnings(comparison, needs.affected):
            warn(f"warning: {text}")
        say(f"the image {change.image} has what {member} needs")
    return found


async def _read_versions(api: ApiServer, pod: str) -> dict[str, int]:
    """Return the major version of each data directory; nothing if the pod does not answer."""
    output = bytearray()
    with suppress(TimeoutError, Unavailable):
        async with (
            asyncio.timeout(time_limit(_ANSWER_S)),
            api.start(pod, ("sh", "-c", _LIST_VERSIONS), has_input=False) as program,
        ):
            await program.follow(output.extend)
    lines = (line.split() for line in output.decode(errors="replace").splitlines())
    return {words[0]: int(words[1]) for words in lines if len(words) == 2 and words[1].isdecimal()}


async def _choose_member(api: ApiServer, pods: Mapping[str, Pod]) -> str:
    """Return the primary, or else a standby that answers; empty if the cluster is down. Raises
    Unavailable if only this pod cannot reach it."""
    standbys: list[str] = []
    failures: list[str] = []
    for name in sorted(pods, key=lambda name: (not pods[name].ready, name)):
        try:
            async with open_tunnel(api, name) as server, _open_session(server, "") as conn:
                if not await sql.value(conn, "SELECT pg_is_in_recovery()", timeout=_ANSWER_S):
                    return name
                standbys.append(name)
        except Unavailable as error:
            failures += [f"{name}: {sql.server_message(error)}"] if pods[name].ready else []
    if failures and not standbys:
        why = f"could not ask a member that is ready ({failures[0]}); to go on without the check"
        raise Unavailable("check of the image", f"{why}, set image.check to false")
    return next(iter(standbys), "")


def _open_session(server: sql.Server, database: str) -> AbstractAsyncContextManager[sql.Connection]:
    return sql.session(server, _SUPERUSER, timeout=_ANSWER_S, dbname=database, superuser=True)
