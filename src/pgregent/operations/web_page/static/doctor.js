// Shows the findings of `pgregent doctor`, which it requests only while the page is visible.

import { waitUntilVisible } from "./connection.js";
import { icon, make, show } from "./dom.js";
import { clock, sentence } from "./format.js";
import { prose } from "./prose.js";
import { showStalls } from "./stalls.js";

const EVERY_MS = 15000;
const TIMEOUT_MS = 12000;
const LEVELS = { critical: "bad", warning: "warn", unknown: "unknown", note: "ok" };

let latest = null;

// Returns the last report, or null if the next report has failed or is overdue, as in a tab that
// was hidden.
export const currentReport = () => (latest && Date.now() - latest.receivedAt < EVERY_MS + TIMEOUT_MS ? latest : null);

export async function followDoctor() {
  for (;;) {
    await waitUntilVisible();
    await refresh();
    await new Promise((done) => setTimeout(done, EVERY_MS));
  }
}

// Removes a report that is no longer current.
export function expireReport() {
  if (latest && !currentReport()) showReport(null, "Checking…");
}

async function refresh() {
  try {
    const answer = await fetch("/pgregent/doctor", { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
    const report = await answer.json();
    if (!answer.ok) throw new Error(report.error);
    showReport(report, `Checked at ${clock(report.at)}. Only \`pgregent doctor\` repeats the trial starts and logins now, and reports open access.`);
  } catch (error) {
    showReport(null, `The checks could not run: ${error.message}`);
  }
}

function showReport(report, summary) {
  latest = report && { ...report, receivedAt: Date.now() };
  show("findings", report?.findings ?? [], (list) => grouped(list).map(item));
  show("backups", sentence(report?.backups?.text, []), paragraph);
  show("standby-cluster", sentence(report?.standby_cluster?.text, []), paragraph);
  show("doctor-summary", summary, prose);
  showStalls(report?.stalls);
}

const paragraph = (text) => (text ? prose(text) : []);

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

const item = ({ kind, severity, members, text, remedy }) =>
  make("li", { class: `card ${severity}`, "data-kind": kind },
    icon(LEVELS[severity] ?? "warn"),
    make("div", {},
      make("p", {}, make("b", {}, `${severity}: `), members.length ? `${members.join(", ")}: ` : "", ...prose(text)),
      make("p", { class: "facts" }, "Remedy: ", ...prose(remedy))));
