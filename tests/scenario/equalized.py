"""Makes the members differ in two settings, and equal again with `pgregent equalize`."""

from tests.scenario.system import System, say, wait_through_errors

_SHARED = "idle_session_timeout"
_OWN = "bytea_output"


def differ_and_equalize(system: System, standby: str, hours: int) -> None:
    """The primary's value from ALTER SYSTEM must reach all members, and the standby's must go."""
    cluster, primary = system.active, system.primary()
    say(f"    on {standby}")

    def wait_until_shown(name: str, setting: str, value: str) -> None:
        wait_through_errors(
            f"{setting} is {value} on {name}",
            lambda: system.sql(name, f"SHOW {setting}") == [(value,)],
        )

    for name, setting, value in ((primary, _SHARED, f"{hours}h"), (standby, _OWN, "escape")):
        system.sql(name, f"ALTER SYSTEM SET {setting} = '{value}'")
        system.sql(name, "SELECT pg_reload_conf()")
        wait_until_shown(name, setting, value)

    def equalize() -> bool:
        """Like every command here, it may fail while a server is slow, and is then repeated."""
        done = cluster.cli_of(standby, "equalize", _SHARED, _OWN, "--force")
        if done.code:
            say(f"    equalize: exit code {done.code}: {done.message.strip()[-300:]}")
        return not done.code

    wait_through_errors("pgregent equalize", equalize)
    system.sql(primary, f"ALTER SYSTEM RESET {_SHARED}")
    system.sql(primary, "SELECT pg_reload_conf()")
    for name in system.running(cluster):
        wait_until_shown(name, _SHARED, f"{hours}h")
        wait_until_shown(name, _OWN, "hex")
    _pass_on(system, f"{hours}h")


def _pass_on(system: System, value: str) -> None:
    """The standby cluster needs the value too. With only an archive, it cannot ask for it."""
    if system.by_archive:
        system.passive.configure({"postgresql": {"parameters": {_SHARED: value}}})

    def has_it() -> bool:
        names = system.running(system.passive)
        if not system.by_archive:  # The exit code is 1 while a member is absent.
            system.passive.cli_of(names[0], "equalize", "--upstream", _SHARED, "--force")
        return all(system.sql(name, f"SHOW {_SHARED}") == [(value,)] for name in names)

    wait_through_errors(f"{_SHARED} is {value} in the standby cluster", has_it)
