"""More queries of the mode `--operators`: one shape for each specialized join, aggregate, window, sort and filter.

The templates name the columns of the tables `a` and `b`. A template may list alternatives as `[one|other]`.
"""

import re
from collections.abc import Callable

from .datatypes import Domain, Kind
from .relational import Item, Join, Query, Select
from .scope import Scope
from .statements import Check
from .syntax import Expr, Fragment, Node, Series, condition

_LARGE = 4
_JOINS = ("JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "LEFT SEMI JOIN", "LEFT ANTI JOIN")
_LESS = "[<|<=]"
_INEQUALITY = "[<|<=|>|>=]"
_ANY = "a.[k|x|d|e|s|f]"
_DIRECTION = "[ASC|DESC] NULLS [FIRST|LAST]"
_TOTAL_ORDER = f"[{_ANY} {_DIRECTION}, |]a.id [ASC|DESC]"
_FILTER = "[||| FILTER (WHERE a.[x|j] > 3)]"

_RANGES = (
    *(f"a.{name} {_INEQUALITY} b.{name}" for name in "xdsf"),
    "a.[k|id] BETWEEN b.[k|id] AND b.id + [2|b.x]",
    "b.k BETWEEN a.j AND a.x",
    f"a.j {_LESS} b.id + b.x AND b.id {_LESS} a.j + a.x",
    f"a.x {_INEQUALITY} b.x AND a.e {_INEQUALITY} b.d AND a.s {_INEQUALITY} b.s",
    f"abs(a.x - b.k) {_LESS} [2|1.5|a.j|b.j]",
    f"a.[x|e] [+|-] b.[k|e] {_INEQUALITY} [3|b.j]",
    f"greatest(a.k, b.k) {_LESS} least(a.x, b.x)",
    "[starts_with(a.s, b.s)|left(b.s, length(a.s)) = a.s|a.s LIKE concat(left(b.s, 1), '%')]",
    f"a.k = b.k AND a.[id|x] {_INEQUALITY} b.id",
)
_ALTERNATIVES = (
    "(a.[k|id] = b.id OR [a.j = b.x|a.s = b.s|a.f = b.f|a.d = b.e])",
    "(a.k = b.id AND a.x < b.x OR a.j = b.j AND a.s = b.s[| OR a.id = b.id])",
    "[a.x IN (b.id, b.j)|b.id IN (a.k, a.j, a.x)]",
    "a.x >= b.id AND (a.x < b.k OR b.k IS NULL)",
    "(a.k = b.id OR a.x < b.j)",
)
_TERMS = (
    "a.[k|x|n|d|e|added]",
    "a.[x|n|e] [+|-|*] [1|7|a.j]",
    "a.e * (1 - a.e)[| * (1 + a.j)]",
    "(a.k + a.x) * [2|a.j|a.e]",
    "CAST(a.x AS [BIGINT|DECIMAL(12,2)]) * 3",
    "CAST(a.n AS DECIMAL(25,0)) * [1000000|100000000]",
    "CASE WHEN [a.x > 2|a.s = 'ab'] THEN [1|a.k|a.d][| ELSE 0] END",
)
_AGGREGATES = (
    f"[first_value|last_value|any_value]({_ANY} ORDER BY {_TOTAL_ORDER}){_FILTER}",
    f"string_agg(a.s, [','|''] ORDER BY {_TOTAL_ORDER}){_FILTER}",
    "string_agg(DISTINCT a.s, '-' ORDER BY a.s [ASC|DESC])",
    f"array_agg({_ANY} ORDER BY {_TOTAL_ORDER}){_FILTER}",
    f"array_agg(DISTINCT a.x ORDER BY a.x {_DIRECTION})",
    f"[arg_max|arg_min]({_ANY}, [a.id|-a.id|CAST(a.id AS VARCHAR)]){_FILTER}",
    f"quantile_disc({_ANY}, [0|0.25|0.5|1]){_FILTER}",
    f"[median|sum]([|DISTINCT ]a.f){_FILTER}",
    "percentile_cont([0.25|0.5]) WITHIN GROUP (ORDER BY a.f)",
    f"[min|max](a.x > 3){_FILTER}",
    f"[count|sum](DISTINCT a.[k|d]){_FILTER}",
)
_MOMENTS = (
    f"[corr|covar_pop|covar_samp|regr_slope|regr_count|regr_avgx|regr_sxy](a.[f|x], a.[j|x]){_FILTER}",
    "[avg|var_pop|var_samp]([|DISTINCT ]a.[f|x])",
)
_BOUNDS = (
    "BETWEEN [[UNBOUNDED|1|3|40] PRECEDING AND [CURRENT ROW|1 PRECEDING|2 FOLLOWING]"
    "|[CURRENT ROW|1 FOLLOWING] AND [2|UNBOUNDED] FOLLOWING]"
)
_FRAMED = (
    f"[sum(a.[x|d|f])|count(*)|[count|min|max]({_ANY})]{_FILTER}",
    "[median(a.f)|count(DISTINCT a.[x|s])|[bool_and|bool_or](a.x > 3)|[bit_and|bit_or|bit_xor](a.x)]",
    f"[sum(DISTINCT a.[x|d])|bit_xor(DISTINCT a.x)|median(DISTINCT a.f)]{_FILTER}",
)
_FUNCTIONS = (
    "[lower|length|reverse|md5](a.[s|w])",
    "[substr(a.w, 30, 4)|replace(a.s, 'b', 'xy')|coalesce(lower(a.s), 'none')|concat(a.s, '-')]",
    "regexp_extract(a.w, 'path/(.)', 1)",
    "regexp_replace(a.s, 'b.', '_')",
    "strftime(a.[dt|ts], ['%Y-%m'|'%a %d %b %H:%M'|'%j %H'|'%S.%f'])",
    "[year|month|dayofweek|monthname](a.[dt|ts])",
    "a.ts [+|-] [|a.x * ]INTERVAL ['1 month'|'1 day'|'90 minutes']",
    "date_trunc(['month'|'week'|'hour'], a.ts)",
    "json_extract_string(a.doc, ['/a/1'|'$.b.c'|'$.missing'])",
    "CASE WHEN a.s LIKE 'a%' THEN lower(a.s) WHEN a.s IS NULL THEN '?' END",
)
_CONDITIONS = (
    "[a.x|a.k] [<|=|>=|<>] [a.j|a.id|1|3|2500]",
    "a.d [<|=|>=] [a.e|-9.95|20.5]",
    "a.[id|k|n] [|NOT ]BETWEEN [-5|2|1024] AND [2047|8193|65537|3000000000]",
    "a.[k|x|id] [|NOT ]IN (1, 2[|, 5, 7, 11, 14, 331, 2000, 2999, 8192][|||, NULL])",
    "a.[k|x|n|d|f|s|w|dt|ts|added] IS [|NOT ]NULL",
    "a.s [=|<>|<|>=] [''|'ab'|'abcdefghijklmn']",
    "a.s [|NOT ]IN ('a', 'Größe', 'ABCDEFGHIJKLMO')",
    "a.[s|w] [|NOT ][LIKE|ILIKE] ['ab%'|'%example%/1%'|'%7/ab%'|'%GRÖße'|'_b%'|'https://Example.com/a/long/path/2%']",
    "contains(a.w, '/1')",
    "[a.dt|a.ts] [+|-] INTERVAL ['1 month'|'9 days'] < DATE '[1970|2024]-02-01'",
    "[lower(a.s)|substr(a.s, 1, 2)|coalesce(a.s, 'ab')|CASE WHEN a.s IS NULL THEN 'ab' END] [=|<>] 'ab'",
    "[a.dt|a.ts] [<|>=] DATE '[1970|2024]-01-15'",
    "[month(a.dt)|a.added|a.f] [=|>] 1",
    "a.[k|id|x] IN (SELECT [id|k] FROM gen[1|2] WHERE x > 2)",
)


def _text(scope: Scope, *templates: str) -> str:
    """One of the templates, with each list of alternatives decided, the innermost first."""
    text = scope.pick(*templates)
    while "[" in text:
        text = re.sub(r"\[([^][]*)]", lambda found: scope.pick(*found[1].split("|")), text)
    return text


def _value(text: str, duckdb: str | None = None) -> Expr:
    """Nothing is computed from it or shrunk inside it, so its domain does not matter."""
    return Expr(text, duckdb=duckdb, domain=Domain(Kind.STRING))


def _rounded(text: str) -> Expr:
    """An inexact number in hundredths, cut where no simple fraction lies. DuckDB has NaN for an undefined one."""
    cut = f"floor(CAST({text} AS DOUBLE) * 100 + 0.3183)"
    return _value(cut, f"nullif({cut}, 'NaN')")


def _items(*values: str | Expr) -> tuple[Item, ...]:
    unique = dict.fromkeys(_value(value) if isinstance(value, str) else value for value in values)
    return tuple(Item(value, f"c{number}") for number, value in enumerate(unique))


def _table(scope: Scope, alias: str, *indexes: int) -> Node:
    return Fragment(f"{scope.context.database.tables[scope.pick(*indexes)].name} AS {alias}")


def _where(scope: Scope, *counts: int) -> Expr | None:
    """Conditions on the large table."""
    parts = tuple(condition(f"({_text(scope, *_CONDITIONS)})") for _ in range(scope.pick(*counts)))
    return condition("{}", Series(parts, scope.pick(" AND ", " AND ", " OR "))) if parts else None


def _grouped(source: Node, keys: list[str], values: list[Expr], where: Expr | None = None) -> Query:
    group_by = Series(tuple(map(_value, dict.fromkeys(keys)))) if keys else None
    return Query(Select(_items(*keys, *values), source, where, group_by))


def _join(scope: Scope, conditions: tuple[str, ...]) -> Query:
    on = _text(scope, *conditions) + _text(scope, "[|| AND a.id % 3 <> b.id % 2]")
    # A key needs many duplicates before its inequality is indexed.
    own, others = ((0,), (0, 1)) if on.startswith("a.k = b.k") else ((0, 0, 1, _LARGE), (1, 2))
    sides = [("a", _table(scope, "a", *own)), ("b", _table(scope, "b", *others))]
    (left, left_table), (right, right_table) = scope.rng.sample(sides, 2)
    kind = scope.pick(*_JOINS)
    other = left if "SEMI" in kind or "ANTI" in kind else right
    values = ["count(*)", f"sum({left}.id)", f"sum({other}.id)", f"max({other}.s)"]
    return _grouped(Join(left_table, kind, right_table, condition(on)), [f"{left}.id % 97"], list(map(_value, values)))


def _asof_join(scope: Scope) -> Query:
    """The right side is grouped, because any of several rows with one key and time could match."""
    time, keys = scope.pick("id", "x", "e", "f"), scope.rng.sample(["k", "j", "s"], scope.pick(0, 1, 1, 2))
    names = ", ".join([*keys, time])
    right = Fragment(
        f"(SELECT {names}, min(id) AS found FROM {{}} GROUP BY {names}) AS b", (_table(scope, "t", 0, 1, 2),)
    )
    links = [f"a.{key} = b.{key}" for key in keys]
    links.append(_text(scope, f"a.{time} {_INEQUALITY} b.{time}", f"b.{time} {_INEQUALITY} a.{time}"))
    on = f"USING ({names})" if scope.chance(0.2) else f"ON {' AND '.join(links)}"
    kind = scope.pick("INNER", "LEFT", "RIGHT", "FULL")
    source = Fragment(f"{{}} ASOF {kind} JOIN {{}} {on}", (_table(scope, "a", 0, 1, 2), right))
    where = condition(_text(scope, "[b.found|a.id] % 2 = 0", f"[a|b].{time} > 2")) if scope.chance(0.4) else None
    return Query(Select(_items("a.id", "b.found"), source, where))


def _sums(scope: Scope) -> Query:
    shared = _text(scope, "a.k + a.x", "a.e * (1 - a.j)")
    values = [_value(f"sum({shared})"), _value(f"sum(({shared}) * a.j)")]
    values += [_value(_text(scope, f"[sum|sum|count]({scope.pick(*_TERMS)}){_FILTER}")) for _ in range(4)]
    values.append(_rounded(_text(scope, "avg(a.[x|k][| + a.j])")))
    keys = scope.pick([], ["a.j"], ["a.s", "a.x"], ["a.n"], ["a.k"], ["a.doc", "a.dt"])
    return _grouped(_table(scope, "a", _LARGE), keys, values, _where(scope, 0, 0, 1))


def _many_groups(scope: Scope) -> Query:
    """Enough sparse keys for radix partitions. Their groups are grouped again, to keep the result small."""
    calls = f"sum(a.[x|d]){_FILTER} AS total, [count(*)|count(a.s)|[min|max](a.[k|ts|f])|bool_or(a.x > 3)] AS other"
    keys = "(a.id % 8000 * 100 + CAST(b.i AS BIGINT)) * 1000003 AS g, [a.s|a.x > 3|a.j] AS h"
    rows = "{} CROSS JOIN generate_series(1, [1|1|1|1|80]) AS b(i) WHERE a.id <= 9000"
    inner = Fragment(
        _text(scope, f"(SELECT {keys}, {calls} FROM {rows} GROUP BY 1, 2) AS m"), (_table(scope, "a", _LARGE),)
    )
    return _grouped(inner, ["m.g % 13", "m.h"], list(map(_value, ["count(*)", "sum(m.total)", "max(m.other)"])))


def _aggregates(scope: Scope) -> Query:
    calls = [_text(scope, *_AGGREGATES) for _ in range(scope.pick(2, 3, 4))]
    values = [_value(call, re.sub(r"^(first|last)_value", r"\1", call)) for call in calls]
    values.append(_rounded(_text(scope, *_MOMENTS)))
    keys = scope.rng.sample(["a.k", "a.j", "a.s"], scope.pick(0, 1, 1, 2))
    return _grouped(_table(scope, "a", 0, 0, 0, 1, _LARGE), keys, values)


def _distinct_on(scope: Scope) -> Query:
    keys = ", ".join(scope.rng.sample(["a.k", "a.j", "a.s"], scope.pick(1, 1, 2)))
    inner = _text(scope, f"(SELECT DISTINCT ON ({keys}) a.id, a.d, a.s FROM {{}} ORDER BY {keys}, {_TOTAL_ORDER}) AS b")
    return Query(Select(_items("b.id", "b.d", "b.s"), Fragment(inner, (_table(scope, "a", 0, 0, 1, _LARGE),))))


def _frames(scope: Scope) -> Query:
    partition = _text(scope, "[|PARTITION BY a.[k|j|s] |PARTITION BY a.k, a.x ]")
    total = _text(scope, f"{partition}ORDER BY {_TOTAL_ORDER}")
    peers = _text(scope, f"{partition}ORDER BY a.[x|k|e|f] {_DIRECTION}")
    frame = f"OVER ([{total} ROWS|{peers} [RANGE|GROUPS]] {_BOUNDS}[|| EXCLUDE [CURRENT ROW|GROUP|TIES]])"
    calls = (
        f"length(string_agg([|DISTINCT ]a.s, '/'){_FILTER} {frame})",
        f"array_length(array_agg([|DISTINCT ]a.x){_FILTER} {frame})",
        *(f"{call} {frame}" for call in _FRAMED),
        f"[[first_value|last_value]({_ANY}|nth_value({_ANY}, 2][| IGNORE NULLS]) OVER ({total} ROWS {_BOUNDS})",
        f"[[lag|lead]([{_ANY}[|, 2]|a.x, 3, 0][| IGNORE NULLS])|ntile([3|50])] OVER ({total})",
    )
    values = [_value(_text(scope, *calls)) for _ in range(3)]
    values.append(_rounded(_text(scope, f"[avg|var_pop|stddev_samp](a.[x|f]) {frame}")))
    return Query(Select(_items("a.id", *values), _table(scope, "a", 0, 0, 1)))


def _offset(scope: Scope) -> Query:
    names = scope.rng.sample(["a.id", "a.k", "a.n", "a.d", "a.f", "a.s", "a.w", "a.ts"], 3)
    select = Select(_items(*names), _table(scope, "a", _LARGE), _where(scope, 0, 0, 1))
    limit, offset = scope.pick((5, 1100), (30, 4000), (30, 8990), (1200, None))
    return Query(select, (scope.sort_key(0),), limit, offset)


def _recursion(scope: Scope) -> Query:
    edges = "[{1}|(SELECT id, k, j FROM {1} WHERE x > 2) AS b|(SELECT max(id) AS id, k, j FROM {1} GROUP BY k, j) AS b]"
    step = f"SELECT CAST(b.[k|j] AS BIGINT), depth + 1 FROM [r [|LEFT ]JOIN {edges}|{edges} JOIN r] ON b.id = r.node"
    start = "SELECT CAST(a.id AS BIGINT) AS node, 0 AS depth FROM {0}"
    definition = _text(scope, f"RECURSIVE r AS ({start} UNION [|ALL ]{step} WHERE depth < 3)")
    cte = Fragment(definition, (_table(scope, "a", 1, 2), _table(scope, "b", 0, 1)))
    return Query(Select(_items("r.node", "r.depth"), Fragment("r")), ctes=(cte,))


def _under_inequality(scope: Scope) -> Query:
    """An aggregate of the matches, the nearest one, or the rows that have none."""
    name, other = scope.pick("id", "x", "e", "s", "f"), _table(scope, "b", 0)
    on = _text(scope, f"b.{name} [{_INEQUALITY}|{_INEQUALITY}|<>] a.{name}[|| AND a.id % 2 = b.id % 2]")
    call = _text(scope, "[count(*)|[count|sum|min|max](b.[k|d|e|x * b.j])|max(b.s)][||| FILTER (WHERE b.j > 2)]")
    rows, form = _table(scope, "a", 0), scope.pick("aggregate", "nearest", "join", "anti")
    if form == "join":
        return _grouped(Join(rows, scope.pick("JOIN", "LEFT JOIN"), other, condition(on)), ["a.k"], [_value(call)])
    if form == "anti":
        unmatched = condition(_text(scope, f"b.[id|{name}|d] IS NULL"))
        return _grouped(Join(rows, "LEFT JOIN", other, condition(on)), ["a.k", "b.j"], [_value("sum(a.id)")], unmatched)
    nearest = _text(scope, f"(SELECT b.id FROM {{}} WHERE {on} ORDER BY b.{name} {_DIRECTION}, b.id LIMIT 1)")
    subquery = nearest if form == "nearest" else f"(SELECT {call} FROM {{}} WHERE {on})"
    return Query(Select(_items("a.id", Expr(subquery, (other,), domain=Domain(Kind.STRING))), rows))


def _quantified(scope: Scope) -> Query:
    """`ANY` and `ALL` as a condition and as a value, over sets that may be empty or have NULLs."""

    def test() -> str:
        own, member = scope.pick("x x", "k x", "x e", "d e", "f f", "x f", "s s").split()
        rows = f"[b.id < [0|3|9]|b.{member} IS [|NOT |NOT ]NULL|b.{member} IS NOT NULL AND b.j = 1]"
        comparison = f"[{_INEQUALITY}|{_INEQUALITY}|=|<>] [ANY|ALL]"
        return _text(scope, f"([||NOT ]a.{own} {comparison} (SELECT b.{member} FROM {{}} WHERE {rows}))")

    value, where = (condition(test(), _table(scope, "b", 1, 2)) for _ in range(2))
    return Query(Select(_items("a.id", value), _table(scope, "a", 0, 1), where if scope.chance(0.6) else None))


def _not_in(scope: Scope) -> Query:
    """The large table against a set that may be empty or have NULLs."""
    name = scope.pick("k", "x", "s", "d")
    rows = f"b.id < [0|3|9|9][| AND b.{name} IS NOT NULL]"
    test = _text(scope, f"a.{name} NOT IN (SELECT b.{name} FROM {{}} WHERE {rows})")
    where = condition(test, _table(scope, "b", 1, 2))
    return Query(Select(_items("count(*)", "sum(a.id)"), _table(scope, "a", _LARGE), where))


def _star(scope: Scope) -> Query:
    """Few keys of the large table meet dimensions, often in a range of days."""
    joins = "{0} [||LEFT |RIGHT ]JOIN {1} ON a.j = b.id [|LEFT ]JOIN {2} ON [a.j|b.j] = c.id"
    source = Fragment(_text(scope, joins), (_table(scope, "a", _LARGE), _table(scope, "b", 2), _table(scope, "c", 1)))
    calls = (
        "[count(*)|[count|sum|min|max](a.[k|n|e|f])][| FILTER (WHERE [b|c].x > 3)]",
        "sum(CASE WHEN [b.s = 'a'|c.x > a.x] THEN [a.e|a.n|1][| ELSE 0] END)",
    )
    values = [*(_value(_text(scope, *calls)) for _ in range(2)), _rounded(_text(scope, "avg(a.[x|k|f])"))]
    days = (
        f"[CAST(a.ts AS DATE)|date_trunc(['day'|'month'], a.ts)] [=|{_INEQUALITY}] DATE '[1970|2024]-01-[01|01|09]'",
        f"year(a.[dt|ts]) [=|{_INEQUALITY}] [1970|2023]",
    )
    where = condition(_text(scope, *days)) if scope.chance(0.5) else None
    return _grouped(source, scope.rng.sample(["b.s", "c.s", "c.x"], scope.pick(0, 1, 2)), values, where)


def _strings(scope: Scope) -> Query:
    """A result with strings that is estimated to be large, and is not."""
    source = Join(_table(scope, "a", _LARGE), "JOIN", _table(scope, "b", 2), condition("a.id <= b.id"))
    matches = _text(scope, "a.[s|w] [|NOT ][LIKE|ILIKE] concat([''|'%'|'_'], b.s, [''|'%'])")
    return Query(Select(_items("a.id", _text(scope, "a.[s|w|doc]"), "b.s", matches), source))


def _functions(scope: Scope) -> Query:
    values = [_value(_text(scope, f"[min(|max(|count(DISTINCT ]{scope.pick(*_FUNCTIONS)})")) for _ in range(2)]
    # Those but the first give few groups.
    keys = [_text(scope, *_FUNCTIONS[1:])]
    return _grouped(_table(scope, "a", _LARGE), keys, [_value("sum(a.id)"), *values], _where(scope, 0, 0, 1))


def _filters(scope: Scope) -> Query:
    source, where = _table(scope, "a", _LARGE), _where(scope, 1, 1, 2, 3)
    names = scope.rng.sample(["a.k", "a.x", "a.n", "a.d", "a.f", "a.s", "a.w", "a.dt", "a.ts", "a.added"], 3)
    if scope.chance(0.3):
        return Query(Select(_items(*names, "a.id"), source, where), (scope.sort_key(0),), 10)
    values = ["count(*)", "sum(a.id)", *(_text(scope, f"[min|max|count]({name})") for name in names)]
    return _grouped(source, ["a.id % 97"], list(map(_value, values)), where)


# Each shape, and the check that switches off what it reaches.
SHAPES: tuple[tuple[Callable[[Scope], Query], Check], ...] = (
    (lambda scope: _join(scope, _RANGES), Check.FAST_PATHS_OFF),
    (lambda scope: _join(scope, _ALTERNATIVES), Check.FAST_PATHS_OFF),
    (_asof_join, Check.RULES_OFF),
    (_sums, Check.FAST_PATHS_OFF),
    (_many_groups, Check.FAST_PATHS_OFF),
    (_aggregates, Check.FAST_PATHS_OFF),
    (_distinct_on, Check.FAST_PATHS_OFF),
    (_frames, Check.FAST_PATHS_OFF),
    (_offset, Check.FAST_PATHS_OFF),
    (_recursion, Check.FAST_PATHS_OFF),
    (_under_inequality, Check.FAST_PATHS_OFF),
    (_star, Check.FAST_PATHS_OFF),
    (_strings, Check.FAST_PATHS_OFF),
    (_functions, Check.FAST_PATHS_OFF),
    (_filters, Check.OPERATORS_OFF),
    (_quantified, Check.FAST_PATHS_OFF),
    (_not_in, Check.FAST_PATHS_OFF),
)
