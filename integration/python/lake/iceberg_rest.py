"""Iceberg tables in a REST catalog, whose properties are in the file `catalog.json`."""

import json
from pathlib import Path

from pyiceberg.catalog.rest import RestCatalog

from lake.iceberg import changed, partitioned, read_back
from lake.rows import events


def create(root: Path) -> None:
    catalog = RestCatalog("test", **json.loads((root / "catalog.json").read_text()))
    catalog.create_namespace("shop")
    for name, fill in [("changed", changed), ("parts", partitioned)]:
        fill(catalog.create_table(f"shop.{name}", events(1, 1).schema))
        read_back(root, name, catalog.load_table(f"shop.{name}"))
