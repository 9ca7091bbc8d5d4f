"""`JSONB`, its paths and `VARIADIC`, which PostgreSQL has and DuckDB lacks. Every production ends in a plain value."""

from ..datatypes import Domain, Kind
from ..scope import Grammar, Scope
from ..syntax import Expr, Fragment, Series, condition, expr

GRAMMAR = Grammar()

_STRING = Domain(Kind.STRING)
_PATHS = (
    "$.a",
    "$.*",
    "$.l[*] ? (@ > 1)",
    "$.l[last]",
    "$.l[0 to 1]",
    '$.* ? (@ starts with "a")',
    "$.l.size()",
    "$.z",
)


def _document(scope: Scope) -> Fragment:
    members = (scope.expr(Kind.INT), scope.expr(Kind.STRING), *(scope.leaf(Kind.INT) for _ in range(3)))
    return Fragment("jsonb_build_object('a', {}, 'b', {}, 'l', jsonb_build_array({}, {}, {}))", members)


@GRAMMAR.rule(0.6, Kind.STRING)
def path_query(scope: Scope, kind: Kind) -> Expr:
    call = f"jsonb_path_query_{scope.pick('first', 'array')}({{}}, '{scope.pick(*_PATHS)}')"
    return expr(_STRING, f"CAST({call} AS TEXT)", _document(scope))


@GRAMMAR.rule(0.3, Kind.BOOL)
def path_exists(scope: Scope, kind: Kind) -> Expr:
    return condition(f"jsonb_path_exists({{}}, '{scope.pick(*_PATHS)}')", _document(scope))


@GRAMMAR.rule(0.4, Kind.STRING)
def merged(scope: Scope, kind: Kind) -> Expr:
    """A long chain of operators is planned differently from a short one."""
    members = [f"""'{{{{"{scope.pick("a", "k", "m")}": {n}}}}}'""" for n in range(scope.pick(1, 3, 40, 120))]
    chain = Series((_document(scope), *map(Fragment, members)), " || ")
    return expr(_STRING, f"(({{}}) ->> '{scope.pick('a', 'b', 'k')}')", chain)


@GRAMMAR.rule(0.6, Kind.STRING)
def variadic(scope: Scope, kind: Kind) -> Expr:
    if scope.chance(0.4):
        keys = scope.pick("ARRAY['b']", "ARRAY['l', '1']", "'{{l,0}}'")
        return expr(_STRING, f"jsonb_extract_path_text({{}}, VARIADIC {keys})", _document(scope))
    call = scope.pick("concat(VARIADIC ARRAY[{}, {}])", "concat_ws('-', VARIADIC ARRAY[{}, {}])")
    return expr(_STRING, call, scope.expr(kind), scope.operand(kind))
