"""Superset's engine spec for PostgreSQL: browsing, the queries of charts, SQL Lab, and stopping a query.

Superset runs in this process, without its web server, and keeps its own metadata in SQLite.
"""

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import cache
from pathlib import Path
from typing import Any

import psycopg
import psycopg2

from .. import Observations
from . import catalog, write

SETUP = """
CREATE SCHEMA sales;
CREATE TABLE sales.orders (id SERIAL PRIMARY KEY, placed TIMESTAMP NOT NULL, due DATE, epoch BIGINT, region VARCHAR(10),
    amount NUMERIC(8, 2), weight DOUBLE PRECISION, paid BOOLEAN);
CREATE INDEX by_region ON sales.orders (region);
COMMENT ON TABLE sales.orders IS 'One row for each order';
CREATE VIEW sales.paid AS SELECT id, amount FROM sales.orders WHERE paid;
INSERT INTO sales.orders (placed, due, epoch, region, amount, weight, paid)
SELECT TIMESTAMP '2023-12-30' + n * INTERVAL '9 days 01:07:13', DATE '2024-01-01' + n * 3, 1700000000 + n * 50000,
    (ARRAY['north', 'south', 'east', NULL])[n % 4 + 1], n * 2.25, n * 0.5, n % 3 = 0
FROM generate_series(1, 24) AS n ORDER BY n
"""
CONFIG = """
SECRET_KEY = "only for this test, and long enough"
SQLALCHEMY_DATABASE_URI = "sqlite:///{}/superset.db"
"""
FILTERS = [
    {"col": "region", "op": "IN", "val": ["north", None]},
    {"col": "region", "op": "ILIKE", "val": "%TH"},
    {"col": "amount", "op": ">=", "val": 40},
    {"col": "paid", "op": "IS TRUE"},
    {"col": "due", "op": "TEMPORAL_RANGE", "val": "2024-01-10 : 2024-02-01"},
    {"col": "epoch", "op": "TEMPORAL_RANGE", "val": "2023-11-16 : 2023-11-20"},
]


@cache
def home() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory()


@cache
def application() -> Any:
    """A process can have only one."""
    directory = Path(home().name)
    write(directory, {"superset_config.py": CONFIG.format(directory)})
    os.environ |= {"SUPERSET_HOME": str(directory), "SUPERSET_CONFIG_PATH": str(directory / "superset_config.py")}
    from superset.app import create_app

    return create_app()


@contextmanager
def connected(url: str) -> Iterator[Any]:
    """Superset's record of the database."""
    with application().test_request_context():
        from superset import db
        from superset.models.core import Database

        Database.metadata.create_all(db.engine)
        database = Database(database_name=url, sqlalchemy_uri=url)
        db.session.add(database)
        db.session.commit()
        yield database


def browse(database: Any) -> Observations:
    from superset.sql.parse import Table

    spec, table = database.db_engine_spec, Table("orders", "sales")
    yield "spec", spec.__name__
    yield "databases", "ancho" in database.get_all_catalog_names()
    yield "schemas", {"public", "sales"} <= database.get_all_schema_names()
    yield "tables", sorted(database.get_all_table_names_in_schema(catalog=None, schema="sales"))
    yield "views", sorted(database.get_all_view_names_in_schema(catalog=None, schema="sales"))
    for part in ["columns", "indexes", "pk_constraint", "foreign_keys", "table_comment"]:
        yield part, getattr(database, f"get_{part}")(table)
    yield "preview", database.get_df(database.select_star(table, show_cols=True)).sort_values("id").to_csv(index=False)


def metric(aggregate: str, column: str) -> dict[str, Any]:
    return {"expressionType": "SIMPLE", "aggregate": aggregate, "column": {"column_name": column}, "label": aggregate}


def charts(database: Any) -> Observations:
    from superset import db
    from superset.connectors.sqla.models import SqlaTable

    def dataset(name: str, sql: str | None = None) -> Any:
        found = SqlaTable(table_name=name, schema="sales", database=database, sql=sql)
        db.session.add(found)
        found.fetch_metadata()
        db.session.commit()
        return found

    def chart(source: Any, **query: Any) -> list[str]:
        result = source.query({"is_timeseries": False, "filter": [], "columns": [], "row_limit": 100} | query)
        assert result.status == "success", result.error_message
        assert not result.df.empty, result.query
        return sorted(result.df.round(6).to_csv(index=False).splitlines())

    orders = dataset("orders")
    epoch = orders.get_column("epoch")
    epoch.is_dttm, epoch.python_date_format = True, "epoch_s"
    total = metric("SUM", "amount")
    period = {"from_dttm": datetime.fromisoformat("2024-01-01"), "to_dttm": datetime.fromisoformat("2024-06-01")}
    series = {"is_timeseries": True, "granularity": "placed", "metrics": [total], **period}
    for grain in database.grains():
        yield grain.name, chart(orders, **series, extras={"time_grain_sqla": grain.duration})
    for column in ["due", "epoch"]:
        by_week = {"granularity": column, "extras": {"time_grain_sqla": "P1W"}}
        yield column, chart(orders, is_timeseries=True, metrics=["count"], **by_week)
    yield "top series", chart(orders, **series, columns=["region"], series_columns=["region"], series_limit=2)
    metrics = [total, metric("AVG", "weight"), metric("COUNT_DISTINCT", "paid"), metric("MAX", "due")]
    yield "table", chart(orders, columns=["region"], metrics=metrics, orderby=[(total, False)], row_limit=3)
    for condition in FILTERS:
        yield str(condition), chart(orders, metrics=["count", total], filter=[condition])
    yield "values", sorted(map(repr, orders.values_for_column("region")))
    virtual = dataset("large", "SELECT region, amount * 2 AS twice, placed FROM orders WHERE amount > 20")
    yield "virtual columns", [(column.column_name, column.type) for column in virtual.columns]
    yield "virtual", chart(virtual, columns=["region"], metrics=[metric("MIN", "twice")])


def sql_lab(database: Any) -> Observations:
    spec = database.db_engine_spec
    ranks = "SELECT id, rank() OVER (PARTITION BY region ORDER BY amount) FROM orders ORDER BY id"
    yield "query", database.get_df(database.apply_limit_to_sql(ranks, 6), schema="sales").to_csv()
    with database.get_raw_connection() as first, database.get_raw_connection() as second:
        running = first.cursor()
        yield "stop", spec.cancel_query(second.cursor(), None, spec.get_cancel_query_id(running, None))
        try:
            # The connection ends a moment later.
            for _ in range(600):
                running.execute("SELECT 1")
                time.sleep(0.1)
        except psycopg2.OperationalError:
            first.invalidate()
            yield "stopped", True


def observe(url: str) -> Observations:
    with psycopg.connect(url, autocommit=True) as db:
        for statement in SETUP.split(";"):
            db.execute(statement.encode())
    with connected(url) as database:
        for part in [browse, charts, sql_lab]:
            yield from part(database)
    yield from catalog(url)
