"""The queries of the mode `--operators`: shapes that Ancho runs with operators and rewrites of its own."""

from dataclasses import replace

from .datatypes import BIGINT, MAX_ROWS, Domain, Kind
from .expressions.predicates import conjunction
from .relational import Item, Join, Query, Select, SetOperation
from .scope import Scope
from .sources import column_name, scan
from .syntax import Expr, Fragment, Node, Role, Series, column, condition

_JOINS = ("JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "LEFT SEMI JOIN", "LEFT ANTI JOIN")
_COUNT = BIGINT.domain(MAX_ROWS)
_RANK = Domain(Kind.INT, MAX_ROWS, capacity=BIGINT.capacity)

# Its columns by name. Those of a join are from either side.
Columns = dict[str, Expr]


def _table(scope: Scope, *indexes: int) -> tuple[Node, Columns]:
    relation = scan(scope.context.database.tables[scope.pick(*indexes)], scope.context.alias("t"))
    return relation.node, {column_name(value): value for value in relation.columns}


def _source(scope: Scope, join_share: float) -> tuple[Node, Columns, tuple[Expr, ...]]:
    """A large table or a join of any type, and the columns that identify its rows."""
    node, columns = _table(scope, 0, 0, 1)
    if not scope.chance(join_share):
        return node, columns, (columns["id"],)
    other, theirs = _table(scope, 1, 2, 3)
    pairs = [scope.pick(("k", "id"), ("k", "k"), ("k", "k"), ("j", "k"), ("s", "s"), ("f", "f"))]
    if scope.chance(0.25):
        pairs.append(scope.pick(("x", "x"), ("e", "e"), ("j", "j")))
    operators = [scope.pick("=", "=", "=", "IS NOT DISTINCT FROM"), scope.pick("=", "=", "<", "<>")]
    links = (
        condition(f"({{}} {operator} {{}})", columns[own], theirs[their])
        for (own, their), operator in zip(pairs, operators, strict=False)
    )
    kind, on = scope.pick(*_JOINS), conjunction(*links)
    if "SEMI" in kind or "ANTI" in kind:
        return Join(node, kind, other, on), columns, (columns["id"],)
    left, right = scope.pick((node, other), (other, node))
    mixed = {name: scope.pick(value, theirs[name]) for name, value in columns.items()}
    return Join(left, kind, right, on), mixed, (columns["id"], theirs["id"])


def _some(scope: Scope, columns: Columns, names: str, *counts: int) -> list[Expr]:
    return [columns[name] for name in scope.rng.sample(names.split(), scope.pick(*counts))]


def _items(scope: Scope, values: list[Expr]) -> tuple[Item, ...]:
    return tuple(Item(value, scope.context.alias("c")) for value in dict.fromkeys(values))


def _aggregate(scope: Scope, columns: Columns, distinct_share: float) -> Expr:
    name, distinct = scope.pick("count", "count", "sum", "min", "max"), "DISTINCT " * scope.chance(distinct_share)
    if name == "sum":
        value = scope.pick(*(columns[key] for key in ("k", "j", "x")))
        total = Domain(Kind.INT, value.domain.bound * MAX_ROWS)
        template = f"sum({distinct}{{}})"
        return Expr(template, (value,), f"CAST({template} AS BIGINT)", domain=total, role=Role.AGGREGATE)
    value = scope.pick(*columns.values())
    return Expr(
        f"{name}({distinct}{{}})", (value,), domain=_COUNT if name == "count" else value.domain, role=Role.AGGREGATE
    )


def _grouped(scope: Scope, keys: list[Expr], node: Node, columns: Columns, distinct_share: float) -> Query:
    aggregates = [_aggregate(scope, columns, distinct_share) for _ in range(scope.pick(1, 2, 3, 4))]
    return Query(Select(_items(scope, [*keys, *aggregates]), node, group_by=Series(tuple(keys)) if keys else None))


def _outputs(alias: str, query: Query) -> list[Expr]:
    return [column(alias, name, domain) for name, domain in query.outputs]


def _top_n(scope: Scope) -> Query:
    """A filter on a rank, sometimes beside another function over the same window."""
    node, columns, identifiers = _source(scope, 0.25)
    names = [scope.pick("row_number()", "row_number()", "rank()", "rank()", "dense_rank()")]
    if scope.chance(0.3):
        names.append(scope.pick("rank()", "dense_rank()", "row_number()", "count(*)"))
    keys = _some(scope, columns, "x d e s f j", 1, 1, 2)
    if "row_number()" in names:
        keys += identifiers
    order = tuple(scope.sort_key(key) for key in dict.fromkeys(keys))
    partition = Series(tuple(_some(scope, columns, "k j x s f", 0, 1, 1, 1, 2)), prefix="PARTITION BY ")
    window = (partition, Series(order, minimum=len(order)))
    calls = [Expr(f"{name} OVER ({{}} ORDER BY {{}})", window, domain=_RANK, role=Role.WINDOW) for name in names]
    ranked = Query(Select(_items(scope, [*calls, *_some(scope, columns, "id k d s", 1, 2, 3)]), node))
    alias = scope.context.alias("q")
    outputs = _outputs(alias, ranked)
    bound = scope.pick("{} = 1", "{} = 2", "{} <= 3", "{} < 3", "4 > {}", "{} <= 25", "{} BETWEEN 2 AND 4")
    source = Fragment(f"({{}}) AS {alias}", (ranked,))
    return Query(Select(_items(scope, outputs), source, condition(f"({bound})", outputs[0])))


def _read_twice(scope: Scope) -> Query:
    """A grouped WITH query in a self-join, a union or a subquery, whose uses may have filters."""
    node, columns, _ = _source(scope, 0.3)
    keys = [columns[scope.pick("j", "x")], *_some(scope, columns, "s f", 0, 0, 0, 1)]
    definition, name = _grouped(scope, keys, node, columns, 0.1), scope.context.alias("w")
    aliases = [scope.context.alias("q") for _ in range(2)]
    first, second = (Fragment(f"{name} AS {alias}") for alias in aliases)
    own, theirs = (_outputs(alias, definition) for alias in aliases)
    own_filter, their_filter = (
        condition(scope.pick("({} > 1)", "({} > 1)", "({} <= 4)"), use[0]) if scope.chance(0.35) else None
        for use in (own, theirs)
    )
    index = scope.rng.randrange(len(own))
    form = scope.pick("join", "join", "union", "scalar", "scalar", "IN", "correlated")
    conditions = [own_filter]
    body: Select | SetOperation
    if form == "union":
        sides = ((own, first, own_filter), (theirs, second, their_filter))
        left, right = (Query(Select(_items(scope, use), source, where)) for use, source, where in sides)
        body = SetOperation(left, scope.pick("UNION ALL", "UNION", "EXCEPT"), right)
    elif form == "join":
        on = condition(f"({{}} {scope.pick('=', '=', '<')} {{}})", own[0], theirs[0])
        joined = Join(first, scope.pick(*_JOINS[:4]), second, on)
        body = Select(_items(scope, [own[-1], theirs[index]]), joined, _all([own_filter, their_filter]))
    else:
        value, inner = theirs[index], [their_filter]
        if form != "IN":
            value = Expr(f"{scope.pick('min', 'max')}({{}})", (value,), domain=value.domain, role=Role.AGGREGATE)
        if form == "correlated":
            inner.append(condition("({} = {})", theirs[0], own[0]))
        subquery = Query(Select(_items(scope, [value]), second, _all(inner)))
        operator = "IN" if form == "IN" else scope.pick("=", "<>", ">=")
        conditions.append(condition(f"({{}} {operator} ({{}}))", own[index], subquery))
        body = Select(_items(scope, [own[0], own[-1]]), first, _all(conditions))
    return Query(body, ctes=(Fragment(f"{name} AS ({{}})", (definition,)),))


def _all(conditions: list[Expr | None]) -> Expr | None:
    present = [part for part in conditions if part is not None]
    return conjunction(*present) if present else None


def query(scope: Scope) -> Query:
    """One of the shapes, often sorted and limited."""
    form = scope.weighted({"top-n": 3, "read twice": 3, "distinct": 2, "groups": 1, "rows": 3})
    if form == "top-n":
        result = _top_n(scope)
    elif form == "read twice":
        result = _read_twice(scope)
    else:
        node, columns, _ = _source(scope, 0.3 if form == "distinct" else 0.7)
        if form == "rows":
            result = Query(Select(_items(scope, _some(scope, columns, "id k j x d e s f", 2, 3, 4)), node))
        else:
            keys = _some(scope, columns, "k j x d s f", 0, 1, 1, 2)
            result = _grouped(scope, keys, node, columns, 0.8 if form == "distinct" else 0.0)
    if not scope.chance(0.7 if form == "rows" else 0.2):
        return result
    order = (scope.sort_key(scope.rng.randrange(len(result.outputs))),)
    return replace(result, order=order, limit=scope.pick(None, 1, 5, 40), offset=scope.pick(None, None, None, 3))
