"""Aggregate functions whose value does not depend on the order of their input."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from ..datatypes import BIGINT, DOUBLE, INEXACT, MAX_ROWS, NUMBERS, Domain, Kind
from ..relational import SortKey
from ..scope import Scope
from ..syntax import Expr, Fragment, Node, Role, Series, optional
from .numeric import rounded_quotient, small


@dataclass(frozen=True)
class Call:
    """An aggregate call. In its templates `{0}` is DISTINCT, `{1}` is FILTER and OVER, and `{2}` on are `args`."""

    domain: Domain
    template: str
    args: tuple[Node, ...] = ()
    duckdb: str | None = None
    combiner: str | None = None
    takes_distinct: bool = True


def _count(scope: Scope, kind: Kind) -> Call | None:
    if kind != Kind.INT:
        return None
    domain = BIGINT.domain(MAX_ROWS)
    if scope.chance(0.45):
        return Call(domain, "count(*){1}", combiner="sum", takes_distinct=False)
    return Call(domain, "count({0}{2}){1}", (scope.expr(scope.any_kind()),), combiner="sum")


def _extreme(scope: Scope, kind: Kind) -> Call:
    value, name = scope.expr(kind), scope.pick("min", "max")
    return Call(value.domain, f"{name}({{0}}{{2}}){{1}}", (value,), combiner=name)


def _addend(scope: Scope, kind: Kind) -> Expr | None:
    """A number whose sums are exact."""
    value = small(scope.expr(kind))
    exact = kind != Kind.DOUBLE or value.domain.bound * MAX_ROWS << value.domain.scale <= DOUBLE.capacity
    return value if exact else None


def _sum(scope: Scope, kind: Kind) -> Call | None:
    if kind not in NUMBERS or (value := _addend(scope, kind)) is None:
        return None
    domain = replace(value.domain, bound=value.domain.bound * MAX_ROWS)
    if kind == Kind.INT:
        # DuckDB's HUGEINT would make a DOUBLE of a comparison with a decimal.
        duckdb = "CAST(sum({0}{2}){1} AS BIGINT)"
        return Call(BIGINT.domain(domain.bound), "sum({0}{2}){1}", (value,), duckdb, combiner="sum")
    if kind == Kind.DECIMAL:
        # With 38 digits, DuckDB would round the values of a greater scale that the sum meets in a UNION or CASE.
        duckdb = f"CAST(sum({{0}}{{2}}){{1}} AS DECIMAL({20 + domain.scale},{domain.scale}))"
        return Call(domain, "sum({0}{2}){1}", (value,), duckdb, combiner="sum")
    return Call(domain, "sum({0}{2}){1}", (value,), combiner="sum")


def _average(scope: Scope, kind: Kind) -> Call | None:
    if kind == Kind.DECIMAL:
        value = small(scope.expr(kind))
        scale = value.domain.scale
        template = f"avg({{0}}CAST({{2}} AS DECIMAL(14,{scale}))){{1}}"
        duckdb = rounded_quotient("sum({0}{2}){1}", "count({0}{2}){1}", scale)
        return Call(replace(value.domain, scale=scale + 4), template, (value,), duckdb)
    if kind != Kind.DOUBLE or (addend := _addend(scope, scope.pick(Kind.INT, kind))) is None:
        return None
    domain = Domain(kind, addend.domain.bound, INEXACT, DOUBLE.capacity)
    # DuckDB divides a sum of integers in extended precision, and so rounds twice.
    return Call(domain, "avg({0}{2}){1}", (addend,), "avg({0}CAST({2} AS DOUBLE)){1}")


def _logical(scope: Scope, kind: Kind) -> Call | None:
    if kind == Kind.BOOL:
        name, combiner = scope.pick(("bool_and", "min"), ("bool_or", "max"))
        return Call(Domain(kind), f"{name}({{0}}{{2}}){{1}}", (scope.predicate(),), combiner=combiner)
    if kind != Kind.INT or scope.chance(0.7):
        return None
    value = small(scope.expr(kind))
    domain = replace(value.domain, bound=2 * value.domain.bound + 1)
    return Call(domain, f"{scope.pick('bit_and', 'bit_or', 'bit_xor')}({{0}}{{2}}){{1}}", (value,))


def _ordered(scope: Scope, kind: Kind) -> Call | None:
    """The argument is the last sort key, so that ties do not show."""
    value = scope.leaf(kind)
    if value not in scope.columns:
        return None
    leading = scope.varying()
    first = optional(Fragment("{}, ", (scope.sort_key(leading),))) if leading != value else optional()
    args = (value, first, SortKey(value, descending=scope.chance(0.5)))
    if kind == Kind.STRING and scope.chance(0.6):
        return Call(value.domain, "string_agg({2}, ',' ORDER BY {3}{4}){1}", args, takes_distinct=False)
    end = scope.pick("first", "last")
    arguments = "({2} ORDER BY {3}{4}){1}"
    return Call(value.domain, f"{end}_value{arguments}", args, f"{end}{arguments}", takes_distinct=False)


_Function = Callable[[Scope, Kind], Call | None]
_WINDOW_FUNCTIONS: dict[_Function, float] = {_count: 5, _extreme: 5, _sum: 5, _average: 2, _logical: 2}
_FUNCTIONS = _WINDOW_FUNCTIONS | {_ordered: 0.7}


def _filter(scope: Scope) -> Series:
    """Sometimes a FILTER clause."""
    return optional(Fragment(" FILTER (WHERE {})", (scope.flat().predicate(),))) if scope.chance(0.15) else optional()


def summary(scope: Scope) -> Expr:
    """min, max or count, mostly of a column."""
    value, name = scope.varying(), scope.weighted({"min": 4, "max": 4, "count": 1})
    domain, combiner = (BIGINT.domain(MAX_ROWS), "sum") if name == "count" else (value.domain, name)
    return Expr(f"{name}({{}}){{}}", (value, _filter(scope)), domain=domain, role=Role.AGGREGATE, combiner=combiner)


def aggregate(scope: Scope, kind: Kind, over: Node | None = None) -> Expr:
    """An aggregate over the scope's columns; with `over`, a window function."""
    scope = scope.flat(1 if scope.chance(0.5) else 0)
    call = None
    while call is None:
        call = scope.weighted(_WINDOW_FUNCTIONS if over else _FUNCTIONS)(scope, kind)
    distinct = call.takes_distinct and scope.chance(0.05 if over else 0.2)
    suffix = Fragment("{} OVER ({})", (_filter(scope), over)) if over else _filter(scope)
    return Expr(
        call.template,
        (Series((Fragment("DISTINCT "),) if distinct else (), minimum=0), suffix, *call.args),
        call.duckdb,
        domain=call.domain,
        role=Role.WINDOW if over else Role.AGGREGATE,
        combiner=None if distinct or over else call.combiner,
    )
