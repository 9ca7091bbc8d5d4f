"""Which errors of Ancho are refusals that docs/unsupported.md lists. Every other error is a difference."""

import re
from collections.abc import Callable

from .relational import Query, Select
from .syntax import Dialect, Expr, Node, Role


def _is_correlated(query: Query) -> bool:
    """Aliases are unique in a statement, so a query is correlated if it uses one that it does not define."""
    text = query.sql(Dialect.ANCHO)
    tables = {node.sql(Dialect.ANCHO).partition(".")[0] for node in query.walk() if _is(node, Role.COLUMN)}
    return any(not re.search(rf"\bAS {table}\b", text) for table in tables)


def _is(node: Node, role: Role) -> bool:
    return isinstance(node, Expr) and node.role == role


def _has_subquery(query: Query) -> bool:
    return any(isinstance(node, Query) and node is not query for node in query.walk())


def _is_complex(query: Query) -> bool:
    has_sets = re.search("ROLLUP|CUBE|GROUPING SETS", query.sql(Dialect.ANCHO)) is not None
    return has_sets or _has_subquery(query) or any(_is(node, Role.WINDOW) for node in query.walk())


def _is_total_with_subquery(query: Query) -> bool:
    return isinstance(query.body, Select) and query.body.group_by is None and _has_subquery(query)


# A part of each message, and the form that one of the statement's correlated subqueries must have.
_DOCUMENTED: dict[str, Callable[[Query], bool]] = {
    "a subquery in this place or form": _is_complex,
    "over an aggregate without GROUP BY": _is_total_with_subquery,
    "OFFSET in an IN": lambda query: query.is_cut,
}


def is_documented_refusal(statement: Node, error: str) -> bool:
    """Whether the error has SQLSTATE 0A000, and both it and the statement are as docs/unsupported.md describes."""
    if "ancho[unsupported" not in error:
        return False
    correlated = [node for node in statement.walk() if isinstance(node, Query) and _is_correlated(node)]
    return any(part in error and any(map(form, correlated)) for part, form in _DOCUMENTED.items())


def signature(error: str) -> str:
    """The first words of an error, without what varies from statement to statement."""
    message = error[max(error.find("ancho["), 0) :]
    kind, _, text = message.partition(": ")
    words = (word for word in text.split() if re.fullmatch(r"[A-Za-z]{3,}[:;,]?", word))
    return " ".join([f"{kind}:", *words][:7])
