"""Window functions. Those that tell peers apart get sort keys that leave no distinguishable peers."""

from ..datatypes import BIGINT, DOUBLE, INEXACT, MAX_ROWS, Domain, Kind
from ..scope import Scope
from ..syntax import Expr, Fragment, Node, Role, Series, optional
from .aggregates import aggregate

_RANK = Domain(Kind.INT, MAX_ROWS, capacity=BIGINT.capacity)

_BOUNDS = (
    "UNBOUNDED PRECEDING",
    "2 PRECEDING",
    "1 PRECEDING",
    "CURRENT ROW",
    "1 FOLLOWING",
    "3 FOLLOWING",
    "UNBOUNDED FOLLOWING",
)


def _frame(scope: Scope, unit: str, offsets: bool = True) -> str:
    bounds = _BOUNDS if offsets else _BOUNDS[::3]
    start = scope.pick(0, scope.rng.randrange(len(bounds) - 1))
    end = scope.pick(*bounds[max(start, 1) :])
    return f" {unit} BETWEEN {bounds[start]} AND {end}"


def _specification(scope: Scope, keys: list[Expr], tie_breakers: tuple[Expr, ...] = (), frame: str = "") -> Node:
    partition = tuple(dict.fromkeys(scope.varying() for _ in range(scope.pick(0, 1, 1, 2))))
    partition_by = optional(Fragment("PARTITION BY {} ", (Series(partition),))) if partition else optional()
    order = tuple(scope.sort_key(key) for key in dict.fromkeys([*keys, *tie_breakers]))
    # With a minimum of all keys, shrinking cannot drop those that break ties.
    order_by = Series(order, minimum=len(order) if tie_breakers else 1, prefix="ORDER BY ")
    return Fragment(f"{{}}{{}}{frame}", (partition_by, order_by))


def _call(domain: Domain, call: str, over: Node, *args: Node) -> Expr:
    return Expr(f"{call} OVER ({{}})", (*args, over), domain=domain, role=Role.WINDOW)


def peer_window(scope: Scope) -> Expr:
    """A window function that has one value for all peers."""
    keys = [scope.varying() for _ in range(scope.pick(1, 1, 2))]
    form = scope.weighted({"partition": 3, "rank": 3, "share": 0.5, "running": 2, "groups": 1, "range": 2})
    if form == "rank":
        return _call(_RANK, scope.pick("rank()", "dense_rank()"), _specification(scope, keys))
    if form == "share":
        domain = Domain(Kind.DOUBLE, 1, INEXACT, DOUBLE.capacity)
        return _call(domain, scope.pick("percent_rank()", "cume_dist()"), _specification(scope, keys))
    frame = ""
    if form == "partition":
        keys = []
    elif form == "groups":
        frame = _frame(scope, "GROUPS")
    elif form == "range":
        key = scope.leaf(scope.pick(Kind.INT, Kind.INT, Kind.DECIMAL, Kind.DOUBLE))
        # DuckDB fails where a key plus an offset overflows.
        offsets = key in scope.columns and key.domain.bound + 3 <= key.domain.capacity
        keys = [key] if offsets else keys
        frame = _frame(scope, "RANGE", offsets)
    return aggregate(scope, scope.any_kind(), _specification(scope, keys, frame=frame))


def positional_window(scope: Scope, identity: tuple[Expr, ...]) -> Expr:
    """A window function that depends on the position of a row. Rows that agree in `identity` must be equal."""
    keys = [scope.varying() for _ in range(scope.pick(0, 1, 1))]
    form = scope.weighted({"number": 3, "shift": 2, "value": 2, "aggregate": 4})
    if form == "number":
        name = scope.pick("row_number()", "row_number()", "ntile(3)")
        return _call(_RANK, name, _specification(scope, keys, identity))
    value = scope.rng.choice(scope.columns)
    if form == "shift":
        call = f"{scope.pick('lag', 'lead')}({{}}{scope.pick('', ', 2', ', 0')})"
        if value.kind == Kind.INT and scope.chance(0.4):
            call = f"{scope.pick('lag', 'lead')}({{}}, 1, 0)"
        return _call(value.domain, call, _specification(scope, keys, identity), value)
    over = _specification(scope, keys, identity, _frame(scope, "ROWS"))
    if form == "value":
        call = scope.pick("first_value({})", "last_value({})", "nth_value({}, 2)")
        return _call(value.domain, call, over, value)
    return aggregate(scope, value.kind, over)
