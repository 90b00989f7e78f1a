"""Tests how the configuration's sections `consul` and `kubernetes` are read and validated."""

from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.member.config.load import check_config
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.yaml_document import NO_EFFECT
from pgregent.setup.adoption.scope import load_patroni_config
from tests.member.config.etcd_config_helpers import LOCAL
from tests.member.config.load_helpers import MINIMAL
from tests.tools.docs.config_tables import rows

IGNORED = [
    row.key
    for row in rows()
    if row.key.startswith(("consul.", "kubernetes.")) and row.meaning.startswith(NO_EFFECT)
]


def accepted(section: str, **environ: str) -> AgentConfig:
    config, found = check_config(MINIMAL.replace(LOCAL, section), environ)
    assert config is not None, found
    return config


@pytest.mark.parametrize(
    ("keys", "url"),
    [
        ("", "http://127.0.0.1:8500"),
        ("host: a", "http://a:8500"),
        ("host: '[::1]:1', port: 2, scheme: https", "https://[::1]:2"),
        ("url: 'https://a/path/', host: 'http://b', port: 2", "https://a:8500"),
    ],
)
def test_consuls_address_is_chosen_as_by_patroni(keys: str, url: str) -> None:
    consul = accepted(f"consul: {{{keys}}}").consul
    assert consul is not None and consul.connect_string == url


def test_patronis_variables() -> None:
    consul = accepted(
        "",
        PATRONI_CONSUL_TOKEN="s3cret",
        PATRONI_CONSUL_SERVICE_TAGS="a,b",
        PATRONI_CONSUL_CHECKS="[]",
    ).consul
    assert consul is not None and consul.token is not None
    assert (consul.service_tags, consul.checks) == (("a", "b"), ())
    assert consul.token.get_secret_value() == "s3cret" and "s3cret" not in repr(consul)
    kubernetes = accepted("", PATRONI_KUBERNETES_LABELS="{app: db, shard: 1}").kubernetes
    assert kubernetes is not None and kubernetes.labels == {"app": "db", "shard": "1"}


@pytest.mark.parametrize(
    ("section", "key"),
    [
        ("consul: {url: 'ftp://a'}", "consul.url"),
        ("consul: {url: 'http://me:s3cret@a'}", "consul.url"),
        ("consul: {token: 's3cret and more'}", "consul.token"),
        ("consul: {tokn: s3cret}", "consul.tokn"),
        ("consul: {hosts: [a]}", "consul.hosts"),
        ("consul: {cacert: /ca.pem}", "consul.cacert"),
        ("consul: {scheme: https, key: /a.key}", "consul.cert"),
        ("consul: {service_check_interval: 5}", "consul.service_check_interval"),
        ("kubernetes: {namespace: My_Space}", "kubernetes.namespace"),
        ("kubernetes: {namspace: a}", "kubernetes.namspace"),
        ("kubernetes: {url: 'http://a'}", "kubernetes.url"),
        ("kubernetes: {labels: {a: 'b c'}}", "kubernetes.labels.a"),
        ("kubernetes: {labels: {'a b': c}}", "kubernetes.labels.a b"),
        ("kubernetes: {}\nconsul: {}", "kubernetes"),
    ],
)
def test_a_mistake_is_one_error(section: str, key: str) -> None:
    config, (error,) = check_config(MINIMAL.replace(LOCAL, section))
    assert (config, error.key) == (None, key)
    assert "s3cret" not in error.text


def test_consuls_keys_in_another_store_are_only_unknown() -> None:
    accepted("etcd3: {host: a, scheme: http, token: x}")


@pytest.mark.parametrize("key", IGNORED)
def test_keys_without_effect_are_warned_about(key: str) -> None:
    section, name = key.split(".")
    value = "stale" if section == "consul" else "'yes'"
    config, (warning,) = check_config(MINIMAL.replace(LOCAL, f"{section}: {{{name}: {value}}}"))
    assert config is not None
    assert (warning.key, warning.text.startswith(NO_EFFECT)) == (key, True)


def test_adopt_and_release_refuse_kubernetes(tmp_path: Path) -> None:
    (file := tmp_path / "agent.yml").write_text(MINIMAL.replace(LOCAL, "kubernetes: {}"))
    with pytest.raises(Refused, match="cannot be adopted from or released to Patroni"):
        load_patroni_config(str(file))
