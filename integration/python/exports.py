"""Reads every type from every export with DuckDB and pyarrow: python -m exports BINARY FLIGHT_URL HTTP_ADDRESS DIR"""

import csv
import http.client
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import duckdb
import pyarrow as pa
import pyarrow.csv
import pyarrow.dataset
import pyarrow.json
import pyarrow.parquet

AT = "2024-01-02 03:04:05"
# By column: the type in Ancho, the type in DuckDB, and a string that both cast to it.
SCALARS: dict[str, tuple[str, str, str]] = {
    "flag": ("BOOLEAN", "BOOLEAN", "true"),
    "i8": ("TINYINT", "TINYINT", "-128"),
    "i16": ("SMALLINT", "SMALLINT", "-32768"),
    "i32": ("INT", "INTEGER", "-2147483648"),
    "i64": ("BIGINT", "BIGINT", "-9223372036854775807"),
    "u32": ("INT UNSIGNED", "UINTEGER", "4294967295"),
    "u64": ("BIGINT UNSIGNED", "UBIGINT", "18446744073709551615"),
    "f32": ("REAL", "FLOAT", "0.1"),
    "f64": ("DOUBLE", "DOUBLE", "0.30000000000000004"),
    "nan": ("DOUBLE", "DOUBLE", "NaN"),
    "low": ("DOUBLE", "DOUBLE", "-inf"),
    "price": ("DECIMAL(9,2)", "DECIMAL(9,2)", "-1234567.89"),
    "fine": ("DECIMAL(38,20)", "DECIMAL(38,20)", "123456789012345678.12345678901234567891"),
    "wide": ("DECIMAL(50,1)", "DOUBLE", "1.5"),
    "words": ("TEXT", "VARCHAR", ' a,"b"\n\t\\ü🦀'),
    "blank": ("TEXT", "VARCHAR", ""),
    "bytes": ("BYTEA", "BLOB", "jk"),
    "id": ("UUID", "VARCHAR", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380aff"),
    "doc": ("JSON", "VARCHAR", '{"a":1}'),
    "born": ("DATE", "DATE", "0001-01-01"),
    "never": ("DATE", "DATE", "infinity"),
    "clock": ("TIME", "TIME_NS", "23:59:59.123456789"),
    "ts0": ("TIMESTAMP(0)", "TIMESTAMP", AT),
    "ts3": ("TIMESTAMP(3)", "TIMESTAMP", f"{AT}.123"),
    "ts6": ("TIMESTAMP(6)", "TIMESTAMP", "9999-12-31 23:59:59.999999"),
    "ts9": ("TIMESTAMP", "TIMESTAMP_NS", f"{AT}.123456789"),
    "ever": ("TIMESTAMP(6)", "TIMESTAMP", "-infinity"),
    "zoned": ("TIMESTAMPTZ(6)", "TIMESTAMP WITH TIME ZONE", f"{AT}.5+05:30"),
    "span": ("INTERVAL", "INTERVAL", "14 months -3 days 25 hours 0.5 seconds"),
}
# By column: an expression for both, and its type in DuckDB.
NESTED: dict[str, tuple[str, str]] = {
    "items": ("['a, b', NULL, '\"']", "VARCHAR[]"),
    "record": ("{'a': 'x: y', 'b': [DATE '2024-01-02']}", "STRUCT(a VARCHAR, b DATE[])"),
}
COLUMNS: dict[str, tuple[str, str, str]] = {
    name: (f"CAST('{text}' AS {own})", f"CAST('{text}' AS {other})", other)
    for name, (own, other, text) in SCALARS.items()
} | {name: (value, value, other) for name, (value, other) in NESTED.items()}
# Of the columns that are strings in the other formats.
LOGICAL_TYPES = {"id": "UUID", "doc": "JSON"}
ACCEPT = {"csv": "text/csv", "json": "application/json", "arrows": "application/vnd.apache.arrow.stream"}
EXPORTS = ["copy.parquet", "copy.csv", "copy.tsv.gz", "copy.jsonl", "copy.jsonl.zst", "shell.csv", "shell.jsonl"]
EXPORTS += [f"http.{suffix}" for suffix in ACCEPT]


@dataclass
class Ancho:
    binary: str
    url: str
    address: str
    directory: str

    def post(self, sql: str, accept: str = "*/*") -> bytes:
        connection = http.client.HTTPConnection(self.address, timeout=60)
        connection.request("POST", "/v1/sql", sql.encode(), {"Accept": accept})
        response = connection.getresponse()
        body = response.read()
        if response.status != http.client.OK:
            sys.exit(f"{sql}: {body!r}")
        return body

    def export(self, query: str, name: str, escape: bool = False) -> Path:
        """Writes the rows in the way and the format that `name` has."""
        path = Path(self.directory, name)
        path.unlink(missing_ok=True)
        way, suffix = name.split(".")[:2]
        if way == "copy":
            self.post(f"COPY ({query}) TO '{path}'" + " (escape_formulas)" * escape)
        elif way == "http":
            path.write_bytes(self.post(query, ACCEPT[suffix] + "; escape_formulas=true" * escape))
        else:
            command = [self.binary, "sql", "--url", self.url, "--format", suffix.removesuffix("l"), "-c", query]
            path.write_bytes(subprocess.check_output(command + ["--escape-formulas"] * escape))
        return path


def by_duckdb(path: Path, suffix: str, names: list[str]) -> str | None:
    if suffix == "parquet":
        return f"read_parquet('{path}')"
    if suffix in ("csv", "tsv"):
        return f"read_csv('{path}', header = true, all_varchar = true, allow_quoted_nulls = false)"
    types = {name: "VARCHAR" if name == "bytes" else COLUMNS[name][2] for name in names}
    return f"read_json('{path}', columns = {types})" if suffix.startswith("json") else None


def by_pyarrow(path: Path, suffix: str, names: list[str]) -> pa.Table | None:
    if suffix == "parquet":
        return pyarrow.parquet.read_table(path)
    if suffix == "arrows":
        return pa.ipc.open_stream(path.read_bytes()).read_all()
    if suffix == "jsonl":
        # It would infer doubles for these.
        exact = pa.schema([("u64", pa.uint64()), ("fine", pa.decimal128(38, 20))])
        return pyarrow.json.read_json(path, parse_options=pyarrow.json.ParseOptions(explicit_schema=exact))
    if suffix == "json":
        return None
    strings = pyarrow.csv.ConvertOptions(
        column_types=dict.fromkeys(names, pa.string()),
        null_values=[""],
        strings_can_be_null=True,
        quoted_strings_can_be_null=False,
    )
    syntax = pyarrow.csv.ParseOptions(delimiter="," if suffix == "csv" else "\t", newlines_in_values=True)
    return pyarrow.csv.read_csv(path, parse_options=syntax, convert_options=strings)


def differences(rows: str, suffix: str, names: list[str]) -> list[str]:
    """The columns that do not have their value and then NULL. In Parquet, they must have their type too."""
    duckdb.execute(f"CREATE OR REPLACE TABLE found AS FROM {rows}")
    problems = []
    for name in names:
        _, expected, kind = COLUMNS[name]
        value = name
        if name == "bytes" and suffix not in ("parquet", "arrows"):
            value = f"unhex({name})"
        elif name == "doc" or (name in NESTED and suffix in ("csv", "tsv")):
            value = f"TRY_CAST({name} AS JSON)"
        same = f"TRY_CAST({value} AS {kind}) IS NOT DISTINCT FROM {expected}"
        first, second = duckdb.execute(f"SELECT {same}, {name}::VARCHAR, typeof({name}) FROM found").fetchall()
        has_type = first[2] == LOGICAL_TYPES.get(name, kind) or name == "span" or not rows.startswith("read_parquet")
        if not first[0] or second[1] is not None or not has_type:
            problems.append(f"{name} is {first[1]!r} and {second[1]!r} of type {first[2]}")
    return problems


def check_types(ancho: Ancho, export: str) -> list[str]:
    suffix = export.split(".")[1]
    names = list(SCALARS if export.startswith(("copy.csv", "copy.tsv")) else COLUMNS)
    path = ancho.export(f"SELECT {', '.join(names)} FROM typed ORDER BY n", export)
    problems = []
    if rows := by_duckdb(path, suffix, names):
        problems += [f"{export} in DuckDB: {problem}" for problem in differences(rows, suffix, names)]
    if (table := by_pyarrow(path, suffix, names)) is not None:
        # DuckDB imports no Decimal256.
        duckdb.register("parsed", table.drop_columns("wide").append_column("wide", table["wide"].cast(pa.float64())))
        problems += [f"{export} in pyarrow: {problem}" for problem in differences("parsed", suffix, names)]
    return problems


def check_names_and_formulas(ancho: Ancho) -> list[str]:
    problems = []
    twice = "SELECT * FROM (SELECT 1 AS k) a, (SELECT 2 AS k) b"
    for export, read in [("copy.parquet", pyarrow.parquet.read_table), ("copy.jsonl", pyarrow.json.read_json)]:
        if (rows := read(ancho.export(twice, export)).to_pylist()) != [{"k": 1, "k_2": 2}]:
            problems.append(f"{export}: {rows}")
    formulas = "SELECT '=1+1' AS \"=a\", '+1' AS b, '-1' AS c, '@SUM(1,1)' AS d, -1 AS e, -0.5 AS f, 'a=b' AS g"
    for export in ["copy.csv", "shell.csv", "http.csv"]:
        for mark in ["", "'"]:
            found = list(csv.reader(ancho.export(formulas, export, bool(mark)).read_text().splitlines()))
            strings = [mark + text for text in ["=1+1", "+1", "-1", "@SUM(1,1)"]]
            if found != [[f"{mark}=a", *"bcdefg"], [*strings, "-1", "-0.5", "a=b"]]:
                problems.append(f"{export}: {found}")
    return problems


def check_other_separators(ancho: Ancho) -> list[str]:
    """No cell is a formula for a spreadsheet that splits at semicolons or tabs."""
    problems = []
    query = """SELECT 1 AS "n;=1", 'a;=1+1' AS a, 'a\t@b\n+c' AS b, 'a;"=1' AS c, 'a;b-c' AS d"""
    for export in ["copy.csv", "shell.csv", "http.csv"]:
        nested = export != "copy.csv"
        with ancho.export(query + ", ['-a;=1'] AS e" * nested, export, True).open(newline="") as file:
            names, row = csv.reader(file)
        expected = ["1", "a;'=1+1", "a\t'@b\n'+c", "a;'\"=1", "a;b-c"] + ['["-a;\'=1"]'] * nested
        if names[0] != "n;'=1" or row != expected:
            problems.append(f"{export}: {names} {row}")
    return problems


def check_partitions(ancho: Ancho) -> list[str]:
    keys = [None, "", "null", "../a/b", "x=y%2F", "ü *?[#+\\"]
    cases = " ".join(f"WHEN {n} THEN '{key}'" for n, key in enumerate(keys) if key is not None)
    columns = f"CASE value % 6 {cases} END AS k, value AS v, value / 54000 AS n"
    ancho.post(f"CREATE OR REPLACE TABLE keyed AS SELECT {columns} FROM range(54006)")
    expected = [(v, keys[v % 6], v // 54000) for v in range(54006)]
    problems = []
    for suffix, rows in [("csv", "keyed"), ("parquet", "(SELECT * FROM keyed ORDER BY v DESC)")]:
        path = Path(ancho.directory, f"hive-{suffix}")
        ancho.post(f"COPY {rows} TO '{path}' (format {suffix}, partition_by (k, n))")
        if duckdb.execute(f"SELECT v, k, n FROM '{path}/**/*.{suffix}' ORDER BY v").fetchall() != expected:
            problems.append(f"{path.name} has other rows in DuckDB")
        dataset = pyarrow.dataset.dataset(path, format=suffix, partitioning="hive")
        if [tuple(row.values()) for row in dataset.to_table().sort_by("v").to_pylist()] != expected:
            problems.append(f"{path.name} has other rows in pyarrow")
        files = [file.to_table()["v"].to_pylist() for file in dataset.get_fragments()]
        if len(files) != 2 * len(keys) or ("ORDER" in rows and any(v != sorted(v, reverse=True) for v in files)):
            problems.append(f"{path.name} lacks one file for each partition, in the order of the query")
    return problems


def main(ancho: Ancho) -> None:
    values = ", ".join(f"{own} AS {name}" for name, (own, _, _) in COLUMNS.items())
    ancho.post(f"CREATE OR REPLACE TABLE typed AS SELECT 1 AS n, {values}")
    ancho.post("INSERT INTO typed (n) VALUES (2)")
    problems = [problem for export in EXPORTS for problem in check_types(ancho, export)]
    problems += check_names_and_formulas(ancho) + check_other_separators(ancho) + check_partitions(ancho)
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main(Ancho(*sys.argv[1:]))
