"""Tests that a report has no password or key, wherever one is configured or logged."""

import json
import re
from typing import Any, get_args
from urllib.parse import quote

import pytest
import yaml
from pydantic import SecretStr

from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.environment import _settings
from pgregent.member.config.masking import KnownSecrets
from pgregent.member.config.redact import HIDDEN
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.sections.base import all_keys, plain_type, section_in
from pgregent.member.config.shown_values import redact_dynamic, redact_member
from pgregent.member.config.yaml_document import Keys, dotted
from pgregent.operations.report.member import configured_member
from tests.operations.report.agents import BEGAN, NAMES, Agents, merged

MARK = "Marked"
SHOWN = """
    scope name site namespace listen connect_address proxy_address host hosts peers port protocol
    scheme dc consistency scope_label username certfile keyfile cafile cacert cert sslmode sslcert
    sslkey sslrootcert sslcrl sslcrldir gssencmode channel_binding token_file ciphers verify_client
    allowlist server_tokens data_dir bin_dir config_dir custom_conf pgpass path dir device mode
    pgbouncer_auth_file type level traceback_level loggers replicatefrom basebackup full diff incr
    test ignore sites member synchronous_mode synchronous_cross_site slots permanent_slots
    permanent_replication_slots ignore_slots primary_slot_name recovery_min_apply_delay
    asynchronous_subscriptions pg_ident zookeeper.key etcd3.key consul.key
"""
"""The keys whose values are names, addresses, paths or choices. Think before you add one."""


def nested(keys: Keys, value: object) -> Any:
    return {keys[0]: nested(keys[1:], value)} if keys else value


def holds_secret(kind: Any) -> bool:
    return kind is SecretStr or any(map(holds_secret, get_args(kind)))


def test_only_the_harmless_keys_of_the_schema_are_shown() -> None:
    shown = SHOWN.split()
    for schema, redact in ((AgentConfig, redact_member), (Dcs, redact_dynamic)):
        for keys, info in all_keys(schema).items():
            is_harmless = keys[-1] in shown or dotted(keys) in shown
            if section_in(info) is None and not is_harmless:
                text = f"program {MARK}"
                for value in (text, [text], {"some": text}):
                    assert MARK not in json.dumps(redact(nested(keys, value)).shown), keys


def test_every_secret_of_the_schema_is_known_for_the_logs() -> None:
    fields = all_keys(AgentConfig).items()
    places = [keys for keys, info in fields if holds_secret(plain_type(info))]
    assert len(places) >= 13
    for keys in places:
        value = {"url": "http://me:plain@host", "auth_data": {"digest": "me:plain"}}
        found = redact_member(nested(keys, value.get(str(keys[-1]), "plain")))
        assert "plain" in found.secrets and "plain" not in json.dumps(found.shown), keys


def test_a_key_that_sounds_secret_is_not_a_plain_text() -> None:
    """Such a key would be hidden in the configuration, but not removed from the logs."""
    for keys, info in all_keys(AgentConfig).items():
        if re.search("password|secret|token$|^key$|credential", str(keys[-1])):
            assert plain_type(info) is not str, keys


def test_the_secrets_in_variables_are_known(agents: Agents) -> None:
    names = [name for name, setting in _settings().items() if setting.is_secret]
    assert "PATRONI_SUPERUSER_PASSWORD" in names
    (file := agents.base / "secret").write_text("plain\n")
    for name in (one for one in names if one.startswith("PATRONI_") or one == "PGREGENT_KEY"):
        text = {"URL": "http://me:plain@host", "DATA": "digest: me:plain"}
        environ = {name: text.get(name.rpartition("_")[2], "plain")}
        assert "plain" in configured_member(agents.file("n1"), environ).secrets, name
    from_file = {"PGREGENT_REPLICATION_PASSWORD_FILE": str(file)}
    assert "plain" in configured_member(agents.file("n1"), from_file).secrets


def marked(document: str, member: str) -> tuple[Any, list[str]]:
    """Parse YAML in which each `§` stands for another secret. Return the secrets too."""
    secrets = [f"{MARK}{member}x{number}x" for number in range(document.count("§"))]
    for secret in secrets:
        document = document.replace("§", secret, 1)
    return yaml.safe_load(document), secrets


SHARED = """
unknown: §
standby_cluster: {restore_command: fetch § %f %p, archive_cleanup_command: clean --auth=§}
postgresql:
  parameters:
    archive_command: AWS_SECRET_ACCESS_KEY=§ wal-g wal-push %p
    ssl_passphrase_command: echo §
    app.jwt: §
    misspelt_comand: run §
    max_connections: 123
  recovery_conf: {restore_command: "curl -u me:§ https://host/%f"}
  pg_hba: ['host all all all radius radiusservers=r radiussecrets="§"']
"""
OWN = """
unknown: {deep: [§]}
restapi: {auth: "me:§", http_extra_headers: {X-Auth: §}}
ctl: {authentication: {username: me, password: §}}
tags: {mine: §, nofailover: true}
log: {static_fields: {license: §}}
bootstrap:
  users: {admin: {password: §}}
  initdb: [{locale: §}]
  post_init: /bin/setup §
  method: mine
  mine: {command: /bin/restore §, login: §, recovery_conf: {restore_command: get §}}
  pg_hba: ['host all all all ldap ldapurl="ldap://me:§@host/dc=x"']
postgresql:
  authentication:
    superuser: {password: §}
    replication: {password: §}
    rewind: {username: rewinder, password: §}
  parameters:
    primary_conninfo: host=other password=§
    restore_command: fetch https://me:§@host/%f
    archive_command: curl -T %p https://host/§
    wal_level: logical
  pg_hba:
    - host all all 10.0.0.0/8 ldap ldapserver=l ldapbindpasswd=§
    - "hostssl all all all cert map=mine # was password=§"
  pg_ident: ["mine me postgres # token: §"]
  callbacks: {on_start: /bin/notify https://hooks.example/§}
  pre_promote: /bin/fence -p §
  before_stop: /bin/drain --token §
  create_replica_methods: [custom, basebackup]
  custom: {command: /bin/clone §, s3-key: §}
"""


@pytest.mark.parametrize("is_running", [True, False])
def test_marked_secrets_are_in_no_file(agents: Agents, is_running: bool) -> None:
    """Each member has its own secrets, and each logs all of them without any context."""
    dynamic, shared = marked(SHARED, "")
    agents.store(dynamic=dynamic)
    for name in ("n1", "n2"):
        own, secrets = marked(OWN, name)
        agents.write_file(name, **merged(own, {"bootstrap": {"dcs": dynamic}}))
        (agents.state_dir(name) / "dynamic.json").write_text(json.dumps(dynamic))
        (agents.state_dir(name) / "passwords.json").write_text(f'{{"me": "{MARK}Old"}}')
        lines = [f"before {secret} after" for secret in (*secrets, *shared, f"{MARK}Old")]
        if name == "n2":  # An agent drops the keys that have no effect, so it cannot log them.
            lines = [line for line in lines if line.split()[1] not in dropped(own)]
        text = "\n".join(lines)
        agents.log(name, text)
        agents.append(name, "stalls.json", {"why": text})
        (log := agents.file(name).with_name("log")).mkdir()
        (log / "postgresql.log").write_text(text)
    pending = {"ext.login": (f"{MARK}A", f"{MARK}B"), "max_connections": ("100", "123")}
    running = ("n1", "n2") if is_running else ("n2",)
    agents.serve(*running, tags={"mine": f"{MARK}Tag"}, pending_restart=pending)

    taken = agents.report("n1", "--postgresql-log")
    files = taken.archive.files
    assert not re.findall(rf"{MARK}\w*", taken.archive.everything + taken.message)
    for name in ("n1", "n2"):
        assert f"before {HIDDEN} after" in files[f"members/{name}/postgresql.log"]
        shown = yaml.safe_load(files[f"members/{name}/agent.yml"])
        assert shown["tags"] == {"nofailover": True, "mine": HIDDEN}
        assert shown["postgresql"]["parameters"]["wal_level"] == "logical"
        assert shown["postgresql"]["pre_promote"] == f"/bin/fence {HIDDEN}"
        assert shown["postgresql"]["create_replica_methods"] == [
            f"/bin/clone {HIDDEN}",
            "basebackup",
        ]
        assert shown["postgresql"]["pg_hba"] == [
            f"host all all 10.0.0.0/8 ldap {HIDDEN}",
            f"hostssl all all all cert map=mine {HIDDEN}",
        ]
    assert (
        yaml.safe_load(files["dynamic.yml"])["postgresql"]["parameters"]["max_connections"] == 123
    )


def dropped(own: Any) -> set[str]:
    conninfo = own["postgresql"]["parameters"]["primary_conninfo"]
    user = own["bootstrap"]["users"]["admin"]["password"]
    return {own["unknown"]["deep"][0], user, conninfo.rpartition("=")[2]}


@pytest.mark.parametrize(
    ("given", "shown", "secrets"),
    [
        ({"zookeeper": {"set_acls": {"digest:me:hash": ["ALL"], "sasl:me": []}}}, HIDDEN, {"hash"}),
        ({"etcd": {"password": "plain"}}, {"password": HIDDEN}, {"plain"}),
        ({"etcd": {"password": 1234}}, {"password": HIDDEN}, {"1234"}),
        ({"consul": {"url": "http://me:it@host"}}, {"url": HIDDEN}, {"it"}),
        ({"consul": {"host": "me@host"}}, {"host": HIDDEN}, set()),
        ({"ctl": {"auth": "me:plain"}}, {"auth": HIDDEN}, {"me:plain", "plain"}),
        ({"ctl": {"password:plain": None}}, {HIDDEN: None}, set()),
        ({"pgregent": {"lease": "plain"}}, {"lease": HIDDEN}, set()),
        ({"pgregent": {"lease": "30"}}, {"lease": "30"}, set()),
        ({"pgregent": {"peers": {"token": "plain"}}}, {"peers": {"token": HIDDEN}}, {"plain"}),
        ({"postgresql": {"pg_hba": ["plain"]}}, {"pg_hba": [HIDDEN]}, set()),
        (
            {"postgresql": {"pg_hba": ["host all all all ldap ldapbindpasswd plain"]}},
            {"pg_hba": [f"host all all all ldap {HIDDEN}"]},
            set(),
        ),
        (
            {"postgresql": {"pre_promote": ["fence", "-p", "plain"]}},
            {"pre_promote": f"fence {HIDDEN}"},
            set(),
        ),
        (
            {"postgresql": {"basebackup": [{"dbname": "password=a,plain"}, {"max-rate": "9M"}]}},
            {"basebackup": [{"dbname": HIDDEN}, {"max-rate": "9M"}]},
            {"a"},
        ),
        ({"postgresql": {"pg_ident": ["a b c"]}}, {"pg_ident": ["a b c"]}, set()),
        ({"postgresql": {"pre_promote": "X=plain run"}}, {"pre_promote": HIDDEN}, set()),
        ({"postgresql": {"pre_promote": "fence2node"}}, {"pre_promote": "fence2node"}, set()),
    ],
)
def test_single_values(given: dict[str, Any], shown: Any, secrets: set[str]) -> None:
    found = redact_member(given)
    (section,) = found.shown.values()
    assert section.get("set_acls", section) == shown
    assert found.secrets == secrets


def test_parameters_are_shown_if_they_cannot_be_secrets() -> None:
    harmless = {"work_mem": "4MB", "Wal_Level": "replica", "auto_explain.log_min_duration": 5}
    others = {"app.pin": 1234, "secret_pin": 4321, "ssl_passphrase_command": "echo 'plain'"}
    found = redact_dynamic({"postgresql": {"parameters": harmless | others}})
    hidden = dict.fromkeys(others, HIDDEN) | {"ssl_passphrase_command": f"echo {HIDDEN}"}
    assert found.shown["postgresql"]["parameters"] == harmless | hidden
    assert found.secrets == {"4321", "plain"}


def test_the_ordinary_words_of_a_command_stay_in_the_logs() -> None:
    command = "pgbackrest --stanza=cluster15 --config=/etc/pg15.conf archive-push %p"
    given = {"scope": "cluster15", "postgresql": {"parameters": {"archive_command": command}}}
    assert not redact_member(given).secrets


@pytest.mark.parametrize(
    "line",
    [
        "could not connect: host=db1 password=§ user=me",
        "could not connect: password='two \\' § words' user=me",
        "could not fetch https://me:§@host/file",
        "could not fetch https://me:a@§@host/file",
        "Authorization: Bearer §",
        "agent.yml:3: not valid YAML: found undefined alias '§'",
        'agent.yml:3: postgresql.pre_promote: found "fence \\" §", expected a command',
        "DETAIL:  The failed archive command was: push § pg_wal/01",
        'FATAL:  recovery_end_command "notify §": child process exited',
        'LOG:  parameter "archive_command" changed to "push §"',
        'FATAL:  invalid value for parameter "app.x": "§"',
        "STATEMENT:  ALTER ROLE me PASSWORD '§'",
        "STATEMENT:  alter role me password\n$$§$$",
        'Connection matched pg_hba.conf line 3: "host all all all ldap ldapurl=§"',
        "has SCRAM-SHA-256$4096:§",
        "authentication option not in name=value format: §",
        'unrecognized authentication option name: "§"',
        'could not parse RADIUS secret list "a,,§"',
        'could not parse LDAP URL "ldap://host/?x-pw=§": Bad parameter',
    ],
)
def test_unknown_secrets_are_recognized_by_their_context(line: str) -> None:
    masked = KnownSecrets(()).remove_all(f"{line.replace('§', MARK)}\nthe next line")
    assert MARK not in masked
    assert masked.startswith(line[:3]) and masked.endswith("\nthe next line")


def test_ordinary_lines_stay() -> None:
    for line in (
        'LOG:  parameter "work_mem" changed to "8MB"',
        'FATAL:  password authentication failed for user "me"',
        "idle changing the roles' passwords: 1 s ago",
    ):
        assert KnownSecrets(["", " "]).remove_all(line) == line


def test_a_known_secret_is_found_however_it_is_escaped() -> None:
    secret = 'it\'s "ä" \\ secret'
    forms = (quote(secret, safe=""), json.dumps(secret), repr(secret), secret.replace("'", "''"))
    for form in (secret, *forms):
        assert "secret" not in KnownSecrets([secret, "it's"]).remove(f"x{form}y")


def test_a_short_password_does_not_spoil_longer_words() -> None:
    known = KnownSecrets(["postgres", "tenletters"])
    assert known.remove("postgresql:postgres@xtenlettersx") == f"postgresql:{HIDDEN}@x{HIDDEN}x"


@pytest.mark.parametrize("known", ["password", "secret"])
def test_a_trivial_password_does_not_uncover_other_ones(known: str) -> None:
    masked = KnownSecrets([known]).remove_all(f"password={MARK} and secret: {MARK}")
    assert MARK not in masked


def test_a_secret_that_only_another_member_knows(agents: Agents) -> None:
    """The agents pass on each other's problems, and so quote secrets that they do not know."""
    secret = f"{MARK} für n3"
    text = f"it said {secret} again"
    agents.write_file("n3", ctl={"auth": f"me:{secret}"})
    agents.log("n2", text)
    agents.serve(*NAMES, why=text)
    taken = agents.report()
    assert MARK not in taken.archive.everything + taken.message
    for file in ("doctor.txt", "why.txt", "members/n1/status.json", "timeline.log"):
        assert f"it said {HIDDEN} again" in taken.archive.files[file], file


def test_another_members_secret_is_found_among_many_events(agents: Agents) -> None:
    secret = MARK * 100
    agents.write_file("n3", ctl={"auth": f"me:{secret}"})
    whys = [*(f"{number} {'x' * 10_000}" for number in range(15)), secret]
    agents.append("n2", "events.jsonl", *({"ts": BEGAN, "event": "e", "why": w} for w in whys))
    agents.serve(*NAMES)
    archive = agents.report().archive
    assert MARK not in archive.everything and f"e: {HIDDEN}" in archive.texts_of("n2")
    assert not archive.lacks("secrets")


@pytest.mark.parametrize("member", ["n1", "n2"])
def test_the_secrets_in_the_variables_of_backup_tools(
    agents: Agents, monkeypatch: pytest.MonkeyPatch, member: str
) -> None:
    names = ("AWS_SECRET_ACCESS_KEY", "PGBACKREST_REPO1_CIPHER_PASS", "WALG_LIBSODIUM_KEY")
    for number, name in enumerate(names):
        monkeypatch.setenv(name, f"/{MARK}/{number}")
        agents.log(member, f"has /{MARK}/{number}")
    for name in ("PWD", "PGPASSFILE", "PGSSLKEY"):
        monkeypatch.setenv(name, "/var/lib/postgresql")
    agents.log(member, "in /var/lib/postgresql")
    agents.serve("n2")
    texts = agents.report().archive.texts_of(member)
    assert texts[1:] == [*[f"has {HIDDEN}"] * 3, "in /var/lib/postgresql"]
