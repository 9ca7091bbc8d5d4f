"""Checks that columns of JSON paths change no answer and no stored byte, and that queries read them."""

import argparse
import re
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from random import Random

import duckdb
import psycopg
import pyarrow as pa
from oracle.ancho import Cluster
from oracle.engine import SqlError
from oracle.postgres import server

from .comparison import Rows, mismatch, normalized
from .engines import Engine
from .json_documents import Documents
from .json_queries import TABLE, Queries, Target, literal
from .syntax import Dialect

_OFF = "/*+ disable_rules(ancho_json_paths) */"
_COLUMNS = "n BIGINT, changes INT, doc JSON, bin JSONB"
_STORED = f"SELECT n, changes, CAST(doc AS TEXT), CAST(bin AS TEXT) FROM {TABLE}"
_UNITS = {"": 1, "K": 1e3, "M": 1e6}

Reader = Callable[[str], Rows]


def _reader(connection: psycopg.Connection) -> Reader:
    def rows(sql: str) -> Rows:
        try:
            return [tuple(map(normalized, row)) for row in connection.execute(sql.encode())]
        except psycopg.DatabaseError as error:
            raise SqlError(f"{error.sqlstate}: {error}") from error

    return rows


def _indexed_rows(plan: Rows) -> float:
    counters = re.findall(r"json_rows_indexed=([\d.]+) ?([KM]?)", str(plan))
    return sum(float(number) * _UNITS[unit] for number, unit in counters)


@dataclass
class Seed:
    """The run of one seed. Writes go to `port`, which is Ancho's, and to `postgres`, which says what must be stored."""

    seed: int
    arguments: argparse.Namespace
    flight: Engine
    port: psycopg.Connection
    postgres: psycopg.Connection
    counts: Counter[str]

    def __post_init__(self) -> None:
        self.rng = Random(f"{self.seed}/json")
        self.documents = Documents(Random(f"{self.seed}/documents"), self.arguments.rows)
        self.duck = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})

    def run(self, snapshots: str) -> None:
        """Checks the table after its load, changes, compaction and restore."""
        rows = self.arguments.rows
        self._write(f"DROP TABLE IF EXISTS {TABLE}")
        self.postgres.execute(f"CREATE TABLE {TABLE} ({_COLUMNS})".encode())
        key = self.rng.choice(["", ", PRIMARY KEY (n)"])
        options = f"snapshots_location = 'file://{snapshots}/{self.seed}/'"
        layout = f"WITH ({options}) PARTITION BY (bucket({self.rng.choice([1, 2])}, n))"
        self.port.execute(f"CREATE TABLE {TABLE} ({_COLUMNS}{key}) {layout}".encode())
        self._load(range(rows))
        self._check("the load")
        # A file with other types, one without columns, and rows in the tail.
        for first, count in ((rows, rows), (2 * rows, 200), (3 * rows, 3)):
            self._load(range(first, first + count))
        self._change()
        self._check("changes")
        self.port.execute(f"OPTIMIZE TABLE {TABLE}".encode())
        self._check("compaction")
        self.flight.execute(f"CREATE SNAPSHOT OF {TABLE}")
        snapshots = f"SELECT snapshot_id FROM system.snapshots WHERE table_name = '{TABLE}' ORDER BY version"
        (snapshot,) = self.flight.rows(snapshots)[-1]
        self.flight.execute(f"UPDATE {TABLE} SET doc = '{{}}' WHERE n % 2 = 0")
        self.flight.execute(f"RESTORE TABLE {TABLE} FROM SNAPSHOT '{snapshot}'")
        self._check("the restore")
        self._write(f"DROP TABLE {TABLE}")

    def _write(self, sql: str) -> None:
        found, expected = (connection.execute(sql.encode()).rowcount for connection in (self.port, self.postgres))
        if found != expected:
            self._fail("a write", sql, f"{found} rows, expected {expected}")

    def _load(self, numbers: range) -> None:
        texts = [self.documents.document(number) for number in numbers]
        for connection in (self.port, self.postgres):
            with connection.cursor().copy(f"COPY {TABLE} FROM STDIN".encode()) as copy:
                for number, text in zip(numbers, texts, strict=True):
                    copy.write_row((number, 0, text, text))

    def _change(self) -> None:
        queries = Queries(self.rng, self.documents, Target.POSTGRESQL)
        text = literal(self.documents.document(0) or self.documents.document(1) or "null")
        self._write(f"UPDATE {TABLE} SET changes = changes + 1 WHERE n % 5 = 1 AND {queries.condition()}")
        self._write(f"UPDATE {TABLE} SET doc = {text}, bin = {text} WHERE n % 50 = 7")
        self._write(f"DELETE FROM {TABLE} WHERE n % 7 = 2 AND {queries.condition()}")
        self._write(f"INSERT INTO {TABLE} SELECT -1 - n, 0, doc, bin FROM {TABLE} WHERE n % 11 = 0")

    def _check(self, phase: str) -> None:
        port, postgres = _reader(self.port), _reader(self.postgres)
        stored = postgres(_STORED)
        for reader in (port, self.flight.rows):
            self._compare(phase, _STORED, reader, {"the text": lambda: stored})
        self._mirror(stored)
        self._check_reads(phase, len(stored))
        for number in range(self.arguments.queries):
            seed = f"{self.seed}/{phase}/{number}"
            ancho, duck, same = (Queries(Random(seed), self.documents, target) for target in Target)
            self._examine(phase, self.flight.rows, ancho.query(), self._in_duckdb, duck.query(), duck.has_oracle)
            sql = same.query()
            self._examine(phase, port, sql, postgres, sql, has_oracle=True)

    def _mirror(self, stored: Rows) -> None:
        texts = [row[2] for row in stored]
        quoted = [self.documents.quoted.get(text, text) if isinstance(text, str) else None for text in texts]
        self.duck.register("loaded", pa.table({"n": [row[0] for row in stored], "doc": texts, "quoted": quoted}))
        self.duck.execute(
            f"CREATE OR REPLACE TABLE {TABLE} AS SELECT n, doc::JSON doc, quoted::JSON quoted FROM loaded"
        )

    def _in_duckdb(self, sql: str) -> Rows:
        return [tuple(map(normalized, row)) for row in self.duck.execute(sql).fetchall()]

    def _check_reads(self, phase: str, rows: int) -> None:
        """Otherwise equal answers would prove nothing."""
        for reader, column in ((self.flight.rows, "doc"), (_reader(self.port), "doc"), (_reader(self.port), "bin")):
            sql = f"EXPLAIN ANALYZE SELECT {column} ->> 'kind', count(*) FROM {TABLE} GROUP BY 1"
            if (indexed := _indexed_rows(reader(sql))) < rows / 2:
                self._fail(phase, sql, f"only {indexed} of {rows} rows came from path columns")
        sql = f"{_OFF} EXPLAIN ANALYZE SELECT doc ->> 'kind' FROM {TABLE}"
        if _indexed_rows(self.flight.rows(sql)):
            self._fail(phase, sql, "path columns were read with the rule off")

    def _examine(self, phase: str, ancho: Reader, sql: str, oracle: Reader, its_sql: str, has_oracle: bool) -> None:
        expected: dict[str, Callable[[], Rows]] = {"the rule off": lambda: ancho(f"{_OFF} {sql}")}
        if has_oracle:
            expected["DuckDB" if oracle == self._in_duckdb else "PostgreSQL"] = lambda: oracle(its_sql)
        self._compare(phase, sql, ancho, expected)

    def _compare(self, phase: str, sql: str, ancho: Reader, expected: dict[str, Callable[[], Rows]]) -> None:
        try:
            found = ancho(sql)
            for name, rows in expected.items():
                self.counts[f"comparisons with {name}"] += 1
                if problem := mismatch(rows(), found):
                    self._fail(phase, sql, f"against {name}: {problem}")
        except SqlError as error:
            self._fail(phase, sql, str(error))

    def _fail(self, phase: str, sql: str, problem: str) -> None:
        self.counts["failures"] += 1
        print(f"-- FAILURE at seed {self.seed}, after {phase}: {problem[:2000]}\n{sql};", flush=True)


def main() -> int:
    """Returns 0 if no answer differs, and path columns were read."""
    parser = argparse.ArgumentParser(prog="python -m generator.json_paths", description=__doc__)
    parser.add_argument("--url", required=True, help=f"the Flight SQL address of a local cluster; replaces {TABLE}")
    parser.add_argument("--postgres-url", required=True, help="its postgresql:// URL")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run")
    parser.add_argument("--rows", type=int, default=2400, help="documents of the first load; at least 2,400")
    parser.add_argument("--queries", type=int, default=10, help="queries in each dialect and each of four phases")
    arguments = parser.parse_args()
    counts: Counter[str] = Counter()
    with (
        server() as oracle,
        tempfile.TemporaryDirectory(prefix="ancho-generator-") as snapshots,
        closing(Cluster(arguments.url)) as flight,
        psycopg.connect(arguments.postgres_url, autocommit=True, prepare_threshold=None) as port,
        psycopg.connect(oracle.address, autocommit=True, prepare_threshold=None) as postgres,
    ):
        for seed in range(arguments.seed, arguments.seed + arguments.seeds):
            Seed(seed, arguments, Engine(flight, Dialect.ANCHO), port, postgres, counts).run(snapshots)
    print(*(f"{name}: {count}" for name, count in sorted(counts.items())), sep="\n")
    return int(counts["failures"] > 0)


if __name__ == "__main__":
    sys.exit(main())
