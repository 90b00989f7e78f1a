// The members' events, newest first.

import { make } from "./dom.js";
import { moment } from "./format.js";

const SAME_S = 2;
const SEVERITY = {
  postgres_exited: "bad",
  failed: "bad",
  fenced: "bad",
  dcs_lost: "bad",
  refused: "warn",
  suspect: "warn",
  election: "warn",
  primary: "reigns",
};

export const events = (list) =>
  merged(list).map((event) =>
    make(
      "li",
      {},
      make("time", {}, moment(event.ts)),
      make("span", { class: "who" }, event.members.join(", ")),
      make("span", { class: `kind ${SEVERITY[event.event] ?? ""}` }, event.event.replaceAll("_", " ")),
      make("span", { class: "what" }, event.why),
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
