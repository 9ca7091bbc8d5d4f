"""Compares generated materialized views with DuckDB's result at the versions that their refreshes record."""

import argparse
import json
import re
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random

from oracle.ancho import Cluster
from oracle.compare import difference
from oracle.engine import SqlError
from oracle.values import from_arrow

from .cluster import LocalCluster, local_cluster
from .histories import History
from .view_queries import Kind, Views

_TABLES = ("gen0", "gen1", "gen2")
_NODES = ("executor-1", "scheduler-1", "executor-2")
_WAIT_SECONDS = 120
# With faults, a move and a kill each come once in so many steps.
_FAULT_PERIOD = 4
_INCREMENTAL = "incremental refreshes of changed inputs"


class ViewError(Exception):
    """A view has wrong rows, or was refreshed in a wrong way."""


@dataclass(frozen=True)
class Refresh:
    """A row of `system.refreshes`."""

    end_time: str
    mode: str
    reason: str | None
    rows_changed: int | None
    input_versions: str | None


@dataclass
class View:
    """A view, and what has been seen of it."""

    name: str
    query: str
    may_be_full: bool
    # It is refreshed after each commit, and not by a statement.
    follows: bool
    seen: set[Refresh] = field(default_factory=set)
    # The state of the tables at its last check.
    state: int = 0


def _retried(work: Callable[[], object]) -> None:
    deadline = time.monotonic() + _WAIT_SECONDS
    while True:
        try:
            work()
            return
        except SqlError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


@dataclass
class Seed:
    """The run of one seed. `refresher` is a second connection, on which views are refreshed during the writes."""

    seed: int
    arguments: argparse.Namespace
    ancho: Cluster
    refresher: Cluster
    nodes: LocalCluster | None
    counts: Counter[str]
    views: list[View] = field(default_factory=list)
    # The tables' versions after each write. DuckDB has the rows of state n in the schema `state<n>`.
    states: list[dict[str, int]] = field(default_factory=list)
    # The words that the reason of a full refresh may have, each with the first state after its last cause.
    excuses: dict[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.rng = Random(f"{self.seed}/views")
        self.history = History(Random(f"{self.seed}/history"), self.ancho, _TABLES, self.arguments.rows)

    def run(self) -> None:
        """Creates the tables and views, and checks them after each step."""
        self.history.create()
        self._record()
        for number in range(self.arguments.views):
            if self.arguments.only in (None, number):
                self._create(number)
        for step in range(self.arguments.steps):
            self._step(step)
        self._refresh_all()
        for view in list(self.views):
            self._guarded(view, self._catch_up)
        self.history.drop()

    def _create(self, number: int) -> None:
        rng = Random(f"{self.seed}/view/{number}")
        grammar = Views(rng, _TABLES, self.history.keys)
        relation = grammar.query(self.seed * self.arguments.views + number, self.arguments.depth)
        query, (_, first) = relation.sql, relation.columns[0]
        view = View(f"gen_view{number}", query, grammar.may_be_full, follows=(self.seed + number) % 4 == 2)
        options = ["refresh_on_change = true"] if view.follows else []
        options += ["partition_by = 'bucket(2, c0)'"] if rng.random() < 0.3 and first in (Kind.KEY, Kind.STRING) else []
        listed = f" WITH ({', '.join(options)})" if options else ""
        create = f"CREATE MATERIALIZED VIEW {view.name}{listed} AS {query}"
        self.views.append(view)
        self.counts["views"] += 1
        self._guarded(view, lambda _: self.history.run(create))
        self._guarded(view, self._check)

    def _step(self, step: int) -> None:
        if self.arguments.rewrites and step % 2:
            self.history.rewrite(self.states[-3:][0], f"state{max(0, len(self.states) - 3)}")
            self._record()
            self.excuses[""] = len(self.states) - 1
            self.counts["rewrites"] += 1
        self._write()
        earliest = len(self.states) - 1
        fault = step % _FAULT_PERIOD if self.nodes else None
        if self.nodes and fault == 3:
            self._kill(self.nodes, _NODES[(self.seed + step // _FAULT_PERIOD) % len(_NODES)])
        with ThreadPoolExecutor(2) as pool:
            refreshed = pool.submit(self._refresh_all)
            moved = pool.submit(self._move, self.nodes, step) if self.nodes and fault == 1 else None
            if self.rng.random() < 0.4:
                self.history.run(f"OPTIMIZE TABLE {self.rng.choice(_TABLES)}")
                self.counts["compactions"] += 1
            for _ in range(self.rng.randrange(3)):
                self._write()
            refreshed.result()
            if moved:
                moved.result()
                self.excuses["moved"] = len(self.states)
        for view in list(self.views):
            self._guarded(view, lambda own: self._check(own, 0 if own.follows else earliest))

    def _write(self) -> None:
        self.history.write()
        self.counts["writes"] += 1
        self._record()

    def _record(self) -> None:
        versions = self.ancho.query("SELECT table_name, version FROM system.tables").to_pylist()
        schema = f"state{len(self.states)}"
        self.states.append({row["table_name"]: row["version"] for row in versions if row["table_name"] in _TABLES})
        copies = (f"CREATE TABLE {schema}.{table} AS FROM {table}" for table in _TABLES)
        self.history.duck.execute("; ".join([f"CREATE SCHEMA {schema}", *copies]))

    def _refresh(self, view: View) -> None:
        sql = f"REFRESH MATERIALIZED VIEW {view.name}"
        self.history.script.append(sql)
        self.refresher.execute(sql)

    def _refresh_all(self) -> None:
        for view in list(self.views):
            if not view.follows:
                self._guarded(view, self._refresh)

    def _move(self, nodes: LocalCluster, step: int) -> None:
        executor = f"executor-{(self.seed + step // _FAULT_PERIOD) % 2 + 1}"
        self.history.script.append(f"-- {executor} is drained")
        nodes.command("cluster", "drain", executor)
        nodes.command("cluster", "undrain", executor)
        self.counts["drains"] += 1

    def _kill(self, nodes: LocalCluster, name: str) -> None:
        """In the middle of refreshes. Whether they committed or not, the views must match their records."""
        self.history.script.append(f"-- {name} is killed during refreshes")

        def refresh() -> None:
            for view in self.views:
                _retried(partial(self._refresh, view))

        with ThreadPoolExecutor(1) as pool:
            refreshed = pool.submit(refresh)
            time.sleep(self.rng.random() * 0.1 * len(self.views))
            nodes.kill(name)
            nodes.up()
            refreshed.result()
        for table in (*_TABLES, *(view.name for view in self.views)):
            _retried(partial(self.ancho.query, f"SELECT * FROM {table}"))
        self.excuses["unavailable"] = len(self.states)
        self.counts["kills"] += 1

    def _refreshes(self, view: View) -> list[Refresh]:
        rows = self.ancho.query(
            "SELECT CAST(end_time AS TEXT) AS end_time, mode, reason, rows_changed, input_versions"
            f" FROM system.refreshes r WHERE table_name = '{view.name}' AND status = 'succeeded' ORDER BY r.end_time"
        )
        return [Refresh(**row) for row in rows.to_pylist()]

    def _check(self, view: View, earliest: int = 0) -> None:
        """The view has the rows of a state from `earliest` on, and got them incrementally."""
        refreshes = self._refreshes(view)
        rows = self.ancho.query(f"SELECT * FROM {view.name}")
        while view.follows and (later := self._refreshes(view)) != refreshes:
            refreshes, rows = later, self.ancho.query(f"SELECT * FROM {view.name}")
        if not refreshes or refreshes[-1].input_versions is None:
            raise ViewError(f"no versions are recorded: {refreshes[-1:]}")
        recorded = json.loads(refreshes[-1].input_versions).items()
        # One state has all of them, so no transaction is seen in part.
        matching = [number for number, versions in enumerate(self.states) if recorded <= versions.items()]
        if not matching or matching[-1] < max(earliest, view.state):
            raise ViewError(
                f"it has read {dict(recorded)}, which is none of {self.states[max(earliest, view.state) :]}"
            )
        expected = self.history.duck.query(re.sub(r"\bgen\d\b", rf"state{matching[-1]}.\g<0>", view.query))
        if problem := difference(expected, from_arrow(rows), ordered=False):
            raise ViewError(f"after {refreshes[-1]}: {problem}")
        for refresh in refreshes if view.seen else ():
            if refresh not in view.seen:
                self._count(view, refresh)
        view.seen.update(refreshes)
        view.state = matching[-1]
        self.counts["comparisons"] += 1
        self.counts["comparisons of some rows"] += bool(expected.rows)

    def _count(self, view: View, refresh: Refresh) -> None:
        if refresh.mode == "incremental":
            self.counts[_INCREMENTAL] += bool(refresh.rows_changed)
        elif view.may_be_full:
            self.counts["full refreshes that the manual lists"] += 1
        elif any(view.state <= until and word in (refresh.reason or "") for word, until in self.excuses.items()):
            self.counts["full refreshes after a move, kill or rewrite"] += 1
        else:
            raise ViewError(f"a refresh was not incremental: {refresh}")

    def _catch_up(self, view: View) -> None:
        deadline = time.monotonic() + _WAIT_SECONDS
        self._check(view)
        while view.state < len(self.states) - 1:
            if not view.follows or time.monotonic() > deadline:
                raise ViewError(f"it stays at {self.states[view.state]}, behind {self.states[-1]}")
            time.sleep(0.1)
            self._check(view)

    def _guarded(self, view: View, work: Callable[[View], None]) -> None:
        """Reports a failure, after which the view is left alone."""
        if view not in self.views:
            return
        try:
            work(view)
        except (ViewError, SqlError) as error:
            self.views.remove(view)
            self.counts["failures"] += 1
            script = (sql for sql in self.history.script if "gen_view" not in sql or f"{view.name} " in f"{sql} ")
            number = view.name.removeprefix("gen_view")
            print(f"-- FAILURE at --seed {self.seed} --only {number}: {view.query}")
            print(*(f"-- {line}" for line in str(error).splitlines()), sep="\n")
            print(*(f"{sql};" for sql in script if self.arguments.scripts), sep="\n", flush=True)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m generator.views", description=__doc__)
    cluster = parser.add_mutually_exclusive_group(required=True)
    cluster.add_argument("--url", help="the Flight SQL address of a cluster; tables gen0 to gen2 are replaced")
    cluster.add_argument("--binary", type=Path, help="starts a cluster, in which partitions move and nodes are killed")
    parser.add_argument("--base-port", help="the first port of that cluster")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run")
    parser.add_argument("--views", type=int, default=9, help="views of each seed")
    parser.add_argument("--only", type=int, metavar="NUMBER", help="create only this view of the seed")
    parser.add_argument("--steps", type=int, default=12, help="rounds of writes and refreshes")
    parser.add_argument("--depth", type=int, default=2, help="most levels of operators in a view")
    parser.add_argument("--rows", type=int, default=40, help="first rows of each table")
    parser.add_argument("--rewrites", action="store_true", help="also truncate, restore and repartition tables")
    parser.add_argument("--scripts", action="store_true", help="print the statements that led to a failure")
    return parser.parse_args()


def main() -> int:
    """Returns 0 if all views were right, and were refreshed incrementally."""
    arguments = _arguments()
    counts: Counter[str] = Counter()
    with ExitStack() as stack:
        flags = ["--base-port", arguments.base_port] if arguments.base_port else []
        nodes = stack.enter_context(local_cluster(arguments.binary, flags)) if arguments.binary else None
        url = nodes.up() if nodes else arguments.url
        ancho, refresher = (stack.enter_context(closing(Cluster(url))) for _ in range(2))
        for seed in range(arguments.seed, arguments.seed + arguments.seeds):
            Seed(seed, arguments, ancho, refresher, nodes, counts).run()
    print(*(f"{name}: {count}" for name, count in sorted(counts.items())), sep="\n")
    # Views that are empty, or that no write reaches, would prove nothing.
    is_thorough = (
        counts[_INCREMENTAL] >= counts["views"] and 2 * counts["comparisons of some rows"] > counts["comparisons"]
    )
    return int(counts["failures"] > 0 or not is_thorough)


if __name__ == "__main__":
    sys.exit(main())
