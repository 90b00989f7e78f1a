"""Finds the settings that are not in effect on this member, for commands and `pgregent doctor`."""

from collections.abc import Iterator

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.state import State
from pgregent.core.timing import replaced_after
from pgregent.core.types.unapplied import LOCAL, NOT_APPLIED, OVERRIDDEN, UNSUPPORTED, Unapplied
from pgregent.member.agent.dynamic_config import DynamicConfig
from pgregent.member.agent.reload import Reload
from pgregent.member.api.polling import wait_until
from pgregent.member.config import role_keys
from pgregent.member.config.dynamic import DYNAMIC_HBA, Dcs
from pgregent.member.config.schema import AgentConfig
from pgregent.member.health.lost_primary import outdated_timeout
from pgregent.member.server.conf import in_effect
from pgregent.member.server.local_server import LocalServer

SETTLE_S = 5.0
"""Seconds to wait for new passwords and a new synchronous_mode, which involve other members."""


async def check_change(
    reload: Reload, stored: DynamicConfig, server: LocalServer, state: State, is_dynamic: bool
) -> list[Unapplied]:
    """Wait for a reload, or for the dynamic configuration that the DCS has now, and return what is
    not in effect. Raises Unavailable."""

    def has_old_mode() -> bool:
        if state.register is None or not state.is_primary or server.config.upstream_cluster:
            return False
        return state.settings.synchronous and state.register.sync_set.asynchronous

    def is_settled() -> bool:
        return not has_old_mode() and not any(role.new_password for role in server.config.roles)

    try:
        await reload.wait_for_change((await stored.read())[0] if is_dynamic else None)
        await wait_until(is_settled, SETTLE_S)
        remedy = "run `pgregent restart --pending`"
        found = [
            Unapplied(
                kind="pending_restart",
                setting=name,
                text=f"{name} needs a restart of PostgreSQL",
                remedy=remedy,
            )
            for name in await server.pending_restart()
        ]
        found += await find_unapplied(reload, server, state)
    except (OSError, Refused) as error:
        raise Unavailable("settings", str(error)) from error
    if has_old_mode():
        text = "replication is still asynchronous"
        found.append(
            Unapplied(
                kind=NOT_APPLIED, setting="synchronous_mode", text=text, remedy="see `pgregent why`"
            )
        )
    if is_dynamic and (text := outdated_timeout(state)):
        remedy = "see `pgregent why`"
        found.append(
            Unapplied(kind=NOT_APPLIED, setting="failover_timeout", text=text, remedy=remedy)
        )
    timing = state.settings
    is_fast = not timing.synchronous and not timing.silence_timeout
    if is_fast and replaced_after(timing) < timing.damped_timeout:
        # `config check` has this warning too, but knows only the mode in bootstrap.dcs.
        text = "suspect_after or lease in the member's file lets short network faults lose commits"
        remedy = (
            "set failover_timeout with `pgregent edit-config`; see "
            "docs/timeout.md#timers-for-experts"
        )
        found.append(Unapplied(kind=LOCAL, setting="synchronous_mode", text=text, remedy=remedy))
    if reload.file_is_rejected and not is_dynamic:
        text = "the agent could not reload its file"
        found.append(
            Unapplied(kind="config_invalid", setting="", text=text, remedy="see the agent's log")
        )
    return found


async def find_unapplied(reload: Reload, server: LocalServer, state: State) -> list[Unapplied]:
    """Return the settings that are not in effect. Raises OSError, Refused, Unavailable."""
    found = list(_overridden_by_file(reload.config, reload.dynamic))
    found += _for_one_role(reload.config, reload.dynamic)
    if reload.failure is not None:
        text = f"the agent could not apply the dynamic configuration: {reload.failure[1]}"
        remedy = "correct it with `pgregent edit-config`, or remove the cause and restart the agent"
        found.append(Unapplied(kind=NOT_APPLIED, setting="", text=text, remedy=remedy))
    if not state.running:
        text = "PostgreSQL is not running, and gets the settings when it starts"
        remedy = "run `pgregent resume`" if state.settings.paused else "see `pgregent why`"
        return [*found, Unapplied(kind="postgres_down", setting="", text=text, remedy=remedy)]
    return found + await in_effect.compare(server.config)


def _for_one_role(config: AgentConfig, dynamic: Dcs) -> Iterator[Unapplied]:
    for keys, where in role_keys.locate(config, dynamic):
        yield Unapplied(
            kind=UNSUPPORTED,
            setting=str(keys[-1]),
            text=f"{where} has no effect: {role_keys.consequence(keys)}",
            remedy=f"{role_keys.remedy(keys)}, and remove {keys[-1]}",
        )


def _overridden_by_file(config: AgentConfig, dynamic: Dcs) -> Iterator[Unapplied]:
    own = config.postgresql
    shared = dynamic.postgresql
    used = config.server_parameters(dynamic)
    names = [n for n, value in shared.parameters.items() if not in_effect.is_same(used[n], value)]
    for key in ("pg_hba", "pg_ident", "pg_hosts", "recovery_conf", "basebackup", "pg_ctl_timeout"):
        ours = getattr(own, key)
        theirs = key in shared.model_fields_set and getattr(shared, key)
        if ours and theirs and ours != theirs and not (key == "pg_hba" and DYNAMIC_HBA in ours):
            names.append(key)
    for name in names:
        text = f"{name} in the member's file overrides the dynamic configuration"
        if name == "pg_hba":
            remedy = (
                f'add the entry "{DYNAMIC_HBA}" there; see docs/operations.md#admit-an-application'
            )
            yield Unapplied(kind=OVERRIDDEN, setting=name, text=text, remedy=remedy)
        else:
            remedy = "unless that is intended, remove it there, then run `pgregent reload`"
            yield Unapplied(kind=LOCAL, setting=name, text=text, remedy=remedy)
