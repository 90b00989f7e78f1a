"""Finds hidden faults that would show at the next restart, new connection or promotion."""

from collections.abc import Iterator, Mapping

from pgregent.core.types.unapplied import LOCAL, NOT_APPLIED, OVERRIDDEN, UNSUPPORTED
from pgregent.member.health.finding_kinds import CRITICAL, NOTE, WARNING
from pgregent.member.health.findings import DAY, Finding, finding, format_expiry, format_list
from pgregent.operations.doctor.checks.maintenance import RENEW_WITHIN
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.probe_results import Catalog, FailedLogin, Probes, ReadOnly


def check_starts(cluster: Cluster) -> Iterator[Finding]:
    for name, probes in cluster.probes.items():
        yield from start_findings(name, probes)
        # An error in the server's files also keeps the agent from starting.
        if probes.agent_error and not probes.start_error:
            text = f"its agent would not start again: {probes.agent_error}"
            yield finding("config_invalid", name, text)
        if probes.load_error:
            text = f"a library of a setting or a slot cannot be used: {probes.load_error}"
            yield finding("library_missing", name, text)
        for program, setting in probes.missing_programs.items():
            text = f"{setting} needs {program}, which is missing or not executable"
            yield finding("program_missing", name, text)
        if files := probes.unreadable_files:
            text = f"backups, clones and rewinds fail on unreadable files: {format_list(files)}"
            yield finding("file_unreadable", name, text)
        for one in probes.unapplied:
            # Other checks report the other kinds.
            if one.kind in (NOT_APPLIED, OVERRIDDEN, UNSUPPORTED, LOCAL):
                yield finding(one.kind, name, one.text, remedy=one.remedy)
    for name, catalog in _catalogs(cluster).items():
        if errors := catalog.file_errors:
            yield finding("invalid_line", name, f"a reload would fail: {format_list(errors)}")
        for file in catalog.unloaded_files:
            text = f"{file} has changed, and takes effect at the next reload or failover"
            yield finding("reload_needed", name, text)


def start_findings(name: str, probes: Probes) -> Iterator[Finding]:
    """Report what would keep the member's PostgreSQL from starting."""
    if probes.start_error:
        text = f"PostgreSQL would not start again: {probes.start_error}"
        yield finding("start_would_fail", name, text)
    if places := probes.missing_tablespaces:
        text = f"the files of a tablespace are not in {format_list(places)}"
        yield finding("tablespace_missing", name, text)


def login_finding(name: str, login: FailedLogin) -> Finding:
    how = " with the changed credentials in its agent's file" if login.from_file else ""
    text = (
        f'the {login.role} role "{login.user}" cannot log in to '
        f"{login.member or 'the upstream cluster'}{how}: {login.error}"
    )
    is_vital = login.member and (login.role == "replication" or login.member == name)
    severity = CRITICAL if is_vital and not login.from_file else WARNING
    return finding("login_failed", name, text, severity)


def _catalogs(cluster: Cluster) -> Mapping[str, Catalog]:
    return {name: one.catalog for name, one in cluster.probes.items() if one.catalog is not None}


def check_logins(cluster: Cluster) -> Iterator[Finding]:
    for name, probes in cluster.probes.items():
        yield from (login_finding(name, login) for login in probes.failed_logins)
    catalogs = _catalogs(cluster)
    # Roles are the same everywhere.
    if catalog := catalogs.get(cluster.leader or "") or next(iter(catalogs.values()), None):
        for role, left in catalog.role_expires_in.items():
            if left < RENEW_WITHIN:
                text = f'the password of role "{role}" {format_expiry(left)}'
                yield finding("role_expiry", None, text, CRITICAL if left < DAY else "")


def check_databases(cluster: Cluster) -> Iterator[Finding]:
    for name, catalog in _catalogs(cluster).items():
        if failures := catalog.checksum_failures:
            counts = format_list([f"{n} in {where}" for where, n in failures.items()])
            yield finding("checksum_failure", name, f"pages have failed their checksums: {counts}")
    for name, probes in cluster.probes.items():
        if (found := probes.databases) is None:
            continue
        if errors := found.login_errors:
            names = format_list([f'"{database}"' for database in errors])
            text = f"new sessions fail in database {names}: {next(iter(errors.values()))}"
            yield finding("database_unusable", name, text)
        if missing := found.missing_libraries:
            names = format_list([f"{library} ({user})" for library, user in missing.items()])
            yield finding("library_missing", name, f"libraries are not installed: {names}")
        if changed := found.changed_collations:
            text = (
                f"the sort order may have changed, so indexes may be wrong: {format_list(changed)}"
            )
            yield finding("collation_mismatch", name, text)
        if found.misordered and name == cluster.status.primary:
            text = (
                "the primary may miss rows and accept duplicate keys, because another collation "
                f"version has built {format_list(found.misordered)}"
            )
            yield finding("indexes_misordered", name, text)
        if stale := found.stale_indexes:
            text = f"an upgrade has changed how PostgreSQL reads the indexes {format_list(stale)}"
            remedy = "run REINDEX INDEX for each; see docs/upgrade.md#collations"
            yield finding("collation_mismatch", name, text, remedy=remedy)
        if unversioned := found.unversioned:
            names = format_list([f'"{database}"' for database in unversioned])
            text = f"PostgreSQL 14 would not show a new sort order in database {names}"
            remedy = "run `SELECT pg_import_system_collations('pg_catalog')` there"
            yield finding("collation_mismatch", name, text, NOTE, remedy)
        if unusable := found.unusable_collations:
            text = f"collations cannot be used: {format_list(unusable)}"
            yield finding("locale_missing", name, text)


def check_indexes(cluster: Cluster) -> Iterator[Finding]:
    primary = cluster.status.primary or ""
    probes = cluster.probes.get(primary)
    if probes and probes.databases and (invalid := probes.databases.invalid_indexes):
        text = f"queries cannot use these invalid indexes: {format_list(invalid)}"
        yield finding("invalid_index", primary, text)


def check_read_only(cluster: Cluster) -> Iterator[Finding]:
    for name, catalog in _catalogs(cluster).items():
        is_primary = name == cluster.status.primary
        everyone = [one for one in catalog.read_only if not one.database and not one.role]
        for one in everyone:
            text = f"default_transaction_read_only is on ({one.source}), so clients "
            if is_primary:
                yield finding("read_only", name, f"{text}cannot write")
            else:
                severity = NOTE if cluster.is_never_promoted(name) else WARNING
                yield finding(
                    "read_only", name, f"{text}could not write after a promotion", severity
                )
        if is_primary:
            yield from _check_read_only_parts(name, catalog.read_only)


def _check_read_only_parts(name: str, defaults: tuple[ReadOnly, ...]) -> Iterator[Finding]:
    """Report the databases and roles whose transactions are read-only by default. A role gets only
    a note, because reporting roles are often read-only on purpose."""
    databases = [f'database "{one.database}"' for one in defaults if one.database and not one.role]
    roles = sorted({f'role "{one.role}"' for one in defaults if one.role})
    for parts, severity in ((databases, WARNING), (roles, NOTE)):
        if parts:
            text = f"default_transaction_read_only is on for {format_list(parts)}"
            yield finding("read_only", name, text, severity)


def check_plugins(cluster: Cluster) -> Iterator[Finding]:
    """Report the members that lack or forbid the output plugin of any logical slot in the cluster.
    After a failover, any member may have to decode that slot."""
    catalogs = _catalogs(cluster)
    slots: dict[str, set[str]] = {}
    for catalog in catalogs.values():
        for slot, plugin in catalog.slot_plugins.items():
            slots.setdefault(plugin, set()).add(f'"{slot}"')
    for name, catalog in catalogs.items():
        is_idle = name != cluster.leader and cluster.is_never_promoted(name)
        for plugin, names in sorted(slots.items()):
            if why := _plugin_refusal(catalog, plugin):
                text = f'the plugin "{plugin}" of slot {format_list(sorted(names))} {why}'
                yield finding("slot_plugin_refused", name, text, NOTE if is_idle else "")


def _plugin_refusal(catalog: Catalog, plugin: str) -> str:
    library = plugin.removeprefix("$libdir/").removesuffix(".so")
    if "/" not in library and library not in catalog.installed_libraries:
        return "is not installed"
    if catalog.allowed_plugins is not None and plugin not in catalog.allowed_plugins:
        return "is not in output_plugin_libraries"
    return ""


def check_archivers(cluster: Cluster) -> Iterator[Finding]:
    catalogs = _catalogs(cluster)
    servers = cluster.servers()
    if not any(catalog.has_archiver for catalog in catalogs.values()):
        return
    for name, catalog in catalogs.items():
        is_on = name in servers and servers[name].settings["archive_mode"] != "off"
        if is_on and not catalog.has_archiver:
            text = "archive_command is empty here, so this member cannot archive WAL as the primary"
            yield finding("archive_discarded", name, text, remedy="set it on all members")


def check_archive_access(cluster: Cluster) -> Iterator[Finding]:
    for name, probes in cluster.probes.items():
        is_idle = name != cluster.leader and cluster.is_never_promoted(name)
        for obstacle in probes.archive_obstacles:
            text = f"it could not archive WAL as the primary: {obstacle}"
            yield finding("archive_would_fail", name, text, NOTE if is_idle else "")


def check_poolers(cluster: Cluster) -> Iterator[Finding]:
    for probes in cluster.probes.values():
        for pooler, why in probes.blocked_poolers.items():
            yield finding("pooler_blocked", None, f"pooler {pooler} does not serve clients: {why}")
