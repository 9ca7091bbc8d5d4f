// The login form. The token stays in an HttpOnly cookie, which no script reads.
import * as api from "./api.js";
import { fill, h } from "./dom.js";
import { notice } from "./widgets.js";

export function loginForm(message, onLogin) {
  const user = h("input", { name: "username", autocomplete: "username", autocapitalize: "off", required: true });
  const password = h("input", { name: "password", type: "password", autocomplete: "current-password", required: true });
  const submit = h("button", { class: "primary" }, "Log in");
  const outcome = h("div", {}, message && notice(message));

  async function onsubmit(event) {
    event.preventDefault();
    submit.disabled = true;
    try {
      await api.logIn(user.value, password.value);
      onLogin();
    } catch (error) {
      fill(outcome, h("p", { class: "notice bad", role: "alert" }, error.message));
      password.select();
    }
    submit.disabled = false;
  }

  return h(
    "main",
    { class: "login" },
    h(
      "form",
      { class: "card", onsubmit },
      h("h1", { class: "brand" }, h("img", { src: "console/icon.svg", alt: "" }), "Ancho"),
      outcome,
      h("label", {}, "User", user),
      h("label", {}, "Password or API key", password),
      submit,
    ),
  );
}
