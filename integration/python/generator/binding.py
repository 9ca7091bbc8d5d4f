"""Queries for the binder: names that repeat or merge, and forms that it plans as other operators.

Each form makes a relation, and `query` puts an ordinary query over it.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from . import values
from .datatypes import BIGINT, INT, MAX_ROWS, VARCHAR, Domain, Kind, union
from .expressions.aggregates import summary
from .expressions.numeric import remainder
from .expressions.predicates import COMPARISONS, conjunction
from .queries import project, with_order
from .relational import Item, Join, Query, Select, SortKey
from .scope import Scope
from .sources import Relation, link, named, scan, stored_table
from .syntax import Expr, Fragment, Node, Role, cast, condition, expr, optional

Form = Callable[[Scope], Relation]

_STRING = Domain(Kind.STRING)
_COUNT = BIGINT.domain(MAX_ROWS)


def _table(scope: Scope) -> Relation:
    return scan(stored_table(scope), scope.context.alias("t"))


def _where(scope: Scope, table: Relation) -> Node:
    predicate = scope.over(table.columns).flat().predicate()
    return optional(Fragment(" WHERE {}", (predicate,))) if scope.chance(0.4) else optional()


def _text(scope: Scope, table: Relation) -> Expr:
    """A string column, or else the key as a string."""
    return scope.pick(*[own for own in table.columns if own.kind == Kind.STRING] or [cast(table.columns[1], VARCHAR)])


def subquery(scope: Scope, template: str, *args: Node, duckdb: str | None = None, **outputs: Domain) -> Relation:
    """A query in FROM, of which the outer query may use these columns."""
    alias = scope.context.alias("q")
    node = Fragment(f"({template}) AS {alias}", args, duckdb and f"({duckdb}) AS {alias}")
    return named(node, alias, tuple(outputs.items()))


def _with_ties(scope: Scope) -> Relation:
    """DuckDB lacks the clause. OFFSET skips any of several ties, so with it only the key is shown."""
    table, count, offset = _table(scope), scope.pick(0, 1, 1, 2, 5), scope.pick(0, 0, 1, 3)
    key = scope.over(table.columns).varying()
    shown = key if offset else table.columns[0]
    rows, skip = "SELECT {0} AS a, {1} AS z FROM {2}{3}", f" OFFSET {offset}" if offset else ""
    last = count + offset if count else 0
    return subquery(
        scope,
        f"{rows} ORDER BY {{4}}{skip} FETCH FIRST {count} ROWS WITH TIES",
        *(shown, key, table.node, _where(scope, table), scope.sort_key(key)),
        duckdb=f"{rows} QUALIFY rank() OVER (ORDER BY {{4}}) <= {last} ORDER BY {{4}}{skip}",
        a=shown.domain,
        z=key.domain,
    )


def _paths(scope: Scope) -> Relation:
    """A recursion with a stored string in one term, and a computed one in the other."""
    start, step, name = _table(scope), _table(scope), scope.context.alias("w")
    first = scope.pick("{0}", "{0}", "upper({0})", "CAST(NULL AS VARCHAR)")
    later = scope.pick("{1}", f"{name}.p || '/' || {{1}}", f"concat({name}.p, {{1}})", "coalesce({1}, 'none')")
    return subquery(
        scope,
        f"WITH RECURSIVE {name} AS (SELECT CAST({{2}} AS BIGINT) AS k, {first} AS p, 1 AS n FROM {{3}}{{4}}"
        f" {scope.pick('UNION ALL', 'UNION')} SELECT CAST({{5}} AS BIGINT), {later}, {name}.n + 1"
        f" FROM {name} JOIN {{6}} ON {{7}} = {name}.k WHERE {name}.n < 4) SELECT * FROM {name}",
        *(_text(scope, start), _text(scope, step), start.columns[1], start.node, _where(scope, start)),
        *(step.columns[1], step.node, step.columns[0]),
        p=_STRING,
        n=INT.domain(4),
    )


def _subquery_in_on(scope: Scope) -> Relation:
    """An outer join whose condition has a subquery about one side or, except in a full join, about both."""
    left, right, inner = (_table(scope) for _ in range(3))
    kind = scope.pick("LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN")
    own, other = scope.pick((left, right), (right, left))
    related, key = link(scope, inner.columns, own.columns), scope.pick(*other.columns[:2])
    form = "latest" if kind == "FULL JOIN" else scope.pick("latest", "in", "both")
    if form == "latest":
        value = Expr(f"{scope.pick('min', 'max')}({{}})", inner.identity, domain=key.domain, role=Role.AGGREGATE)
        on = condition("({} = ({}))", key, Query(Select((Item(value, "m"),), inner.node, related)))
    elif form == "in":
        rows = Query(Select((Item(scope.pick(*inner.columns[:2]), "m"),), inner.node, related))
        on = condition(f"({{}} {scope.pick('IN', 'NOT IN')} ({{}}))", key, rows)
    else:
        rows = Query(Select((), inner.node, conjunction(related, link(scope, inner.columns, other.columns))))
        on = condition(f"({scope.pick('EXISTS', 'NOT EXISTS')} ({{}}))", rows)
    on = conjunction(link(scope, left.columns, right.columns), on) if scope.chance(0.3) else on
    return Relation(Join(left.node, kind, right.node, on), left.columns + right.columns, left.identity + right.identity)


def _outer_aggregate(scope: Scope) -> Relation:
    """An aggregate that stands in a subquery, and belongs to the query around it."""
    table, inner = _table(scope), _table(scope)
    key, test = table.columns[1], f"{scope.pick(*COMPARISONS)} {scope.pick('min', 'max', 'count')}({{4}})"
    return subquery(
        scope,
        f"SELECT {{0}} AS a, (SELECT count(*) FROM {{2}} WHERE {{3}} {test}) AS z FROM {{1}} GROUP BY {{0}}",
        *(key, table.node, inner.node, scope.pick(*inner.columns[:2]), table.columns[0]),
        a=key.domain,
        z=_COUNT,
    )


def _repeated_name(scope: Scope) -> Relation:
    """Two different columns have a name that nothing refers to."""
    table = _table(scope)
    value = scope.over(table.columns).varying()
    template = scope.pick("SELECT *, {0} AS k FROM {1}{2}", "SELECT {0} AS k, {3}, {4} FROM {1}{2}")
    args = (value, table.node, _where(scope, table), *table.columns[:2])
    return subquery(scope, template, *args, id=table.columns[0].domain)


def _nested_with(scope: Scope) -> Relation:
    """A WITH query that hides an outer one of its name, and reads it."""
    table, name = _table(scope), scope.context.alias("w")
    identifier, key = table.columns[:2]
    return subquery(
        scope,
        f"WITH {name} AS (SELECT {{}} AS a, {{}} AS z FROM {{}}{{}}) SELECT {name}.a, hiding.z FROM {name}"
        f" {scope.pick('JOIN', 'LEFT JOIN')} (WITH {name} AS (SELECT z AS a, a AS z FROM {name}) SELECT * FROM {name})"
        f" AS hiding ON hiding.a = {name}.a",
        *(identifier, key, table.node, _where(scope, table)),
        a=identifier.domain,
        z=identifier.domain,
    )


def _renaming_union(scope: Scope) -> Relation:
    """Branches whose names are swapped, of which the first may be empty and the second have DISTINCT ON."""
    first, second = _table(scope), _table(scope)
    domain = union(own.domain for own in (*first.columns[:2], *second.columns[:2]))
    return subquery(
        scope,
        f"SELECT {{0}}, {{1}} FROM {{2}}{scope.pick('', ' WHERE FALSE')} UNION ALL SELECT k, id"
        f" FROM (SELECT {scope.pick('', 'DISTINCT ON ({3}) ')}{{3}}, {{4}} FROM {{5}}) AS swapped",
        *(*first.columns[:2], first.node, *second.columns[:2], second.node),
        id=domain,
        k=domain,
    )


def _merged_chain(scope: Scope) -> Relation:
    """Three tables, joined by USING or NATURAL on a column that the first join has merged already."""
    name, place = scope.pick(("id", 0), ("k", 1))
    tables, sides, columns = [_table(scope) for _ in range(3)], list[Node](), list[Expr]()
    for at, table in enumerate(tables):
        key, value = table.columns[place], scope.pick(*table.columns)
        outputs = {name: key.domain, f"v{at}": value.domain}
        side = subquery(scope, f"SELECT {{}}, {{}} AS v{at} FROM {{}}", key, value, table.node, duckdb=None, **outputs)
        sides.append(side.node)
        columns += side.columns
    node = sides[0]
    for right in sides[1:]:
        kind = scope.pick("JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN")
        node = Join(node, f"NATURAL {kind}", right) if scope.chance(0.4) else Join(node, kind, right, using=name)
    merged = Expr(name, domain=union(table.columns[place].domain for table in tables))
    return Relation(node, (merged, *columns), tuple(columns))


def _varying_offset(scope: Scope) -> Relation:
    table = _table(scope)
    identifier, value = table.columns[0], scope.pick(*table.columns)
    offset = cast(remainder(scope.over(table.columns).leaf(Kind.INT), 4), INT)
    default = ", 0" if value.kind == Kind.INT and scope.chance(0.5) else ""
    window = f"{scope.pick('', 'PARTITION BY {4} ')}ORDER BY {{5}}"
    return subquery(
        scope,
        f"SELECT {{0}} AS a, {scope.pick('lag', 'lead')}({{1}}, {{2}}{default}) OVER ({window}) AS z FROM {{3}}",
        *(identifier, value, offset, table.node, table.columns[1], scope.sort_key(identifier)),
        a=identifier.domain,
        z=replace(value.domain, samples=()),
    )


def _interval_percentile(scope: Scope) -> Relation:
    table = _table(scope)
    days = cast(remainder(scope.over(table.columns).leaf(Kind.INT), 20), INT)
    call = f"percentile_cont({scope.pick(0.5, 0.5, 0.25, 1.0)}) WITHIN GROUP (ORDER BY {{1}} * INTERVAL '1 day')"
    template = f"SELECT {{0}} AS a, CAST(extract(epoch FROM {call}) AS BIGINT) AS z FROM {{2}} GROUP BY {{0}}"
    key = table.columns[1]
    return subquery(scope, template, key, days, table.node, a=key.domain, z=BIGINT.domain(20 * 86400))


def _intervals(scope: Scope) -> Relation:
    """Equally long intervals in hours and in days, under an operator that compares them."""
    table = _table(scope)
    identifier, key = table.columns[:2]
    count = cast(remainder(scope.over(table.columns).leaf(Kind.INT), 4), INT)
    span = "CASE WHEN {0} % 2 = 0 THEN abs({2}) * INTERVAL '1 day' ELSE abs({2}) * INTERVAL '12 hours' END"
    rows = f"WITH i AS (SELECT {{0}} AS id, {{1}} AS k, {span} AS v FROM {{3}})"
    seconds = "CAST(extract(epoch FROM {}) AS BIGINT)".format
    operator = scope.pick("UNION", "INTERSECT", "EXCEPT", "INTERSECT ALL", "EXCEPT ALL")
    body = scope.pick(
        f"SELECT {seconds(scope.pick('min(v)', 'max(v)'))} AS a, count(DISTINCT v) AS z FROM i GROUP BY k",
        f"SELECT {seconds('v')} AS a, count(*) AS z FROM i GROUP BY v",
        f"SELECT {seconds('v')} AS a, count(*) OVER () AS z FROM (SELECT DISTINCT v FROM i) AS d",
        f"SELECT {seconds('v')} AS a, count(*) OVER () AS z"
        f" FROM (SELECT v FROM i WHERE id % 2 = 0 {operator} SELECT v FROM i WHERE id % 2 = 1) AS d",
        "SELECT rank() OVER (ORDER BY v NULLS LAST) AS a, count(*) OVER (PARTITION BY v) AS z FROM i",
        f"SELECT {seconds('v')} AS a, count(*) OVER () AS z FROM i WHERE v IN (SELECT v FROM i WHERE id % 2 = 1)",
    )
    args = (identifier, key, count, table.node)
    return subquery(scope, f"{rows} {body}", *args, a=BIGINT.domain(MAX_ROWS + 4 * 86400), z=_COUNT)


def _compounding(scope: Scope) -> Relation:
    """A recursive term with fractions, which is rounded to the type of the first. PostgreSQL refuses it."""
    table, name = _table(scope), scope.context.alias("w")
    start = cast(remainder(scope.over(table.columns).leaf(Kind.INT), 1000), BIGINT)
    template = (
        f"WITH RECURSIVE {name} AS (SELECT {{}} AS a, 1 AS z FROM {{}} UNION ALL"
        f" SELECT a * {scope.pick('1.055', '0.5', '1.5e0')}, z + 1 FROM {name} WHERE z < 3) SELECT * FROM {name}"
    )
    return subquery(scope, template, start, table.node, a=BIGINT.domain(3000), z=INT.domain(3))


def _pivot(scope: Scope) -> Relation:
    table, alias = _table(scope), scope.context.alias("q")
    key, value = scope.pick(*table.columns), scope.pick(*table.columns)
    heading = scope.pick(table.columns[1], _text(scope, table))
    pool = heading.domain.samples or values.pool(heading.kind, special_doubles=False)
    # DuckDB takes no sign here.
    chosen = [text for text in dict.fromkeys(scope.rng.choices(pool, k=3)) if not text.startswith("-")] or ["1"]
    calls = {"m": (f"{scope.pick('min', 'max')}(v)", value.domain), "n": ("count(v)", _COUNT)}
    template = (
        f"(SELECT {{}} AS g, {{}} AS p, {{}} AS v FROM {{}}{{}})"
        f" PIVOT ({', '.join(f'{call} AS {name}' for name, (call, _) in calls.items())}"
        f" FOR p IN ({', '.join(f'{text} AS h{at}' for at, text in enumerate(chosen))})) AS {alias}"
    )
    cells = ((f"h{at}_{name}", domain) for at in range(len(chosen)) for name, (_, domain) in calls.items())
    node = Fragment(template, (key, heading, value, table.node, _where(scope, table)))
    return named(node, alias, (("g", key.domain), *cells))


def _unpivot(scope: Scope) -> Relation:
    table, alias, type_ = _table(scope), scope.context.alias("q"), scope.pick(BIGINT, VARCHAR)
    first, second = (cast(scope.over(table.columns).flat().expr(type_.kind), type_) for _ in range(2))
    template = (
        f"(SELECT {{}} AS g, {{}} AS a, {{}} AS z FROM {{}}) UNPIVOT{scope.pick('', ' INCLUDE NULLS')}"
        f" (v FOR p IN (a, z{scope.pick('', ' AS other')})) AS {alias}"
    )
    outputs = (("g", table.columns[0].domain), ("p", _STRING), ("v", union((first.domain, second.domain))))
    return named(Fragment(template, (table.columns[0], first, second, table.node)), alias, outputs)


def _ordered_aggregates(scope: Scope) -> Relation:
    """Aggregates with an order of their own, over groups or over a window."""
    table = _table(scope)
    identifier, key = table.columns[:2]
    args = (key, _text(scope, table), SortKey(identifier, descending=scope.chance(0.5)), table.node, identifier)
    if scope.chance(0.5):
        window = scope.pick("", "PARTITION BY {0}", "ORDER BY {4} ROWS BETWEEN 2 PRECEDING AND CURRENT ROW")
        template = f"SELECT {{4}} AS a, string_agg({{1}}, '-' ORDER BY {{2}}) OVER ({window}) AS z FROM {{3}}"
        return subquery(scope, template, *args, a=identifier.domain, z=_STRING)
    call, duckdb = scope.pick(
        ("listagg({1}, ';') WITHIN GROUP (ORDER BY {2})", "listagg({1}, ';' ORDER BY {2})"),
        ("listagg({1}) WITHIN GROUP (ORDER BY {2})", "listagg({1}, '' ORDER BY {2})"),
        *((same, same) for same in ("string_agg({1} ORDER BY {2})", "first({1} ORDER BY {2})")),
        *((same, same) for same in ("last({1} ORDER BY {2})", "(list({1} ORDER BY {2}))[2]")),
    )
    rows = "SELECT {0} AS a, @ AS z, CAST(sum({4} > 3) AS BIGINT) AS n FROM {3} GROUP BY {0}"
    return subquery(
        scope, rows.replace("@", call), *args, duckdb=rows.replace("@", duckdb), a=key.domain, z=_STRING, n=_COUNT
    )


def _grouped_unnest(scope: Scope) -> Relation:
    table = _table(scope)
    template = "SELECT unnest(ARRAY[{}, {}]) AS a, rank() OVER (ORDER BY count(*)) AS z FROM {} GROUP BY a"
    return subquery(scope, template, *table.columns[:2], table.node, a=table.columns[0].domain, z=_COUNT)


def _row_in_subquery(scope: Scope) -> Relation:
    """As a value, which may be NULL."""
    table, inner = _table(scope), _table(scope)
    test = expr(
        Domain(Kind.BOOL),
        f"(({{}}, {{}}) {scope.pick('IN', 'NOT IN')} (SELECT {{}}, {{}} FROM {{}}{{}}))",
        *(*table.columns[:2], *scope.rng.sample(inner.columns[:2], 2), inner.node, _where(scope, inner)),
    )
    identifier = table.columns[0]
    template = "SELECT {} AS a, {} AS z FROM {}"
    return subquery(scope, template, identifier, test, table.node, a=identifier.domain, z=test.domain)


_SHARED: dict[Form, float] = {
    _with_ties: 2,
    _paths: 1.5,
    _subquery_in_on: 3,
    _outer_aggregate: 1,
    _repeated_name: 1,
    _nested_with: 1,
    _renaming_union: 1,
    _merged_chain: 2.5,
    _varying_offset: 1,
    _grouped_unnest: 0.5,
    _row_in_subquery: 1,
    _intervals: 1.5,
}
DUCKDB_FORMS = _SHARED | {_pivot: 2, _unpivot: 1, _ordered_aggregates: 2, _compounding: 0.5}
POSTGRESQL_FORMS = _SHARED | {_interval_percentile: 0.5}


def query(scope: Scope, forms: Mapping[Form, float]) -> Query:
    """The rows of one of the forms, or their summaries; either may be filtered."""
    relation = scope.weighted(forms)(scope)
    rows = scope.over(relation.columns).flat()
    if scope.chance(0.15):
        shown = [summary(rows) for _ in range(2)]
    else:
        shown = [item.value for item in project(rows, None, relation.columns[:1] + relation.columns[-5:])]
    # Fresh aliases, which the name of a merged column cannot be taken for.
    items = tuple(Item(value, scope.context.alias("c")) for value in dict.fromkeys(shown))
    select = Select(items, relation.node, rows.predicate() if scope.chance(0.35) else None)
    return with_order(scope, select, outermost=True, hidden_keys=False)
