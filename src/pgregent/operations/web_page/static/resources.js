// Each member's version, disks, connections and slots, and the DCS's servers.

import { icon, make, show } from "./dom.js";
import { clock } from "./format.js";
import { isUp } from "./members.js";

const COLUMNS = { version: "PostgreSQL", disks: "Disk space", connections: "Connections", slots: "Slots that hold WAL" };

// `report` is the last report of doctor, or null. `cluster` is live, and overrules the report.
export function showResources(cluster, report) {
  const measured = report?.resources;
  const rows = cluster.members.map((member) => {
    const { name } = member;
    const found = measured?.members.find((one) => one.name === name);
    if (!found || member.silent) return { name };
    // What PostgreSQL reported before it stopped, or before a failover, is no longer true.
    return isUp(member) && measured.term >= cluster.term ? found : { name, disks: found.disks };
  });
  const dcs = [...(cluster.dcs.ok ? [] : [[`${cluster.name} cannot use the DCS now`, "", "bad", null]]), ...(measured?.dcs ?? [])];
  show("resources-time", measured ? `measured at ${clock(report.at)}` : "no current measurement", (text) => [text]);
  show("resources", rows, table);
  show("dcs", dcs, (list) => [make("b", {}, "DCS"), make("div", {}, ...lines(list))]);
}

const table = (rows) => [
  make("thead", {}, make("tr", {}, ...["Member", ...Object.values(COLUMNS)].map((title) => make("th", { scope: "col" }, title)))),
  make("tbody", {}, ...rows.map((row) =>
    make("tr", { "data-member": row.name },
      make("th", { scope: "row" }, row.name),
      ...Object.entries(COLUMNS).map(([key, title]) => make("td", { class: key, "data-title": title }, ...lines(row[key])))))),
];

const lines = (list) => (list?.length ? list.map(line) : [make("p", { class: "missing" }, "unknown")]);

function line([text, detail, level, used]) {
  const bar = make("span", { class: "bar" });
  bar.style.width = `${100 * used}%`;
  return make("div", { class: `measure ${level}` },
    make("p", {}, level ? icon(level) : null, text),
    used === null ? null : make("p", { class: "track" }, bar),
    detail ? make("p", { class: "facts" }, detail) : null);
}
