"""Switches to the standby cluster with `pgregent switch-cluster`, which is killed on the way."""

import os
import random
import signal

from tests.rigs import preloaded
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.scenario.system import WITHIN_S, System, say, wait_through_errors

_KILLED_AFTER = ("recorded the switch", "to stop its writes", "requested the promotion")
# Other operations change the parameters of one cluster only.
_ACCEPTED = ("--accept=settings",)


def switch_sites(system: System, rng: random.Random) -> None:
    """After the kill, the operator repeats the command, or first tries to cancel the switch."""
    old, new = system.clusters
    if system.by_archive:
        system.follow(streaming=True)
    # With absolute paths, the command would count as a member's process.
    upstream = f"--upstream={os.path.relpath(old.file(old.names[0]), new.base)}"
    words = ("switch-cluster", upstream, *_ACCEPTED)
    new.insist(*words, "--check")
    system.note_warnings()

    moment, cancels = rng.choice(_KILLED_AFTER), rng.random() < 0.5
    log, file = new.base / "switch.log", f"--config={new.names[0]}/agent.yml"
    with log.open("wb") as output:
        command = [*COMMAND, *words, "--force", file]
        process = preloaded.start(command, clean_environment(), output, cwd=new.base)
    wait_through_errors(moment, lambda: moment in log.read_text() or process.poll() is not None)
    if process.poll() is None:
        process.send_signal(signal.SIGKILL)
    say(f"    ended with {process.wait(WITHIN_S)} after: {log.read_text().splitlines()[-1]}")
    if cancels and new.command("switch-cluster", upstream, "--cancel").code == 0:
        say(f"    cancelled; {system.primary()} is the primary")

    def is_finished() -> bool:
        done = new.command(*words)
        return done.code == 0 or "[no_change]" in done.err

    wait_through_errors("the switch has finished", is_finished, 4 * WITHIN_S)
    system.active, system.passive = new, old
    if system.by_archive:
        system.wait_replayed(*system.running(old))
        system.follow(streaming=False)
