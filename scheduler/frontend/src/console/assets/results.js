// The rows of a result. Values are shown as they arrive: BIGINT and DECIMAL are strings, so no digit is lost.
import { fill, h } from "./dom.js";
import { shorten } from "./format.js";
import { empty } from "./widgets.js";

const NUMERIC = /^(U?(TINY|SMALL|BIG)?INT(EGER)?( UNSIGNED)?|DECIMAL\(.*\)|DOUBLE|FLOAT|REAL)$/;
/** Longer values are shown in full on request. */
const MAX_CHARACTERS = 120;

export function resultGrid(columns, rows) {
  const kinds = columns.map(({ type }) => NUMERIC.test(type) && "number");
  // Cut or wrapped, a plan would lose its structure.
  const most = columns.map(({ name }) => name).join() === "plan_type,plan" ? Infinity : MAX_CHARACTERS;
  const heading = ({ name, type }, index) =>
    h("th", { scope: "col", class: kinds[index] }, h("span", {}, name), h("small", {}, type));
  const line = (row, number) =>
    h(
      "tr",
      {},
      h("th", { scope: "row" }, number + 1),
      row.map((value, index) => h("td", { class: kinds[index] }, cell(value, most))),
    );
  const head = h("thead", {}, h("tr", {}, h("th", { scope: "col", "aria-label": "Row" }), columns.map(heading)));
  const grid = h("table", { class: "grid" }, head, h("tbody", {}, rows.map(line)));
  return h("div", { class: "scroll", tabindex: 0 }, grid, rows.length === 0 && empty("No rows."));
}

function cell(value, most) {
  if (value === null) return h("span", { class: "null" }, "NULL");
  const text = typeof value === "object" ? JSON.stringify(value) : Object.is(value, -0) ? "-0" : String(value);
  if (text.length <= most) return text;
  const expand = ({ currentTarget }) => fill(currentTarget.parentElement, h("div", { class: "long" }, text));
  return [shorten(text, most), h("button", { type: "button", class: "link", onclick: expand }, "Show all")];
}
