"""The section `postgresql.callbacks`: scripts that run after certain events."""

import shlex
from collections.abc import Mapping
from typing import Annotated

from pydantic import BeforeValidator, Field

from pgregent.member.config.sections.base import Section
from pgregent.member.config.sections.replica_methods import command_arguments


def _command(value: object) -> str:
    expected = "a command, as in `/etc/pgregent/moved.sh --quiet`"
    try:
        command_arguments(value, {}, left_out=())
    except ValueError as error:
        raise ValueError(f"{expected} ({error})") from None
    return str(value)


Command = Annotated[str | None, BeforeValidator(_command)]


class Callbacks(Section):
    """Commands to run after events. Each gets three more arguments: action, role and scope."""

    on_start: Command = Field(
        default=None,
        description="a command to run after PostgreSQL has started, or has resumed as the primary",
    )
    on_stop: Command = Field(
        default=None,
        description="a command to run after PostgreSQL has stopped, or a primary's lease has ended",
    )
    on_role_change: Command = Field(
        default=None,
        description="a command to run after the member has become the primary, the leader of a "
        "standby cluster, or a replica again",
    )
    on_reload: Command = Field(
        default=None, description="a command to run after PostgreSQL has reloaded its configuration"
    )
    on_restart: Command = Field(
        default=None,
        description="a command to run after a requested restart, instead of on_stop and on_start",
    )

    @property
    def commands(self) -> Mapping[str, tuple[str, ...]]:
        """The arguments of each configured command, keyed by action (`on_start`)."""
        given = {name: getattr(self, name) for name in type(self).model_fields}
        return {name: tuple(shlex.split(text)) for name, text in given.items() if text}
