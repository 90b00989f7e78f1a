// The operator's actions, each with an explanation of what it will do.

import { Failure, button, send } from "./dialog.js";
import { make } from "./dom.js";

const HIDDEN = "(hidden)";
const POLL_MS = 300;
const POLL_CLOSED_MS = 3000;

// What --no-trial, --terminate and --empty-unlogged-tables are for the commands, by the code of the refusal.
const NO_TRIAL = { label: "Restart although it may not come back", options: { no_trial: true } };
const TERMINATE = { label: "End those sessions, and go on", options: { terminate: true } };
const POOLER_OVERRIDES = { pooler_busy: TERMINATE, pooler_silent: { ...TERMINATE, label: "Go on without that pooler" } };
const EMPTY_UNLOGGED = { label: "Empty the unlogged tables, and go on", options: { empty_unlogged_tables: true } };
const SWITCHOVER_OVERRIDES = { ...POOLER_OVERRIDES, unlogged_tables: EMPTY_UNLOGGED };
const RESTART_OVERRIDES = { ...POOLER_OVERRIDES, would_not_start: NO_TRIAL, tablespace_missing: NO_TRIAL, login_failed: NO_TRIAL };

export function forMember(member, primary, settled) {
  const { name } = member;
  if (member.silent) return null;
  const found = [button("Restart", `restart ${name}`, () => restart(member))];
  if (!member.primary && member.streams_from && settled) {
    found.unshift(button("Switch over to it", `promote ${name}`, () => switchover(primary, member)));
    found.push(button("Reinitialize", `clone ${name}`, () => reinitialize(primary, member)));
  }
  return make("p", { class: "deeds" }, ...found);
}

export const forCluster = ({ paused }) => [
  paused ? button("Resume automatic failover", "pause", resume) : button("Pause automatic failover", "pause", pause),
  button("Change the configuration", "configuration", configure),
];

const ask = (action, fields) => send("POST", "/ui/action", { action, ...fields });
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// The agent refuses if the member's role or the term is no longer the one that the dialog describes.
const subject = ({ name, situation }) => ({ member: name, confirmed: situation });

const preview = (operation, member) => async () => (await ask("preview", { operation, ...subject(member) })).warnings;

async function beginAndFollow(dialog, operation, member, options) {
  const begun = await ask(operation, { ...subject(member), ...options });
  for (;;) {
    try {
      const { step } = await ask("follow", { begun });
      if (!step) return;
      dialog.proceed(step);
    } catch (error) {
      if (error.status !== 0) throw error;
      dialog.proceed("The agent of this page is not responding, so the progress is unknown.");
    }
    await sleep(dialog.isOpen ? POLL_MS : POLL_CLOSED_MS);
  }
}

// The page itself waits, so nothing follows if the operator cancels or leaves.
async function waitForCache(dialog, member) {
  const ticket = crypto.getRandomValues(new Uint32Array(2)).join("-");
  const began = performance.now();
  let isSkipped = false;
  const skip = { label: "Do not wait", choose: () => (isSkipped = true) };
  dialog.prepare(`Asking whether the cache of ${member.name} is warm…`, skip);
  while (!isSkipped) {
    const { is_done: isDone, text, wait } = await ask("warm", { ...subject(member), ticket });
    if (isDone || performance.now() - began >= 1000 * wait) return;
    await sleep(POLL_MS);
    dialog.prepare(`Waiting up to ${wait} s for a warm cache, while writes continue. ${text}`, skip);
  }
}

const switchover = (from, member, to = member.name) => ({
  title: `Make ${to} the primary?`,
  explanation: [
    `${from} runs a checkpoint and shuts down. ${to} receives all WAL and is promoted. ${from} restarts as a standby.`,
    "Open sessions are disconnected. The entry point holds new connections until the new primary accepts writes.",
  ],
  label: "Switch over",
  preview: preview("switchover", member),
  overrides: SWITCHOVER_OVERRIDES,
  async run(dialog, options) {
    await waitForCache(dialog, member);
    dialog.proceed(`Asking ${from} to hand over…`);
    await beginAndFollow(dialog, "switchover", member, options);
  },
});

const restart = (member, { name, primary } = member) => ({
  title: `Restart PostgreSQL on ${name}?`,
  explanation: primary
    ? [
        `${name} runs a checkpoint first. Open sessions are disconnected, and the entry point holds new connections until the restart is complete.`,
        "If the restart takes more than about 5 s, a standby may take over.",
      ]
    : [`Open sessions on ${name} are disconnected. Commits that wait for ${name} are delayed until it streams again or another standby confirms them.`],
  label: "Restart",
  preview: preview("restart", member),
  overrides: RESTART_OVERRIDES,
  run(dialog, options) {
    dialog.proceed(options.no_trial ? `Asking ${name} to restart…` : `Checking that ${name} would come back, and then restarting it…`);
    return beginAndFollow(dialog, "restart", member, options);
  },
});

const reinitialize = (primary, member, name = member.name) => ({
  title: `Reinitialize ${name}?`,
  explanation: [
    `${name} is recloned from ${primary}. By default, it keeps running on its old data until the base backup is complete.`,
    "The old data directory is then renamed, not deleted.",
  ],
  label: "Reinitialize",
  preview: preview("reinitialize", member),
  run(dialog) {
    dialog.proceed(`Asking ${name} to begin…`);
    return beginAndFollow(dialog, "reinitialize", member);
  },
});

const storePause = (value) => async (dialog) => {
  dialog.proceed("Storing the change…");
  await send("PATCH", "/config", { pause: value });
};

const pause = () => ({
  title: "Pause automatic failover?",
  explanation: [
    "There is no automatic failover until you resume it. Replication continues, and a server that crashes is restarted in place.",
    "A server that you shut down stays down. Stopping an agent's service still stops its PostgreSQL, and a primary switches over first.",
  ],
  label: "Pause",
  run: storePause(true),
});

const resume = () => ({
  title: "Resume automatic failover?",
  explanation: ["A standby will take over if the primary fails. Servers that you have shut down are started."],
  label: "Resume",
  run: storePause(null),
});

function configure() {
  const text = make("textarea", { rows: 16, spellcheck: "false", disabled: "", "aria-label": "Configuration as JSON" });
  const changes = make("ul", { class: "changes", "aria-live": "polite" });
  let before = null;
  let patch = {};
  const showChanges = () => {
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
  text.addEventListener("input", showChanges);
  const reveal = button("Show hidden values", "reveal", () => ({
    title: "Show the hidden values?",
    explanation: ["Values that may be secrets are shown only to those who may change the configuration. A list cannot be stored while it has a hidden value, so edit it afterwards."],
    label: "Show",
    async run(dialog) {
      const config = await send("GET", "/config");
      if (hasHidden(config)) throw new Failure(401, "");
      if (dialog.isOpen) load(config);
    },
  }));
  reveal.hidden = true;
  function load(config) {
    before = config;
    text.value = JSON.stringify(patched(before, patch), null, 2);
    text.disabled = false;
    reveal.hidden = !hasHidden(config);
    showChanges();
  }
  send("GET", "/config").then(load, ({ message }) => changes.replaceChildren(make("li", { class: "refusal" }, message)));
  return {
    title: "Change the configuration of all members",
    explanation: ["The new values are validated before they are stored. Parameters that need a restart take effect at the next restart."],
    field: make("div", {}, text, reveal, changes),
    label: "Change",
    async run(dialog) {
      dialog.proceed("Storing the change, and checking that each member applies it…");
      return (await ask("configure", { shown: before, patch })).warnings;
    },
  };
}

const hasHidden = (value) => JSON.stringify(value).includes(HIDDEN);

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
    else if (!hasHidden(value)) after[key] = value;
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
