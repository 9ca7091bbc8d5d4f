"""The command line. It creates and drops the tables gen0 to gen4 in the cluster."""

import argparse
import sys
from contextlib import closing, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

from oracle.ancho import Cluster
from oracle.engine import SqlError

from .checks import Outcome
from .cluster import temporary_cluster
from .engines import DuckDb, Engine, Engines
from .modes import GENERAL, JOINS, OPERATORS
from .runner import STATEMENTS_PER_SEED, Runner
from .syntax import Dialect

# A run fails if more than this share of its statements, and more than a few, could not be checked.
_MAX_UNCHECKED_SHARE = 0.05
_FEW = 5


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m generator", description=__doc__)
    cluster = parser.add_mutually_exclusive_group(required=True)
    cluster.add_argument("--url", help="the Flight SQL address of a cluster, such as grpc://127.0.0.1:50051")
    cluster.add_argument("--binary", type=Path, help="an ancho binary, of which a temporary cluster is started")
    parser.add_argument(
        "--seed", type=int, default=1, help=f"the first seed; each gives {STATEMENTS_PER_SEED} statements"
    )
    parser.add_argument("--statements", type=int, default=500, help="how many statements to check")
    parser.add_argument(
        "--only", type=int, metavar="NUMBER", help="check this statement of the seed, and the writes before it"
    )
    parser.add_argument(
        "--shrink", type=int, default=400, metavar="N", help="statements to spend on shrinking a failure"
    )
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--operators", action="store_true", help="generate queries for Ancho's own operators")
    mode.add_argument("--joins", action="store_true", help="generate joins of 3 to 7 tables for the optimizer")
    parser.add_argument("--relayouts", action="store_true", help="repartition tables while the statements run")
    parser.add_argument("--verbose", action="store_true", help="print each statement before it runs")
    arguments = parser.parse_args()
    if arguments.statements < 1:
        parser.error("--statements must be at least 1")
    if arguments.only is not None and not 1 <= arguments.only <= STATEMENTS_PER_SEED:
        parser.error(f"--only must be from 1 to {STATEMENTS_PER_SEED}")
    return arguments


def main() -> int:
    """Returns 0 if there is no unexplained difference."""
    arguments = _arguments()
    flags = ["--spread-rows", "8"] if arguments.relayouts else []
    address = nullcontext(arguments.url) if arguments.url else temporary_cluster(arguments.binary, flags)
    with address as url, closing(Cluster(url)) as cluster, closing(Cluster(url)) as second:
        engines = Engines(Engine(cluster, Dialect.ANCHO), Engine(DuckDb(), Dialect.DUCKDB))
        mode = JOINS if arguments.joins else OPERATORS if arguments.operators else GENERAL
        runner = Runner(engines, partial(print, flush=True), arguments.shrink, arguments.verbose, mode)
        if arguments.relayouts:
            runner.relayouts, runner.mode = second, replace(mode, make_arguments=f"{mode.make_arguments} RELAYOUTS=1")
        if arguments.only is None:
            runner.run(arguments.seed, arguments.statements)
        else:
            runner.repeat(arguments.seed, arguments.only)
        summary = runner.summary
        print(summary, flush=True)
        engines.drop_tables()
    unchecked = summary.count(Outcome.SKIPPED) + summary.count(Outcome.REFUSED)
    if unchecked > max(_FEW, summary.statements * _MAX_UNCHECKED_SHARE):
        print("too many statements were refused by Ancho or not answered by DuckDB")
        return 1
    return 1 if summary.count(Outcome.DIFFERENT) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (SqlError, OSError) as failure:
        sys.exit(f"error: {failure}")
