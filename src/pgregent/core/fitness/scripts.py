"""The operator's scripts that the agent waits for: Patroni's pre_promote and before_stop.

A script runs beside all other effects. So heartbeats, the lease and immediate stops never wait for
one.

Changes: scripts.
"""

from pgregent.core.backoff import Retry, next_attempt_at
from pgregent.core.effects import KillScript, RunScript, Stop
from pgregent.core.events import ScriptEnded
from pgregent.core.fencing.lease import has_lease
from pgregent.core.state import State
from pgregent.core.state.agent import Script
from pgregent.core.timing import PRE_PROMOTE_FAILED, RETRY_AFTER
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register

PRE_PROMOTE = "pre_promote"
BEFORE_STOP = "before_stop"


def ensure_pre_promote(state: State, register: Register) -> bool:
    """Run the operator's script pre_promote once before this promotion. Returns True when the
    promotion may begin: the script has succeeded, or none is configured."""
    command = state.settings.pre_promote
    if not command or state.durable.promoting == register.term:
        return True
    return _ensure_ended(state, PRE_PROMOTE, command)


def pre_promote_failure(state: State) -> str:
    """The error of the failed pre_promote script, for as long as that failure bars this member from
    promotion; otherwise empty."""
    retry = state.scripts.pre_promote_retry
    if retry is None or state.now >= retry.due:
        return ""
    return retry.error + next_attempt_at(retry.due_epoch)


def ensure_before_stop(state: State) -> bool:
    """Run the operator's script before_stop once before a clean shutdown, except during a failover.
    Returns True when the shutdown may begin: the script has ended, even with an error, or is not
    needed."""
    command = state.settings.before_stop
    if (
        not command
        or not state.running
        or isinstance(state.running_effect, Stop)
        or _is_failing_over(state)
    ):
        return True
    return _ensure_ended(state, BEFORE_STOP, command)


def has_before_stop_begun(state: State) -> bool:
    """Whether before_stop runs, or has run for the coming shutdown."""
    return state.scripts.current is not None and state.scripts.current.effect.name == BEFORE_STOP


def _is_failing_over(state: State) -> bool:
    """Whether a failover may be waiting for this server to stop, or has already replaced it as the
    primary. The script before_stop is skipped then."""
    if state.in_election:
        return True
    return not state.server.opened if state.is_primary else state.postgres.state is PgState.PRIMARY


def _ensure_ended(state: State, name: str, command: tuple[str, ...]) -> bool:
    script = state.scripts.current
    term = state.register.term if state.register is not None else 0
    if script is None or script.effect.name != name or not _is_wanted(state, script, state.now):
        state.scripts.count += 1
        script = state.scripts.current = Script(
            effect=RunScript(name, state.scripts.count, command), term=term, since=state.now
        )
        state.out.append(script.effect)
        state.announce("script", _running(state, script))
    script.wanted_at = state.now
    return script.ended


def handle_script_result(state: State, answer: ScriptEnded) -> None:
    """Note the end of the script, unless it was killed meanwhile."""
    if (
        (script := state.scripts.current) is not None
        and script.effect == answer.effect
        and not script.ended
    ):
        _note_end(state, script, answer.failure)


def _note_end(state: State, script: Script, failure: str) -> None:
    name = script.effect.name
    script.ended = True
    if not failure:
        if name == PRE_PROMOTE:
            state.scripts.pre_promote_retry = None
        return
    error = f"the script {name} failed: {failure}"
    state.announce("failed", error)
    if name == PRE_PROMOTE:
        retry = state.scripts.pre_promote_retry = state.scripts.pre_promote_retry or Retry(
            target=None, since=state.now
        )
        retry.failures = retry.failures + 1
        retry.error = error
        pause = PRE_PROMOTE_FAILED.pause(retry.failures)
        retry.due = state.now + pause
        retry.due_epoch = state.epoch + pause
        state.scripts.current = None


def review_script(state: State) -> None:
    """After each decision, kill the running script if it has timed out or is no longer needed;
    otherwise show it in the member's status. A pre_promote script that kept running after its
    election could fence the next primary."""
    if (script := state.scripts.current) is None:
        return
    limit = state.settings.script_timeout
    if not _is_wanted(state, script, script.wanted_at):
        state.scripts.current = None
        if not script.ended:
            state.out.append(KillScript())
            state.announce("script", f"killed the script {script.effect.name}: no longer needed")
    elif not script.ended and state.now - script.since > limit:
        state.out.append(KillScript())
        _note_end(state, script, f"killed after {limit:g} s (pgregent.script_timeout)")
    elif not script.ended:
        state.explain("script", _running(state, script))


def _is_wanted(state: State, script: Script, asked_at: float) -> bool:
    register = state.register
    if script.effect.name == PRE_PROMOTE:
        elected = register is not None and register.term == script.term and not register.electing
        return elected and state.operations.leaving is None and (script.ended or has_lease(state))
    return not state.stopped and (
        bool(state.operations.shutdowns) or state.now - asked_at < RETRY_AFTER
    )


def _running(state: State, script: Script) -> str:
    return f"running the script {script.effect.name}, for up to {state.settings.script_timeout:g} s"


def script_steps(state: State) -> int:
    """A number that grows while a script runs. Other members take that for the progress of a
    promotion, and so start no election."""
    script = state.scripts.current
    return 0 if script is None or script.ended else 1 + int(2 * (state.now - script.since))
