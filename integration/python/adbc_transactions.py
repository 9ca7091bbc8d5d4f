"""Transactions as Python's DB-API has them: autocommit off, commit, rollback.

usage: adbc_transactions.py URL
"""

import sys

import adbc_driver_flightsql.dbapi as flightsql
import pyarrow as pa

from checks import COOKIES, connect, fails, run, same

URL = sys.argv[1]


def rows(sql):
    with connect(URL) as connection, connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


def of(connection, sql, parameters=None):
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters)
        return cursor.fetchall()


def execute(connection, sql, parameters=None):
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters)


def commit_and_rollback():
    """The driver begins a transaction with the connection, and another one with the end of each."""
    with flightsql.connect(URL) as connection:
        execute(connection, "CREATE TABLE x_t (k BIGINT, v BIGINT) PARTITION BY (bucket(3, k))")
        execute(connection, "INSERT INTO x_t VALUES (1, 10), (2, 20)")
        same(of(connection, "SELECT sum(v) FROM x_t"), [(30,)], "its own rows")
        fails(lambda: rows("SELECT count(*) FROM x_t"), "does not exist")
        connection.commit()
        same(rows("SELECT sum(v) FROM x_t"), [(30,)], "rows after the commit")
        execute(connection, "UPDATE x_t SET v = v + ? WHERE k = ?", (5, 1))
        execute(connection, "DELETE FROM x_t WHERE k = 2")
        same(of(connection, "SELECT k, v FROM x_t"), [(1, 15)], "its own changes")
        execute(connection, "DROP TABLE x_t")
        connection.rollback()
        same(of(connection, "SELECT k, v FROM x_t ORDER BY k"), [(1, 10), (2, 20)], "rows after the rollback")
    same(rows("SELECT sum(v) FROM x_t"), [(30,)], "rows at the end")


def many_rows_of_parameters():
    with flightsql.connect(URL) as connection:
        with connection.cursor() as cursor:
            cursor.executemany("INSERT INTO x_t VALUES (?, ?)", [(n, n) for n in range(10, 30)])
        same(of(connection, "SELECT count(*) FROM x_t WHERE k >= 10"), [(20,)], "its own rows")
        connection.rollback()
        same(rows("SELECT count(*) FROM x_t WHERE k >= 10"), [(0,)], "rows after the rollback")


def ingestions():
    """The driver names no transaction in an ingestion."""
    for number, options in enumerate([{}, COOKIES]):
        table = f"x_ingested_{number}"
        with flightsql.connect(URL, db_kwargs=options) as connection, connection.cursor() as cursor:
            cursor.adbc_ingest(table, pa.table({"k": [0]}))
            connection.rollback()
            cursor.adbc_ingest(table, pa.table({"k": [1]}))
            connection.commit()
            for mode, own in [("append", [(1,), (2,)]), ("create_append", [(1,), (2,)]), ("replace", [(2,)])]:
                cursor.adbc_ingest(table, pa.table({"k": [2]}), mode=mode)
                same(of(connection, f"SELECT k FROM {table} ORDER BY k"), own, f"its own rows after {mode}")
                connection.rollback()
                same(rows(f"SELECT k FROM {table}"), [(1,)], f"rows after the rollback of {mode}")
            cursor.adbc_ingest(table, pa.table({"k": [3]}), mode="append")
            connection.adbc_connection.set_autocommit(True)
            cursor.adbc_ingest(table, pa.table({"k": [4]}), mode="append")
            same(rows(f"SELECT k FROM {table} ORDER BY k"), [(1,), (3,), (4,)], "rows with autocommit")


def a_prepared_statement_follows_its_connection():
    """A cursor prepares a text only once."""
    rows("CREATE TABLE x_prepared (k BIGINT)")
    insert = "INSERT INTO x_prepared VALUES (?)"
    with connect(URL) as connection, connection.cursor() as cursor:
        cursor.execute(insert, (1,))
        raw = connection.adbc_connection
        raw.set_autocommit(False)
        cursor.execute(insert, (2,))
        cursor.executemany(insert, [(3,), (4,)])
        raw.rollback()
        cursor.execute(insert, (5,))
        raw.commit()
        cursor.executemany(insert, [(6,), (7,)])
        raw.commit()
    same(rows("SELECT k FROM x_prepared ORDER BY k"), [(1,), (5,), (6,), (7,)], "rows")


def conflicts():
    one, other = flightsql.connect(URL), flightsql.connect(URL)
    with one, other:
        execute(one, "UPDATE x_t SET v = v + 1 WHERE k = 1")
        execute(other, "UPDATE x_t SET v = v + 1 WHERE k = 1")
        one.commit()
        fails(other.commit, "ancho[conflict]")
        with other.cursor() as cursor:
            fails(lambda: cursor.adbc_ingest("x_t", pa.table({"k": [9], "v": [9]}), mode="append"), "ancho[conflict]")
    # The driver has no transaction any more after a commit that failed.
    with flightsql.connect(URL) as other:
        execute(other, "UPDATE x_t SET v = v + 1 WHERE k = 1")
        other.commit()
    same(rows("SELECT v FROM x_t WHERE k = 1"), [(12,)], "two of three updates")


def write_skew():
    """A Flight SQL session option chooses the level, also for the transaction that the driver has begun already."""
    rows("CREATE TABLE x_duty AS SELECT * FROM (VALUES (0, 1), (1, 1)) AS t(k, v)")
    for level, left in [(None, 1), ("snapshot", 0)]:
        rows("UPDATE x_duty SET v = 1")
        with flightsql.connect(URL, db_kwargs=COOKIES) as one, flightsql.connect(URL, db_kwargs=COOKIES) as other:
            for k, connection in enumerate([one, other]):
                if level:
                    option = "adbc.flight.sql.session.option.default_transaction_isolation"
                    connection.adbc_connection.set_options(**{option: level})
                of(connection, "SELECT assert(sum(v) >= 2) FROM x_duty")
                execute(connection, "UPDATE x_duty SET v = 0 WHERE k = ?", (k,))
            one.commit()
            if level:
                other.commit()
            else:
                fails(other.commit, "could not serialize access")
        same(rows("SELECT sum(v) FROM x_duty"), [(left,)], f"the sum at level {level}")


def errors_end_it():
    with flightsql.connect(URL) as connection:
        execute(connection, "DELETE FROM x_t")
        fails(lambda: of(connection, "SELECT assert(count(*) > 0, 'it is empty') FROM x_t"), "it is empty")
        fails(lambda: of(connection, "SELECT 1"), "roll it back")
        connection.rollback()
        same(of(connection, "SELECT count(*) FROM x_t"), [(2,)], "rows after the rollback")
        execute(connection, "DELETE FROM x_t")
        fails(lambda: of(connection, "SELECT nothing FROM x_t"), "nothing")
        fails(connection.commit, "nothing was committed")
    same(rows("SELECT count(*) FROM x_t"), [(2,)], "rows after the commit that failed")


if __name__ == "__main__":
    run(
        [
            commit_and_rollback,
            many_rows_of_parameters,
            ingestions,
            a_prepared_statement_follows_its_connection,
            conflicts,
            write_skew,
            errors_end_it,
        ]
    )
