"""Tests of the generator that need no cluster. A second DuckDB, with faults put in, stands in for Ancho."""

import math
import re
import unittest
from decimal import Decimal

from oracle.engine import SqlError

from .checks import Outcome
from .comparison import mismatch, normalized
from .engines import DuckDb, Engine, Engines
from .hints import HINTS, RULES_OFF_HINT
from .layouts import random_database
from .modes import GENERAL, JOINS, OPERATORS, POSTGRESQL
from .refusals import is_documented_refusal
from .relational import Query
from .runner import Runner
from .statements import Check, generate
from .syntax import Dialect


class Faulty(DuckDb):
    """Changes each statement before it runs."""

    def __init__(self, change):
        super().__init__()
        self.change = change

    def query(self, sql):
        return super().query(self.change(sql))

    def execute(self, sql):
        return super().execute(self.change(sql))


def run(change, statements, oracle_too=False, shrink=0, mode=GENERAL):
    oracle = Faulty(change) if oracle_too else DuckDb()
    printed = []
    engines = Engines(Engine(Faulty(change), Dialect.DUCKDB), Engine(oracle, Dialect.DUCKDB))
    runner = Runner(engines, printed.append, shrink, mode=mode)
    runner.run(1, statements)
    return runner, [text for text in printed if text.startswith("-- DIFFERENCE")]


def checks_of(reports):
    return {re.search(r"\(check: (.*)\)", report).group(1) for report in reports}


class Checks(unittest.TestCase):
    def test_statements_are_valid_and_a_correct_engine_passes(self):
        runner, reports = run(lambda sql: sql, 200)
        self.assertEqual(reports, [])
        self.assertLessEqual(runner.summary.count(Outcome.SKIPPED), 2)
        checks = (Check.DUCKDB, Check.RULES_OFF, Check.PARTITIONING)
        self.assertTrue(all(runner.summary.checks[check] >= 10 for check in checks), runner.summary)

    def test_a_fault_that_duckdb_shares_is_found_by_partitioning(self):
        def forgets_null(sql):
            return re.sub(r"(WHERE|HAVING) \((.*) IS NULL\)$", r"\1 FALSE", sql)

        _, reports = run(forgets_null, 150, oracle_too=True)
        self.assertEqual(checks_of(reports), {Check.PARTITIONING.value})

    def test_a_fault_without_optimizations_is_found(self):
        _, reports = run(lambda sql: f"SELECT * FROM ({sql}) OFFSET 1" if RULES_OFF_HINT in sql else sql, 50)
        self.assertEqual(checks_of(reports), {Check.RULES_OFF.value})

    def test_a_fault_of_a_cached_plan_is_found(self) -> None:
        seen: set[str] = set()

        def loses_a_row_when_repeated(sql: str) -> str:
            is_repeated = sql in seen and sql.startswith("SELECT")
            seen.add(sql)
            return f"SELECT * FROM ({sql}) OFFSET 1" if is_repeated else sql

        _, reports = run(loses_a_row_when_repeated, 16, mode=JOINS)
        self.assertEqual(checks_of(reports), {Check.REPEATED.value})

    def test_every_join_query_is_checked_without_optimizations(self):
        runner, reports = run(lambda sql: sql, 20, mode=JOINS)
        self.assertEqual(reports, [])
        self.assertEqual(runner.summary.checks[Check.RULES_OFF], 20)

    def test_operator_queries_are_checked_with_each_hint(self):
        runner, reports = run(lambda sql: sql, 30, mode=OPERATORS)
        self.assertEqual((reports, runner.summary.count(Outcome.SKIPPED)), ([], 0))
        self.assertTrue(all(runner.summary.checks[check] > 0 for check in HINTS), runner.summary)

    def test_a_wrong_write_is_found_in_the_table(self):
        _, reports = run(lambda sql: re.sub(r"^(INSERT .* SELECT )(\d+) \+ row", r"\1\2 + 1 + row", sql), 150)
        self.assertTrue(reports and all("afterwards" in report for report in reports), reports)

    def test_an_error_is_shrunk_and_can_be_repeated(self):
        def fails(sql):
            if " LEFT JOIN " in sql:
                raise SqlError("ancho[unsupported]: not in the documentation")
            return sql

        runner, reports = run(fails, 20, shrink=300)
        for report in reports:
            statement = next(line for line in report.splitlines() if " LEFT JOIN " in line)
            self.assertLess(len(statement), 200, report)
            self.assertNotIn("INSERT", report)
        seed, number = map(int, re.search(r"SEED=(\d+) ONLY=(\d+)", reports[0]).groups())
        again = []
        Runner(runner.engines, again.append, 300).repeat(seed, number)
        self.assertEqual(again, reports[:1])


class Parts(unittest.TestCase):
    def test_comparison_is_exact(self):
        def differs(expected, actual):
            return mismatch([(normalized(expected),)], [(normalized(actual),)]) is not None

        for pair in [(1, Decimal("1.00")), (math.nan, -math.nan), (0.0, -0.0), (None, None)]:
            self.assertFalse(differs(*pair), pair)
        for pair in [(1, True), (0.3, 0.1 + 0.2), (2**63 - 1, float(2**63)), (None, math.nan), ("1", 1)]:
            self.assertTrue(differs(*pair), pair)
        self.assertIsNotNone(mismatch([(1,), (1,), (2,)], [(1,), (2,), (2,)]))

    def test_order_counts_in_the_sorted_columns_only(self):
        expected = [(1, "a"), (1, "b"), (2, "a")]
        self.assertIsNone(mismatch(expected, [(1, "b"), (1, "a"), (2, "a")], [0]))
        self.assertIsNotNone(mismatch(expected, [(1, "a"), (2, "a"), (1, "b")], [0]))

    def test_a_refusal_needs_its_documented_form(self):
        statements = (generate(random_database(1), 1, number).statement for number in range(1, 51))
        simple = next(s for s in statements if sum(isinstance(node, Query) for node in s.walk()) == 1)
        self.assertFalse(is_documented_refusal(simple, "ancho[unsupported]: a subquery in this place or form"))

    def test_the_grammar_covers_its_forms(self):
        text = []
        for seed in range(1, 21):
            database = random_database(seed)
            text += [sql for stored in database.stored for sql in stored.statements(Dialect.ANCHO)]
            text += [generate(database, seed, number).statement.sql(Dialect.ANCHO) for number in range(1, 51)]
        forms = (
            "PRIMARY KEY|indexes =|sort_columns =|CLUSTER BY|bucket(|tail_max_bytes = 0|OPTIMIZE|ADD COLUMN|'NaN'|"
            "LEFT JOIN|RIGHT JOIN|FULL JOIN|CROSS JOIN|ANTI JOIN|LATERAL|USING (|IS NOT DISTINCT FROM|WITH w|RECURSIVE|"
            "UNION ALL|INTERSECT|EXCEPT|NOT EXISTS|NOT IN (SELECT|ALL (SELECT|FILTER (|(DISTINCT |ROLLUP|CUBE|"
            "GROUPING SETS|HAVING|QUALIFY|ROWS BETWEEN|RANGE BETWEEN|GROUPS BETWEEN|OFFSET|LIKE|TRY_CAST|MERGE INTO|"
            "WITH TIES|NATURAL|) PIVOT (|UNPIVOT|DISTINCT ON|list_transform(|list_filter(|try(|time_bucket(|listagg("
        )
        joined = "\n".join(text)
        self.assertEqual([form for form in forms.split("|") if form not in joined], [])

    def test_the_grammar_for_postgresql_has_its_forms_and_not_those_of_duckdb(self) -> None:
        databases = {seed: random_database(seed) for seed in range(1, 11)}
        generated = (POSTGRESQL.generate(own, seed, n) for seed, own in databases.items() for n in range(1, 51))
        text = "\n".join(each.statement.sql(Dialect.ANCHO) for each in generated)
        forms = ("WITH TIES", "VARIADIC", "jsonb_path_", "FROM gen4", "PIVOT", "list_", "try(")
        self.assertEqual([form for form in forms if form in text], list(forms[:4]))
