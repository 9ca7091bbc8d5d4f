"""`try`, and DuckDB's functions of bytes, epochs and templates."""

from ..datatypes import BIGINT, INT, TINYINT, Domain, Kind
from ..scope import Grammar, Scope
from ..syntax import Expr, Role, cast, expr
from .numeric import remainder

GRAMMAR = Grammar()

_STRING = Domain(Kind.STRING)


@GRAMMAR.rule(0.5, Kind.INT)
def attempt(scope: Scope, kind: Kind) -> Expr | None:
    """The only expressions that overflow."""
    value = scope.leaf(kind)
    if value.role != Role.COLUMN:
        return None
    if scope.chance(0.5):
        return expr(TINYINT.domain(TINYINT.capacity + 1), "try(CAST({} AS TINYINT))", value)
    return expr(BIGINT.domain(BIGINT.capacity + 1), f"try({{}} * {2**61})", cast(value, BIGINT))


@GRAMMAR.rule(0.5, Kind.STRING)
def encoded(scope: Scope, kind: Kind) -> Expr:
    if scope.chance(0.4):
        return expr(_STRING, "hex({})", cast(scope.expr(Kind.INT), BIGINT))
    return expr(_STRING, scope.pick("hex({})", "to_base64(from_hex(hex({})))"), scope.expr(kind))


@GRAMMAR.rule(0.3, Kind.STRING)
def formatted(scope: Scope, kind: Kind) -> Expr:
    template = scope.pick("format('{{}}: {{}}', {}, {})", "format('{{1}}{{0}}{{1}}', {}, {})")
    return expr(_STRING, template, scope.expr(kind), scope.expr(Kind.INT))


@GRAMMAR.rule(0.3, Kind.INT)
def milliseconds(scope: Scope, kind: Kind) -> Expr:
    return expr(BIGINT.domain(10**13), "epoch_ms({})", scope.expr(Kind.TIMESTAMP))


@GRAMMAR.rule(0.3, Kind.INT)
def units_between(scope: Scope, kind: Kind) -> Expr:
    """DuckDB takes no bare unit."""
    unit, ends = scope.pick("day", "month", "year"), (scope.expr(Kind.DATE), scope.operand(Kind.DATE))
    return expr(INT.domain(10**5), f"datediff({unit}, {{}}, {{}})", *ends, duckdb=f"datediff('{unit}', {{}}, {{}})")


@GRAMMAR.rule(0.4, Kind.TIMESTAMP)
def after_epoch(scope: Scope, kind: Kind) -> Expr:
    return expr(Domain(kind), "epoch_ms({})", cast(remainder(scope.expr(Kind.INT), 10**6), BIGINT))


@GRAMMAR.rule(1, Kind.DATE, Kind.TIMESTAMP)
def bucket(scope: Scope, kind: Kind) -> Expr:
    width = scope.pick("7 days", "3 months", *(("90 minutes",) if kind == Kind.TIMESTAMP else ()))
    return expr(Domain(kind), f"time_bucket(INTERVAL '{width}', {{}})", scope.expr(kind))


@GRAMMAR.rule(0.2, Kind.INT)
def fraction_of_a_second(scope: Scope, kind: Kind) -> Expr:
    text = "'1970-01-01 00:00:01.' || CAST(abs({}) AS VARCHAR), '%Y-%m-%d %H:%M:%S.%f'"
    digits, domain = remainder(scope.expr(kind), 1000), BIGINT.domain(2000)
    return expr(domain, f"epoch_ms(to_timestamp({text}))", digits, duckdb=f"epoch_ms(strptime({text}))")
