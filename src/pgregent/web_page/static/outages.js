// Each failover, with the write downtime of each of its phases.

import { make } from "./dom.js";
import { moment, sentence, took } from "./format.js";

const PHASES = {
  detected: ["Detected", ({ from }) => `a member noticed that ${from} had failed`],
  agreed: ["Election started", () => "enough members agreed on the failure"],
  sealed: ["Sealed", ({ from, to }) => `${to} stopped receiving WAL from ${from} and voted`],
  "appointed": ["Elected", ({ from, to, parts }) =>
    `${parts.agreed === undefined ? `${from} shut down cleanly, and ` : ""}the register named ${to} as the primary`],
  promoted: ["Promoted", ({ to }) => `PostgreSQL on ${to} became a primary`],
  committed: ["First commit", () => "the first commit was acknowledged"],
  opened: ["Accepting writes", ({ to }) => `clients could connect to ${to}`],
};

// The entries that the user has expanded or collapsed.
const opened = new Map();

export function outages(list) {
  if (!list.length) {
    return [make("p", { class: "card vacant" }, "None so far. The next one will appear here, with the duration of each phase.")];
  }
  return list.map((outage, index) => entry(outage, index === 0));
}

function entry(outage, isNewest) {
  const { from, to, at, ms } = outage;
  const key = `${outage.term} ${at}`;
  const title = from === to ? `${to} was restarted` : `${to} took over from ${from}`;
  const summary = make(
    "summary",
    { "data-key": key },
    make("span", { class: "title" }, title),
    make("time", {}, moment(at)),
    make("strong", {}, ms === null ? "" : took(ms)),
  );
  const details = make(
    "details",
    { class: "card outage", open: (opened.get(key) ?? isNewest) ? "" : null },
    summary,
    make("p", {}, `${sentence(outage.why, [from, to])}${ms === null ? "" : ` Write downtime: ${took(ms)}.`}`),
    Object.keys(outage.parts).length ? phases(outage) : null,
    outage.start ? make("p", { class: "facts" }, termStart(outage)) : null,
  );
  summary.addEventListener("click", () => opened.set(key, !details.open));
  return details;
}

function phases(outage) {
  let before = 0;
  const rows = Object.entries(outage.parts).map(([name, ms]) => {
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
      make("span", { class: "ms" }, took(ms)),
      make("span", { class: "explained" }, explain(outage)),
    );
  });
  return make("ol", { class: "parts" }, ...rows);
}

function termStart({ term, start, ended, lossy }) {
  const loss = lossy ? " The last commits of the previous term may be lost." : "";
  return `Term ${term} began at ${start}, branching from timeline ${ended}.${loss}`;
}
