"""Runs each statement under other literals, between writes, DDL and revocations, with and without the plan cache.

It needs a secure cluster, in which it replaces the user gen_reader and the tables gen0 to gen4 and gen_reals.
"""

import argparse
import re
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from random import Random

from oracle.ancho import ERROR_KIND, Cluster
from oracle.engine import SqlError

from . import values
from .comparison import Rows, mismatch, normalized
from .datatypes import Kind
from .dml import Write
from .engines import Engine
from .layouts import Database
from .modes import GENERAL, JOINS
from .syntax import Dialect

_READER = "gen_reader"
_STATEMENTS_PER_SEED = 20
# The third run is the first from a generic plan.
_RUNS = 6
_CHANGE_SHARE = 0.2

_LITERAL = r"(?:(?:DATE |TIMESTAMP )?'[^']*'|-?\d+(?:\.\d+)?(?![\w.]))"
_COMPARED = re.compile(
    rf" (?:=|<>|<=?|>=?) {_LITERAL}| BETWEEN {_LITERAL} AND {_LITERAL}| IN \({_LITERAL}(?:, {_LITERAL})*\)"
)
_PATTERN = re.compile(r"(?<=LIKE )'[^']*%[^']*'(?! ESCAPE)")
_PATTERNS = ("'a%'", "'%b'", "'%B%'", "'_b%'", "'a%n'", "'%c%'", "'%'")
_PAGE = re.compile(r"(?<= OFFSET )\d+$")
_PAGE_SHARE = 0.8
_OFFSETS = ("0", "1", "3", "4", "5", "11", "12", "30", "2000", "5000000000")
_LIMITS = ("LIMIT 5 ", "LIMIT 5 ", "LIMIT 1 ", "LIMIT 40 ", "LIMIT 0 ", "LIMIT NULL ", "")
_KINDS = {"'": Kind.STRING, "D": Kind.DATE, "T": Kind.TIMESTAMP}
_CONDITIONS = (
    "{0}.d < 2.5",
    "{0}.x <> 2",
    "{0}.k = 2",
    "{0}.id BETWEEN 1 AND 60",
    "{0}.j IN (1, 2, 3, 4)",
    "{0}.k IN (1, 2) AND {0}.k NOT IN (3, 4)",
    "{0}.x > 1 AND {0}.x > 2 AND {0}.x < 7",
    "({0}.x = 1 OR {0}.s = 'a')",
    "{0}.s >= 'a'",
    "{0}.x >= 2",
    "{0}.s NOT LIKE 'a%'",
    "lower({0}.s) LIKE 'a%'",
    "upper({0}.s) ILIKE 'a%'",
)
_SUBQUERIES = (
    "a.k IN (SELECT id FROM gen2 WHERE x IN (1, 2, 3))",
    "a.k NOT IN (SELECT k FROM gen2 WHERE x = 2)",
    "NOT EXISTS (SELECT 1 FROM gen2 i WHERE i.id = a.k AND i.x > 2)",
    "a.j <= (SELECT count(*) FROM gen2 i WHERE i.k = a.k AND i.x <> 2)",
    "a.x <= (SELECT max(x) FROM gen2 WHERE id < 7)",
    "a.e > (SELECT avg(e) FROM gen2 WHERE k <= (SELECT min(k) FROM gen3 WHERE x > 2))",
    "a.k <> (SELECT k FROM gen2 WHERE id = 3)",
    "a.k IN (SELECT id FROM gen_reals WHERE r > 1.2)",
    "a.x <= (SELECT count(*) FROM gen_reals WHERE r BETWEEN 1.2 AND 2.5)",
)
_SUBQUERY_SHARE = 0.4
_FORMS = (
    "SELECT count(*), count(DISTINCT a.k), sum(a.e) FROM {} WHERE {}",
    "SELECT a.s, count(*), max(a.d) FROM {} WHERE {} GROUP BY 1",
    "SELECT a.id, a.e FROM {} WHERE {} ORDER BY 2 DESC, 1 LIMIT 5",
    "SELECT a.id, a.e FROM {} WHERE {} ORDER BY 2 DESC, 1 {}OFFSET 5",
    "SELECT a.s, 100.0 * count(*) / (SELECT count(*) + 1 FROM gen0 WHERE x > 2) AS share FROM {} WHERE {} GROUP BY 1",
)


def _dashboard(rng: Random, joins: int) -> str:
    """A query over the tables of `--joins` of the kind that gets a generic plan, which few others of the generator do."""
    sources = ("gen0 a", "JOIN gen1 b ON a.k = b.id", f"{rng.choice(('', 'LEFT '))}JOIN gen3 c ON a.j = c.id")
    conditions = [rng.choice(_CONDITIONS).format(alias) for alias in "abc"[: joins + 1]]
    form = rng.choice(_FORMS)
    if rng.random() < _SUBQUERY_SHARE:
        conditions.append(rng.choice(_SUBQUERIES))
    return form.format(" ".join(sources[: joins + 1]), " AND ".join(conditions), rng.choice(_LIMITS))


def varied(rng: Random, sql: str) -> str:
    """The statement with other literals in its comparisons and searches, and mostly another page.

    Equal comparisons stay equal, as `GROUP BY` needs.
    """
    if _PAGE.search(sql) and rng.random() < _PAGE_SHARE:
        sql = _PAGE.sub(rng.choice(_OFFSETS), sql)
    replaced: dict[str, str] = {}

    def other(literal: re.Match[str]) -> str:
        kind = _KINDS.get(literal[0][0], Kind.DECIMAL if "." in literal[0] else Kind.INT)
        return rng.choice([text for text in values.pool(kind, special_doubles=False) if text != literal[0]])

    sql = _PATTERN.sub(lambda found: replaced.setdefault(found[0], rng.choice(_PATTERNS)), sql)
    return _COMPARED.sub(lambda found: replaced.setdefault(found[0], re.sub(_LITERAL, other, found[0])), sql)


@dataclass(frozen=True)
class _Answer:
    """The columns and rows of a query, or the kind of its error."""

    outcome: str
    rows: Rows


def _answer(cluster: Cluster, sql: str) -> _Answer:
    try:
        table = cluster.query(sql)
    except SqlError as error:
        kind = ERROR_KIND.search(str(error))
        return _Answer(f"error {kind[1] if kind else error}", [])
    columns = (column.to_pylist() for column in table.columns)
    return _Answer(str(table.schema), [tuple(map(normalized, row)) for row in zip(*columns, strict=True)])


class _Run:
    """The admin changes the cluster, and the reader queries it."""

    def __init__(self, admin: Cluster, reader: Cluster) -> None:
        self._admin = Engine(admin, Dialect.ANCHO)
        self._reader = reader
        self._serial = count()
        self.runs = 0
        self.answered = 0
        self.differences = 0

    def _compare(self, sql: str) -> None:
        # A new text with a hint is found in the cache neither by itself nor by its shape.
        uncached = f"/*+ disable_rules(ancho_generic_plans) */ /* {next(self._serial)} */ {sql}"
        actual, expected = _answer(self._reader, sql), _answer(self._reader, uncached)
        difference = mismatch(expected.rows, actual.rows)
        if actual.outcome != expected.outcome:
            difference = f"{actual.outcome}, expected {expected.outcome}"
        if difference:
            self.differences += 1
            print(f"-- DIFFERENCE: {difference}\n{sql};", flush=True)
        self.runs += 1
        self.answered += not actual.outcome.startswith("error")

    def _change(self, rng: Random, database: Database, sql: str) -> None:
        read = [stored for stored in database.stored if re.search(rf"\b{stored.table.name}\b", sql)]
        stored = rng.choice(read or database.stored)
        name = stored.table.name
        change = rng.choice(("delete", "update", "update", "column", "create", "revoke", "revoke"))
        if change == "delete":
            self._admin.execute(f"DELETE FROM {name} WHERE id % 11 = {rng.randrange(11)}")
        elif change == "update":
            # A key or a partition column may refuse it.
            with suppress(SqlError):
                self._admin.execute(f"UPDATE {name} SET k = {rng.randrange(5)} WHERE id % 7 = {rng.randrange(7)}")
        elif change == "column":
            self._admin.execute(f"ALTER TABLE {name} ADD COLUMN added{next(self._serial)} INT")
        elif change == "create":
            self._admin.create(stored)
            self._admin.execute(f"GRANT SELECT ON {name} TO {_READER}")
        else:
            self._admin.execute(f"REVOKE SELECT ON {name} FROM {_READER}")
            self._compare(varied(rng, sql))
            self._admin.execute(f"GRANT SELECT ON {name} TO {_READER}")

    def _create_reals(self) -> None:
        """The REALs nearest to the decimal literals, which lie on either side of them."""
        numbers = enumerate(values.pool(Kind.DECIMAL, special_doubles=False), 1)
        rows = ", ".join(f"({identifier}, {number})" for identifier, number in numbers)
        self._admin.execute("DROP TABLE IF EXISTS gen_reals")
        self._admin.execute("CREATE TABLE gen_reals (id BIGINT, r REAL)")
        self._admin.execute(f"INSERT INTO gen_reals VALUES {rows}")
        self._admin.execute(f"GRANT SELECT ON gen_reals TO {_READER}")

    def seed(self, seed: int, statements: int) -> None:
        """Checks so many statements over the tables of a seed."""
        database = (JOINS if seed % 2 else GENERAL).database(seed)
        for stored in database.stored:
            self._admin.create(stored)
            self._admin.execute(f"GRANT SELECT ON {stored.table.name} TO {_READER}")
        if seed % 2:
            self._create_reals()
        rng = Random(f"{seed}/reuse")
        for number, written in zip(range(statements), _queries(seed, database), strict=False):
            print(f"-- seed {seed}, statement {number + 1}", flush=True)
            sql = written
            for _ in range(_RUNS):
                self._compare(sql)
                if rng.random() < _CHANGE_SHARE:
                    self._change(rng, database, sql)
                    # Only the same text finds a plan that is not generic.
                    self._compare(sql)
                sql = varied(rng, sql)


def _queries(seed: int, database: Database) -> Iterator[str]:
    """Odd seeds alternate between dashboard queries and those of `--joins`; even ones have the general mix."""
    for number in count(1):
        if seed % 2:
            yield _dashboard(Random(f"{seed}/dashboard/{number}"), (number - 1) % 3)
        statement = (JOINS if seed % 2 else GENERAL).generate(database, seed, number).statement
        if not isinstance(statement, Write):
            yield statement.sql(Dialect.ANCHO)


def _connect(url: str, ca: Path, user: str, password: str) -> Cluster:
    options = {"username": user, "password": password}
    return Cluster(url, options | {"adbc.flight.sql.client_option.tls_root_certs": ca.read_text()})


def main() -> int:
    """Returns 0 if there is no difference, and most runs gave rows."""
    parser = argparse.ArgumentParser(prog="python -m generator.reuse", description=__doc__)
    parser.add_argument("--url", required=True, help="the Flight SQL address, such as grpc+tls://127.0.0.1:50051")
    parser.add_argument("--ca", required=True, type=Path, help="the certificate of the cluster's authority")
    parser.add_argument("--password", required=True, help="that of the user admin")
    parser.add_argument("--seed", type=int, default=1, help=f"the first seed; each gives {_STATEMENTS_PER_SEED}")
    parser.add_argument("--statements", type=int, default=100, help="how many statements to check")
    arguments = parser.parse_args()
    with closing(_connect(arguments.url, arguments.ca, "admin", arguments.password)) as admin:
        password = arguments.password.replace("'", "''")
        admin.execute(f"DROP USER IF EXISTS {_READER}")
        admin.execute(f"CREATE USER {_READER} PASSWORD '{password}' ROLE none")
        with closing(_connect(arguments.url, arguments.ca, _READER, arguments.password)) as reader:
            run = _Run(admin, reader)
            for seed, left in enumerate(range(arguments.statements, 0, -_STATEMENTS_PER_SEED), arguments.seed):
                run.seed(seed, min(left, _STATEMENTS_PER_SEED))
    print(f"{run.answered} of {run.runs} runs gave rows; {run.differences} differences")
    return int(run.differences > 0 or 2 * run.answered < run.runs)


if __name__ == "__main__":
    sys.exit(main())
