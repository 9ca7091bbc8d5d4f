"""Avro data, written by fastavro."""

import io
from decimal import Decimal
from typing import Any

import fastavro


def encode(schema: Any, value: Any, schema_id: int | None = None) -> bytes:
    """With an ID, it has the header of the schema registry's wire format."""
    output = io.BytesIO()
    if schema_id is not None:
        output.write(b"\0" + schema_id.to_bytes(4, "big"))
    fastavro.schemaless_writer(output, schema, value)
    return output.getvalue()


def from_json(value: Any) -> Any:
    """JSON has no decimals and bytes, so they are written `{"$decimal": "1.5"}` and `{"$hex": "00ff"}`."""
    match value:
        case {"$decimal": str(digits)}:
            return Decimal(digits)
        case {"$hex": str(digits)}:
            return bytes.fromhex(digits)
        case dict():
            return {key: from_json(item) for key, item in value.items()}
        case list():
            return [from_json(item) for item in value]
        case _:
            return value
