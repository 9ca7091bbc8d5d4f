"""What a run prints."""

from collections import Counter
from dataclasses import dataclass, field

from .checks import Outcome, Verdict
from .hints import HINTS
from .modes import GENERAL, Mode
from .partitioning import partition
from .relational import Query
from .shrinking import Case
from .statements import Check
from .syntax import Dialect


def reproduction(seed: int, number: int, case: Case, verdict: Verdict, mode: Mode = GENERAL) -> str:
    """A script for an empty cluster that shows a difference."""
    lines = [
        f"-- DIFFERENCE at seed {seed}, statement {number} (check: {verdict.check.value})",
        f"-- repeat it: make fuzz-sql SEED={seed} ONLY={number}{mode.make_arguments}",
        *(f"{sql};" for sql in case.script(Dialect.ANCHO)),
    ]
    statement = case.statement
    ancho, duck = statement.sql(Dialect.ANCHO), statement.sql(Dialect.DUCKDB)
    if verdict.check in HINTS or verdict.check == Check.REPEATED:
        lines.append(f"{HINTS.get(verdict.check, '')}{ancho};")
    elif verdict.check == Check.PARTITIONING and isinstance(statement, Query) and (split := partition(statement)):
        lines += [f"{part.sql(Dialect.ANCHO)};" for part in split.parts[1:]]
        lines += ["-- These three parts should add up to:", f"{split.whole.sql(Dialect.ANCHO)};"]
    elif duck != ancho:
        lines.append(f"-- in DuckDB: {duck};")
    lines += [f"-- {line}" for line in verdict.detail.splitlines()]
    return "\n".join(lines) + "\n"


@dataclass
class Summary:
    """The counts of a run."""

    seeds: int = 0
    statements: int = 0
    writes: int = 0
    checks: Counter[Check] = field(default_factory=Counter)
    outcomes: Counter[tuple[Outcome, str]] = field(default_factory=Counter)

    def add(self, verdict: Verdict) -> None:
        """Counts a check."""
        self.outcomes[verdict.outcome, verdict.kind] += 1
        if verdict.outcome not in (Outcome.SKIPPED, Outcome.REFUSED):
            self.checks[verdict.check] += 1

    def count(self, outcome: Outcome) -> int:
        """How many checks ended so."""
        return sum(number for (found, _), number in self.outcomes.items() if found == outcome)

    def __str__(self) -> str:
        checks = ", ".join(f"{check.value} {self.checks[check]}" for check in Check)
        lines = [
            f"statements: {self.statements} ({self.writes} writes) from {self.seeds} seeds",
            f"checks: {self.checks.total()} ({checks})",
        ]
        for outcome in (Outcome.SKIPPED, Outcome.REFUSED, Outcome.EXPLAINED, Outcome.DIFFERENT):
            lines.append(f"{outcome.value}: {self.count(outcome)}")
            lines += [f"  {n:4} {kind}" for (found, kind), n in self.outcomes.most_common() if found == outcome]
        return "\n".join(lines)
