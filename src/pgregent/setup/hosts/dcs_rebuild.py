"""Plans `dcs rebuild` and `dcs rejoin` for the etcd or ZooKeeper server that `install` has set up.

The rebuilt server starts empty. Its data may lack writes that only the lost majority had, and a
member that was down would take an old register for the current one. To an empty DCS, the agents
restore the register only if that cannot lose a commit; see core/cluster/lost_register.py.
"""

import os
import re
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Self

from pgregent.common.messages.status import Status
from pgregent.common.utilities.atomic_files import file_errors, write_file
from pgregent.common.utilities.attempts import attempts
from pgregent.core.errors import Refused
from pgregent.setup.hosts import etcd_join, other_hosts, systemd
from pgregent.setup.hosts.merge import Update, read_text
from pgregent.setup.hosts.other_hosts import AGENT, ETCD, ZOOKEEPER, Server, ask
from pgregent.setup.hosts.services import ETC, MANIFEST, SERVICES, Manifest
from pgregent.setup.hosts.step import Step

_ZOO_CFG = ETC / "zoo.cfg"
_ETCD_ENV = ETC / "etcd.env"
_LOST = "# Until `pgregent dcs rejoin`: "
_RESTORE_S = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Ensemble:
    """This host's DCS server, the other ones, and the agents."""

    own: Server
    others: list[Server]
    agents: list[Server]

    @classmethod
    def installed(cls) -> Self:
        """Find the DCS server that `install` has set up on this host. Raises Refused."""
        text = read_text(ETC / MANIFEST)
        host = None if text is None else Manifest.parse(text, ETC / MANIFEST)
        if host is None or not {ETCD, ZOOKEEPER} & {*host.services}:
            raise Refused(
                "`pgregent install` has set up no DCS server on this host: use a host that has "
                "one. For another DCS, see docs/troubleshooting.md#the-dcs-has-lost-its-majority"
            )
        if os.geteuid() != 0:
            raise Refused("only root can change the DCS server: use sudo")
        servers = other_hosts.find_servers(host, ETC)
        dcs = [one for one in servers if one.service in host.services and one.service != AGENT]
        own = next((one for one in dcs if one.address == host.address), None)
        if own is None:
            raise Refused(
                f"the files in {ETC} name no DCS server on {host.address}: install them again"
            )
        agents = [one for one in servers if one.service == AGENT]
        return cls(own=own, others=[one for one in dcs if one != own], agents=agents)

    @property
    def unit(self) -> str:
        return SERVICES[self.own.service].unit

    def plan_rebuild(self) -> list[Step]:
        """Return the steps of a rebuild. Raises Refused unless the other servers are gone."""
        for server, role in ask([self.own, *self.others], _role).items():
            if role:
                raise Refused(
                    f"nothing to rebuild: {server} has a majority. To bring back another server, "
                    "run `pgregent dcs rejoin` on its host"
                )
        for server, listens in ask(self.others, other_hosts.listens).items():
            if listens:
                raise Refused(
                    f"{server} still runs, and could get a majority again: look for the fault with "
                    f"`journalctl -u {self.unit}`. If it is beyond repair, run `systemctl disable "
                    f"--now {self.unit}` there"
                )
        for agent, status in ask(self.agents, _status).items():
            if not status and other_hosts.listens(agent):
                raise Refused(
                    f"{agent} runs, but does not say whether it reaches the DCS: see its log and "
                    f"check the certificates in {ETC}, or stop that agent"
                )
            if status and status.dcs.ok:
                raise Refused(f"{agent} still reaches the DCS: repair this host's network instead")
        alone = self._found_etcd if self.own.service == ETCD else self._leave_out_zookeepers
        return [
            *self._empty_server(),
            Step("make it the only server of a new, empty DCS", alone),
            *self._start(),
        ]

    def plan_rejoin(self) -> list[Step]:
        """Return the steps by which this server joins the others. Raises Refused."""
        if self.own.service == ZOOKEEPER and _LOST in (read_text(_ZOO_CFG) or ""):
            return self._plan_zookeeper_growth()
        if self.own in other_hosts.serving([self.own, *self.others], ETC):
            raise Refused(f"nothing to do: {self.own} is part of a majority")
        roles = {*ask(self.others, _role).values()} - {""}
        if not roles:
            raise Refused(
                "no other DCS server has a majority: start them, or run `pgregent dcs rebuild` on "
                "one host first"
            )
        steps = self._empty_server()
        if self.own.service == ETCD:
            server = etcd_join.Server(read_text(_ETCD_ENV) or "", ETC)
            return [*steps, Step("register it as a new server", server.register), *self._start()]
        other_hosts.check_one_ensemble(self.others, ETC)
        if "standalone" not in roles:
            return [*steps, *self._start()]
        text = f"start {self.unit}; it joins at `pgregent dcs rejoin` on the rebuilt server's host"

        def start() -> None:
            systemd.change(self.unit, "enable", "--now")
            systemd.check_running([self.unit])

        return [*steps, Step(text, start)]

    def describe(self) -> str:
        """Describe the DCS's servers. Raises Unavailable if there are two clusters."""
        return other_hosts.describe_dcs([self.own, *self.others], ETC)

    def wait_for_agents(self) -> str:
        """Wait until the agents use the DCS again. Return why not, or "" if they do."""
        why = ""
        for _ in attempts(_RESTORE_S, every=0.5):
            views = [status.dcs for status in ask(self.agents, _status).values() if status]
            failing = (view for view in views if view.lost or not view.ok)
            waits = [view.lost or view.why or "no contact" for view in failing]
            why = max(waits, default="" if views or not self.agents else "no agent answers")
            if not why:
                break
        return why

    def _plan_zookeeper_growth(self) -> list[Step]:
        if sum(ask(self.others, other_hosts.listens).values()) < len(self.others) // 2:
            raise Refused(
                "too few other ZooKeeper servers run for a majority: first run `pgregent dcs "
                "rejoin` on a lost server's host, or install its replacement"
            )

        def restart() -> None:
            _edit_zoo_cfg(lambda text: text.replace(_LOST, ""))
            systemd.change(self.unit, "restart")

        return [
            Step(f"restart {self.unit} with all servers in {_ZOO_CFG}", restart),
            *self._start(),
        ]

    def _empty_server(self) -> list[Step]:
        file, key = (
            (_ETCD_ENV, "ETCD_DATA_DIR") if self.own.service == ETCD else (_ZOO_CFG, "dataDir")
        )
        found = re.findall(rf"(?m)^{key}=(/.+)$", text := read_text(file) or "")
        if not found or re.search(r"(?m)^(ETCD_WAL_DIR|dataLogDir)=", text):
            raise Refused(f"{file}: expected all data in {key}: put it there, as `init` does")
        data = Path(found[-1].strip())
        aside = data / f"aside-{time.strftime('%Y%m%dT%H%M%S')}"

        def set_aside() -> None:
            # Within the directory, which may be a mount point.
            with file_errors(f"could not move the data to {aside}"):
                for part in filter(Path.exists, (data / "member", data / "version-2")):
                    aside.mkdir(0o700, exist_ok=True)
                    part.rename(aside / part.name)

        return [
            # If a later step fails, a reboot must not start the empty server as one of a new DCS.
            Step(f"stop {self.unit}", partial(systemd.change, self.unit, "disable", "--now")),
            Step(f"keep its data in {aside}", set_aside),
        ]

    def _found_etcd(self) -> None:
        """Configure a new etcd cluster, whose new ID makes it reject a lost server that returns."""
        env = read_text(_ETCD_ENV) or ""
        name, url = (
            re.findall(rf"(?m)^ETCD_{key}=(.+)$", env)[-1]
            for key in ("NAME", "INITIAL_ADVERTISE_PEER_URLS")
        )
        values = {"": f"{name}={url}", "_STATE": "new", "_TOKEN": secrets.token_hex(8)}
        text = "".join(f"ETCD_INITIAL_CLUSTER{key}={value}\n" for key, value in values.items())
        write_file(etcd_join.JOIN_FILE, text)

    def _leave_out_zookeepers(self) -> None:
        others = "|".join(re.escape(one.address) for one in self.others)
        pattern = rf"(?m)^(?=server\.\d+=\[?({others})\]?:)"
        _edit_zoo_cfg(lambda text: re.sub(pattern, _LOST, text))

    def _start(self) -> list[Step]:
        def start() -> None:
            systemd.change(self.unit, "enable", "--now")
            other_hosts.wait_serving(self.own, self.others, ETC)
            etcd_join.JOIN_FILE.unlink(missing_ok=True)

        return [Step(f"start {self.unit}, and wait until it serves", start)]


def _role(server: Server) -> str:
    return other_hosts.dcs_role(server, ETC)


def _status(agent: Server) -> Status | None:
    return other_hosts.agent_status(agent, ETC)


def _edit_zoo_cfg(change: Callable[[str], str]) -> None:
    text = change(read_text(_ZOO_CFG) or "")
    Update(path=_ZOO_CFG, base=_ZOO_CFG, generated=text, text=text, verb="update").write()
