"""Lists the areas of the tests, and the tests that `.ci/run` runs.

`python -m tests.rigs.suites.areas` prints the names of the areas for the workflow.
"""

import json

AREAS = (
    "setup/kubernetes",
    "member/agent",
    "common/adapters/peers",
    "core/models",
    "compose",
    "mutants",
    "core/simulator",
    "debian-13",
    "setup/hosts",
    "setup/adoption",
    "setup/conversion",
    "setup/second-site",
    "patroni",
    "releases",
    "operations/upgrade",
    "operations/rolling",
    "operations/backups",
    "member/warmup",
    "operations/standby-cluster",
    "scenario",
    "common/adapters/dcs",
    "entry/gate",
    "entry",
    "member/health",
    "chaos",
    "monitoring",
    "operations/doctor",
    "operations/comparison",
    "operations/report",
    "operations/web-page",
    "member/api",
    "cli",
    "setup/up",
    "operations/drill",
    "failover",
    "member/server",
    "postgres",
    "daemon",
    "common/periodic",
    "member/stalls",
    "member/config",
    "operations/client",
    "operations/jobs",
    "member/loss-reports",
    "common/manual",
    "common/messages",
    "packaging",
    "tools",
)
"""Each is a folder of tests/, whose name has underscores for the hyphens. An area that tests a
package has that package's name. `make test` takes the areas in this order, so those with long files
come first."""

SHARED_CLUSTER = "failover/test_first_failovers.py"
"""The only file whose servers `make test` starts."""

TOO_LONG_FOR_MAKE_TEST = (
    "common/adapters/dcs/test_dcs.py",
    "common/adapters/peers/test_dns.py",
    "common/adapters/peers/test_peers.py",
    "member/agent/test_downtime.py",
    "member/api/test_budget.py",
    "member/api/test_commands.py",
    "member/api/test_configuration.py",
    "member/api/test_monitoring.py",
    "member/api/test_restart.py",
    "member/api/test_server.py",
    "member/api/test_signed_operations.py",
    "member/api/test_switchover.py",
    "operations/backups/ownership/test_archive_guard.py",
    "operations/backups/ownership/test_regular_checks.py",
    "operations/backups/restore/test_restore_command.py",
    "cli/test_completion.py",
    "cli/test_start_up.py",
    "operations/comparison/test_many_rules.py",
    "member/config/test_limits.py",
    "member/config/test_lockfile.py",
    "daemon/test_loaded_modules.py",
    "operations/doctor/test_checks.py",
    "setup/hosts/test_dcs_repair.py",
    "setup/hosts/test_debian_defaults.py",
    "setup/hosts/test_init_files.py",
    "setup/hosts/test_install.py",
    "setup/hosts/test_open_proxies.py",
    "common/manual/test_pages.py",
    "common/manual/test_remedies.py",
    "patroni/files/test_patroni_files.py",
    "member/server/archive/files/test_directory.py",
    "member/server/archive/files/test_old_timelines.py",
    "member/server/archive/files/test_stopped_server.py",
    "member/server/standby/test_archived_wal.py",
    "member/server/standby/test_comparison.py",
    "member/server/standby/test_wal_from_peers.py",
    "member/server/storage/test_inspection.py",
    "member/server/storage/test_markers.py",
    "member/server/storage/test_old_tablespaces.py",
    "postgres/wal/test_postgres_wal.py",
    "releases/stored/test_stored_data.py",
    "operations/report/test_command.py",
    "operations/report/test_secrets.py",
    "setup/up/test_supervise.py",
    "operations/upgrade/test_upgrade_directories.py",
    "member/warmup/cache/test_warmer.py",
)
"""Files with unmarked tests that take more than about three seconds together. `make test` has no
time for those, so `.ci/run` runs them."""

NOT_IN_CI = frozenset({"debian-13"})
"""Building this area's root would take too much of the time of `.ci/run`."""

IN_CI = (
    # The seeds that once failed, and the remaining stories.
    "core/simulator/schedules/test_regressions.py",
    "core/simulator/schedules/test_sim.py::test_false_alarms_break_no_invariant",
    "core/simulator/schedules/test_cli.py",
    "core/simulator/stories/",
    "mutants/test_mutants.py::test_only_the_expected_assertion_catches_a_mutant",
    # Failovers on real servers.
    "failover/test_asynchronous.py",
    "failover/test_lost_winner.py",
    "failover/test_missing_disks.py::test_a_standby_waits_for_its_disk",
    "failover/test_pglogical.py::test_a_lost_host",
    "failover/test_primary.py",
    "failover/test_repair_in_place.py::test_an_interrupted_repair",
    "member/server/datadir/test_rewind.py::test_the_archive_has_the_wal_that_both_sides_have_removed[pg18",
    "failover/test_services.py::test_everything_is_killed_at_once",
    "failover/test_standby.py::test_the_primary_is_killed_while_a_standby_is_away",
    "failover/test_two_nodes.py::test_the_standby_takes_over_from_a_killed_primary",
    "failover/test_stale_walsender.py::test_a_restarted_standby_gets_its_slot_back[pg15",
    # The checks that keep a member from destroying data, slots or sessions.
    "member/server/datadir/test_kept_wal.py::test_diverged_wal_with_a_gap",
    "member/server/datadir/test_repair.py::test_diverged_wal_is_saved_first",
    "member/server/datadir/test_rewind.py::test_a_refused_login_leaves_the_data_usable[pg18",
    "member/server/conf/test_settings.py::test_slots_that_are_kept_and_left_alone",
    "member/server/archive/test_wal_archive.py::test_a_different_file_of_that_name",
    "member/server/control/test_commit_release.py::test_an_outdated_observation",
    "member/server/waiting_commits/test_suspension.py::test_no_cancel_request_ends_the_wait[pg18",
    "operations/backups/restore/test_restore_links.py",
    "setup/hosts/test_etcd_join.py::test_a_running_server_keeps_its_place",
    "entry/haproxy/test_haproxy.py::test_a_starting_watcher_closes_no_session",
    # The previous release reads what is stored today.
    "releases/stored/test_downgrade.py",
    # What a restore chooses, and what an adoption writes.
    "operations/backups/restore/test_restore_plan.py",
    "operations/backups/restore/test_restore_wal_search.py",
    "setup/adoption/test_adopt_writes.py",
    # Each way back from a backup, with the newest pgBackRest and data of another version.
    *(
        f"operations/backups/paths/test_ordinary_backups.py::test_{rule}[newest"
        for rule in (
            "a_backup_with_damaged_pages_is_passed_over",
            "the_programs_are_those_of_the_data",
            "the_present_files_replace_those_of_the_backup",
            "writable_data_runs_no_subscription",
            "only_production_writes_to_its_archive",
            "no_other_server_can_take_the_timeline",
        )
    ),
    # At least one slow test of each other area.
    "setup/up/test_tutorial.py",
    "postgres/collations/test_collations.py",
    "postgres/conf/test_read_back.py::test_maps_are_read_as_postgresql_reads_them_and_read_back_equal[pg15",
    "member/loss_reports/test_lasting_reports.py::test_a_report_outlasts_its_host_until_its_remedy_clears_it",
    "chaos/test_chaos_dcs.py::test_agents_take_the_files[etcd",
    "common/adapters/dcs/etcd/test_etcd.py::test_the_primary_killed",
    "member/server/slots/test_logical_slots.py::test_a_subscriber_misses_nothing[pg15-publisher-pg18",
    "entry/pgbouncer/test_pooler.py::test_planned_changes_fail_no_transaction",
    "setup/hosts/test_production.py::test_installed_hosts_fail_over_without_losing_a_commit",
    "releases/test_releases.py::test_failovers_on_the_way_there_and_back",
    "releases/test_releases.py::test_an_upgrade_and_the_way_back_are_not_noticed",
    "releases/test_heartbeat_releases.py",
    "releases/test_refusal.py::test_an_old_guard",
    "releases/test_refusal.py::test_an_old_agent_of_another_member",
    "operations/backups/restore/test_restore.py::test_restores_an_undo_a_failover_and_new_hosts",
    "operations/backups/test_versions.py::test_backups_go_on_after_the_loss_of_all_hosts[pg15-newest-directory",
    "operations/standby_cluster/test_standby_cluster.py::test_the_sites_change_places[",
    "operations/standby_cluster/test_replaced_site.py::test_a_lost_site_learns_from_the_archive",
    "operations/upgrade/test_upgrade.py::test_a_major_upgrade_keeps_data_files_and_redundancy[to-pg18",
    "operations/rolling/test_procedure.py::test_a_restart_stops_at_the_first",
    "common/adapters/dcs/zookeeper/test_zookeeper.py::test_zookeeper_comes_back_empty_under_a_running_cluster",
    "compose/containers/test_report.py::test_failover_when_the_master_is_stopped",
    "member/agent/settings/test_agent_settings.py::test_a_patroni_file_creates_the_same_cluster_as_patroni",
    "common/adapters/dcs/test_dcs.py::test_successful_cas_calls_form_one_chain",
    "common/adapters/dcs/consul/test_dcs_consul.py::test_consul_is_restored_and_emptied",
    "member/server/test_postgres_port.py::test_a_diverged_primary_is_rewound_and_follows",
    "setup/kubernetes/test_node.py::test_a_killed_primary_is_replaced_without_losing_a_commit",
    "core/models/test_model_quorum.py",
    "member/warmup/cache/test_warm_cache.py::test_a_switchover_waits_for_a_warm_candidate",
    "monitoring/test_dashboard.py::test_a_healthy_cluster_raises_no_alert",
    "packaging/test_wheel.py::test_every_module_finds_what_it_imports",
    "setup/adoption/test_adopt_asynchronous.py",
    "setup/conversion/test_conversion.py::test_clients_get_the_same_from_the_cluster",
    "scenario/test_scenario.py::test_backup_and_consumers_survive_a_switchover",
    "common/adapters/peers/test_reconnect.py::test_a_probe_waits_for_a_distant_member",
    "common/adapters/peers/test_peers.py",
    "entry/gate/test_choice_model.py",
    "entry/gate/test_gate.py::test_a_thousand_idle_sessions",
    "member/api/permissions/test_who_may_do_what.py",
    "member/agent/peers/test_different_passwords.py",
    "releases/test_key_releases.py",
    "member/api/test_cluster.py::test_agents_with_tls_are_asked_with_it",
    "cli/test_cli.py::test_a_port_that_is_taken_names_its_process",
    "operations/client/test_old_agents.py::test_the_agent_of_release_0_6_is_recognized",
    "member/config/test_long_names.py",
    "daemon/test_container_output.py",
    "daemon/test_process_one.py::test_a_state_directory_outside_the_volume_is_refused",
    "operations/doctor/test_real_cluster.py::test_a_new_cluster_is_ok",
    "operations/comparison/test_equalize.py::test_values_of_the_primary",
    "operations/report/test_report_cluster.py::test_without_the_dcs_and_with_a_frozen_agent",
    "member/stalls/test_real_cluster.py",
    "operations/drill/test_drill.py::test_a_lost_row_is_reported",
    "entry/gate/test_gate.py::test_cancel_of_a_tls_session_reaches_its_standby",
    "patroni/keys/test_key_ownership.py::test_a_plain_key_is_replaced_by_its_version",
    "operations/web_page/test_browser.py::test_page_switches_to_another_agent_and_shows_the_failover",
    "member/health/test_agreement.py::test_faults_and_their_repair",
    "common/manual/test_site.py",
    "common/manual/test_following.py::test_the_addresses_of_a_command_and_of_the_alerts_open",
    "tools/suites/test_plugins.py::test_a_failed_test_leaves_nothing_for_the_next",
)
"""The tests of `.ci/run`, as prefixes of node ids below tests/. Every area with slow tests has
one, unless it is in NOT_IN_CI. `.ci/run` leaves out the tests that are `exhaustive`, and those that
`make test` has run. It adds the catchers of the safety mutants."""


def folder_of(area: str) -> str:
    """Return the path below tests/ of an area, or of another folder that is named like one."""
    return area.replace("-", "_")


def area_of(path: str) -> str | None:
    """Return the area of a path below tests/, or None if it is in no area's folder."""
    return next((area for area in AREAS if path.startswith(f"{folder_of(area)}/")), None)


if __name__ == "__main__":
    print(json.dumps(sorted(AREAS)))
