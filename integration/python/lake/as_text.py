"""One directory that is both an Iceberg and a Delta table, with types that arrive only as text."""

import json
from pathlib import Path

import pyarrow as pa

from lake.iceberg import open_catalog

NO_KEYS = b"\x01\x00\x00"
KEY_A = b"\x01\x01\x00\x01a"
A_IS_7 = b"\x02\x01\x00\x00\x02\x0c\x07"


def create(root: Path) -> None:
    variant = pa.struct([("value", pa.binary()), ("metadata", pa.binary()), ("typed_value", pa.int64())])
    variants = pa.array([(A_IS_7, KEY_A, None), (None, NO_KEYS, 5), None], variant)
    rows = pa.table({"id": [1, 2, 3], "v": variants, "g": [b"\x01\xff", None, None]})
    catalog = open_catalog(root)
    catalog.create_namespace("n")
    table = catalog.create_table("n.t", rows.schema, f"file://{root}/t")
    table.append(rows)

    # The libraries do not write these types.
    path = Path(table.metadata_location.removeprefix("file://"))
    metadata = json.loads(path.read_text())
    fields = metadata["schemas"][0]["fields"]
    fields[1]["type"], fields[2]["type"] = "variant", "geometry(srid:4326)"
    fields.append({"id": 9, "name": "n", "required": False, "type": "unknown"})
    path.write_text(json.dumps({**metadata, "format-version": 3}))

    types = {"id": "long", "v": "variant", "g": "binary", "n": "void"}
    fields = [{"name": name, "type": own, "nullable": True, "metadata": {}} for name, own in types.items()]
    schema = json.dumps({"type": "struct", "fields": fields})
    features = dict.fromkeys(["readerFeatures", "writerFeatures"], ("variantType", "variantShredding"))
    layout = {"format": {"provider": "parquet", "options": {}}, "partitionColumns": [], "configuration": {}}
    (file,) = (root / "t/data").glob("*.parquet")
    added = {"path": f"data/{file.name}", "size": file.stat().st_size, "modificationTime": 0, "dataChange": True}
    actions = [
        {"protocol": {"minReaderVersion": 3, "minWriterVersion": 7, **features}},
        {"metaData": {"id": "t", "schemaString": schema, **layout}},
        {"add": {"partitionValues": {}, **added}},
    ]
    (root / "t/_delta_log").mkdir()
    (root / f"t/_delta_log/{0:020}.json").write_text("\n".join(map(json.dumps, actions)))
