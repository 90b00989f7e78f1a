"""Checks the options of `up`, then locks the cluster's directory and creates its files."""

import os
from contextlib import suppress
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.member.config.lockfile import Lock, hold_lock, lock_holder
from pgregent.operations.client.cluster_dir import ClusterDir, cluster_file, save_cluster, up_lock
from pgregent.setup.up import plan
from pgregent.setup.up.create import complete_cluster, make_cluster
from pgregent.setup.up.pooler import plan_pooler


def prepare(path: Path, options: plan.UpOptions) -> tuple[ClusterDir, Lock]:
    """Check everything, then lock and fill the directory. Raises Refused, with nothing changed."""
    _check_no_other_up(path)
    plan.check_nodes(options)
    cluster = plan.find_cluster(path)
    if cluster is not None:
        cluster = plan.with_upgraded_server(cluster)
        plan.check_resume(cluster, options)
        cluster = plan.find_server_again(cluster)
        plan.check_ports(cluster)
        planned = plan_pooler(cluster, options.pooler)
        lock = _lock(path)
        completed = complete_cluster(planned)
        if planned != cluster:
            save_cluster(completed)
        return completed, lock
    cluster = plan.plan_cluster(path, options, plan.choose_server(options.bin_dir))
    cluster = plan_pooler(cluster, options.pooler)
    plan.check_ports(cluster)
    made = not path.exists()
    path.mkdir(mode=0o711, parents=True, exist_ok=True)
    lock = _lock(path)
    try:
        if plan.find_cluster(path) is not None:
            raise Refused(f"another `pgregent up` has just created {path}: try again")
        return make_cluster(cluster), lock
    except Refused, OSError:
        if not cluster_file(path).exists():
            _undo_create(path, made, lock)
        raise


def _check_no_other_up(path: Path) -> None:
    holder = lock_holder(up_lock(path))
    if holder is not None:
        raise Refused(
            f"`pgregent up` is already running for {path} (process {holder}): stop it first with "
            "Ctrl-C, or choose another directory",
            "already_running",
        )


def _lock(path: Path) -> Lock:
    try:
        return hold_lock(up_lock(path))
    except Refused:
        _check_no_other_up(path)
        raise


def _undo_create(path: Path, made: bool, lock: Lock) -> None:
    with suppress(OSError):
        os.unlink(up_lock(path))
    lock.release()
    if made:
        with suppress(OSError):
            path.rmdir()
