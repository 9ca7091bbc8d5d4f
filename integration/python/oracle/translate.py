"""Translates what only Ancho's dialect has into DuckDB's or PostgreSQL's, where that cannot change the meaning."""

import re
from collections.abc import Callable

QUOTED = re.compile(r"""'(?:[^']|'')*'|"(?:[^"]|"")*"|--[^\n]*""")
STORAGE_ONLY = re.compile(r"\s*(OPTIMIZE|VACUUM|CHECKPOINT|(CREATE|DROP)\s+INDEX)\b", re.IGNORECASE)

# Arrow's name of a type: DuckDB's, PostgreSQL's.
ARROW_TYPES = {
    "Boolean": ("BOOLEAN", "BOOLEAN"),
    "Int8": ("TINYINT", "SMALLINT"),
    "Int16": ("SMALLINT", "SMALLINT"),
    "Int32": ("INTEGER", "INTEGER"),
    "Int64": ("BIGINT", "BIGINT"),
    "UInt8": ("UTINYINT", "SMALLINT"),
    "UInt16": ("USMALLINT", "INTEGER"),
    "UInt32": ("UINTEGER", "BIGINT"),
    "UInt64": ("UBIGINT", "NUMERIC(20)"),
    "Float32": ("REAL", "REAL"),
    "Float64": ("DOUBLE", "DOUBLE"),
    "Date(32|64)": ("DATE", "DATE"),
    "(Large)?Utf8(View)?": ("TEXT", "TEXT"),
    "(Large)?Binary(View)?": ("BLOB", "BYTEA"),
    r"Decimal\d+(\(.*\))": (r"DECIMAL\1", r"DECIMAL\1"),
    r"Time(32|64)\(.*\)": ("TIME", "TIME"),
    r"Timestamp\((Second|s)(, None)?\)": ("TIMESTAMP_S", "TIMESTAMP(0)"),
    r"Timestamp\((Millisecond|ms)(, None)?\)": ("TIMESTAMP_MS", "TIMESTAMP(3)"),
    r"Timestamp\((Microsecond|µs|us)(, None)?\)": ("TIMESTAMP", "TIMESTAMP"),
    r"Timestamp\((Nanosecond|ns)(, None)?\)": ("TIMESTAMP_NS", "TIMESTAMP"),
    r'Timestamp\(\w+, (Some\()?"(UTC|\+00:00)"\)?\)': ("TIMESTAMPTZ", "TIMESTAMPTZ"),
}

WORDS = {
    "duckdb": {
        r"\b(TINYINT|SMALLINT|BIGINT|INTEGER)\s+UNSIGNED\b": r"U\1",
        r"\bINT\s+UNSIGNED\b": "UINTEGER",
        r"\bLEFT\s+(SEMI|ANTI)\s+JOIN\b": r"\1 JOIN",
        r"\)\s*((?:IGNORE|RESPECT)\s+NULLS)\b(?!\s*\))": r" \1)",
    },
    "postgres": {
        r"\bDOUBLE\b(?!\s+PRECISION)": "DOUBLE PRECISION",
        r"\bFLOAT\b(?!\s*\()": "REAL",
        r"\bTINYINT\b": "SMALLINT",
        r"\bSTRING\b": "TEXT",
    },
}


def translate(sql: str, engine: str) -> str | None:
    """The statement for `duckdb` or `postgres`; None if it changes only how rows are stored."""
    if STORAGE_ONLY.match(sql):
        return None
    sql = _without_storage_clauses(sql)
    sql = _replace_calls(sql, "arrow_cast", lambda args: _cast(args, engine))
    sql = _replace_calls(sql, "make_array", lambda args: f"(ARRAY[{', '.join(args)}])")
    sql = _name_series(sql)
    if engine == "duckdb":
        sql = _replace_calls(sql, "named_struct", _struct)
        if re.search(r"\(\s*VALUES\b", _masked(sql), re.IGNORECASE):
            sql = _replace(sql, r"\bcolumn(\d+)\b", lambda match: f"col{int(match[1]) - 1}")
    else:
        sql = _name_subqueries(sql)
    for pattern, replacement in WORDS[engine].items():
        sql = _replace(sql, pattern, replacement)
    return sql


def _masked(sql: str) -> str:
    """The statement with strings, quoted names and comments blanked out, at the same length."""
    return QUOTED.sub(lambda match: (" " if match[0][0] == "-" else "§") * len(match[0]), sql)


def _replace(sql: str, pattern: str, replacement: str | Callable[[re.Match[str]], str]) -> str:
    for match in reversed(list(re.finditer(pattern, _masked(sql), re.IGNORECASE))):
        text = match.expand(replacement) if isinstance(replacement, str) else replacement(match)
        sql = sql[: match.start()] + text + sql[match.end() :]
    return sql


def _arguments(sql: str, start: int) -> tuple[list[str], int]:
    """The arguments that begin after an opening parenthesis, and the position after the closing one."""
    arguments, depth, begin = [], 0, start
    for position, char in enumerate(_masked(sql)[start:], start):
        if depth == 0 and char in ",)":
            arguments.append(sql[begin:position].strip())
            begin = position + 1
            if char == ")":
                return arguments, begin
        depth += (char in "([{") - (char in ")]}")
    return arguments, len(sql)


def _replace_calls(sql: str, function: str, rewrite: Callable[[list[str]], str | None]) -> str:
    # From right to left, so that inner calls come first and earlier positions stay valid.
    for match in reversed(list(re.finditer(rf"\b{function}\s*\(", _masked(sql), re.IGNORECASE))):
        arguments, end = _arguments(sql, match.end())
        if (text := rewrite(arguments)) is not None:
            sql = sql[: match.start()] + text + sql[end:]
    return sql


def _without_storage_clauses(sql: str) -> str:
    if not re.match(r"\s*CREATE\s+(OR\s+REPLACE\s+)?TABLE\b", sql, re.IGNORECASE):
        return sql
    masked = _masked(sql)
    for match in reversed(list(re.finditer(r"\b(PARTITION\s+BY|WITH)\s*\(", masked, re.IGNORECASE))):
        before = masked[: match.start()]
        if before.count("(") == before.count(")"):
            sql = sql[: match.start()] + sql[_arguments(sql, match.end())[1] :]
    return sql


def _cast(arguments: list[str], engine: str) -> str | None:
    target = _type(arguments[-1].strip("'"), engine)
    return f"CAST({arguments[0]} AS {target})" if target and len(arguments) == 2 else None


def _type(arrow: str, engine: str) -> str | None:
    if dictionary := re.fullmatch(r"Dictionary\(\w+,\s*(.*)\)", arrow):
        return _type(dictionary[1], engine)
    if (items := re.fullmatch(r"(?:Large)?List\((.*)\)", arrow)) and (item := _type(items[1], engine)):
        return f"{item}[]"
    for pattern, names in ARROW_TYPES.items():
        if match := re.fullmatch(pattern, arrow):
            return match.expand(names[engine == "postgres"])
    return None


def _struct(arguments: list[str]) -> str:
    return f"({{{', '.join(f'{k}: {v}' for k, v in zip(arguments[::2], arguments[1::2], strict=False))}}})"


def _has_alias(rest: str) -> bool:
    keywords = "WHERE|GROUP|ORDER|HAVING|LIMIT|OFFSET|UNION|EXCEPT|INTERSECT|WINDOW|ON|USING"
    joins = "JOIN|INNER|LEFT|RIGHT|FULL|CROSS|NATURAL"
    return re.match(rf"\s*(?!({keywords}|{joins})\b)[\w§]", rest, re.IGNORECASE) is not None


def _name_series(sql: str) -> str:
    """Ancho calls the column of a series `value`."""
    for match in reversed(
        list(re.finditer(r"\b(?:FROM|JOIN)\s+(generate_series|range)\s*\(", _masked(sql), re.IGNORECASE))
    ):
        end = _arguments(sql, match.end())[1]
        rest = _masked(sql)[end:]
        if not _has_alias(rest):
            sql = f"{sql[:end]} AS {match[1]}(value){sql[end:]}"
        elif alias := re.match(r"\s*(AS\s+|(?!AS\b))\w+\b(?!\s*\()", rest, re.IGNORECASE):
            sql = f"{sql[: end + alias.end()]}(value){sql[end + alias.end() :]}"
    return sql


def _name_subqueries(sql: str) -> str:
    """PostgreSQL before version 16 needs an alias for a subquery in FROM."""
    pattern = r"(?<!DISTINCT )\b(?:FROM|JOIN)\s*\((?=\s*(SELECT|VALUES|WITH)\b)"
    for match in reversed(list(re.finditer(pattern, _masked(sql), re.IGNORECASE))):
        end = _arguments(sql, match.end())[1]
        if not _has_alias(_masked(sql)[end:]):
            sql = f"{sql[:end]} AS unnamed_{match.start()}{sql[end:]}"
    return sql
