// Renders the agent's events: `hour` once, `now` every second, `cluster` after every change.

import { Chart } from "./chart.js";
import { forCluster } from "./actions.js";
import { make, show } from "./dom.js";
import { showEvents } from "./events.js";
import { follow } from "./connection.js";
import { currentReport, expireReport, followDoctor } from "./doctor.js";
import { destinations, showLive, showLost, showPaused } from "./liveness.js";
import { glance, members } from "./members.js";
import { downtimes, showHistory } from "./outages.js";
import { showResources } from "./resources.js";
import { LOOKS, acceptsWrites, facts, factsOf, headline, headlineOf, markOf, namesOf, situation, situationOf } from "./verdict.js";
import { bytes, moment, took } from "./format.js";

const HOUR_S = 3600;
const EVERY_S = 5;

const byId = (id) => document.getElementById(id);
const rate = (count) => `${bytes(count)}/s`;

let cluster = null;
let readings = [];
let charts = null;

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
  const { health } = cluster;
  const list = cluster.members.map((member) => ({ ...member, mark: markOf(health, member.name) }));
  byId("main").hidden = false;
  byId("scope").textContent = cluster.scope;
  byId("verdict").className = LOOKS[health.level];
  show("verdict-title", { level: health.level, text: headlineOf(cluster) }, headline);
  show("glance", list, glance);
  show("facts", factsOf(cluster), (found) => facts(found, namesOf(cluster)));
  show("situation", situationOf(cluster), situation);
  show("cluster-deeds", { paused: cluster.paused }, forCluster);
  show("members", { list, settled: acceptsWrites(cluster) }, members);
  showHistory(cluster.history);
  showEvents(cluster.events);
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
    written: new Chart(byId("written"), { title: "WAL written", format: rate, least: 100 << 10 }),
    lag: new Chart(byId("lag"), { title: "Replay lag", format: bytes, least: 1 << 20 }),
  };
  const marks = downtimes(cluster.history).map((outage) => outage.at);
  const standbys = cluster.members.filter((member) => !member.primary).map((member) => member.name);
  charts.written.update(readings, [{ name: "", value: (reading) => reading[1] }], marks);
  charts.lag.update(readings, standbys.map((name) => ({ name, value: (reading) => reading[2][name] })), marks);
  const [, written, lag] = readings.at(-1) ?? [0, null, {}];
  for (const place of document.querySelectorAll("[data-lag]")) {
    const behind = lag[place.dataset.lag];
    place.textContent = behind === undefined ? "lag unknown" : behind ? `${bytes(behind)} behind` : "up to date";
  }
  figures(written);
}

function figures(written) {
  const last = downtimes(cluster.history).at(0);
  const shown = [
    ["WAL written", written === null ? "–" : rate(written), ""],
    ["Last downtime", last ? last.length || "unknown" : "none", last ? moment(last.at) : ""],
    ["Term", String(cluster.term), ""],
  ];
  show("figures", shown, (list) =>
    list.map(([name, value, more]) => make("div", {}, make("dt", {}, name), make("dd", {}, value, make("small", {}, more)))));
}

setInterval(updateDowntime, 100);
followDoctor();
follow({
  onEvent(event, data) {
    handlers[event]?.(data);
    expireReport();
    // Each stream begins with `hour`, and only the `cluster` after it replaces the old state.
    if (!cluster || event === "hour") return;
    showResources(cluster, currentReport());
    showLive(cluster);
  },
  onPaused: (receivedAt) => showPaused(cluster, receivedAt),
  onLost: (receivedAt, why) => showLost(cluster, receivedAt, why),
  others: () => destinations(cluster),
});
