"""The queries of the mode `--joins`: three to seven tables, in the shapes that the cost-based optimizer rewrites."""

import math
from dataclasses import dataclass, replace

from .datatypes import BIGINT, MAX_ROWS, Domain, Kind
from .expressions.predicates import conjunction
from .relational import Item, Join, Query, Select
from .schema import Table
from .scope import Scope
from .sources import column_name, scan
from .syntax import Expr, Fragment, Node, Role, Series, column, condition, expr
from .values import literal

_JOINS = {"JOIN": 14, "LEFT JOIN": 4, "RIGHT JOIN": 1, "FULL JOIN": 0.7, "LEFT SEMI JOIN": 1, "LEFT ANTI JOIN": 0.6}
_KEYS = ("id", "k", "j")
# A join that is expected to make more rows gets a unique key instead.
_MAX_JOINED_ROWS = 1000
# With optimizations off, tables with commas between them make their whole cross product.
_MAX_CROSS_PRODUCT = 100_000


@dataclass(frozen=True)
class _Input:
    """A table or an aggregated subquery."""

    node: Node
    columns: tuple[Expr, ...]
    rows: int

    @property
    def keys(self) -> tuple[Expr, ...]:
        return tuple(value for value in self.columns if column_name(value) in _KEYS)


def _distinct(value: Expr) -> int:
    return max(len(value.domain.samples), 1)


def _table(scope: Scope, large: bool = False) -> _Input:
    tables: tuple[Table, ...] = scope.context.database.tables
    table = scope.pick(tables[0], tables[0], tables[1]) if large else scope.pick(*tables)
    scope.context.tables_read += 1
    relation = scan(table, scope.context.alias("t"))
    return _Input(relation.node, relation.columns, table.size)


def _filter(scope: Scope, columns: tuple[Expr, ...]) -> Expr:
    """A condition on one column that keeps few rows, and now and then none."""
    value = scope.rng.choice([value for value in columns if _distinct(value) <= 24] or columns)
    if not value.domain.samples:
        return condition(f"({{}} {'IS NULL' if scope.chance(0.1) else 'IS NOT NULL'})", value)
    samples = [literal(value.kind, scope.pick(*value.domain.samples)) for _ in range(3)]
    form = scope.weighted({"=": 1, "IN": 4, "<=": 3, ">=": 2, "<>": 2, "NULL": 1, "none": 0.1})
    if form == "IN":
        return condition("({} IN ({}))", value, Series(tuple(samples)))
    if form == "NULL":
        return condition("({0} = {1} OR {0} IS NULL)", value, samples[0])
    if form == "none":
        return condition("({0} < {1} AND {0} > {1})", value, samples[0])
    return condition(f"({{}} {form} {{}})", value, samples[0])


def _where(conditions: list[Expr]) -> Expr | None:
    return conjunction(*conditions) if conditions else None


def _aggregate(scope: Scope, columns: tuple[Expr, ...], kind: Kind | None = None) -> Expr:
    """A count, minimum, maximum or sum, also of a product of decimals."""
    kind = kind or scope.pick(Kind.INT, Kind.INT, Kind.DECIMAL, Kind.DECIMAL, Kind.STRING)
    fitting = [value for value in columns if value.kind == kind]
    if not fitting or (kind == Kind.INT and scope.chance(0.55)):
        count = BIGINT.domain(MAX_ROWS)
        if scope.chance(0.5):
            return Expr("count(*)", domain=count, role=Role.AGGREGATE, combiner="sum")
        if scope.chance(0.1):
            return Expr("count(DISTINCT {})", (scope.pick(*columns),), domain=count, role=Role.AGGREGATE)
        return Expr("count({})", (scope.pick(*columns),), domain=count, role=Role.AGGREGATE, combiner="sum")
    value = scope.pick(*fitting)
    if kind == Kind.STRING or scope.chance(0.3):
        name = scope.pick("min", "max")
        return Expr(f"{name}({{}})", (value,), domain=value.domain, role=Role.AGGREGATE, combiner=name)
    factors = [factor for factor in fitting if column_name(factor) == "e"]
    if factors and column_name(value) in ("d", "e") and scope.chance(0.5):
        factor = scope.pick(*factors)
        product = Domain(kind, value.domain.bound * (factor.domain.bound + 1), value.domain.scale + factor.domain.scale)
        value = expr(product, scope.pick("({} * {})", "({} * (1 - {}))"), value, factor)
    total = Domain(kind, value.domain.bound * MAX_ROWS, value.domain.scale)
    # As in `expressions.aggregates`: DuckDB's own types of sums would round in comparisons.
    duckdb = f"CAST(sum({{}}) AS {'BIGINT' if kind == Kind.INT else f'DECIMAL({20 + total.scale},{total.scale})'})"
    return Expr("sum({})", (value,), duckdb, domain=total, role=Role.AGGREGATE, combiner="sum")


def _grouping(scope: Scope, keys: list[Expr], sets_share: float) -> Series:
    listed = Series(tuple(keys))
    return Series((Fragment("ROLLUP ({})", (listed,)),)) if scope.chance(sets_share) else listed


def _aggregated(scope: Scope) -> _Input:
    """A large table, grouped by one or two of its keys."""
    table, alias = _table(scope, large=True), scope.context.alias("q")
    keys = scope.rng.sample(table.keys[1:], scope.pick(1, 1, 1, 2))
    items = [Item(key, column_name(key)) for key in keys]
    items += [Item(_aggregate(scope, table.columns), scope.context.alias("c")) for _ in range(scope.pick(1, 2))]
    where = _filter(scope, table.columns) if scope.chance(0.25) else None
    query = Query(Select(tuple(items), table.node, where, _grouping(scope, keys, 0.1)))
    columns = tuple(column(alias, name, domain) for name, domain in query.outputs)
    rows = _distinct(keys[0]) * (_distinct(keys[1]) if len(keys) > 1 else 1)
    return _Input(Fragment(f"({{}}) AS {alias}", (query,)), columns, min(rows, table.rows))


def _key_pair(scope: Scope, outer: tuple[Expr, ...], inner: tuple[Expr, ...]) -> tuple[Expr, Expr]:
    """Two keys, most often with about the same values."""

    def likeness(a: Expr, b: Expr) -> float:
        return (min(_distinct(a), _distinct(b)) / max(_distinct(a), _distinct(b))) ** 2

    return scope.weighted({(a, b): likeness(a, b) for a in outer for b in inner})


def _link(scope: Scope, pair: tuple[Expr, Expr], outer: tuple[Expr, ...], inner: _Input) -> Expr:
    """An equality of the pair, sometimes with a second key or another comparison."""
    operator = "IS NOT DISTINCT FROM" if scope.chance(0.06) else "="
    conditions = [condition(f"({{}} {operator} {{}})", *scope.pick(pair, pair[::-1]))]
    if scope.chance(0.18):
        second = _key_pair(scope, outer, inner.keys[-1:])
        conditions.append(condition(f"({{}} {scope.pick('=', '=', '<>', '<>', '<=')} {{}})", *second))
    return conjunction(*conditions)


def _from_clause(scope: Scope, tables: int) -> tuple[Node, list[_Input], list[Expr]]:
    """The joins, the inputs whose columns they keep, and the join conditions that belong in WHERE."""
    first = _table(scope)
    visible, node, rows = [first], first.node, float(first.rows)
    only_inner, conditions = scope.chance(0.35), []
    while scope.context.tables_read < tables:
        right = _aggregated(scope) if scope.chance(0.2) else _table(scope)
        keys = tuple(key for source in visible for key in source.keys)
        pair = _key_pair(scope, keys, right.keys)
        if rows * right.rows / max(map(_distinct, pair)) > _MAX_JOINED_ROWS:
            pair = _key_pair(scope, keys, right.keys[:1])
        on = _link(scope, pair, keys, right)
        if scope.chance(0.08):
            on = conjunction(on, _filter(scope, right.columns))
        kind = "JOIN" if only_inner else scope.weighted(_JOINS)
        node = Join(node, kind, right.node, on)
        conditions.append(on)
        if "SEMI" not in kind and "ANTI" not in kind:
            visible.append(right)
            rows *= max(right.rows / max(map(_distinct, pair)), 1)
    if not only_inner or math.prod(source.rows for source in visible) > _MAX_CROSS_PRODUCT:
        return node, visible, []
    # In any order, so that neighbours may have no condition between them.
    shuffled = scope.rng.sample(visible, len(visible))
    node = shuffled[0].node
    for source in shuffled[1:]:
        node = Join(node, ",", source.node)
    return node, visible, conditions


def _subquery(scope: Scope, outer: _Input) -> Expr:
    """IN, EXISTS, or a comparison with a correlated aggregate."""
    form = scope.weighted({"IN": 2, "grouped IN": 2, "NOT IN": 0.3, "EXISTS": 2, "NOT EXISTS": 1.2, "aggregate": 5})
    inner = _table(scope, large=form in ("aggregate", "grouped IN"))
    own, theirs = _key_pair(scope, outer.keys, inner.keys)
    filters = [_filter(scope, inner.columns)] if scope.chance(0.95 if "NOT" in form else 0.35) else []
    if form.endswith("IN"):
        select = Select((Item(theirs, scope.context.alias("c")),), inner.node, _where(filters))
        if form == "grouped IN":
            having = condition(f"({{}} > {scope.pick(1, 2, 4)})", _aggregate(scope, inner.columns, Kind.INT))
            select = replace(select, group_by=Series((theirs,)), having=having)
        return condition(f"({{}} {form.removeprefix('grouped ')} ({{}}))", own, Query(select))
    if form.endswith("EXISTS"):
        where = _where([_link(scope, (own, theirs), outer.keys, inner), *filters])
        return condition(f"({form} ({{}}))", Query(Select((), inner.node, where)))
    subject = scope.pick(*(value for value in outer.columns if value.kind != Kind.STRING))
    item = Item(_aggregate(scope, inner.columns, subject.kind), scope.context.alias("c"))
    query = Query(Select((item,), inner.node, _where([condition("({} = {})", theirs, own), *filters])))
    return condition(f"({{}} {scope.pick('<', '<=', '>=', '<>')} ({{}}))", subject, query)


def _either(scope: Scope, inputs: list[_Input]) -> Expr:
    """An OR of conjunctions over two inputs, which implies a filter on each."""
    pair = scope.rng.sample(inputs, 2)
    branches = (conjunction(*(_filter(scope, source.columns) for source in pair)) for _ in range(2))
    return condition("({} OR {})", *branches)


def query(scope: Scope) -> Query:
    """Joins with filters and subqueries, whose rows are returned, grouped or totalled."""
    tables = scope.pick(3, 3, 3, 4, 4, 4, 5, 5, 6, 7)
    node, inputs, conditions = _from_clause(scope, max(2, tables - scope.pick(0, 0, 1, 1, 2)))
    filtered = [scope.pick(*inputs) for _ in range(scope.pick(0, 1, 1, 1, 2))]
    conditions += [_filter(scope, source.columns) for source in filtered]
    while scope.context.tables_read < tables:
        conditions.append(_subquery(scope, scope.pick(*inputs, *filtered, *filtered)))
    if len(inputs) > 1 and scope.chance(0.1):
        conditions.append(_either(scope, inputs))
    scope.rng.shuffle(conditions)

    columns = tuple(value for source in inputs for value in source.columns)
    form = scope.weighted({"rows": 2, "groups": 6, "totals": 2})
    count = {"rows": 4, "groups": scope.pick(1, 1, 2), "totals": 0}[form]
    shown = list(dict.fromkeys(scope.pick(*columns) for _ in range(count)))
    group_by = _grouping(scope, shown, 0.1) if form == "groups" else None
    if form != "rows":
        # Aggregates of one input can be computed below the join.
        measured = max(inputs, key=lambda source: source.rows).columns if scope.chance(0.7) else columns
        shown += [_aggregate(scope, measured) for _ in range(scope.pick(1, 2, 3))]
    items = tuple(Item(value, scope.context.alias("c")) for value in shown)
    select = Select(items, node, _where(conditions), group_by, distinct=form == "rows" and scope.chance(0.3))
    return Query(select, (scope.sort_key(0),), limit=10) if scope.chance(0.15) else Query(select)
