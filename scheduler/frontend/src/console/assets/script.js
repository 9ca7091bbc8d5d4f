// Splits a script into requests, by the rules of the server's scanner (common/core's `sql_text`).

const TOKEN =
  /\s+|--.*|\/\*|[eE]'(?:[^'\\]|\\[^]|'')*'?|(?:'[^']*'?)+|(?:"[^"]*"?)+|`[^`]*`?|(\$(?:[\p{L}_][\p{L}\d_]*)?\$)[^]*?(?:\1|$)|[\p{L}\d_][\p{L}\d_$]*|[^]/uy;
const BEGINS = /^(begin|start)$/;
const ENDS = /^(commit|end|rollback|abort)$/;
const READS = /^(select|with|values|table|from|show|describe|\()$/;
const WRITES = /^(insert|update|delete|merge|into|nextval|setval)$/;

/** The words, quoted texts and signs, each with its `start`. */
export function* tokens(sql) {
  for (let start = 0; start < sql.length; ) {
    TOKEN.lastIndex = start;
    const [text] = TOKEN.exec(sql);
    const end = text === "/*" ? commentEnd(sql, start) : start + text.length;
    // A comment without an end is kept, so that the server reports it.
    if (end === null) return yield { text: sql.slice(start), start };
    if (!/^(\s|--|\/\*)/.test(text)) yield { text, start };
    start = end;
  }
}

function commentEnd(sql, start) {
  let depth = 0;
  for (const mark of sql.slice(start).matchAll(/\/\*|\*\//g)) {
    depth += mark[0] === "/*" ? 1 : -1;
    if (depth === 0) return start + mark.index + 2;
  }
  return null;
}

/** Each statement, or `BEGIN … COMMIT` as a whole: its `sql`, its first `line`, and whether it `onlyReads`. */
export function split(script, firstLine) {
  const requests = [];
  let [from, line, words, inTransaction] = [0, firstLine, [], false];
  for (const { text, start } of [...tokens(script), { text: ";", start: script.length }]) {
    if (text !== ";") {
      words.push(text.toLowerCase());
      continue;
    }
    const hasStatement = inTransaction || words.length > 0;
    const onlyReads = !inTransaction && READS.test(words[0]) && !words.some((word) => WRITES.test(word));
    inTransaction = inTransaction ? !ENDS.test(words[0]) || words.includes("to") : BEGINS.test(words[0]);
    words = [];
    if (inTransaction && start < script.length) continue;
    const part = script.slice(from, start);
    const [lead] = part.match(/^(?:\s|--.*)*/);
    if (hasStatement) requests.push({ sql: part.slice(lead.length).trim(), line: line + lineBreaks(lead), onlyReads });
    line += lineBreaks(part);
    from = start + 1;
  }
  return requests;
}

/** The offsets of the token or qualified name at an error's `position`, which counts code points from 1. */
export function spanAt(sql, position) {
  const from = [...sql].slice(0, position - 1).join("").length;
  const rest = [...tokens(sql)].filter(({ start }) => start >= from);
  if (rest[0]?.start !== from) return null;
  let last = 0;
  while (rest[last + 1]?.text === "." && rest[last + 2]) last += 2;
  return { from, to: rest[last].start + rest[last].text.length };
}

export const lineBreaks = (text) => text.split("\n").length - 1;
