// The primary and its standbys.

import { forMember } from "./actions.js";
import { icon, make } from "./dom.js";
import { clock, sentence } from "./format.js";

const STATES = {
  absent: "no data yet",
  "not answering": "not responding",
  running: "waiting",
  unknown: "state unknown",
};

export const isUp = (member) => ["running", "streaming"].includes(member.state);

// `settled`: whether a primary accepts writes. Until then, the effect of another failure is
// unknown.
export function members({ list, settled }) {
  const names = list.map((member) => member.name);
  const primary = list.find((member) => member.primary);
  const standbys = list.filter((member) => !member.primary);
  const primaryCard = primary ? card(primary, names, primary.name, settled) : make("p", { class: "card vacant" }, "No primary yet");
  return [
    make("div", { class: "throne" }, primaryCard),
    make("ul", { class: "standbys" }, ...standbys.map((member) => make("li", {}, wire(member), card(member, names, primary?.name, settled)))),
  ];
}

function wire(member) {
  const streams = Boolean(member.streams_from);
  return make(
    "p",
    { class: streams ? "wire streams" : "wire" },
    make("span", { "data-lag": streams ? member.name : null }, streams ? "streaming" : "not streaming"),
    make("span", { class: "line" }),
    make("span", {}, streams && member.waited_for ? "synchronous" : ""),
  );
}

function card(member, names, primary, settled) {
  const role = title(member);
  const lastSeen = member.heard_at ? ` Last heartbeat at ${clock(member.heard_at)}.` : "";
  const facts = [member.site && `site ${member.site}`, member.address, member.timeline && `timeline ${member.timeline}`, member.version && `v${member.version}`].filter(Boolean);
  return make(
    "article",
    { class: `card ${severity(member)}`, "aria-label": `${member.name}, ${role}` },
    make("h3", {}, member.serving ? icon("crown") : null, member.name, make("span", { class: "state" }, role)),
    make("p", {}, sentence(member.why, names) + lastSeen),
    settled ? make("p", { class: "fate" }, make("span", {}, "If this member failed now: "), `${member.if_dies}.`) : null,
    make("p", { class: "facts" }, facts.join(" · ")),
    forMember(member, primary, settled),
  );
}

function title(member) {
  if (member.serving) return "primary";
  if (member.primary && isUp(member)) return "taking over";
  return STATES[member.state] ?? member.state;
}

function severity(member) {
  if (member.silent) return "bad";
  if (member.primary) return member.serving ? "reigns" : "bad";
  return member.streams_from ? "ok" : "warn";
}
