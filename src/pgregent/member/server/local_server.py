"""The local PostgreSQL server: one method for each effect that the core can request."""

from pgregent.member.server.actions.data import DataActions
from pgregent.member.server.actions.monitoring import Monitoring
from pgregent.member.server.actions.primary import PrimaryActions
from pgregent.member.server.actions.slots import SlotActions
from pgregent.member.server.actions.standby import StandbyActions


class LocalServer(Monitoring, StandbyActions, PrimaryActions, SlotActions, DataActions):
    """Implements ports.postgres.PostgresServer, which documents the methods."""
