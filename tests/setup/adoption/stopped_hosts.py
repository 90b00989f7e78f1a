"""Hosts of a Patroni cluster whose servers are shut down, which makes their tests quick.

The data directories are real copies of one initdb, and the DCS is a real etcd.
"""

import json
from typing import Any

import yaml

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.codec import decode
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Record
from pgregent.member.agent.state_file import StateFile
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import Host

STANDALONE = ("--standalone", "--accept-change", "roles")
"""The roles of a stopped server cannot be checked."""


def stopped_host(etcd: EtcdServer, servers: pg.Servers, name: str) -> Host:
    server = pg.Pg(name, servers.bin_dir, servers.root / name, servers.owner)
    servers.made.append(server)
    pg.copy_tree(servers.template, server.data_dir)
    return Host(etcd, server)


def stopped_standby(etcd: EtcdServer, servers: pg.Servers, name: str) -> Host:
    host = stopped_host(etcd, servers, name)
    write_data_file(host, "standby.signal", "")
    return host


def write_data_file(host: Host, name: str, text: str) -> None:
    write_file(host.data_dir / name, text, host.server.owner)


def configure_postgresql(host: Host, **settings: Any) -> None:
    """Change the section `postgresql` of the member's file."""
    document = yaml.safe_load(host.file.read_text())
    document["postgresql"].update(settings)
    host.file.write_text(yaml.safe_dump(document))


async def succeed(host: Host, *command: str) -> str:
    """Run the command, and return its output."""
    done = await host.run(*command)
    assert done.code == 0, done.message
    return done.out


def json_key(host: Host, key: str) -> Any:
    return json.loads(host.value(key) or b"null")


def member_key(host: Host, name: str) -> Record | None:
    found = host.value(f"pgregent/members/{name}")
    return decode(Record, found, "the DCS") if found is not None else None


def saved_state(host: Host) -> Durable:
    return StateFile(host.state_dir).load(host.server.name)
