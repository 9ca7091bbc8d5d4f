// TypeORM synchronizes two versions of a model, runs and reverts a migration, and uses repositories.
const { DataSource, EntitySchema, ILike, In, MoreThan, TableColumn, TableIndex } = require("typeorm");

const show = (label, value) => console.log(label, JSON.stringify(value));
const id = { type: Number, primary: true, generated: true };

function entities(later) {
  const cook = { id, name: { type: String, length: 40, unique: true }, ...(later ? {} : { fax: { type: String, nullable: true } }) };
  const dish = { id, title: { type: String }, price: { type: "numeric", precision: later ? 10 : 6, scale: 2, nullable: later } };
  const added = {
    course: { type: "enum", enum: ["starter", "main"], default: "main" },
    facts: { type: "jsonb", nullable: true },
    spices: { type: "text", array: true, nullable: true },
    servings: { type: Number, default: 2 },
    removed: { type: "timestamptz", deleteDate: true, nullable: true, select: false },
  };
  return [
    { name: "cook", columns: cook, relations: { dishes: { type: "one-to-many", target: "dish", inverseSide: "cook", cascade: true } } },
    { name: "menu", columns: { id, day: { type: "date" } }, relations: { dishes: { type: "many-to-many", target: "dish", joinTable: true } } },
    {
      name: "dish",
      columns: { ...dish, ...(later ? added : {}) },
      relations: { cook: { type: "many-to-one", target: "cook", inverseSide: "dishes" } },
      indices: later ? [{ columns: ["title"], unique: true }] : [],
    },
  ].map((entity) => new EntitySchema(entity));
}

class Stars1700000000000 {
  async up(runner) {
    await runner.addColumn("cook", new TableColumn({ name: "stars", type: "int", default: 0 }));
    await runner.renameColumn("cook", "stars", "rating");
    await runner.createIndex("cook", new TableIndex({ name: "by_rating", columnNames: ["rating"] }));
  }

  async down(runner) {
    await runner.dropIndex("cook", "by_rating");
    await runner.dropColumn("cook", "rating");
  }
}

const open = (later) => new DataSource({ type: "postgres", entities: entities(later), migrations: [Stars1700000000000] }).initialize();
const pending = async (db) => (await db.driver.createSchemaBuilder().log()).upQueries.map(({ query }) => query);

async function use(db) {
  const [cooks, dishes, menus] = ["cook", "dish", "menu"].map((name) => db.getRepository(name));
  const soup = { title: "Soup", price: 4, course: "starter", facts: { vegan: true }, spices: ["dill", "salt"] };
  const yara = await cooks.save({ name: "Yara", dishes: [soup, { title: "Stew", price: null }] });
  await menus.save({ day: "2024-06-07", dishes: yara.dishes });
  show("cooks", await cooks.find({ relations: { dishes: true }, order: { id: "ASC", dishes: { id: "ASC" } } }));
  show("page", await cooks.findAndCount({ relations: { dishes: true }, where: { name: ILike("x%") }, order: { id: "ASC" }, take: 1 }));
  show("menus", await menus.find({ relations: { dishes: { cook: true } }, order: { dishes: { course: "DESC" } } }));
  await dishes.upsert({ title: "Soup", price: 5 }, ["title"]);
  const totals = dishes.createQueryBuilder("d").select("d.course", "course").addSelect("sum(d.price)", "total");
  show("totals", await totals.groupBy("d.course").orderBy("d.course").getRawMany());
  await db.transaction(async (manager) => {
    await manager.increment("dish", { price: MoreThan(4) }, "servings", 1);
    await manager.transaction((inner) => inner.insert("cook", { name: "Yara" })).catch((error) => show("refused", error.code));
  });
  show("removed", (await dishes.softDelete({ title: In(["Stew"]) })).affected);
  show("dishes", await dishes.find({ order: { id: "ASC" } }));
}

async function main() {
  let db = await open(false);
  await db.synchronize();
  await db.getRepository("cook").save({ name: "Xavi", dishes: [{ title: "Rice", price: 7.5 }] });
  await db.destroy();
  db = await open(true);
  try {
    show("to change", await pending(db));
    await db.synchronize();
    show("to change", await pending(db));
    await use(db);
    show("migrated", (await db.runMigrations()).map(({ name }) => name));
    await db.undoLastMigration();
    show("to change", await pending(db));
  } finally {
    await db.destroy();
  }
}

main();
