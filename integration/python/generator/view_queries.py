"""Queries that a materialized view refreshes incrementally. Both engines get the same text."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from random import Random


class Kind(Enum):
    """What a column holds. Keys and strings have enough values for a join."""

    KEY = "key"
    STRING = "string"
    SMALL = "small"
    DECIMAL = "decimal"
    FLOAT = "float"
    DATE = "date"


# An expression, or a column's name.
Term = tuple[str, Kind]

_STORED: Sequence[Term] = (
    ("id", Kind.KEY),
    ("k", Kind.KEY),
    ("g", Kind.SMALL),
    ("s", Kind.STRING),
    ("d", Kind.DECIMAL),
    ("f", Kind.FLOAT),
    ("day", Kind.DATE),
)
_EXACT = (Kind.KEY, Kind.SMALL, Kind.DECIMAL)


@dataclass(frozen=True)
class Relation:
    """A query with the columns `c0`, `c1`, …, or a table. The first column is a key, except in a whole view."""

    sql: str
    columns: Sequence[Term]

    def named(self, alias: str) -> tuple[str, list[Term]]:
        """As an item of `FROM`, and its columns there."""
        item = f"({self.sql})" if " " in self.sql else self.sql
        return f"{item} {alias}", [(f"{alias}.{name}", kind) for name, kind in self.columns]


def _select(terms: Sequence[Term], rest: str, modifier: str = "") -> Relation:
    items = ", ".join(f"{sql} AS c{index}" for index, (sql, _) in enumerate(terms))
    return Relation(f"SELECT {modifier}{items} FROM {rest}", [(f"c{i}", kind) for i, (_, kind) in enumerate(terms)])


class Views:
    """Makes the query of one view. `may_be_full` says that it has a form for which the manual lists a full refresh."""

    def __init__(self, rng: Random, tables: Sequence[str], keys: int) -> None:
        self.may_be_full = False
        self._rng = rng
        self._tables = tables
        self._keys = keys
        self._aliases = 0

    def query(self, number: int, depth: int) -> Relation:
        """Consecutive numbers have each operator at the top in turn."""
        tops: list[Callable[[int], Relation]] = [
            self._join,
            lambda below: self._aggregate(below, is_top=True),
            lambda below: self._window(below, is_top=True),
            self._distinct,
            self._subquery,
            self._joined_aggregate,
            self._union,
            self._filter,
            self._total,
        ]
        return tops[number % len(tops)](depth - 1)

    def _relation(self, depth: int) -> Relation:
        if depth <= 0 or self._rng.random() < 0.25:
            table = Relation(self._rng.choice(self._tables), _STORED)
            return table if self._rng.random() < 0.7 else self._filtered(table)
        forms: list[Callable[[int], Relation]] = [self._join, self._join, self._aggregate, self._aggregate]
        forms += [self._window, self._distinct, self._subquery, self._union, self._filter]
        return self._rng.choice(forms)(depth - 1)

    def _named(self, relation: Relation) -> tuple[str, list[Term]]:
        self._aliases += 1
        return relation.named(f"t{self._aliases}")

    def _source(self, depth: int) -> tuple[str, list[Term]]:
        return self._named(self._relation(depth))

    def _pick(self, columns: Sequence[Term], *kinds: Kind) -> Term:
        return self._rng.choice([column for column in columns if column[1] in kinds])

    def _some(self, columns: Sequence[Term], most: int = 4) -> list[Term]:
        """A key and some other columns."""
        key = self._pick(columns, Kind.KEY)
        others = [column for column in columns if column != key]
        return [key, *self._rng.sample(others, min(len(others), self._rng.randint(1, most)))]

    def _literal(self, kind: Kind) -> str:
        rng = self._rng
        match kind:
            case Kind.KEY:
                return str(rng.randrange(self._keys))
            case Kind.STRING:
                return f"'s{rng.randrange(self._keys)}'"
            case Kind.DATE:
                return f"DATE '2024-02-{rng.choice([1, 15, 28]):02}'"
            case Kind.DECIMAL:
                return f"{rng.randrange(12) * 1.25:.2f}"
            case _:
                return str(rng.randrange(3))

    def _condition(self, columns: Sequence[Term]) -> str:
        rng, (column, kind) = self._rng, self._rng.choice(columns)
        compared = f"{column} {rng.choice(['<', '<=', '>', '>=', '<>'])} {self._literal(kind)}"
        if rng.random() < 0.6:
            return compared
        return rng.choice(
            [
                f"{column} IS NOT NULL",
                f"({compared} OR {rng.choice(columns)[0]} IS NULL)",
                f"{column} IS DISTINCT FROM {self._literal(kind)}",
                f"{self._pick(columns, Kind.KEY)[0]} % 3 <> 1",
            ]
        )

    def _where(self, columns: Sequence[Term]) -> str:
        return f" WHERE {self._condition(columns)}" if self._rng.random() < 0.25 else ""

    def _computed(self, term: Term, columns: Sequence[Term]) -> Term:
        (column, kind), rng = term, self._rng
        if rng.random() < 0.75:
            return term
        forms = [
            f"coalesce({column}, {self._literal(kind)})",
            f"CASE WHEN {self._condition(columns)} THEN {column} END",
        ]
        if kind == Kind.KEY:
            # A constant for NULL would make a frequent key.
            forms = [f"{column} + 1", f"nullif({column}, {self._literal(kind)})"]
        elif kind == Kind.STRING:
            forms = [f"lower({column})"]
        elif kind in _EXACT:
            forms += [f"{column} * 2", f"abs({column})"]
        return rng.choice(forms), kind

    def _filtered(self, relation: Relation) -> Relation:
        source, columns = self._named(relation)
        terms = [self._computed(term, columns) for term in self._some(columns)]
        return _select(terms, f"{source} WHERE {self._condition(columns)}")

    def _filter(self, depth: int) -> Relation:
        return self._filtered(self._relation(depth))

    def _matching(self, left: Sequence[Term], right: Sequence[Term]) -> str:
        rng = self._rng
        shared = [kind for kind in Kind if all(any(own == kind for _, own in side) for side in (left, right))]
        kind = Kind.STRING if Kind.STRING in shared and rng.random() < 0.25 else Kind.KEY
        condition = f"{self._pick(left, kind)[0]} = {self._pick(right, kind)[0]}"
        if rng.random() < 0.3:
            kind = rng.choice(shared)
            operator = rng.choice(["=", "=", "<=", "<>", "IS NOT DISTINCT FROM"])
            condition += f" AND ({self._pick(left, kind)[0]} {operator} {self._pick(right, kind)[0]})"
        elif rng.random() < 0.2:
            condition += f" AND {self._condition(rng.choice([left, right]))}"
        return condition

    def _joined(self, depth: int) -> tuple[str, list[Term]]:
        source, columns = self._source(depth)
        for below in (depth, 0) if self._rng.random() < 0.25 else (depth,):
            other, added = self._source(below)
            kind = self._rng.choice(["INNER", "INNER", "LEFT", "LEFT", "RIGHT", "FULL"])
            source += f" {kind} JOIN {other} ON {self._matching(columns, added)}"
            columns = columns + added
        return source, columns

    def _join(self, depth: int) -> Relation:
        source, columns = self._joined(depth)
        terms = [self._computed(term, columns) for term in self._some(columns, 5)]
        return _select(terms, source + self._where(columns))

    def _subquery(self, depth: int) -> Relation:
        (source, columns), (other, inner) = self._source(depth), self._source(depth)
        terms, chance = self._some(columns), self._rng.random()
        if chance < 0.55:
            condition = (
                f"{self._rng.choice(['', 'NOT '])}EXISTS (SELECT 1 FROM {other} WHERE {self._matching(columns, inner)})"
            )
        elif chance < 0.85:
            self.may_be_full |= chance > 0.78
            listed = f"SELECT {self._pick(inner, Kind.KEY)[0]} FROM {other}{self._where(inner)}"
            condition = f"{self._pick(columns, Kind.KEY)[0]} {'NOT IN' if chance > 0.78 else 'IN'} ({listed})"
        else:
            same = f"{self._pick(inner, Kind.KEY)[0]} = {self._pick(columns, Kind.KEY)[0]}"
            return _select([*terms, (f"(SELECT count(*) FROM {other} WHERE {same})", Kind.SMALL)], source)
        return _select(terms, f"{source} WHERE {condition}")

    def _call(self, columns: Sequence[Term]) -> Term:
        """An aggregate whose result depends on no order."""
        rng, (column, kind) = self._rng, self._rng.choice(columns)
        number, number_kind = self._computed(self._pick(columns, *_EXACT), columns)
        total = (f"sum({number})", Kind.DECIMAL if number_kind == Kind.DECIMAL else Kind.SMALL)
        extreme = (f"{rng.choice(['min', 'max'])}({column})", kind)
        return rng.choice([("count(*)", Kind.SMALL), (f"count({column})", Kind.SMALL), total, total, extreme])

    def _grouped(self, source: str, columns: Sequence[Term], is_top: bool) -> Relation:
        rng = self._rng
        keys = rng.sample(columns, rng.randint(1, min(2, len(columns)))) if is_top else self._some(columns, 1)
        keys = [self._computed(key, columns) for key in keys[: rng.randint(1, 2)]]
        calls = [self._call(columns) for _ in range(rng.randint(1, 3))]
        if rng.random() < 0.2:
            calls[0] = (f"{calls[0][0]} FILTER (WHERE {self._condition(columns)})", calls[0][1])
        if rng.random() < 0.15:
            calls.append((f"count(DISTINCT {rng.choice(columns)[0]})", Kind.SMALL))
        if is_top and rng.random() < 0.5:
            number, kind = self._pick(columns, Kind.FLOAT, *_EXACT)
            calls.append((f"{rng.choice(['sum', 'avg']) if kind == Kind.FLOAT else 'avg'}({number})", Kind.FLOAT))
        rest = f"{source}{self._where(columns)} GROUP BY {', '.join(key for key, _ in keys)}"
        return _select([*keys, *calls], rest + (" HAVING count(*) > 1" if rng.random() < 0.2 else ""))

    def _aggregate(self, depth: int, is_top: bool = False) -> Relation:
        return self._grouped(*self._source(depth), is_top)

    def _joined_aggregate(self, depth: int) -> Relation:
        return self._grouped(*self._joined(depth - 1), is_top=True)

    def _total(self, depth: int) -> Relation:
        source, columns = self._source(depth)
        calls = [self._call(columns) for _ in range(3)]
        # Computing the only group again is a full refresh.
        self.may_be_full |= any(call.startswith(("min", "max")) for call, _ in calls)
        return _select([*calls, (f"avg({self._pick(columns, *_EXACT)[0]})", Kind.FLOAT)], source + self._where(columns))

    def _distinct(self, depth: int) -> Relation:
        source, columns = self._source(depth)
        terms = [self._computed(term, columns) for term in self._some(columns, 2)]
        return _select(terms, source + self._where(columns), "DISTINCT ")

    def _window(self, depth: int, is_top: bool = False) -> Relation:
        rng, (source, columns) = self._rng, self._source(depth)
        terms = self._some(columns, 3)
        partition = f"PARTITION BY {', '.join(name for name, _ in rng.sample(terms, rng.choice([1, 1, 2])))}"
        order = f"ORDER BY {rng.choice(terms)[0]}{rng.choice(['', ' DESC'])}"
        call, kind = self._call(terms)
        calls = [
            (f"{rng.choice(['rank', 'dense_rank'])}() OVER ({partition} {order})", Kind.SMALL),
            (f"{call} OVER ({partition})", kind),
            (f"{call} OVER ({partition} {order})", kind),
        ]
        chosen = rng.sample(calls, rng.choice([1, 1, 2]))
        if is_top and rng.random() < 0.5:
            # Rows that tie are equal in all columns, so their order cannot show.
            whole = f"{partition} ORDER BY {', '.join(name for name, _ in terms)}"
            function = rng.choice(["row_number()", f"lag({terms[-1][0]})", f"count({terms[-1][0]})"])
            chosen = [(f"{function} OVER ({whole} ROWS BETWEEN 1 PRECEDING AND CURRENT ROW)", Kind.SMALL)]
        return _select([*terms, *chosen], source)

    def _union(self, depth: int) -> Relation:
        (left, first), (right, second) = self._source(depth), self._source(depth)
        shared = [kind for kind in Kind if all(any(own == kind for _, own in side) for side in (first, second))]
        kinds = [Kind.KEY, *self._rng.sample(shared, min(2, len(shared)))]
        upper = _select([self._pick(first, kind) for kind in kinds], left + self._where(first))
        lower = _select([self._pick(second, kind) for kind in kinds], right + self._where(second))
        operator = self._rng.choice(["UNION ALL"] * 4 + ["UNION", "EXCEPT", "INTERSECT"])
        return Relation(f"{upper.sql} {operator} {lower.sql}", upper.columns)
