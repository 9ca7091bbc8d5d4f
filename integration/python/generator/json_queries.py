"""Queries on the paths of generated documents. Equal random numbers give the same query for each target."""

from enum import Enum
from random import Random

from .json_documents import COUNT, KIND, WORDS, Documents, Path

TABLE = "gen_documents"
_CONSTANTS = ("9", "1", "0", "-0", "1.0", "09", "1e3", "10", "true", "null", "", "é", "9223372036854775808", *WORDS)


class Target(Enum):
    """Whose SQL is written. The dialect `postgresql` gets PostgreSQL's."""

    ANCHO = "ancho"
    DUCKDB = "DuckDB"
    POSTGRESQL = "PostgreSQL"


def literal(text: str) -> str:
    """A string as SQL."""
    return "'" + text.replace("'", "''") + "'"


def _expression(path: Path) -> str:
    return literal("$" + "".join(f".{key}" if key.isalpha() else f'."{key}"' for key in path))


class Queries:
    """Writes one query. `has_oracle` becomes false if it shows an object, whose text DuckDB writes anew."""

    def __init__(self, rng: Random, documents: Documents, target: Target) -> None:
        self.has_oracle = True
        self._rng = rng
        self._target = target
        self._paths = [KIND, *(own.path for own in documents.fields[:12]), documents.fields[-1].path]
        self._rows = documents.rows
        self._column = rng.choice(["doc", "doc", "bin"]) if target == Target.POSTGRESQL else "doc"

    def query(self) -> str:
        """A query whose rows have no order."""
        rng, plain = self._rng, f"{self.text(KIND)} = 'plain'"
        counted = f"CAST({self.text(COUNT)} AS BIGINT)"
        match rng.randrange(10):
            case 0:
                return f"SELECT n, {self._any()}, {self._any()}, {self._any()} FROM {TABLE}"
            case 1:
                return f"SELECT n, {self._any()} FROM {TABLE} WHERE {self.condition()}"
            case 2:
                return f"SELECT count(*), sum(n) FROM {TABLE} WHERE {self.condition()} AND {self.condition()}"
            case 3:
                return f"SELECT {self._value()}, count(*), count({self._value()}) FROM {TABLE} GROUP BY 1"
            case 4:
                text, integer = self.text(self._path()), self._integer(self._path())
                calls = f"min({text}), max({text}), count(DISTINCT {text}), min({integer}), max({integer})"
                return f"SELECT {calls} FROM {TABLE} WHERE {self.condition()}"
            case 5:
                # The cast would fail on the rows that the filter drops.
                return f"SELECT {self._value()}, sum({counted}), max({counted}) FROM {TABLE} WHERE {plain} GROUP BY 1"
            case 6:
                order = f"{rng.choice(['ASC', 'DESC'])} NULLS {rng.choice(['LAST', 'LAST', 'FIRST'])}"
                return f"SELECT {self._value()}, n, {self._any()} FROM {TABLE} ORDER BY 1 {order}, 2 LIMIT 7"
            case 7:
                few = f"SELECT DISTINCT {self.text(self._path())} AS v FROM {TABLE} WHERE n % 97 = 3"
                return f"SELECT v, count(*) FROM ({few}) few JOIN {TABLE} ON {self.text(self._path())} = v GROUP BY v"
            case 8:
                row = rng.randrange(self._rows)
                return f"SELECT n, {self._any()}, {self._any()} FROM {TABLE} WHERE n BETWEEN {row} AND {row + 30}"
            case _:
                guarded = f"CASE WHEN {plain} THEN {counted} END"
                return f"SELECT count(*) FROM {TABLE} WHERE {guarded} > {rng.randrange(10)} OR {self.condition()}"

    def condition(self) -> str:
        """A condition on one path."""
        rng, path = self._rng, self._path()
        text, operator = self.text(path), rng.choice(["=", "=", "<>", "<", ">="])
        first, second = (literal(rng.choice(_CONSTANTS)) for _ in range(2))
        bound = rng.choice([0, 1, 9, rng.randrange(self._rows) * 1_000_003 - 7, 2**63 - 1])
        return rng.choice(
            [
                f"{text} {operator} {first}",
                f"{text} {operator} {first}",
                f"{text} {rng.choice(['IN', 'NOT IN'])} ({first}, {second})",
                f"{text} IS {rng.choice(['', 'NOT '])}NULL",
                f"{text} LIKE {literal(rng.choice(['1%', '%e%', '-%']))}",
                f"{self._integer(path)} {operator} {bound}",
                f"{self._steps(self._column, path, '->')} IS NULL",
            ]
        )

    def text(self, path: Path, column: str | None = None) -> str:
        """The value at a path as a string, in one of its spellings."""
        column = column or ("quoted" if self._target == Target.DUCKDB else self._column)
        keys, form = [literal(key) for key in path], self._rng.randrange(5)
        if self._target == Target.POSTGRESQL and form < 2:
            function = f"{'jsonb' if column == 'bin' else 'json'}_extract_path_text({column}, {', '.join(keys)})"
            listed = literal("{" + ",".join(f'"{key}"' for key in path) + "}")
            return function if form == 0 else f"({column} #>> {listed})"
        if self._target != Target.POSTGRESQL and (form < 3 or any(key.startswith("$") for key in path)):
            expression = _expression(path)
            return f"json_extract_string({column}, {expression})" if form == 0 else f"({column} ->> {expression})"
        return self._steps(column, path, "->>")

    def _steps(self, column: str, path: Path, last: str) -> str:
        is_plain = self._target == Target.POSTGRESQL
        keys = [literal(key if is_plain or not key.startswith("$") else f'$."{key}"') for key in path]
        return f"({' -> '.join([column, *keys[:-1]])} {last} {keys[-1]})"

    def _path(self) -> Path:
        return self._rng.choice(self._paths) if self._rng.random() < 0.97 else ("user", "absent")

    def _integer(self, path: Path) -> str:
        """NULL for what is not written as one."""
        text = self.text(path)
        match self._target:
            case Target.ANCHO:
                return f"TRY_CAST({text} AS BIGINT)"
            case Target.DUCKDB:
                return f"CASE WHEN regexp_full_match({text}, ' *[+-]?[0-9]+') THEN TRY_CAST({text} AS BIGINT) END"
            case Target.POSTGRESQL:
                return f"CASE WHEN {text} ~ '^ *[+-]?[0-9]{{1,18}}$' THEN CAST({text} AS BIGINT) END"

    def _value(self) -> str:
        path, chance = self._path(), self._rng.random()
        if chance < 0.2:
            return self._integer(path)
        if chance < 0.35 and self._target != Target.POSTGRESQL:
            return f"TRY_CAST({self.text(path, 'doc')} AS DOUBLE)"
        return self.text(path)

    def _any(self) -> str:
        path, chance = self._path(), self._rng.random()
        if chance < 0.1:
            self.has_oracle = self._target == Target.POSTGRESQL
            return self.text(path[:-1] or path)
        if chance < 0.25 and self._target == Target.POSTGRESQL:
            value = self._steps(self._column, path, "->")
            return self._rng.choice(
                [f"CAST({value} AS TEXT)", f"{'jsonb' if self._column == 'bin' else 'json'}_typeof({value})"]
            )
        if chance < 0.25:
            return f"json_type(doc, {_expression(path)})"
        return self._value()
