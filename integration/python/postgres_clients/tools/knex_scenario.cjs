// Knex's migrations, up and down, and its query builder.
const knex = require("knex")({ client: "pg", connection: {} });

const show = (label, value) => console.log(label, JSON.stringify(value));

const migrations = {
  "1_tables": {
    async up(db) {
      await db.schema.createTable("bands", (table) => {
        table.increments();
        table.string("name", 30).notNullable().unique();
        table.string("founded");
        table.text("fax");
      });
      await db.schema.createTable("songs", (table) => {
        table.bigIncrements();
        table.integer("band_id").references("bands.id").onDelete("CASCADE").index();
        table.string("name");
        table.enu("mood", ["calm", "loud"]).defaultTo("calm");
      });
      await db("bands").insert([{ name: "Moth", founded: "1999" }, { name: "Reed" }]);
      await db("songs").insert({ band_id: 1, name: "Lamp" });
    },
    down: (db) => db.schema.dropTable("songs").dropTable("bands"),
  },
  "2_columns": {
    up: (db) =>
      db.schema.alterTable("songs", (table) => {
        table.integer("seconds").notNullable().defaultTo(180).comment("Without the applause");
        table.jsonb("credits");
        table.decimal("price", 6, 2);
        table.timestamp("released");
        table.enu("medium", ["tape", "disc"], { useNative: true, enumName: "medium" });
      }),
    down: (db) =>
      db.schema
        .alterTable("songs", (table) => table.dropColumns("seconds", "credits", "price", "released", "medium"))
        .raw("DROP TYPE medium"),
  },
  "3_changes": {
    up: (db) =>
      db.schema
        .alterTable("bands", (table) => {
          table.integer("founded").alter();
          table.string("name", 100).notNullable().alter();
          table.dropColumn("fax");
        })
        .alterTable("songs", (table) => table.renameColumn("name", "title"))
        .alterTable("songs", (table) => table.unique(["band_id", "title"])),
    down: (db) =>
      db.schema
        .alterTable("songs", (table) => table.dropUnique(["band_id", "title"]))
        .alterTable("songs", (table) => table.renameColumn("title", "name"))
        .alterTable("bands", (table) => {
          table.text("fax");
          table.string("founded").alter();
        }),
  },
};
const source = {
  migrationSource: {
    getMigrations: async () => Object.keys(migrations),
    getMigrationName: (name) => name,
    getMigration: async (name) => migrations[name],
  },
};

async function main() {
  for (const _ of Object.keys(migrations)) show("up", await knex.migrate.up(source));
  show("migrated", [await knex("bands").orderBy("id"), await knex("songs")]);
  show("down", await knex.migrate.rollback(source, true));
  // All migrations in one transaction.
  show("latest", await knex.migrate.latest(source));
  show("exists", [await knex.schema.hasTable("songs"), await knex.schema.hasColumn("bands", "fax")]);
  const columns = Object.entries(await knex("songs").columnInfo()).sort();
  show("columns", columns.map(([name, { type, maxLength, nullable }]) => [name, type, maxLength, nullable]));

  const songs = [
    { band_id: 1, title: "Dust", seconds: 240, price: 1.5, credits: { words: "Io", takes: 3 }, medium: "disc" },
    { band_id: 2, title: "Marsh", mood: "loud", released: new Date("2024-05-06T07:08:09Z"), medium: "tape" },
  ];
  show("inserted", await knex("songs").insert(songs).returning("*"));
  const again = { band_id: 1, title: "Dust", seconds: 250 };
  show("merged", await knex("songs").insert(again).onConflict(["band_id", "title"]).merge().returning(["id", "seconds"]));
  const joined = knex("bands").leftJoin("songs", "bands.id", "band_id");
  show("groups", await joined.select("name").count("songs.id").sum("seconds").groupBy("name").orderBy("name"));
  show("path", await knex("songs").whereJsonPath("credits", "$.takes", ">", 2).pluck("title"));
  show("extract", await knex("songs").jsonExtract("credits", "$.words", "words").orderBy("id"));
  show("superset", await knex("songs").whereJsonSupersetOf("credits", { words: "Io" }).pluck("title"));
  const long = knex.with("long", knex("songs").where("seconds", ">=", 180)).from("long");
  show("page", await long.whereILike("title", "%a%").orderBy("medium").limit(5).offset(0).pluck("title"));
  await knex.transaction(async (outer) => {
    await outer("songs").where({ id: 1 }).forUpdate();
    await outer("songs").where({ id: 1 }).increment("seconds", 5);
    await outer.transaction((inner) => inner("songs").update({ mood: "odd" })).catch((error) => show("refused", error.code));
  });
  show("deleted", await knex("songs").whereIn("band_id", knex("bands").select("id").whereNull("founded")).del());
  show("songs", await knex("songs").orderBy("id"));
}

main().finally(() => knex.destroy());
