"""Tests that the report of a failed test shows the cause in a cluster's logs."""

from tests.rigs.cluster.nodes import log_excerpt


def test_a_traceback_does_not_hide_the_errors_before_it() -> None:
    causes = [
        '2027-01-05 19:19:50.776 UTC [30083] FATAL:  lock file ".s.PGSQL.5432.lock" already exists',
        "2027-01-05 19:19:51,823 ERROR: post_bootstrap",
        "psycopg.errors.QueryCanceled: canceling statement due to statement timeout",
        "initdb: error: could not create directory",
    ]
    traceback = ['  File "ha.py", line 2259, in post_bootstrap'] * 30
    shown = log_excerpt(["INFO: bootstrap in progress", *causes, *traceback], 25)
    assert shown == [*causes, "...", *traceback[:25]]
