"""Tests the Helm chart against a real API server without nodes, which checks the objects and the
Pod Security Standard."""

import configparser
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from pgregent import __version__
from pgregent.cli.main import main
from pgregent.member.config.load import load
from pgregent.member.config.strict_mode import NEW_CLUSTER, STRICT
from pgregent.setup.hosts import pgbackrest_defaults
from pgregent.setup.kubernetes import api_server
from pgregent.setup.kubernetes.chart_values import ChartValues
from pgregent.setup.kubernetes.credentials import Credentials
from pgregent.setup.kubernetes.node_site import read_site
from pgregent.setup.kubernetes.release import Release
from pgregent.setup.kubernetes.secret_store import SecretStore
from tests.rigs import releases
from tests.rigs.waiting import until
from tests.setup.kubernetes import files
from tests.setup.kubernetes.cluster import API_NEEDS, Cluster, running
from tests.setup.kubernetes.release import CHART

pytestmark = pytest.mark.needs(*API_NEEDS)

ALERTS = CHART.parents[1] / "monitoring/alerts.yml"
IMAGE = ("--set", "image.repository=registry.example/pgregent")
BACKUP = ("--set", "backup.enabled=true,backup.existingClaim=backups,backup.existingSecret=s3")
SITES = ("--set", "sites.enabled=true,sites.localReads=true")
ARGO_CD = ("--api-versions", "apps/v1/StatefulSet")
ZONE = "topology.kubernetes.io/zone"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with running(node=False) as started:
        yield started


def rendered(cluster: Cluster, *options: str, **values: Any) -> dict[str, Any]:
    """Return the objects by KIND/NAME, without the hash in a Job's name."""
    argv = ("helm", "template", "pg", CHART, *IMAGE, *options, "-f", "-")
    found = filter(None, yaml.safe_load_all(cluster.output(*argv, text=json.dumps(values))))
    return {
        re.sub("-[0-9a-f]{8}$", "", f"{one['kind']}/{one['metadata']['name']}"): one
        for one in found
    }


def helm(cluster: Cluster, verb: str, namespace: str, *options: str) -> Any:
    return cluster.run("helm", verb, "pg", CHART, "-n", namespace, "--no-hooks", *IMAGE, *options)


def test_the_chart_has_the_version_of_pgregent() -> None:
    assert yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"] == __version__


def test_all_pods_are_admitted_as_restricted(cluster: Cluster) -> None:
    cluster.create_namespace("restricted")
    done = helm(cluster, "install", "restricted", *BACKUP)
    assert (done.returncode, done.stderr) == (0, "")
    objects = rendered(cluster, *BACKUP, *ARGO_CD, tls={"existingSecret": "ca"})
    specs = [
        objects[name]["spec"] for name in ("Deployment/pg-gate", "Job/pg-update", "Job/pg-prepare")
    ]
    specs.append(objects["CronJob/pg-backup-full"]["spec"]["jobTemplate"]["spec"])
    specs.append(objects["StatefulSet/pg"]["spec"])
    pods = [spec["template"]["spec"] for spec in specs]
    pods[-1]["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data"}})
    metadata = {"generateName": "pod-", "namespace": "restricted"}
    for account in ("default", "pg-prepare"):
        cluster.output("kubectl", "create", "serviceaccount", account, "-n", "restricted")
    cluster.create(
        *({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": p} for p in pods)
    )
    with pytest.raises(AssertionError, match="violates PodSecurity"):
        spec = {**pods[0], "securityContext": {}}
        cluster.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})


def test_secrets_outlive_the_release(cluster: Cluster) -> None:
    def secrets() -> list[Any]:
        path = "/api/v1/namespaces/kept/secrets"
        return [cluster.get(f"{path}/pg-{name}")["data"] for name in ("passwords", "ca")]

    cluster.create_namespace("kept")
    assert helm(cluster, "install", "kept").returncode == 0
    first = secrets()
    assert helm(cluster, "upgrade", "kept").returncode == 0
    cluster.output("helm", "uninstall", "pg", "-n", "kept")
    assert helm(cluster, "install", "kept").returncode == 0
    assert secrets() == first


def test_the_job_knows_the_keys_that_an_earlier_chart_wrote(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No Job has run for the first revision, so none has recorded its keys."""

    def store_after(verb: str, *options: str) -> SecretStore:
        assert helm(cluster, verb, "keys", *options).returncode == 0
        hooks = yaml.safe_load_all(cluster.output("helm", "get", "hooks", "pg", "-n", "keys"))
        (job,) = (h for h in hooks if h["kind"] == "Job" and h["metadata"]["name"] == "pg-update")
        values = job["spec"]["template"]["metadata"]["annotations"]["values"]
        release = Release("pg", Credentials(tmp_path), 1)
        return SecretStore(release, ChartValues.model_validate_json(values))

    cluster.create_namespace("keys")
    assert helm(cluster, "install", "keys", "--set", "parameters.work_mem=8MB").returncode == 0
    rights = ("--verb=get,create,patch", "--resource=secrets", "-n", "keys")
    cluster.output("kubectl", "create", "role", "secrets", *rights)
    binding = ("--role=secrets", "--serviceaccount=keys:pg-member", "-n", "keys")
    cluster.output("kubectl", "create", "rolebinding", "secrets", *binding)
    token = cluster.output("kubectl", "create", "token", "pg-member", "-n", "keys")
    account = tmp_path / "account"
    account.mkdir()
    (account / "token").write_text(token)
    (account / "namespace").write_text("keys")
    (account / "ca.crt").write_text((cluster.directory / "api.crt").read_text())
    monkeypatch.setattr(api_server, "_ACCOUNT", account)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", files.NODE)
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "6443")

    work_mem = ("postgresql", "parameters", "work_mem")
    assert work_mem in store_after("upgrade").written
    repeated = store_after("upgrade")
    assert work_mem in repeated.written, "a failed update has forgotten the key"
    repeated.record_written({("ttl",)})
    assert store_after("upgrade").written == {("ttl",)}


def test_labels_reach_all_objects_and_pods_but_nothing_immutable(cluster: Cluster) -> None:
    own = {"podLabels": {"own": "1"}, "podAnnotations": {"own": "2"}}
    values: dict[str, Any] = {
        **own,
        "gate": own,
        "jobs": own,
        "commonLabels": {"team": "7"},
        "commonAnnotations": {"note": "a: b"},
        "extraEnv": [{"name": "TZ", "value": "UTC"}],
        "extraVolumes": [{"name": "more", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
    }
    objects = rendered(cluster, *BACKUP, **values)
    assert objects == rendered(cluster, *BACKUP, **values)
    for one in objects.values():
        assert one["metadata"]["labels"]["team"] == "7"
        assert one["metadata"]["annotations"]["note"] == "a: b"
        spec = one.get("spec", {})
        if pod := spec.get("jobTemplate", {"spec": spec})["spec"].get("template"):
            assert {"team": "7", "own": "1"}.items() <= pod["metadata"]["labels"].items()
            assert pod["metadata"]["annotations"]["own"] == "2"
    cluster.create_namespace("labels")
    assert helm(cluster, "install", "labels").returncode == 0
    options = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
    assert helm(cluster, "upgrade", "labels", *options).stderr == ""
    members = cluster.get("/apis/apps/v1/namespaces/labels/statefulsets/pg")
    [container] = members["spec"]["template"]["spec"]["containers"]
    assert values["extraEnv"][0] in container["env"]
    assert values["extraVolumeMounts"][0] in container["volumeMounts"]


def test_an_upgrade_that_endangers_the_cluster_is_refused(cluster: Cluster) -> None:
    cluster.create_namespace("less")
    assert helm(cluster, "install", "less").returncode == 0
    assert "set it to 2 first" in helm(cluster, "upgrade", "less", "--set", "replicas=1").stderr
    two = ("--set", f"replicas=2,settings.{STRICT}=false")
    assert "pg-0 is not ready" in helm(cluster, "upgrade", "less", *two).stderr
    cluster.output("kubectl", "delete", "secret", "pg-ca", "-n", "less")
    assert "the Secret pg-ca is gone" in helm(cluster, "upgrade", "less").stderr


def test_an_install_over_half_of_an_earlier_cluster_is_refused(cluster: Cluster) -> None:
    cluster.create_namespace("half")
    metadata = {"name": "register", "namespace": "half", "labels": {"pgregent-cluster": "pg"}}
    cluster.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    assert "-l pgregent-cluster=pg" in helm(cluster, "install", "half").stderr
    [claim] = rendered(cluster)["StatefulSet/pg"]["spec"]["volumeClaimTemplates"]
    cluster.create({**claim, "metadata": {"name": "data-pg-0", "namespace": "half"}})
    assert "restore the Secret pg-passwords" in helm(cluster, "install", "half").stderr


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("image.repository=", "image.repository: missing"),
        ("replica=3", "replica"),
        ("replicas=0", "replicas"),
        ("storage.size=10", "size"),
        ("podLabels.app\\.kubernetes\\.io/name=a", "podLabels.app.kubernetes.io/name: remove it"),
        ("extraVolumes[0].name=data", "choose another name"),
        ("settings.failover_timeout=0", "failover_timeout"),
        ("settings.failover_timeout=6s", "failover_timeout"),
        ("settings.pause=true", "settings.pause: remove it"),
        ("settings.postgresql.parameters.work_mem=8MB", "move it to the value parameters"),
        ("parameters.SSL=off", "parameters.SSL: remove it"),
        ("backup.enabled=true", "backup: no repository"),
        ("backup.options.repo1-path=/a\n[other]", "repo1-path"),
        ("backup.restore.from=old", "set backup.enabled"),
        (f"{BACKUP[1]},backup.restore.from=pg", "give it another name"),
        ("backup.options.repo1-s3-key-secret=a", "move it to backup.existingSecret"),
        ("backup.restore.time=yesterday", "time"),
        ("backup.restore.follows=true", "set backup.enabled"),
        ("backup.schedules.full=0 24 * * *", "backup.schedules.full"),
        ("backup.schedules.full=0 1 * * sat-sun", "backup.schedules.full"),
        ("application=postgres", "choose another one"),
        ("application=a b", "application"),
        ("sidecars[0].name=postgres", "choose another name"),
        ("tls.serverSecret=a,tls.existingSecret=b", "only one certificate"),
        ("parameters.shared_buffers=1GB,resources.limits.memory=512Mi", "limits.memory"),
        ("parameters.shared_buffers=131072,resources.limits.memory=1.1G", "limits.memory"),
        ("parameters.log_directory=/logs", "parameters.log_directory: remove it"),
        ("closeProxies=true,keepProxiesOpen=true", "contradicts"),
        ("closeProxies=true,service.admitSuperuser=true", "service.admitSuperuser: it contradicts"),
        ("closeProxies=true,networkPolicy.enabled=false", "networkPolicy.enabled: it contradicts"),
        ("networkPolicy.clients={192.0.2.1}", "clients"),
        ("service.type=LoadBalancer", "networkPolicy.clients"),
        ("monitoring.alerts=alerts.yml", "use --set-file"),
        ("sites.nodeLabel=a b", "nodeLabel"),
        ("settings.synchronous_cross_site=remote_only", "set sites.enabled"),
        ("sites.enabled=true,settings.synchronous_mode=false", "needs synchronous replication"),
        ("sites.enabled=true,replicas=1", "needs a member in a second site"),
        ("sites.enabled=true,extraEnv[0].name=PATRONI_SITE", "remove PATRONI_SITE"),
        ("sites.enabled=true,podLabels.topology\\.kubernetes\\.io/zone=a", "the node's zone"),
    ],
)
def test_bad_values_are_refused(cluster: Cluster, setting: str, message: str) -> None:
    done = cluster.run("helm", "template", "pg", CHART, *IMAGE, "--set", setting)
    assert done.returncode == 1
    assert message in done.stderr


def test_values_reach_the_agent_as_they_are(cluster: Cluster, tmp_path: Path) -> None:
    text, time = "a: 'b' \"c\" #d {{ e }} $(F) <&>", "2026-12-18 16:52:00+00"
    restore = {"restore": {"from": "old", "time": time}, "options": {"buffer-size": 4194304}}
    parameters = {"log_line_prefix": text, "temp_file_limit": 10_000_000, "jit": False}
    agent = {"doctor": {"ignore": ["archive_backlog"]}}
    objects = rendered(cluster, *BACKUP, parameters=parameters, backup=restore, agent=agent)
    data = objects["ConfigMap/pg-files"]["data"]
    for name, content in data.items():
        (tmp_path / name).write_text(content)
    variables = {"NAME": "pg-0", "RESTAPI_PASSWORD": "a", "KEY": "b"}
    variables |= {
        f"{part}_CONNECT_ADDRESS": f"192.0.2.1:{port}"
        for part, port in (("RESTAPI", 8008), ("POSTGRESQL", 5432))
    }
    config = load(tmp_path, {f"PGREGENT_{name}": value for name, value in variables.items()}).config
    expected = {"log_line_prefix": text, "temp_file_limit": "10000000", "jit": "off"}
    assert expected.items() <= config.bootstrap.dcs.postgresql.parameters.items()
    assert [*config.pgregent.doctor.ignore] == ["archive_backlog"]
    assert "\nbuffer-size=4194304\n" in data["pgbackrest.conf"]


@pytest.mark.parametrize(
    "options", [{}, {"compress": False, "spool-path": "/a"}, {"archive-async": False}]
)
def test_pgbackrest_has_the_same_defaults_as_on_hosts(cluster: Cluster, options: Any) -> None:
    objects = rendered(cluster, *BACKUP, backup={"options": options, "stanza": "pg"})
    on_hosts = pgbackrest_defaults.prepend(
        "[global]\nlog-level-file=off\n" + "".join(f"{name}=n\n" for name in options),
        "pg",
        Path("/var/lib/postgresql/data/main"),
    )
    in_pods = _command_sections(objects["ConfigMap/pg-files"]["data"]["pgbackrest.conf"])
    assert in_pods == _command_sections(on_hosts)


def test_the_options_in_the_secret_override_the_defaults(cluster: Cluster) -> None:
    cluster.create_namespace("tuned")
    own = "--from-literal=secret.conf=[global]\nprocess-max = 8\n"
    cluster.output("kubectl", "create", "secret", "generic", "s3", own, "-n", "tuned")
    assert helm(cluster, "install", "tuned", *BACKUP).returncode == 0
    files = cluster.output("kubectl", "get", "configmap", "pg-files", "-n", "tuned", "-o", "json")
    sections = _command_sections(json.loads(files)["data"]["pgbackrest.conf"])
    assert sections["pg:backup"] == {"compress-type": "zst"}


def _command_sections(text: str) -> dict[str, dict[str, str]]:
    parser = configparser.ConfigParser()
    parser.read_string(text)
    return {name: dict(parser[name]) for name in parser.sections() if ":" in name}


def test_the_agents_get_each_schedule_that_they_can_follow(cluster: Cluster) -> None:
    schedules = {
        "full": "0 1 * * SUN",
        "diff": "0 0 31 2,apr *",
        "incr": "@every 6h",
        "test": "@daily",
    }
    objects = rendered(cluster, *BACKUP, backup={"schedules": schedules})
    file = yaml.safe_load(objects["ConfigMap/pg-files"]["data"]["schedule.yml"])
    assert file == {"pgregent": {"backup": {"full": "0 1 * * SUN", "test": "@daily"}}}
    jobs = {name: one["spec"] for name, one in objects.items() if one["kind"] == "CronJob"}
    assert [name for name, spec in jobs.items() if not spec["suspend"]] == [
        "CronJob/pg-backup-incr"
    ]


def test_only_backups_that_begin_with_this_chart_get_a_weekly_test(cluster: Cluster) -> None:
    def is_tested(verb: str, namespace: str, *options: str) -> bool:
        done = helm(cluster, verb, namespace, *options)
        assert done.returncode == 0, done.stderr
        files = cluster.get(f"/api/v1/namespaces/{namespace}/configmaps/pg-files")["data"]
        return "test" in json.loads(files["schedule.yml"])["pgregent"]["backup"]

    cluster.create_namespace("weekly")
    assert is_tested("install", "weekly", *BACKUP)
    assert is_tested("upgrade", "weekly", *BACKUP)
    assert not is_tested("upgrade", "weekly", *BACKUP, "--set", "backup.schedules.test=")

    # An earlier chart has left no such key.
    patch = ("kubectl", "patch", "configmap", "pg-files", "-n", "weekly", "--type=merge", "-p")
    cluster.output(*patch, json.dumps({"data": {"default-test-schedule": None}}))
    assert not is_tested("upgrade", "weekly", *BACKUP)
    assert "test" not in rendered(cluster, *BACKUP)["ConfigMap/pg-files"]["data"]["schedule.yml"]


def _is_created_strict(files: Any) -> bool:
    return (
        NEW_CLUSTER.items()
        <= yaml.safe_load(files["data"]["bootstrap.yml"])["bootstrap"]["dcs"].items()
    )


@pytest.mark.parametrize(
    ("values", "is_strict"),
    [
        ({}, True),
        ({"replicas": 2}, False),
        ({"settings": {STRICT: False}}, False),
        ({"settings": {"synchronous_mode": False}}, False),
        ({"sites": {"enabled": True}, "settings": {"synchronous_cross_site": "local_only"}}, False),
    ],
)
def test_which_new_cluster_is_strict(cluster: Cluster, values: Any, is_strict: bool) -> None:
    objects = rendered(cluster, **values)
    assert _is_created_strict(objects["ConfigMap/pg-files"]) == is_strict
    wanted = objects["Job/pg-update"]["spec"]["template"]["metadata"]["annotations"]
    assert not json.loads(wanted["dynamic-config"]).get(STRICT), "an update would store it"


def test_an_update_keeps_the_mode_and_asks_before_it_leaves_two_members(cluster: Cluster) -> None:
    def is_strict_after(verb: str, namespace: str, *options: str) -> bool:
        done = helm(cluster, verb, namespace, *options)
        assert done.returncode == 0, done.stderr
        get = ("kubectl", "get", "configmap", "pg-files", "-n", namespace, "-o", "json")
        return _is_created_strict(json.loads(cluster.output(*get)))

    cluster.create_namespace("grown")
    assert not is_strict_after("install", "grown", "--set", "replicas=2")
    assert not is_strict_after("upgrade", "grown", "--set", "replicas=3")

    cluster.create_namespace("shrunk")
    assert is_strict_after("install", "shrunk") and is_strict_after("upgrade", "shrunk")
    hooks = cluster.output("helm", "get", "hooks", "pg", "-n", "shrunk")
    assert STRICT not in hooks, "the Job would take the key for its own, and remove it"
    assert f"settings.{STRICT}" in helm(cluster, "upgrade", "shrunk", "--set", "replicas=2").stderr


def _access(cluster: Cluster, namespace: str) -> tuple[bool, bool, bool]:
    """Return whether postgres and replicator need a certificate, and whether there is a policy."""
    files = cluster.get(f"/api/v1/namespaces/{namespace}/configmaps/pg-files")["data"]
    postgresql = yaml.safe_load(files["bootstrap.yml"])["bootstrap"]["dcs"]["postgresql"]
    assert postgresql["parameters"]["log_directory"].startswith("/tmp/")
    roles = {line.split()[2] for line in postgresql["pg_hba"] if "clientcert" in line}
    policies = cluster.output("kubectl", "get", "networkpolicies", "-n", namespace)
    return "postgres" in roles, "replicator" in roles, bool(policies)


@pytest.mark.needs("git")
@pytest.mark.parametrize("reuse", ["--reuse-values", "--reset-then-reuse-values"])
@pytest.mark.parametrize("follows_manual", [False, True])
def test_only_an_open_release_is_asked(
    cluster: Cluster, tmp_path: Path, reuse: str, follows_manual: bool
) -> None:
    def access_after(*options: str) -> tuple[bool, bool, bool]:
        done = helm(cluster, "upgrade", namespace, *options)
        assert done.returncode == 0, done.stderr
        return _access(cluster, namespace)

    namespace = f"asked{reuse}-{int(follows_manual)}"
    cluster.create_namespace(namespace)
    old = releases.chart_of(releases.RELEASES["0.7"], tmp_path)
    values = ("--set", "service.admitSuperuser=false,logToStdout=true") if follows_manual else ()
    cluster.output("helm", "install", "pg", old, "-n", namespace, "--no-hooks", *IMAGE, *values)
    assert "keepProxiesOpen" in helm(cluster, "upgrade", namespace, reuse).stderr
    assert access_after(reuse, "--set", "keepProxiesOpen=true") == (follows_manual, False, False)
    assert "keepProxiesOpen" in helm(cluster, "upgrade", namespace, "--reset-values").stderr
    cluster.output("helm", "rollback", "pg", "1", "-n", namespace, "--no-hooks")
    assert access_after(reuse, "--set", "closeProxies=true") == (True, True, True)
    assert access_after(reuse) == access_after("--reset-values") == (True, True, True)


def test_an_installation_over_an_open_cluster_is_asked(cluster: Cluster) -> None:
    cluster.create_namespace("again")
    secret = ("secret", "generic", "pg-active-passwords", "--from-literal=superuser=a")
    cluster.output("kubectl", "create", *secret, "-n", "again")
    assert "keepProxiesOpen" in helm(cluster, "install", "again").stderr
    patch = json.dumps({"stringData": {"proxies": "closed"}})
    cluster.output("kubectl", "patch", "secret", secret[2], "-n", "again", "-p", patch)
    assert helm(cluster, "install", "again").returncode == 0
    assert _access(cluster, "again") == (True, True, True)


def test_gates_and_members_share_a_policy_for_the_listed_clients(cluster: Cluster) -> None:
    cluster.create_namespace("policy")
    peer = {"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "report"}}}
    ports = [{"name": "http-metrics", "containerPort": 9187}, {"containerPort": 6432}]
    values = {
        "networkPolicy": {"clients": ["shop", "192.0.2.0/24", peer]},
        "service": {"type": "LoadBalancer"},
        "sidecars": [{"name": "exporter", "image": "exporter", "ports": ports}],
    }
    options = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
    assert helm(cluster, "install", "policy", *options).returncode == 0
    policy = cluster.get("/apis/networking.k8s.io/v1/namespaces/policy/networkpolicies/pg")["spec"]
    clients, monitoring = policy["ingress"]
    shop = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "shop"}}}
    addresses = {"ipBlock": {"cidr": "192.0.2.0/24"}}
    assert clients == {"from": [{"podSelector": {}}, shop, addresses, peer]}
    assert monitoring["from"] == [{"namespaceSelector": {}}]
    assert [one["port"] for one in monitoring["ports"]] == [8008, 8009, 9187]
    assert policy["policyTypes"] == ["Ingress"]
    [components] = policy["podSelector"]["matchExpressions"]
    for path in ("statefulsets/pg", "deployments/pg-gate"):
        template = cluster.get(f"/apis/apps/v1/namespaces/policy/{path}")["spec"]["template"]
        labels = template["metadata"]["labels"]
        assert policy["podSelector"]["matchLabels"].items() <= labels.items()
        assert labels[components["key"]] in components["values"]
    for name in ("rw", "ro"):
        service = cluster.get(f"/api/v1/namespaces/policy/services/pg-{name}")["spec"]
        assert service["externalTrafficPolicy"] == "Local"
        assert service["loadBalancerSourceRanges"] == ["192.0.2.0/24"]
    unwatched = rendered(cluster, *ARGO_CD, networkPolicy={"monitoring": []})["NetworkPolicy/pg"]
    assert unwatched["spec"]["ingress"] == [{"from": [{"podSelector": {}}]}]


def test_members_are_on_different_nodes_by_default(cluster: Cluster) -> None:
    template = rendered(cluster)["StatefulSet/pg"]["spec"]["template"]
    anti_affinity = template["spec"]["affinity"]["podAntiAffinity"]
    [term] = anti_affinity["requiredDuringSchedulingIgnoredDuringExecution"]
    assert term["labelSelector"]["matchLabels"] == template["metadata"]["labels"]
    assert term["topologyKey"] == "kubernetes.io/hostname"


def test_monitoring_has_the_alerts_and_the_job_that_they_select(cluster: Cluster) -> None:
    monitoring = {"podMonitor": True, "labels": {"release": "1"}}
    objects = rendered(cluster, "--set-file", f"monitoring.alerts={ALERTS}", monitoring=monitoring)
    assert objects["PrometheusRule/pg"]["spec"] == yaml.safe_load(ALERTS.read_text())
    assert objects["PodMonitor/pg"]["metadata"]["labels"]["release"] == "1"
    [endpoint] = objects["PodMonitor/pg"]["spec"]["podMetricsEndpoints"]
    assert endpoint["relabelings"] == [{"targetLabel": "job", "replacement": "pgregent"}]


def test_sites_spread_the_pods_and_prefer_remote_standbys(cluster: Cluster) -> None:
    def outcome(**values: Any) -> tuple[object, ...]:
        objects = rendered(cluster, **values)
        spreads = (
            objects[name]["spec"]["template"]["spec"].get("topologySpreadConstraints", ())
            for name in ("StatefulSet/pg", "Deployment/pg-gate")
        )
        job = objects["Job/pg-update"]["spec"]["template"]["metadata"]["annotations"]
        return (
            json.loads(job["dynamic-config"]).get("synchronous_cross_site"),
            *([(c["topologyKey"], c["whenUnsatisfiable"]) for c in one] for one in spreads),
            any(name.startswith("Cluster") for name in objects),
        )

    host, zone = ("kubernetes.io/hostname", "ScheduleAnyway"), (ZONE, "ScheduleAnyway")
    assert outcome() == (None, [], [host], False)
    assert outcome(sites={"enabled": True}) == ("prefer_remote", [zone], [host, zone], True)
    sites = {"enabled": True, "nodeLabel": host[0], "strictSpread": True, "clusterRole": False}
    own = outcome(sites=sites, settings={"synchronous_cross_site": "any"})
    assert own == ("any", [(host[0], "DoNotSchedule")], [host], False)


def test_pods_read_their_nodes_label_only_while_sites_are_on(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def log_in(account: str) -> None:
        token = cluster.output("kubectl", "create", "token", account, "-n", "zones")
        (tmp_path / "token").write_text(token)

    def start(pod: Any, node: str, zone: str = "") -> Result:
        """Run the init container's command. `zone` is the label of the pod itself."""
        command = " ".join(pod["initContainers"][0]["command"]).partition("pgregent kubernetes")[2]
        given = {"$(NODE_NAME)": node, "$(POD_ZONE)": zone, "/site/site.yml": str(file)}
        for text, value in given.items():
            command = command.replace(text, value)
        return CliRunner().invoke(main, ["kubernetes", *command.split()])

    def is_refused(pod: Any) -> bool:
        file.unlink(missing_ok=True)
        return "let this pod's service account get nodes" in start(pod, "east").output

    file = tmp_path / "site.yml"
    cluster.create_namespace("zones")
    nodes = ({"name": "east", "labels": {ZONE: "01"}}, {"name": "bare"})
    cluster.create(*({"apiVersion": "v1", "kind": "Node", "metadata": node} for node in nodes))
    (tmp_path / "namespace").write_text("zones")
    (tmp_path / "ca.crt").write_text((cluster.directory / "api.crt").read_text())
    monkeypatch.setattr(api_server, "_ACCOUNT", tmp_path)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", files.NODE)
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "6443")
    assert helm(cluster, "install", "zones").returncode == 0
    done = helm(cluster, "upgrade", "zones", *SITES)
    assert (done.returncode, done.stderr) == (0, "")
    gate, member = (
        cluster.get(f"/apis/apps/v1/namespaces/zones/{path}")["spec"]["template"]["spec"]
        for path in ("deployments/pg-gate", "statefulsets/pg")
    )
    for pod in (gate, member):
        log_in(pod["serviceAccountName"])
        until("the role is in force", lambda pod=pod: not is_refused(pod))
        assert yaml.safe_load(file.read_text()) == {"site": "01"}
        file.unlink()
        failed = start(pod, "bare")
        assert (failed.exit_code, file.exists()) == (2, False)
        assert f"the node bare has no label {ZONE}" in failed.output

    assert start(member, "east").exit_code == 0
    with cluster.stopped_api_server():
        assert (start(member, "east").exit_code, read_site(file)) == (0, "01")
    assert helm(cluster, "upgrade", "zones", "--set", "sites.enabled=false").returncode == 0
    after = cluster.get("/apis/apps/v1/namespaces/zones/deployments/pg-gate")["spec"]["template"]
    assert "serviceAccountName" not in after["spec"], "no pod could be created without the account"
    until("the role is gone", lambda: is_refused(member))
    assert (start(member, "east", zone="02").exit_code, read_site(file)) == (0, "02")

    # The update Job passes on the message of a pod that does not start.
    labels = rendered(cluster)["Deployment/pg-gate"]["spec"]["template"]["metadata"]["labels"]
    metadata = {"name": "gate", "namespace": "zones", "labels": labels}
    spec = {**gate, "serviceAccountName": "pg-member"}
    cluster.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    last = {"terminated": {"exitCode": 2, "message": failed.output}}
    status = {"initContainerStatuses": [{"name": "site", "lastState": last}]}
    patch = ("patch", "pod", "gate", "--subresource=status", "-p", json.dumps({"status": status}))
    cluster.output("kubectl", "-n", "zones", *patch)
    log_in("pg-update")
    [pod] = Release("pg", Credentials(tmp_path), 1).pods("gate").values()
    assert "the node bare has no label" in pod.site_failure
