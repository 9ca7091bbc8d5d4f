"""The ADBC driver for PostgreSQL, which reads and loads by binary COPY."""

import datetime

import pyarrow as pa
from adbc_driver_postgresql import dbapi

from . import Observations

ROWS = pa.table(
    {
        "k": [1, 2],
        "s": ["it's", None],
        "x": [0.5, None],
        "b": [b"\0", None],
        "d": [datetime.date(2024, 2, 29), None],
        "z": [datetime.datetime(2024, 1, 2, tzinfo=datetime.UTC), None],
        "a": [[1, None], None],
    }
)


def observe(url: str) -> Observations:
    with dbapi.connect(url) as db, db.cursor() as cursor:
        yield "create", cursor.adbc_ingest("loaded", ROWS, mode="replace")
        yield "append", cursor.adbc_ingest("loaded", ROWS, mode="create_append")
        yield "temporary", cursor.adbc_ingest("mine", ROWS, temporary=True)
        cursor.execute("CREATE TABLE keyed (k BIGINT PRIMARY KEY, n NUMERIC(9, 2))")
        cursor.executemany("INSERT INTO keyed VALUES ($1, $2)", [(1, 0.5), (2, None)])
        db.commit()
        for table in ["loaded", "mine", "keyed"]:
            cursor.execute(f"SELECT * FROM {table} ORDER BY k;")
            yield table, cursor.fetch_arrow_table()
        cursor.execute("SELECT s, x FROM loaded WHERE k = $1", [1])
        yield "parameters", cursor.fetch_arrow_table()
        yield "described", cursor.adbc_execute_schema("SELECT count(*), max(z) FROM loaded")
        yield "schema", db.adbc_get_table_schema("loaded")
        objects = db.adbc_get_objects(catalog_filter=db.adbc_current_catalog, table_name_filter="keyed")
        schemas = objects.read_all().to_pylist()[0]["catalog_db_schemas"]
        yield "objects", [table for schema in schemas for table in schema["db_schema_tables"]]
