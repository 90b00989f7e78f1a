"""Implements the command line of `make scenario`, which README.md in this folder describes."""

import argparse
import os
import signal
import sys
import tempfile
from pathlib import Path

from pgregent.common.utilities.postgresql_versions import MAJORS
from pgregent.postgres.programs.installation import postgres_version
from tests.rigs import places, preloaded, releases
from tests.rigs.postgresql import versions
from tests.rigs.suites.needs import why_unmet
from tests.scenario.operations import OPERATIONS
from tests.scenario.run import Plan, draw, run
from tests.scenario.stores import STORES


def _names(text: str) -> list[str]:
    if unknown := set(text.split(",")) - OPERATIONS.keys():
        raise argparse.ArgumentTypeError(f"{sorted(unknown)}: choose from {', '.join(OPERATIONS)}")
    return text.split(",")


def _versions(text: str) -> list[Path]:
    return [_bin_dir(word) for word in text.split(",")]


def _bin_dir(word: str) -> Path:
    if word not in map(str, MAJORS):
        if not Path(word, "postgres").exists():
            raise argparse.ArgumentTypeError(f"{word}: expected 14 to 19, or a bin directory")
        return Path(word)
    if reason := why_unmet("micromamba"):
        raise argparse.ArgumentTypeError(reason)
    return versions.bin_dir_of(int(word))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.scenario")
    add = parser.add_argument
    add("--postgresql", type=_versions, default="15,16,17,18", metavar="VERSION,…",
        help="the first version, and those to upgrade to: 14 to 19, or directories")  # fmt: skip
    add("--mode", choices=("sync", "async"), default="sync")
    add("--dcs", choices=STORES, default="etcd")
    add("--seed", type=int, default=1)
    add("--wal-segment-size", type=int, choices=(4, 8, 16), default=16, metavar="MB")
    add("--operations", type=int, default=100)
    add("--only", type=_names, default=list(OPERATIONS), help="draw from these operations: a,b")
    add("--sequence", type=_names, help="apply exactly these operations: a,b,a")
    add("--release", metavar="COMMIT", help="run the source of this commit, from 0.6 on")
    add("--unchecked-slots", default="", metavar="REGEX", help="these slots may stand still")
    add("--logs", type=Path, help="where to keep the logs of a failure")
    given = parser.parse_args()
    store = STORES[given.dcs]
    oldest = postgres_version(given.postgresql[0]).major
    needs = ["namespaces", "haproxy", "pgbouncer", *store.needs]
    needs += ["pgbackrest"] * (oldest <= versions.LAST_FOR_PGBACKREST)
    if unmet := [reason for reason in map(why_unmet, needs) if reason]:
        parser.error("; ".join(unmet))

    names = [name for name in given.only if store.has_patroni or name != "patroni"]
    logs = given.logs or Path(tempfile.gettempdir()) / f"pgregent-scenario-logs-{os.getpid()}"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="pgregent-scenario-", dir=places.memory()) as scratch:
        places.scratch = Path(scratch)
        places.scratch.chmod(0o755)
        if given.release:
            os.environ["PYTHONPATH"] = str(releases.extract_source(given.release, places.scratch))
        operations = given.sequence or draw(given.seed, given.operations, names)
        plan = Plan(
            given.postgresql,
            synchronous=given.mode == "sync",
            seed=given.seed,
            operations=operations,
            logs=logs,
            unchecked_slots=given.unchecked_slots,
            store=store,
            segment_megabytes=given.wal_segment_size,
            findings=True,
            protects_subscriptions=not given.release,
        )
        preloaded.enabled = True
        try:
            run(plan)
        except AssertionError as error:
            print(f"FAILED: {error}")
            return 1
        finally:
            preloaded.stop_servers()
    return 0


if __name__ == "__main__":
    sys.exit(main())
