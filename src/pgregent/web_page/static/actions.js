// The operator's actions, each with an explanation of what it will do.

import { button, send } from "./dialog.js";
import { make } from "./dom.js";

const HIDDEN = "(hidden)";

export function forMember(member, primary, settled) {
  const { name } = member;
  if (member.silent) return null;
  const found = [button("Restart", `restart ${name}`, () => restart(member))];
  if (!member.primary && member.streams_from && settled) {
    found.unshift(button("Switch over to it", `promote ${name}`, () => switchover(primary, name)));
    found.push(button("Reinitialize", `clone ${name}`, () => reinitialize(primary, name)));
  }
  return make("p", { class: "deeds" }, ...found);
}

export const forCluster = ({ paused }) => [
  paused ? button("Resume automatic failover", "pause", resume) : button("Pause automatic failover", "pause", pause),
  button("Change the configuration", "configuration", configure),
];

const switchover = (from, to) => ({
  title: `Make ${to} the primary?`,
  explanation: [
    `${from} runs a checkpoint and shuts down. ${to} receives all WAL and is promoted. ${from} restarts as a standby.`,
    "Open sessions are disconnected. The entry point holds new connections until the new primary accepts writes.",
  ],
  label: "Switch over",
  request: () => ["POST", "/switchover", { leader: from, candidate: to }],
});

const restart = ({ name, primary }) => ({
  title: `Restart PostgreSQL on ${name}?`,
  explanation: primary
    ? [
        `${name} runs a checkpoint first. Open sessions are disconnected, and the entry point holds new connections until the restart is complete.`,
        "If the restart takes more than about 5 s, a standby may take over.",
      ]
    : [`Open sessions on ${name} are disconnected. Commits that wait for ${name} are delayed until it streams again or another standby confirms them.`],
  label: "Restart",
  request: () => ["POST", "/ui/restart", { member: name }],
});

const reinitialize = (primary, name) => ({
  title: `Reinitialize ${name}?`,
  explanation: [
    `${name} is recloned from ${primary}. It keeps running on its old data until the base backup is complete.`,
    "The old data directory is then renamed, not deleted.",
  ],
  label: "Reinitialize",
  request: () => ["POST", "/ui/reinitialize", { member: name }],
});

const pause = () => ({
  title: "Pause automatic failover?",
  explanation: [
    "There is no automatic failover until you resume it. Replication continues, and a server that crashes is restarted in place.",
    "A server that you shut down stays down.",
  ],
  label: "Pause",
  request: () => ["PATCH", "/config", { pause: true }],
});

const resume = () => ({
  title: "Resume automatic failover?",
  explanation: ["A standby will take over if the primary fails. Servers that you have shut down are started."],
  label: "Resume",
  request: () => ["PATCH", "/config", { pause: null }],
});

function configure() {
  const text = make("textarea", { rows: 16, spellcheck: "false", disabled: "", "aria-label": "Configuration as JSON" });
  const changes = make("ul", { class: "changes", "aria-live": "polite" });
  let before = null;
  let patch = {};
  const preview = () => {
    let after;
    try {
      after = JSON.parse(text.value);
    } catch (error) {
      text.setCustomValidity(`Invalid JSON: ${error.message}`);
      changes.replaceChildren(make("li", { class: "refusal" }, text.validationMessage));
      return;
    }
    const isObject = isMap(after);
    patch = isObject ? difference(before, after) : {};
    const found = isObject ? [...describeChanges(before, patch)] : [];
    text.setCustomValidity(found.length ? "" : "Nothing has changed yet.");
    changes.replaceChildren(...found.map((line) => make("li", {}, line)));
  };
  text.addEventListener("input", preview);
  const reveal = button("Show hidden values", "reveal", () => ({
    title: "Show the hidden values?",
    explanation: ["Values that may be secrets are shown only to those who may change the configuration. A list cannot be stored while it has a hidden value, so edit it afterwards."],
    label: "Show",
    request: () => ["GET", "/config"],
    needsLogin: (answer) => answer.includes(HIDDEN),
    done: load,
  }));
  reveal.hidden = true;
  function load(answer) {
    before = JSON.parse(answer);
    text.value = JSON.stringify(patched(before, patch), null, 2);
    text.disabled = false;
    reveal.hidden = !answer.includes(HIDDEN);
    preview();
  }
  send("GET", "/config").then((answer) => {
    if (answer.code === 200) load(answer.text);
    else changes.replaceChildren(make("li", { class: "refusal" }, answer.text));
  });
  return {
    title: "Change the configuration of all members",
    explanation: ["The new values are validated before they are stored. Parameters that need a restart take effect at the next restart."],
    field: make("div", {}, text, reveal, changes),
    label: "Change",
    request: () => ["PATCH", "/config", patch],
  };
}

const isMap = (value) => value !== null && typeof value === "object" && !Array.isArray(value);

// The body of PATCH /config that turns `before` into `after`: null removes a key.
function difference(before, after) {
  const found = {};
  for (const key of new Set([...Object.keys(before), ...Object.keys(after)])) {
    const [old, next] = [before[key], after[key]];
    if (JSON.stringify(old) === JSON.stringify(next)) continue;
    found[key] = isMap(old) && isMap(next) ? difference(old, next) : (next ?? null);
  }
  return found;
}

// The result of a patch, without its changes that still have a hidden value.
function patched(before, patch) {
  const after = { ...before };
  for (const [key, value] of Object.entries(patch)) {
    if (value === null) delete after[key];
    else if (isMap(value)) after[key] = patched(isMap(before[key]) ? before[key] : {}, value);
    else if (!JSON.stringify(value).includes(HIDDEN)) after[key] = value;
  }
  return after;
}

function* describeChanges(before, patch, path = []) {
  for (const [key, value] of Object.entries(patch)) {
    const [old, name] = [before?.[key], [...path, key]];
    if (isMap(old) && isMap(value)) yield* describeChanges(old, value, name);
    else yield `${name.join(".")}: ${formatValue(old)} → ${formatValue(value)}`;
  }
}

const formatValue = (value) => (value === undefined || value === null ? "not set" : JSON.stringify(value));
