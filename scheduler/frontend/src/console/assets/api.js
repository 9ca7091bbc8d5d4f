// The scheduler's HTTP API. URLs are relative, so the console also works below a proxy's path prefix.

const TYPED_JSON = "application/vnd.ancho.typed+json";
const TIMEOUT_MS = 30_000;

/** The most rows and characters of a result that the editor reads. */
export const MAX_ROWS = 1000;
const MAX_CHARACTERS = 16 << 20;
/** A download is held in memory until it is complete. */
const MAX_DOWNLOAD_MIB = 512;

/** Begins the IDs of the statements that fill the console's own pages. */
export const PAGE_QUERY_PREFIX = "console-page-";

/** Dispatches `unauthenticated` when the scheduler no longer accepts the login. */
export const events = new EventTarget();

/** An error of the API, or of the connection (code `network`). */
export class ApiError extends Error {
  constructor({ code, message, sqlstate, retryable, position }) {
    super(message);
    Object.assign(this, { code, sqlstate, retryable, position });
  }
}

export const quoteName = (name) => `"${name.replaceAll('"', '""')}"`;
export const quoteTable = (schema, table) => `${quoteName(schema)}.${quoteName(table)}`;

export function newQueryId(prefix) {
  const bytes = crypto.getRandomValues(new Uint8Array(8));
  return prefix + Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

async function send(method, path, { body, headers, signal = AbortSignal.timeout(TIMEOUT_MS) } = {}) {
  const request = { method, signal, cache: "no-store", body: JSON.stringify(body) };
  const response = await fetch(path, { ...request, headers: { "content-type": "application/json", ...headers } }).catch(
    (error) => {
      const message =
        error.name === "TimeoutError" ? "The scheduler did not answer in time." : "The scheduler cannot be reached.";
      throw new ApiError({ code: "network", message });
    },
  );
  if (response.ok) return response;
  if (response.status === 401) events.dispatchEvent(new Event("unauthenticated"));
  // A proxy's error is not in the API's form.
  const error = await response.json().catch(() => null);
  throw new ApiError(
    error?.code ? error : { code: "network", message: `The server answered with status ${response.status}.` },
  );
}

const call = async (method, path, options) => (await send(method, path, options)).json();

export const whoami = () => call("GET", "v1/whoami");
export const logIn = (user, password) => send("POST", "v1/login", { body: { user, password } });
export const logOut = () => send("POST", "v1/logout");
export const cluster = () => call("GET", "v1/cluster");
export const usage = () => call("GET", "v1/cluster/usage");
export const datasets = () => call("GET", "v1/datasets");
export const profile = (id) => call("GET", `v1/queries/${encodeURIComponent(id)}/profile`);
export const kill = (id) => call("POST", `v1/queries/${encodeURIComponent(id)}/kill`);

// A refresh and a snapshot take as long as their data needs.
const LONG_TIMEOUT_MS = 24 * 3600_000;
const longCall = (path) => call("POST", path, { signal: AbortSignal.timeout(LONG_TIMEOUT_MS) });
const acceleration = (name) => `v1/datasets/${encodeURIComponent(name)}/acceleration`;
export const refresh = (name) => longCall(`${acceleration(name)}/refresh`);
export const createSnapshot = (schema, table) => longCall(`${acceleration(quoteTable(schema, table))}/snapshots`);

const sqlHeaders = (id) => ({ accept: TYPED_JSON, "x-ancho-query-id": id });

/** The `columns` and `rows` of a query of the console's own. */
export function query(sql, parameters = []) {
  return call("POST", "v1/sql", { body: { sql, parameters }, headers: sqlHeaders(newQueryId(PAGE_QUERY_PREFIX)) });
}

/** As `query`, with each row as an object. */
export async function records(sql, parameters) {
  const { columns, rows } = await query(sql, parameters);
  return rows.map((row) => Object.fromEntries(columns.map(({ name }, index) => [name, row[index]])));
}

/**
 * Runs a user's statement: `{rows_affected}` or `{columns, rows, truncated}`, each with `notices`.
 * The result is streamed, and closing the stream ends the query, so a table of any size shows its first rows at once.
 */
export async function execute(sql, id, signal) {
  const explain = explaining(id);
  const response = await send("POST", "v1/sql", { body: { sql }, headers: sqlHeaders(id), signal }).catch(explain);
  const notices = (response.headers.get("x-ancho-notice")?.split(",") ?? []).map((one) => decodeURIComponent(one.trim()));
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  let lines = 0;
  while (lines <= MAX_ROWS && text.length <= MAX_CHARACTERS) {
    const { value, done } = await reader.read().catch(explain);
    if (done) return { ...bounded(JSON.parse(text), false), notices };
    text += value;
    lines += value.split("\n").length - 1;
  }
  reader.cancel().catch(() => {});
  // Typed JSON has a comma and a line break between rows, and nowhere else.
  const end = text.lastIndexOf(",\n");
  if (end < 0) throw new ApiError({ code: "exhausted", message: "The first row is too large for the console." });
  return { ...bounded(JSON.parse(`${text.slice(0, end)}]}`), true), notices };
}

/** All rows of a query in the format `accept`, as parts of a file. */
export async function download(sql, accept, id, signal) {
  const request = { body: { sql }, headers: { ...sqlHeaders(id), accept }, signal };
  const reader = (await send("POST", "v1/sql", request).catch(explaining(id))).body.getReader();
  const parts = [];
  for (let size = 0; size <= MAX_DOWNLOAD_MIB << 20; size += parts.at(-1).length) {
    const { value, done } = await reader.read().catch(explaining(id));
    if (done) return parts;
    parts.push(value);
  }
  reader.cancel().catch(() => {});
  throw new ApiError({ code: "exhausted", message: `A download has at most ${MAX_DOWNLOAD_MIB} MiB. Use COPY … TO.` });
}

const explaining = (id) => async (error) =>
  Promise.reject(error instanceof ApiError && error.code !== "network" ? error : await cause(id));

function bounded(result, isCut) {
  if (!result.rows) return result;
  return {
    columns: result.columns,
    rows: result.rows.slice(0, MAX_ROWS),
    truncated: isCut || result.rows.length > MAX_ROWS,
  };
}

/** An error after the first rows only breaks the connection. The query's record has the cause. */
async function cause(id) {
  const record = await profile(id).catch(() => null);
  if (record?.error_code)
    return new ApiError({ code: record.error_code, message: record.error ?? "The statement failed." });
  const message = "The connection was lost. If the statement changes data, check whether it took effect.";
  return new ApiError({ code: "network", message });
}
