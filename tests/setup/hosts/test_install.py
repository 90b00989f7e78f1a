"""What `pgregent install` does to a host, and when it refuses to touch it."""

import json
import os
import shutil
import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest

from pgregent.core.errors import Refused
from pgregent.postgres.system import mounts
from pgregent.setup.hosts import agent_start, certificates, keepalived, system_files
from tests.rigs.api.statuses import status_json
from tests.setup.hosts.init_helpers import FOURTH, HOSTS, edit, share
from tests.setup.hosts.sandbox_helpers import (
    AGENT,
    DB2,
    DB3,
    ETCD,
    PACKAGE_UNIT,
    USERS,
    ZOOKEEPER,
    Host,
    Peer,
    host,
)

__all__ = ["host"]

MEMBER = {"pgregent-etcd", "pgregent", "pgregent-haproxy", "pgregent-haproxy-watch"}


def install_first(host: Host, *options: str, hosts: tuple[str, ...] = HOSTS) -> None:
    host.init(*options, hosts=hosts)
    host.install()
    host.write("/var/lib/pgregent-etcd/member/wal/0.wal", "")


@pytest.fixture
def new(host: Host) -> Host:
    """The folders are written, and nothing is installed."""
    host.init()
    return host


@pytest.fixture
def installed(host: Host) -> Host:
    install_first(host)
    return host


def change_agents(host: Host, hold: int = 61) -> None:
    """Change agent.yml and haproxy.cfg in the folders."""
    share(host.out, f"  pgregent: {{hold_timeout: {hold}}}")
    host.pgregent("init")


def test_a_first_installation_starts_the_services_with_private_files(new: Host) -> None:
    said = new.install()
    assert new.running() == MEMBER == {name for name, one in new.units.items() if one.is_enabled}
    assert new.changes[0].endswith("pgregent-etcd")
    assert "first servers of a new DCS" in said
    assert "No DCS server reports a majority" in said
    expected = {
        "agent.yml": "root:postgres 640",
        "env": "root:postgres 640",
        "host.pem": "postgres:postgres 600",
        "members/db2.yml": "postgres:postgres 600",
        "etcd.pem": "etcd:etcd 600",
        "haproxy.cfg": "haproxy:haproxy 600",
        "ca.crt": "root:root 644",
    }
    assert {file: new.access(new.etc / file) for file in expected} == expected
    for file in expected:
        assert (new.etc / file).read_text() == (new.out / "db1" / file).read_text()
    assert new.access(new.data_dir.parent) == "postgres:postgres 700"
    assert new.access(new.path("/var/lib/pgregent/installed")) == "root:root 700"
    assert (new.reload_checks, new.run_as_postgres) == ([], [])


def test_a_strict_umask_hides_no_directory_from_the_services(new: Host) -> None:
    before = os.umask(0o077)
    try:
        new.install()
    finally:
        os.umask(before)
    assert new.access(new.etc) == new.access(new.etc / "members") == "root:root 755"


def test_a_check_changes_nothing(new: Host) -> None:
    assert "start pgregent-haproxy" in new.install("--check")
    assert (new.changes, new.etc.exists()) == ([], False)


def test_a_second_installation_changes_nothing(installed: Host) -> None:
    assert "nothing to change" in installed.install()
    assert installed.changes == []


def test_a_witness_runs_only_the_dcs(host: Host) -> None:
    host.init("--witness", "db1")
    host.install()
    assert (host.running(), host.data_dir.parent.exists()) == ({"pgregent-etcd"}, False)
    assert host.access(host.etc / "host.pem") == "root:root 600"


def test_a_fourth_host_runs_no_dcs_and_reports_the_others(host: Host) -> None:
    host.init(hosts=(*HOSTS, FOURTH))
    host.address = FOURTH.partition("=")[2]
    host.network.etcd_runs_on(DB2, DB3)
    assert "2 of its 3 servers; missing: 192.0.2.11" in host.install(name="db4")
    assert host.running() == MEMBER - {"pgregent-etcd"}


def test_only_the_services_of_changed_files_reload(installed: Host) -> None:
    edit(installed.etc / "agent.yml", "tags: {}", "tags: {nofailover: true}")
    (installed.etc / "agent.yml").chmod(0o600)
    change_agents(installed)
    installed.install()
    assert installed.changes == ["reload pgregent", "reload pgregent-haproxy"]
    assert installed.reload_checks == ["db1"]
    text = (installed.etc / "agent.yml").read_text()
    assert ("nofailover: true}" in text, "hold_timeout: 61" in text) == (True, True)
    assert (installed.etc / "agent.yml").stat().st_mode & 0o777 == 0o600
    assert "nothing to change" in installed.install()


def test_a_failed_reload_is_repeated(installed: Host) -> None:
    change_agents(installed)
    installed.failing.add("reload")
    assert "Job failed. See `journalctl -u pgregent`" in installed.install(code=1)
    installed.failing.clear()
    installed.install()
    assert "reload pgregent" in installed.changes


def test_a_service_that_dies_of_its_new_file_is_reloaded_again(installed: Host) -> None:
    change_agents(installed)
    installed.unit("pgregent-haproxy").crashes = True
    installed.install(code=1)
    installed.unit("pgregent-haproxy").crashes = False
    installed.install()
    assert "reload pgregent-haproxy" in installed.changes


def test_a_service_that_keeps_exiting_is_no_success(new: Host) -> None:
    new.unit("pgregent-haproxy-watch").crashes = True
    assert "pgregent-haproxy-watch" in new.install(code=1).splitlines()[-1]


def test_an_agent_that_runs_but_does_not_start_is_no_success(
    new: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_start, "accepts", lambda *_: False)
    assert "journalctl -u pgregent`" in new.install(code=1).splitlines()[-1]


def test_a_stopped_or_disabled_service_is_started_again(installed: Host) -> None:
    change_agents(installed)
    installed.unit("pgregent").is_running = False
    installed.unit("pgregent-etcd").is_enabled = False
    installed.install()
    assert installed.changes == [
        "enable pgregent-etcd",
        "enable --now pgregent",
        "reload pgregent-haproxy",
    ]
    assert installed.reload_checks == []


def test_a_conflict_changes_nothing_until_the_file_is_kept(installed: Host) -> None:
    file = installed.etc / "haproxy.cfg"
    file.write_text("# All my own.\n")
    change_agents(installed)
    assert f"--keep {file}" in installed.refuses()
    installed.install("--keep", str(file))
    assert file.read_text() == "# All my own.\n"


def test_a_file_of_the_operator_is_not_overwritten(new: Host) -> None:
    new.write(new.etc / "agent.yml", "# Mine.\n")
    new.etc.chmod(0o755)
    assert "foreign_file" in new.refuses()


def test_a_removed_member_disappears_for_the_watchers(host: Host) -> None:
    install_first(host, hosts=(*HOSTS, FOURTH, "db5=192.0.2.15"))
    (host.etc / "members/db5.yml").unlink()
    host.pgregent("init", "--remove", "db4", "--remove", "db5")
    host.install()
    assert sorted(file.name for file in (host.etc / "members").iterdir()) == [
        "db1.yml",
        "db2.yml",
        "db3.yml",
        "db4.removed",
    ]
    assert "restart pgregent-haproxy-watch" in host.changes
    assert "nothing to change" in host.install()


def test_a_new_key_does_not_restart_the_watchers(installed: Host) -> None:
    edit(installed.out / "cluster.yml", "  key: ", "  key: new")
    installed.pgregent("init")
    installed.install()
    assert installed.changes == ["reload pgregent"]
    assert '"new' in (installed.etc / "members/db2.yml").read_text()


def test_only_root_on_the_right_host_with_systemd_can_install(new: Host) -> None:
    assert "wrong_host" in new.refuses("install", str(new.out / "db2"), "--force")
    new.uid = 1000
    assert "sudo" in new.refuses()
    new.uid = 0
    new.failing.add("show")
    assert "systemd" in new.install(code=1)
    new.path("/run/systemd/system").rmdir()
    assert "systemd is not running" in new.refuses()


def test_an_installation_by_hand_is_not_taken_over(new: Host) -> None:
    new.etc.mkdir(mode=0o750)
    assert "by hand" in new.refuses()


def test_a_damaged_or_newer_folder_is_refused(new: Host) -> None:
    manifest = new.out / "db1/host.json"
    edit(manifest, '"haproxy-watch"', '"of-a-later-release"')
    assert "of-a-later-release" in new.refuses()
    manifest.write_text("{")
    assert "damaged_file" in new.refuses()
    manifest.write_bytes(b"\xff")
    assert "UTF-8" in new.refuses()


@pytest.mark.parametrize(
    ("layout", "command"),
    [("debian", "apt-get install etcd-server haproxy"), ("rpm", "dnf install etcd haproxy")],
)
def test_missing_programs_are_named_by_their_packages(
    host: Host, layout: str, command: str
) -> None:
    host.init("--layout", layout)
    host.path("/usr/bin/etcd").unlink()
    host.path("/usr/sbin/haproxy").unlink()
    host.add_program("haproxy", "")  # The package's units do not run it from there.
    assert host.refuses().rstrip().endswith(command)


def test_a_masked_unit_or_a_used_port_is_named(new: Host) -> None:
    new.unit("pgregent-haproxy").is_masked = True
    assert "pgregent-haproxy.service is masked" in new.refuses()
    new.unit("pgregent-haproxy").is_masked = False
    new.used_ports.add(8008)
    assert "port_in_use" in new.refuses()


def test_the_ports_of_running_services_are_no_obstacle(installed: Host) -> None:
    installed.used_ports |= {5432, 8008, 2379}
    installed.install()


def test_the_data_needs_its_disk_and_its_version(new: Host) -> None:
    new.path("/var/lib/postgresql").rmdir()
    assert "mount the disk" in new.refuses()
    new.write(new.data_dir / "PG_VERSION", "14\n")
    assert "is of PostgreSQL 14, but this folder would run 15" in new.refuses()
    new.major = 14
    assert f"create {new.data_dir.parent}" not in new.install()


def test_an_error_names_the_file_that_has_it(installed: Host) -> None:
    edit(installed.etc / "agent.yml", "tags: {}", "tags: [")
    assert str(installed.etc / "agent.yml") in installed.refuses()
    (installed.etc / "agent.yml").unlink()
    edit(installed.out / "db1/agent.yml", "tags: {}", "tags: [")
    assert str(installed.out / "db1/agent.yml") in installed.refuses()


# --- files that postgres could change -----------------------------------------------------------


def test_root_uses_no_file_that_postgres_can_change(installed: Host) -> None:
    for exposed in (installed.out, installed.out / "db1/env", installed.etc):
        installed.exposed = {exposed}
        assert f"postgres can change {exposed}" in installed.refuses()


def test_root_does_not_follow_the_links_of_postgres(new: Host) -> None:
    new.exposed.add(new.path("/var/lib/postgresql"))
    new.data_dir.parent.symlink_to(new.root / "absent")
    assert "create it yourself" in new.install(code=2)
    new.data_dir.parent.unlink()
    new.install()
    assert (new.run_as_postgres, new.data_dir.parent.is_dir()) == (["mkdir", "mkdir"], True)
    assert new.data_dir.parent not in new.owners


def test_the_files_of_an_earlier_release_become_roots(installed: Host) -> None:
    files = {installed.etc / name for name in ("agent.yml", "env", "host.pem")}
    installed.exposed |= files
    installed.owners |= dict.fromkeys(files, (USERS["postgres"], USERS["postgres"]))
    said = installed.install()
    assert {file.name: installed.access(file) for file in files} == {
        "agent.yml": "root:postgres 640",
        "env": "root:postgres 640",
        "host.pem": "postgres:postgres 600",
    }
    assert "diff" not in said
    assert not (installed.etc / "env.untrusted").exists()


def test_what_postgres_may_have_written_is_not_trusted(installed: Host) -> None:
    shell, agent = installed.etc / "env", installed.etc / "agent.yml"
    generated = shell.read_text()
    shell.write_text(f"{generated}echo planted\n")
    edit(agent, "tags: {}", "tags: {nofailover: true}")
    installed.exposed |= {shell, agent}
    said = installed.install()
    assert shell.read_text() == generated
    assert "planted" in (installed.etc / "env.untrusted").read_text()
    assert ("nofailover: true}" in agent.read_text(), "diff" in said) == (True, True)


def test_roots_own_edits_of_its_shell_file_stay(installed: Host) -> None:
    edit(installed.etc / "env", "PGUSER=pgregent", "PGUSER=mine")
    installed.install()
    assert "PGUSER=mine" in (installed.etc / "env").read_text()


@pytest.mark.parametrize("is_exposed", [False, True])
def test_postgres_cannot_choose_a_directory_for_root_to_create(
    installed: Host, is_exposed: bool
) -> None:
    chosen = installed.root / "chosen"
    edit(installed.etc / "agent.yml", str(installed.data_dir), f"{chosen}/main")
    installed.exposed = {installed.etc / "agent.yml"} if is_exposed else set()
    installed.install(code=2 if is_exposed else 0)
    assert chosen.exists() != is_exposed


def test_an_unchanged_exposed_file_may_name_a_new_directory(installed: Host) -> None:
    installed.data_dir.parent.rmdir()
    installed.exposed.add(installed.etc / "agent.yml")
    installed.install()
    assert installed.data_dir.parent.is_dir()


def test_a_missing_user_is_named(new: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(USERS, "haproxy")
    assert "the user haproxy does not exist" in new.refuses()


# --- without the Debian package ---------------------------------------------------------------


@pytest.fixture
def from_wheel(new: Host, monkeypatch: pytest.MonkeyPatch) -> Host:
    new.path(PACKAGE_UNIT).unlink()
    new.path("/etc/logrotate.d").mkdir()
    new.add_program("pgregent", "")
    monkeypatch.setattr(system_files.sysconfig, "get_path", lambda _: str(new.root / "bin"))
    return new


def test_without_the_package_the_units_name_this_hosts_programs(from_wheel: Host) -> None:
    host = from_wheel
    host.path("/usr/sbin/haproxy").unlink()
    host.add_program("haproxy", "")
    host.install()
    units = host.path("/etc/systemd/system")
    assert {file.stem for file in units.iterdir()} == MEMBER
    assert f"{host.root}/bin/pgregent " in (units / "pgregent.service").read_text()
    assert f"{host.root}/bin/haproxy " in (units / "pgregent-haproxy.service").read_text()
    assert "=/usr/bin/etcd" in (units / "pgregent-etcd.service").read_text()
    assert host.access(host.path("/etc/logrotate.d/pgregent")) == "root:root 644"
    assert host.changes[0] == "daemon-reload"
    host.write("/var/lib/pgregent-etcd/member/wal/0.wal", "")
    assert "nothing to change" in host.install()


def test_without_the_package_postgres_must_be_able_to_run_pgregent(from_wheel: Host) -> None:
    host = from_wheel
    host.exposed = {host.root / "bin"}
    assert "postgres can change" in host.refuses()
    host.exposed.clear()
    host.failing.add("daemon-reload")
    host.install(code=1)
    assert host.running() == set()
    shutil.rmtree(host.path("/etc/logrotate.d"))
    assert "install logrotate" in host.refuses()
    host.add_program("pgregent", "exit 1")
    assert "/opt/pgregent" in host.refuses()


def test_a_witness_needs_neither_postgres_nor_logrotate(host: Host) -> None:
    host.init("--witness", "db1")
    host.path(PACKAGE_UNIT).unlink()
    host.install()
    assert host.run_as_postgres == []


# --- backups and a virtual IP address ---------------------------------------------------------


@pytest.fixture
def with_backups(host: Host) -> Host:
    (host.root / "repository").mkdir()
    host.add_program("pgbackrest", "")
    host.init("--pgbackrest", str(host.root / "repository"))
    return host


def test_pgbackrests_file_replaces_only_the_packaged_one(with_backups: Host) -> None:
    host = with_backups
    old = host.write("/etc/pgbackrest.conf", "[global]\nrepo1-path=/mine\n")
    assert "would hide" in host.refuses()
    old.write_text("[global]\n# An example.\n\nrepo1-path=/var/lib/pgbackrest\n")
    included = host.write("/etc/pgbackrest/conf.d/mine.conf", "[main]\npg1-port=1\n")
    assert "has the stanza main" in host.refuses()
    included.write_text("[global]\nprocess-max=9\n")
    host.install()
    file = host.path("/etc/pgbackrest/pgbackrest.conf")
    assert host.access(file) == "root:postgres 640"
    assert "process-max" not in file.read_text()
    old.write_text("[global]\nrepo1-path=/not-read-any-more\n")
    host.install()


def test_backups_need_their_program(with_backups: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    (with_backups.root / "bin/pgbackrest").unlink()
    monkeypatch.setenv("PATH", str(with_backups.root / "bin"))
    assert "apt-get install pgbackrest" in with_backups.refuses()


def test_without_backups_pgbackrest_is_not_looked_at(
    new: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    new.write("/etc/pgbackrest.conf", "[global]\nrepo1-path=/mine\n")
    monkeypatch.setenv("PATH", str(new.root / "bin"))
    new.install()


@pytest.mark.parametrize(
    ("option", "is_local"),
    [("", True), ("repo1-type: cifs", True), ("repo1-type: s3", False), ("repo1-host: b", False)],
)
def test_a_local_repository_must_be_mounted(
    with_backups: Host, option: str, is_local: bool
) -> None:
    host = with_backups
    edit(host.out / "cluster.yml", "pgbackrest:\n", f"pgbackrest:\n  {option}\n")
    host.pgregent("init")
    (host.root / "repository").rmdir()
    assert ("mount pgBackRest's" in host.install(code=2 if is_local else 0)) == is_local


def test_a_writable_mount_point_does_not_pass_for_the_repository(
    with_backups: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = with_backups
    repository = host.root / "repository"
    monkeypatch.setattr(mounts, "FSTAB", host.write("/etc/fstab", f"nas:/b {repository} nfs\n"))
    assert f"mounted at {repository}" in host.refuses()
    monkeypatch.setattr(mounts, "mount_points", lambda: {repository})
    host.install()


def test_the_virtual_ip_gets_the_interface_of_its_subnet(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    def let_ip_print(text: str) -> None:
        program = SimpleNamespace(run=lambda *_, **__: SimpleNamespace(stdout=text.encode()))
        monkeypatch.setattr(keepalived, "subprocess", program)

    def set_links(**addresses: str) -> None:
        links = [
            {"ifname": name, "addr_info": [{"local": one[:-3], "prefixlen": int(one[-2:])}]}
            for name, one in addresses.items()
        ]
        let_ip_print(json.dumps([{"ifname": "down0"}, *links]))

    host.init("--virtual-ip", "192.0.2.200")
    let_ip_print("")
    assert "not in the subnet" in host.refuses()
    set_links(eth0="192.0.2.11/25", eth1="192.0.2.201/24")
    assert "not in the subnet" in host.refuses()
    set_links(eth0="192.0.2.99/24", eth1="192.0.2.11/24")
    host.install()
    text = (host.etc / "keepalived.conf").read_text()
    assert "interface eth1\n" in text
    assert text.partition("unicast_peer {")[2].partition("}")[0].split() == [DB2, DB3]


# --- the other hosts --------------------------------------------------------------------------


def test_a_host_without_etcds_data_joins_in_its_old_place(new: Host) -> None:
    new.network.etcd_runs_on(DB2, DB3)
    said = new.install()
    assert "in place of db1" in said
    assert [one["ID"] for one in new.network.members] == ["id-db2", "id-db3", "id-new"]
    assert "3 of its 3 servers." in said
    assert not (new.etc / "etcd-join.env").exists()


def test_an_interrupted_join_is_finished(new: Host) -> None:
    new.network.etcd_runs_on(DB2, DB3)
    new.dcs_can_serve = False
    assert "it does not serve" in new.install(code=1)
    assert (new.etc / "etcd-join.env").read_text().splitlines() == [
        "ETCD_INITIAL_CLUSTER_STATE=existing",
        f"ETCD_INITIAL_CLUSTER=db2=https://{DB2}:2380,db3=https://{DB3}:2380,"
        "db1=https://192.0.2.11:2380",
    ]
    new.dcs_can_serve = True
    new.unit("pgregent-etcd").is_running = False
    assert "in place of" not in new.install()
    assert len(new.network.members) == 3


def test_a_join_file_goes_once_the_server_has_data(installed: Host) -> None:
    installed.network.etcd_runs_on(installed.address, DB2)
    join = installed.write(installed.etc / "etcd-join.env", "")
    installed.install()
    assert (join.exists(), len(installed.network.members)) == (False, 3)


def test_a_first_server_that_the_others_await_is_not_replaced(new: Host) -> None:
    new.network.add_member("db1", new.address, has_started=False)
    new.network.add_member("db2", DB2)
    new.network.etcd_runs_on(DB2, DB3)
    assert "first servers" in new.install()
    assert new.network.members[0]["ID"] == "id-db1"


def test_a_new_host_replaces_only_an_unlisted_server_that_is_down(new: Host) -> None:
    network = new.network
    for name, address in (("db2", DB2), ("db3", DB3), ("gone", "192.0.2.8"), ("up", "192.0.2.9")):
        network.add_member(name, address, has_started=name != "db3")
    network.etcd_runs_on(DB2, "192.0.2.9")
    new.install()
    assert [one["ID"] for one in network.members] == ["id-db2", "id-db3", "id-up", "id-new"]


def test_a_join_waits_for_etcd_but_not_after_a_refusal(new: Host) -> None:
    new.network.etcd_runs_on(DB2, DB3)
    new.network.refusals = ["permission denied"]
    assert "`member remove` failed: permission denied" in new.install(code=1)
    new.network.refusals = ["etcdserver: unhealthy cluster"] * 2
    new.install()


def test_a_server_without_a_majority_is_no_reason_for_a_new_dcs(new: Host) -> None:
    new.network.etcd_runs_on(DB3, role="")
    assert "register db1" in new.install("--check")


def test_an_etcd_that_does_not_join_the_others_is_no_success(installed: Host) -> None:
    installed.network.etcd_runs_on(DB2, DB3)
    assert "it does not serve" in installed.install(code=1)
    installed.network.peers[installed.address, ETCD] = Peer("member", cluster_id=2)
    assert "separate clusters" in installed.install(code=1)


def test_a_zookeeper_forms_no_second_ensemble(host: Host) -> None:
    host.init("--dcs", "zookeeper")
    host.network.peers |= {(DB2, ZOOKEEPER): Peer("standalone"), (DB3, ZOOKEEPER): Peer()}
    assert "second DCS" in host.refuses()
    del host.network.peers[DB3, ZOOKEEPER]
    assert "1 of its 3 servers" in host.install()
    assert (host.etc / "myid").read_text() == "1\n"
    host.network.peers[DB3, ZOOKEEPER] = Peer()
    host.install()


def untrusted(code: int) -> ssl.SSLCertVerificationError:
    error = ssl.SSLCertVerificationError()
    error.verify_code, error.verify_message = code, "refused"
    return error


@pytest.mark.parametrize(
    ("error", "cuts_off"),
    [
        (untrusted(20), True),
        (ssl.SSLError(), True),
        (ConnectionResetError(), True),
        (untrusted(10), False),
        (TimeoutError(), False),
    ],
)
def test_new_certificates_must_not_cut_the_host_off(
    installed: Host, error: Exception, cuts_off: bool
) -> None:
    """A server whose own certificate has expired is cut off anyway."""
    peer = Peer(rejection=lambda folder: None if folder == installed.etc else error)
    installed.network.peers[DB2, ETCD] = peer
    installed.install()
    installed.pgregent("init", "--renew")
    assert ("would cut db1 off" in installed.install(code=2 if cuts_off else 0)) == cuts_off


def test_a_new_ca_is_checked_before_it_issues_a_certificate(installed: Host) -> None:
    peer = Peer(rejection=lambda folder: None if folder == installed.etc else untrusted(20))
    installed.network.peers[DB2, ETCD] = peer
    installed.pgregent("init", "--new-ca")
    assert "would cut db1 off" in installed.refuses()


def test_a_host_that_is_cut_off_already_may_be_repaired(host: Host) -> None:
    host.init()
    rejecting = Peer(rejection=lambda _: ssl.SSLError())
    host.network.peers[DB2, AGENT] = rejecting
    assert "would cut db1 off" in host.refuses()
    host.network.peers = {(host.address, AGENT): rejecting}
    host.install()
    host.network.peers[DB2, AGENT] = rejecting
    host.pgregent("init", "--renew")
    host.install()


def test_the_other_agents_must_trust_the_folders_ca(new: Host) -> None:
    agent = new.network.peers[DB2, AGENT] = Peer(status=status_json(trusted_cas=["another"]))
    assert "does not trust the folder's CA" in new.refuses()
    for trusted in ([], ["another", (new.out / "ca.crt").read_text().strip()]):
        agent.status = {"trusted_cas": trusted}
        new.install("--check")


def test_an_invalid_certificate_is_not_installed(
    new: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    def expired(_ca: Path, certificate: Path) -> None:
        raise Refused(f"{certificate} is not valid")

    monkeypatch.setattr(certificates, "verify", expired)
    assert "host.pem is not valid" in new.refuses()
