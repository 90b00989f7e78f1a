// The primary, and what streams from it.

import { forMember } from "./deeds.js";
import { icon, make } from "./dom.js";
import { clock, sentence } from "./words.js";

const STATES = {
  absent: "no data yet",
  "not answering": "missing",
  running: "waiting",
  unknown: "no answer",
};

export const isUp = (member) => ["running", "streaming"].includes(member.state);

// `settled`: whether a primary serves. Until then nobody can say what another failure would do.
export function members({ list, settled }) {
  const names = list.map((member) => member.name);
  const primary = list.find((member) => member.primary);
  const standbys = list.filter((member) => !member.primary);
  const throne = primary ? card(primary, names, primary.name, settled) : make("p", { class: "card vacant" }, "No primary yet");
  return [
    make("div", { class: "throne" }, throne),
    make("ul", { class: "standbys" }, ...standbys.map((member) => make("li", {}, wire(member), card(member, names, primary?.name, settled)))),
  ];
}

function wire(member) {
  const streams = Boolean(member.streams_from);
  return make(
    "p",
    { class: streams ? "wire streams" : "wire" },
    make("span", { "data-lag": streams ? member.name : null }, streams ? "streams" : "no stream"),
    make("span", { class: "line" }),
    make("span", {}, streams && member.waited_for ? "commits wait for it" : ""),
  );
}

function card(member, names, primary, settled) {
  const role = title(member);
  const heard = member.heard_at ? ` It was last heard at ${clock(member.heard_at)}.` : "";
  const facts = [member.address, member.timeline && `timeline ${member.timeline}`, member.version && `pgregent ${member.version}`].filter(Boolean);
  return make(
    "article",
    { class: `card ${mood(member)}`, "aria-label": `${member.name}, ${role}` },
    make("h3", {}, member.serving ? icon("crown") : null, member.name, make("span", { class: "state" }, role)),
    make("p", {}, sentence(member.why, names) + heard),
    settled ? make("p", { class: "fate" }, make("span", {}, "If it died now: "), `${member.if_dies}.`) : null,
    make("p", { class: "facts" }, facts.join(" · ")),
    forMember(member, primary, settled),
  );
}

function title(member) {
  if (member.serving) return "primary";
  if (member.primary && isUp(member)) return "taking over";
  return STATES[member.state] ?? member.state;
}

function mood(member) {
  if (member.silent) return "bad";
  if (member.primary) return member.serving ? "reigns" : "bad";
  return member.streams_from ? "ok" : "warn";
}
