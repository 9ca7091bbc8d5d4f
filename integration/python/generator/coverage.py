"""Checks that the statements of `--operators` reach each fast path, and that their second run is without it.

Usage: `python -m generator.coverage URL SEEDS`.
"""

import re
import sys
from collections.abc import Iterator
from contextlib import closing

from oracle.ancho import Cluster

from .engines import Engine
from .fast_path_queries import SHAPES
from .hints import HINTS
from .modes import OPERATORS
from .runner import STATEMENTS_PER_SEED
from .statements import Check
from .syntax import Dialect

# What `EXPLAIN ANALYZE` shows of an operator. Every other rule must change what `EXPLAIN` shows.
_TRACES = {
    "ancho_range_join": "implementation=ancho_range_join",
    "ancho_or_join": "implementation=ancho_or_join",
    "ancho_shared_sums": "implementation=ancho_shared_sums",
    "ancho_window_frames": "implementation=ancho_window_frames",
    "ancho_sort_limit": r"fetch=\d+.*implementation=ancho_sort",
    "ancho_radix_aggregate": "radix_partitioned_rows=",
    "ancho_once_per_value": "reused_results=",
    "ancho_block_scan": "blocks_cached=[1-9]",
}
# A later rule that has the same effect.
_HIDDEN_BY = {"ancho_drop_unused_columns": ("optimize_projections",)}
# `EXPLAIN` bypasses the plan cache.
_INVISIBLE = {"ancho_reuse_physical_plans"}


def _disabled_by(check: Check) -> set[str]:
    return set(re.findall(r"ancho_\w+", HINTS.get(check, "")))


def _reached(ancho: Engine, sql: str, rules: set[str]) -> Iterator[str]:
    def plan(verb: str, *disabled: str) -> str:
        hint = f"/*+ disable_rules({', '.join(disabled)}) */ " if disabled else ""
        return "\n".join(str(row[-1]) for row in ancho.rows(f"{hint}{verb} {sql}"))

    executed = plan("EXPLAIN ANALYZE") if rules & _TRACES.keys() else ""
    for rule in sorted(rules):
        if trace := _TRACES.get(rule):
            if re.search(trace, executed) and not re.search(trace, plan("EXPLAIN ANALYZE", rule)):
                yield rule
        else:
            others = _HIDDEN_BY.get(rule, ())
            # The third plan shows that the difference is not one of statistics.
            if (usual := plan("EXPLAIN", *others)) != plan("EXPLAIN", rule, *others) and usual == plan(
                "EXPLAIN", *others
            ):
                yield rule


def unreached(ancho: Engine, seeds: int) -> set[str]:
    """The fast paths that no statement of these seeds runs both with and without."""
    rules = (_disabled_by(Check.FAST_PATHS_OFF) - _INVISIBLE) | set(_TRACES)
    numbers = [number for number in range(1, STATEMENTS_PER_SEED + 1) if (number - 1) % 25 < len(SHAPES)]
    for seed in range(1, seeds + 1):
        database = OPERATORS.database(seed)
        for stored in database.stored:
            ancho.create(stored)
        for number in numbers:
            generated = OPERATORS.generate(database, seed, number)
            switched = rules & _disabled_by(generated.checks[-1])
            rules -= set(_reached(ancho, generated.statement.sql(ancho.dialect), switched))
            if not rules:
                return rules
    return rules


if __name__ == "__main__":
    with closing(Cluster(sys.argv[1])) as cluster:
        missing = unreached(Engine(cluster, Dialect.ANCHO), int(sys.argv[2]))
    sys.exit(f"no statement reaches {', '.join(sorted(missing))}" if missing else 0)
