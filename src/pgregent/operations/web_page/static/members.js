// The primary and its standbys.

import { forMember } from "./actions.js";
import { icon, make } from "./dom.js";
import { clock, sentence } from "./format.js";
import { prose } from "./prose.js";

const STATES = {
  absent: "no data yet",
  "not answering": "not responding",
  running: "waiting",
  unknown: "state unknown",
};

export const isUp = (member) => ["running", "streaming"].includes(member.state);

// One tile for each member, for the first screen. The primary comes first, and then the marked ones.
export function glance(list) {
  const rank = (member) => (member.primary ? 0 : member.mark ? 1 : 2);
  return [...list].sort((a, b) => rank(a) - rank(b)).map((member) =>
    make("li", { class: look(member), "data-name": member.name },
      make("a", { href: `#member-${member.name}`, "data-key": `tile ${member.name}` },
        make("b", {}, sign(member), member.name),
        make("span", {}, title(member)),
        member.primary || member.silent ? null : make("span", { "data-lag": member.name }))));
}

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
    { class: streams ? `wire streams ${look(member)}` : "wire" },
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
    { id: `member-${member.name}`, class: `card ${look(member)}`, "aria-label": `${member.name}, ${role}`, "data-key": `card ${member.name}`, tabindex: -1 },
    make("h3", {}, sign(member), member.name, make("span", { class: "state" }, role)),
    make("p", {}, ...prose(sentence(member.why, names) + lastSeen)),
    settled ? make("p", { class: "fate" }, make("span", {}, "If this member failed now: "), ...prose(`${member.if_dies}.`)) : null,
    make("p", { class: "facts" }, facts.join(" · ")),
    forMember(member, primary, settled),
  );
}

function title(member) {
  if (member.serving) return "primary";
  if (member.primary && isUp(member)) return "taking over";
  return STATES[member.state] ?? member.state;
}

// `mark` comes from the cluster's health.
const look = (member) => member.mark ?? (member.serving ? "reigns" : member.streams_from ? "ok" : "plain");

const sign = (member) => (member.mark ? icon(member.mark) : member.serving ? icon("crown") : null);
