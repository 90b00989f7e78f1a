"""The floor: plain PostgreSQL, promoted by a script that knows when the fault comes."""

import signal
from collections.abc import Generator, Iterable, Mapping
from contextlib import ExitStack, contextmanager

import psycopg

from bench.race.competitor import Competitor, Node, conninfo, postmaster_of, write
from bench.workloads import value
from tests.rigs.cluster.processes import alive, send

_POLL_S = 0.002
_POSITIONS = (
    "SELECT ARRAY[pg_last_wal_receive_lsn() - '0/0'::pg_lsn, pg_last_wal_replay_lsn() - '0/0']"
)


class Floor(Competitor):
    name = title = "floor"
    settings = ("plain PostgreSQL, promoted by a script", "that knows when the fault comes")

    def start(self) -> None:
        first, *others = self.nodes
        names = f"ANY 1 ({', '.join(node.name for node in self.nodes)})"
        self.initdb(first, synchronous_standby_names=names if self.synchronous else "")
        self._start_postgres(first)
        for node in others:
            source = ("-d", conninfo(first), "--checkpoint=fast", "--no-sync")
            self.run(["pg_basebackup", "-D", str(node.data_dir), *source], node.folder)
            self._start_standby(node, first)

    def server_options(self, node: Node) -> list[str]:
        """Return the settings that a clone or a rewind must not copy from another node."""
        return ["-p", str(node.port)]

    def _start_postgres(self, node: Node) -> None:
        self.spawn(["postgres", "-D", str(node.data_dir), *self.server_options(node)], node.folder)
        self.wait_for(f"{node.name} answers", lambda: self.run_query(node, "SELECT 1"))

    def _start_standby(self, node: Node, primary: Node) -> None:
        _write_upstream(node, primary)
        write(node.data_dir / "standby.signal", "")
        self._start_postgres(node)

    def boot(self, node: Node) -> None:
        self.remove_lock_files(node)
        (primary,) = self.writable()
        self.run_query(primary, "CHECKPOINT")
        source = ("--source-server", conninfo(primary))
        self.run(["pg_rewind", "-D", str(node.data_dir), *source], node.folder)
        self._start_standby(node, primary)

    repair = boot

    def switch_over(self, primary: Node, standby: Node) -> None:
        """Shut the primary down. The promotion follows as after any other fault."""
        self.run_query(primary, "CHECKPOINT")
        postmaster = postmaster_of(primary)
        send([postmaster], signal.SIGINT)
        self.wait_for("the primary has shut down", lambda: not alive(postmaster), _POLL_S)

    @contextmanager
    def expecting_loss_of(self, primary: Node) -> Generator[None]:
        """Log in to the standbys before the fault, and promote one right after it."""
        with ExitStack() as stack:
            sessions = {
                node: stack.enter_context(psycopg.connect(conninfo(node), autocommit=True))
                for node in self.nodes
                if node != primary
            }
            yield
            self._promote_best(sessions)

    def _promote_best(self, sessions: Mapping[Node, psycopg.Connection]) -> None:
        for node, conn in sessions.items():
            _write_upstream(node, None)
            conn.execute("SELECT pg_reload_conf()")
        self.wait_for("both are sealed", lambda: _stop_walreceivers(sessions.values()), _POLL_S)
        other, best = sorted(sessions, key=lambda node: value(sessions[node], _POSITIONS))
        sessions[best].execute("SELECT pg_promote(false)")
        _write_upstream(other, best)
        sessions[other].execute("SELECT pg_reload_conf()")


def _write_upstream(node: Node, primary: Node | None) -> None:
    # With libpq's default for TLS unless the servers require it, as the tools' standbys have it.
    options = f"sslmode=prefer {node.secure_login} application_name={node.name}"
    upstream = f"{conninfo(primary)} {options}" if primary else ""
    write(node.data_dir / "postgresql.auto.conf", f"primary_conninfo = '{upstream}'\n")


def _stop_walreceivers(sessions: Iterable[psycopg.Connection]) -> bool:
    """Signal the walreceivers, which would run until replay has caught up. True if none is left."""
    query = "SELECT pid FROM pg_stat_wal_receiver"
    pids = [pid for conn in sessions for (pid,) in conn.execute(query)]
    send(pids, signal.SIGTERM)
    return not pids
