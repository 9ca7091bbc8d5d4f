"""Tests of the tool that need neither PostgreSQL nor a cluster."""

import unittest

from . import slt
from .compare import difference
from .duck import DuckDb
from .regenerate import regenerate
from .translate import translate
from .values import Result

TABLE = """statement ok
CREATE TABLE t (id INT, s TEXT) PARTITION BY (bucket(4, id))

statement count 2
INSERT INTO t VALUES (2, 'NULL'), (1, NULL)

"""


def regenerated(text, **oracles):
    script = slt.parse("x.slt", TABLE + text)
    changes, problems = regenerate(script, {"duckdb": DuckDb(), **oracles})
    return script.text().removeprefix(TABLE), changes, problems


class Regenerate(unittest.TestCase):
    def test_wrong_rows_are_reported_and_rewritten(self):
        right = '# Kept.\nsubtest a\nquery IT rowsort\nSELECT * FROM t\n----\n1\tNULL\n2\t"NULL"\n'
        self.assertEqual(regenerated(right), (right, [], []))
        text, changes, problems = regenerated(right.replace('"', ""))
        self.assertEqual((text, len(changes), problems), (right, 1, []))

    def test_an_equivalent_query_is_asked_instead(self):
        text, _, _ = regenerated("# duckdb: SELECT\n# duckdb: xor(2, 3)\nquery ? rowsort\nSELECT 2 XOR 3\n")
        self.assertTrue(text.endswith("query I rowsort\nSELECT 2 XOR 3\n----\n1\n"), text)

    def test_what_the_oracle_contradicts_is_a_problem(self):
        for text, problem in [
            ("query error\nSELECT 1\n", "succeeded"),
            ("query I rowsort\nSELECT nope\n", "duckdb failed"),
            ("query I nosort\nSELECT id FROM t\n", "rowsort"),
        ]:
            self.assertIn(problem, regenerated(text)[2][0])

    def test_an_oracle_that_disagrees_about_a_write_cannot_judge_the_table(self):
        text = "# oracle: none (by hand)\nstatement count 1\nDELETE FROM t\n\nquery I rowsort\nSELECT id FROM t\n"
        self.assertIn("does not exist", regenerated(text)[2][0])

    def test_broken_records_are_refused_with_their_place(self):
        for text in ["SELECT 1", "query I\nSELECT 1", "# oracle: none\nstatement ok\nX", "halt\nstatement ok\nX"]:
            with self.assertRaisesRegex(slt.FormatError, "x.slt:1"):
                slt.parse("x.slt", text)


class Translate(unittest.TestCase):
    def test_only_the_clauses_of_the_table_are_left_out(self):
        query = "AS SELECT rank() OVER (PARTITION BY (a)), 'WITH (x)' FROM u"
        translated = translate(f"CREATE TABLE t PARTITION BY (f(4, a)) WITH (k = ')') {query}", "duckdb")
        self.assertEqual(translated.split(), f"CREATE TABLE t {query}".split())

    def test_nested_calls(self):
        sql = "SELECT arrow_cast(arrow_cast(f(a, ','), 'Dictionary(Int8, Utf8)'), 'Float64')"
        self.assertEqual(translate(sql, "postgres"), "SELECT CAST(CAST(f(a, ',') AS TEXT) AS DOUBLE PRECISION)")


class Compare(unittest.TestCase):
    def test_cells(self):
        for expected, actual, agree in [
            ("T NULL", 'T "NULL"', False),
            ("I 1", "T 1", False),
            ("I 9007199254740993", "I 9007199254740992", False),
            ("D 100.0", "I 100", True),
            ("R 1.0000000001", "R 1.0", True),
            ("R 1.00000001", "R 1.0", False),
            ("R inf", "R 1e+300", False),
            ("R 0.6666666666666666", "D 0.667", True),
            ("R 0.6666666666666666", "D 0.666", False),
            ("P 2024-02-29T00:00:00", "P 2024-02-29", True),
        ]:
            found = difference(Result(expected[0], [[expected[2:]]]), Result(actual[0], [[actual[2:]]]), ordered=True)
            self.assertEqual(found is None, agree, (expected, actual))

    def test_order_and_duplicates(self):
        def rows(text):
            return Result("I", [[digit] for digit in text])

        self.assertIsNone(difference(rows("12"), rows("21"), ordered=False))
        self.assertIsNotNone(difference(rows("12"), rows("21"), ordered=True))
        self.assertIsNotNone(difference(rows("112"), rows("122"), ordered=False))
