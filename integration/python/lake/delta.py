"""Delta Lake tables."""

import json
import struct
import zlib
from pathlib import Path

import pyarrow as pa
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from pyroaring import BitMap64

from lake.rows import all_types, events, expect


def create(root: Path) -> None:
    types = all_types().append_column("i8", pa.array([-128, 127, None], pa.int8()))
    write_deltalake(root / "types", types.append_column("i16", pa.array([-32768, 32767, None], pa.int16())))
    write_deltalake(root / "parts", events(1, 12), partition_by=["label", "day", "amount", "at"])
    DeltaTable.create(root / "vacant", events(1, 1).schema)
    changed(root / "changed")
    evolved(root / "evolved")
    mapped(root / "mapped")
    vectors(root / "vectors")
    write_deltalake(root / "blank", pa.table({"id": [1, 2, 3], "label": ["", None, "a"]}), partition_by=["label"])
    create_log(root)
    for name in ["types", "parts", "vacant", "changed", "evolved", "mapped", "vectors"]:
        read_back(root, name)
    # The protocol makes the empty partition value NULL; the library's query engine keeps it.
    expect(root, "blank", pa.table({"id": [1, 2, 3], "label": [None, None, "a"]}))

    write_deltalake(root / "future", events(1, 2))
    features = {"readerFeatures": ["timeMachine"], "writerFeatures": ["timeMachine"]}
    commit(root / "future", 1, [{"protocol": {"minReaderVersion": 3, "minWriterVersion": 7, **features}}])
    write_deltalake(root / "broken", events(1, 2))
    log = root / "broken" / "_delta_log" / f"{0:020}.json"
    log.write_bytes(log.read_bytes()[:-40])
    # A shallow clone: its log names a file of another table.
    write_deltalake(root / "clone", events(21, 22))
    file = next((root / "log").glob("*.parquet"))
    commit(root / "clone", 1, [{"add": add_action(file.as_uri(), file)}])


def create_log(root: Path) -> None:
    write_deltalake(root / "log", events(1, 10))
    write_deltalake(root / "log", events(11, 20), mode="append")
    read_back(root, "log")


def append(root: Path) -> None:
    write_deltalake(root / "log", events(21, 30), mode="append")
    read_back(root, "log")


def append_late(root: Path) -> None:
    write_deltalake(root / "log", events(-2, 0), mode="append")
    read_back(root, "log")


def read_back(root: Path, name: str) -> None:
    rows = QueryBuilder().register("t", DeltaTable(root / name)).execute("SELECT * FROM t")
    expect(root, name, pa.RecordBatchReader.from_stream(rows).read_all())


def changed(path: Path) -> None:
    write_deltalake(path, events(100, 110))
    write_deltalake(path, events(1, 20), mode="overwrite")
    write_deltalake(path, events(21, 40), mode="append")
    DeltaTable(path).delete("id % 3 = 0")
    DeltaTable(path).create_checkpoint()
    DeltaTable(path).update({"label": "'updated'"}, predicate="id > 35")
    write_deltalake(path, events(41, 45), mode="append")
    # Only the checkpoint has these versions now.
    for version in range(3):
        (path / "_delta_log" / f"{version:020}.json").unlink()


def evolved(path: Path) -> None:
    write_deltalake(path, pa.table({"id": [1], "point": [{"x": 1}]}))
    wider = pa.table({"id": [2], "point": [{"x": 2, "y": "new"}], "added": ["new"]})
    write_deltalake(path, wider, mode="append", schema_mode="merge")


def mapped(path: Path) -> None:
    rows = events(1, 6).append_column("point", pa.array([{"x": i} for i in range(6)]))
    write_deltalake(path, rows, partition_by=["day"], configuration={"delta.columnMapping.mode": "name"})
    # The library cannot rename columns.
    [metadata] = actions(path, "metaData")
    metadata["schemaString"] = str(metadata["schemaString"]).replace('"label"', '"title"').replace('"x"', '"y"')
    commit(path, 1, [{"metaData": metadata}])


def vectors(path: Path) -> None:
    """The library reads deletion vectors, but does not write them."""
    write_deltalake(path, events(1, 20_000), configuration={"delta.enableDeletionVectors": "true"})
    [add] = actions(path, "add")
    deleted = BitMap64([0, 5, *range(8000, 17_000), 19_999])
    bitmap = struct.pack("<I", 1681511377) + deleted.serialize()
    file = path / "deletion_vector_00000000-0000-0000-0000-000000000000.bin"
    file.write_bytes(b"\x01" + struct.pack(">I", len(bitmap)) + bitmap + struct.pack(">I", zlib.crc32(bitmap)))
    vector = {
        "storageType": "u",
        "pathOrInlineDv": "0" * 20,
        "offset": 1,
        "sizeInBytes": len(bitmap),
        "cardinality": len(deleted),
    }
    remove = {"path": add["path"], "dataChange": True, "deletionTimestamp": 0}
    commit(path, 1, [{"remove": remove}, {"add": {**add, "deletionVector": vector}}])


def add_action(path: str, file: Path) -> dict[str, object]:
    return {"path": path, "partitionValues": {}, "size": file.stat().st_size, "modificationTime": 0, "dataChange": True}


def actions(path: Path, kind: str) -> list[dict[str, object]]:
    """The actions of one kind in the first commit."""
    lines = (path / "_delta_log" / f"{0:020}.json").read_text().splitlines()
    return [action[kind] for action in map(json.loads, lines) if kind in action]


def commit(path: Path, version: int, entries: list[dict[str, object]]) -> None:
    (path / "_delta_log" / f"{version:020}.json").write_text("\n".join(map(json.dumps, entries)))
