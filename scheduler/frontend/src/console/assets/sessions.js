// The sessions of all schedulers, those with an open transaction first.
import * as api from "./api.js";
import { time } from "./format.js";
import { live } from "./live.js";
import { queryLink } from "./query.js";
import { badge, card, page, table } from "./widgets.js";

const MAX_SESSIONS = 500;
const LISTING = `SELECT * FROM system.sessions
WHERE transaction_started_at IS NOT NULL OR last_query_id NOT LIKE '${api.PAGE_QUERY_PREFIX}%'
ORDER BY transaction_started_at NULLS LAST, last_started_at DESC LIMIT ${MAX_SESSIONS}`;

const COLUMNS = [
  ["State", (row) => badge(row.state)],
  ["User", (row) => row.user_name],
  ["Application", (row) => row.application ?? "–"],
  ["Client", (row) => row.client ?? "–", "mono"],
  ["Scheduler", (row) => row.scheduler, "number"],
  ["First statement", (row) => time(row.first_started_at), "time"],
  ["Last statement", (row) => queryLink(row.last_query_id, time(row.last_started_at)), "time"],
  ["Transaction since", (row) => time(row.transaction_started_at), "time"],
];

export function sessionsPage({ user, signal }) {
  const load = () => api.records(LISTING);
  const render = (rows) => card("Open sessions", table(COLUMNS, rows, "No sessions were found."));
  const view = live(signal, load, render, () => 5000);
  const whose = user.role === "admin" ? "The sessions of all users" : "Your sessions";
  return page("Sessions", `${whose}, on all schedulers. At most ${MAX_SESSIONS} are listed.`, view.element);
}
