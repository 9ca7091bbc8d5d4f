// drizzle-kit generates migrations for two versions of a schema. Drizzle applies them, and runs queries.
const { generateDrizzleJson, generateMigration } = require("drizzle-kit/api");
const { avg, count, desc, eq, gt, inArray, relations, sql } = require("drizzle-orm");
const { drizzle } = require("drizzle-orm/node-postgres");
const { migrate } = require("drizzle-orm/node-postgres/migrator");
const pg = require("drizzle-orm/pg-core");
const fs = require("node:fs");
const { Pool } = require("pg");

const show = (label, value) => console.log(label, JSON.stringify(value));

function schema(later) {
  const level = pg.pgEnum("level", ["easy", "hard"]);
  const parks = pg.pgTable("parks", {
    id: pg.serial().primaryKey(),
    name: pg.varchar({ length: later ? 80 : 20 }).notNull().unique(),
    ...(later ? {} : { fax: pg.text() }),
  });
  const added = { level: level().notNull().default("easy"), facts: pg.jsonb(), marks: pg.text().array(), opened: pg.timestamp() };
  const trails = pg.pgTable(
    "trails",
    {
      id: pg.integer().primaryKey().generatedAlwaysAsIdentity(),
      park: pg.integer().references(() => parks.id),
      name: later ? pg.text().notNull() : pg.text(),
      meters: later ? pg.bigint({ mode: "number" }) : pg.integer(),
      ...(later ? added : {}),
    },
    (table) => (later ? [pg.index("by_park").on(table.park), pg.check("has_length", gt(table.meters, sql`0`))] : []),
  );
  return {
    parks,
    trails,
    ...(later ? { level } : {}),
    ofParks: relations(parks, ({ many }) => ({ trails: many(trails) })),
    ofTrails: relations(trails, ({ one }) => ({ within: one(parks, { fields: [trails.park], references: [parks.id] }) })),
  };
}

const entries = [];

// Writes the next migration into the working directory, as `drizzle-kit generate` does, and applies it.
async function change(db, from, to) {
  const statements = await generateMigration(generateDrizzleJson(from), generateDrizzleJson(to));
  const tag = `step_${entries.length}`;
  entries.push({ idx: entries.length, when: entries.length + 1, tag, breakpoints: true });
  fs.mkdirSync("meta", { recursive: true });
  fs.writeFileSync("meta/_journal.json", JSON.stringify({ entries }));
  fs.writeFileSync(`${tag}.sql`, statements.join("--> statement-breakpoint\n"));
  await migrate(db, { migrationsFolder: "." });
}

async function main(client) {
  const [first, second] = [schema(false), schema(true)];
  const db = drizzle({ client, schema: second });
  await change(db, {}, first);
  await client.query("INSERT INTO parks (name) VALUES ('Heath'), ('Moor'); INSERT INTO trails (park, name, meters) VALUES (1, 'Loop', 900)");
  await change(db, first, second);

  const { parks, trails } = second;
  const ridge = { park: 1, name: "Ridge", meters: 5200, level: "hard", facts: { huts: 2 }, marks: ["red"], opened: new Date(1e12) };
  show("inserted", await db.insert(trails).values([ridge, { park: 1, name: "Pond", meters: 300 }]).returning());
  const upsert = db.insert(parks).values({ name: "Moor" }).onConflictDoUpdate({ target: parks.name, set: { name: "High Moor" } });
  show("upserted", await upsert.returning());
  show("parks", await db.query.parks.findMany({ orderBy: parks.id, with: { trails: { orderBy: desc(trails.meters), limit: 2 } } }));
  show("trail", await db.query.trails.findFirst({ where: eq(trails.level, "hard"), with: { within: true } }));
  const nested = { columns: { name: true }, with: { within: { with: { trails: { columns: { id: true }, orderBy: trails.id } } } } };
  show("nested", await db.query.trails.findMany({ ...nested, orderBy: trails.id, limit: 2, offset: 1 }));
  const totals = db.select({ name: parks.name, trails: count(trails.id), meters: avg(trails.meters).mapWith(Math.round) }).from(parks);
  show("totals", await totals.leftJoin(trails, eq(trails.park, parks.id)).groupBy(parks.name).orderBy(parks.name));
  const longer = db.select({ name: trails.name }).from(trails).where(gt(trails.meters, sql.placeholder("meters"))).orderBy(trails.id);
  show("prepared", await longer.prepare("longer").execute({ meters: 500 }));
  await db.transaction(async (outer) => {
    await outer.update(trails).set({ meters: sql`${trails.meters} + 1` }).where(inArray(trails.id, [1, 2]));
    await outer.transaction((inner) => inner.update(trails).set({ meters: 0 })).catch((error) => show("refused", error.cause.code));
  });
  show("deleted", await db.delete(trails).where(eq(trails.name, "Pond")).returning({ id: trails.id }));
  show("trails", await db.select().from(trails).orderBy(trails.id));
}

const pool = new Pool();
main(pool).finally(() => pool.end());
