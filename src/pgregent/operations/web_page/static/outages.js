// The history: each period without writes with its phases, and each pause and change of the configuration.

import { make, show } from "./dom.js";
import { moment, sentence, took } from "./format.js";
import { prose } from "./prose.js";

const FIRST_SHOWN = 6;

const PHASES = {
  stopped: ["Stopped", ({ from, to }) => `PostgreSQL on ${from || to} had shut down`],
  // Without a cause, the event is from release 0.6, which has this phase in a planned restart too.
  detected: ["Detected", ({ from, to, cause }) =>
    from || cause ? `a member noticed that ${from || to} had failed` : `PostgreSQL on ${to} had stopped`],
  agreed: ["Election started", () => "enough members agreed on the failure"],
  sealed: ["Sealed", ({ from, to }) => `${to} stopped receiving WAL${from && ` from ${from}`} and voted`],
  "appointed": ["Elected", ({ from, to, planned }) =>
    `${planned && from ? `${from} shut down cleanly, and ` : ""}the register named ${to} as the primary`],
  promoted: ["Promoted", ({ to }) => `PostgreSQL on ${to} became a primary`],
  committed: ["First commit", () => "the first commit was acknowledged"],
  opened: ["Accepting writes", ({ to }) => `clients could connect to ${to}`],
};

const CHANGES = { paused: "Paused", unpaused: "Resumed", config: "Configuration changed", reload: "File reloaded" };

// The entries that the user has expanded or collapsed.
const opened = new Map();
let showsAll = false;

export const downtimes = (history) => history.list.filter((one) => one.kind === "downtime");

export function showHistory(history) {
  show("outages", { history, showsAll }, () => {
    const { list, is_cut } = history;
    if (!list.length) {
      return [make("p", { class: "card vacant" }, "Nothing so far. Periods without writes, pauses and changes of the configuration will appear here.")];
    }
    const [newest] = downtimes(history);
    const shown = (showsAll ? list : list.slice(0, FIRST_SHOWN)).map((one) => entry(one, one === newest));
    if (shown.length < list.length) return [...shown, olderButton(history, list.length - shown.length)];
    return is_cut ? [...shown, make("p", { class: "facts" }, ...prose("`pgregent history` has older entries."))] : shown;
  });
}

function olderButton(history, count) {
  const button = make("button", { type: "button" }, `Show ${count} older ${count === 1 ? "entry" : "entries"}`);
  button.addEventListener("click", () => {
    showsAll = true;
    showHistory(history);
    document.querySelectorAll("#outages summary")[FIRST_SHOWN].focus();
  });
  return button;
}

function titleOf({ kind, from, to, cause, parts }) {
  if (kind !== "downtime") return `${CHANGES[kind] ?? kind}${to && ` on ${to}`}`;
  if (from && from !== to) return `${to} took over from ${from}`;
  if (cause === "stall") return `The agent of ${to} was frozen`;
  return Object.keys(parts).length ? `${to} was restarted` : `No writes on ${to}`;
}

function lengthOf({ kind, to, length, exact }) {
  if (kind !== "downtime") return "";
  if (!length) return ` The write downtime is not known here: the agent of ${to} does not respond, or has no record of it.`;
  return ` Write downtime: ${length}${exact ? "" : "; the agents know only these bounds"}.`;
}

function entry(outage, isNewest) {
  const { kind, from, to, at, length } = outage;
  const key = `${kind} ${outage.term} ${at}`;
  const summary = make(
    "summary",
    { "data-key": key },
    make("span", { class: "title" }, titleOf(outage)),
    make("time", {}, moment(at)),
    make("strong", {}, length),
  );
  const details = make(
    "details",
    { class: `card outage${kind === "downtime" ? "" : " change"}`, open: (opened.get(key) ?? isNewest) ? "" : null },
    summary,
    make("p", {}, ...prose(sentence(outage.why, [from, to]) + lengthOf(outage))),
    Object.keys(outage.parts).length ? phases(outage) : null,
    outage.start ? make("p", { class: "facts" }, termStart(outage)) : null,
  );
  summary.addEventListener("click", () => opened.set(key, !details.open));
  return details;
}

function phases(outage) {
  let before = 0;
  const rows = Object.entries(outage.parts).map(([name, ms], index) => {
    const [title, explain] = PHASES[name] ?? [name, () => ""];
    const bar = make("span", { class: `bar ${name}` });
    bar.style.left = `${(100 * before) / outage.ms}%`;
    bar.style.width = `${(100 * ms) / outage.ms}%`;
    before += ms;
    return make(
      "li",
      {},
      make("span", { class: "part" }, title),
      make("span", { class: "track" }, bar),
      make("span", { class: "ms" }, `${index === 0 && !outage.exact ? "≤ " : ""}${took(ms)}`),
      make("span", { class: "explained" }, explain(outage)),
    );
  });
  return make("ol", { class: "parts" }, ...rows);
}

function termStart({ term, start: { lsn, parent, lossy } }) {
  const loss = lossy ? " The last commits of the previous term may be lost." : "";
  return `Term ${term} began at ${lsn}, branching from timeline ${parent}.${loss}`;
}
