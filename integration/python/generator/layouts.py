"""The database of a seed: how each table is partitioned, keyed, indexed and sorted, and the writes that fill it."""

from dataclasses import dataclass, replace
from random import Random

from .datatypes import Kind
from .schema import Row, Table, random_row, random_table
from .storage import AddColumn, BulkInsert, Command, Insert, Step, StoredTable

TABLE_NAMES = ("gen0", "gen1", "gen2", "gen3", "gen4")

_NO_TAIL = "cayenne_tail_max_bytes = 0"
_NO_BACKGROUND_COMPACTION = "cayenne_compaction_background_interval_ms = 0"

# Partition expressions, with the columns that they read.
_BUCKETS = (("bucket(2, id)", "id"), ("bucket(4, id)", "id"), ("bucket(3, k)", "k"), ("bucket(2, s)", "s"))
_VALUES = (("k", "k"), ("b", "b"), ("id % 3", "id"), ("year(dt)", "dt"), ("b, bucket(2, id)", "b id"))


@dataclass(frozen=True)
class Database:
    """The tables of a seed."""

    stored: tuple[StoredTable, ...]
    # Whether rows and literals include NaN, the infinities and -0.
    special_doubles: bool

    @property
    def tables(self) -> tuple[Table, ...]:
        """What statements know about them."""
        return tuple(stored.table for stored in self.stored)


def random_database(seed: int) -> Database:
    """The same database for the same seed."""
    rng = Random(f"{seed}/database")
    special_doubles = rng.random() < 0.3
    # Joins of tables that are bucketed alike need no shuffle.
    shared = rng.choice(_BUCKETS[:3]) if rng.random() < 0.3 else None
    sizes = [rng.randint(8, 24), rng.randint(6, 16), rng.randint(3, 10)]
    sizes += rng.choice(([], [], [0], [0], [1], [2000]))
    tables = (random_table(rng, name, size, special_doubles) for name, size in zip(TABLE_NAMES, sizes, strict=False))
    return Database(tuple(_store(rng, table, shared) for table in tables), special_doubles)


def other_partitioning(rng: Random, table: Table) -> str:
    """Expressions to which a table can change; none for one partition."""
    allowed = set(table.primary_key or (column.name for column in table.columns))
    # The values of a large table would be too many partitions.
    entries = (
        ("", ""),
        ("bucket(8, id)", "id"),
        ("bucket(6, k)", "k"),
        *_BUCKETS,
        *(_VALUES if table.size < 50 else ()),
    )
    return rng.choice([expressions for expressions, columns in entries if allowed.issuperset(columns.split())])


def _store(rng: Random, table: Table, shared: tuple[str, str] | None) -> StoredTable:
    names = {column.name for column in table.columns}
    possible = [entry for entry in _BUCKETS + _VALUES if names.issuperset(entry[1].split())]
    partitioning, partition_columns = shared or (rng.choice(possible) if rng.random() < 0.65 else ("", ""))
    clauses = [f"PARTITION BY ({partitioning})"] if partitioning else []
    fixed = {"id", "k", *partition_columns.split()}
    options = [_NO_BACKGROUND_COMPACTION] if rng.random() < 0.85 else ["cayenne_compaction_trigger_files = 2"]

    if rng.random() < 0.3:
        key = tuple(dict.fromkeys([*partition_columns.split(), "id"]))
        columns = tuple(replace(column, nullable=False) if column.name in key else column for column in table.columns)
        table = replace(table, columns=columns, primary_key=key)
        options += rng.choice(([], ["cayenne_deletion_mode = 'key'"], ["cayenne_deletion_mode = 'position'"]))

    sortable = [column.name for column in table.columns if column.type.kind != Kind.BOOL]
    ordered_by = rng.sample(sortable, rng.randint(1, 2))
    ordering = rng.random()
    if ordering < 0.25:
        options.append(f"sort_columns = '{', '.join(ordered_by)}'")
    elif ordering < 0.35:
        clauses.append(f"CLUSTER BY ({', '.join(ordered_by)})")

    indexable = [column.name for column in table.columns if column.type.kind not in (Kind.DOUBLE, Kind.BOOL)]
    indexed = rng.sample(indexable, 2)
    if rng.random() < 0.3:
        options.append(f"indexes = '{rng.choice(('{0}', '{0}, {1}', '({0}, {1})')).format(*indexed)}'")
    if rng.random() < 0.5:
        options.append(_NO_TAIL)
    if rng.random() < 0.15:
        options.append("cayenne_compression_strategy = 'zstd'")

    fixed.update(ordered_by, indexed)
    addable = [column.name for column in table.columns if column.nullable and column.name not in fixed]
    added = rng.choice(addable) if addable and rng.random() < 0.2 else None
    return StoredTable(table, tuple(options), tuple(clauses), tuple(_history(rng, table, added)))


def _history(rng: Random, table: Table, added: str | None) -> list[Step]:
    """Several small writes, each of which is a file or a part of the tail, with maintenance in between."""
    if table.size == 0:
        emptied: list[Step] = [Insert((random_row(rng, table, 1),)), Command("DELETE FROM {}", changes_rows=True)]
        return rng.choice(([], emptied))

    small = min(table.size, 24)
    cuts = sorted(rng.sample(range(2, small + 1), min(small - 1, rng.randint(0, 4))))
    batches: list[list[Row]] = []
    for first, end in zip([1, *cuts], [*cuts, small + 1], strict=True):
        all_null = bool(cuts) and end - first <= 3 and rng.random() < 0.5
        batches.append([random_row(rng, table, i, all_null) for i in range(first, end)])
    rng.shuffle(batches)

    steps: list[Step] = [Insert(tuple(batch)) for batch in batches]
    if added:
        narrow = tuple({name: value for name, value in row.items() if name != added} for row in batches[0])
        steps[:1] = [Insert(narrow), AddColumn(added)]
    if table.size > small:
        pattern = tuple(random_row(rng, table, 0) for _ in range(13))
        steps.append(BulkInsert(pattern, small + 1, table.size, rng.choice((1, 7, 200))))
    for step in _maintenance(rng, table, [row for batch in batches for row in batch]):
        steps.insert(rng.randint(max(len(steps) - 1, 2 if added else 1), len(steps)), step)
    if table.primary_key and rng.random() < 0.6:
        replaced = rng.sample(batches[0], min(2, len(batches[0])))
        rows = (random_row(rng, table, 0) | {name: row[name] for name in table.primary_key} for row in replaced)
        steps.append(Insert(tuple(rows), replaces=True))
    return steps


def _maintenance(rng: Random, table: Table, rows: list[Row]) -> list[Step]:
    steps: list[Step] = []
    if len(rows) > 3 and rng.random() < 0.4:
        where = rng.choice((f"id % 5 = {rng.randrange(5)}", "id <= 2", f"id = {rng.choice(rows)['id']}"))
        steps.append(Command(f"DELETE FROM {{}} WHERE {where}", changes_rows=True))
    updatable = [column for column in table.columns[1:] if column.name not in table.primary_key]
    if updatable and rng.random() < 0.35:
        column = rng.choice(updatable)
        value = rng.choice(column.pool + (("NULL",) if column.nullable else ()))
        update = f"UPDATE {{}} SET {column.name} = {value} WHERE id % 3 = {rng.randrange(3)}"
        steps.append(Command(update, changes_rows=True))
    if rng.random() < 0.3:
        steps.append(Command("OPTIMIZE TABLE {}"))
    if rng.random() < 0.2:
        steps.append(Command(f"ALTER TABLE {{}} SET (cayenne_tail_max_bytes = {rng.choice((0, 262144))})"))
    return steps
