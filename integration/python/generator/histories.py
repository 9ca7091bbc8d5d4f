"""Tables with the same columns, and random writes that Ancho and DuckDB both apply to them."""

from collections.abc import Mapping, Sequence
from random import Random

from oracle.ancho import Cluster
from oracle.duck import DuckDb

# `id`, `k` and `s` have more values in larger tables, so that joins on them stay small.
_COLUMNS = "id BIGINT NOT NULL, k INT, g INT, s TEXT, d DECIMAL(9, 2), f DOUBLE, day DATE"
_ROWS_PER_KEY = 4
_PARTITIONS = ("", "bucket(2, id)", "bucket(3, id)")
_KEYLESS_PARTITIONS = (*_PARTITIONS, "bucket(3, k)", "g")


class History:
    """The tables of one seed. `script` has all that Ancho was sent."""

    def __init__(self, rng: Random, ancho: Cluster, tables: Sequence[str], rows: int) -> None:
        self.duck = DuckDb()
        self.tables = tables
        self.keys = max(2, rows // _ROWS_PER_KEY)
        self.script: list[str] = []
        self._rng = rng
        self._ancho = ancho
        self._rows = rows
        self._repartitioned: set[str] = set()
        self._keyed = {table for table in tables if rng.random() < 0.5}

    def run(self, sql: str) -> None:
        """Runs a statement in Ancho alone."""
        self.script.append(sql)
        self._ancho.execute(sql)

    def create(self, options: Sequence[str] = ()) -> None:
        """Creates and fills the tables, in place of any with their names."""
        for table in self.tables:
            is_keyed = table in self._keyed
            own = [*options, *self._rng.choice([[], ["cayenne_tail_max_bytes = 0"], ["indexes = 'k'"]])]
            partitions = self._rng.choice(_PARTITIONS if is_keyed else _KEYLESS_PARTITIONS)
            own += ["on_conflict = 'replace'"] if is_keyed else []
            create = f"CREATE TABLE {table} ({_COLUMNS}{', PRIMARY KEY (id)' if is_keyed else ''})"
            create += f" WITH ({', '.join(own)})" if own else ""
            self.run(f"DROP TABLE IF EXISTS {table} CASCADE")
            self.run(create + (f" PARTITION BY ({partitions})" if partitions else ""))
            self.duck.execute(f"CREATE TABLE {table} ({_COLUMNS})")
            if self._rng.random() < 0.9:
                self.run(self._applied(self._insert(table, range(self._rows))))

    def drop(self) -> None:
        """Leaves nothing behind."""
        for table in self.tables:
            self._ancho.execute(f"DROP TABLE IF EXISTS {table} CASCADE")
        self.duck.close()

    def write(self) -> None:
        """Runs one statement, or a transaction that may be rolled back."""
        if self._rng.random() < 0.65:
            self.run(self._statement())
            return
        statements = [self._applied("BEGIN")]
        statements += [self._statement() for _ in range(self._rng.randint(2, 4))]
        statements.append(self._applied("COMMIT" if self._rng.random() < 0.85 else "ROLLBACK"))
        self.run("; ".join(statements))

    def rewrite(self, versions: Mapping[str, int], schema: str) -> None:
        """Replaces all files of a table. It may go back to one of these versions, whose rows DuckDB has in `schema`."""
        table, form = self._rng.choice(self.tables), self._rng.randrange(4)
        if form == 0:
            self.run(self._applied(f"TRUNCATE {table}"))
        elif form == 1:
            self.duck.execute(f"DELETE FROM {table} WHERE id % 3 = 0")
            self.run(f"INSERT OVERWRITE {table} SELECT * FROM {table} WHERE id % 3 <> 0")
        elif form == 2 and versions[table] > 0 and table not in self._repartitioned:
            self.duck.execute(f"CREATE OR REPLACE TABLE {table} AS FROM {schema}.{table}")
            self.run(f"RESTORE TABLE {table} TO VERSION {versions[table]}")
        else:
            self._repartitioned.add(table)
            self.run(f"ALTER TABLE {table} PARTITION BY (bucket({self._rng.randint(2, 5)}, id))")

    def value(self, column: str) -> str:
        """A literal for a column other than `id`."""
        rng = self._rng
        if rng.random() < (1.5 / (self.keys + 2) if column in "ks" else 0.15):
            return "NULL"
        match column:
            case "k":
                return str(rng.randrange(self.keys))
            case "g":
                return str(rng.randrange(-1, 4))
            case "s":
                return (
                    f"'{rng.choice(['s', 's', 'S', 'a string of more than twelve bytes '])}{rng.randrange(self.keys)}'"
                )
            case "d":
                return f"{rng.randrange(-8, 24) * 1.25:.2f}"
            case "f":
                odd = rng.choice(["-0.0", "0", "NaN", "Infinity", "-Infinity"])
                return f"CAST('{odd if rng.random() < 0.15 else rng.randrange(-4, 8) / 4}' AS DOUBLE)"
            case _:
                return f"DATE '2024-{rng.randint(1, 3):02}-{rng.choice([1, 15, 28]):02}'"

    def _applied(self, sql: str) -> str:
        self.duck.execute(sql)
        return sql

    def _insert(self, table: str, ids: Sequence[int]) -> str:
        rows = (", ".join([str(id_), *map(self.value, ("k", "g", "s", "d", "f", "day"))]) for id_ in ids)
        return f"INSERT INTO {table} VALUES {', '.join(f'({row})' for row in rows)}"

    def _condition(self, ids: Sequence[int]) -> str:
        rng = self._rng
        return rng.choice(
            [
                f"id = {rng.choice(ids)}",
                f"id IN ({', '.join(str(rng.choice(ids)) for _ in range(4))})",
                f"k = {rng.randrange(self.keys)}",
                f"g = {rng.randrange(-1, 4)} AND id < 100",
                f"{rng.choice('ks')} IS NULL",
                f"id % {self.keys} = {rng.randrange(self.keys)}",
            ]
        )

    def _statement(self) -> str:
        """Applies a write to DuckDB, and returns it for Ancho."""
        rng, table = self._rng, self._rng.choice(self.tables)
        ids = [int(row[0]) for row in self.duck.query(f"SELECT DISTINCT id FROM {table} ORDER BY 1").rows]
        free = sorted(set(range(len(ids) + self._rows // 2 + 8)) - set(ids))
        if len(ids) <= self._rows // 2:
            return self._applied(self._insert(table, rng.sample(free, self._rows // 2)))
        condition, chance = self._condition(ids), rng.random()
        if chance < 0.2:
            return self._applied(self._insert(table, rng.sample(free, rng.randint(1, 5))))
        if chance < 0.3 and table in self._keyed:
            replaced = rng.sample(ids, min(3, len(ids)))
            self.duck.execute(f"DELETE FROM {table} WHERE id IN ({', '.join(map(str, replaced))})")
            return self._applied(self._insert(table, [*replaced, free[0]]))
        if chance < 0.3:
            return self._applied(f"INSERT INTO {table} SELECT * FROM {table} WHERE {condition}")
        if chance < 0.38:
            return self._applied(f"UPDATE {table} SET id = {rng.choice(free)} WHERE id = {rng.choice(ids)}")
        if chance < 0.72:
            columns = rng.sample(["k", "g", "s", "d", "f", "day"], rng.randint(1, 3))
            changes = [f"{column} = {self.value(column)}" for column in columns]
            change = rng.choice([", ".join(changes)] * 4 + ["k = k + 1", "d = -d", "g = g"])
            return self._applied(f"UPDATE {table} SET {change} WHERE {condition}")
        if chance < 0.8:
            column, extreme = rng.choice(["d", "day", "id"]), rng.choice(["min", "max"])
            condition = f"{column} = (SELECT {extreme}({column}) FROM {table}) AND id % {self.keys} < 25"
        elif chance < 0.84:
            condition = "id < 100"
        return self._applied(f"DELETE FROM {table} WHERE {condition}")
