// Keeps the keyboard's place while parts of the page are replaced, also behind a dialog.

// The data-key of the element that last had the focus outside a dialog, and those around it.
let keys = [];

function remember({ target }) {
  if (target.closest("dialog")) return;
  keys = [];
  for (let at = target.closest("[data-key]"); at; at = at.parentElement.closest("[data-key]")) keys.push(at.dataset.key);
}

// If the focus is lost, gives it to that element's successor, or else to the card that it was on.
export function restoreFocus() {
  const focused = document.activeElement;
  if (focused !== document.body && !focused.closest("dialog:not([open])")) return;
  const found = keys.map((key) => document.querySelector(`main [data-key="${CSS.escape(key)}"]`));
  found.find(Boolean)?.focus({ preventScroll: true });
}

document.addEventListener("focusin", remember);
document.addEventListener("pointerdown", remember);
document.addEventListener("close", restoreFocus, { capture: true });
