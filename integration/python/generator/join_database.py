"""The database of a seed in the mode `--joins`: tables of very different sizes, with keys that refer to each other."""

from dataclasses import replace
from random import Random

from . import values
from .datatypes import BIGINT, DOUBLE, INT, VARCHAR, decimal
from .layouts import TABLE_NAMES, Database
from .schema import MAX_ID, Column, Table, random_row
from .storage import Command, Insert, Step, StoredTable

_SIZES = ((160, 320), (40, 80), (12, 24), (5, 8))
_DECIMALS = (decimal(7, 2), decimal(10, 3), decimal(15, 2), decimal(30, 3))
_DOUBLES = tuple(f"CAST('{text}' AS DOUBLE)" for text in ("0.0", "-0.0", "0.25", "-1.5", "8.0"))
_PARTITIONINGS = ("bucket(4, id)", "bucket(4, k)", "bucket(4, k)", "bucket(2, j)", "")


def join_database(seed: int, skewed: bool = False) -> Database:
    """`k` refers to the `id` of the next smaller table, and `j` to that of the smallest. Some match nothing."""
    rng = Random(f"{seed}/joins/database")
    sizes = [rng.randint(*bounds) for bounds in _SIZES]
    referred = [*sizes[1:], sizes[-1]]
    tables = (_table(rng, *entry, sizes[-1]) for entry in zip(TABLE_NAMES[:4], sizes, referred, strict=True))
    stored = tuple(_store(rng, _skewed(rng, table) if skewed else table) for table in tables)
    return Database(stored, special_doubles=False)


def _skewed(rng: Random, table: Table) -> Table:
    """Half or more of the rows have one value of `k`. The doubles `f` include both zeros."""
    identifier, key, *others = table.columns
    key = replace(key, pool=key.pool + key.pool[:1] * (len(key.pool) * rng.choice((1, 4))))
    doubles = Column("f", DOUBLE, True, values.BOUND, _DOUBLES, 0.1)
    return replace(table, columns=(identifier, key, *others, doubles))


def _integers(rng: Random, name: str, greatest: int) -> Column:
    pool = tuple(map(str, range(1, greatest + 1)))
    null_share = rng.choice((0.0, 0.05, 0.2))
    return Column(name, rng.choice((INT, INT, INT, BIGINT)), null_share > 0, values.BOUND, pool, null_share)


def _table(rng: Random, name: str, size: int, referred: int, smallest: int) -> Table:
    amounts = ("0.0", "0.05", "0.1", "1.25", "2.5", "10.75", "99.99", "-0.5", "-7.0")
    columns = (
        Column("id", rng.choice((INT, INT, INT, BIGINT)), False, MAX_ID, tuple(map(str, range(1, size + 1)))),
        _integers(rng, "k", referred + rng.choice((-1, 0, 2))),
        _integers(rng, "j", smallest + 1),
        _integers(rng, "x", min(size, 10)),
        Column("d", rng.choice(_DECIMALS), True, values.BOUND, amounts, 0.1),
        Column("e", rng.choice(_DECIMALS[:3]), False, values.BOUND, amounts),
        Column("s", VARCHAR, True, 0, ("'a'", "'ab'", "'b'", "'c'", "'abcdefghijklmn'"), 0.1),
    )
    return Table(name, columns, size)


def _store(rng: Random, table: Table) -> StoredTable:
    rows = tuple(random_row(rng, table, identifier) for identifier in range(1, table.size + 1))
    cut = rng.randrange(1, table.size)
    steps: list[Step] = [Insert(rows[:cut]), Insert(rows[cut:])]
    if rng.random() < 0.2:
        steps.append(Command(f"DELETE FROM {{}} WHERE id % 5 = {rng.randrange(5)}", changes_rows=True))
    partitioning = rng.choice(_PARTITIONINGS)
    options = rng.choice(((), ("cayenne_tail_max_bytes = 0",)))
    return StoredTable(table, options, (f"PARTITION BY ({partitioning})",) if partitioning else (), tuple(steps))
