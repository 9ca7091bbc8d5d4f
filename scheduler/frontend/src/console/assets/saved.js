// A user's named queries. They are in the browser's local storage, so they outlive a logout, and tabs share them.
import { fill, h } from "./dom.js";
import { shorten } from "./format.js";
import { mayHoldSecret } from "./history.js";
import { empty, notice } from "./widgets.js";

const MAX_NAME_CHARACTERS = 100;
const MAX_TOOLTIP_CHARACTERS = 1000;

/** `text()` gives what to save, and `open(sql)` gets a chosen query. It follows other tabs until `close()`. */
export function savedQueries(user, { text, open }) {
  const key = `ancho.saved.${user}`;
  const label = { "aria-label": "Name of the query", placeholder: "Name", autocomplete: "off" };
  const field = h("input", { ...label, required: true, maxlength: MAX_NAME_CHARACTERS, oninput: labelButton });
  const button = h("button", {});
  const outcome = h("div", {});
  const list = h("div", { class: "list" });

  function read() {
    try {
      const isValid = (query) => typeof query?.name === "string" && typeof query.sql === "string";
      return JSON.parse(localStorage.getItem(key) ?? "[]").filter(isValid);
    } catch {
      return [];
    }
  }

  /** Stores `sql` under a name, or deletes the name. What that overwrites can be brought back. */
  function put(name, sql, verb) {
    const queries = read();
    const old = queries.find((query) => query.name === name);
    const others = queries.filter((query) => query !== old);
    try {
      localStorage.setItem(key, JSON.stringify(sql === null ? others : [...others, { name, sql }]));
    } catch {
      return refuse("the browser's storage is full or turned off");
    }
    function onclick() {
      put(name, old.sql, "Restored");
      field.focus();
    }
    const undo = old && h("button", { type: "button", class: "link", onclick }, "Undo");
    fill(outcome, notice([`${verb} ${name}.`, undo]));
    show();
  }

  const refuse = (reason) => fill(outcome, notice(`Not saved: ${reason}.`, "warn"));

  function onsubmit(event) {
    event.preventDefault();
    const [name, sql] = [field.value.trim(), text()];
    if (!name) refuse("the name is empty");
    else if (!sql.trim()) refuse("the editor is empty");
    else if (mayHoldSecret(sql)) refuse("the text may hold a secret, such as a password or token");
    else put(name, sql, "Saved");
  }

  function entry({ name, sql }) {
    function choose() {
      field.value = name;
      labelButton();
      fill(outcome);
      open(sql);
    }
    function remove() {
      put(name, null, "Deleted");
      (outcome.querySelector("button") ?? field).focus();
    }
    const title = shorten(sql, MAX_TOOLTIP_CHARACTERS);
    return h(
      "div",
      { class: "entry" },
      h("button", { type: "button", class: "item", "data-key": name, title, onclick: choose }, name),
      h("button", { type: "button", class: "link", "aria-label": `Delete ${name}`, onclick: remove }, "Delete"),
    );
  }

  function labelButton() {
    fill(button, read().some(({ name }) => name === field.value.trim()) ? "Replace" : "Save");
  }

  function show() {
    const queries = read().sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    fill(list, queries.length > 0 ? queries.map(entry) : empty("Saved queries stay in this browser."));
    labelButton();
  }

  show();
  addEventListener("storage", show);
  const element = h(
    "section",
    { class: "saved", "aria-label": "Saved queries" },
    h("h2", {}, "Saved queries"),
    h("form", { onsubmit }, field, button),
    outcome,
    list,
  );
  return { element, close: () => removeEventListener("storage", show) };
}
