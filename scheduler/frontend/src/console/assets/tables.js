// The table browser: schemas, their tables and views, and columns on request.
import * as api from "./api.js";
import { fill, h } from "./dom.js";
import { count } from "./format.js";
import { tableLink } from "./table.js";
import { empty, failure } from "./widgets.js";

const TABLES = `SELECT table_schema, table_name, table_type FROM information_schema.tables
ORDER BY table_schema IN ('system', 'information_schema'), table_schema, table_name`;
const BUILT_IN = ["system", "information_schema"];
/** The filter finds the others. */
const MAX_SHOWN = 500;

/** `insert` gets a quoted column name, and `preview` a quoted table name. */
export function tableBrowser({ insert, preview }) {
  const filter = h("input", { type: "search", placeholder: "Filter", "aria-label": "Filter tables", oninput: show });
  const list = h("div", { class: "list" }, empty("Loading…"));
  const expanded = new Set();
  const knownColumns = new Map();
  let tables = null;

  function columnsOf({ table_schema, table_name }) {
    const name = api.quoteTable(table_schema, table_name);
    if (!knownColumns.has(name)) knownColumns.set(name, api.query(`SELECT * FROM ${name} LIMIT 0`));
    return knownColumns.get(name).then((result) => result.columns);
  }

  async function reload() {
    knownColumns.clear();
    try {
      const loaded = await api.records(TABLES);
      // A table's columns may have changed even if the list has not.
      if (expanded.size === 0 && JSON.stringify(loaded) === JSON.stringify(tables)) return;
      tables = loaded;
      show();
    } catch (error) {
      tables = null;
      fill(list, failure(error));
    }
  }

  function show() {
    if (!tables) return;
    const wanted = filter.value.toLowerCase();
    const found = tables.filter((table) => `${table.table_schema}.${table.table_name}`.toLowerCase().includes(wanted));
    const shown = found.slice(0, MAX_SHOWN);
    const schemas = [...new Set(shown.map((table) => table.table_schema))].map((schema) =>
      h(
        "details",
        { class: "schema", open: wanted !== "" || !BUILT_IN.includes(schema) },
        h("summary", {}, schema),
        shown.filter((table) => table.table_schema === schema).map(entry),
      ),
    );
    const hasNone = wanted ? found.length === 0 : found.every((table) => BUILT_IN.includes(table.table_schema));
    fill(
      list,
      hasNone && empty(wanted ? "No table matches." : "There are no tables that you can see."),
      schemas,
      found.length > MAX_SHOWN && empty(`${count(found.length - MAX_SHOWN)} more. Use the filter.`),
    );
  }

  function entry({ table_schema, table_name, table_type }) {
    const name = api.quoteTable(table_schema, table_name);
    const columns = h("div", {});
    async function ontoggle({ target }) {
      if (!target.open) return expanded.delete(name);
      expanded.add(name);
      knownColumns.delete(name);
      fill(columns, await columnsOf({ table_schema, table_name }).then((all) => all.map(column), failure));
    }
    return h(
      "details",
      { class: "relation", open: expanded.has(name), ontoggle },
      h("summary", { title: table_name }, h("span", {}, table_name), table_type === "VIEW" && h("small", {}, "view")),
      columns,
      h("button", { type: "button", class: "link", onclick: () => preview(name) }, "Preview rows"),
      table_type !== "VIEW" && !BUILT_IN.includes(table_schema) && tableLink({ table_schema, table_name }, "Details"),
    );
  }

  function column({ name, type }) {
    const onclick = () => insert(api.quoteName(name));
    return h(
      "button",
      { type: "button", class: "item", title: name, onclick },
      h("span", {}, name),
      h("small", {}, type),
    );
  }

  return {
    element: h("section", { class: "tables", "aria-label": "Tables" }, h("h2", {}, "Tables"), filter, list),
    reload,
    all: () => tables ?? [],
    columns: columnsOf,
  };
}
