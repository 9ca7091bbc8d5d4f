// The snapshots of all tables, and a new one on request.
import * as api from "./api.js";
import { fill, h } from "./dom.js";
import { bytes, count, time } from "./format.js";
import { live } from "./live.js";
import { actionButton, badge, card, failure, notice, page, table } from "./widgets.js";

const MAX_SNAPSHOTS = 500;
const SNAPSHOTS = `SELECT table_name, snapshot_id, version, rows, bytes, uploaded_bytes, location, published_at, damaged
FROM system.snapshots ORDER BY published_at DESC LIMIT ${MAX_SNAPSHOTS}`;
const TABLES = "SELECT table_schema, table_name FROM system.tables ORDER BY table_schema, table_name";

const COLUMNS = [
  ["Table", (row) => [h("strong", {}, row.table_name), row.damaged && badge("damaged")]],
  ["Snapshot", (row) => h("span", { title: row.location }, row.snapshot_id), "mono"],
  ["Published", (row) => time(row.published_at), "time"],
  ["Version", (row) => row.version, "number"],
  ["Rows", (row) => count(row.rows), "number"],
  ["Size", (row) => bytes(row.bytes), "number"],
  ["Uploaded", (row) => bytes(row.uploaded_bytes), "number"],
];

export function snapshotsPage({ user, signal }) {
  const outcome = h("div", {});
  const controls = h("div", { class: "controls" });
  const render = (rows) => table(COLUMNS, rows, "No snapshots yet.");
  const view = live(
    signal,
    () => api.records(SNAPSHOTS),
    render,
    () => 15_000,
  );

  function offerSnapshot(tables) {
    if (tables.length === 0) return;
    const choice = h(
      "select",
      { "aria-label": "Table" },
      tables.map((row) => h("option", {}, `${row.table_schema}.${row.table_name}`)),
    );
    fill(
      controls,
      choice,
      actionButton("Take snapshot", "snapshot", outcome, async () => {
        const { table_schema, table_name } = tables[choice.selectedIndex];
        fill(outcome, notice(`Taking a snapshot of ${table_name}…`));
        const made = await api.createSnapshot(table_schema, table_name).finally(view.reload);
        return made.new
          ? `Took a snapshot of ${table_name}.`
          : `${table_name} has not changed since its last snapshot.`;
      }),
    );
  }

  const mayWrite = user.role === "admin" || user.role === "write";
  if (mayWrite) api.records(TABLES).then(offerSnapshot, (error) => fill(outcome, failure(error)));
  const hint = mayWrite
    ? "To go back to one, run RESTORE TABLE name FROM SNAPSHOT 'id'."
    : "Taking one here needs the role write.";
  return page(
    "Snapshots",
    `Copies of tables in an object store. ${hint}`,
    outcome,
    card("Newest snapshots", controls, view.element),
  );
}
