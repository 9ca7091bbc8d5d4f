"""Arithmetic and casts between numbers, kept within the range of their types."""

from dataclasses import replace

from ..datatypes import BIGINT, DOUBLE, INEXACT, INT, INTEGERS, NUMBERS, REAL, Domain, Kind, decimal, union
from ..scope import Grammar, Scope
from ..syntax import Expr, cast, expr

GRAMMAR = Grammar()

# Operands up to this magnitude and decimal scale give products and sums that fit every type in use.
_OPERAND_BOUND = 10**6
_OPERAND_SCALE = 4


def remainder(value: Expr, modulus: int) -> Expr:
    """An integer or decimal below `modulus`."""
    return expr(replace(value.domain, bound=modulus), f"({{}} % {modulus})", value)


def small(value: Expr) -> Expr:
    """The number, or one derived from it, such that arithmetic on it cannot overflow."""
    if value.kind == Kind.DOUBLE:
        return value if value.domain.capacity >= DOUBLE.capacity else _as_double(value)
    if value.domain.bound > _OPERAND_BOUND:
        value = remainder(value, 100)
    return cast(value, decimal(18, _OPERAND_SCALE)) if value.domain.scale > _OPERAND_SCALE else value


def _holding(value: Expr, bound: int) -> Expr:
    """An integer in a type that holds `bound`."""
    return cast(value, BIGINT) if value.kind == Kind.INT and value.domain.capacity < bound else value


def _as_double(value: Expr) -> Expr:
    return expr(union((value.domain, Domain(Kind.DOUBLE, capacity=DOUBLE.capacity))), "CAST({} AS DOUBLE)", value)


def rounded_quotient(dividend: str, divisor: str, scale: int) -> str:
    """DuckDB's SQL for Ancho's quotient of a decimal of this scale: four more digits, rounded half away from zero."""
    digits = scale + 4
    scaled = f"CAST(CAST({dividend} AS DECIMAL(24,{scale})) * {2 * 10**digits} AS HUGEINT)"
    doubled = f"({scaled} // nullif({divisor}, 0))"
    return f"(CAST(({doubled} + sign({doubled})) // 2 AS DECIMAL(24,0)) * 0.{'1'.rjust(digits, '0')})"


@GRAMMAR.rule(5, *NUMBERS)
def arithmetic(scope: Scope, kind: Kind) -> Expr:
    left = small(scope.expr(kind))
    right = small(scope.operand(min(kind, scope.comparable(kind))))
    operator = scope.pick("+", "-", "*")
    domain = union((left.domain, right.domain))
    if operator == "*":
        scale = max(domain.scale, left.domain.scale + right.domain.scale)
        domain = replace(domain, bound=left.domain.bound * right.domain.bound, scale=scale)
    else:
        domain = replace(domain, bound=left.domain.bound + right.domain.bound)
    if kind == Kind.INT and domain.bound > domain.capacity:
        left, domain = cast(left, BIGINT), replace(domain, capacity=BIGINT.capacity)
    if kind == Kind.DECIMAL and domain.bound * 10**domain.scale >= 10**18:
        # DuckDB keeps a product of narrow decimals within 18 digits.
        duckdb = f"(CAST({{}} AS DECIMAL(24,{left.domain.scale})) {operator} {{}})"
        return expr(domain, f"({{}} {operator} {{}})", left, right, duckdb=duckdb)
    return expr(domain, f"({{}} {operator} {{}})", *scope.pick((left, right), (left, right), (right, left)))


@GRAMMAR.rule(1.5, *NUMBERS)
def sign_change(scope: Scope, kind: Kind) -> Expr:
    value = small(scope.expr(kind))
    value = _holding(value, value.domain.bound)
    return expr(value.domain, scope.pick("(- {})", "abs({})"), value)


@GRAMMAR.rule(2, Kind.INT)
def integer_division(scope: Scope, kind: Kind) -> Expr:
    left, right = small(scope.expr(kind)), scope.operand(kind)
    left = _holding(left, left.domain.bound)
    template = scope.pick("({0} / nullif({1}, 0))", "({0} % nullif({1}, 0))", "CASE WHEN {1} <> 0 THEN {0} / {1} END")
    return expr(left.domain, template, left, right, duckdb=template.replace("/", "//"))


@GRAMMAR.rule(1, Kind.INT, Kind.DECIMAL)
def modulo(scope: Scope, kind: Kind) -> Expr:
    return remainder(scope.expr(kind), scope.pick(2, 3, 5, 1))


@GRAMMAR.rule(0.5, Kind.INT)
def bitwise(scope: Scope, kind: Kind) -> Expr:
    left, right = small(scope.expr(kind)), small(scope.operand(kind))
    domain = union((left.domain, right.domain))
    template, duckdb = scope.pick(("({} & {})", None), ("({} | {})", None), ("({} XOR {})", "xor({}, {})"))
    return expr(replace(domain, bound=2 * domain.bound + 1), template, left, right, duckdb=duckdb)


@GRAMMAR.rule(1, Kind.DECIMAL)
def decimal_division(scope: Scope, kind: Kind) -> Expr:
    left, right = small(scope.expr(kind)), scope.operand(Kind.INT)
    scale = left.domain.scale
    template = f"(CAST({{0}} AS DECIMAL(14,{scale})) / nullif({{1}}, 0))"
    domain = replace(left.domain, scale=scale + 4)
    return expr(domain, template, left, right, duckdb=rounded_quotient("{0}", "{1}", scale))


@GRAMMAR.rule(1.5, Kind.DOUBLE)
def double_division(scope: Scope, kind: Kind) -> Expr:
    left, right = small(scope.expr(kind)), scope.operand(scope.pick(Kind.INT, kind))
    domain = replace(left.domain, bound=BIGINT.capacity, scale=INEXACT)
    return expr(domain, "({} / nullif({}, 0))", left, right)


@GRAMMAR.rule(1.5, Kind.DECIMAL, Kind.DOUBLE)
def rounding(scope: Scope, kind: Kind) -> Expr:
    value = small(scope.expr(kind))
    functions = ("floor({})", "ceil({})", "round({})", "round({}, 1)" if kind == Kind.DECIMAL else "trunc({})")
    return expr(replace(value.domain, bound=value.domain.bound + 1), scope.pick(*functions), value)


def to_integer(scope: Scope, value: Expr) -> Expr:
    """A cast that may round. TRY_CAST stands where a value may not fit."""
    to = scope.pick(*INTEGERS)
    bound = value.domain.bound + (value.kind in (Kind.DECIMAL, Kind.DOUBLE))
    may_fail = bound > to.capacity or (value.kind == Kind.DOUBLE and scope.context.database.special_doubles)
    function = "TRY_CAST" if may_fail or scope.chance(0.1) else "CAST"
    return expr(to.domain(min(max(bound, 1), to.capacity + 1)), f"{function}({{}} AS {to.name})", value)


def to_decimal(scope: Scope, value: Expr) -> Expr | None:
    """A cast that may round."""
    if value.kind == Kind.DOUBLE and (value.domain.scale > 8 or value.domain.bound > INT.capacity):
        # Which way a nearly halfway double is rounded is up to the implementation.
        return None
    to = decimal(scope.pick(4, 10, 10, 20), scope.pick(0, 1, 1, 2, 2, 3))
    bound = value.domain.bound + 1
    may_fail = bound > to.capacity or (value.kind == Kind.DOUBLE and scope.context.database.special_doubles)
    function = "TRY_CAST" if may_fail else "CAST"
    return expr(to.domain(min(bound, to.capacity + 1)), f"{function}({{}} AS {to.name})", value)


def to_double(scope: Scope, value: Expr) -> Expr:
    """A cast to DOUBLE or REAL."""
    double = _as_double(value)
    if value.kind != Kind.DECIMAL and scope.chance(0.25):
        return expr(replace(double.domain, capacity=REAL.capacity), "CAST({} AS REAL)", value)
    return double


@GRAMMAR.rule(4, *NUMBERS)
def conversion(scope: Scope, kind: Kind) -> Expr | None:
    if kind == Kind.INT:
        return to_integer(scope, scope.expr(scope.pick(*NUMBERS, Kind.BOOL)))
    value = scope.expr(scope.pick(*NUMBERS))
    return to_decimal(scope, value) if kind == Kind.DECIMAL else to_double(scope, value)
