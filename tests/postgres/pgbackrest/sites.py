"""Two members that archive with the real pgBackRest, without agents."""

from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.atomic_files import make_dir
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.pgbackrest.stanza import read_stanza
from pgregent.postgres.programs import tools
from tests.member.server.archive.restore_command_helpers import NO_SLOTS
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import SMALL, Members, run, shown, upstream

BASEBACKUP = ReplicaMethod(name="basebackup")


class Site:
    """The primary n1, its clone n2, and a repository without a backup."""

    def __init__(self, members: Members) -> None:
        self.members, self.root = members, members.root
        self.call = ("pgbackrest", f"--config={self.root}/pgbackrest.conf", "--stanza=main")
        self.n1: LocalServer
        self.n2: LocalServer

    async def start(self) -> None:
        root, call = self.root, " ".join(self.call)
        make_dir(root / "repository", self.members.owner)
        archiving = {"archive_mode": "on", "archive_command": f"{call} archive-push %p"}
        own: dict[str, object] = {
            "parameters": {
                **SMALL,
                **archiving,
                "wal_keep_size": 0,
                "unix_socket_directories": str(root),
            },
            "recovery_conf": {"restore_command": f"{call} archive-get %f %p"},
            "pg_hba": [
                "local all all trust",
                *(f"host {kind} all 127.0.0.1/32 scram-sha-256" for kind in ("all", "replication")),
            ],
        }
        self.n1, self.n2 = [
            await self.members.add(name, postgresql=own, bootstrap=NO_SLOTS)
            for name in ("n1", "n2")
        ]
        (root / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={root}/repository\nrepo1-bundle=y\nlock-path={root}/lock\n"
            "log-level-file=off\ncompress-type=lz4\nstart-fast=y\njob-retry=0\n"
            f"[main]\npg1-path={self.n1.config.data_dir}\npg1-port={self.n1.config.port}\n"
            f"pg1-socket-path={root}\npg1-user={pg.SUPERUSER}\n"
        )
        await self.members.start_primary(self.n1)
        await self.n1.admit()
        await self.pgbackrest("stanza-create")
        await run(self.n1, "CREATE TABLE public.t AS SELECT 1 AS t")
        await self.n2.clone(upstream(self.n1))

    async def pgbackrest(self, *words: str) -> None:
        said = self.root / "said"
        await tools.run_command([*self.call, *words], {}, self.members.owner, output_file=said)

    async def back_up(self, *options: str) -> str:
        """Return the label."""
        await self.pgbackrest(*options, "backup")
        return (await read_stanza(self.n1.config)).listed[-1].stored.label

    async def add_tablespace(self, name: str) -> str:
        """Return its link's path in a data directory."""
        make_dir(self.root / name, self.members.owner)
        await run(self.n1, f"CREATE TABLESPACE {name} LOCATION '{self.root / name}'")
        ((oid,),) = await shown(self.n1, "SELECT max(oid) FROM pg_tablespace")
        return f"pg_tblspc/{oid}"

    def restore(self, *options: str, keep_data: bool = False) -> ReplicaMethod:
        command = (*self.call, *options, "--type=none", "restore")
        return ReplicaMethod(name="r", command=command, gets_parameters=False, keep_data=keep_data)

    def use(self, *methods: ReplicaMethod) -> None:
        self.n2.config = config_with(self.n2.config, replica_methods=methods)

    def restored_by_pgbackrest(self) -> bool:
        return "pgBackRest" in (self.n2.config.data_dir / "backup_label").read_text()


async def with_stopped_standby(members: Members) -> Site:
    made = Site(members)
    await made.start()
    await members.restart_standby(made.n2, made.n1)
    await made.n2.stop(False)
    return made
