// Asks the operator to confirm each action, and to log in if the agent requires it.

import { make } from "./dom.js";

// Kept only in this page's memory: a browser that stored the login would send it for other sites'
// pages.
let login = null;
let opened = 0;

export function button(text, key, action) {
  const made = make("button", { type: "button", "data-key": key }, text);
  made.addEventListener("click", () => open(action()));
  return made;
}

export async function send(method, path, body) {
  const headers = login ? { Authorization: login } : {};
  if (body) headers["Content-Type"] = "application/json";
  try {
    const answer = await fetch(path, { method, headers, body: body && JSON.stringify(body), credentials: "omit", cache: "no-store" });
    return { code: answer.status, text: await answer.text() };
  } catch {
    return { code: 0, text: "The agent is not responding. Check which member is the primary, then try again." };
  }
}

// `explanation`: sentences about what will happen. `request()`: method, path and body. `field`: an
// element for the operator's input. `needsLogin(text)`: whether a successful answer is one for readers
// without credentials. `done(text)` gets the final answer.
function open({ title, explanation, label, request, field, needsLogin, done }) {
  const id = `dialog-title-${++opened}`;
  const user = make("input", { autocomplete: "username", required: "" });
  const password = make("input", { type: "password", autocomplete: "current-password", required: "" });
  const loginFields = make(
    "fieldset",
    { hidden: "", disabled: "" },
    make("legend", {}, "Log in"),
    make("label", {}, "User", user),
    make("label", {}, "Password", password),
    make("p", { class: "facts" }, "Use the user and password from restapi.authentication in the agent's configuration."),
  );
  const answer = make("p", { role: "alert", class: "refusal" });
  const cancel = make("button", { type: "button" }, "Cancel");
  const go = make("button", { class: "go" }, label);
  const heading = make("h2", { id }, title);
  const form = make("form", {}, heading, ...explanation.map((text) => make("p", {}, text)), field, loginFields, answer, make("p", { class: "choice" }, cancel, go));
  const dialog = make("dialog", { "aria-labelledby": id }, form);

  const showLogin = () => {
    answer.textContent = login ? "Wrong user or password." : "";
    login = null;
    loginFields.hidden = loginFields.disabled = false;
    user.focus();
  };
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (!loginFields.disabled) login = basic(user.value, password.value);
    go.disabled = true;
    answer.textContent = "";
    const { code, text } = await send(...request());
    go.disabled = false;
    const succeeded = code >= 200 && code < 300;
    if (code === 401 || (succeeded && needsLogin?.(text))) showLogin();
    else if (succeeded) {
      dialog.close();
      done?.(text);
    } else answer.textContent = reason(text);
  });
  cancel.addEventListener("click", () => dialog.close());
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

const basic = (user, password) =>
  `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;

function reason(text) {
  try {
    return JSON.parse(text).error ?? text;
  } catch {
    return text;
  }
}
