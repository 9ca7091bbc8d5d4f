// The parts that pages share.
import { fill, h } from "./dom.js";

const TONES = {
  good: ["finished", "up", "served", "ready", "leader"],
  busy: ["running", "active", "refreshing", "initializing", "copying"],
  warn: ["queued", "idle in transaction", "draining", "low"],
  bad: ["failed", "down", "unassigned", "error", "unreachable", "damaged", "full"],
};

export function badge(state) {
  const word = state.toLowerCase();
  const tone = Object.keys(TONES).find((name) => TONES[name].includes(word)) ?? "plain";
  return h("span", { class: `badge ${tone}` }, word);
}

/** A bar from 0 to 1; without a fraction, one that only shows activity. */
export const progress = (fraction, label) => h("progress", { value: fraction, "aria-label": label });

/** Calls `onSearch` when the typing pauses. */
export function searchField(label, onSearch, placeholder = label) {
  let timer;
  function oninput() {
    clearTimeout(timer);
    timer = setTimeout(onSearch, 200);
  }
  return h("input", { type: "search", placeholder, "aria-label": label, oninput });
}

export const empty = (text) => h("p", { class: "empty" }, text);

export const notice = (text, tone = "plain") => h("p", { class: `notice ${tone}`, role: "status" }, text);

export function failure(error) {
  if (error.code === "permission_denied") return notice(`You do not have access to this: ${error.message}`);
  const details = [error.code, error.sqlstate && `SQLSTATE ${error.sqlstate}`, error.retryable && "retryable"].filter(
    Boolean,
  );
  return h(
    "div",
    { class: "notice bad", role: "alert" },
    h("pre", {}, error.message),
    h("small", {}, details.join(" · ")),
  );
}

export function page(title, subtitle, ...content) {
  return h("div", { class: "page" }, h("h1", {}, title), h("p", { class: "subtitle" }, subtitle), content);
}

export function card(title, ...content) {
  return h("section", { class: "card", "aria-label": title }, h("h2", {}, title), content);
}

/** Labelled values side by side, from an object. */
export function facts(values) {
  const pairs = Object.entries(values).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
  return h("dl", { class: "facts" }, pairs);
}

/** A table. Each column is `[heading, row => content, class]`. */
export function table(columns, rows, emptyText) {
  if (rows.length === 0) return empty(emptyText);
  const head = h(
    "tr",
    {},
    columns.map(([heading, , kind]) => h("th", { scope: "col", class: kind }, heading)),
  );
  const body = rows.map((row) =>
    h(
      "tr",
      {},
      columns.map(([, cell, kind]) => h("td", { class: kind }, cell(row))),
    ),
  );
  return h("div", { class: "scroll" }, h("table", {}, h("thead", {}, head), h("tbody", {}, body)));
}

/** A button that runs `action` once at a time, and shows the text that it returns, or its error, in `outcome`. */
export function actionButton(label, key, outcome, action) {
  async function onclick({ currentTarget: button }) {
    if (button.ariaDisabled === "true") return;
    button.ariaDisabled = "true";
    fill(outcome, await action().then((text) => notice(text, "good"), failure));
    button.ariaDisabled = null;
  }
  return h("button", { type: "button", "data-key": key, onclick }, label);
}
