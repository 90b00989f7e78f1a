// Says whether the page is live. Data that may be old is grey, and is not in the tab's title.

import { icon, make, show } from "./dom.js";
import { restoreFocus } from "./focus.js";
import { clock } from "./format.js";
import { showInTab } from "./tab.js";
import { LOOKS, headlineOf } from "./verdict.js";

const byId = (id) => document.getElementById(id);

// The member whose page has sent the browser here. It is forgotten once that member is back.
let left = { name: location.hash.slice(1), wasSilent: false };
if (!byId(left.name)) history.replaceState(null, "", location.pathname);

const others = (cluster) => (cluster?.members ?? []).filter((member) => member.ui && member.name !== cluster.name);

// The pages to which this one may move. A move would discard an open dialog and its input.
export const destinations = (cluster) =>
  document.querySelector("dialog[open]") ? [] : others(cluster).map(({ ui }) => `${ui}#${encodeURIComponent(cluster.name)}`);

export function showLive(cluster) {
  showInTab(LOOKS[cluster.health.level], `${headlineOf(cluster).replaceAll("`", "")} · ${cluster.scope}`);
  show("link", `Live from ${cluster.name}${whyHere(cluster)}`, (text) => [make("span", { class: "pulse" }), make("span", {}, text)]);
  if (!document.body.classList.contains("stale")) return;
  document.body.classList.remove("stale");
  byId("lost").hidden = true;
  for (const notice of document.querySelectorAll("dialog .lost")) notice.remove();
  restoreFocus();
}

function whyHere(cluster) {
  const member = others(cluster).find(({ name }) => encodeURIComponent(name) === left?.name);
  if (member?.silent) left.wasSilent = true;
  else if (left?.wasSilent) left = null;
  return member?.silent ? `, because ${member.name} did not respond` : "";
}

// For a page that has not listened for a while, as in a hidden tab or on a locked phone.
export function showPaused(cluster, receivedAt) {
  if (cluster) showStale(cluster, receivedAt, `Not live. ${shownState(receivedAt)} Connecting to ${cluster.name}…`, []);
}

export function showLost(cluster, receivedAt, why) {
  const name = cluster?.name ?? "the agent";
  const cause = why ? `${name} cannot serve this page: ${why}.` : `Lost connection to ${name}.`;
  const text = [cause, cluster && shownState(receivedAt), !why && "Looking for another agent…"].filter(Boolean).join(" ");
  showStale(cluster, receivedAt, text, others(cluster));
  const dialog = [...document.querySelectorAll("dialog[open]")].at(-1);
  if (!dialog || dialog.querySelector(".lost")) return;
  const advice = `${cause} This page stays here until you close the dialog, so that your input is kept. You can copy it to another member's page.`;
  const notice = make("p", { class: "notice lost", role: "status" }, make("span", {}, advice), ...links(others(cluster), "_blank"));
  dialog.prepend(notice);
  notice.scrollIntoView({ block: "nearest" });
}

const shownState = (receivedAt) => `This page shows the state at ${clock(receivedAt / 1000)}.`;

const links = (members, target) => members.map(({ name, ui }) => make("a", { href: ui, target }, `Open on ${name}`));

function showStale(cluster, receivedAt, text, members) {
  showInTab("unknown", cluster ? `Not live since ${clock(receivedAt / 1000)} · ${cluster.scope}` : "Not live");
  document.body.classList.add("stale");
  show("link", "Not live", (label) => [icon("unknown"), label]);
  show("lost", text, () => [make("span", {}, text), ...links(members, null)]);
  byId("lost").hidden = false;
}
