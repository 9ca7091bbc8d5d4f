"""Runs the statements of consecutive seeds."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from random import Random

from oracle.engine import SqlError

from .checks import Outcome, Verdict, examine
from .dml import Write
from .engines import Connection, Engines
from .layouts import Database
from .modes import GENERAL, Mode
from .refusals import signature
from .relayouts import random_relayout
from .report import Summary, reproduction
from .shrinking import Case, Shrinker
from .statements import Check

STATEMENTS_PER_SEED = 50

# Only a second run of the same text uses a cached plan.
_REPEAT_ONE_IN = 8

# A run stops shrinking after this many cases, and stops altogether after this many seeds without tables.
_MAX_SHRUNK = 10
_MAX_FAILED_SETUPS = 3


@dataclass(frozen=True)
class _Failure:
    number: int
    case: Case
    verdict: Verdict


@dataclass
class Runner:
    """A run. `shrink_budget` is how many statements Ancho gets for shrinking one case."""

    engines: Engines
    output: Callable[[str], None]
    shrink_budget: int
    verbose: bool = False
    mode: Mode = GENERAL
    # A second connection to Ancho, on which tables are repartitioned meanwhile.
    relayouts: Connection | None = None
    summary: Summary = field(default_factory=Summary)
    _shrunk: int = 0
    _failed_setups: int = 0

    def run(self, seed: int, statements: int) -> None:
        """Checks this many statements, from `seed` and the seeds after it."""
        while (left := statements - self.summary.statements) > 0 and self._failed_setups < _MAX_FAILED_SETUPS:
            self._run_seed(seed, range(1, min(left, STATEMENTS_PER_SEED) + 1))
            seed += 1

    def repeat(self, seed: int, number: int) -> None:
        """Checks one statement, after the writes and relayouts before it."""
        database = self.mode.database(seed)
        earlier = (n for n in range(1, number) if isinstance(self.mode.generate(database, seed, n).statement, Write))
        self._run_seed(seed, range(1, number + 1) if self.relayouts else [*earlier, number])

    def _run_seed(self, seed: int, numbers: Sequence[int]) -> None:
        self.summary.seeds += 1
        database = self.mode.database(seed)
        try:
            self.engines.load(database.stored)
        except SqlError as error:
            self._failed_setups += 1
            self.summary.add(Verdict(Check.DUCKDB, Outcome.DIFFERENT, signature(str(error))))
            script = "".join(f"{sql};\n" for t in database.stored for sql in t.statements(self.engines.ancho.dialect))
            self.output(f"-- DIFFERENCE at seed {seed}, while its tables are made\n{script}-- {error}\n")
            return
        # Shrinking changes the tables, so it waits until the seed's statements are done.
        for failure in self._failures(seed, database, numbers):
            budget = self.shrink_budget if self._shrunk < _MAX_SHRUNK else 0
            self._shrunk += 1
            shrinker = Shrinker(self.engines, failure.case, failure.verdict, budget)
            shrinker.run()
            self.output(reproduction(seed, failure.number, shrinker.case, shrinker.verdict, self.mode))

    def _failures(self, seed: int, database: Database, numbers: Sequence[int]) -> list[_Failure]:
        failures: list[_Failure] = []
        writes: list[Write] = []
        for number in numbers:
            generated = self.mode.generate(database, seed, number)
            statement = generated.statement
            if self.verbose:
                self.output(f"-- seed {seed}, statement {number}\n{statement.sql(self.engines.ancho.dialect)};")
            repeated = (Check.REPEATED,) if (seed + number) % _REPEAT_ONE_IN == 0 else ()
            rng, sql = Random(f"{seed}/relayout/{number}"), statement.sql(self.engines.ancho.dialect)
            if self.relayouts and (relayout := random_relayout(rng, database, sql, isinstance(statement, Write))):
                verdicts = relayout.examine(self.relayouts, self.engines, statement, generated.checks + repeated)
                database = relayout.recorded(database)
            else:
                verdicts = examine(self.engines, statement, generated.checks + repeated)
            self.summary.statements += 1
            for verdict in verdicts:
                self.summary.add(verdict)
                if verdict.outcome == Outcome.DIFFERENT:
                    failures.append(_Failure(number, Case(database.stored, tuple(writes), statement), verdict))
                elif verdict.outcome == Outcome.EXPLAINED or (self.verbose and verdict.detail):
                    self.output(f"-- seed {seed}, statement {number}: {verdict.outcome.value}: {verdict.kind}")
            if isinstance(statement, Write):
                self.summary.writes += 1
                if verdicts[0].outcome == Outcome.AGREED:
                    writes.append(statement)
                elif verdicts[0].outcome == Outcome.DIFFERENT:
                    # The engines may hold different rows from here on.
                    self.engines.invalidate(statement.table)
                    break
        return failures
