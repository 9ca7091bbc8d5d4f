"""Queries: select lists, grouping, windows, set operations, ORDER BY and common table expressions.

Every function takes the kinds of the columns that are wanted, or None to choose them itself.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from .datatypes import BIGINT, INT, NUMBERS, Kind, union
from .expressions.aggregates import aggregate, summary
from .expressions.predicates import conjunction
from .expressions.windows import peer_window, positional_window
from .relational import Item, Join, Query, Select, SetOperation
from .scope import NamedQuery, Scope
from .sources import Relation, column_name, from_clause, link, scan, stored_table
from .syntax import Expr, Fragment, Node, Role, Series

Kinds = Sequence[Kind] | None

_SET_OPERATORS = {"UNION ALL": 6, "UNION": 3, "INTERSECT": 1, "EXCEPT": 1.5, "INTERSECT ALL": 0.5, "EXCEPT ALL": 0.7}
# Aliases that are also the names of stored columns.
_SHADOWING_NAMES = ("id", "k", "x", "s")


def _filtered(scope: Scope, share: float, equality: float = 0.75) -> tuple[Relation, Select]:
    """FROM and WHERE. `share` is how often WHERE has more than correlation and join conditions."""
    relation, conditions = from_clause(scope, query, _lateral)
    if scope.outer:
        conditions += [link(scope, relation.columns, scope.outer, equality) for _ in range(scope.pick(1, 1, 1, 2))]
        if equality < 1 and scope.chance(0.15):
            conditions.append(scope.over(relation.columns + scope.outer).flat().predicate())
    if scope.chance(share if scope.depth > 1 else share * 0.6):
        conditions.append(scope.over(relation.columns).predicate())
    return relation, Select((), relation.node, conjunction(*conditions) if conditions else None)


def _items(scope: Scope, values: Sequence[Expr]) -> tuple[Item, ...]:
    """Names the values. Columns often keep their names, and the outermost query may repeat a name."""
    items: list[Item] = []
    for value in values:
        taken = {item.name for item in items}
        repeated = any(item.value == value and not item.aliased for item in items)
        if value.role == Role.COLUMN and scope.chance(0.6):
            name = column_name(value)
            if name not in taken or repeated or scope.depth > 1:
                items.append(Item(value, name, aliased=False))
                continue
        name = scope.pick(*_SHADOWING_NAMES)
        items.append(Item(value, name if name not in taken and scope.chance(0.1) else scope.context.alias("c")))
    return tuple(items)


def project(scope: Scope, kinds: Kinds, wanted: Sequence[Expr] = ()) -> tuple[Item, ...]:
    """A select list over the scope's leaves, with those of `wanted` that the kinds have room for."""
    scope = replace(scope, depth=min(scope.depth, scope.pick(1, 1, 2)))

    def value(kind: Kind) -> Expr:
        return scope.literal(kind) if scope.chance(0.1) else scope.expr(kind)

    if kinds is None:
        count = scope.pick(0, 0, 1) if wanted else scope.pick(1, 2, 3, 4)
        values = [*wanted, *(value(scope.any_kind()) for _ in range(count))]
    else:
        unused, values = list(wanted), []
        for kind in kinds:
            match = next((leaf for leaf in reversed(unused) if leaf.kind == kind), None)
            values.append(unused.pop(unused.index(match)) if match else value(kind))
    return _items(scope, values)


def plain(scope: Scope, kinds: Kinds = None) -> Select:
    """Rows, filtered and projected."""
    relation, select = _filtered(scope, 0.8)
    items = project(scope.over(relation.columns), kinds)
    return replace(select, items=items, distinct=scope.chance(0.12))


def totals(scope: Scope, kinds: Kinds = None, equality: float = 0.75) -> Select:
    """Aggregates without GROUP BY."""
    relation, select = _filtered(scope, 0.45, equality)
    rows = scope.over(relation.columns)
    if kinds is None:
        if scope.chance(0.4):
            # Several aggregates of few columns share statistics, dynamic filters and subexpressions.
            rows = rows.over([scope.pick(*relation.columns) for _ in range(scope.pick(1, 1, 2))])
            if scope.chance(0.4):
                summaries = [summary(rows) for _ in range(scope.pick(1, 2, 2, 3))]
                return replace(select, items=_items(scope, summaries))
        kinds = [rows.any_kind() for _ in range(scope.pick(1, 2, 2, 3))]
    aggregates = [aggregate(rows, kind) for kind in kinds]
    result = scope.over(aggregates).flat()
    values = [result.compound(value.kind) if scope.chance(0.1) else value for value in aggregates]
    # Without an aggregate it would not have exactly one row.
    values = [new if new.has(Role.AGGREGATE) else old for old, new in zip(aggregates, values, strict=True)]
    having = result.predicate() if scope.chance(0.08) else None
    return replace(select, items=_items(scope, values), having=having)


def _grouping_sets(scope: Scope, keys: list[Expr]) -> Series:
    form = scope.pick("ROLLUP", "ROLLUP", "CUBE", "GROUPING SETS")
    if form == "GROUPING SETS":
        subsets = [keys, *([key for key in keys if scope.chance(0.5)] for _ in range(scope.pick(1, 2)))]
        sets = tuple(Fragment("({})", (Series(tuple(subset), minimum=0),)) for subset in subsets)
        return Series((Fragment("GROUPING SETS ({})", (Series(sets),)),))
    fixed = scope.rng.randrange(len(keys)) if scope.chance(0.4) else 0
    return Series((*keys[:fixed], Fragment(f"{form} ({{}})", (Series(tuple(keys[fixed:])),))))


def grouped(scope: Scope, kinds: Kinds = None) -> Select:
    """GROUP BY, with grouping sets, HAVING and windows over the groups."""
    relation, select = _filtered(scope, 0.4)
    rows = scope.over(relation.columns)
    keys = list(dict.fromkeys(rows.varying() for _ in range(scope.pick(1, 1, 2, 2, 3))))
    wanted = kinds or [rows.any_kind() for _ in range(scope.pick(0, 1, 1, 2, 3))]
    leaves = [*keys, *(aggregate(rows, kind) for kind in wanted if kinds is None or scope.chance(0.7))]
    has_sets = scope.chance(0.25)
    if has_sets and scope.chance(0.4):
        leaves.append(Expr("grouping({})", (scope.pick(*keys),), domain=INT.domain(1), role=Role.AGGREGATE))
    group_by = _grouping_sets(scope, keys) if has_sets else Series(tuple(keys))
    groups = scope.over(leaves)
    having = replace(groups, depth=1).predicate() if scope.chance(0.35) else None
    if not has_sets and not scope.outer and scope.chance(0.1):
        leaves.append(peer_window(groups) if scope.chance(0.5) else positional_window(groups, tuple(keys)))
    shown = [leaf for leaf in leaves if scope.chance(0.9)] or leaves
    items = project(groups, kinds, shown)
    return replace(select, items=items, group_by=group_by, having=having, distinct=scope.chance(0.05))


def windowed(scope: Scope, kinds: Kinds = None) -> Select:
    """Window functions, and QUALIFY."""
    relation, select = _filtered(scope, 0.4)
    rows = scope.over(relation.columns)
    windows: list[Expr] = []
    # Two positional windows could number equal rows in different orders, which would show.
    positional = 3 if relation.unique else 1
    for _ in range(scope.pick(1, 1, 2, 3)):
        if positional and scope.chance(0.5):
            positional -= 1
            windows.append(positional_window(rows, relation.identity))
        else:
            windows.append(peer_window(rows))
    shown = [scope.pick(*relation.columns) for _ in range(scope.pick(0, 1, 2))]
    items = project(scope.over([*relation.columns, *windows]).flat(), kinds, [*shown, *windows])
    qualify = scope.over(windows).flat().predicate() if scope.chance(0.12) else None
    qualify = qualify if qualify and qualify.has(Role.WINDOW) else None
    return replace(select, items=items, qualify=qualify, distinct=scope.chance(0.05))


def _constants(scope: Scope, kinds: Kinds = None) -> Select:
    """A SELECT without FROM."""
    return Select(project(scope.over(()).flat(), kinds), None)


def _any_rows(scope: Scope, kinds: Kinds = None) -> Select:
    """LIMIT without ORDER BY, of whose rows only the number is definite."""
    if kinds is not None and list(kinds) != [Kind.INT]:
        return totals(scope, kinds)
    cut = f"LIMIT {scope.pick(1, 3, 7, 20)} OFFSET {scope.pick(0, 0, 2, 9)}"
    source = Fragment(f"({{}} {cut}) AS {scope.context.alias('q')}", (plain(scope.nested()),))
    count = Expr("count(*)", domain=BIGINT.domain(20), role=Role.AGGREGATE)
    return Select(_items(scope, [count]), source)


def _recursive(scope: Scope) -> Query:
    """Follows the keys of a table for a few steps."""
    table, name = stored_table(scope), scope.context.alias("w")
    start, step = (scan(table, scope.context.alias("t")) for _ in range(2))
    (start_id, start_key), (step_id, step_key) = start.columns[:2], step.columns[:2]
    template = (
        f"RECURSIVE {name} AS (SELECT {{}} AS id, {{}} AS k, 1 AS n FROM {{}} WHERE {{}}"
        f" {scope.pick('UNION ALL', 'UNION')} SELECT {{}}, {{}}, {name}.n + 1 FROM {name} JOIN {{}} ON {{}} = {name}.k"
        f" WHERE {name}.n < 4)"
    )
    where = scope.over(start.columns).flat().predicate()
    cte = Fragment(template, (start_id, start_key, start.node, where, step_id, step_key, step.node, step_id))
    outputs = (("id", start_id.domain), ("k", start_key.domain), ("n", INT.domain(4)))
    inner = replace(scope, ctes=(NamedQuery(name, outputs, 4 * max(table.size, 1)),))
    return replace(with_order(scope, scope.pick(plain, grouped)(inner), outermost=True), ctes=(cte,))


def _merged_join(scope: Scope, kinds: Kinds = None) -> Select:
    """The column that USING merges."""
    left, right = (scan(stored_table(scope), scope.context.alias("t")) for _ in range(2))
    place = scope.pick(0, 1)
    name = column_name(left.columns[place])
    merged = Expr(name, domain=union((left.columns[place].domain, right.columns[place].domain)))
    kind = scope.pick("JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN")
    rows = scope.over((merged, merged, *left.columns, *right.columns)).flat()
    # Fresh aliases, which the unqualified name cannot be taken for.
    items = tuple(Item(item.value, scope.context.alias("c")) for item in project(rows, kinds, [merged]))
    return Select(items, Join(left.node, kind, right.node, using=name), rows.predicate() if scope.chance(0.6) else None)


def _set_operation(scope: Scope, kinds: Kinds = None) -> SetOperation:
    branch = replace(scope, depth=1, nesting=scope.nesting - 1)
    left = query(branch, kinds)
    wanted = [domain.kind for _, domain in left.outputs]
    right = query(branch, [min(kind, scope.comparable(kind)) if kind in NUMBERS else kind for kind in wanted])
    return SetOperation(left, scope.weighted(_SET_OPERATORS), right)


def _lateral(scope: Scope) -> Query:
    return Query(totals(scope, equality=1) if scope.chance(0.5) else plain(scope.flat()))


def with_order(scope: Scope, body: Select | SetOperation, outermost: bool, hidden_keys: bool = True) -> Query:
    """The query, sometimes with ORDER BY and LIMIT. `hidden_keys` allows sort keys that are no outputs."""
    if not scope.chance(0.45 if outermost else 0.05 if scope.outer else 0.18):
        return Query(body)
    width = len(body.outputs)
    order = [scope.sort_key(i) for i in scope.rng.sample(range(width), scope.rng.randint(1, min(width, 3)))]
    if hidden_keys and isinstance(body, Select) and body.source and not body.distinct and scope.chance(0.25):
        order[:0] = map(scope.sort_key, _hidden_sort_keys(scope, body))
    if not scope.chance(0.5 if outermost else 0.85):
        return Query(body, tuple(order))
    offset = scope.pick(0, 1, 2, 5) if scope.chance(0.25) else None
    limit = None if offset and scope.chance(0.2) else scope.pick(0, 1, 1, 2, 2, 3, 3, 5, 5, 10, 100)
    return Query(body, tuple(order), limit, offset)


def _hidden_sort_keys(scope: Scope, body: Select) -> list[Expr]:
    """A column or aggregate that is visible in ORDER BY and is not an output, if there is one."""
    outputs = [item.value for item in body.items]
    if body.group_by:
        candidates: list[Node] = list(body.group_by.items)
    elif any(value.has(Role.AGGREGATE) or value.has(Role.WINDOW) for value in outputs) or body.having:
        candidates = []
    else:
        parts = [node for part in (*outputs, body.where) if part and not _has_query(part) for node in part.walk()]
        candidates = [node for node in parts if isinstance(node, Expr) and node.role == Role.COLUMN]
    keys = [node for node in candidates if isinstance(node, Expr) and node not in (*outputs, *scope.outer)]
    return [scope.pick(*keys)] if keys else []


def _has_query(node: Node) -> bool:
    return any(isinstance(part, Query) for part in node.walk())


_Form = Callable[[Scope, Kinds], Select | SetOperation]


def query(scope: Scope, kinds: Kinds = None, outermost: bool = False) -> Query:
    """Any query."""
    if outermost and scope.chance(0.015):
        return _recursive(scope)
    ctes: list[Node] = []
    while scope.may_nest and not scope.outer and len(ctes) < 2 and scope.chance(0.12 if outermost else 0.02):
        name, size = scope.context.alias("w"), scope.context.size
        definition = query(scope.nested())
        names = [column for column, _ in definition.outputs]
        if len(set(names)) == len(names):
            ctes.append(Fragment(f"{name} AS ({{}})", (definition,)))
            scope = replace(scope, ctes=(*scope.ctes, NamedQuery(name, definition.outputs, scope.context.size // size)))
        scope.context.size = size
    forms: dict[_Form, float] = {plain: 8, totals: 3.5, grouped: 4, windowed: 2.5, _set_operation: 2.5}
    forms |= {_constants: 0.3, _any_rows: 0.2, _merged_join: 0.3}
    if scope.outer:
        forms = {plain: 12, totals: 1, grouped: 2, windowed: 0.2, _set_operation: 0.3}
    if not scope.may_nest or scope.context.tables_read + 2 > scope.context.max_tables:
        del forms[_set_operation]
    body = scope.weighted(forms)(scope, kinds)
    return replace(with_order(scope, body, outermost), ctes=tuple(ctes))
