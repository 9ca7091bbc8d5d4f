"""The command line: `python -m oracle regenerate|check|run`."""

import argparse
import sys
from contextlib import ExitStack, closing
from pathlib import Path

from . import ancho, postgres, slt
from .duck import DuckDb
from .engine import Engine, SqlError
from .regenerate import regenerate

CORPUS = Path(__file__).resolve().parents[2] / "sql"


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m oracle", description="See integration/sql/README.md.")
    commands = parser.add_subparsers(dest="command", required=True)
    write = commands.add_parser("regenerate", help="rewrite the expected results from the oracles")
    check = commands.add_parser("check", help="fail if a stored result is not the oracle's; changes nothing")
    run = commands.add_parser("run", help="run files on an Ancho cluster; drops and creates the tables that they name")
    for command in (write, check, run):
        command.add_argument("files", nargs="*", help="paths, or beginnings of names in integration/sql (default: all)")
    for command in (write, check):
        command.add_argument("--no-postgres", action="store_true", help="leave out the cases that PostgreSQL decides")
    run.add_argument("--url", required=True, help="a scheduler, such as grpc://127.0.0.1:50051")
    run.add_argument("--only", default="", help="run only the queries whose name contains this")
    run.add_argument("--keep", action="store_true", help="leave the tables on the cluster")
    run.add_argument("--pin-columns", action="store_true", help="write Ancho's column names and types into the files")
    return parser.parse_args()


def _paths(names: list[str]) -> list[Path]:
    paths = []
    for name in names or [""]:
        found = [Path(name)] if Path(name).is_file() else sorted(CORPUS.glob(f"{Path(name).stem}*.slt"))
        if not found:
            raise FileNotFoundError(f"no file {name}, and none in {CORPUS} begins so")
        paths += found
    return paths


def _regenerate(paths: list[Path], write: bool, use_postgres: bool) -> int:
    failures = 0
    with ExitStack() as stack:
        server = None
        for path in paths:
            script = slt.read(path)
            with closing(DuckDb()) as duckdb:
                oracles: dict[str, Engine] = {"duckdb": duckdb}
                if use_postgres and any(record.oracle == "postgres" for record in script.records):
                    server = server or stack.enter_context(postgres.server())
                    server.clear()
                    oracles["postgres"] = server
                changes, problems = regenerate(script, oracles)
            if not write:
                problems += changes
            elif changes:
                path.write_text(script.text(), encoding="utf-8")
            failures += _report(path, problems, f"{len(script.records)} records, {len(changes)} differed")
    return failures


def _run(paths: list[Path], arguments: argparse.Namespace) -> int:
    failures = 0
    with closing(ancho.Cluster(arguments.url)) as cluster:
        for path in paths:
            script = slt.read(path)
            records = [
                r for r in script.records if "ancho" in r.engines and (not r.is_query or arguments.only in r.name)
            ]
            if arguments.only and not any(record.is_query for record in records):
                continue
            cluster.drop_tables(script)
            outcomes = [(record, ancho.check(cluster, record, arguments.pin_columns)) for record in records]
            if not arguments.keep:
                cluster.drop_tables(script)
            if arguments.pin_columns:
                path.write_text(script.text(), encoding="utf-8")
            problems = [record.describe(problem) for record, problem in outcomes if problem]
            failures += _report(path, problems, f"{len(records)} records")
    return failures


def _report(path: Path, problems: list[str], summary: str) -> int:
    for problem in problems:
        print(problem, end="\n\n")
    print(f"{path.name}: {summary}, {len(problems)} failed", flush=True)
    return len(problems)


def main() -> int:
    """Returns 1 if a record failed, and 2 if the files could not be processed."""
    arguments = _arguments()
    try:
        paths = _paths(arguments.files)
        if arguments.command == "run":
            return min(_run(paths, arguments), 1)
        return min(_regenerate(paths, arguments.command == "regenerate", not arguments.no_postgres), 1)
    except (OSError, SqlError, slt.FormatError, postgres.NotInstalledError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
