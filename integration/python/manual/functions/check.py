"""Compares the function reference with a running cluster.

Every name and alias is called in both dialects, so an entry without a function fails. A function without an entry
fails if `information_schema.routines` lists it. Examples that are expressions share a few wide queries.
"""

import json
import shutil
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any

from .. import REPOSITORY
from ..generated import update
from ..pages import Example, ManualError
from ..sandbox import Sandbox
from .entries import DIALECTS, Category, Unlisted, categories, unlisted
from .render import DIRECTORY, files

# The check runs whenever the examples of this page do.
ENTRY_PAGE = "docs/functions.md"
# A statement that fails is run again column by column.
_COLUMNS = 40
_REGISTRY = "SELECT DISTINCT routine_name, function_type FROM information_schema.routines"
# SQL cannot write a Vortex file.
_VORTEX_FILE = "cayenne/fixtures/cold_1/objects/01a2befbe78472c88e80b63d0523723b.vortex"

Row = dict[str, Any]


@dataclass(frozen=True)
class Call:
    """An example under one of the function's names."""

    name: str
    sql: str
    expected: str


@dataclass(frozen=True)
class Batch:
    """One statement: several expressions, or one whole query."""

    category: Category
    dialect: str
    calls: list[Call]
    is_query: bool = False

    def sql(self, number: int) -> str:
        """The statement. Its first column, `batch`, tells its rows from those of others."""
        if self.is_query:
            query = f"SELECT {number} AS batch, * FROM ({self.calls[0].sql}) AS example"
        else:
            columns = "".join(f", {call.sql} AS c{at}" for at, call in enumerate(self.calls))
            query = self.category.query.format(f"{number} AS batch{columns}")
        return f"{self.category.rows} {query}"

    def results(self, rows: list[Row]) -> list[str]:
        """The result of each call, as the pages show it."""
        if self.is_query:
            return ["\n".join(" | ".join(shown(value) for value in row.values()) for row in rows)]
        return ["\n".join(shown(row[f"c{at}"]) for row in rows) for at in range(len(self.calls))]


def shown(value: object) -> str:
    """A value of the shell's JSON output, as the pages show it."""
    match value:
        case None:
            return "NULL"
        case bool():
            return str(value).lower()
        case list():
            return f"[{', '.join(shown(element) for element in value)}]"
        case dict():
            return "{" + ", ".join(f"{key}: {shown(field)}" for key, field in value.items()) + "}"
        case _:
            return str(value) or "''"


def batches(category: Category, dialect: str) -> Iterator[Batch]:
    """The statements that run a category's examples."""
    expressions = []
    for function in category.functions:
        if (expected := function.result_in(dialect)) is not None:
            calls = [Call(name, function.example_of(name), expected) for name in function.names]
            if function.is_query:
                yield from (Batch(category, dialect, [call], is_query=True) for call in calls)
            else:
                expressions += calls
    for start in range(0, len(expressions), _COLUMNS):
        yield Batch(category, dialect, expressions[start : start + _COLUMNS])


def _query(box: Sandbox, statements: list[str]) -> tuple[list[Row], str | None]:
    """Runs statements over one connection, up to the first error. Returns their rows, and that error."""
    script = box.root / "functions.sql"
    script.write_text(box.localize(";\n".join(statements)), encoding="utf-8")
    result = box.run(Example(0, "sh", f"ancho sql --format json --file ../{script.name}"))
    rows = [json.loads(line, parse_float=str) for line in result.stdout.splitlines() if line.startswith("{")]
    return rows, result.stderr.strip() if result.returncode != 0 else None


def _wrong_examples(box: Sandbox, pending: list[Batch]) -> Iterator[str]:
    while pending:
        statements, dialect = [], None
        for number, batch in enumerate(pending):
            if batch.dialect != dialect:
                dialect = batch.dialect
                statements.append(f"SET dialect = '{dialect}'")
            statements.append(batch.sql(number))
        rows, error = _query(box, statements)
        answers: dict[int, list[Row]] = defaultdict(list)
        for row in rows:
            answers[row.pop("batch")].append(row)
        # Every example has a row, so the statement that failed is the one after the last with rows.
        done = len(pending) if error is None else min(max(answers, default=-1) + 1, len(pending) - 1)
        for number, batch in enumerate(pending[:done]):
            for call, actual in zip(batch.calls, batch.results(answers[number]), strict=True):
                if actual != call.expected:
                    yield _problem(batch, call, f"gives {actual!r}, not {call.expected!r}")
        if error is None:
            return
        failed, pending = pending[done], pending[done + 1 :]
        if len(failed.calls) == 1:
            yield _problem(failed, failed.calls[0], f"fails: {error}")
            return
        # The error does not say which column it is about.
        singles = [replace(failed, calls=[call]) for call in failed.calls]
        problems = list(_wrong_examples(box, singles))
        yield from problems or [f"{failed.category.name}.toml: examples fail only together: {error}"]


def _problem(batch: Batch, call: Call, text: str) -> str:
    return f"{batch.category.name}.toml: {call.name}, in the dialect {batch.dialect}: {call.sql} {text}"


def without_entry(registered: set[str], all_categories: list[Category], left_out: list[Unlisted]) -> list[str]:
    """The registered names that neither have an entry nor are left out on purpose."""
    listed = {name for category in all_categories for function in category.functions for name in function.names}
    patterns = [pattern for group in left_out for pattern in group.names]
    return sorted(name for name in registered - listed if not any(fnmatchcase(name, pattern) for pattern in patterns))


def run(box: Sandbox) -> bool:
    """Whether the pages are current, and agree with the cluster that docs/getting-started.md has set up in `box`."""
    all_categories = categories()
    shutil.copyfile(REPOSITORY / _VORTEX_FILE, box.directory / "files" / "function_sample.vortex")
    setup = [category.setup.strip().rstrip(";") for category in all_categories if category.setup]
    registry, error = _query(box, [*setup, _REGISTRY])
    if error is not None:
        raise ManualError(f"{DIRECTORY}: the setup failed: {error}")
    missing = without_entry({row["routine_name"] for row in registry}, all_categories, unlisted())
    problems = [f"{name} has no entry in integration/python/manual/functions/data/" for name in missing]
    pending = [batch for dialect in DIALECTS for category in all_categories for batch in batches(category, dialect)]
    problems += _wrong_examples(box, pending)
    if not any(row["function_type"] == "SCALAR" for row in registry):
        problems.append("the cluster lists no scalar functions")
    for problem in problems or [f"{sum(len(batch.calls) for batch in pending)} passed"]:
        print(f"{DIRECTORY}: {problem}", flush=True)
    return update(files(), "functions", check=True) and not problems
