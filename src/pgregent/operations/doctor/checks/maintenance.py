"""Checks for work that is due: certificates, versions, restarts, settings and VACUUM."""

from collections.abc import Iterator, Mapping

from pgregent.core.fitness.wraparound import CRITICAL_ID, OLD_ID, describe_age
from pgregent.core.minor_releases import version_text
from pgregent.core.types.problem_kinds import WRAPAROUND
from pgregent.core.types.register import FINISHED
from pgregent.member.health.finding_kinds import CRITICAL, NOTE, WARNING
from pgregent.member.health.findings import DAY, Finding, finding, format_expiry
from pgregent.operations.doctor.facts import CertificateFile, Cluster

RENEW_WITHIN = 30 * DAY

UNSAFE = {
    "autovacuum": ("off", WARNING, "tables bloat, and their statistics get stale"),
    "zero_damaged_pages": ("on", WARNING, "reading a damaged page destroys its rows"),
    "ignore_checksum_failure": ("on", WARNING, "corruption can spread"),
    "ignore_invalid_pages": ("on", WARNING, "recovery continues after corruption"),
    "max_slot_wal_keep_size": ("-1", NOTE, "one inactive slot can fill the disk"),
}
"""Maps each PostgreSQL parameter to its unsafe value, the severity with which `pgregent doctor`
reports that value, and the consequence. The agent itself enforces fsync, full_page_writes and
synchronous_commit."""


def check_certificates(cluster: Cluster) -> Iterator[Finding]:
    for name, facts in cluster.facts.items():
        for file in facts.certificates:
            yield from _check_expiry(name, file)
            server = facts.server
            if server and file.key in server.settings and file.changed_ago < server.loaded_ago:
                text = f"{file.key} ({file.path}) has changed, but PostgreSQL uses the old content"
                remedy = "run `pgregent reload`; see docs/security.md#renew-certificates"
                yield finding("reload_needed", name, text, remedy=remedy)


def _check_expiry(name: str, file: CertificateFile) -> Iterator[Finding]:
    due = [left for left in file.left if left < RENEW_WITHIN]
    if not due:
        return
    # A chain needs all its certificates. A CA file may keep an old CA beside its successor.
    if file.is_ca and len(due) < len(file.left):
        left = max(due)
        which = "one of the CAs"
        severity = WARNING if left > 0 else NOTE
    else:
        left = max(due) if file.is_ca else min(due)
        which = "the certificate"
        severity = CRITICAL if left < DAY else WARNING
    text = f"{which} in {file.key} ({file.path}) {format_expiry(left)}"
    yield finding("certificate_expiry", name, text, severity)


def check_versions(cluster: Cluster) -> Iterator[Finding]:
    answers = dict(cluster.answers())
    agents = {name: status.version for name, status in answers.items()}
    if len(set(agents.values())) > 1:
        yield finding("agent_version_skew", None, f"the agents' versions differ: {_list(agents)}")
    for name, why in cluster.unsupported.items():
        yield finding("old_release", name, why)
    if cluster.register is not None:
        answers.pop(cluster.register.kept_member, None)
    running = {name: v for name, status in answers.items() if (v := status.server_version)}
    if len(set(running.values())) > 1:
        versions = _list({name: version_text(number) for name, number in running.items()})
        yield finding("postgres_version_skew", None, f"PostgreSQL's versions differ: {versions}")
    for name, facts in cluster.facts.items():
        installed = facts.installed_version
        if facts.server and installed and running.get(name, installed) != installed:
            text = (
                f"PostgreSQL {version_text(running[name])} is running, "
                f"but {version_text(installed)} is installed"
            )
            yield finding("postgres_outdated", name, text)


def _list(versions: Mapping[str, str]) -> str:
    return ", ".join(f"{name} has {version}" for name, version in sorted(versions.items()))


def check_restarts(cluster: Cluster) -> Iterator[Finding]:
    """Find what the next restart would change, or what would make it fail."""
    for name, status in cluster.answers():
        if pending := status.pending_restart:
            text = f"changes of {', '.join(sorted(pending))} need a restart of PostgreSQL"
            yield finding("pending_restart", name, text)
    for name, facts in cluster.facts.items():
        if facts.config_is_invalid:
            text = "its configuration file is invalid, so its agent would not start again"
            yield finding("config_invalid", name, text)
        if facts.config_warnings:
            yield finding(
                "config_warnings", name, "there are warnings about its configuration file"
            )
    for name, server in cluster.servers().items():
        for line in (line for line in server.hba if line.invalid):
            text = (
                f"line {line.number} of pg_hba.conf is invalid, so PostgreSQL cannot load the file"
            )
            remedy = (
                "correct the line, then run `pgregent reload`; "
                "see docs/configuration.md#who-may-log-in"
            )
            yield finding("invalid_line", name, text, remedy=remedy)


def check_settings(cluster: Cluster) -> Iterator[Finding]:
    for name, server in cluster.servers().items():
        for key, (value, severity, consequence) in UNSAFE.items():
            if server.settings.get(key) == value:
                yield finding("unsafe_setting", name, f"{key} is {value}: {consequence}", severity)
        for key, warning in server.warnings.items():
            kind = "weak_passwords" if key == "password_encryption" else "unsafe_setting"
            yield finding(kind, name, f"{key}: {warning}")


def check_wraparound(cluster: Cluster) -> Iterator[Finding]:
    """Report transaction and multixact IDs that approach wraparound. Only the leader is checked,
    because its standbys have the same IDs."""
    server = cluster.servers().get(cluster.leader or "")
    for oldest in server.oldest_ids if server is not None else ():
        if oldest.age > OLD_ID:
            severity = CRITICAL if oldest.age > CRITICAL_ID else ""
            yield finding(WRAPAROUND, None, describe_age(oldest), severity)


def check_upgrade(cluster: Cluster) -> Iterator[Finding]:
    upgrade = cluster.register.committed_upgrade if cluster.register is not None else None
    if upgrade is None or upgrade.phase == FINISHED:
        return
    text = f"the upgrade to PostgreSQL {upgrade.major} is not finished"
    if upgrade.why:
        yield finding("upgrade_unfinished", None, f"{text}: {upgrade.why}", WARNING)
    else:
        yield finding("upgrade_unfinished", None, f"{text}, so the old files take disk space")


def check_old_packages(cluster: Cluster) -> Iterator[Finding]:
    for name, facts in cluster.facts.items():
        for text in facts.purge_risks:
            yield finding("purge_deletes_data", name, text)
