"""psycopg 3: parameters, nested transactions, pipelines, server cursors and COPY."""

import subprocess
import sys
from datetime import date, datetime
from decimal import Decimal

import psycopg

from . import Observations, recipe


def observe(url: str) -> Observations:
    yield "recipe", subprocess.check_output([sys.executable, "-c", recipe("psycopg")], text=True)
    with psycopg.connect(url, autocommit=True) as db:
        db.execute("CREATE TABLE p (k INT PRIMARY KEY, s TEXT, n NUMERIC(9, 2), d DATE, t TIMESTAMP, b BYTEA)")
        rows = [(k, f"é'{k}", Decimal(k) / 4, date(2024, 1, k), datetime(2024, 2, k, 3), b"\0") for k in range(1, 9)]
        cursor = db.cursor()
        cursor.executemany("INSERT INTO p VALUES (%s, %s, %s, %s, %s, %s)", rows)
        yield "inserted", cursor.rowcount
        # The sixth run is of a named statement.
        for k in range(8):
            yield "look-up", cursor.execute("SELECT * FROM p WHERE k = %s", [k], binary=k % 2 == 1).fetchall()
        yield "columns", [tuple(column) for column in cursor.description or []]
        yield "array", db.execute("SELECT k FROM p WHERE k = ANY(%s) ORDER BY k LIMIT %s", [[2, 3, 5], 2]).fetchall()

        with db.transaction():
            yield "returning", db.execute("UPDATE p SET s = %s WHERE k = 1 RETURNING k, s", [None]).fetchall()
            try:
                with db.transaction():
                    db.execute("DELETE FROM p WHERE k > 4")
                    db.execute("INSERT INTO p (k) VALUES (1)")
            except psycopg.Error as error:
                yield "nested", (error.sqlstate, db.info.transaction_status)
        try:
            cursor.executemany("INSERT INTO p (k) VALUES (%s)", [[20], [21], [2]])
        except psycopg.Error as error:
            yield "pipeline", error.sqlstate

        with db.transaction(), db.cursor("named") as named:
            named.execute("SELECT k, s FROM p WHERE k > %s ORDER BY k", [0])
            yield "fetch", named.fetchmany(2)
            named.scroll(3)
            yield "rest", list(named)
        with cursor.copy("COPY p (k, s) FROM STDIN") as copy:
            copy.write_row((30, "a\tb"))
        with cursor.copy("COPY (SELECT * FROM p ORDER BY k) TO STDOUT") as copy:
            yield "copy", [bytes(line) for line in copy]

        for column in ["x INT", "x DOUBLE PRECISION", "x INT, y INT"]:
            with psycopg.connect(url, autocommit=True) as other:
                other.execute("DROP TABLE IF EXISTS changing")
                other.execute(f"CREATE TABLE changing ({column})")
                other.execute("INSERT INTO changing (x) VALUES (1.25)")
            try:
                yield column, db.execute("SELECT * FROM changing WHERE x > %s", [0], prepare=True).fetchall()
            except psycopg.Error as error:
                yield column, error.sqlstate
