"""Small queries over one table. They are cheap, and no join, LIMIT or second condition hides a wrong value in them."""

from collections.abc import Callable

from .expressions.aggregates import summary
from .relational import Item, Query, Select
from .scope import Scope
from .sources import Relation, scan, stored_table
from .syntax import Expr


def _select(scope: Scope, table: Relation, values: list[Expr], where: Expr | None = None) -> Query:
    return Query(Select(tuple(Item(value, scope.context.alias("c")) for value in values), table.node, where))


def _expressions(scope: Scope, table: Relation) -> Query:
    """Shows all three truth values of several predicates at once, and so what simplification makes of them."""
    predicates = [scope.flat(scope.pick(1, 1, 2)).predicate() for _ in range(6)]
    values = [scope.flat(scope.pick(1, 2)).compound(scope.any_kind()) for _ in range(2)]
    return _select(scope, table, [*table.identity, *predicates, *values])


def _filter(scope: Scope, table: Relation) -> Query:
    """For pruning of partitions and files, indexes, and filters that run in the scan."""
    return _select(scope, table, list(table.identity), scope.flat().predicate())


def _summaries(scope: Scope, table: Relation) -> Query:
    """For aggregates that are answered from statistics, or that hand a filter to the scan."""
    rows = scope.over([scope.pick(*table.columns[1:]) for _ in range(scope.pick(1, 1, 2))])
    values = [summary(rows) for _ in range(scope.pick(1, 2, 2, 3, 4))]
    return _select(scope, table, values, scope.flat().predicate() if scope.chance(0.2) else None)


_FORMS: dict[Callable[[Scope, Relation], Query], float] = {_expressions: 4, _filter: 3, _summaries: 3}


def probe(scope: Scope) -> Query:
    """Any of them."""
    table = scan(stored_table(scope), scope.context.alias("t"))
    return scope.weighted(_FORMS)(scope.over(table.columns), table)
