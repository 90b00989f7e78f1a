// The summary at the top. The agent judges the cluster's health, and this only shows the result.

import { icon, make } from "./dom.js";
import { capitalized, clock, joinNames, moment, sentence } from "./format.js";
import { prose } from "./prose.js";

// The style and the icon for each level of the agent.
export const LOOKS = { ok: "ok", planned: "planned", unknown: "unknown", warning: "warn", critical: "bad" };
const LISTED = 3;

export const acceptsWrites = (cluster) => cluster.verdict.condition === "writable";

// Returns the look of the worst fact or the running work that names the member, if any does.
export function markOf({ facts, planned }, name) {
  const fact = facts.find(({ members }) => members.includes(name));
  if (fact) return LOOKS[fact.level];
  return planned.some(({ members, at }) => !at && members.includes(name)) ? "planned" : null;
}

export const namesOf = (cluster) => cluster.members.map((member) => member.name);

export const headlineOf = (cluster) => capitalized(cluster.health.headline, namesOf(cluster));

export const headline = ({ level, text }) => [icon(LOOKS[level]), make("span", {}, ...prose(text))];

// Leaves out the times of the checks, since each change closes the list and repeats it to a screen reader.
export const factsOf = ({ health }) => ({
  list: health.facts.map(({ checked_at, ...fact }) => fact),
  planned: health.planned.filter(({ text }) => text !== health.headline),
});

export function facts({ list, planned }, names) {
  const items = list.map((one) => fact(one, names));
  const more = items.slice(LISTED);
  return [
    make("ul", {}, ...items.slice(0, 1), ...planned.map((work) => plannedWork(work, names)), ...items.slice(1, LISTED)),
    ...(more.length ? [make("details", {}, make("summary", { "data-key": "more facts" }, `${more.length} more`), make("ul", {}, ...more))] : []),
  ];
}

const item = (look, kind, ...lines) => make("li", { class: look, "data-kind": kind }, icon(look), make("div", {}, ...lines));

// What planned work explains needs no remedy.
const fact = ({ level, kind, members, text, remedy }, names) =>
  item(LOOKS[level], kind,
    make("p", {}, members.length ? make("b", {}, `${members.join(", ")}: `) : null, ...prose(sentence(text, names))),
    remedy && level !== "planned" ? make("p", { class: "remedy" }, ...prose(sentence(remedy, names))) : null);

function plannedWork({ kind, text, at }, names) {
  const local = at ? text.replace(at, moment(Date.parse(at) / 1000)) : text;
  return item("planned", kind, make("p", {}, ...prose(sentence(local, names))));
}

// What the cluster does now, whatever its health.
export function situation({ servedAt, lines, checkedAt }) {
  return [
    servedAt && make("p", {}, "Writes were last known to succeed ", make("b", { role: "timer", "data-since": servedAt }), " ago."),
    ...lines.map((line) => make("p", {}, ...prose(line))),
    checkedAt && make("p", { class: "facts" }, `The checks last ran at ${clock(checkedAt)}.`),
  ].filter(Boolean);
}

export function situationOf(cluster) {
  const { health } = cluster;
  const forecast = cluster.succession;
  const isSaid = health.facts.some(({ text }) => text === forecast);
  const lines = [commits(cluster), isSaid ? "" : sentence(forecast, namesOf(cluster))];
  return { servedAt: cluster.served_at, lines: acceptsWrites(cluster) ? lines.filter(Boolean) : [], checkedAt: health.checked_at };
}

function commits({ commits: syncSet, primary }) {
  if (!syncSet || syncSet.strict) return "";
  if (syncSet.asynchronous) return "Replication is asynchronous: a failover can lose the latest commits.";
  if (!syncSet.k) return `Commits do not wait for a standby: only ${primary} has the latest ones.`;
  if (syncSet.k === syncSet.members.length) return `Each commit waits for confirmation from ${joinNames(syncSet.members, "and")}.`;
  if (syncSet.k === 1) return `Each commit waits for confirmation from ${joinNames(syncSet.members, "or")}.`;
  return `Each commit waits for confirmation from ${syncSet.k} of ${joinNames(syncSet.members, "and")}.`;
}
