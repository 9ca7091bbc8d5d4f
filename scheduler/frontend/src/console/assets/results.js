// The fetched rows of a result, which can be sorted, filtered and profiled.
// Values are shown as they arrive: BIGINT and DECIMAL are strings, so no digit is lost.
import { fill, h } from "./dom.js";
import { count, plural, shorten } from "./format.js";
import { profile } from "./profile.js";
import { compare, isExact, isFloat, keyOf, textOf } from "./values.js";
import { empty, searchField, table } from "./widgets.js";

/** Longer values are shown in full on request. */
const MAX_CHARACTERS = 120;
const MAX_PROFILE_CHARACTERS = 40;
/** What a click on a heading makes of its `aria-sort`. */
const NEXT_ORDER = { none: "ascending", ascending: "descending", descending: "none" };

/** The elements that show a result. They keep their order and filter when they are shown again. */
export function resultView({ columns, rows, truncated }) {
  const kinds = columns.map(({ type }) => (isExact(type) || isFloat(type)) && "number");
  // Cut or wrapped, a plan would lose its structure.
  const most = columns.map(({ name }) => name).join() === "plan_type,plan" ? Infinity : MAX_CHARACTERS;
  const lines = rows.map((row, number) => {
    const cells = row.map((value, index) => h("td", { class: kinds[index] }, cell(value, most)));
    return { row, element: h("tr", {}, h("th", { scope: "row" }, number + 1), cells) };
  });
  const headings = columns.map(({ name, type }, index) => {
    const attributes = { type: "button", title: "Sort", onclick: () => sortBy(index) };
    const button = h("button", attributes, h("span", {}, name), h("small", {}, type));
    return h("th", { scope: "col", class: kinds[index] }, button);
  });
  const body = h("tbody", {});
  const head = h("thead", {}, h("tr", {}, h("th", { scope: "col", "aria-label": "Row" }), headings));
  const nothing = empty(rows.length === 0 ? "No rows." : "No row matches the filter.");
  const grid = h("table", { class: "grid" }, head, body);
  const profiles = h("div", { class: "profiles", hidden: true });

  const search = searchField("Filter rows", show);
  const choices = ["All columns", ...columns.map(({ name }) => name)].map((name) => h("option", {}, name));
  const searched = h("select", { "aria-label": "Column to filter", onchange: show }, choices);
  const toggle = h("button", { type: "button", "aria-pressed": "false", onclick: toggleProfiles }, "Profile columns");
  const scope = h("small", { role: "status" });
  let ordered = lines;

  function sortBy(index) {
    const order = NEXT_ORDER[headings[index].getAttribute("aria-sort") ?? "none"];
    for (const heading of headings) heading.removeAttribute("aria-sort");
    if (order !== "none") headings[index].setAttribute("aria-sort", order);
    ordered = order === "none" ? lines : sorted(lines, index, columns[index].type, order === "ascending" ? 1 : -1);
    show();
  }

  function toggleProfiles() {
    [grid.hidden, profiles.hidden] = [profiles.hidden, grid.hidden];
    toggle.setAttribute("aria-pressed", grid.hidden);
    show();
  }

  function show() {
    const [sought, index] = [search.value.toLowerCase(), searched.selectedIndex - 1];
    const matches = (value) => textOf(value).toLowerCase().includes(sought);
    const shown = sought ? ordered.filter(({ row }) => (index < 0 ? row.some(matches) : matches(row[index]))) : ordered;
    if (grid.hidden) fill(profiles, profileTable(columns, shown));
    else fill(body, shown.map(({ element }) => element));
    nothing.hidden = shown.length > 0;
    const done = [ordered !== lines && !grid.hidden && "sorted", sought && "filtered", grid.hidden && "profiled"];
    const verbs = done.filter(Boolean).join(" and ");
    const isPartial = truncated && verbs !== "";
    const sentences = [
      sought && `${count(shown.length)} of ${plural(rows.length, "row")}.`,
      isPartial && `Only the first ${plural(rows.length, "row")} of the result ${rows.length > 1 ? "are" : "is"} ${verbs}.`,
    ];
    fill(scope, sentences.filter(Boolean).join(" ")).classList.toggle("partial", isPartial);
  }

  show();
  return [
    rows.length > 0 && h("div", { class: "tools" }, search, searched, toggle, scope),
    h("div", { class: "scroll", tabindex: 0 }, grid, profiles, nothing),
  ];
}

/** NULL is last in both directions. Equal values keep the order of the result. */
function sorted(lines, index, type, direction) {
  const key = keyOf(type);
  return lines
    .map((line) => [key(line.row[index]), line])
    .sort(([a], [b]) => compare(a, b) * (a === null || b === null ? 1 : direction))
    .map(([, line]) => line);
}

function profileTable(columns, lines) {
  const values = (index) => lines.map(({ row }) => row[index]);
  const profiles = columns.map((column, index) => ({ ...column, ...profile(column.type, values(index)) }));
  const value = (one) => (one === undefined ? "–" : h("div", {}, cell(one, MAX_PROFILE_CHARACTERS)));
  const repeated = (group) => h("div", { class: "repeated" }, value(group.value), h("small", {}, plural(group.rows, "row")));
  const shown = [
    ["Column", ({ name }) => name],
    ["Type", ({ type }) => type],
    ["NULLs", ({ nulls }) => count(nulls), "number"],
    ["Distinct", ({ distinct }) => count(distinct), "number"],
    ["Minimum", ({ min }) => value(min), "mono"],
    ["Maximum", ({ max }) => value(max), "mono"],
    ["Mean", ({ mean }) => value(mean), "mono"],
    ["Most frequent", ({ frequent }) => (frequent.length > 0 ? frequent.map(repeated) : "–"), "mono"],
  ];
  return lines.length > 0 && table(shown, profiles);
}

function cell(value, most) {
  const text = textOf(value);
  if (value === null) return h("span", { class: "null" }, text);
  if (text.length <= most) return text;
  const expand = ({ currentTarget }) => fill(currentTarget.parentElement, h("div", { class: "long" }, text));
  return [shorten(text, most), h("button", { type: "button", class: "link", onclick: expand }, "Show all")];
}
