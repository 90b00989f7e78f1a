// Shows the findings of `pgregent doctor`, which it requests only while the page is visible.

import { icon, make, show } from "./dom.js";
import { clock, sentence } from "./format.js";
import { showStalls } from "./stalls.js";

const EVERY_MS = 15000;
const TIMEOUT_MS = 12000;
const LEVELS = { critical: "bad", warning: "warn", unknown: "warn", note: "ok" };

let latest = null;

// Returns the last report, or null if the next report has failed or is overdue, as in a tab that
// was hidden.
export const currentReport = () => (latest && Date.now() - latest.receivedAt < EVERY_MS + TIMEOUT_MS ? latest : null);

export async function followDoctor() {
  for (;;) {
    if (!document.hidden) await refresh();
    await new Promise((done) => setTimeout(done, document.hidden ? 1000 : EVERY_MS));
  }
}

async function refresh() {
  const summary = document.getElementById("doctor-summary");
  const backups = document.getElementById("backups");
  try {
    const answer = await fetch("/pgregent/doctor", { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
    const report = await answer.json();
    if (!answer.ok) throw new Error(report.error);
    latest = { ...report, receivedAt: Date.now() };
    show("findings", report.findings, (list) => grouped(list).map(item));
    backups.textContent = sentence(report.backups?.text, []);
    showStandbyCluster(report.standby_cluster);
    showStalls(report.stalls);
    const result = report.status === "ok" ? "Nothing needs attention. " : "";
    summary.textContent = `${result}Checked at ${clock(report.at)}. Only the command pgregent doctor repeats the trial starts and logins now, and reports open access.`;
  } catch (error) {
    latest = null;
    backups.textContent = "";
    show("findings", [], () => []);
    showStandbyCluster(null);
    showStalls(null);
    summary.textContent = `The checks could not run: ${error.message}`;
  }
}

function showStandbyCluster(summary) {
  const card = document.getElementById("standby-cluster");
  card.hidden = !summary;
  card.textContent = sentence(summary?.text, []);
}

// Returns each finding once, with all members that have it.
function grouped(findings) {
  const groups = new Map();
  for (const { member, ...finding } of findings) {
    const key = JSON.stringify(finding);
    if (!groups.has(key)) groups.set(key, { ...finding, members: [] });
    if (member) groups.get(key).members.push(member);
  }
  return [...groups.values()];
}

const withCode = (text) => text.split("`").map((part, i) => (i % 2 ? make("code", {}, part) : part));

const item = ({ kind, severity, members, text, remedy }) =>
  make("li", { class: `card ${severity}`, "data-kind": kind },
    icon(LEVELS[severity] ?? "warn"),
    make("div", {},
      make("p", {}, make("b", {}, `${severity}: `), members.length ? `${members.join(", ")}: ` : "", ...withCode(text)),
      make("p", { class: "facts" }, "Remedy: ", ...withCode(remedy))));
