"""Says how a cluster that already runs gets the changes of cluster.yml that `init` can only write
into bootstrap.dcs."""

import json
import shlex
from collections.abc import Mapping

from pgregent.member.config.load import check_config


def edit_config_advice(before: str, after: str) -> str:
    """Say how a running cluster gets the settings of the agent.yml `after`, if it has those of
    `before`; empty if they are the same. A value that the operator has chosen since then stays,
    unless the generated one changes."""
    old = _bootstrap_keys(before)
    new = _bootstrap_keys(after)
    changed = (f"{key}={value}" for key, value in new.items() if value != old.get(key, value))
    options = " ".join(f"-s {shlex.quote(pair)}" for pair in changed)
    return options and (
        "If the cluster already runs, install all folders, and then run this on one member:\n"
        f"  pgregent edit-config {options}"
    )


def _bootstrap_keys(agent: str) -> Mapping[str, str]:
    """Return the file's dynamic settings that `init` sets, as `edit-config` takes them."""
    config, _ = check_config(agent)
    if config is None:
        return {}
    dcs = config.bootstrap.dcs
    return {
        "synchronous_cross_site": dcs.synchronous_cross_site,
        "synchronous_mode_strict": json.dumps(dcs.synchronous_mode_strict),
        "strict_after_first_standby": json.dumps(dcs.strict_after_first_standby),
        "sites": json.dumps(dcs.sites) if dcs.sites else "null",
        "failover_timeout": f"{dcs.failover_timeout:g}" if dcs.failover_timeout else "null",
    }
