// Renders the agent's events: `hour` once, `now` every second, `cluster` after every change.

import { Chart } from "./chart.js";
import { forCluster } from "./actions.js";
import { icon, make, show } from "./dom.js";
import { events } from "./events.js";
import { follow } from "./connection.js";
import { currentReport, followDoctor } from "./doctor.js";
import { members } from "./members.js";
import { outages } from "./outages.js";
import { showResources } from "./resources.js";
import { acceptsWrites, verdict } from "./verdict.js";
import { bytes, clock, moment, took } from "./format.js";

const HOUR_S = 3600;
const EVERY_S = 5;

const byId = (id) => document.getElementById(id);
const rate = (count) => `${bytes(count)}/s`;

let cluster = null;
let readings = [];
let charts = null;
let heading = "pgregent";

const handlers = {
  hour(list) {
    readings = list;
  },
  now(reading) {
    // The newest reading replaces the previous one until that is old enough to keep.
    const kept = readings.at(-2);
    if (kept && reading[0] - kept[0] < EVERY_S) readings.pop();
    readings = [...readings.filter(([at]) => reading[0] - at < HOUR_S && at < reading[0]), reading];
    updateCharts();
  },
  cluster(found) {
    cluster = found;
    paint();
    updateCharts();
  },
};

function paint() {
  const { severity, title, contents } = verdict(cluster);
  byId("main").hidden = false;
  byId("scope").textContent = cluster.scope;
  byId("verdict").className = severity;
  heading = `${title} · ${cluster.scope}`;
  show("verdict-text", contents.map((part) => part.outerHTML), () => contents);
  show("cluster-deeds", { paused: cluster.paused }, forCluster);
  show("members", { list: cluster.members, settled: acceptsWrites(cluster) }, members);
  show("outages", cluster.outages, outages);
  show("events", cluster.events, events);
  for (const id of ["charts", "outages", "events"]) {
    byId(id).parentElement.hidden = !cluster.term || !byId(id).hasChildNodes();
  }
  updateDowntime();
}

// Updates the running downtime counter.
function updateDowntime() {
  for (const place of document.querySelectorAll("[data-since]")) {
    const seconds = Math.max(0, Date.now() / 1000 - place.dataset.since);
    place.textContent = seconds < 60 ? `${seconds.toFixed(1)} s` : took(1000 * seconds);
  }
}

function updateCharts() {
  if (!cluster) return;
  charts ??= {
    written: new Chart(byId("written"), { title: "WAL written", format: rate, least: 100e3 }),
    lag: new Chart(byId("lag"), { title: "Replay lag", format: bytes, least: 1e6 }),
  };
  const marks = cluster.outages.map((outage) => outage.at);
  const standbys = cluster.members.filter((member) => !member.primary).map((member) => member.name);
  charts.written.update(readings, [{ name: "", value: (reading) => reading[1] }], marks);
  charts.lag.update(readings, standbys.map((name) => ({ name, value: (reading) => reading[2][name] })), marks);
  const [, written, lag] = readings.at(-1) ?? [0, null, {}];
  for (const place of document.querySelectorAll("[data-lag]")) {
    const behind = lag[place.dataset.lag];
    if (behind !== undefined) place.textContent = behind ? `${bytes(behind)} behind` : "up to date";
  }
  figures(written);
}

function figures(written) {
  const last = cluster.outages.find((outage) => outage.ms !== null);
  const shown = [
    ["WAL written", written === null ? "–" : rate(written), ""],
    ["Last downtime", last ? took(last.ms) : "none", last ? moment(last.at) : ""],
    ["Term", String(cluster.term), ""],
  ];
  show("figures", shown, (list) =>
    list.map(([name, value, more]) => make("div", {}, make("dt", {}, name), make("dd", {}, value, make("small", {}, more)))));
}

function showLive() {
  document.title = heading;
  byId("lost").hidden = true;
  document.body.classList.remove("stale");
  if (!cluster) return;
  const before = others().find(({ name }) => location.hash === `#${encodeURIComponent(name)}`);
  const why = before ? `, because ${before.name} did not respond` : "";
  show("link", `Live from ${cluster.name}${why}`, (text) => [icon("ok"), make("span", {}, text)]);
}

function showLost(receivedAt, why) {
  const name = cluster?.name ?? "the agent";
  const stale = cluster ? ` This page shows the state at ${clock(receivedAt / 1000)}.` : "";
  const text = why ? `${name} cannot serve this page: ${why}.` : `Lost connection to ${name}.${stale} Looking for another agent…`;
  document.title = `Lost connection to ${name}`;
  document.body.classList.add("stale");
  show("link", text, () => [icon("bad"), "Not live"]);
  show("lost", text, () => [make("span", {}, text), ...others().map(({ name, ui }) => make("a", { href: ui, "data-key": ui }, `Open on ${name}`))]);
  byId("lost").hidden = false;
}

const others = () =>
  (cluster?.members ?? []).filter((member) => member.ui && member.name !== cluster.name);

setInterval(updateDowntime, 100);
followDoctor();
follow({
  onEvent(event, data) {
    handlers[event]?.(data);
    if (cluster) showResources(cluster, currentReport());
    showLive();
  },
  onLost: showLost,
  others: () => others().map((member) => `${member.ui}#${encodeURIComponent(cluster.name)}`),
});
