// Asks the operator to confirm each action, and to log in if the agent requires it. Then shows the
// action's progress. A button is named Cancel only while closing the dialog prevents the action.

import { make } from "./dom.js";
import { prose } from "./prose.js";

// After these refusals, the dialog describes a situation that is over.
const OUTDATED = ["state_changed", "config_changed"];

// Kept only in this page's memory: a browser that stored the login would send it for other sites'
// pages.
let login = null;
let opened = 0;

// An answer other than a success. `status` is 0 if there is none.
export class Failure extends Error {
  constructor(status, text) {
    const { error, code } = parse(text);
    super(error ?? text);
    this.status = status;
    this.code = code;
  }
}

class Cancelled extends Error {}

export function button(text, key, action) {
  const made = make("button", { type: "button", "data-key": key }, text);
  made.addEventListener("click", () => new ActionDialog(action()).open());
  return made;
}

// Returns the answer's JSON. Throws a Failure.
export async function send(method, path, body) {
  const headers = login ? { Authorization: login } : {};
  if (body) headers["Content-Type"] = "application/json";
  let answer;
  let text;
  try {
    answer = await fetch(path, { method, headers, body: body && JSON.stringify(body), credentials: "omit", cache: "no-store" });
    text = await answer.text();
  } catch {
    throw new Failure(0, "The agent is not responding. Check the state of the cluster before you try again.");
  }
  if (!answer.ok) throw new Failure(answer.status, text);
  return parse(text);
}

// An action has a `title`, the sentences of its `explanation`, the `label` of its button, and:
// - `run(dialog, options)`, which does the work, and may return warnings about its result;
// - optionally a `field` for the operator's input;
// - optionally `preview()`, which returns the warnings to read before confirming;
// - optionally `overrides`: for a refusal's code, the `label` and the `options` of a button.
class ActionDialog {
  #action;
  #isPreviewed;
  #options = {};
  #isWorking = false;
  #canCancel = true;
  #user = make("input", { autocomplete: "username", required: "" });
  #password = make("input", { type: "password", autocomplete: "current-password", required: "" });
  #loginFields = make(
    "fieldset",
    { hidden: "", disabled: "" },
    make("legend", {}, "Log in"),
    make("label", {}, "User", this.#user),
    make("label", {}, "Password", this.#password),
    make("p", { class: "facts" }, "Use the user and password from restapi.authentication in the agent's configuration."),
  );
  #warnings = make("div", { class: "warnings", "aria-live": "polite" });
  #progress = make("p", { role: "status", class: "progress" });
  #goesOn = make("p", { class: "facts", hidden: "" }, "This cannot be cancelled any more. The work goes on if you close this dialog.");
  #refusal = make("p", { role: "alert", class: "refusal" });
  #cancel = make("button", { type: "button" }, "Cancel");
  #other = make("button", { type: "button", hidden: "" });
  // It is not in the place of Cancel, so that a click that comes too late does not seem to cancel.
  #close = make("button", { type: "button", hidden: "" }, "Close");
  #go;
  #dialog;

  constructor(action) {
    const id = `dialog-title-${++opened}`;
    this.#action = action;
    this.#isPreviewed = !action.preview;
    this.#go = make("button", { class: "go" }, action.label);
    const form = make(
      "form",
      {},
      make("h2", { id }, action.title),
      ...action.explanation.map((text) => make("p", {}, text)),
      action.field,
      this.#warnings,
      this.#loginFields,
      this.#progress,
      this.#goesOn,
      this.#refusal,
      make("p", { class: "choice" }, this.#cancel, this.#other, this.#close, this.#go),
    );
    this.#dialog = make("dialog", { "aria-labelledby": id, class: "action" }, form);
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      this.#confirm();
    });
    for (const one of [this.#cancel, this.#close]) one.addEventListener("click", () => this.#dialog.close());
    this.#dialog.addEventListener("close", () => this.isOpen || this.#dialog.remove());
  }

  get isOpen() {
    return this.#dialog.open;
  }

  open() {
    this.#show();
    if (!this.#isPreviewed) this.#work(() => this.#preview());
  }

  // Shows a step that changes nothing. `skip` is the label and the function of a button. Throws if the
  // operator has cancelled.
  prepare(text, skip) {
    if (!this.isOpen) throw new Cancelled();
    this.#progress.textContent = text;
    this.#offer(skip);
  }

  // Shows a step that cannot be taken back. Call it before the request that changes something. Throws
  // if the operator has cancelled.
  proceed(text) {
    if (this.#canCancel) {
      this.prepare(text);
      this.#canCancel = false;
      this.#goesOn.hidden = this.#close.hidden = false;
      this.#cancel.hidden = this.#go.hidden = true;
      this.#close.focus();
    }
    this.#progress.replaceChildren(...prose(text));
  }

  #show() {
    if (this.isOpen) return;
    document.body.append(this.#dialog);
    this.#dialog.showModal();
  }

  #offer(choice) {
    this.#other.hidden = !choice;
    this.#other.textContent = choice?.label ?? "";
    this.#other.onclick = choice?.choose ?? null;
  }

  #warn(warnings) {
    this.#warnings.replaceChildren(...warnings.map((text) => make("p", {}, ...prose(text))));
  }

  // Returns whether there is something to read.
  async #preview() {
    this.prepare("Checking what this would change…");
    const warnings = await this.#action.preview();
    this.#warn(warnings);
    this.#isPreviewed = true;
    return warnings.length > 0;
  }

  // An override counts only for the attempts that its own button begins.
  #confirm(options = {}) {
    if (!this.#loginFields.disabled) login = basic(this.#user.value, this.#password.value);
    this.#options = options;
    this.#work(async () => {
      if (!this.#isPreviewed && (await this.#preview())) return;
      const warnings = (await this.#action.run(this, options)) ?? [];
      if (!warnings.length) return this.#dialog.close();
      this.#warn(["Done, with warnings:", ...warnings]);
      this.#go.remove();
      this.#show();
    });
  }

  async #work(steps) {
    if (this.#isWorking) return;
    this.#isWorking = this.#go.disabled = this.#canCancel = true;
    this.#loginFields.hidden = this.#loginFields.disabled = this.#close.hidden = true;
    this.#cancel.hidden = false;
    this.#refusal.textContent = "";
    this.#offer(null);
    let failure = null;
    try {
      await steps();
    } catch (error) {
      failure = error;
    }
    this.#isWorking = this.#go.disabled = this.#go.hidden = false;
    this.#progress.textContent = "";
    this.#goesOn.hidden = true;
    this.#offer(null);
    const isCancelled = this.#canCancel && !this.isOpen;
    if (failure && !isCancelled) this.#fail(failure);
  }

  // The operator has to learn of a failure even after closing the dialog.
  #fail({ status, code, message }) {
    this.#show();
    if (status === 401) {
      this.#refusal.textContent = login ? "Wrong user or password." : "";
      login = null;
      this.#loginFields.hidden = this.#loginFields.disabled = this.#cancel.hidden = false;
      this.#close.hidden = true;
      this.#user.focus();
      return;
    }
    this.#refusal.replaceChildren(...prose(message));
    if (OUTDATED.includes(code)) this.#go.remove();
    const override = this.#action.overrides?.[code];
    const choose = () => this.#confirm({ ...this.#options, ...override.options });
    this.#offer(override && { label: override.label, choose });
    this.#refusal.scrollIntoView({ block: "nearest" });
  }
}

const basic = (user, password) =>
  `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;

function parse(text) {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}
