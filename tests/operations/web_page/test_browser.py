"""Tests the web page in Chromium, also while the agent that serves it and its PostgreSQL fail."""

import json
import re

import pytest
from playwright.sync_api import Page, expect

from pgregent import __version__
from pgregent.common.adapters.faults import frozen
from pgregent.member.history.decisions.phases import PHASES
from tests.operations.web_page.browser import card, log_in, set_hidden
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import kill_postgres, some
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("chromium")


def test_page_switches_to_another_agent_and_shows_the_failover(
    cluster: Cluster, page: Page
) -> None:
    old = cluster.wait_healthy()
    page.goto(f"{cluster.members[old].api_url}/ui")
    title, link = page.locator("h1"), page.locator("#link")
    expect(title).to_have_text(f"{old} accepts writes")
    expect(link).to_have_text(f"Live from {old}")
    expect(page.get_by_text(f"v{__version__}")).to_have_count(len(cluster.members))
    expect(page.locator("#findings [data-kind=no_archive]").get_by_role("link")).to_be_visible()
    expect(page.locator("#backups")).to_contain_text("Last backup: unknown")
    expect(page.locator("#stalls [data-stalls-of]")).to_have_count(len(cluster.members))
    agent = some(cluster.node(old).agent, "agent")
    with frozen({agent}):
        kill_postgres(cluster, old)
        expect(link).to_contain_text(f"because {old} did not respond")
        new = until("a new primary", lambda: cluster.writable(cluster.members))[0]
        expect(card(page, new)).to_have_attribute("aria-label", f"{new}, primary")
        expect(card(page, old)).to_have_class(re.compile("bad|warn"))
        outage = page.locator(".outage").first
        expect(outage.locator(".title")).to_have_text(f"{new} took over from {old}")
        expect(outage.locator(".parts li")).to_have_count(len(PHASES))
    # The page that is open now learns that the old primary is back.
    expect(page.get_by_label(f"{old}, streaming")).to_be_visible()
    with frozen({some(cluster.node(name).agent, "agent") for name in cluster.members}):
        expect(page.locator("#lost")).to_contain_text("Lost connection to")


def test_resources_are_shown_only_while_they_are_current(cluster: Cluster, page: Page) -> None:
    primary = cluster.wait_healthy()
    standby, url = cluster.standbys()[0], cluster.members[primary].api_url
    own, other = (page.locator(f"[data-member={name}]") for name in (primary, standby))
    page.goto(f"{url}/ui")
    limit = int(cluster.sql(primary, "SHOW max_connections")[0][0])
    limit -= int(cluster.sql(primary, "SHOW superuser_reserved_connections")[0][0])
    expect(own.locator(".connections")).to_have_text(re.compile(rf"^[1-9]\d* of {limit}$"))
    version = cluster.sql(primary, "SHOW server_version")[0][0].split()[0]
    expect(other.locator(".version")).to_have_text(version)
    expect(other.locator(".disks")).to_contain_text(str(cluster.members[standby].data_dir))

    # From here on, the page gets the same report again and again, with markup in its paths.
    report = page.request.get(f"{url}/pgregent/doctor").text().replace("/nodes/", "<i>x</i>")
    page.route("**/pgregent/doctor", lambda route: route.fulfill(body=report))
    page.reload()
    expect(other.locator(".disks")).to_contain_text("<i>x</i>")
    with frozen({some(cluster.node(standby).agent, "agent")}):
        expect(other.locator("td")).to_have_text(["unknown"] * 4)
        expect(own.locator(".version")).to_have_text(version)

    # A hidden page requests no reports, so its last report expires.
    page.unroute("**/pgregent/doctor")
    page.route("**/pgregent/doctor", lambda _: None)
    set_hidden(page, True)
    page.evaluate("() => { const now = Date.now; Date.now = () => now() + 60000; }")
    set_hidden(page, False)
    expect(own.locator("td")).to_have_text(["unknown"] * 4)


def test_operator_logs_in_to_edit_a_masked_list(cluster: Cluster, page: Page) -> None:
    line = "host all nobody 192.0.2.0/24 reject # for the shop"
    assert cluster.cli("edit-config", "--add-hba", line, "--force").code == 0
    url = cluster.members[cluster.wait_healthy()].api_url
    page.goto(f"{url}/ui")
    page.get_by_role("button", name="Change the configuration").click()
    editor = page.get_by_role("dialog", name="Change the configuration")
    text = editor.get_by_label("Configuration as JSON")
    expect(text).to_have_value(re.compile(r"\(hidden\)"))
    text.fill(json.dumps({**json.loads(text.input_value()), "maximum_lag_on_failover": 3 << 20}))

    editor.get_by_role("button", name="Show hidden values").click()
    login = page.get_by_role("dialog", name="Show the hidden values")
    login.get_by_role("button", name="Show").click()
    log_in(login, cluster)
    login.get_by_role("button", name="Show").click()
    expect(text).to_have_value(re.compile("for the shop"))
    text.fill(text.input_value().replace("192.0.2.0", "198.51.100.0"))
    editor.get_by_role("button", name="Change").click()
    expect(editor).to_be_hidden()
    stored = page.request.get(f"{url}/config").json()
    assert "198.51.100.0" in stored["postgresql"]["pg_hba"][0]
    assert stored["maximum_lag_on_failover"] == 3 << 20


def test_operator_logs_in_and_changes_the_cluster(cluster: Cluster, page: Page) -> None:
    old = cluster.wait_healthy()
    new, other = (name for name in cluster.members if name != old)
    page.goto(f"{cluster.members[other].api_url}/ui")
    dialog = page.get_by_role("dialog")

    page.get_by_role("button", name="Change the configuration").click()
    text = dialog.get_by_label("Configuration as JSON")
    expect(text).to_be_enabled()
    before = json.loads(text.input_value())
    text.fill(json.dumps({**before, "maximum_lag_on_failover": 2 << 20}))
    expect(dialog.locator(".changes")).to_contain_text("→ 2097152")
    dialog.get_by_role("button", name="Change").click()
    for password in ("wrong", (cluster.dir / "secrets" / "restapi").read_text().strip()):
        dialog.get_by_label("User").fill("admin")
        dialog.get_by_label("Password").fill(password)
        dialog.get_by_role("button", name="Change").click()
        if password == "wrong":
            expect(dialog.get_by_role("alert")).to_contain_text("Wrong user or password")
    expect(dialog).to_be_hidden()

    # The page keeps the login, and its agent forwards the request to the other member.
    before_it = cluster.postmaster(new)
    standby = page.get_by_label(f"{new}, streaming")
    standby.get_by_role("button", name="Restart").click()
    dialog.get_by_role("button", name="Restart").click()
    expect(dialog).to_be_hidden()
    cluster.wait_gone({before_it})
    cluster.wait_healthy()
    standby.get_by_role("button", name="Switch over to it").click()
    dialog.get_by_role("button", name="Switch over").click()
    expect(page.locator("h1")).to_have_text(f"{new} accepts writes")
    expect(dialog).to_be_hidden()
