// Finds what an error is about in its statement, by the rules of the server's `sql_text::position_of`.
import { tokens } from "./script.js";

const NAME = /^(?:column|function|type|table) (.+?) (?:does not exist|is ambiguous)/;
const PLACE = / at Line: (\d+), Column: (\d+)$/;

/** The token, with its `start`. A name has one only if it is written once. */
export function culprit(sql, { message }) {
  const all = [...tokens(sql)];
  const [, line, column] = message.match(PLACE) ?? [];
  if (line) {
    const lines = sql.split("\n");
    const before = [...lines.slice(0, line - 1), [...(lines[line - 1] ?? "")].slice(0, column - 1).join("")];
    const offset = before.join("\n").length;
    return all.find(({ start }) => start === offset);
  }
  const name = message.match(NAME)?.[1].replaceAll('"', "").split(".").at(-1);
  const found = all.filter(({ text }) => name && (text.toLowerCase() === name || text === `"${name}"`));
  return found.length === 1 ? found[0] : undefined;
}
