"""Repairs a standby in place, and may kill its agent or its host in the middle of that."""

from concurrent.futures import ThreadPoolExecutor

from pgregent.common.adapters import faults
from pgregent.member.server.storage.tablespaces import IN_REPAIR
from tests.rigs.waiting import until
from tests.scenario.system import WITHIN_S, Cluster, System, say, wait_through_errors

VICTIMS = ("agent", "host")


def repair_in_place(system: System, cluster: Cluster, standby: str, victim: str = "") -> None:
    """The standby must come back without a second copy of its data. `victim` is one of VICTIMS, or
    empty. The checks then compare the standby's rows with the primary's."""
    host = cluster.base / standby
    in_repair = host / f"data{IN_REPAIR}"
    say(f"    {standby}")
    system.wait_replayed(standby)
    aside, own_files = set(host.glob("data.aside-*")), set(host.glob("data.before-repair-*"))
    with ThreadPoolExecutor(1) as pool:
        # The command may fail when the agent is killed. It must not be repeated then.
        asked = pool.submit(cluster.reinit, standby, "--in-place", insist=not victim)
        if victim:

            def is_overwritten() -> bool:
                is_refused = asked.done() and not in_repair.exists()
                has_begun = set(host.glob("data.before-repair-*")) - own_files
                return is_refused or bool(
                    has_begun and not (in_repair / "global/pg_control").exists()
                )

            until(f"{standby} is overwritten", is_overwritten, timeout=WITHIN_S, every=0.005)
            _kill(cluster, standby, victim)
            moment = "during" if in_repair.exists() else "outside of"
            say(f"    its {victim} has died {moment} the repair")
            cluster.restart_agent(standby)
        asked.result()
    wait_through_errors(f"the end of the repair of {standby}", lambda: not in_repair.exists())
    system.wait_replayed(standby)
    assert set(host.glob("data.aside-*")) <= aside, f"{standby} has made a second copy"


def _kill(cluster: Cluster, standby: str, victim: str) -> None:
    if victim == "host":
        cluster.kill(standby)
    else:
        agent = cluster.node(standby).agent
        assert agent is not None, f"the agent of {standby} has ended"
        faults.kill_at_once([agent])
