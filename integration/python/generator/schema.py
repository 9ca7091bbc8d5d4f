"""Tables and their rows. Every table has a unique `id` and a join key `k`; the other names recur across tables."""

from dataclasses import dataclass, replace
from random import Random

from . import values
from .datatypes import BIGINT, INT, NUMBERS, TYPES, Domain, Kind, Type

# No `id` is greater.
MAX_ID = 10**6

_COLUMNS = (
    ("x", Kind.INT),
    ("n", Kind.INT),
    ("d", Kind.DECIMAL),
    ("e", Kind.DECIMAL),
    ("f", Kind.DOUBLE),
    ("s", Kind.STRING),
    ("w", Kind.STRING),
    ("b", Kind.BOOL),
    ("dt", Kind.DATE),
    ("ts", Kind.TIMESTAMP),
)

# The literal of each column, by name.
Row = dict[str, str]


@dataclass(frozen=True)
class Column:
    """A column, and how its values are drawn."""

    name: str
    type: Type
    nullable: bool
    bound: int
    pool: tuple[str, ...] = ()
    null_share: float = 0.0

    @property
    def domain(self) -> Domain:
        """What it may hold; generated writes keep within this."""
        return replace(self.type.domain(self.bound), samples=self.pool)


@dataclass(frozen=True)
class Table:
    """What statements know about a table."""

    name: str
    columns: tuple[Column, ...]
    # About how many rows it has.
    size: int
    primary_key: tuple[str, ...] = ()


def random_table(rng: Random, name: str, size: int, special_doubles: bool) -> Table:
    """A table without a primary key."""
    chosen = [entry for entry in _COLUMNS if rng.random() < 0.6 or (special_doubles and entry[1] == Kind.DOUBLE)]
    identifier = Column("id", rng.choice((INT, INT, BIGINT)), rng.random() < 0.5, MAX_ID)
    key = Column("k", rng.choice((INT, INT, BIGINT)), True, values.BOUND, ("0", "1", "1", "2", "3", "4"), 0.2)
    return Table(name, (identifier, key, *(_column(rng, *entry, special_doubles) for entry in chosen)), size)


def _column(rng: Random, name: str, kind: Kind, special_doubles: bool) -> Column:
    type_ = rng.choice(TYPES[kind])
    pool = values.pool(kind, special_doubles)
    if rng.random() < 0.25:
        pool = tuple(rng.choices(pool, k=rng.randint(1, 3)))
    bound = values.BOUND if kind in NUMBERS else 0
    if kind == Kind.INT and rng.random() < 0.2:
        pool, bound = pool + values.extremes(type_), type_.capacity + 1
    return Column(name, type_, rng.random() < 0.8, bound, pool, rng.choice((0.0, 0.15, 0.15, 0.3, 0.6)))


def random_row(rng: Random, table: Table, identifier: int, all_null: bool = False) -> Row:
    """A row; with `all_null`, one that is NULL wherever it can be."""
    row = {"id": str(identifier)}
    for column in table.columns[1:]:
        is_null = column.nullable and (all_null or rng.random() < column.null_share)
        row[column.name] = "NULL" if is_null else rng.choice(column.pool)
    return row
