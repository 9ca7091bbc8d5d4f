"""psql's commands that describe objects, and other queries of the catalog."""

import csv
import io
import re
import subprocess
import tempfile
from pathlib import Path

from . import Observations, recipe

HERE = Path(__file__).parent
# They differ between any two servers.
UNCOMPARED = {"Size", "Access privileges"}


def psql(url: str, *arguments: str) -> str:
    """The output, or the SQLSTATE."""
    command = ["psql", url, "-X", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=sqlstate", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.stderr if done.returncode else done.stdout


def listing(url: str, command: str, user: str = "") -> list[dict[str, str]]:
    output = psql(url, "--csv", "-c", command)
    assert "ERROR" not in output, f"{command}: {output}"
    rows = list(csv.DictReader(io.StringIO(output)))
    for row in rows:
        if row.get("Owner") == user:
            row["Owner"] = "the user"
    return [{name: value for name, value in row.items() if name not in UNCOMPARED} for row in rows]


def observe(url: str) -> Observations:
    user, database = psql(url, "-Atc", "SELECT current_user, current_database()").strip().split("|")
    yield "schema", psql(url, "-f", str(HERE / "catalog_schema.sql"))
    for command in ["d", "d+", "dt", "dt shop.*", "dv", "di", "ds", "dm", "dn", "dn+ shop", "df", "dT", "dp"]:
        yield command, listing(url, f"\\{command}", user)
    for command in ["d customers", "d+ customers", 'd+ shop."Order Lines"', "d events*", "d recent", "d missing"]:
        yield command, psql(url, "-c", f"\\{command}")
    for table in ["players", "teams"]:
        yield table, psql(url, "-c", f"\\d {table}")
    # PostgreSQL formats the query anew.
    yield "view", re.sub(r"\s+|events\.", "", psql(url, "-c", r"\d+ recent"))
    yield "du", ["Superuser" in role["Attributes"] for role in listing(url, r"\du") if role["Role name"] == user]
    yield "l", [row["Encoding"] for row in listing(url, r"\l+") if row["Name"] == database]
    for query in (HERE / "catalog_queries.sql").read_text().splitlines():
        yield query, psql(url, "--csv", "-c", query)
    with tempfile.TemporaryDirectory() as directory:
        yield "recipe", subprocess.check_output(["sh", "-ec", recipe("psql")], cwd=directory, text=True)
