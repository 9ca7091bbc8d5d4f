// What the values of one column of a result have in common.
import { compare, floatOf, isExact, isFloat, keyOf } from "./values.js";

const MAX_FREQUENT = 3;
/** The mean of integers and decimals is rounded to this many more digits than they have. */
const MEAN_DIGITS = 4;

/** `min`, `max` and `mean` are undefined if there is none. `frequent` has values that repeat, each with its `rows`. */
export function profile(type, values) {
  const present = values.filter((value) => value !== null);
  const key = keyOf(type);
  const sorted = present.map((value) => ({ value, key: key(value) })).sort((a, b) => compare(a.key, b.key));
  const groups = [];
  for (const entry of sorted) {
    if (groups.length === 0 || compare(groups.at(-1).key, entry.key) !== 0) groups.push({ ...entry, rows: 0 });
    groups.at(-1).rows += 1;
  }
  const repeated = groups.filter(({ rows }) => rows > 1).sort((a, b) => b.rows - a.rows);
  return {
    nulls: values.length - present.length,
    distinct: groups.length,
    min: groups[0]?.value,
    max: groups.at(-1)?.value,
    mean: present.length > 0 ? mean(type, present) : undefined,
    frequent: repeated.slice(0, MAX_FREQUENT),
  };
}

function mean(type, values) {
  if (isFloat(type)) {
    const result = values.reduce((sum, value) => sum + floatOf(value) / values.length, 0);
    // The last digits of a sum of floats are noise.
    return String(Number(result.toPrecision(12))).replace("Infinity", "inf");
  }
  if (!isExact(type)) return undefined;
  const scale = (String(values[0]).split(".")[1]?.length ?? 0) + MEAN_DIGITS;
  const sum = values.map(keyOf(type)).reduce((a, b) => a + b) * 10n ** BigInt(MEAN_DIGITS);
  const rows = BigInt(values.length);
  const size = (2n * (sum < 0n ? -sum : sum) + rows) / (2n * rows);
  const digits = String(size).padStart(scale + 1, "0");
  const fraction = digits.slice(-scale).replace(/0+$/, "");
  return `${sum < 0n ? "-" : ""}${digits.slice(0, -scale)}${fraction && "."}${fraction}`;
}
