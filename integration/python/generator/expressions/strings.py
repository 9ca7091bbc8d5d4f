"""String functions, pattern matching, and casts to and from strings."""

from ..datatypes import INT, VARCHAR, Domain, Kind
from ..scope import Grammar, Scope
from ..syntax import Expr, cast, condition, expr

GRAMMAR = Grammar()

_STRING = Domain(Kind.STRING)
_LENGTH = INT.domain(10**6)

_UNARY = (
    "upper({})",
    "lower({})",
    "trim({})",
    "ltrim({})",
    "rtrim({}, 'a')",
    "reverse({})",
    "substr({}, 2)",
    "substr({}, 1, 1)",
    "substring({} FROM 2 FOR 2)",
    "left({}, 1)",
    "left({}, -1)",
    "right({}, 2)",
    "replace({}, 'a', 'b')",
    "lpad({}, 3, 'x')",
    "split_part({}, 'b', 1)",
)
_LIKE = (
    "%",
    "%%",
    "",
    "_",
    "_%",
    "a",
    "a%",
    "A%",
    "%a",
    "%b%",
    "a_",
    "a_c",
    "a%c",
    "ab%",
    r"a\%",
    r"a\_%",
    "b" * 66 + "%",
)
_REGEX = (".*", "^a", "a$", "^a$", "^ab?$", "a|b", "^(a|b)$", "^$", "", "[0-9]+", "^a.c", "b.*a")


@GRAMMAR.rule(5, Kind.STRING)
def function(scope: Scope, kind: Kind) -> Expr:
    return expr(_STRING, scope.pick(*_UNARY), scope.expr(kind))


@GRAMMAR.rule(3, Kind.STRING)
def concatenation(scope: Scope, kind: Kind) -> Expr:
    template = scope.pick("({} || {})", "({} || {})", "concat({}, {})", "concat_ws('-', {}, {})")
    return expr(_STRING, template, scope.expr(kind), scope.operand(kind))


@GRAMMAR.rule(2, Kind.STRING)
def cast_to_string(scope: Scope, kind: Kind) -> Expr:
    return cast(scope.expr(scope.pick(Kind.INT, Kind.INT, Kind.BOOL, Kind.DATE)), VARCHAR)


@GRAMMAR.rule(1, Kind.INT)
def length_or_position(scope: Scope, kind: Kind) -> Expr:
    return expr(_LENGTH, scope.pick("length({})", "strpos({}, 'b')"), scope.expr(Kind.STRING))


@GRAMMAR.rule(0.7, Kind.INT)
def cast_from_string(scope: Scope, kind: Kind) -> Expr:
    """DuckDB reads more forms as integers, such as '-' and '0b1'."""
    duckdb = "CASE WHEN regexp_full_match({0}, ' *-?[0-9]+ *') THEN TRY_CAST({0} AS INT) END"
    return expr(INT.domain(INT.capacity + 1), "TRY_CAST({0} AS INT)", scope.expr(Kind.STRING), duckdb=duckdb)


def _subject(scope: Scope) -> Expr | None:
    return scope.expr(Kind.STRING) if any(leaf.kind == Kind.STRING for leaf in scope.columns) else None


@GRAMMAR.rule(2.5, Kind.BOOL)
def like(scope: Scope, kind: Kind) -> Expr | None:
    """The backslash is the default escape character in Ancho; DuckDB has none."""
    if (subject := _subject(scope)) is None:
        return None
    operator = scope.pick("LIKE", "LIKE", "NOT LIKE", "ILIKE", "NOT ILIKE")
    if scope.chance(0.15):
        return condition(f"({{}} {operator} {{}})", subject, scope.leaf(Kind.STRING))
    pattern = scope.pick(*_LIKE)
    test = f"{{}} {operator} '{pattern}'"
    return condition(f"({test})", subject, duckdb=f"({test} ESCAPE '\\')" if "\\" in pattern else None)


@GRAMMAR.rule(0.8, Kind.BOOL)
def regular_expression(scope: Scope, kind: Kind) -> Expr | None:
    """Ancho's `~` finds a match anywhere; DuckDB's matches the whole string."""
    if (subject := _subject(scope)) is None:
        return None
    operator, pattern = scope.pick("~", "~", "!~", "~*", "!~*"), scope.pick(*_REGEX)
    call = f"regexp_matches({{}}, '{pattern}', '{'i' if '*' in operator else 'c'}')"
    return condition(f"({{}} {operator} '{pattern}')", subject, duckdb=f"(NOT {call})" if "!" in operator else call)


@GRAMMAR.rule(0.7, Kind.BOOL)
def affix(scope: Scope, kind: Kind) -> Expr | None:
    if (subject := _subject(scope)) is None:
        return None
    name = scope.pick("starts_with", "starts_with", "ends_with", "contains")
    return condition(f"{name}({{}}, {{}})", subject, scope.operand(Kind.STRING))
