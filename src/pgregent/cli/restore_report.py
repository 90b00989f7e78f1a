"""What `pgregent restore` tells the operator before and after it replaces the cluster."""

from collections.abc import Mapping

import click

from pgregent.common.client.statuses import Statuses
from pgregent.core.types.register import Register
from pgregent.operations.backups.restore.messages import PreparedData, RestorePlan, UndoPlan
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.client.output import listed


def print_plan(
    name: str,
    request: RestoreRequest,
    plan: RestorePlan | UndoPlan,
    statuses: Statuses,
    original_is_gone: bool = False,
) -> None:
    """Say what would be restored, and what that means."""
    if isinstance(plan, UndoPlan):
        click.echo(f"{name} would go back to {plan.old_data}")
        later = "commits since the restore"
    else:
        target = str(request.target)
        backup = f"the backup {plan.backup} of {plan.backup_time}"
        click.echo(
            f"{name} would restore {backup if plan.backup else 'a backup'} "
            f"from {plan.source}, and recover to {target}"
        )
        if plan.last_archived_commit:
            click.echo(f"The last archived commit is from {plan.last_archived_commit}")
        later = "later commits, also those made during the restore,"
        if original_is_gone:
            later = "the original's unarchived commits are lost, and this cluster's own commits"
    notes = [
        f"{later} are only in the data that each member sets aside",
        "each member needs room for both its old and its new data",
        "all sessions end, and there is no standby until the first clone is complete",
        *([f"ALL MEMBERS CHANGE TO POSTGRESQL {plan.other_major}"] if plan.other_major else []),
        *plan.warnings,
        *_archive_notes(plan, statuses.best.register if statuses.best else None, original_is_gone),
        *([f"{name} becomes the primary"] if name != statuses.primary else []),
    ]
    if statuses.unreachable:
        notes.append(f"no answer from {', '.join(statuses.unreachable)}: cloned on its return")
    click.echo("\n".join(f"  - {note}" for note in notes))


def _archive_notes(
    plan: RestorePlan | UndoPlan, register: Register | None, original_is_gone: bool
) -> list[str]:
    """Return the warnings about two clusters that could write to one archive."""
    if original_is_gone:
        return [
            "THE ORIGINAL CLUSTER MUST NEVER RUN AGAIN: this one takes over its archive, unless "
            "it has an archive_command for another place"
        ]
    if isinstance(plan, UndoPlan):
        return []
    if register is None or plan.system_id != register.system_id:
        return [
            "this cluster keeps its own archive settings, and only reads another cluster's "
            "backups: to replace a lost cluster and take over its archive, add --original-is-gone"
        ]
    if plan.timeline > register.term:
        return [
            f"THIS CLUSTER HAS NEVER USED TIMELINE {plan.timeline}, so another server has "
            f"archived it: for this cluster's commits, add --timeline {register.term}"
        ]
    return []


def print_result(
    name: str,
    prepared: PreparedData,
    old_data: Mapping[str, str],
    undo: bool,
    is_other_cluster: bool,
) -> None:
    """Say what was recovered, and what the operator has yet to do."""
    click.echo(f"{name} is the primary, and takes writes on timeline {prepared.timeline}.")
    if prepared.last_commit or not undo:
        last = prepared.last_commit or "none since the backup began"
        click.echo(f"Last recovered commit: {last} (WAL ends at {prepared.end_lsn})")
    if old_data:
        way_back = "" if undo else "; `pgregent restore --undo` goes back to it"
        places = (f"{member}: {path}" for member, path in old_data.items())
        click.echo(listed(f"The old data stays until you delete it{way_back}:", places))
    notes = [
        *prepared.warnings,
        "logical consumers have received changes that this cluster lacks, and may skip new ones: "
        "recreate their slots and subscriptions, and copy their data again",
        "subscriptions in this cluster miss what their publishers have sent since: recreate them",
        "a standby cluster follows by itself, and gives up its later changes; if `pgregent why` "
        "there says that it cannot, run `pgregent reinit` there, leader first",
        "the roles of applications have the passwords that they had then",
        "take a new base backup",
    ]
    if is_other_cluster:
        notes.append(
            "gates of the lost cluster follow this one if they have its agents' addresses and CA; "
            "otherwise repeat `pgregent gate --install` with those"
        )
    if is_other_cluster and prepared.has_dynamic_config:
        notes.append(
            "the dynamic configuration is the backup's, except for pg_hba, pg_ident, TLS, and "
            "archiving: check `pgregent show-config`, and admit your applications again"
        )
    elif is_other_cluster:
        notes.append("the backup has no dynamic configuration: repeat your `pgregent edit-config`")
    click.echo(listed("Needs your attention:", notes))


def print_archiving(failure: str) -> None:
    text = f"WARNING: THE CLUSTER DOES NOT ARCHIVE WAL, so new commits are in no backup: {failure}"
    click.echo(text if failure else "WAL archiving works.", err=bool(failure))
