"""Rows for both table formats."""

from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

LABELS = ["plain", None, "a b/c=d", "100%25 #?+:", "ü'\"漢"]


def events(first: int, last: int) -> pa.Table:
    """One row an hour, with both ends included."""
    ids = range(first, last + 1)
    start = datetime(2024, 1, 1, microsecond=123456, tzinfo=UTC)
    return pa.table(
        {
            "id": pa.array(ids, pa.int64()),
            "at": pa.array([start + timedelta(hours=i) for i in ids], pa.timestamp("us", "UTC")),
            "label": pa.array([LABELS[i % len(LABELS)] for i in ids], pa.string()),
            "day": pa.array([date(2024, 1, 1 + i % 2) if i % 7 else None for i in ids], pa.date32()),
            "amount": pa.array([Decimal(i % 2 * 300 - 150) / 100 for i in ids], pa.decimal128(9, 2)),
        }
    )


def all_types() -> pa.Table:
    """The types that both formats have: two rows of extreme values and one of NULLs."""
    times = [datetime.min, datetime.max]
    point = pa.struct([("x", pa.int32()), ("tags", pa.list_(pa.string()))])
    columns: dict[str, tuple[Sequence[object], pa.DataType]] = {
        "flag": ([True, False], pa.bool_()),
        "i32": ([-(2**31), 2**31 - 1], pa.int32()),
        "i64": ([-(2**63), 2**63 - 1], pa.int64()),
        "f32": ([0.1, float("inf")], pa.float32()),
        "f64": ([float("nan"), -1e300], pa.float64()),
        "small": ([Decimal("-9.99"), Decimal("0.01")], pa.decimal128(3, 2)),
        "large": ([Decimal("9" * 28 + "." + "9" * 10), Decimal("-1e-10")], pa.decimal128(38, 10)),
        "text": (["", "ü漢" * 40], pa.string()),
        "bytes": ([b"", b"\x00\xff"], pa.binary()),
        "day": ([date.min, date.max], pa.date32()),
        "naive": (times, pa.timestamp("us")),
        "zoned": (
            [datetime(1969, 12, 31, 23, 59, 59, 1, UTC), datetime(2300, 1, 1, tzinfo=UTC)],
            pa.timestamp("us", "UTC"),
        ),
        "numbers": ([[1, None], []], pa.list_(pa.int64())),
        "point": ([{"x": 1, "tags": ["a", None]}, {"x": None, "tags": None}], point),
        "pairs": ([[("a", 1), ("b", None)], []], pa.map_(pa.string(), pa.int32())),
    }
    arrays = {name: pa.array([*values, None], kind) for name, (values, kind) in columns.items()}
    return pa.table({"id": pa.array([1, 2, 3], pa.int64()), **arrays})


def expect(root: Path, name: str, rows: pa.Table) -> None:
    """Records the rows that the table `name` has. Ancho reads a map as a list of its entries."""
    if "pairs" in rows.column_names:
        entries = pa.list_(pa.struct([("key", pa.string()), ("value", pa.int32())]))
        pairs = pa.array(rows["pairs"].to_pylist(), entries)
        rows = rows.set_column(rows.column_names.index("pairs"), "pairs", pairs)
    (root / "expected").mkdir(exist_ok=True)
    pq.write_table(rows, root / "expected" / f"{name}.parquet", store_schema=False)
