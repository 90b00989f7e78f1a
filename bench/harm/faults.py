"""The rows of the harm table. Each fault returns once it has ended."""

import signal
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from bench.harm.cluster import Cluster
from bench.harm.history import History
from bench.harm.results import SITES
from tests.rigs.chaos.net import Host
from tests.rigs.waiting import until

_LENGTHS_S = (0.5, 2, 5, 9, 15, 60)
_FLAP_DOWN_S, _FLAP_UP_S = 3, 12


@dataclass(frozen=True, slots=True)
class Scene:
    """The hosts' roles when a fault begins."""

    cluster: Cluster
    history: History
    primary: Host
    standby: Host
    """With sites, it is in the other one."""


@dataclass(frozen=True, slots=True)
class Fault:
    """`name` is for the command line and the stored results."""

    name: str
    title: str
    seconds: float
    inject: Callable[[Scene, float], None]
    standby_leads_etcd: bool = False
    """Otherwise the witness does, or the host that is neither the primary nor the standby."""
    needs_sites: bool = False
    """A cluster with sites gets only such faults."""


def _mend_after(scene: Scene, seconds: float) -> None:
    time.sleep(seconds)
    scene.cluster.switch.mend()


def _cut_primary(scene: Scene, seconds: float) -> None:
    scene.cluster.switch.cut_off([scene.primary])
    _mend_after(scene, seconds)


def _cut_standby(scene: Scene, seconds: float) -> None:
    scene.cluster.switch.cut_off([scene.standby])
    _mend_after(scene, seconds)


def _cut_everything(scene: Scene, seconds: float) -> None:
    scene.cluster.switch.cut_off(scene.cluster.hosts)
    _mend_after(scene, seconds)


def _lose_outgoing(scene: Scene, seconds: float) -> None:
    scene.cluster.switch.drop([scene.primary], scene.cluster.hosts)
    _mend_after(scene, seconds)


def _lose_incoming(scene: Scene, seconds: float) -> None:
    scene.cluster.switch.drop(scene.cluster.hosts, [scene.primary])
    _mend_after(scene, seconds)


def _lose_some(scene: Scene, seconds: float) -> None:
    scene.cluster.switch.drop(scene.cluster.hosts, scene.cluster.hosts, percent=5)
    _mend_after(scene, seconds)


def _pause(scene: Scene, seconds: float) -> None:
    """The kernel of a paused host acknowledges no packets either."""
    scene.cluster.switch.cut_off([scene.primary])
    scene.cluster.signal(scene.primary, signal.SIGSTOP)
    _mend_after(scene, seconds)
    scene.cluster.signal(scene.primary, signal.SIGCONT)


def _flap(scene: Scene, seconds: float) -> None:
    """The fault follows the primary: otherwise the first failover would escape it."""
    for _ in range(round(seconds / (_FLAP_DOWN_S + _FLAP_UP_S))):
        primary = scene.history.latest_primary()
        scene.cluster.switch.cut_off([h for h in scene.cluster.hosts if h.name == primary])
        _mend_after(scene, _FLAP_DOWN_S)
        time.sleep(_FLAP_UP_S)


def _boot_after(scene: Scene, hosts: Sequence[Host], seconds: float) -> None:
    _mend_after(scene, seconds)
    for host in hosts:
        scene.cluster.boot(host)


def _lose_power(scene: Scene, seconds: float) -> None:
    """The primary's host, or its site, returns once another member commits, or else after
    `seconds`."""
    hosts, history = scene.cluster.site_of(scene.primary), scene.history
    scene.cluster.power_off(hosts)
    dead_by = time.monotonic() + 1.0
    with suppress(AssertionError):
        until("a commit", lambda: history.commits[-1].time > dead_by, timeout=seconds, every=0.5)
    _boot_after(scene, hosts, 2.0)


def _lose_other_site(scene: Scene, seconds: float) -> None:
    hosts = scene.cluster.site_of(scene.standby)
    scene.cluster.power_off(hosts)
    _boot_after(scene, hosts, seconds)


def _cut_between_sites(scene: Scene, seconds: float) -> None:
    one, other = map(scene.cluster.site_of, (scene.primary, scene.standby))
    scene.cluster.switch.drop(one, other)
    scene.cluster.switch.drop(other, one)
    _mend_after(scene, seconds)


_CUTS = (
    ("primary", "primary", _cut_primary, False),
    ("standby", "standby", _cut_standby, False),
    ("leader", "etcd's leader", _cut_standby, True),
    ("everything", "everything", _cut_everything, False),
)
FLAPPING = Fault("flapping", "primary's link flaps, 300 s", 300, _flap)
FAULTS = (
    *(
        Fault(f"{name}-{seconds:g}", f"{title} cut off, {seconds:g} s", seconds, inject, leads)
        for name, title, inject, leads in _CUTS
        for seconds in _LENGTHS_S
    ),
    Fault("paused", "primary paused, 5 s", 5, _pause),
    Fault("outgoing", "primary cannot send, 15 s", 15, _lose_outgoing),
    Fault("incoming", "primary cannot receive, 15 s", 15, _lose_incoming),
    Fault("lossy", "5 % packet loss, 30 s", 30, _lose_some),
    FLAPPING,
    Fault("dead", "primary loses power", 90, _lose_power),
    Fault("site-primary", "primary's site loses power", 60, _lose_power, needs_sites=True),
    Fault("site-other", "other site loses power", 15, _lose_other_site, needs_sites=True),
    Fault("site-link", "link cut, 15 s", 15, _cut_between_sites, needs_sites=True),
)
BY_NAME = {fault.name: fault for fault in FAULTS}


def faults_of(mode: str, faults: Iterable[Fault] = FAULTS) -> list[Fault]:
    """Return those of the faults that are applied to a cluster in this mode."""
    return [fault for fault in faults if fault.needs_sites == (mode == SITES)]
