"""Each alert on a gauge in deploy/monitoring/alerts.yml fires when it should, and only then.

Prometheus' promtool evaluates the alerts on prepared time series.
"""

from pathlib import Path
from typing import Any

import pytest

from pgregent.member.api.metrics import PROBLEMS
from tests.monitoring.alerts_helpers import ALERTS, alert_rules, rules, run_promtool, write_rules

ALWAYS, NEVER = "1+0x400", "0+0x400"
"""One and zero, at each scrape."""
SEEN, AWAY = "0+15x400", "0+0x400"
"""When the DCS answered last: always just now, or only at the start."""
EXPIRY = 'pgregent_certificate_expiry_timestamp_seconds{scope="main",name="n1",setting="ca"}'
BACKUP = "pgregent_last_backup_timestamp_seconds"


def of(metric: str, n1: str, n2: str, n3: str) -> dict[str, str]:
    values = {"n1": n1, "n2": n2, "n3": n3}
    return {f'{metric}{{scope="main",name="{name}"}}': values[name] for name in values}


HEALTHY = {
    'up{job="pgregent",instance="db1:8008"}': ALWAYS,
    'node_filesystem_avail_bytes{instance="db1:9100",mountpoint="/"}': "5+0x400",
    'node_filesystem_size_bytes{instance="db1:9100",mountpoint="/"}': "10+0x400",
    **of("pgregent_up", ALWAYS, ALWAYS, ALWAYS),
    **of("patroni_postgres_running", ALWAYS, ALWAYS, ALWAYS),
    **of("patroni_primary", ALWAYS, NEVER, NEVER),
    **of("patroni_standby_leader", NEVER, NEVER, NEVER),
    **of("patroni_replica", NEVER, ALWAYS, ALWAYS),
    **of("patroni_postgres_streaming", NEVER, ALWAYS, ALWAYS),
    **of("patroni_dcs_last_seen", SEEN, SEEN, SEEN),
    **of("patroni_xlog_location", "1e9+1000000x400", NEVER, NEVER),
    **of("patroni_xlog_replayed_location", NEVER, "1e9+1000000x400", "1e9+1000000x400"),
    **of("patroni_xlog_paused", NEVER, NEVER, NEVER),
    **of("patroni_is_paused", NEVER, NEVER, NEVER),
    **of("patroni_pending_restart", NEVER, NEVER, NEVER),
    **of("pgregent_term", ALWAYS, ALWAYS, ALWAYS),
    **of("pgregent_rule_k", ALWAYS, ALWAYS, ALWAYS),
    **of("pgregent_rule_members", "2+0x400", "2+0x400", "2+0x400"),
    **of("pgregent_commits_blocked", NEVER, NEVER, NEVER),
    **of(BACKUP, *[f"{-6 * 86400}+0x400"] * 3),
    EXPIRY: f"{31 * 86400}+0x400",
    **{k: v for kind in PROBLEMS for k, v in of(f"pgregent_{kind}", *[NEVER] * 3).items()},
}

CASES: dict[str, tuple[dict[str, str], str, set[str]]] = {
    "all is well": ({}, "90m", set()),
    "a CA has 29 days left": ({EXPIRY: f"{29 * 86400}+0x400"}, "5m", {"certificate_expiry"}),
    "a failover within a scrape": (
        {
            **of("patroni_primary", "1+0x10 0+0x389", "0+0x10 1+0x389", NEVER),
            **of("patroni_replica", "0+0x10 1+0x389", "1+0x10 0+0x389", ALWAYS),
            **of("patroni_postgres_streaming", "0+0x10 1+0x389", "1+0x10 0+0x389", ALWAYS),
            **of("pgregent_term", *["1+0x10 2+0x389"] * 3),
        },
        "5m",
        {"PrimaryChanged"},
    ),
    "no primary": (of("patroni_primary", NEVER, NEVER, NEVER), "1m", {"NoPrimary"}),
    "two primaries": (of("patroni_primary", ALWAYS, ALWAYS, NEVER), "1m", {"NoPrimary"}),
    "a standby cluster": (
        {
            **of("patroni_primary", NEVER, NEVER, NEVER),
            **of("patroni_standby_leader", ALWAYS, NEVER, NEVER),
        },
        "5m",
        set(),
    ),
    "no metrics": (dict.fromkeys(HEALTHY, "_x400"), "1m", {"NoPrimary"}),
    "one cluster of two is no longer scraped": (
        {'pgregent_up{scope="other",name="n1"}': "1 1 stale"},
        "3m",
        {"NoAgent"},
    ),
    "a member was never scraped": (
        {'pgregent_peer_up{scope="main",name="n1",member="n4"}': ALWAYS},
        "6m",
        {"MemberNotScraped"},
    ),
    "the checks have stopped": (
        of("pgregent_checks_stale", NEVER, ALWAYS, NEVER),
        "6m",
        {"ChecksStale"},
    ),
    "a gate hears no agent": (
        {'pgregent_gate_agents{instance="app1:8009"}': NEVER},
        "3m",
        {"GateBroken"},
    ),
    "a private finding": (
        {'pgregent_finding{scope="main",name="n1",kind="private",severity="warning"}': ALWAYS},
        "6m",
        {"private"},
    ),
    "no standby streams": (
        of("patroni_postgres_streaming", NEVER, NEVER, NEVER),
        "5m",
        {"not_streaming"},
    ),
    "standbys stream, but strict mode may use none": (
        {**of("pgregent_commits_blocked", *[ALWAYS] * 3), **of("pgregent_rule_k", *[NEVER] * 3)},
        "2m",
        {"CommitsWait"},
    ),
    "one standby does not stream": (
        of("patroni_postgres_streaming", NEVER, ALWAYS, NEVER),
        "5m",
        {"not_streaming"},
    ),
    "an agent's host is down": (
        {'up{job="pgregent",instance="db1:8008"}': NEVER},
        "2m",
        {"AgentDown"},
    ),
    "an agent hangs": (of("pgregent_up", ALWAYS, NEVER, ALWAYS), "2m", {"AgentDown"}),
    "no DCS": (of("patroni_dcs_last_seen", AWAY, SEEN, SEEN), "4m", {"DcsUnreachable"}),
    "the primary is alone": (
        {**of("pgregent_rule_members", *[NEVER] * 3), **of("pgregent_rule_k", *[NEVER] * 3)},
        "2m",
        {"NoSecondCopy"},
    ),
    "PostgreSQL is down": (
        of("patroni_postgres_running", ALWAYS, NEVER, ALWAYS),
        "6m",
        {"postgres_down"},
    ),
    "a standby is behind": (
        of("patroni_xlog_replayed_location", NEVER, "1e9+1000000x400", "1e9+0x400"),
        "1h",
        {"replay_lag"},
    ),
    "replay is paused": (
        of("patroni_xlog_paused", NEVER, ALWAYS, NEVER),
        "11m",
        {"replay_paused"},
    ),
    "archiving fails": (
        of("pgregent_archive_failing", ALWAYS, NEVER, NEVER),
        "6m",
        {"archive_failing"},
    ),
    "the archive has a gap": (
        of("pgregent_archive_gap", ALWAYS, NEVER, NEVER),
        "0m",
        {"archive_gap"},
    ),
    "no backup": (of(BACKUP, NEVER, NEVER, NEVER), "61m", {"no_backup"}),
    "one member has not seen the backup": (of(BACKUP, ALWAYS, NEVER, ALWAYS), "61m", set()),
    "another backup tool": (of(BACKUP, *["_x400"] * 3), "61m", set()),
    "the repository is unreadable": (
        {**of(BACKUP, *["_x400"] * 3), **of("pgregent_repository_unreadable", *[ALWAYS] * 3)},
        "61m",
        {"repository_unreadable"},
    ),
    "a backup is old": (of(BACKUP, *[f"{-9 * 86400}+0x400"] * 3), "11m", {"backup_old"}),
    "a backup test has failed": (
        of("pgregent_backup_test_failed", NEVER, ALWAYS, NEVER),
        "2m",
        {"backup_test_failed"},
    ),
    "a standby lacks a slot": (
        of("pgregent_slot_missing", NEVER, ALWAYS, NEVER),
        "11m",
        {"slot_missing"},
    ),
    "a lock": (of("pgregent_catalog_locked", ALWAYS, NEVER, NEVER), "2m", {"catalog_locked"}),
    "a CPU limit": (of("pgregent_cpu_throttled", ALWAYS, NEVER, NEVER), "2m", {"cpu_throttled"}),
    "a slot was lost": (of("pgregent_slot_lost", ALWAYS, NEVER, NEVER), "0m", {"slot_lost"}),
    "a slot is unprotected": (
        of("pgregent_slot_unprotected", ALWAYS, NEVER, NEVER),
        "11m",
        {"slot_unprotected"},
    ),
    "a standby is stuck": (
        of("pgregent_standby_stuck", NEVER, ALWAYS, NEVER),
        "2m",
        {"standby_stuck"},
    ),
    "no locale": (of("pgregent_locale_missing", NEVER, ALWAYS, NEVER), "2m", {"locale_missing"}),
    "an unfit member": (
        of("pgregent_member_unfit", NEVER, ALWAYS, NEVER),
        "2m",
        {"member_unfit"},
    ),
    "a tablespace hangs": (
        of("pgregent_tablespace_stalled", NEVER, ALWAYS, NEVER),
        "2m",
        {"tablespace_stalled"},
    ),
    "a disk is missing": (
        of("pgregent_storage_missing", NEVER, ALWAYS, NEVER),
        "2m",
        {"storage_missing"},
    ),
    "a member has run without a disk": (
        of("pgregent_storage_incomplete", NEVER, ALWAYS, NEVER),
        "2m",
        {"storage_incomplete"},
    ),
    "a checksum fails": (
        of("pgregent_checksum_failure", NEVER, ALWAYS, NEVER),
        "2m",
        {"checksum_failure"},
    ),
    "a clone fails": (of("pgregent_work_failing", NEVER, ALWAYS, NEVER), "2m", {"work_failing"}),
    "wraparound": (of("pgregent_wraparound", ALWAYS, NEVER, NEVER), "2m", {"wraparound"}),
    "a role waits for no standby": (
        of("pgregent_durability_reduced", ALWAYS, NEVER, NEVER),
        "2m",
        {"durability_reduced"},
    ),
    "a remote standby restarts": (
        of("pgregent_site_unprotected", "0+0x5 1+0x2 0+0x400", NEVER, NEVER),
        "2m",
        set(),
    ),
    "a site is misspelt": (
        {
            **of("pgregent_site_unknown", ALWAYS, NEVER, NEVER),
            **of("pgregent_site_unprotected", ALWAYS, NEVER, NEVER),
        },
        "6m",
        {"site_unknown", "site_unprotected"},
    ),
    "two failovers": (of("pgregent_failover_damped", ALWAYS, ALWAYS, NEVER), "10m", set()),
    "a link keeps flapping": (
        of("pgregent_failover_damped", ALWAYS, ALWAYS, NEVER),
        "16m",
        {"FailoverDamped"},
    ),
    "all standbys lag": (of("pgregent_failover_lag", ALWAYS, NEVER, NEVER), "2m", {"failover_lag"}),
    "a standby copies a new slot": (of("pgregent_slot_missing", NEVER, ALWAYS, NEVER), "2m", set()),
    "a disk is nearly full": (
        {'node_filesystem_avail_bytes{instance="db1:9100",mountpoint="/"}': ALWAYS},
        "6m",
        {"DiskFillsUp"},
    ),
    "somebody forgot to resume": (
        of("patroni_is_paused", ALWAYS, ALWAYS, ALWAYS),
        "61m",
        {"paused"},
    ),
    "a restart is pending": (
        {
            **of("patroni_pending_restart", ALWAYS, NEVER, NEVER),
            **of("patroni_dcs_last_seen", *["0+240x400"] * 3),
        },
        "24h",
        {"pending_restart"},
    ),
}
"""The changed series, a time, and the alerts that fire then: the name after "Pgregent", or the kind
of a PgregentFinding."""


def case(name: str) -> dict[str, Any]:
    """Return a promtool test that exactly the case's alerts fire at the case's time."""
    changed, at, alerts = CASES[name]
    firing = (
        'group by (alertname) (ALERTS{alertstate="firing",alertname!="PgregentFinding"}) '
        'or group by (kind) (ALERTS{alertstate="firing",alertname="PgregentFinding"})'
    )
    labels = (f'{{kind="{a}"}}' if a.islower() else f'{{alertname="Pgregent{a}"}}' for a in alerts)
    samples = [{"labels": one, "value": 1} for one in labels]
    return {
        "name": name,
        "interval": "4m" if at == "24h" else "15s",
        "input_series": [{"series": s, "values": v} for s, v in (HEALTHY | changed).items()],
        "promql_expr_test": [{"expr": firing, "eval_time": at, "exp_samples": samples}],
    }


@pytest.mark.needs("prometheus")
def test_each_fires_when_it_should_and_only_then(tmp_path: Path) -> None:
    cases = [case(name) for name in CASES]
    run_promtool(tmp_path, ALERTS, [one for one in cases if one["interval"] == "15s"])
    run_promtool(tmp_path, ALERTS, [one for one in cases if one["interval"] == "4m"], every="4m")


def test_there_are_at_most_twenty_rules() -> None:
    assert len(rules()) <= 20


def scraped(every: int, first: int, values: str) -> str:
    """Return a target's samples for an interval of 5 s. It is scraped at the second `first`, and
    then regularly. `values` has one character for each scrape; that of a failed one is "-"."""
    gap = ["_"] * (every // 5 - 1)
    samples = [word for one in values for word in (one.replace("-", "stale"), *gap)]
    return " ".join(["_"] * (first // 5) + samples)


@pytest.mark.needs("prometheus")
@pytest.mark.parametrize(
    ("every", "n1", "n2", "fires_at"),
    [
        (60, "11000", "00111", None),
        (60, "11100", "00111", None),
        (60, "11000", "00011", 195),
        (60, "11-11", "00000", None),
        (60, "11---", "00000", 195),
        (15, "1111" + "0" * 20, "0" * 24, 90),
        (15, "1111" + "-" * 20, "0" * 24, 90),
    ],
    ids=[
        "a switchover between two members' scrapes",
        "the old primary's sample outlasts it",
        "a long failover",
        "one scrape while the primary's agent restarts",
        "the primary's host is lost",
        "frequent scrapes",
        "frequent scrapes of a lost host",
    ],
)
def test_no_primary_is_raised_once_each_member_was_scraped_again(
    tmp_path: Path, every: int, n1: str, n2: str, fires_at: int | None
) -> None:
    series: dict[str, str] = {}
    for name, first, values in (("n1", 5, n1), ("n2", every - 10, n2)):
        target = f'job="pgregent",instance="{name}"'
        answers = values.replace("0", "1")
        series[f"up{{{target}}}"] = scraped(every, first, answers.replace("-", "0"))
        for metric, own in (
            ("pgregent_up", answers),
            ("patroni_primary", values),
            ("patroni_standby_leader", values.replace("1", "0")),
        ):
            series[f'{metric}{{{target},scope="main"}}'] = scraped(every, first, own)
    fired = 'group(last_over_time(ALERTS{alertname="PgregentNoPrimary",scope="main"}[10m]))'
    expected = {300: []} if fires_at is None else {fires_at - 15: [], fires_at: [{"value": 1}]}
    test = {
        "interval": "5s",
        "input_series": [{"series": s, "values": v} for s, v in series.items()],
        "promql_expr_test": [
            {
                "expr": fired,
                "eval_time": f"{at}s",
                "exp_samples": [{"labels": "{}", **one} for one in samples],
            }
            for at, samples in expected.items()
        ],
    }
    run_promtool(tmp_path, ALERTS, [test], every="15s")


@pytest.mark.needs("prometheus")
def test_without_their_recording_rules_the_alerts_are_not_silent(tmp_path: Path) -> None:
    series = {
        'patroni_primary{scope="main"}': NEVER,
        'patroni_standby_leader{scope="main"}': NEVER,
        'pgregent_finding{scope="main",kind="dcs_quota",severity="warning"}': ALWAYS,
    }
    names = ("PgregentNoPrimary", "PgregentRulesBroken")
    test = {
        "interval": "1m",
        "input_series": [{"series": s, "values": v} for s, v in series.items()],
        "promql_expr_test": [
            {
                "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
                "eval_time": "10m",
                "exp_samples": [{"labels": f'{{alertname="{n}"}}', "value": 1} for n in names],
            }
        ],
    }
    run_promtool(tmp_path, write_rules(tmp_path, [*alert_rules().values()]), [test])


@pytest.mark.needs("prometheus")
@pytest.mark.parametrize(
    "seen",
    ["0+60x4 0 360+60x10", "-50+60x15"],
    ids=["a scrape at an agent's start", "samples that age between scrapes"],
)
def test_one_scrape_a_minute_raises_no_false_alarm_about_the_dcs(tmp_path: Path, seen: str) -> None:
    file = write_rules(tmp_path, [alert_rules()["PgregentDcsUnreachable"]])
    ever_fired = 'last_over_time(ALERTS{alertstate="firing"}[10m])'
    is_pending = 'ALERTS{alertstate="pending"}'
    test = {
        "interval": "1m",
        "input_series": [{"series": 'patroni_dcs_last_seen{scope="main"}', "values": seen}],
        "promql_expr_test": [
            {"expr": expression, "eval_time": "585s", "exp_samples": []}
            for expression in (ever_fired, is_pending)
        ],
    }
    run_promtool(tmp_path, file, [test], every="15s")


def test_every_alert_has_a_case() -> None:
    seen = set[str]().union(*(alerts for _, _, alerts in CASES.values()))
    named = {f"Pgregent{alert}" for alert in seen if not alert.islower()}
    assert {*named, "PgregentFinding", "PgregentRulesBroken"} == alert_rules().keys()
    assert PROBLEMS.keys() <= seen


@pytest.mark.needs("prometheus")
@pytest.mark.parametrize(
    ("agents", "runbook"),
    [
        (
            {"a": "http://a:1", "main": "https://db2:8008"},
            "https://db2:8008/manual/troubleshooting#failovers-are-damped",
        ),
        ({"a": "http://a:1"}, "http://a:1/manual/troubleshooting#failovers-are-damped"),
        (
            {},
            "troubleshooting.md (section: failovers are damped) in the folder that "
            "`pgregent --help` names",
        ),
    ],
    ids=["of its cluster", "of another cluster", "none"],
)
def test_the_runbook_is_at_an_agent_that_answers(
    tmp_path: Path, agents: dict[str, str], runbook: str
) -> None:
    rule = alert_rules()["PgregentFailoverDamped"]
    rule["annotations"] = {"runbook": rule["annotations"]["runbook"]}
    file = write_rules(tmp_path, [rule])
    series = {
        'pgregent_failover_damped{scope="main"}': "1x70",
        'pgregent_manual_info{scope="main",url="https://db1:8008/manual"}': "1x68 stale",
        **{
            f'pgregent_manual_info{{scope="{s}",url="{u}/manual"}}': "1x70"
            for s, u in agents.items()
        },
    }
    alert = {
        "exp_labels": {"scope": "main", "severity": "warning"},
        "exp_annotations": {"runbook": runbook},
    }
    test = {
        "interval": "1m",
        "input_series": [{"series": s, "values": v} for s, v in series.items()],
        "alert_rule_test": [
            {"eval_time": "70m", "alertname": rule["alert"], "exp_alerts": [alert]}
        ],
    }
    run_promtool(tmp_path, file, [test])
