"""Several connections, to one scheduler and to all of them, at the same time; and connections that break.

usage: adbc_connections.py URL [URL…]
"""

import concurrent.futures
import contextlib
import socket
import sys
import threading
import time
from urllib.parse import urlsplit

import adbc_driver_flightsql.dbapi as flightsql
import pyarrow as pa

from checks import COOKIES, check, connect, fails, run, same

URLS = sys.argv[1:]
THREADS = 8


def at_once(work):
    """Runs `work(number, url)` in threads and gives the results by number."""
    with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        return list(pool.map(lambda n: work(n, URLS[n % len(URLS)]), range(THREADS)))


def writes_are_seen_through_every_scheduler():
    for number, url in enumerate(URLS * 3):
        with connect(url) as connection, connection.cursor() as cursor:
            cursor.execute(f"CREATE TABLE n_{number} (id BIGINT) PARTITION BY (bucket(2, id))")
            cursor.execute(f"INSERT INTO n_{number} VALUES ({number})")
        for other in URLS:
            with connect(other) as connection, connection.cursor() as cursor:
                cursor.execute(f"SELECT id FROM n_{number}")
                same(cursor.fetchall(), [(number,)], f"n_{number}, written through {url}, read through {other}")


def bindings_do_not_mix():
    """The same text with other values on many connections."""

    def work(number, url):
        with connect(url) as connection, connection.cursor() as cursor:
            for i in range(20):
                cursor.execute("SELECT ? + CAST(1000 AS BIGINT) AS n", (number * 100 + i,))
                same(cursor.fetchall(), [(number * 100 + i + 1000,)], "a bound value")

    at_once(work)


def tables_are_created_once():
    """Of many who create one table, one succeeds."""

    def work(_, url):
        try:
            with connect(url) as connection, connection.cursor() as cursor:
                cursor.execute("CREATE TABLE n_contended (id BIGINT)")
            return True
        except Exception as error:
            check("exists" in str(error), f"an odd error: {error}")
            return False

    same(sum(at_once(work)), 1, "number of successful CREATE TABLE")


def writers_and_readers():
    with connect(URLS[0]) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE n_shared (writer BIGINT, i BIGINT) PARTITION BY (bucket(4, i))")

    def work(number, url):
        retries = 0
        with connect(url) as connection, connection.cursor() as cursor:
            for i in range(5):
                while True:
                    try:
                        cursor.execute(f"INSERT INTO n_shared SELECT {number}, value FROM generate_series(1, 40) AS g(value)")
                        break
                    except Exception as error:
                        # Another writer came first: nothing of this one is there.
                        check("conflict" in str(error), f"an odd error: {error}")
                        retries += 1
                        check(retries < 200, "too many conflicts")
                cursor.execute(f"SELECT count(*) FROM n_shared WHERE writer = {number}")
                same(cursor.fetchall(), [((i + 1) * 40,)], f"rows of writer {number}")

    at_once(work)
    for url in URLS:
        with connect(url) as connection, connection.cursor() as cursor:
            cursor.execute("SELECT writer, count(*), sum(i) FROM n_shared GROUP BY writer ORDER BY writer")
            same(cursor.fetchall(), [(n, 200, 5 * 820) for n in range(THREADS)], f"rows through {url}")


class Relay:
    """An address that leads to one scheduler after the other. To a client, a move is like a restart."""

    def __init__(self):
        self.listener, self.sockets, self.moves = socket.create_server(("127.0.0.1", 0)), [], 0
        self.url = f"grpc://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            client, target = self.listener.accept()[0], urlsplit(URLS[self.moves % len(URLS)])
            pair = [client, socket.create_connection((target.hostname, target.port))]
            self.sockets += pair
            for ends in [pair, pair[::-1]]:
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    @staticmethod
    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    def move(self, connection):
        """Returns when the driver has reconnected."""
        self.moves += 1
        broken, self.sockets = self.sockets, []
        for end in broken:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        for _ in range(600):
            with contextlib.suppress(flightsql.Error, OSError):
                connection.adbc_get_table_types()
                return
            time.sleep(0.05)
        check(False, "the driver does not reconnect")


def of(connection, sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


def ingest(connection, table, **options):
    with connection.cursor() as cursor:
        return cursor.adbc_ingest(table, pa.table({"k": [7]}), mode="create_append", **options)


def a_session_needs_cookies():
    remedy = "with_cookie_middleware"
    with connect(URLS[0]) as connection:
        for sql in [
            "USE system",
            "SET TIME ZONE 'Asia/Tokyo'",
            "SELECT set_config('search_path', 'system', false)",
            "CREATE TEMP TABLE n_temporary (k BIGINT)",
            "SELECT pg_advisory_lock(1)",
        ]:
            fails(lambda sql=sql: of(connection, sql), remedy)
        fails(lambda: ingest(connection, "n_temporary", temporary=True), remedy)
        fails(lambda: setattr(connection, "adbc_current_db_schema", "system"), remedy)
        of(connection, "RESET ALL")
        same(of(connection, "SHOW search_path") + of(connection, "SHOW timezone"), [("public",), ("UTC",)], "settings")
    with connect(URLS[0], COOKIES) as connection, connection.cursor() as cursor:
        fails(lambda: cursor.executescript("USE system"), "as a query")
        fails(lambda: ingest(connection, "n_temporary", temporary=True), "CREATE TEMP")
        of(connection, "CREATE TEMP TABLE n_temporary (k BIGINT)")
        same(ingest(connection, "n_temporary", temporary=True), 1, "temporary rows")


def a_reconnect_keeps_the_session_or_says_so():
    relay = Relay()
    with connect(relay.url, COOKIES) as connection:
        for sql in ["CREATE SCHEMA staging", "CREATE TABLE staging.orders AS SELECT 1 AS k", "USE staging"]:
            of(connection, sql)
        relay.move(connection)
        same(of(connection, "SELECT k FROM orders"), [(1,)], "rows in the schema of the session")
        of(connection, "CREATE TEMP TABLE orders (k BIGINT)")
        relay.move(connection)
        fails(lambda: of(connection, "DELETE FROM orders"), "not run", "temporary tables")
        same(of(connection, "SELECT k FROM orders"), [(1,)], "rows of the table that was hidden")
    with flightsql.connect(relay.url, db_kwargs=COOKIES) as connection:
        of(connection, "SET TIME ZONE 'Asia/Tokyo'")
        connection.commit()
        of(connection, "USE staging")
        relay.move(connection)
        connection.rollback()
        settings = of(connection, "SHOW search_path") + of(connection, "SHOW timezone")
        same(settings, [("public",), ("Asia/Tokyo",)], "settings after a lost transaction")


def a_reconnect_commits_no_ingestion():
    relay = Relay()
    for options, reason in [({}, "with_cookie_middleware"), (COOKIES, "ancho[conflict]")]:
        with flightsql.connect(relay.url, db_kwargs=options) as connection:
            relay.move(connection)
            fails(lambda connection=connection: ingest(connection, "n_ingested"), reason)
    with connect(relay.url, COOKIES) as connection:
        relay.move(connection)
        ingest(connection, "n_ingested")
        same(of(connection, "SELECT k FROM n_ingested"), [(7,)], "rows")


run(
    [
        writes_are_seen_through_every_scheduler,
        bindings_do_not_mix,
        tables_are_created_once,
        writers_and_readers,
        a_session_needs_cookies,
        a_reconnect_keeps_the_session_or_says_so,
        a_reconnect_commits_no_ingestion,
    ]
)
