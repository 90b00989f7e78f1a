// Creates elements. Text is always inserted as text, so names and reasons cannot become markup.

import { restoreFocus } from "./focus.js";

const SVG = "http://www.w3.org/2000/svg";

function populate(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) element.setAttribute(name, value);
  }
  element.append(...children.filter((child) => child !== null && child !== undefined));
  return element;
}

export const make = (tag, attributes = {}, ...children) =>
  populate(document.createElement(tag), attributes, children);

export const draw = (tag, attributes = {}, ...children) =>
  populate(document.createElementNS(SVG, tag), attributes, children);

const SHAPES = {
  crown: "M3 8l5 3.800 4-7 4 7 5-3.800-2 9.500H5zM5 19h14v2H5z",
  ok: "M12 2a10 10 0 100 20 10 10 0 000-20zm-1.400 14.400l-4.200-4.200 1.600-1.600 2.600 2.600 5.600-5.600 1.600 1.600z",
  planned: "M12 2a10 10 0 100 20 10 10 0 000-20zm-1 4.500h2v5.100l3.600 2.100-1 1.700-4.600-2.700z",
  unknown: "M12 2a10 10 0 100 20 10 10 0 000-20zM8.200 9.800a3.800 3.800 0 117.600 0c0 2.600-2.800 2.600-2.800 4.700h-2c0-3.100 2.800-3.100 2.800-4.700a1.800 1.800 0 10-3.600 0zM11 16h2v2h-2z",
  warn: "M12 2.500L1.500 21h21zM11 9.500h2v6h-2zm0 7.500h2v2h-2z",
  bad: "M7.900 2h8.200L22 7.900v8.200L16.100 22H7.900L2 16.100V7.900zM11 6.500h2v7h-2zm0 8.500h2v2.200h-2z",
};

export const icon = (name) =>
  draw("svg", { viewBox: "0 0 24 24", class: `icon ${name}`, "aria-hidden": "true" },
    draw("path", { d: SHAPES[name], "fill-rule": "evenodd" }));

const drawn = new Map();

// Replaces the contents of the element `id` if `data` has changed. An element with a data-key keeps
// the keyboard focus.
export function show(id, data, contents) {
  const text = JSON.stringify(data);
  if (drawn.get(id) === text) return;
  drawn.set(id, text);
  const place = document.getElementById(id);
  const hasFocus = place.contains(document.activeElement);
  place.replaceChildren(...contents(data));
  if (hasFocus) restoreFocus();
}
