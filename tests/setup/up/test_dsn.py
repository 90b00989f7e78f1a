"""Tests the output formats of `pgregent dsn`. member/api/test_commands.py compares them with the
manual."""

from urllib.parse import parse_qs, urlsplit

import pytest
from click.testing import CliRunner
from psycopg.conninfo import conninfo_to_dict

from pgregent.cli.main import main
from pgregent.member.config.connection_strings import DRIVERS, Destination, connection_string
from pgregent.operations.client.cluster_dir import ClusterDir, save_cluster, write_file


@pytest.mark.parametrize("driver", DRIVERS)
@pytest.mark.parametrize("odd", ["a b'&+%/@\\#?=é", "a\tb"])
def test_ipv6_and_special_characters_are_read_back(driver: str, odd: str) -> None:
    text = connection_string(
        driver, Destination(addresses=(("::1", 5435),), password=odd, sslrootcert=odd)
    )
    host = "0:0:0:0:0:0:0:1" if driver == "jdbc" else "::1"
    expected = {"host": host, "port": "5435", "password": odd, "sslrootcert": odd}
    assert conninfo_to_dict(text.removeprefix("jdbc:")) == expected


def test_asyncpg_tries_every_host_for_a_standby_first() -> None:
    to = Destination(addresses=(("a", 1), ("b", 1)), target_session_attrs="prefer-standby")
    urls = map(urlsplit, connection_string("asyncpg", to).splitlines())
    tried = [(url.hostname, *parse_qs(url.query)["target_session_attrs"]) for url in urls]
    assert tried == [("a", "standby"), ("b", "standby"), ("a", "primary"), ("b", "primary")]


@pytest.mark.parametrize("driver", DRIVERS)
def test_the_password_of_up_is_shown_only_on_request(cluster: ClusterDir, driver: str) -> None:
    (cluster.path / "secrets").mkdir(parents=True)
    save_cluster(cluster)
    write_file(cluster.secret_file("app"), "hush\n")
    command = ["dsn", "-d", str(cluster.path), "--format", driver]
    said = CliRunner().invoke(main, command).output
    assert "app.pgpass" in said and "hush" not in said
    shown = CliRunner().invoke(main, [*command, "--show-password", "--ro"]).stdout
    options = conninfo_to_dict(shown.strip().removeprefix("jdbc:"))
    assert (options["password"], options["port"]) == ("hush", str(cluster.entry_ro_port))
