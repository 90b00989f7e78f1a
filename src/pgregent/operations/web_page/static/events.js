// The members' events, newest first.

import { make, show } from "./dom.js";
import { moment } from "./format.js";
import { prose } from "./prose.js";

const SAME_S = 2;
const STEP = 200;
const MAX_EVENTS = 2000;
const SEVERITY = {
  postgres_exited: "bad",
  failed: "bad",
  fenced: "bad",
  dcs_lost: "bad",
  downtime: "bad",
  paused: "warn",
  refused: "warn",
  suspect: "warn",
  election: "warn",
  primary: "reigns",
};

// The agent's stream has the newest events. Older ones are fetched on request.
let newest = null;
let older = null;
let trouble = "";

export function showEvents(found) {
  newest = found;
  const list = withOlder();
  const { is_cut } = older ?? newest;
  show("events", list, rows);
  show("events-end", { count: list.length, is_cut, trouble }, end);
}

// The events that have left the stream since the request are kept, so that there is no gap.
function withOlder() {
  if (!older) return newest.list;
  const known = new Set(newest.list.map((event) => JSON.stringify(event)));
  older.list = [...newest.list, ...older.list.filter((event) => !known.has(JSON.stringify(event)))].sort((a, b) => b.ts - a.ts);
  return older.list;
}

function end({ count, is_cut }) {
  if (!is_cut) return [];
  if (count >= MAX_EVENTS) return prose(`These are the newest ${count} events. Each member's \`events.jsonl\` has older ones.`);
  const button = make("button", { type: "button", "data-key": "older" }, "Show older events");
  button.addEventListener("click", () => fetchOlder(Math.min(MAX_EVENTS, count + STEP)));
  return [`These are the newest ${count} events. ${trouble}`, button];
}

async function fetchOlder(limit) {
  try {
    const response = await fetch(`/ui/events?limit=${limit}`);
    if (!response.ok) throw new Error(`HTTP ${response.status}`);
    older = await response.json();
    trouble = "";
  } catch (error) {
    trouble = `Older ones could not be fetched: ${error.message}. `;
  }
  showEvents(newest);
}

const rows = (list) =>
  merged(list).map((event) =>
    make(
      "li",
      {},
      make("time", {}, moment(event.ts)),
      make("span", { class: "who" }, event.members.join(", ")),
      make("span", { class: `kind ${SEVERITY[event.event] ?? ""}` }, event.event.replaceAll("_", " ")),
      make("span", { class: "what" }, ...prose(event.why)),
    ),
  );

// Merges an event that several members reported at about the same time, keeping the earliest time.
function merged(list) {
  const found = [];
  for (const event of list) {
    const same = found.find((one) => one.event === event.event && one.why === event.why && one.ts - event.ts < SAME_S);
    if (!same) found.push({ ...event, members: [event.member] });
    else if (!same.members.includes(event.member)) Object.assign(same, { ts: event.ts, members: [event.member, ...same.members].sort() });
  }
  return found.sort((a, b) => b.ts - a.ts);
}
