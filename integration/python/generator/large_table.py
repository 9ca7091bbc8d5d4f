"""The last table of the mode `--operators`: several zones of rows, in patterns that compress in different ways."""

from dataclasses import replace
from random import Random

from .datatypes import BIGINT, DATE, DOUBLE, INT, TIMESTAMP, VARCHAR, decimal
from .join_database import join_database
from .layouts import TABLE_NAMES, Database
from .schema import MAX_ID, Column, Table
from .storage import AddColumn, Command, Step, StoredTable

_WORDS = "a,ab,,b,c,Größe,abcdefghijklmn,ABCDEFGHIJKLMO"
_TIMES = "00:00:00,00:00:59.5,23:01:00,23:59:59.999"


def operator_database(seed: int) -> Database:
    """The skewed tables of `--joins`, and the large one. Every fourth seed's has more than one block."""
    small = join_database(seed, skewed=True)
    large = _large_table(Random(f"{seed}/operators/large"), 70_000 if seed % 4 == 0 else 9000)
    return replace(small, stored=(*small.stored, large))


def _numbers(rng: Random, limit: int, size: int) -> str:
    """Of row `i`, a number from 0 to below `limit`."""
    scattered = f"(i * i + i * {rng.randint(1000, 9999)}) % 1000003 % {limit}"
    run = rng.choice((7, 331))
    patterns = (
        scattered,
        scattered,
        f"(i - i % {run}) % {limit}",
        f"CAST(floor(CAST(i * {limit} AS DOUBLE) / {size + 1}) AS BIGINT)",
        f"CASE WHEN i % 97 = 0 THEN {scattered} ELSE {rng.choice(('1', 'i % 4'))} END",
    )
    present = rng.choice(("", "", "i % 11 > 0", "i % 11 > 0", "i % 50 = 0", "i > 8500"))
    return f"CASE WHEN {present} THEN {rng.choice(patterns)} END" if present else f"({rng.choice(patterns)})"


def _large_table(rng: Random, size: int) -> StoredTable:
    def numbers(limit: int) -> str:
        return _numbers(rng, limit, size)

    def word() -> str:
        number = numbers(8)
        return f"CASE WHEN {number} >= 0 THEN split_part('{_WORDS}', ',', 1 + {number}) END"

    def text(limit: int) -> str:
        return f"CAST({numbers(limit)} AS VARCHAR)"

    day = f"DATE '{rng.choice((1969, 2023))}-12-01' + CAST({numbers(100)} AS INT)"
    definitions = {
        "id": (INT, "i"),
        "k": (rng.choice((INT, BIGINT)), numbers(3000)),
        "j": (INT, numbers(9)),
        "x": (INT, f"{numbers(20)} - 5"),
        "n": (BIGINT, f"({numbers(5000)} - 100) * {rng.choice((429497, 1000000007))}"),
        "d": (rng.choice((decimal(15, 2), decimal(30, 3))), f"({numbers(2000)} - 200) * 0.05"),
        "e": (decimal(15, 2), f"{numbers(40)} * 0.25"),
        "f": (DOUBLE, f"({numbers(50)} - 8) * 0.25"),
        "s": (VARCHAR, word()),
        "w": (VARCHAR, f"'https://Example.com/a/long/path/' || {text(rng.choice((30, 50000)))} || '/ab?c=Größe'"),
        "doc": (VARCHAR, f"""'{{{{"a":[1,' || {text(40)} || '],"b":{{{{"c":"x y"}}}}}}}}'"""),
        "dt": (DATE, day),
        "ts": (
            TIMESTAMP,
            f"CAST(CAST({day} AS VARCHAR) || ' ' || split_part('{_TIMES}', ',', 1 + i % 4) AS TIMESTAMP)",
        ),
    }
    values = ", ".join(value for _, value in definitions.values())
    insert = f"INSERT INTO {{}} ({', '.join(definitions)}) SELECT {values} FROM generate_series(1, {size}) AS series(i)"
    steps: list[Step] = [Command(insert, changes_rows=True), AddColumn("added")]
    for change in ("DELETE FROM {}", "UPDATE {} SET added = id % 5"):
        if rng.random() < 0.5:
            rows = rng.choice(("id % 101 = 3", "id % 64 = 0", "id BETWEEN 8000 AND 8300"))
            steps.append(Command(f"{change} WHERE {rows}", changes_rows=True))
    types = {name: type_ for name, (type_, _) in definitions.items()} | {"added": INT}
    columns = tuple(
        Column(name, type_, name != "id", 10**13 if name == "n" else MAX_ID) for name, type_ in types.items()
    )
    clauses = rng.choice(((), (), ("PARTITION BY (bucket(2, id))",)))
    return StoredTable(Table(TABLE_NAMES[-1], columns, size), ("cayenne_tail_max_bytes = 0",), clauses, tuple(steps))
