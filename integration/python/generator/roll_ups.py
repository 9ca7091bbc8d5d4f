"""Compares queries that a maintained aggregate answers with DuckDB, and with themselves when the rule is off."""

import argparse
import sys
from contextlib import closing
from random import Random

from oracle.ancho import Cluster
from oracle.compare import difference
from oracle.engine import SqlError
from oracle.values import from_arrow

from .histories import History

_TABLE = "gen0"
_OFF = "/*+ disable_rules(ancho_maintained_aggregates) */"
_CALLS = ("count(*)", "count(d)", "sum(d)", "avg(d)", "min(d)", "max(d)", "sum(k)", "avg(k)", "max(id)", "sum(f)")
_OF_KEYS = ("min(day)", "max(s)", "max(g)")
_FILTER = "k > 1"
_VIEWS = f"{', '.join(_CALLS)} GROUP BY g, s, f, day; {', '.join(_CALLS)} WHERE {_FILTER} GROUP BY day, g, s, f"
_KEYS = (
    *("g", "s", "f", "day") * 2,
    "g % 2",
    "coalesce(g, 9)",
    "lower(s)",
    "substr(s, 1, 1)",
    "CAST(date_trunc('month', day) AS DATE)",
    "CASE WHEN g <> 0 THEN 6 / g END",
    "f > 0",
    "s IS NULL",
)
_QUERIES_PER_WRITE = 4


def _condition(rng: Random, history: History) -> str:
    column = rng.choice(["g", "s", "f", "day"])
    first, second = history.value(column), history.value(column)
    if "NULL" in first + second:
        return f"{column} IS {rng.choice(['', 'NOT '])}NULL"
    return rng.choice(
        [
            f"{column} {rng.choice(['=', '<', '>=', '<>'])} {first}",
            f"{column} IN ({first}, {second})",
            f"({column} > {first} OR g IS NULL)",
            "g <> 0 AND 6 / g > 2",
            "s LIKE 's%'",
            "extract(month FROM day) = 2",
            "g > 100",
        ]
    )


def _query(rng: Random, history: History) -> str:
    keys = list(dict.fromkeys(rng.sample(_KEYS, rng.randrange(4))))
    calls = rng.sample(_CALLS[1:] + _OF_KEYS, rng.randint(1, 3)) + ["count(*)"] * rng.randrange(2)
    conditions = [_condition(rng, history) for _ in range(rng.choice([0, 1, 1, 2]))]
    conditions += [_FILTER] if rng.random() < 0.25 else []
    rest = f"FROM {_TABLE}" + (f" WHERE {' AND '.join(conditions)}" if conditions else "")
    listed, chance = ", ".join(keys), rng.random()
    if keys and chance < 0.1:
        return f"SELECT DISTINCT {listed} {rest}"
    if keys and chance < 0.4:
        sets = f"GROUPING SETS (({listed}), ({keys[-1]}), (), ())"
        rest += f" GROUP BY {rng.choice([f'ROLLUP ({listed})', f'CUBE ({listed})', sets])}"
        calls.append(f"grouping({keys[0]})")
    elif keys:
        rest += f" GROUP BY {listed}" + (" HAVING count(*) > 1" if chance > 0.85 else "")
    return f"SELECT {', '.join(f'{item} AS c{index}' for index, item in enumerate(keys + calls))} {rest}"


def _examine(ancho: Cluster, history: History, sql: str) -> str | None:
    try:
        found, scanned = ancho.query(sql), ancho.query(f"{_OFF} {sql}")
    except SqlError as error:
        return str(error)
    if found.schema != scanned.schema:
        return f"columns {found.schema}, but with the rule off {scanned.schema}"
    for oracle, expected in (("the rule off", from_arrow(scanned)), ("DuckDB", history.duck.query(sql))):
        if problem := difference(expected, from_arrow(found), ordered=False):
            return f"against {oracle}: {problem}"
    return None


def main() -> int:
    """Returns 0 if no answer differs, and nearly all came from a view."""
    parser = argparse.ArgumentParser(prog="python -m generator.roll_ups", description=__doc__)
    parser.add_argument("--url", required=True, help="the Flight SQL address of a cluster; table gen0 is replaced")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run")
    parser.add_argument("--queries", type=int, default=40, help="queries of each seed")
    arguments = parser.parse_args()
    failures = maintained = 0
    with closing(Cluster(arguments.url)) as ancho:
        for seed in range(arguments.seed, arguments.seed + arguments.seeds):
            rng = Random(f"{seed}/roll-ups")
            history = History(rng, ancho, [_TABLE], rows=60)
            history.create([f"maintained_aggregates = '{_VIEWS}'"])
            for number in range(1, arguments.queries + 1):
                sql = _query(rng, history)
                if problem := _examine(ancho, history, sql):
                    failures += 1
                    print(f"-- DIFFERENCE at seed {seed}, query {number}: {problem}\n{sql};", flush=True)
                elif "maintained_aggregate=[" in str(ancho.query(f"EXPLAIN {sql}").to_pylist()):
                    maintained += 1
                else:
                    print(f"-- seed {seed}, query {number} uses no view\n{sql};")
                if number % _QUERIES_PER_WRITE == 0:
                    history.write()
            history.drop()
    total = arguments.seeds * arguments.queries
    print(f"queries: {total}, answered by a view: {maintained}, differences: {failures}")
    # The optimizer finds some conditions false, and then reads nothing.
    return int(failures > 0 or maintained < 0.85 * total)


if __name__ == "__main__":
    sys.exit(main())
