"""Tests the web page of a cluster as in production: over TLS, with etcd and pgBackRest."""

import http.client
import json
import re
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from pgregent.common.ports.time_limits import time_limit
from tests.operations.web_page.browser import chromium, expect_level, visit
from tests.rigs.certificates import Authority
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import as_servers_user, own

pytestmark = pytest.mark.needs("chromium", "etcd", "openssl", "pgbackrest", "root")

ACCEPTED = ["dcs_not_redundant", "dcs_without_authentication", "command_differs", "backup_untested"]
"""The findings of this cluster: it has one open server of etcd, shares a host, and is new."""


class SecuredCluster(ConfiguredCluster):
    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir, ("db1", "db2", "db3"), {"synchronous_mode": True}, dcs="etcd")
        self.repository = self.base / "repository"
        for folder in (self.repository, tls := self.base / "tls"):
            folder.mkdir()
        own(self.repository)
        authority = Authority(tls, days=365)
        certificate, key = authority.issue("all", days=365)
        self._restapi = {
            "cafile": str(authority.file),
            "certfile": str(certificate),
            "keyfile": str(key),
            "authentication": {"username": "admin", "password": "secret of the page"},
        }
        self._context = ssl.create_default_context(cafile=authority.file)
        for name, member in self.members.items():
            self.members[name] = replace(member, api_url=f"https://{HOST}:{self.rest[name]}")

    def pgbackrest(self, name: str) -> str:
        return f"pgbackrest --config={self.base / name}/pgbackrest.conf --stanza=main"

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        (place / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={self.repository}\nrepo1-retention-full=2\nrepo1-bundle=y\n"
            f"compress-type=none\nstart-fast=y\nlock-path={place}/lock\nlog-level-file=off\n"
            f"[main]\npg1-user=postgres\npg1-path={place}/data\npg1-socket-path={place}\n"
            f"pg1-port={self.ports[name]}\n"
        )
        hosts = (f"host {what} all {HOST}/32 scram-sha-256" for what in ("all", "replication"))
        self.postgresql = {
            "pg_hba": ["local all all trust", *hosts],
            "parameters": {
                "unix_socket_directories": str(place),
                "archive_mode": "on",
                "archive_command": f"{self.pgbackrest(name)} archive-push %p",
            },
        }
        document = super()._document(name, place)
        return document | {
            "restapi": document["restapi"] | self._restapi,
            "pgregent": {"doctor": {"ignore": ACCEPTED}},
        }

    def status(self, name: str) -> dict[str, Any]:
        url = f"{self.members[name].api_url}/pgregent/status"
        try:
            with urllib.request.urlopen(url, timeout=time_limit(2), context=self._context) as got:
                return dict(json.load(got))
        except OSError, http.client.HTTPException:
            return {}


@pytest.fixture
def browser() -> Iterator[Browser]:
    with chromium("--ignore-certificate-errors") as found:
        yield found


def test_a_failing_archive_has_a_remedy_that_opens_on_every_agent(
    bin_dir: Path, page: Page, phone: Page
) -> None:
    with SecuredCluster(bin_dir) as cluster:
        primary = cluster.start().wait_healthy()
        for command in ("stanza-create", "backup"):
            words = [*as_servers_user(), *cluster.pgbackrest(primary).split(), command]
            subprocess.run(words, check=True, cwd="/")
        examined = cluster.cli("doctor")
        assert examined.code == 0, examined.out
        standby = cluster.standbys()[0]
        visit(page, cluster, primary)
        visit(phone, cluster, standby)
        for screen in (page, phone):
            expect_level(screen, "ok")

        cluster.repository.chmod(0o500)
        (cluster.repository / "archive").chmod(0)
        cluster.sql(primary, "CREATE TABLE orders ()")
        cluster.sql(primary, "SELECT pg_switch_wal()")
        for screen in (page, phone):
            expect_level(screen, "warn")
            expect(screen.locator(f"#glance [data-name={primary}]")).to_have_class("warn")
            expect(screen.locator("#facts [data-kind=archive_failing]")).to_be_in_viewport()
            follow_remedy(screen)
        log = page.locator("#facts [data-kind=archive_failing] code").first.inner_text()
        assert "archive command failed" in Path(log).read_text()

        visit(page, cluster, standby)
        cluster.kill(standby)
        for screen in (page, phone):
            expect(screen.locator("#link")).to_contain_text(f"because {standby} did not respond")
            assert screen.url.startswith("https://")
            expect(screen.locator(f"#glance [data-name={standby}]")).to_have_class(
                re.compile("warn|bad")
            )
            follow_remedy(screen)


def follow_remedy(page: Page) -> None:
    """Assert that the failing archive's link opens its section in this agent's manual."""
    with page.context.expect_page() as opened:
        page.locator("#facts [data-kind=archive_failing] a").first.click()
    manual = opened.value
    expect(manual.locator("#archiving-fails")).to_be_in_viewport()
    assert manual.url.startswith(page.url.removesuffix("ui"))
    manual.close()
