"""Helpers that test_forecast.py shares with other tests."""

from dataclasses import replace

from pgregent.common.messages.status import ProcessIds, Status
from pgregent.core.reports.dcs_majority import Ensemble, Server
from pgregent.core.state import State
from pgregent.member.api import status as status_api
from pgregent.member.api.dcs_survey import DcsSurvey
from tests.rigs.api.members import node, primary


def on_hosts(hosts: str = "n1 n2 n3", sites: str = "") -> State:
    """The primary n1, whose commits wait for n2, with the members on these hosts."""
    made = primary()
    for name, host, site in zip(("n1", "n2", "n3"), hosts.split(), sites or [""] * 3, strict=True):
        if name == "n1":
            made.settings = replace(made.settings, host=host, site=site)
        else:
            peer = made.peers[name]
            peer.record = replace(peer.record, host=host, site=site, eligible=True, dcs_ok=True)
    return made


def ensemble(servers: str, voters: int = 0) -> Ensemble:
    """Servers by their hosts. One with `-` is down, and one with `?` has not been checked."""
    serves = {"-": False, "?": None}
    found = (Server(one.lstrip("-?"), serves.get(one[0], True)) for one in servers.split())
    return Ensemble(tuple(found), voters)


def status(made: State, servers: str, voters: int = 0) -> Status:
    return status_api.status(
        node(made, dcs_survey=DcsSurvey(ensemble(servers, voters))), ProcessIds
    )
