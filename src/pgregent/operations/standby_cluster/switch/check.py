"""Gathers what could go wrong in a switch, before anything is changed."""

from collections.abc import Iterator

from pgregent.common.messages.operations import FindUnloggedTables
from pgregent.member.health.findings import Finding
from pgregent.member.server.slots.logical_rules import TABLE_SYNC_SLOT
from pgregent.operations.standby_cluster.decisions.readiness import PGREGENT
from pgregent.operations.standby_cluster.readiness import check_readiness
from pgregent.operations.standby_cluster.switch.decisions import obstacles
from pgregent.operations.standby_cluster.switch.decisions.changes import addresses
from pgregent.operations.standby_cluster.switch.decisions.obstacles import SITE_NOT_READY, SWITCH
from pgregent.operations.standby_cluster.switch.messages import FindUpstreamUnlogged, LookAround
from pgregent.operations.standby_cluster.switch.survey import ANSWER_S, Reading, Survey, ask_each


def find_obstacles(survey: Survey) -> list[Finding]:
    """Raises Refused, Unavailable."""
    situation = survey.situation
    new = survey.new
    ours, failures = ask_each(new, LookAround())
    found = [*_unanswered(failures), *obstacles.of_new_site(situation.new)]
    if situation.old is not None:
        found += obstacles.of_old_site(situation.old, situation.new)
    if any(one.kind == SITE_NOT_READY for one in found):
        return found  # The other checks need both leaders.
    readiness = check_readiness(new.target)
    found += obstacles.of_shortfalls(readiness.obstacles, new.site)
    found += obstacles.of_lag(readiness.lag)
    if (old := survey.old) is not None and situation.old is not None:
        host, port = addresses(new.site)
        theirs, failures = ask_each(old, LookAround(host=host, port=port))
        slots = situation.old.logical_slots or ()
        found += (*_unanswered(failures), *obstacles.of_surroundings(theirs, ours))
        found += obstacles.of_table_copies(sorted(filter(TABLE_SYNC_SLOT.fullmatch, slots)))
    elif readiness.program == PGREGENT:
        found.append(
            SWITCH.obstacle(
                SITE_NOT_READY, f"pgregent runs the upstream, but {situation.why_no_old}"
            )
        )
    if not any(one.kind == SITE_NOT_READY for one in found):
        found += _unlogged(new, old)
    return found


def _unanswered(failures: dict[str, str]) -> Iterator[Finding]:
    for name, why in sorted(failures.items()):
        yield SWITCH.obstacle(SITE_NOT_READY, f"could not ask {name}: {why}")


def _unlogged(new: Reading, old: Reading | None) -> Iterator[Finding]:
    asked, request = (old, FindUnloggedTables()) if old else (new, FindUpstreamUnlogged())
    return obstacles.of_unlogged(asked.target.ask(asked.site.leader, request, ANSWER_S))
