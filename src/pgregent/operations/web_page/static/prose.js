// Turns a text of the agent into nodes: `code` for backticks, and a link for each reference to the
// manual. `manual/references.py` does the same for terminals.

import { make } from "./dom.js";

const REFERENCE = /(?<![\w/.-])docs\/([a-z-]+)\.md(?:#([\w-]+))?/;

const words = (name) => name.replaceAll("-", " ");

// The link opens a new tab, so that the page stays live, and an open dialog stays open.
function link(page, anchor) {
  const href = `/manual/${page}${anchor ? `#${anchor}` : ""}`;
  const title = words(anchor ? `${page}: ${anchor}` : page);
  return make("a", { href, target: "_blank" }, title[0].toUpperCase() + title.slice(1));
}

function withLinks(text) {
  const found = REFERENCE.exec(text);
  if (!found) return [text];
  const rest = text.slice(found.index + found[0].length);
  return [text.slice(0, found.index), link(found[1], found[2]), ...withLinks(rest)];
}

// Returns a list of nodes and strings, as in make("p", {}, ...prose(text)).
export const prose = (text) =>
  (text ?? "").split("`").flatMap((part, i) => (i % 2 ? [make("code", {}, part)] : withLinks(part)));
