"""A dlt pipeline whose source gains columns, a nested table and a value of another type."""

import os
import tempfile
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import dlt

from .. import Observations
from . import catalog, rows

LOADS: list[list[dict[str, Any]]] = [
    [{"id": 1, "name": "kettle", "stock": 3}, {"id": 2, "name": "whisk", "stock": 0}],
    [
        {"id": 2, "name": "whisk", "stock": 9, "price": Decimal("4.25"), "sold": True, "size": {"height": 0.3}},
        {"id": 3, "name": "pan's lid", "stock": 1, "seen": datetime(2024, 3, 4, 5, tzinfo=UTC), "tags": ["a", "b"]},
    ],
    [{"id": 3, "name": "lid", "stock": "many", "since": date(2024, 1, 2), "tags": ["c"], "photo": b"\x00\x01"}],
]
DISPOSITIONS = {
    "appended": "append",
    "replaced": "replace",
    "merged": "merge",
    "upserted": {"disposition": "merge", "strategy": "upsert"},
    "versions": {"disposition": "merge", "strategy": "scd2"},
}
COLUMNS = "id, name, stock, stock__v_text, price, sold, size__height, seen, since, photo"


def observe(url: str) -> Observations:
    for load in LOADS:
        # Without its local files, the pipeline must read its schema and state from the database.
        with tempfile.TemporaryDirectory() as directory:
            os.environ["DLT_DATA_DIR"] = directory
            destination = dlt.destinations.postgres(url.replace("@", ":unused@"))
            pipeline = dlt.pipeline("stock", pipelines_dir=directory, destination=destination, dataset_name="shop")
            resources = [
                dlt.resource(load, name=name, write_disposition=how, primary_key=None if name == "versions" else "id")
                for name, how in DISPOSITIONS.items()
            ]
            yield "failed jobs", pipeline.run(resources).has_failed_jobs
            yield "counts", sorted(pipeline.dataset().row_counts().fetchall())
    for table in DISPOSITIONS:
        tags = f"SELECT t.id, c.value FROM shop.{table} t JOIN shop.{table}__tags c ON c._dlt_parent_id = t._dlt_id"
        yield from rows(url, f"SELECT {COLUMNS} FROM shop.{table}", tags)
    yield from rows(url, "SELECT id, name, _dlt_valid_to IS NULL FROM shop.versions")
    yield from rows(url, "SELECT schema_name, status FROM shop._dlt_loads")
    yield from catalog(url)
