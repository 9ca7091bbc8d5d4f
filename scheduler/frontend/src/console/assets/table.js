// The stored tables, and a page for each: how it is spread and protected, its definition and its grants.
import * as api from "./api.js";
import { h } from "./dom.js";
import { address, bytes, count, duration, time } from "./format.js";
import { live } from "./live.js";
import { badge, card, empty, facts, notice, page, progress, searchField, table } from "./widgets.js";

const MAX_TABLES = 500;
const MAX_PARTITIONS = 10;
const INTERVAL_MS = 15_000;
/** A partition is skewed with this many times the mean of the others' rows, unless it is small. */
const [SKEW, MIN_SKEWED_ROWS] = [2, 10_000];

const [FIRST, SECOND] = ["CAST($1 AS VARCHAR)", "CAST($2 AS VARCHAR)"];
const OID = "to_regclass(quote_ident(table_schema) || '.' || quote_ident(table_name))";
/** Where policies or column grants hide a table's statistics, the system tables list no partition of it. */
const ALL_TABLES = `SELECT *, partitions = 0 AND (row_security_active(${OID})
OR NOT has_table_privilege(${OID}, 'SELECT')) AS is_hidden FROM system.tables`;
const TABLES = `${ALL_TABLES} WHERE strpos(lower(table_schema || '.' || table_name), ${FIRST}) > 0
ORDER BY bytes DESC, table_schema, table_name LIMIT ${MAX_TABLES}`;
const TABLE = `${ALL_TABLES} WHERE table_schema = ${FIRST} AND table_name = ${SECOND}`;
const PARTITIONS = `SELECT partition_key, owners, state, rows, bytes FROM system.partitions WHERE table_name = ${FIRST}
ORDER BY rows DESC, partition_id`;
const SNAPSHOT = `SELECT max(published_at) AS newest FROM system.snapshots WHERE table_name = ${FIRST} AND NOT damaged`;
const GRANTS = `SELECT grantee, object_type, privilege_type FROM system.grants
WHERE object_type = 'role' OR object_type <> 'dropped table' AND table_schema = ${FIRST}
AND coalesce(table_name = ${SECOND}, true) ORDER BY 1, 2, 3`;

const JOURNALS = { sync: "synchronous", async: "asynchronous", none: "none" };
const RESTORES = {
  all: "every commit",
  earlier: "an earlier commit",
  source: "a new load from its source",
  partial: "some partitions",
  nothing: "nothing",
};

/** As the system tables and the cluster status spell it. */
const fullName = (schema, name) => (schema === "public" ? name : `${schema}.${name}`);

const unlessHidden = (stored, text) => (stored.is_hidden ? "hidden" : text);

export function tableLink({ table_schema, table_name }, text = fullName(table_schema, table_name)) {
  const href = `#/tables/${encodeURIComponent(table_schema)}/${encodeURIComponent(table_name)}`;
  return h("a", { href, "data-key": href }, text);
}

export function tablesPage({ signal }) {
  const search = searchField("Search tables", () => view.reload());
  const columns = [
    ["Table", (row) => tableLink(row)],
    ["Partitioned by", (row) => row.partition_by || "–", "mono"],
    ["Partitions", (row) => unlessHidden(row, count(row.partitions)), "number"],
    ["Replicas", (row) => count(row.replicas), "number"],
    ["Rows", (row) => unlessHidden(row, count(row.rows)), "number"],
    ["Size", (row) => unlessHidden(row, bytes(row.bytes)), "number"],
  ];
  const load = () => api.records(TABLES, [search.value.toLowerCase()]);
  const render = (rows) => table(columns, rows, "No tables.");
  const view = live(signal, load, render, () => INTERVAL_MS);
  const subtitle = `Stored tables, largest first. At most ${MAX_TABLES} are listed; rows and sizes are estimates.`;
  return page("Tables", subtitle, card("Stored tables", h("div", { class: "controls" }, search), view.element));
}

export function tablePage({ path: [schema, name = ""], user, signal }) {
  const full = fullName(schema, name);
  const unlessDenied = (error) => (error.code === "permission_denied" ? null : Promise.reject(error));

  async function load() {
    const [stored] = await api.records(TABLE, [schema, name]);
    if (!stored) throw new api.ApiError({ code: "not_found", message: `No stored table ${full} is visible to you.` });
    const [partitions, [snapshot], grants, definition, cluster] = await Promise.all([
      api.records(PARTITIONS, [full]),
      api.records(SNAPSHOT, [full]),
      api.records(GRANTS, [schema, name]),
      api.query(`SHOW CREATE TABLE ${api.quoteTable(schema, name)}`).catch(unlessDenied),
      user.role ? api.cluster() : null,
    ]);
    const protection = cluster?.tables.find((entry) => entry.name === full)?.protection;
    const executors = cluster?.executors.map(({ id, name, url, zone }) => ({ id, name, url, zone })) ?? [];
    return { stored, partitions, snapshot, grants, definition: definition?.rows[0].at(-1), protection, executors };
  }

  const title = h("h1", {}, h("a", { href: "#/tables" }, "Tables"), " / ", full);
  return h("div", { class: "page" }, title, live(signal, load, renderTable, () => INTERVAL_MS).element);
}

function renderTable({ stored, partitions, snapshot, grants, definition, protection, executors }) {
  const summary = facts({
    Rows: unlessHidden(stored, count(stored.rows)),
    Size: unlessHidden(stored, bytes(stored.bytes)),
    Partitions: unlessHidden(stored, count(stored.partitions)),
    "Partitioned by": stored.partition_by || "–",
    Version: unlessHidden(stored, stored.version),
    ...(stored.source && { Source: stored.source }),
  });
  const privileges = [
    ["User", (grant) => grant.grantee],
    ["Privilege or role", (grant) => grant.privilege_type],
    ["On", (grant) => (grant.object_type === "role" ? "all tables" : `this ${grant.object_type}`)],
  ];
  return [
    h("section", { class: "card", "aria-label": "Summary" }, summary),
    stored.is_hidden
      ? notice("You may not read all of this table, so its size, partitions and snapshots are hidden.")
      : [
          card("Protection", renderProtection(stored, snapshot, protection)),
          h("div", { class: "columns" }, renderSpread(partitions, executors)),
        ],
    definition && card("Definition", h("pre", { class: "sql scroll", tabindex: 0, "data-key": "sql" }, definition)),
    card("Grants", table(privileges, grants, "There are no grants that you can see.")),
  ];
}

function renderProtection(stored, snapshot, protection) {
  const lag = protection?.lag_ms ? `, ${duration(protection.lag_ms)} behind` : "";
  // An empty or temporary table is never called at risk, however it is stored.
  const isSafe = protection?.at_risk === false && !lag && (protection.copies > 1 || protection.journal !== "none");
  return [
    facts({
      Replicas: protection ? `${protection.copies} of ${stored.replicas}` : count(stored.replicas),
      ...(protection && {
        Journal: JOURNALS[protection.journal] + lag,
        "A cluster restore brings back": RESTORES[protection.restores],
      }),
      "Newest snapshot": time(snapshot.newest) + (snapshot.newest ? ", which RESTORE TABLE can use" : ""),
      "Undo for": Number(stored.undo_retention_seconds) > 0 ? duration(stored.undo_retention_seconds * 1000) : "–",
      ...(stored.critical_zones && { "Depends on zones": stored.critical_zones }),
    }),
    !protection && empty("Whether it is at risk needs the role read."),
    protection?.at_risk && notice(`One lost disk would lose rows: ${protection.advice}.`, "bad"),
    isSafe && notice("One lost disk would lose no rows.", "good"),
  ];
}

/** `partitions` come largest first. */
function renderSpread(partitions, executors) {
  const sum = (some, field) => some.reduce((total, partition) => total + Number(partition[field]), 0);
  const total = sum(partitions, "rows");
  const share = (rows) => [count(rows), progress(rows / (total || 1), "Share of the table's rows")];
  const owners = (partition) => partition.owners.split(",").filter(Boolean);
  const holders = [...new Set([...executors.map(({ id }) => id), ...partitions.flatMap(owners)])].map((id) => ({
    id,
    ...executors.find((executor) => executor.id === id),
    held: partitions.filter((partition) => owners(partition).includes(id)),
  }));
  const label = ({ id, name, url, zone }) => [
    name && h("div", {}, name),
    url ? address(url) : id.slice(0, 8),
    zone && ` (${zone})`,
  ];
  const byExecutor = [
    ["Executor", label, "mono"],
    ["Partitions", ({ held }) => count(held.length), "number"],
    ["Rows", ({ held }) => share(sum(held, "rows")), "number"],
    ["Size", ({ held }) => bytes(sum(held, "bytes")), "number"],
  ];
  const byPartition = [
    ["State", (row) => badge(row.state)],
    ["Key", (row) => row.partition_key, "mono"],
    ["Rows", (row) => share(row.rows), "number"],
    ["Size", (row) => bytes(row.bytes), "number"],
  ];
  const most = Number(partitions[0]?.rows);
  const isSkewed = most >= MIN_SKEWED_ROWS && most * (partitions.length - 1) > SKEW * (total - most);
  const skew = `Skew: one of ${count(partitions.length)} partitions has ${Math.floor((100 * most) / total)}% of the rows.`;
  return [
    card("Executors", table(byExecutor, holders, "No executor holds it.")),
    card(
      "Largest partitions",
      isSkewed && notice(skew, "warn"),
      table(byPartition, partitions.slice(0, MAX_PARTITIONS), "No partitions."),
    ),
  ];
}
