// The text and the order of the values of typed JSON. No integer, decimal or time passes through a float.

const EXACT = /^((TINY|SMALL|BIG)?INT( UNSIGNED)?|DECIMAL\(\d+,-?\d+\))$/;
const FLOAT = /^(DOUBLE|FLOAT)$/;
const LIST = /^(.*)\[\d*\]$/s;
const INSTANT = /^([+-]?\d+)-(\d\d)-(\d\d)(?:T(\d\d):(\d\d):([\d.]+)(?:([+-])(\d\d):(\d\d))?)?/;

const DAY = 86_400n;
/** In seconds. A month counts as 30 days, as in SQL. */
const UNITS = { years: 360n * DAY, mons: 30n * DAY, days: DAY, hours: 3600n, mins: 60n, secs: 1n };

export const isExact = (type) => EXACT.test(type);
export const isFloat = (type) => FLOAT.test(type);

export function textOf(value) {
  if (value === null) return "NULL";
  return typeof value === "object" ? JSON.stringify(value) : Object.is(value, -0) ? "-0" : String(value);
}

/** A function from a value of this SQL type to what `compare` takes. */
export function keyOf(type) {
  const key = presentKeyOf(type);
  return (value) => (value === null ? null : key(value));
}

function presentKeyOf(type) {
  const item = type.match(LIST)?.[1];
  if (item) {
    const key = keyOf(item);
    return (list) => list.map(key);
  }
  // All decimals of a column have the same scale.
  if (isExact(type)) return (value) => BigInt(String(value).replace(".", ""));
  if (isFloat(type)) return (value) => (value === "NaN" ? [1] : [0, floatOf(value)]);
  if (/^(DATE|TIMESTAMP)/.test(type)) return instant;
  return type === "INTERVAL" ? interval : textOf;
}

export const floatOf = (value) => (typeof value === "string" ? Number(value.replace("inf", "Infinity")) : value);

/** Orders two keys of one type, with NULL last. */
export function compare(a, b) {
  if (a === null || b === null) return (a === null) - (b === null);
  if (typeof a === "string") return compareStrings(a, b);
  if (!Array.isArray(a)) return a < b ? -1 : a > b ? 1 : 0;
  for (let at = 0; at < a.length && at < b.length; at++) {
    const order = compare(a[at], b[at]);
    if (order !== 0) return order;
  }
  return a.length - b.length;
}

/** By code points, as `ORDER BY` does. JavaScript's `<` compares UTF-16 units. */
function compareStrings(a, b) {
  let at = 0;
  while (at < a.length && a.charCodeAt(at) === b.charCodeAt(at)) at++;
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1);
}

/** A decimal number times 10^9. */
function nanos(text) {
  const [whole, fraction = ""] = text.split(".");
  return BigInt(whole + fraction.padEnd(9, "0"));
}

/** Nanoseconds since 1970. */
function instant(text) {
  const [, year, month, day, hour = 0, minute = 0, second = "0", sign, ...zone] = text.match(INSTANT) ?? [];
  if (!year) return text.startsWith("-") ? -Infinity : Infinity;
  // The calendar repeats after 400 years, which brings every year into the range of `Date`.
  const cycles = Math.floor(year / 400) - 5;
  const offset = sign ? Number(`${sign}1`) * (zone[0] * 60 + Number(zone[1])) : 0;
  const seconds = Date.UTC(year - 400 * cycles, month - 1, day, hour, minute - offset) / 1000;
  return (BigInt(cycles) * 146_097n * DAY + BigInt(seconds)) * 10n ** 9n + nanos(second);
}

/** Nanoseconds of `1 mons -2 days 3.5 secs`, or of a difference of times such as `-PT3.5S`. */
function interval(text) {
  const [, sign, days = "0", seconds = "0"] = text.match(/^(-?)P(?:(\d+)D)?(?:T([\d.]+)S)?$/) ?? [];
  if (sign !== undefined) return nanos(sign + days) * DAY + nanos(sign + seconds);
  const parts = [...text.matchAll(/(-?[\d.]+) (years|mons|days|hours|mins|secs)/g)];
  return parts.reduce((sum, [, amount, unit]) => sum + nanos(amount) * UNITS[unit], 0n);
}
