"""The directory of a cluster on one machine: its layout, and its file cluster.json.

    DIR/cluster.json  dcs.sqlite  up.lock  gate.lock  log/gate.log  drills/
        secrets/{superuser,replication,restapi,app,app.pgpass}
        nodes/NAME/{agent.yml,data,data.pgregent,log}
        pooler/

`nodes` is a symbolic link if PostgreSQL's user cannot enter DIR.
"""

import contextlib
import json
import os
from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any

from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.ports.keyring import AgentKeys, Secrets
from pgregent.common.utilities.atomic_files import fsync_dir
from pgregent.core.errors import Refused
from pgregent.member.config.closest_name import did_you_mean
from pgregent.member.config.connection_strings import Destination, connection_string
lazy from pgregent.member.config.load import load

FORMAT = 1
DEFAULT_DIR = "pgregent-data"
HOST = "127.0.0.1"
APP = "app"
SUPERUSER = "postgres"
REPLICATION_USER = "replicator"


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """One member, with the ports of its PostgreSQL and its agent."""

    name: str
    port: int
    rest_port: int
    site: str = ""
    """The one that its agent.yml was created with."""

    @property
    def api_url(self) -> str:
        """The agent's REST address."""
        return f"http://{HOST}:{self.rest_port}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """A PostgreSQL installation. `source` is "explicit", "wheel", "system" or "upgrade".

    `bin_dir` is where it was found; `run_dir` is the same, or a copy that PostgreSQL's user can
    run.
    """

    source: str
    bin_dir: str
    version: str  # Such as "15.20".
    run_dir: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterDir:
    """A cluster's directory (absolute), and the contents of its cluster.json."""

    path: Path
    scope: str
    nodes: tuple[Node, ...]
    entry_port: int
    entry_ro_port: int
    server: Server
    hold_timeout: float
    created: float
    pooler_port: int | None = None
    """PgBouncer's port; None if the last `up` ran without it."""
    wal_segment_size: int | None = None
    """In MB, for initdb; None for its default."""
    failover_timeout: float | None = None
    """The value that the cluster was created with; `edit-config` may have changed it since."""

    @property
    def sites(self) -> list[str]:
        """Each node's site, if the cluster was created with sites."""
        return [node.site for node in self.nodes if node.site]

    @property
    def nodes_dir(self) -> Path:
        """The resolved directory of the nodes, which PostgreSQL's user can reach."""
        return (self.path / "nodes").resolve()

    def node_dir(self, name: str) -> Path:
        return self.nodes_dir / name

    def agent_file(self, name: str) -> Path:
        """The agent's configuration."""
        return self.node_dir(name) / "agent.yml"

    def data_dir(self, name: str) -> Path:
        return self.node_dir(name) / "data"

    def state_dir(self, name: str) -> Path:
        """The agent's state directory, next to the data directory."""
        return self.node_dir(name) / "data.pgregent"

    def log_dir(self, name: str) -> Path:
        return self.node_dir(name) / "log"

    def agent_lock(self, name: str) -> Path:
        """The lock file that a running agent holds. It contains the pid."""
        return self.state_dir(name) / "agent.lock"

    def events_file(self, name: str) -> Path:
        """The agent's events, one JSON object per line."""
        return self.state_dir(name) / "events.jsonl"

    @property
    def dcs_file(self) -> Path:
        """The SQLite file that serves as the DCS."""
        return self.path / "dcs.sqlite"

    @property
    def gate_lock(self) -> Path:
        """The lock file that a running gate holds. It contains the pid."""
        return self.path / "gate.lock"

    @property
    def gate_log(self) -> Path:
        return self.path / "log" / "gate.log"

    @property
    def pooler_dir(self) -> Path:
        return self.path / "pooler"

    @property
    def pooler_lock(self) -> Path:
        """The lock file that a running PgBouncer holds. It contains the pid."""
        return self.pooler_dir / "pgbouncer.lock"

    @property
    def watcher_lock(self) -> Path:
        """The same for PgBouncer's watcher."""
        return self.pooler_dir / "watcher.lock"

    def secret_file(self, name: str) -> Path:
        """The file of one password, or of `app.pgpass`."""
        return self.path / "secrets" / name

    def secret(self, name: str) -> str:
        """Read the password of "superuser", "replication", "restapi" or "app"."""
        path = self.secret_file(name)
        try:
            return path.read_text().strip()
        except OSError as error:
            raise Refused(f"could not read password file {path}: {error.strerror}") from None

    def keys(self) -> AgentKeys:
        """Return the agents' keys. They come from the first readable agent.yml, because the user
        may have changed its secrets."""
        for node in self.nodes:
            with contextlib.suppress(Refused):
                return derive_keys(load(self.agent_file(node.name), os.environ).config.secrets)
        passwords = {role: self.secret(role) for role in ("replication", "superuser")}
        return derive_keys(Secrets(scope=self.scope, **passwords))

    def dsn(
        self, read_only: bool = False, show_password: bool = False, driver: str = "libpq"
    ) -> str:
        """The application's connection string."""
        port = self.entry_ro_port if read_only else self.pooler_port or self.entry_port
        password = self.secret(APP) if show_password else ""
        passfile = "" if show_password else str(self.secret_file("app.pgpass"))
        return connection_string(
            driver,
            Destination(
                addresses=((HOST, port),),
                dbname=APP,
                user=APP,
                password=password,
                passfile=passfile,
            ),
        )

    @property
    def agents(self) -> Mapping[str, tuple[str, int]]:
        """Each agent's address by its node's name."""
        return {node.name: (HOST, node.rest_port) for node in self.nodes}

    def node(self, name: str) -> Node:
        """The node of that name. Raises Refused."""
        for node in self.nodes:
            if node.name == name:
                return node
        names = [node.name for node in self.nodes]
        hint = did_you_mean(name, names)
        raise Refused(
            f"{self.path} has no member {name!r}, only {', '.join(names)}{hint}", "unknown_member"
        )


def up_lock(path: Path) -> Path:
    """Return the lock file that a running `up` holds for that directory."""
    return path / "up.lock"


def cluster_file(path: Path) -> Path:
    """Return the path of cluster.json, which marks a directory as a cluster's."""
    return path / "cluster.json"


def resolve_dir(argument: str | None, option: str | None) -> Path:
    """Return the cluster's directory: the argument, else -d, $PGREGENT_DIR, ./pgregent-data."""
    if argument and option and Path(argument).resolve() != Path(option).resolve():
        raise Refused(
            f"two directories given, {argument} and -d {option}; use only one", "two_clusters"
        )
    chosen = argument or option or os.environ.get("PGREGENT_DIR") or DEFAULT_DIR
    return Path(chosen).expanduser().resolve()


def open_cluster(path: Path) -> ClusterDir:
    """Read the cluster.json of an existing cluster. Raises Refused."""
    file = cluster_file(path)
    try:
        content = file.read_text(encoding="utf-8")
    except FileNotFoundError:
        what = "has no cluster.json" if path.exists() else "does not exist"
        raise Refused(
            f"{path} {what}: select a cluster with -d or a member's file with -c, or create a "
            f"local cluster with `pgregent up {path}`",
            "no_cluster",
        ) from None
    except (OSError, UnicodeDecodeError) as error:
        raise Refused(f"could not read {file}: {error}") from None
    return parse_cluster(path, content)


def parse_cluster(path: Path, content: str) -> ClusterDir:
    """Check and read the text of a cluster.json. Raises Refused."""
    file = cluster_file(path)
    try:
        data: Any = json.loads(content)
        found = data["format"]
        if found != FORMAT:
            raise Refused(
                f"{file} has format {found!r}, but this pgregent supports format {FORMAT}: use the "
                "version that created it, or another directory",
                "unknown_format",
            )
        return ClusterDir(
            path=path,
            scope=str(data["scope"]),
            nodes=tuple(
                Node(
                    name=str(n["name"]),
                    port=int(n["port"]),
                    rest_port=int(n["rest_port"]),
                    site=str(n.get("site", "")),
                )
                for n in data["nodes"]
            ),
            entry_port=int(data["entry"]["port"]),
            entry_ro_port=int(data["entry"]["port_ro"]),
            server=Server(
                **{key.name: str(data["postgresql"][key.name]) for key in fields(Server)}
            ),
            hold_timeout=float(data["hold_timeout"]),
            created=float(data["created"]),
            pooler_port=int(data["pooler_port"]) if "pooler_port" in data else None,
            wal_segment_size=int(data.get("wal_segment_size", 0)) or None,
            failover_timeout=float(data.get("failover_timeout", 0)) or None,
        )
    except (ValueError, KeyError, TypeError) as error:
        raise Refused(
            f"{file} is damaged or not pgregent's ({type(error).__name__}: {error}):"
            " restore it, or use another directory",
            "damaged_file",
        ) from None


def save_cluster(cluster: ClusterDir) -> None:
    """Write cluster.json atomically and durably."""
    data = {
        "format": FORMAT,
        "scope": cluster.scope,
        "nodes": [{k: v for k, v in asdict(node).items() if v != ""} for node in cluster.nodes],
        "entry": {"port": cluster.entry_port, "port_ro": cluster.entry_ro_port},
        "postgresql": asdict(cluster.server),
        "hold_timeout": cluster.hold_timeout,
        "created": cluster.created,
        **({"pooler_port": cluster.pooler_port} if cluster.pooler_port else {}),
        **({"wal_segment_size": cluster.wal_segment_size} if cluster.wal_segment_size else {}),
        **({"failover_timeout": cluster.failover_timeout} if cluster.failover_timeout else {}),
    }
    write_file(cluster_file(cluster.path), json.dumps(data, indent=2) + "\n", 0o644)


def write_file(path: Path, content: str, mode: int = 0o600) -> None:
    """Replace the file atomically and durably. It has `mode` from its creation on."""
    new = path.with_name(path.name + ".new")
    new.unlink(missing_ok=True)
    try:
        fd = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        with open(fd, "w", encoding="utf-8") as file:
            file.write(content)
            file.flush()
            os.fsync(fd)
        new.rename(path)
    except OSError:
        new.unlink(missing_ok=True)
        raise
    fsync_dir(path.parent)
