"""ADBC with pandas and Polars, and SQLAlchemy, against a secure cluster.

usage: secure_clients.py CA_FILE URL URL URL

The user is `ann`, with the role write. ANCHO_PASSWORD has her password and ANCHO_TOKEN a token from the first scheduler.
"""

import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import adbc_driver_flightsql.dbapi as adbc
import flightsql.sqlalchemy  # noqa: F401 (registers the dialect)
import pandas as pd
import polars as pl
import sqlalchemy
from adbc_driver_flightsql import DatabaseOptions
from checks import check, fails, run, same
from pyarrow import flight

CA_FILE, FIRST, SECOND, THIRD = sys.argv[1:]
PASSWORD, TOKEN = os.environ["ANCHO_PASSWORD"], os.environ["ANCHO_TOKEN"]
TRUST = {DatabaseOptions.TLS_ROOT_CERTS.value: Path(CA_FILE).read_text()}
LOGIN = {"username": "ann", "password": PASSWORD}
BEARER = {DatabaseOptions.AUTHORIZATION_HEADER.value: f"Bearer {TOKEN}"}
TOTALS = "SELECT city, sum(amount) AS total FROM sales GROUP BY city ORDER BY city"

# The URL of the SQLAlchemy dialect has no option for a CA.
os.environ["GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"] = CA_FILE


def connect(url: str, options: dict[str, str]) -> Any:
    return adbc.connect(url, db_kwargs=options, autocommit=True)


def execute(url: str, options: dict[str, str], sql: str) -> Any:
    with connect(url, options) as connection, connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


def engine(url: str, password: str | None = None, token: str | None = None) -> Any:
    address = urlsplit(url)
    query = {"feature-sqlalchemy-prepared-statements": "on"} | ({"token": token} if token else {})
    user = "ann" if password else None
    return sqlalchemy.create_engine(
        sqlalchemy.engine.URL.create(
            "datafusion+flightsql", user, password, address.hostname, address.port, None, query
        )
    )


def pandas_writes_and_reads() -> None:
    frame = pd.DataFrame({"city": ["Oslo", "Lima", "Oslo"], "amount": [1, 20, 300]})
    with connect(FIRST, TRUST | LOGIN) as connection:
        same(frame.to_sql("sales", connection, index=False), 3, "rows written")
        totals = pd.read_sql(TOTALS, connection)
    same(totals.to_dict("list"), {"city": ["Lima", "Oslo"], "total": [20, 301]}, "totals")


def polars_uses_a_token_of_another_scheduler() -> None:
    frame = pl.DataFrame({"city": ["Lima"], "amount": [4000]})
    with connect(SECOND, TRUST | BEARER) as connection:
        same(frame.write_database("sales", connection, if_table_exists="append", engine="adbc"), 1, "rows written")
    with connect(THIRD, TRUST | BEARER) as connection:
        same(pl.read_database(TOTALS, connection).rows(), [("Lima", 4020), ("Oslo", 301)], "totals")


def sqlalchemy_queries_and_reflects() -> None:
    for database in [engine(SECOND, password=PASSWORD), engine(THIRD, token=TOKEN)]:
        with database.connect() as connection:
            query = sqlalchemy.text("SELECT sum(amount) FROM sales WHERE city = :city")
            same(connection.execute(query, {"city": "Oslo"}).scalar(), 301, "total")
            columns = sqlalchemy.inspect(connection).get_columns("sales", schema="public")
            same([column["name"] for column in columns], ["city", "amount"], "columns")


def the_user_has_her_own_rights() -> None:
    for options in [LOGIN, BEARER]:
        same(execute(THIRD, TRUST | options, "SELECT current_user"), [("ann",)], "user")
    fails(lambda: execute(THIRD, TRUST | BEARER, "CREATE USER bob"), "permission_denied")


def mistakes_are_refused() -> None:
    fails(lambda: execute(FIRST, LOGIN, "SELECT 1"), "certificate")
    fails(lambda: execute(FIRST, TRUST, "SELECT 1"), "authentication is required")
    fails(lambda: execute(FIRST, TRUST | LOGIN | {"password": "wrong"}, "SELECT 1"), "wrong user name or password")
    calls: list[Callable[[], object]] = [
        lambda: engine(SECOND, password="wrong").connect(),
        lambda: engine(SECOND, token="wrong").connect(),
    ]
    for number, call in enumerate(calls):
        try:
            call()
        except flight.FlightUnauthenticatedError:
            continue
        check(False, f"call {number} was accepted")


run(
    [
        pandas_writes_and_reads,
        polars_uses_a_token_of_another_scheduler,
        sqlalchemy_queries_and_reflects,
        the_user_has_her_own_rights,
        mistakes_are_refused,
    ]
)
