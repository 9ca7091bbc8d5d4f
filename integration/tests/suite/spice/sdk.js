// Runs Spice's JavaScript SDK against a cluster: node sdk.js MODULE FLIGHT_ADDRESS HTTP_URL
const assert = require("node:assert/strict");

const [sdk, flightUrl, httpUrl] = process.argv.slice(2);
// The SDK would fetch a missing file from its makers.
process.env.SPICE_PROTO_URL = httpUrl;
const { SpiceClient } = require(sdk);

const TWO = "SELECT * FROM (VALUES (1, 'a\nb'), (2, NULL)) AS t(n, s) ORDER BY n";
const ENDLESS = "SELECT sum(value % 7) FROM generate_series(1, 1000000000000)";
const numbers = (table) => table.toArray().map((row) => Number(row.n));

function connect(options) {
  const client = new SpiceClient({ flightUrl, httpUrl, logging: false, ...options });
  client.setMaxRetries(0);
  return client;
}

async function statements(client) {
  assert.deepEqual(numbers(await client.sql(`\n  ${TWO}`)), [1, 2]);
  const json = await client.sqlJson(TWO);
  assert.deepEqual([json.row_count, json.data], [2, [{ n: 1, s: "a\nb" }, { n: 2, s: null }]]);
  assert.deepEqual(json.schema.fields.map((field) => field.name), ["n", "s"]);
  assert.deepEqual(numbers(await client.sql("SELECT 10 - $1 AS n", { parameters: [3] })), [7]);
  const named = "SELECT 100 * $b + 10 * $a + 1 * $b AS n WHERE '$a' <> ''";
  assert.deepEqual(numbers(await client.sql(named, { parameters: { a: 1, b: 2 } })), [212]);
  await assert.rejects(client.sql(named, { parameters: { a: 1, c: 2 } }), /no value was given for the parameter \$b/);
  await assert.rejects(client.sql("SELECT * FROM nowhere"), /nowhere/);
}

async function queries(client) {
  await assert.rejects(client.refreshAcceleration("t", { refresh_mode: "append" }), /takes no options/);
  const long = await client.query("SELECT value AS n FROM generate_series(1, 25000) ORDER BY 1");
  assert.deepEqual(numbers(await long.results()), Array.from({ length: 25000 }, (_, at) => at + 1));
  assert.deepEqual(numbers(await (await client.queryWithParams("SELECT 1::int + :int AS n", { int: 2 })).results()), [3]);
  await assert.rejects((await client.query("SELECT 1 / (value - 2) FROM generate_series(1, 3)")).results(), /zero/i);
  assert.match((await client.listQueries({ status: "failed" }))[0].sql_preview, /value - 2/);

  const cancelled = await client.query(ENDLESS);
  await cancelled.cancel();
  assert.equal(cancelled.lastKnownStatus, "CANCELLED");
  const killed = await client.query(ENDLESS);
  let active;
  while (!active) active = (await client.listActiveQueries()).find((query) => query.query_id === killed.queryId);
  assert.ok(active.sql_preview === ENDLESS && Math.abs(Date.now() - active.started_at_ms) < 600000);
  assert.equal((await client.cancelActiveQuery(active.query_id)).status, "cancelled");
  assert.equal(await killed.waitForCompletion(), "CANCELLED");
}

async function main() {
  const http = connect({ httpOnly: true });
  assert.ok((await http.isSpiceHealthy()) && (await http.isSpiceReady()));
  assert.equal((await (await fetch(`${httpUrl}/v1/ready`)).json()).ready, true);
  await statements(connect({ flightOnly: true }));
  await statements(http);
  await queries(http);
}

setTimeout(() => assert.fail("timed out"), 60000);
main().then(() => process.exit(0));
