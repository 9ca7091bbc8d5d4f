"""Iceberg tables with equality deletes, deletion vectors, default values and each partition transform.

The library writes neither deletes nor version 3, so they are added to its tables here.
"""

import json
import struct
import zlib
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from uuid import UUID, uuid4

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg.manifest import (
    DataFile,
    DataFileContent,
    FileFormat,
    ManifestEntry,
    ManifestEntryStatus,
    ManifestFile,
    write_manifest_list,
)
from pyiceberg.schema import Schema
from pyiceberg.table import Table
from pyiceberg.table.deletion_vector import deletion_vectors_from_puffin_file
from pyiceberg.table.puffin import PuffinFile
from pyiceberg.typedef import Record, TableVersion
from pyiceberg.types import LongType, StringType
from pyroaring import BitMap64

from lake.iceberg import DeleteManifestWriter, local, open_catalog, read_back
from lake.rows import expect

NewTable = Callable[[str, pa.Table], Table]

# The type, the default in the metadata, and the value.
DEFAULTS = [
    ("boolean", True, pa.scalar(True)),
    ("long", -(2**63), pa.scalar(-(2**63))),
    ("float", 0.1, pa.scalar(0.1, pa.float32())),
    ("decimal(9, 2)", "-14.20", pa.scalar(Decimal("-14.20"), pa.decimal128(9, 2))),
    ("string", "ü", pa.scalar("ü")),
    ("binary", "00FF", pa.scalar(b"\x00\xff")),
    ("uuid", str(UUID(int=10)), pa.scalar(str(UUID(int=10)))),
    ("date", "1969-12-31", pa.scalar(date(1969, 12, 31))),
    ("time", "22:31:08.123456", pa.scalar(time(22, 31, 8, 123456))),
    ("timestamptz", "2400-01-01T00:00:00+00:00", pa.scalar(datetime(2400, 1, 1, tzinfo=UTC))),
    ("timestamp_ns", "1970-01-01T00:00:01.000000001", pa.scalar(10**9 + 1, pa.timestamp("ns"))),
]

# The column, its transforms in the order of the table's specs, and filters.
TRANSFORMS = [
    ("id", ["bucket[5]", "truncate[10]"], ["= -7", "IN (3, 11)", "< -10", "> 9", "IS NULL"]),
    ("word", ["bucket[5]", "truncate[2]"], ["= 'ü1x5'", "> 'ü2'", "<= 'ü1x'"]),
    ("amount", ["bucket[7]", "truncate[1000]"], ["= 1.28", "= -1.28", "= 0.00", "= -2.56", ">= 10.24"]),
    ("day", ["bucket[5]", "month", "year"], ["= '1970-01-08'", "< '1969-10-01'", ">= '1970-03-01'"]),
    ("seen", ["bucket[5]", "day", "hour"], ["= '1970-01-01T06:00:00'", "> '1970-01-02T01:00:00'"]),
]


class Version3Writer(DeleteManifestWriter):
    def _with_partition(self, format_version: TableVersion) -> Schema:
        return super()._with_partition(3)


def create(root: Path) -> None:
    catalog = open_catalog(root)
    catalog.create_namespace("n")

    def new(name: str, rows: pa.Table) -> Table:
        # Without statistics, only partitions can skip a file.
        properties = {"write.metadata.metrics.default": "none"}
        return catalog.create_table(f"n.{name}", rows.schema, f"file://{root}/{name}", properties=properties)

    expect(root, "equality", equality(new))
    expect(root, "many_keys", many_keys(new))
    expect(root, "vectors", vectors(new))
    (root / "filters.json").write_text(json.dumps(transformed(new)))
    rows = pa.table({"größe": [1, 2], "地区": ["北", None]})
    table = new("letters", rows)
    table.update_spec().add_identity("größe").add_identity("地区").commit()
    table.append(rows)
    read_back(root, "letters", table)


def manifest(table: Table, sequence: int, spec: int, path: str, **fields: object) -> ManifestFile:
    file = DataFile.from_args(3, file_path=path, file_size_in_bytes=local(path).stat().st_size, **fields)
    snapshot = table.snapshots()[-1].snapshot_id
    output = table.io.new_output(f"{table.location()}/metadata/{uuid4()}.avro")
    with Version3Writer(table.specs()[spec], table.schema(), output, snapshot, "deflate") as writer:
        status = ManifestEntryStatus.ADDED
        entry = ManifestEntry.from_args(status=status, snapshot_id=snapshot, sequence_number=sequence, data_file=file)
        writer.add_entry(entry)
    return writer.to_manifest_file()


def attach(table: Table, added: Sequence[ManifestFile]) -> None:
    snapshot = table.snapshots()[-1]
    manifests = [*snapshot.manifests(table.io), *added]
    output = table.io.new_output(snapshot.manifest_list)
    with write_manifest_list(2, output, snapshot.snapshot_id, None, snapshot.sequence_number, "deflate") as writer:
        writer.add_manifests(manifests)


def delete_equal(table: Table, sequence: int, names: str, rows: Sequence[object], *partition: object) -> ManifestFile:
    path = f"{table.location()}/data/{uuid4()}.parquet"
    pq.write_table(pa.Table.from_pylist(rows, table.schema().select(*names.split()).as_arrow()), local(path))
    return manifest(
        table,
        sequence,
        len(partition),
        path,
        content=DataFileContent.EQUALITY_DELETES,
        file_format=FileFormat.PARQUET,
        partition=Record(*partition),
        record_count=len(rows),
        equality_ids=[table.schema().find_field(name).field_id for name in names.split()],
    )


def equality(new: NewTable) -> pa.Table:
    """Each commit has the same ten rows. Only the first commit is not partitioned."""

    def rows(commit: int) -> pa.Table:
        return pa.table(
            {
                "step": [commit] * 10,
                "id": pa.array(range(10), pa.int32()),
                "side": ["a", None] * 5,
                "gone": [None if i == 4 else str(i) for i in range(10)],
                "point": [None if i == 7 else {"x": i % 2, "y": i // 2} for i in range(10)],
            }
        )

    table = new("equality", rows(0))
    table.append(rows(1))
    table.update_spec().add_identity("side").commit()
    table.append(rows(2))
    table.update_schema().add_column("later", StringType()).commit()
    for commit in (3, 4):
        table.append(rows(commit).append_column("later", pa.array(["x"] * 10)))
    deletes = [
        delete_equal(table, 3, "id", [{"id": 0}]),
        delete_equal(table, 4, "id", [{"id": 1}, {"id": 2}], "a"),
        delete_equal(table, 3, "id", [{"id": 3}], None),
        delete_equal(table, 2, "gone", [{"gone": None}, {"gone": "5"}]),
        delete_equal(table, 2, "point.x point.y", [{"point": {"x": 0, "y": 3}}, {"point": {"x": None, "y": None}}]),
        delete_equal(table, 4, "id later", [{"id": 8, "later": None}]),
    ]
    attach(table, deletes)
    table.update_schema().delete_column("gone").update_column("id", LongType()).commit()
    deleted = {1: {0, 4, 5, 6, 7, 8}, 2: {0, 2, 3, 8}, 3: {2}, 4: set()}
    kept = [
        {**row, "later": "x" if commit > 2 else None}
        for commit, ids in deleted.items()
        for row in rows(commit).drop_columns("gone").to_pylist()
        if row["id"] not in ids
    ]
    return pa.Table.from_pylist(kept)


def many_keys(new: NewTable) -> pa.Table:
    """The deleted keys are larger than the memory that a split has for them."""
    rows = pa.table({"name": [f"{i:02000}" for i in range(30_000)]})
    table = new("many_keys", rows)
    table.append(rows)
    table.append(rows[1:2])
    attach(table, [delete_equal(table, 2, "name", [row for i, row in enumerate(rows.to_pylist()) if i % 1000])])
    return rows.take([1, *range(0, 30_000, 1000)])


def vectors(new: NewTable) -> pa.Table:
    """Two vectors in one Puffin file, and columns that are newer than the data."""
    rows = pa.table({"id": range(70_000)})
    table = new("vectors", rows)
    table.append(rows)
    table.append(rows)
    files = [task.file.file_path for task in table.scan().plan_files()]
    deleted = [[0, *range(5, 69_990)], [i for i in range(70_000) if i % 997]]
    puffin, blobs = b"PFA1", []
    for file, positions in zip(files, deleted, strict=True):
        body = bytes.fromhex("d1d33964") + BitMap64(positions).serialize()
        blob = {"type": "deletion-vector-v1", "fields": [], "snapshot-id": -1, "sequence-number": -1}
        properties = {"referenced-data-file": file, "cardinality": str(len(positions))}
        blobs.append({**blob, "offset": len(puffin), "length": len(body) + 8, "properties": properties})
        puffin += struct.pack(">I", len(body)) + body + struct.pack(">I", zlib.crc32(body))
    footer = json.dumps({"blobs": blobs}).encode()
    puffin += b"PFA1" + footer + struct.pack("<II", len(footer), 0) + b"PFA1"
    path = f"{table.location()}/data/deletes.puffin"
    local(path).write_bytes(puffin)
    kind = {"content": DataFileContent.POSITION_DELETES, "file_format": FileFormat.PUFFIN, "partition": Record()}
    manifests = []
    for file, positions, blob in zip(files, deleted, blobs, strict=True):
        place = {
            "referenced_data_file": file,
            "content_offset": blob["offset"],
            "content_size_in_bytes": blob["length"],
        }
        manifests.append(manifest(table, 2, 0, path, record_count=len(positions), **kind, **place))
    attach(table, manifests)

    read = deletion_vectors_from_puffin_file(PuffinFile(puffin))
    kept = rows.take([i for vector in read for i in set(range(70_000)) - set(vector.to_vector().to_pylist())])
    metadata = json.loads(local(table.metadata_location).read_text())
    for number, (name, default, value) in enumerate(DEFAULTS, 2):
        field = {"id": number, "name": f"c{number}", "type": name, "required": False, "initial-default": default}
        metadata["schemas"][0]["fields"].append(field)
        kept = kept.append_column(f"c{number}", pa.repeat(value, len(kept)))
    local(table.metadata_location).write_text(json.dumps({**metadata, "format-version": 3, "next-row-id": 0}))
    return kept


def transformed(new: NewTable) -> list[tuple[str, str, int, int]]:
    """For each filter: its table, itself, and how many files and rows the library reads."""
    ids = range(-20, 20)
    values: dict[str, Sequence[object]] = {
        "id": ids,
        "word": [f"ü{i % 4}x{i}" for i in ids],
        "amount": [Decimal("1.28") * i for i in ids],
        "day": [date(1970, 1, 1) + timedelta(weeks=i) for i in ids],
        "seen": [datetime.fromisoformat("1970-01-01") + timedelta(hours=3 * i) for i in ids],
    }
    cases = []
    for column, transforms, filters in TRANSFORMS:
        rows = pa.table({column: [*values[column], None]})
        table = new(f"by_{column}", rows)
        for number, transform in enumerate(transforms):
            table.update_spec().add_field(column, transform, f"p{number}").commit()
            table.append(rows)
            table.update_spec().remove_field(f"p{number}").commit()
        for test in filters:
            scan = table.scan(f"{column} {test}")
            cases.append((f"by_{column}", f"{column} {test}", len(list(scan.plan_files())), len(scan.to_arrow())))
    return cases
