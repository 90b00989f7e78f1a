// The title and the icon of the browser's tab.

import { icon } from "./dom.js";

const COLOURS = { ok: "#1a9960", planned: "#5468e0", unknown: "#7a8496", warn: "#d98e04", bad: "#dc2f3a" };

let shownLook = null;

// The icon is built here, because it has to change while the agent does not respond.
export function showInTab(look, title) {
  if (document.title !== title) document.title = title;
  if (look === shownLook) return;
  shownLook = look;
  const picture = icon(look);
  picture.setAttribute("fill", COLOURS[look]);
  const source = new XMLSerializer().serializeToString(picture);
  document.querySelector("link[rel=icon]").href = `data:image/svg+xml,${encodeURIComponent(source)}`;
}
