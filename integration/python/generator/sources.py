"""FROM clauses: tables, derived tables, VALUES and joins."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from .datatypes import MAX_ROWS, Domain, Kind, union
from .expressions.predicates import COMPARISONS, conjunction, constant
from .relational import Join, Query
from .schema import Table
from .scope import Scope
from .syntax import Expr, Fragment, Node, Series, column, condition

_JOINS = {
    "JOIN": 7,
    "LEFT JOIN": 6,
    "RIGHT JOIN": 2.5,
    "FULL JOIN": 2.5,
    "CROSS JOIN": 1,
    "LEFT SEMI JOIN": 0.5,
    "LEFT ANTI JOIN": 0.5,
}


@dataclass(frozen=True)
class Relation:
    """Something in FROM."""

    node: Node
    columns: tuple[Expr, ...]
    # Rows that agree in these columns agree in all.
    identity: tuple[Expr, ...]
    # Whether no two rows agree in them.
    unique: bool = False


def column_name(value: Expr) -> str:
    """The name of a column without its table."""
    return value.template.rpartition(".")[2]


def scan(table: Table, alias: str) -> Relation:
    """A stored table."""
    columns = tuple(column(alias, entry.name, entry.domain) for entry in table.columns)
    node = Fragment(table.name if alias == table.name else f"{table.name} AS {alias}")
    return Relation(node, columns, columns[:1], unique=True)


def named(node: Node, alias: str, outputs: tuple[tuple[str, Domain], ...]) -> Relation:
    """Something with an alias, of whose columns those with a name of their own can be used."""
    names = [name for name, _ in outputs]
    columns = tuple(column(alias, name, domain) for name, domain in outputs if names.count(name) == 1)
    return Relation(node, columns, columns)


def derived(scope: Scope, query: Query, prefix: str = "") -> Relation:
    """A query in FROM, sometimes with new names for its columns."""
    alias, outputs = scope.context.alias("q"), query.outputs
    names = [name for name, _ in outputs]
    if len(set(names)) == len(names) and scope.chance(0.9):
        return named(Fragment(f"{prefix}({{}}) AS {alias}", (query,)), alias, outputs)
    if scope.chance(0.5) and any(names.count(name) == 1 for name in names):
        return named(Fragment(f"{prefix}({{}}) AS {alias}", (query,)), alias, outputs)
    outputs = tuple((f"v{i}", domain) for i, (_, domain) in enumerate(outputs))
    renamed = ", ".join(name for name, _ in outputs)
    return named(Fragment(f"{prefix}({{}}) AS {alias}({renamed})", (query,)), alias, outputs)


def stored_table(scope: Scope) -> Table:
    """A table that keeps the statement within its size."""
    context = scope.context
    tables = context.database.tables
    fitting = {table: 1 if table.size > 1 else 0.25 for table in tables if context.size * table.size * 25 <= MAX_ROWS}
    table = scope.weighted(fitting) if fitting else min(tables, key=lambda table: table.size)
    context.tables_read += 1
    context.size *= max(table.size, 1)
    return table


def _values(scope: Scope) -> Relation:
    kinds = [Kind.INT, scope.pick(*Kind)]
    rows = [tuple(map(scope.literal, kinds)) for _ in range(scope.pick(1, 2, 4))]
    outputs = tuple((name, union(row[i].domain for row in rows)) for i, name in enumerate(("k", "v")))
    alias = scope.context.alias("q")
    listed = Series(tuple(Fragment("({}, {})", row) for row in rows))
    return named(Fragment(f"(VALUES {{}}) AS {alias}(k, v)", (listed,)), alias, outputs)


def _primary(scope: Scope, subquery: Callable[[Scope], Query]) -> Relation:
    context = scope.context
    ctes = [cte for cte in scope.ctes if context.size * cte.size <= MAX_ROWS]
    if ctes and scope.chance(0.6):
        cte, alias = scope.pick(*ctes), context.alias("q")
        context.tables_read += 1
        context.size *= cte.size
        return named(Fragment(f"{cte.name} AS {alias}"), alias, cte.outputs)
    if scope.may_nest and scope.chance(0.25):
        outer = scope.outer if scope.outer and scope.chance(0.3) else ()
        return derived(scope, subquery(replace(scope.nested(), outer=outer)))
    if scope.chance(0.03):
        return _values(scope)
    return scan(stored_table(scope), context.alias("t"))


def link(scope: Scope, left: tuple[Expr, ...], right: tuple[Expr, ...], equality: float = 0.7) -> Expr:
    """A comparison of a column of each side, most often of keys."""
    pairs = {
        (a, b): 1 + 3 * (column_name(a) == column_name(b)) + 4 * ({column_name(a), column_name(b)} <= {"id", "k"})
        for a in left
        for b in right
        if a.kind == b.kind
    }
    if not pairs:
        return scope.over(left + right).flat().predicate()
    a, b = scope.weighted(pairs)
    if scope.chance(0.12):
        a = scope.over((a,)).flat().compound(a.kind)
    operator = "=" if scope.chance(equality) else scope.pick("IS NOT DISTINCT FROM", scope.pick(*COMPARISONS[2:]))
    return condition(f"({{}} {operator} {{}})", *scope.pick((a, b), (b, a)))


def _join_condition(scope: Scope, left: Relation, right: Relation, inner: bool) -> Expr:
    both = scope.over(left.columns + right.columns).flat()
    if scope.chance(0.06):
        return constant(scope)
    if scope.chance(0.05):
        return both.predicate()
    first = link(scope, left.columns, right.columns)
    extra = scope.weighted({"none": 10, "link": 2, "or": 1, "both": 2, "side": 3})
    if extra in ("link", "or"):
        second = link(scope, left.columns, right.columns)
        return conjunction(first, second) if extra == "link" else condition("({} OR {})", first, second)
    if extra == "both":
        return conjunction(first, both.predicate())
    if extra == "side":
        # `binding` has the subqueries that the condition of an outer join may have.
        side = scope.over(scope.pick(left, right).columns)
        return conjunction(first, (side if inner else side.flat()).predicate())
    return first


def _joined(left: Relation, right: Relation, node: Join) -> Relation:
    if "SEMI" in node.kind or "ANTI" in node.kind:
        return Relation(node, left.columns, left.identity, left.unique)
    return Relation(node, left.columns + right.columns, left.identity + right.identity, left.unique and right.unique)


def _join(scope: Scope, left: Relation, right: Relation) -> Relation:
    kind = scope.weighted(_JOINS)
    if kind == "CROSS JOIN":
        return _joined(left, right, Join(left.node, kind, right.node))
    if left.unique and right.unique and len(left.identity + right.identity) == 2 and scope.chance(0.08):
        return _joined(left, right, Join(left.node, kind, right.node, using=scope.pick("id", "k")))
    on = _join_condition(scope, left, right, inner=kind == "JOIN")
    return _joined(left, right, Join(left.node, kind, right.node, on))


def from_clause(
    scope: Scope, subquery: Callable[[Scope], Query], lateral: Callable[[Scope], Query]
) -> tuple[Relation, list[Expr]]:
    """A FROM clause, and the join conditions that belong in WHERE. The two functions make the queries inside it."""
    relation = _primary(scope, subquery)
    joins = scope.weighted({0: 5, 1: 4, 2: 1.5, 3: 0.3} if scope.depth > 1 else {0: 7, 1: 2, 2: 0.3})
    for remaining in reversed(range(joins)):
        if not scope.context.may_grow:
            break
        if scope.may_nest and scope.chance(0.06):
            right = derived(scope, lateral(scope.over(relation.columns).nested(correlated=True)), "LATERAL ")
            kind, on = scope.pick(("CROSS JOIN", None), ("LEFT JOIN", condition("TRUE")))
            relation = _joined(relation, right, Join(relation.node, kind, right.node, on))
            continue
        right = _primary(scope, subquery)
        if not remaining and scope.chance(0.1):
            conditions = [link(scope, relation.columns, right.columns)]
            return _joined(relation, right, Join(relation.node, ",", right.node)), conditions
        if scope.context.may_grow and scope.chance(0.08):
            right = _join(scope, right, _primary(scope, subquery))
        relation = _join(scope, relation, right)
    return relation, []
