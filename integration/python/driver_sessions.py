"""Sessions, parameters and polling through ADBC, flightsql-dbapi and pyarrow.

usage: driver_sessions.py URL OTHER_URL
"""

import sys
from collections.abc import Callable
from datetime import date, datetime
from typing import Any
from urllib.parse import urlsplit
from uuid import UUID

import flightsql.sqlalchemy
import pyarrow as pa
import sqlalchemy
from checks import COOKIES, check, connect, fails, run, same
from pyarrow import flight

URL, OTHER_URL = sys.argv[1:3]
OPTION = "adbc.flight.sql.session.option."


def value(connection: Any, sql: str, *parameters: object) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters or None)
        return cursor.fetchone()[0]


def dbapi_client() -> Any:
    return flightsql.FlightSQLClient(host=urlsplit(URL).hostname, port=urlsplit(URL).port, insecure=True)


def setup() -> None:
    with connect(URL) as connection:
        value(connection, "CREATE TABLE d_items (k BIGINT, name VARCHAR) PARTITION BY (bucket(2, k))")
        value(connection, "INSERT INTO d_items VALUES (1, 'one'), (2, 'two')")


def adbc_settings_belong_to_the_connection() -> None:
    with connect(URL, COOKIES) as one, connect(URL, COOKIES) as other:
        value(one, "SET TIME ZONE 'Asia/Tokyo'")
        same(value(one, "SHOW timezone"), "Asia/Tokyo", "own time zone")
        same(value(other, "SHOW timezone"), "UTC", "time zone of another connection")
        value(one, "RESET timezone")
        same(value(one, "SHOW timezone"), "UTC", "time zone after RESET")


def adbc_parameters_use_the_time_zone() -> None:
    local, instant = datetime.fromisoformat("2020-01-01T00:00"), datetime.fromisoformat("2020-01-01T20:00+00:00")
    midnight = datetime.fromisoformat("2020-01-01T00:00+09:00")
    with connect(URL, COOKIES) as connection:
        value(connection, "CREATE TABLE d_times (ts TIMESTAMPTZ, n TIMESTAMP, d DATE)")
        value(connection, "SET TIME ZONE 'Asia/Tokyo'")
        value(connection, "INSERT INTO d_times VALUES (?, ?, ?)", local, instant, instant)
        same(value(connection, "SELECT ts FROM d_times"), midnight, "a local time as an instant")
        same(value(connection, "SELECT n FROM d_times").isoformat(), "2020-01-02T05:00:00", "an instant as local time")
        same(value(connection, "SELECT d FROM d_times"), date(2020, 1, 2), "an instant as a date")
        same(value(connection, "SELECT count(*) FROM d_times WHERE n = ? AND ts = ?", instant, local), 1, "rows")
        for day in [local, local.date(), "2020-01-01 00:00:00"]:
            value(connection, "UPDATE d_times SET ts = ?", day)
            same(value(connection, "SELECT ts FROM d_times"), midnight, f"the instant of {day!r}")


def adbc_binds_uuids() -> None:
    key = UUID(int=0xABC)
    with connect(URL) as connection:
        value(connection, "CREATE TABLE d_uuids (k INT, u UUID)")
        value(connection, "INSERT INTO d_uuids VALUES (?, ?)", 1, key)
        same(value(connection, "SELECT u FROM d_uuids WHERE u = ?", key), str(key), "stored value")
        same(value(connection, "SELECT CAST(? AS UUID)", key), str(key), "cast")
        value(connection, "DELETE FROM d_uuids WHERE u = ?", key)
        same(value(connection, "SELECT count(*) FROM d_uuids"), 0, "rows")


def adbc_session_options() -> None:
    with connect(URL, COOKIES) as connection:
        raw = connection.adbc_connection
        raw.set_options(**{OPTION + "application_name": "report"})
        same(value(connection, "SHOW application_name"), "report", "the option in SQL")
        same(raw.get_option(OPTION + "application_name"), "report", "the option")
        fails(lambda: raw.set_options(**{OPTION + "nope": "1"}), "nope")
        same((connection.adbc_current_catalog, connection.adbc_current_db_schema), ("ancho", "public"), "defaults")
        connection.adbc_current_db_schema = "system"
        same(value(connection, "SHOW search_path"), "system", "search path")
        fails(lambda: setattr(connection, "adbc_current_db_schema", "nope"), "schema")


def adbc_polls() -> None:
    with connect(URL) as connection, connection.cursor() as cursor:
        cursor.adbc_statement.set_options(**{"adbc.statement.exec.incremental": "true"})
        partitions, _ = cursor.adbc_execute_partitions("SELECT k FROM d_items ORDER BY k")
        same(len(partitions), 1, "partitions")
        same(cursor.adbc_statement.get_option_float("adbc.statement.exec.progress"), 1.0, "progress")
        with connection.cursor() as reader:
            reader.adbc_read_partition(partitions[0])
            same(reader.fetchall(), [(1,), (2,)], "rows of the partition")


def adbc_ingests_categories_of_polars() -> None:
    colors = pa.DictionaryArray.from_arrays(pa.array([0, 0], pa.uint32()), pa.array(["red"], pa.string_view()))
    with connect(URL) as connection, connection.cursor() as cursor:
        same(cursor.adbc_ingest("d_colors", pa.table({"color": colors})), 2, "rows")
        same(value(connection, "SELECT max(color) FROM d_colors"), "red", "stored value")


def dbapi_binds_parameters() -> None:
    cursor = flightsql.connect(dbapi_client()).cursor()
    cursor.executemany("INSERT INTO d_items VALUES (?, ?)", [(3, "it's"), (4, "four")])
    for key, name in [(2, "two"), (3, "it's"), (4, "four")]:
        same(cursor.execute("SELECT name FROM d_items WHERE k = ?", (key,)).fetchall(), [[name]], f"name of {key}")
    try:
        cursor.execute("INSERT INTO d_items VALUES (?, 'x')", ("no number",))
        check(False, "a text was stored as a number")
    except pa.ArrowInvalid as error:
        check("no number" in str(error), f"the error does not name the value: {error}")
    try:
        cursor.execute("SET application_name = 'dbapi'")
        check(False, "a client without cookies got a setting")
    except pa.ArrowInvalid as error:
        check("keep cookies" in str(error), f"the error does not name the remedy: {error}")


def sqlalchemy_binds_parameters() -> None:
    url = f"datafusion+flightsql://{urlsplit(URL).netloc}?insecure=true&feature-sqlalchemy-prepared-statements=on"
    with sqlalchemy.create_engine(url).connect() as connection:
        rows = connection.execute(sqlalchemy.text("SELECT name FROM d_items WHERE k = :k"), {"k": 1})
        same([tuple(row) for row in rows], [("one",)], "rows")


def cookie_jar() -> Any:
    jar: dict[str, str] = {}

    class Middleware(flight.ClientMiddleware):  # type: ignore[misc]
        def sending_headers(self) -> dict[str, str]:
            return dict(jar)

        def received_headers(self, headers: dict[str, list[str]]) -> None:
            for cookie in headers.get("set-cookie", []):
                jar["cookie"] = cookie.split(";")[0]

    class Factory(flight.ClientMiddlewareFactory):  # type: ignore[misc]
        def start_call(self, info: Any) -> Middleware:
            return Middleware()

    return Factory()


def a_cookie_carries_settings_to_another_scheduler() -> None:
    jar = cookie_jar()
    first, second = (
        flightsql.connect(flightsql.FlightSQLClient(host=at.hostname, port=at.port, insecure=True, middleware=[jar]))
        for at in map(urlsplit, [URL, OTHER_URL])
    )
    first.execute("SELECT 1")
    first.execute("SET statement_timeout = '90s'")
    same(second.execute("SHOW statement_timeout").fetchall(), [["90s"]], "setting at the other scheduler")


def an_undecodable_command_is_invalid() -> None:
    with flight.FlightClient(URL) as client:
        calls: list[Callable[[], object]] = [
            lambda: client.get_flight_info(flight.FlightDescriptor.for_command(b"\xff")),
            lambda: list(client.do_action(flight.Action("SetSessionOptions", b"\xff"))),
            # A Protobuf string must be UTF-8, so the transport cannot decode this request.
            lambda: client.get_flight_info(flight.FlightDescriptor.for_path(b"\xff")),
        ]
        for number, call in enumerate(calls):
            try:
                call()
            except pa.ArrowInvalid:
                continue
            check(False, f"call {number} was accepted")


run(
    [
        setup,
        adbc_settings_belong_to_the_connection,
        adbc_parameters_use_the_time_zone,
        adbc_binds_uuids,
        adbc_session_options,
        adbc_polls,
        adbc_ingests_categories_of_polars,
        dbapi_binds_parameters,
        sqlalchemy_binds_parameters,
        a_cookie_carries_settings_to_another_scheduler,
        an_undecodable_command_is_invalid,
    ]
)
