"""The text form of values, the same for every engine. `integration/src/slt/cells.rs` writes the same form."""

import datetime as dt
import json
import math
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pyarrow as pa

NANOS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
DAY = 86_400 * 10**9
DAYS_IN_400_YEARS = 146_097


@dataclass(frozen=True)
class Verbatim:
    """A value that is in its text form already."""

    text: str


@dataclass
class Result:
    """The rows of a query as text, with a type letter for each column."""

    types: str
    rows: list[list[str]]


def cell(value: object) -> str:
    """A value as it is written in a row."""
    match value:
        case str() if value != "NULL" and re.fullmatch(r'[^\x00-\x20"]([^\x00-\x1f]*[^\x00-\x20])?', value):
            return value
        case Decimal() if value.is_finite():
            return format(value, "f")
        case float() if math.isfinite(value):
            return repr(value)
        case _:
            return _nested(value)


def _nested(value: object) -> str:
    match value:
        case None:
            return "NULL"
        case Verbatim():
            return value.text
        case bool() | int() | str():
            return json.dumps(value, ensure_ascii=False)
        case float() | Decimal() if not math.isfinite(value):
            return "NaN" if math.isnan(value) else repr(float(value))
        case float():
            return _nested(Decimal(f"{value + 0.0:.11e}"))
        case Decimal():
            text = format(value, "f")
            return text.rstrip("0").rstrip(".") if "." in text else text
        case bytes():
            return f"\\x{value.hex()}"
        case list():
            return f"[{', '.join(map(_nested, value))}]"
        case tuple():
            return f"{{{', '.join(map(_nested, value))}}}"
        case _:
            raise TypeError(f"values of type {type(value).__name__} are not supported in the corpus")


def date(days: int) -> Verbatim:
    """A date, from the days since 1970; also beyond the years that Python knows."""
    cycles, rest = divmod(days, DAYS_IN_400_YEARS)
    day = dt.date(1970, 1, 1) + dt.timedelta(rest)
    year = day.year + 400 * cycles
    return Verbatim(f"{year:04}-{day:%m-%d}" if 0 <= year <= 9999 else f"{year:+05}-{day:%m-%d}")


def time(nanos: int) -> Verbatim:
    """A time of day, with 0, 3, 6 or 9 fractional digits."""
    seconds, fraction = divmod(nanos, 10**9)
    digits = re.sub(r"(000)+$", "", f"{fraction:09}")
    return Verbatim(f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{digits}".rstrip("."))


def timestamp(nanos: int, zoned: bool) -> Verbatim:
    """A timestamp, from the nanoseconds since 1970; in UTC if it has a time zone."""
    days, rest = divmod(nanos, DAY)
    return Verbatim(f"{date(days).text}T{time(rest).text}{'Z' if zoned else ''}")


def interval(months: int, days: int, nanos: int) -> Verbatim:
    """An interval in the notation of ISO 8601, with its three parts kept apart."""
    return Verbatim(f"P{months}M{days}DT{_nested(Decimal(nanos).scaleb(-9))}S")


def from_arrow(table: pa.Table) -> Result:
    """The rows of an Arrow table."""
    columns = [[cell(_python(scalar)) for scalar in column] for column in table.columns]
    return Result("".join(_letter(f.type) for f in table.schema), [list(row) for row in zip(*columns, strict=True)])


def _python(scalar: Any) -> object:
    kind, types = scalar.type, pa.types
    if not scalar.is_valid:
        return None
    if types.is_dictionary(kind) or types.is_run_end_encoded(kind):
        return _python(scalar.value)
    if types.is_float32(kind) or types.is_float16(kind):
        return float(scalar.cast(pa.float32()).cast(pa.string()).as_py())
    if types.is_map(kind):
        return [_python(entry) for entry in scalar.values]
    if types.is_struct(kind):
        return tuple(_python(scalar[i]) for i in range(kind.num_fields))
    if types.is_nested(kind):
        return [_python(item) for item in scalar.values]
    return _temporal(scalar) if types.is_temporal(kind) else scalar.as_py()


def _temporal(scalar: Any) -> Verbatim:
    kind, types = scalar.type, pa.types
    if types.is_interval(kind):
        return interval(*scalar.value)
    if types.is_date(kind):
        return date(scalar.value if types.is_date32(kind) else scalar.value * NANOS["ms"] // DAY)
    nanos = scalar.value * NANOS[kind.unit]
    if types.is_duration(kind):
        # Whole days are split off, as DuckDB and PostgreSQL do when they subtract timestamps.
        days = abs(nanos) // DAY * (-1 if nanos < 0 else 1)
        return interval(0, days, nanos - days * DAY)
    return time(nanos) if types.is_time(kind) else timestamp(nanos, kind.tz is not None)


def _letter(kind: Any) -> str:
    types = pa.types
    if types.is_dictionary(kind) or types.is_run_end_encoded(kind):
        return _letter(kind.value_type)
    tests = {
        "I": types.is_integer(kind),
        "D": types.is_decimal(kind),
        "R": types.is_floating(kind),
        "B": types.is_boolean(kind),
        "T": type_name(kind) == "string",
        "P": types.is_date(kind) or types.is_timestamp(kind),
    }
    return next((letter for letter, holds in tests.items() if holds), "?")


def columns(schema: pa.Schema) -> str:
    """Names and types as a `# columns:` line has them."""
    return " | ".join(f"{cell(field.name)} {type_name(field.type)}" for field in schema)


def type_name(kind: Any) -> str:
    """The name of a type, without what is only its encoding."""
    types = pa.types
    if types.is_dictionary(kind) or types.is_run_end_encoded(kind):
        return type_name(kind.value_type)
    if types.is_decimal(kind):
        return f"decimal({kind.precision},{kind.scale})"
    if types.is_timestamp(kind):
        return f"timestamp({kind.unit},{kind.tz})" if kind.tz else f"timestamp({kind.unit})"
    if types.is_time(kind) or types.is_duration(kind):
        return f"{'time' if types.is_time(kind) else 'duration'}({kind.unit})"
    if types.is_map(kind):
        return f"map({type_name(kind.key_type)},{type_name(kind.item_type)})"
    if types.is_struct(kind):
        return f"struct({','.join(f'{field.name}:{type_name(field.type)}' for field in kind)})"
    if types.is_nested(kind):
        return f"list({type_name(kind.value_type)})"
    if types.is_floating(kind):
        return f"float{kind.bit_width}"
    family = re.search("string|binary|interval|date32|date64", str(kind))
    return family[0] if family else str(kind)
