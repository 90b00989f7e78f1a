"""Checks the Debian packages with real apt and dpkg, on the hosts of a cluster that takes
writes."""

import fcntl
import hashlib
import os
import shlex
import shutil
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from deploy.packages.tree import INTERPRETER
from tests.rigs import conda
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.hosts.demo import DATA_DIR, Applications, Demo, agent, postmaster, retry
from tests.rigs.hosts.hosts import Admin, Host
from tests.rigs.hosts.page import DOCS

ROOT = DOCS.parent
_SOURCES = (
    "src/pgregent",
    "deploy",
    "docs",
    "CHANGELOG.md",
    "LICENSE",
    "requirements.lock",
    "pyproject.toml",
)
"""Everything that `make deb` reads from the checkout."""
_UPGRADE = "Upgrade pgregent"
# Another release: the same program in another directory, with a higher version.
_REPACK = r"""
dpkg-deb --raw-extract pgregent_*.deb tree
command=tree/usr/lib/pgregent/package/bin/pgregent
sed -i "s/$(head -1 $command | cut -d/ -f5)/99-later/" tree/DEBIAN/postinst $command
sed -i 's/^Version: .*/Version: 99/' tree/DEBIAN/control
mkdir later
dpkg-deb -Znone --build tree later
rm -r tree
"""
_DROP_INS = "/etc/systemd/system/pgregent.service.d"
# Longer than HAProxy keeps the sessions of a silent agent when it has no watcher.
_SLOW_START = f"""
mkdir {_DROP_INS}
printf '[Service]\\nExecStartPre=/bin/sleep 4\\n' > {_DROP_INS}/slow.conf
systemctl daemon-reload
"""
# The agent of another release: the same program, which names an unsupported version.
_OLD_AGENT = f"""
cp -aL /usr/lib/pgregent/current/. /opt/old
sed -i '1s|.*|#!/opt/old/{INTERPRETER}|' /opt/old/bin/pgregent
sed -i 's/^__version__ = .*/__version__ = "0.5.0"/' /opt/old/lib/*/*/pgregent/__init__.py
rm -r /opt/old/lib/*/*/pgregent/__pycache__
mkdir {_DROP_INS}
printf '[Service]\\nExecStart=\\nExecStart=%s\\n' \\
    '/opt/old/bin/pgregent agent /etc/pgregent/agent.yml' > {_DROP_INS}/old.conf
systemctl daemon-reload
"""
_STAND_IN = """
mkdir -p patroni/DEBIAN patroni/usr/bin
touch patroni/usr/bin/patroni
printf 'Package: patroni\\nVersion: 4\\nArchitecture: all\\nMaintainer: -\\nDescription: -\\n' \\
    > patroni/DEBIAN/control
dpkg-deb --build patroni
dpkg --install patroni.deb
"""


@dataclass(frozen=True, slots=True)
class Packages:
    program: Path
    patroni_names: Path


def build(directory: Path) -> Packages:
    """Put the packages of `make deb` into the directory. A build takes a minute, so the user's
    cache keeps each checkout's last one until its sources change."""
    cache = conda.cache() / f"packages-{hashlib.sha256(bytes(ROOT)).hexdigest()[:12]}"
    with cache.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (built := cache / _digest_of_sources()).exists():
            shutil.rmtree(cache, ignore_errors=True)
            unfinished = cache / "new"
            command = (sys.executable, "-m", "deploy.packages.build", "deb", "--output")
            Admin(ROOT).sh(shlex.join((*command, str(unfinished))))
            unfinished.rename(built)
        for file in built.iterdir():
            shutil.copy(file, directory)
    [program], [names] = directory.glob("pgregent_*.deb"), directory.glob("pgregent-patroni_*.deb")
    return Packages(program, names)


def _digest_of_sources() -> str:
    files = [ROOT / name for name in _SOURCES if (ROOT / name).is_file()]
    for name in _SOURCES:
        for parent, _, names in os.walk(ROOT / name, followlinks=True):
            if "__pycache__" not in Path(parent).parts:
                files += (Path(parent, one) for one in names)
    digest = hashlib.sha256()
    for file in sorted(files):
        digest.update(f"{file} {file.stat().st_mode}".encode() + file.read_bytes())
    return digest.hexdigest()[:12]


def running_release(host: Host) -> str:
    """Return the directory of the release that the agent runs."""
    return host.sh(f"tr '\\0' ' ' < /proc/{agent(host)}/cmdline").partition("/bin/python")[0]


def restart_agent(demo: Demo, host: Host) -> None:
    old = agent(host)
    host.sh("systemctl kill -s USR1 --kill-who=main pgregent")
    demo.wait_another_agent(host, old)


def restart_watchers(demo: Demo, applications: Applications) -> None:
    primary = demo.primary()
    name, serves = primary.name, f"curl -fsk https://{primary.address}:8008/primary"
    retry("the new agent has resumed", lambda: primary.sh(serves))
    seen = f"curl -s 'http://localhost:7000/;csv' | grep '^agent_{name},{name},.*,UP,'"
    demo.on_each(lambda host: retry("HAProxy has seen the agent", lambda: host.sh(seen)))
    demo.run(_UPGRADE, "try-restart")
    applications.wait_served(time.monotonic())


def release_is_changed_and_changed_back(demo: Demo, applications: Applications) -> None:
    """Upgrade and downgrade the primary's package, and check that its server and sessions survive.

    Both packages have the same code. test_releases.py checks that different releases work together.
    """
    host = demo.primary()
    host.sh(_REPACK)
    first, processes = running_release(host), (agent(host), postmaster(host))
    with HeldSession(applications.dsn_through(host)) as session:
        assert "is still running" in host.sh("apt-get install -y ./later/pgregent_*.deb")
        assert (agent(host), postmaster(host)) == processes
        host.sh(f"{first}/{INTERPRETER} -c 'import pgregent.operations.doctor.gather'")
        restart_agent(demo, host)
        assert running_release(host) == "/usr/lib/pgregent/99-later"
        host.sh(_SLOW_START)
        demo.run(_UPGRADE, "apt-get install", host)
        host.sh(f"rm -r {_DROP_INS}; systemctl daemon-reload")
        restart_watchers(demo, applications)
        assert (running_release(host), postmaster(host)) == (first, processes[1])
        assert session.intact()


def upgrade_is_refused(demo: Demo) -> None:
    """Check that a package does not become current while another member has an old agent, and does
    once that agent has been upgraded."""
    host, other = demo.primary(), demo.standby()
    install, current = "apt-get install -y ./later/pgregent_*.deb", "/usr/lib/pgregent/current"
    host.sh(_REPACK)
    other.sh(_OLD_AGENT)
    other.sh("systemctl kill -s USR1 --kill-who=main pgregent")
    check = "runuser -u postgres -- pgregent agent --check /etc/pgregent/agent.yml"
    retry("the old agent answers", lambda: host.sh(f"! {check}"))
    assert other.name in host.sh(f"! {install} 2>&1")
    assert host.sh(f"readlink -f {current}").strip() == running_release(host)

    other.sh(f"rm -r {_DROP_INS}; systemctl daemon-reload")
    restart_agent(demo, other)
    host.sh(install)
    assert host.sh(f"readlink {current}").strip() == "99-later"


def package_is_removed(demo: Demo, applications: Applications) -> None:
    """Purge the primary's package. Lazy imports, archiving, an agent's restart and a switchover
    must still work there."""
    host = demo.primary()
    server = postmaster(host)
    with HeldSession(applications.dsn) as session:
        assert "DOES NOT START AT BOOT" in host.sh("apt-get purge -y pgregent")
        assert "OK: main" in demo.standby().sh("pgregent doctor --ignore no_backup")
        host.sh("pgregent wal-archive push --help; test ! -e /usr/lib/pgregent/99-later")
        restart_agent(demo, host)
        assert session.intact() and postmaster(host) == server
    host.sh("systemctl stop pgregent")
    demo.wait_another_primary(host)
    bin_dir = f"/usr/lib/postgresql/{host.debian.postgresql}/bin"
    state = host.sh(f"{bin_dir}/pg_controldata {DATA_DIR} | grep 'cluster state'")
    assert "shut down" in state
    demo.follow("2. Install", host)
    assert host.sh("find /run/systemd/system -name 'pgregent*'") == ""


def installation_by_hand_is_upgraded(demo: Demo, _: Applications) -> None:
    """Move a host to the package from the setup of earlier manuals: a virtual environment in /opt,
    and a copy of the unit in /etc."""
    host, old, unit = demo.standby(), "/opt/pgregent-0.1.0", "systemd/system/pgregent.service"
    packaged, server = running_release(host), postmaster(host)
    host.sh(f"""
        cp -a {packaged} {old}
        sed -i '1s|.*|#!{old}/{INTERPRETER}|' {old}/bin/pgregent
        ln -s {old} /opt/pgregent
        sed 's|/usr/lib/pgregent/current|/opt/pgregent|g' /usr/lib/{unit} > /etc/{unit}
        systemctl daemon-reload""")
    restart_agent(demo, host)
    assert running_release(host) == old
    demo.run(_UPGRADE, "/opt/pgregent", host)
    assert (running_release(host), postmaster(host)) == (packaged, server)


def check_patroni_names(host: Host) -> None:
    """Check that pgregent-patroni provides Patroni's commands, but does not replace a Patroni that
    apt or pip has installed."""
    install = "apt-get install -y ./pgregent-patroni_*.deb"
    host.sh(_STAND_IN)
    assert "Patroni is installed (/usr/bin/patroni)" in host.sh(f"! {install}")
    host.sh("test ! -L /usr/bin/patroni; mv /usr/bin/patroni /usr/local/bin; dpkg --purge patroni")
    assert "Patroni is installed (/usr/local/bin/patroni)" in host.sh(f"! {install}")
    host.sh(f"rm /usr/local/bin/patroni; {install}")
    assert host.sh("patroni --version 2>/dev/null").startswith("patroni 4.")
    host.sh("patroni --validate-config --ignore-listen-port /etc/pgregent/agent.yml")
    assert "Leader" in host.sh("patronictl -c /etc/pgregent/agent.yml list")


def check_completion(host: Host) -> None:
    typed = "COMP_WORDS=(pgregent swi); COMP_CWORD=1; _pgregent_completion pgregent"
    script = f". /usr/share/bash-completion/completions/pgregent; {typed}; echo $COMPREPLY"
    assert host.sh(script) == "switchover\n"
    host.sh("test -s /usr/share/zsh/vendor-completions/_pgregent")
    host.sh("test -s /usr/share/fish/vendor_completions.d/pgregent.fish")


def check_purge(host: Host) -> None:
    """Check that a purge on a stopped host removes the program, but not the data or
    configuration."""
    host.sh("apt-get purge -y pgregent")
    host.sh("test ! -e /usr/lib/pgregent; test ! -L /usr/bin/pgregent; test ! -L /usr/bin/patroni")
    host.sh(f"test -s {DATA_DIR}/global/pg_control; test -s /etc/pgregent/agent.yml")
