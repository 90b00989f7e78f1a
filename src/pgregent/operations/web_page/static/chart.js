// Lines over time. The legend shows the newest values, or those under the pointer.

import { draw, make } from "./dom.js";
import { clock } from "./format.js";

const HEIGHT = 190;
const LEFT = 64;
const BOTTOM = 22;
const TOP = 8;
const WINDOWS = [300, 900, 3600];
const GAP = 20;

export class Chart {
  // `least`: the lowest top of the y axis, so that small values do not look big.
  constructor(place, { title, format, least }) {
    Object.assign(this, { title, format, least, width: 0, readings: [], lines: [], marks: [], at: null });
    this.legend = make("p", { class: "legend" });
    this.svg = draw("svg", { class: "chart", height: HEIGHT, role: "img", tabindex: 0 });
    place.append(make("figcaption", {}, make("span", {}, title), this.legend), this.svg);
    this.svg.addEventListener("pointermove", (event) => this.point(event.offsetX));
    this.svg.addEventListener("pointerleave", () => this.moveCursor(null));
    this.svg.addEventListener("blur", () => this.moveCursor(null));
    this.svg.addEventListener("keydown", (event) => this.step(event));
    new ResizeObserver(([{ contentRect }]) => {
      this.width = Math.floor(contentRect.width);
      this.paint();
    }).observe(place);
  }

  // `lines`: [{name, value(reading)}]. `marks`: the times of failovers.
  update(readings, lines, marks) {
    Object.assign(this, { readings, lines, marks });
    this.paint();
  }

  moveCursor(at) {
    this.at = at;
    this.paint();
  }

  point(x) {
    const at = this.from + ((x - LEFT) / (this.width - LEFT)) * (this.to - this.from);
    const distance = (reading) => Math.abs(reading[0] - at);
    const nearest = this.readings.reduce((a, b) => (distance(b) < distance(a) ? b : a), [0]);
    this.moveCursor(nearest[0] || null);
  }

  step(event) {
    const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!by) return;
    event.preventDefault();
    const now = this.readings.findLastIndex((reading) => this.at === null || reading[0] <= this.at);
    this.moveCursor(this.readings[Math.min(this.readings.length - 1, Math.max(0, now + by))]?.[0] ?? null);
  }

  paint() {
    if (!this.width || !this.readings.length) return;
    this.to = this.readings.at(-1)[0];
    const span = this.to - this.readings[0][0];
    this.from = this.to - (WINDOWS.find((window) => span <= window) ?? WINDOWS.at(-1));
    const seen = this.readings.filter((reading) => reading[0] >= this.from);
    const values = seen.flatMap((reading) => this.lines.map((line) => line.value(reading) ?? 0));
    this.top = round(Math.max(this.least, ...values));
    this.svg.setAttribute("width", this.width);
    this.svg.replaceChildren(...this.grid(), ...this.failoverMarks(), ...this.lines.flatMap((line, n) => this.line(line, n, seen)), ...this.cursor());
    this.updateLegend();
  }

  x = (at) => LEFT + ((at - this.from) / (this.to - this.from)) * (this.width - LEFT - 2);
  y = (value) => TOP + (1 - value / this.top) * (HEIGHT - TOP - BOTTOM);

  grid() {
    const minutes = (this.to - this.from) / 60;
    const across = [0, 0.5, 1].map((part) => [
      draw("line", { class: "grid", x1: LEFT, x2: this.width, y1: this.y(this.top * part), y2: this.y(this.top * part) }),
      draw("text", { x: LEFT - 8, y: this.y(this.top * part) + 4, "text-anchor": "end" }, this.format(this.top * part)),
    ]);
    const times = [[0, "start", `${minutes} min ago`], [0.5, "middle", `${minutes / 2} min ago`], [1, "end", "now"]];
    const along = times.map(([part, anchor, text]) =>
      draw("text", { x: this.x(this.from + part * (this.to - this.from)), y: HEIGHT - 4, "text-anchor": anchor }, text));
    return [...across.flat(), ...along];
  }

  failoverMarks() {
    const seen = this.marks.filter((at) => at > this.from && at < this.to);
    return seen.map((at) => draw("line", { class: "outage-mark", x1: this.x(at), x2: this.x(at), y1: TOP, y2: HEIGHT - BOTTOM },
      draw("title", {}, `failover at ${clock(at)}`)));
  }

  line({ value }, number, seen) {
    const runs = [];
    let before = null;
    for (const reading of seen) {
      const found = value(reading);
      if (found !== null && found !== undefined) {
        if (before === null || reading[0] - before > GAP) runs.push([]);
        runs.at(-1).push(`${this.x(reading[0]).toFixed(1)} ${this.y(found).toFixed(1)}`);
      }
      before = found === null || found === undefined ? null : reading[0];
    }
    const lines = runs.map((run) => `M${run.join("L")}`).join("");
    const floor = this.y(0);
    const area = runs.map((run) => `M${run[0].split(" ")[0]} ${floor}L${run.join("L")}L${run.at(-1).split(" ")[0]} ${floor}z`).join("");
    return [
      this.lines.length === 1 ? draw("path", { class: "area", d: area }) : null,
      draw("path", { class: `line line-${number % 6}`, d: lines }),
    ].filter(Boolean);
  }

  cursor() {
    if (this.at === null || this.at < this.from) return [];
    return [draw("line", { class: "cursor", x1: this.x(this.at), x2: this.x(this.at), y1: TOP, y2: HEIGHT - BOTTOM })];
  }

  updateLegend() {
    const reading = this.readings.find((one) => one[0] === this.at) ?? this.readings.at(-1);
    const parts = this.lines.map((line, number) => {
      const found = line.value(reading);
      const text = found === null || found === undefined ? "unknown" : this.format(found);
      return make("span", { class: `key key-${number % 6}` }, line.name ? `${line.name} ` : "", make("b", {}, text));
    });
    const when = reading[0] === this.at ? [make("span", {}, clock(this.at))] : [];
    this.legend.replaceChildren(...when, ...parts);
    const label = `${this.title}: ${this.legend.textContent}. Arrow keys show earlier values.`;
    this.svg.setAttribute("aria-label", label);
  }
}

// Rounds bytes up to a number of kB, MB or GB that is easy to read, also when halved.
function round(value) {
  const unit = 1024 ** Math.floor(Math.log2(value) / 10);
  return unit * [1, 2, 5, 10, 20, 50, 100, 200, 500, 1024].find((factor) => factor * unit >= value);
}
