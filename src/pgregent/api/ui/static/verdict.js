// The answer to the first question: does the cluster take writes, and would it survive a failure?

import { icon, make } from "./dom.js";
import { isUp } from "./members.js";
import { among, sentence } from "./words.js";

export const takesWrites = (cluster) => !cluster.electing && cluster.members.some((member) => member.serving);

export function verdict(cluster) {
  const [mood, title] = state(cluster);
  const lines = [commits(cluster), sentence(cluster.succession, names(cluster))];
  const troubles = found(cluster);
  const shown = mood === "ok" && troubles.length ? "warn" : mood;
  return {
    mood: shown,
    title,
    contents: [
      make("h1", { id: "verdict-title" }, icon(shown), title),
      mood === "ok" ? null : make("p", {}, sentence(cluster.why, names(cluster))),
      cluster.served_at && make("p", {}, "Nobody has taken writes for ", make("b", { role: "timer", "data-since": cluster.served_at }), "."),
      ...(mood === "ok" ? lines.filter(Boolean).map((line) => make("p", {}, line)) : []),
      troubles.length ? make("ul", { class: "troubles" }, ...troubles.map((t) => make("li", {}, t))) : null,
    ].filter(Boolean),
  };
}

const names = (cluster) => cluster.members.map((member) => member.name);

function state(cluster) {
  const primary = cluster.members.find((member) => member.primary);
  if (!cluster.term) return ["warn", "The cluster has no primary yet"];
  if (cluster.electing) return ["bad", "The members are choosing a new primary"];
  if (cluster.switchover) return ["warn", `${cluster.primary} hands over to another member`];
  if (primary?.serving) return ["ok", `${cluster.primary} takes writes`];
  if (!primary || primary.silent) return ["bad", `${cluster.primary} is the primary, but does not answer`];
  return ["bad", isUp(primary) ? `${cluster.primary} is taking over` : `${cluster.primary} does not take writes`];
}

function commits({ commits: rule, primary }) {
  if (!rule) return "";
  if (rule.strict) return "Commits wait for a standby that is missing.";
  if (rule.asynchronous) return "Commits wait for no standby (asynchronous replication): a failover can lose the last ones.";
  if (!rule.k) return `Commits wait for no standby, since none streams: only ${primary} has the newest ones.`;
  if (rule.k === rule.members.length) return `Each commit waits until ${among(rule.members, "and")} ${rule.k > 1 ? "have" : "has"} it, too.`;
  if (rule.k === 1) return `Each commit waits until ${among(rule.members, "or")} has it, too.`;
  return `Each commit waits until ${rule.k} of ${among(rule.members, "and")} have it, too.`;
}

function found(cluster) {
  const troubles = [];
  if (cluster.paused) troubles.push("The cluster is paused: no member takes over by itself until somebody runs pgregent resume.");
  if (cluster.dcs.lost) troubles.push(`The DCS has lost the cluster's register: ${cluster.dcs.lost}.`);
  else if (!cluster.dcs.ok) troubles.push(`The DCS does not answer ${cluster.name}: ${cluster.dcs.why}. Writes go on without it, but no member can take over.`);
  for (const member of cluster.members) {
    for (const text of member.problems ?? []) troubles.push(`${member.name}: ${text}.`);
    if (member.primary) continue;
    if (member.silent) troubles.push(`${member.name} is missing: its agent does not answer.`);
    else if (!member.streams_from && !cluster.electing && cluster.term) troubles.push(`${member.name} does not stream.`);
  }
  return troubles;
}
