"""Iceberg tables."""

import gzip
import json
import os
import shutil
from collections.abc import Mapping
from datetime import time
from pathlib import Path
from uuid import UUID

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.io.pyarrow import PyArrowFileIO
from pyiceberg.manifest import (
    DataFile,
    DataFileContent,
    FileFormat,
    ManifestContent,
    ManifestEntry,
    ManifestEntryStatus,
    ManifestWriterV2,
    write_manifest_list,
)
from pyiceberg.table import Table
from pyiceberg.transforms import BucketTransform, DayTransform
from pyiceberg.typedef import Record
from pyiceberg.types import DecimalType, DoubleType, LongType, StringType

from lake.rows import all_types, events, expect


class StagedBucket(PyArrowFileIO):
    """Keeps the objects of s3://lake/ in the directory `bucket`, from which the test uploads them."""

    @staticmethod
    def parse_location(location: str, properties: Mapping[str, str] | None = None) -> tuple[str, str, str]:
        return "file", "", location.removeprefix("file://").replace("s3://lake/", f"{Path.cwd()}/bucket/")


class DeleteManifestWriter(ManifestWriterV2):
    """The library reads position deletes, but does not write them."""

    def content(self) -> ManifestContent:
        return ManifestContent.DELETES

    @property
    def _meta(self) -> dict[str, str]:
        return {**super()._meta, "content": "deletes"}


def open_catalog(root: Path) -> SqlCatalog:
    os.chdir(root)
    properties = {"uri": f"sqlite:///{root}/catalog.db", "py-io-impl": "lake.iceberg.StagedBucket"}
    return SqlCatalog("test", **properties)


def create(root: Path) -> None:
    create_log(root)
    catalog = open_catalog(root)

    def new(name: str, rows: pa.Table, version: int = 2) -> Table:
        location = "s3://lake/remote" if name == "remote" else f"file://{root}/{name}"
        return catalog.create_table(f"n.{name}", rows.schema, location, properties={"format-version": str(version)})

    types = all_types().append_column("clock", pa.array([time.min, time.max, None], pa.time64("us")))
    types = types.append_column("fixed", pa.array([b"\x00\x01", b"\xff\xfe", None], pa.binary(2)))
    types = types.append_column("uid", pa.array([UUID(int=1).bytes, UUID(int=2**127 + 10).bytes, None], pa.uuid()))
    new("types", types).append(types)
    new("vacant", events(1, 1))
    partitioned(new("parts", events(1, 1)))
    changed(new("changed", events(1, 1)))
    changed(new("first_version", events(1, 1), version=1))
    changed(new("remote", events(1, 1)))
    evolved(new("evolved", narrow_rows()))
    imported(new("imported", events(1, 1)), root / "imported")
    with_deletes(new("positions", events(1, 1)))
    for _, name in catalog.list_tables("n"):
        read_back(root, name, catalog.load_table(f"n.{name}"))
    shutil.copy(local(catalog.load_table("n.changed").metadata_location), root / "pinned.metadata.json")
    packed = root / "packed" / "metadata" / "v1.gz.metadata.json"
    packed.parent.mkdir(parents=True)
    packed.write_bytes(gzip.compress((root / "pinned.metadata.json").read_bytes()))

    future = local(new("future", events(1, 1)).metadata_location)
    future.write_text(json.dumps({**json.loads(future.read_text()), "format-version": 4}))
    ambiguous = new("ambiguous", events(1, 1))
    ambiguous.append(events(1, 2))
    shutil.copy(local(ambiguous.metadata_location), root / "ambiguous" / "metadata" / "00001-other.metadata.json")
    new("broken", events(1, 1)).append(events(1, 2))
    manifest = next((root / "broken" / "metadata").glob("*-m0.avro"))
    manifest.write_bytes(manifest.read_bytes()[:-40])


def create_log(root: Path) -> None:
    catalog = open_catalog(root)
    catalog.create_namespace("n")
    table = catalog.create_table("n.log", events(1, 1).schema, f"file://{root}/log")
    table.append(events(1, 10))
    table.append(events(11, 20))
    read_back(root, "log", table)


def append(root: Path) -> None:
    table = open_catalog(root).load_table("n.log")
    table.append(events(21, 30))
    read_back(root, "log", table)


def append_late(root: Path) -> None:
    table = open_catalog(root).load_table("n.log")
    table.append(events(-2, 0))
    read_back(root, "log", table)


def expire(root: Path) -> None:
    """Leaves only the current snapshot."""
    table = open_catalog(root).load_table("n.log")
    table.maintenance.expire_snapshots().by_ids([old.snapshot_id for old in table.snapshots()[:-1]]).commit()
    read_back(root, "log", table)


def roll_back(root: Path) -> None:
    """Undoes the last commit. The expected rows stay, as those of an append do."""
    table = open_catalog(root).load_table("n.log")
    table.manage_snapshots().rollback_to_snapshot(table.snapshots()[-2].snapshot_id).commit()


def local(location: str) -> Path:
    return Path(location.removeprefix("file://"))


def read_back(root: Path, name: str, table: Table) -> None:
    rows = table.scan().to_arrow()
    if "uid" in rows.column_names:
        texts = [value and str(value) for value in rows["uid"].to_pylist()]
        rows = rows.drop_columns("uid").append_column("uid", pa.array(texts))
    expect(root, name, rows)


def partitioned(table: Table) -> None:
    table.update_spec().add_identity("label").add_identity("day").add_identity("amount").commit()
    table.append(events(1, 12))
    with table.update_spec() as spec:
        spec.remove_field("label").remove_field("day").remove_field("amount")
        spec.add_field("at", DayTransform()).add_field("id", BucketTransform(2))
    table.append(events(13, 60))


def changed(table: Table) -> None:
    table.append(events(100, 110))
    table.overwrite(events(1, 20))
    table.append(events(21, 40))
    table.delete("id > 5 and id < 9")
    table.overwrite(events(36, 45).set_column(2, "label", pa.array(["updated"] * 10)), "id > 35")


def narrow_rows() -> pa.Table:
    return pa.table(
        {
            "id": pa.array([1], pa.int32()),
            "ratio": pa.array([0.1], pa.float32()),
            "amount": events(1, 1)["amount"],
            "a": ["was a"],
            "b": ["was b"],
            "again": ["dropped"],
            "points": [[{"x": 1, "gone": 2}]],
        }
    )


def evolved(table: Table) -> None:
    table.append(narrow_rows())
    with table.update_schema() as schema:
        schema.update_column("id", LongType()).update_column("ratio", DoubleType())
        schema.update_column("amount", DecimalType(20, 2))
        schema.rename_column("a", "c").delete_column("again")
        schema.rename_column("points.element.x", "y").delete_column("points.element.gone")
    with table.update_schema() as schema:
        schema.rename_column("b", "a").add_column("again", StringType()).add_column(("points", "x"), StringType())
    row = {"id": 2**40, "c": "c", "a": "a", "again": "new", "points": [{"y": 3, "x": "new"}]}
    table.append(pa.Table.from_pylist([row], table.schema().as_arrow()))


def imported(table: Table, directory: Path) -> None:
    """A file without field IDs, which needs the name mapping."""
    pq.write_table(events(1, 5), directory / "plain.parquet")
    table.add_files([f"file://{directory}/plain.parquet"])
    table.update_schema().rename_column("label", "title").commit()


def with_deletes(table: Table) -> None:
    """Adds a delete file to the manifest list of the current snapshot."""
    table.append(events(1, 20_000))
    [deleted_from] = [task.file.file_path for task in table.scan().plan_files()]
    table.append(events(20_001, 20_010))
    positions = [0, 5, *range(8000, 17_000), 19_999]
    fields = [("file_path", pa.string(), 2147483546), ("pos", pa.int64(), 2147483545)]
    schema = pa.schema(pa.field(name, kind, False, {"PARQUET:field_id": str(id_)}) for name, kind, id_ in fields)
    path = f"{table.location()}/data/deletes.parquet"
    pq.write_table(pa.table([[deleted_from] * len(positions), positions], schema=schema), local(path))
    file = DataFile.from_args(
        content=DataFileContent.POSITION_DELETES,
        file_path=path,
        file_format=FileFormat.PARQUET,
        partition=Record(),
        record_count=len(positions),
        file_size_in_bytes=local(path).stat().st_size,
    )
    snapshot = table.snapshots()[-1]
    output = table.io.new_output(f"{table.location()}/metadata/deletes.avro")
    with DeleteManifestWriter(table.spec(), table.schema(), output, snapshot.snapshot_id, "deflate") as writer:
        writer.add_entry(
            ManifestEntry.from_args(status=ManifestEntryStatus.ADDED, snapshot_id=snapshot.snapshot_id, data_file=file)
        )
    manifests = [*snapshot.manifests(table.io), writer.to_manifest_file()]
    output = table.io.new_output(snapshot.manifest_list)
    with write_manifest_list(
        2, output, snapshot.snapshot_id, snapshot.parent_snapshot_id, snapshot.sequence_number, "deflate"
    ) as manifest_list:
        manifest_list.add_manifests(manifests)
