// What may complete a word: the columns of the tables that the text names, tables, and keywords.
import { quoteName } from "./api.js";
import { tokens } from "./script.js";

const MAX_SUGGESTIONS = 50;
const MAX_TABLES = 20;

export const KEYWORDS = `all alter analyze and as asc begin between by case cast check column commit conflict constraint
copy create cross default delete desc describe distinct drop else end except exists explain false filter for from full
grant group having if ilike in index inner insert intersect interval into is join key lateral left like limit
materialized merge not null offset on or order outer over partition primary qualify recursive refresh rename replace
restore returning revoke right rollback schema select set show snapshot table then to true truncate union unique update
user using values view when where window with`.split(/\s+/);

const spelled = (name) => (/^[a-z_][a-z\d_]*$/.test(name) && !KEYWORDS.includes(name) ? name : quoteName(name));
const nameOf = (word) => (word.startsWith('"') ? word.slice(1, -1).replaceAll('""', '"') : word.toLowerCase());

/**
 * Suggestions for the end of `before`, a line up to the cursor: a `list` of `{text, detail}` to replace `prefix`.
 * `catalog` has `all()` tables and their `columns(table)`.
 */
export async function suggest(catalog, sql, before) {
  const [, qualifier, prefix] = before.slice(-200).match(/(?:([\p{L}\d_]+|(?:"[^"]*")+)\.)?([\p{L}\d_]*)$/u);
  const owner = qualifier && nameOf(qualifier);
  const names = Array.from(tokens(sql), ({ text }) => nameOf(text)).filter((name) => name !== "as");
  const known = new Set(names).add("public");
  const named = catalog.all().filter((table) => known.has(table.table_name) && known.has(table.table_schema));
  const isOwner = ({ table_name }) =>
    table_name === owner || names.some((name, index) => name === table_name && names[index + 1] === owner);
  const sources = (owner ? named.filter(isOwner) : named).slice(0, MAX_TABLES);
  const columns = await Promise.all(sources.map((table) => catalog.columns(table).catch(() => [])));

  const entry = (name, detail, text = spelled(name)) => ({ name: name.toLowerCase(), detail, text });
  const tables = catalog.all().filter((table) => table.table_schema === (owner ?? "public"));
  const all = [
    ...columns.flat().map(({ name, type }) => entry(name, type)),
    ...tables.map((table) => entry(table.table_name, table.table_type === "VIEW" ? "view" : "table")),
    ...(owner ? [] : KEYWORDS.map((word) => entry(word, "", word.toUpperCase()))),
    ...(owner ? [] : catalog.all().map((table) => entry(table.table_schema, "schema"))),
  ].filter(({ name }) => name.startsWith(prefix.toLowerCase()));
  if (all.some(({ text }) => text.toLowerCase() === prefix.toLowerCase())) return { prefix, list: [] };
  return { prefix, list: [...new Map(all.map((one) => [one.text, one])).values()].slice(0, MAX_SUGGESTIONS) };
}
