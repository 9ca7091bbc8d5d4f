"""Tools that create and change schemas. Each scenario yields its results, and then the catalog that it left."""

import os
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

import maven
import psycopg

from .. import Observations

HERE = Path(__file__).parent
JDBC_DRIVER = "org.postgresql:postgresql:42.7.15"

# The tools may talk only to the server under test. This is set on import, before any of them is loaded.
os.environ |= {
    "DO_NOT_TRACK": "1",
    "DBT_SEND_ANONYMOUS_USAGE_STATS": "false",
    "LIQUIBASE_ANALYTICS_ENABLED": "false",
    "REDGATE_DISABLE_TELEMETRY": "true",
    "RUNTIME__DLTHUB_TELEMETRY": "false",
    "SCARF_ANALYTICS": "false",
    "SQLMESH__DISABLE_ANONYMIZED_ANALYTICS": "true",
}


def rows(url: str, *queries: str) -> Observations:
    """The rows of each query, in any order."""
    with psycopg.connect(url, autocommit=True) as db:
        for query in queries:
            yield query, sorted(map(repr, db.execute(query.encode()).fetchall()))


def catalog(url: str) -> Observations:
    """What `catalog.sql` finds, by relation, so that one difference does not shift the other observations."""
    with psycopg.connect(url, autocommit=True) as db:
        found: dict[str, list[str]] = {}
        for query in (HERE / "catalog.sql").read_text().split(";")[:-1]:
            for schema, name, *rest in db.execute(query.encode()):
                if not schema.startswith("pg_") and schema not in ("information_schema", "system"):
                    found.setdefault(f"{schema}.{name}", []).append(repr(rest))
    assert found, "the scenario left no tables"
    yield from ((name, sorted(parts)) for name, parts in sorted(found.items()))


def write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def program(command: list[str], url: str, **variables: str) -> Observations:
    """The lines that a program prints. It runs in an empty directory, and finds the server in its environment."""
    at = urlsplit(url)
    server = {"PGHOST": at.hostname, "PGPORT": at.port, "PGUSER": at.username, "PGDATABASE": at.path[1:]}
    environment = os.environ | {name: str(value) for name, value in server.items()} | {"TZ": "UTC"} | variables
    with tempfile.TemporaryDirectory() as directory:
        done = subprocess.run(command, cwd=directory, env=environment, stdout=subprocess.PIPE, text=True, check=False)
    yield from (("line", line) for line in done.stdout.splitlines())
    done.check_returncode()


def java(source: str, artifacts: list[str], url: str) -> Observations:
    """Runs a source file of this directory, with the JDBC URL and this directory as its arguments."""
    at = urlsplit(url)
    jdbc_url = f"jdbc:postgresql://{at.hostname}:{at.port}{at.path}?user={at.username}"
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", maven.class_path(JDBC_DRIVER, *artifacts)]
    # In place of DNS, which Liquibase would ask for the machine's name.
    options.append(f"-Djdk.net.hosts.file={HERE / 'hosts'}")
    yield from program(["java", *options, str(HERE / source), jdbc_url, str(HERE)], url)


def node(script: str, modules: str, url: str) -> Observations:
    """Runs a script of this directory with the packages in the directory `modules`."""
    yield from program(["node", str(HERE / script)], url, NODE_PATH=modules)
