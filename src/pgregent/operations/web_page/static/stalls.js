// The stalls that the agents have recorded: how many of which length, and the longest ones.

import { make, show } from "./dom.js";
import { moment, sentence } from "./format.js";
import { prose } from "./prose.js";

const LISTED = 5;
const KINDS = { frozen: "was frozen", isolated: "was cut off" };

// `stalls` is that part of doctor's report, or null.
export function showStalls(stalls) {
  document.getElementById("stalls").parentElement.hidden = !stalls;
  if (stalls) show("stalls", stalls, () => [histogram(stalls), longest(stalls)]);
}

function histogram({ buckets, counts, timeout }) {
  const most = Math.max(1, ...Object.values(counts).flat());
  const titles = [...buckets.map((bound) => `≤${bound}`), `>${buckets.at(-1)}`];
  const cell = (count, index) => {
    const bar = make("span", { class: "column" });
    // The scale is logarithmic, so that one long stall shows beside thousands of short ones.
    bar.style.height = `${(2.2 * Math.log1p(count)) / Math.log1p(most)}rem`;
    const isOver = (buckets[index - 1] ?? 0) >= timeout;
    return make("td", { class: isOver ? "over" : null }, count ? String(count) : "", bar);
  };
  return make("figure", {},
    make("figcaption", {}, make("b", {}, "Stalls by length in seconds"), make("span", { class: "facts" }, `Shaded: over the timeout of ${timeout} s`)),
    make("table", {},
      make("tbody", {}, ...Object.entries(counts).map(([member, own]) =>
        make("tr", { "data-stalls-of": member }, make("th", { scope: "row" }, member), ...own.map(cell)))),
      make("tfoot", {}, make("tr", {}, make("td"), ...titles.map((title) => make("th", { scope: "col" }, title))))));
}

const longest = (stalls) =>
  make("div", { class: "card" },
    make("b", {}, "The longest stalls"),
    make("ol", {}, ...stalls.longest.slice(0, LISTED).map(({ member, kind, seconds, at }) =>
      make("li", {}, `${member} ${KINDS[kind] ?? "was silent"} for ${seconds.toFixed(1)} s`, make("time", { class: "facts" }, moment(at))))),
    make("p", { class: "facts" }, ...prose(sentence(stalls.text, []))));
