"""The area of each file of tests, and the tests that `.ci/run` runs.

`python -m tests.suites.areas` prints the names of the areas for the workflow.
"""

import json
from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase

AREAS: Mapping[str, tuple[str, ...]] = {
    "kubernetes": ("kubernetes/*", "*/test_*kubernetes*"),
    "models": ("model/*",),
    "compose": ("compose/*", "cli/test_compose*"),
    "mutants": ("mutants/*",),
    "simulator": ("sim/*", "stories/*", "conformance/fakes/*"),
    "hosts": ("cluster/test_production*", "cli/test_init*", "packaging/test_units*"),
    "patroni": ("patroni/*", "*/test_adopt*", "*/test_patroni*", "*/test_public_files*"),
    "releases": ("*/test_*release*",),
    "upgrade": ("*/test_upgrade*", "*/test_long_work*"),
    "restore": ("*/test_restore*", "*/test_*archiv*", "*/test_*backup*", "*/test_pgbackrest*"),
    "slots": ("*/test_*slots*",),
    "standby-cluster": ("*/test_standby_cluster*", "*/test_upstream_cluster*"),
    "scenario": ("scenario/*",),
    "zookeeper": ("*/test_*zookeeper*",),
    "etcd": ("*/test_*etcd*",),
    "consul": ("*/test_*consul*",),
    "dcs": ("*/test_dcs*",),
    "entry-points": tuple(
        f"*/test_{name}*" for name in ("gate", "haproxy", "pgbouncer", "pooler", "virtual_ip")
    ),
    "chaos": ("cluster/test_chaos*", "cluster/test_checkers*", "cluster/test_workloads*"),
    "monitoring": ("doctor/*", "monitoring/*", "ui/*"),
    "commands": ("api/*", "cli/*", "drill/*", "*/test_cli*", "*/test_drill*", "*/test_rest.py"),
    "agent": ("agent/*", "config/*", "*/test_agent*", "*/test_dns*", "*/test_peers*"),
    "failover": ("cluster/*",),
    "postgresql": ("conformance/*",),
    "packaging": ("packaging/*",),
    "tools": ("bench/*", "docs/*", "suites/*"),
}
"""Patterns of paths below tests/. A file belongs to the first area that matches it. A run takes
the areas in this order, so those with long files come first."""

SHARED_CLUSTER = "cluster/test_first_failovers.py"
"""The only file whose servers `make test` starts."""

IN_CI: tuple[str, ...] = ("suites/test_plugins.py",)
"""The beginnings of node ids below tests/. Every area has one. `.ci/run` leaves out their tests
that are `exhaustive`, and those that `make test` has run."""


def area_of(path: str) -> str | None:
    return next((area for area, patterns in AREAS.items() if _matches(path, patterns)), None)


def _matches(path: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(path, pattern) for pattern in patterns)


if __name__ == "__main__":
    print(json.dumps(sorted(AREAS)))
