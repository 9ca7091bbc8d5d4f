"""A temporary PostgreSQL server. It listens only on a socket in its own directory, so runs do not compete for a port."""

import datetime as dt
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path

import psycopg
from psycopg.abc import Buffer
from psycopg.adapt import Loader

from . import values
from .engine import SqlError
from .values import Result, Verbatim

LETTERS = {
    "I": ("int2", "int4", "int8"),
    "D": ("numeric",),
    "R": ("float4", "float8"),
    "B": ("bool",),
    "T": ("text", "varchar", "bpchar", "name"),
    "P": ("date", "timestamp", "timestamptz"),
}
OID_LETTERS = {psycopg.postgres.types[name].oid: letter for letter, names in LETTERS.items() for name in names}


class NotInstalledError(Exception):
    """PostgreSQL's programs were not found."""


class _IntervalLoader(Loader):
    """Keeps the months, which the driver's own loader turns into days."""

    def load(self, data: Buffer) -> Verbatim:
        days, _, clock = bytes(data).decode().partition("T")
        day = {unit: int(number) for number, unit in re.findall(r"(-?\d+)([YMD])", days)}
        seconds = sum(Decimal(n) * {"H": 3600, "M": 60, "S": 1}[u] for n, u in re.findall(r"(-?[\d.]+)([HMS])", clock))
        return values.interval(day.get("Y", 0) * 12 + day.get("M", 0), day.get("D", 0), int(seconds * 10**9))


def _plain(value: object) -> object:
    match value:
        case list():
            return [_plain(item) for item in value]
        case dt.datetime():
            since = value - dt.datetime(1970, 1, 1, tzinfo=dt.UTC if value.tzinfo else None)
            return values.timestamp(since // dt.timedelta(microseconds=1) * 1000, value.tzinfo is not None)
        case dt.date():
            return Verbatim(value.isoformat())
        case dt.time():
            return values.time(
                ((value.hour * 60 + value.minute) * 60 + value.second) * 10**9 + value.microsecond * 1000
            )
        case _:
            return value


class Postgres:
    """A connection."""

    def __init__(self, directory: str) -> None:
        self.address = f"host={directory} port=5432 user=oracle dbname=postgres"
        options = "-c TimeZone=UTC -c IntervalStyle=iso_8601 -c statement_timeout=60s"
        self._connection = psycopg.connect(self.address, autocommit=True, options=options)
        self._connection.adapters.register_loader("interval", _IntervalLoader)

    def query(self, sql: str) -> Result:
        """Runs a query."""
        try:
            cursor = self._connection.execute(sql.encode())
            rows = [[values.cell(_plain(value)) for value in row] for row in cursor]
        except psycopg.Error as error:
            raise SqlError(str(error)) from error
        return Result("".join(OID_LETTERS.get(column.type_code, "?") for column in cursor.description or []), rows)

    def execute(self, sql: str) -> int:
        """Runs a statement."""
        try:
            return max(self._connection.execute(sql.encode()).rowcount, 0)
        except psycopg.Error as error:
            raise SqlError(str(error)) from error

    def clear(self) -> None:
        """Drops all tables."""
        self.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")

    def close(self) -> None:
        """Closes the connection."""
        self._connection.close()


def _programs() -> Path:
    if initdb := shutil.which("initdb"):
        return Path(initdb).parent
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3]))
    if not found:
        raise NotInstalledError("PostgreSQL is not installed (Debian: apt-get install postgresql)")
    return found[-1].parent


@contextmanager
def server() -> Iterator[Postgres]:
    """Starts a server with an empty database, and removes it afterwards."""
    programs = _programs()
    # PostgreSQL refuses to run as root.
    user = "postgres" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory(prefix="ancho-oracle-") as directory:
        if user:
            shutil.chown(directory, user)

        def call(program: str, *arguments: str) -> None:
            command = [str(programs / program), "-D", f"{directory}/data", *arguments]
            subprocess.run(command, check=True, user=user, cwd=directory, stdout=subprocess.DEVNULL)

        call("initdb", "--no-sync", "--locale=C", "--encoding=UTF8", "--auth=trust", "--username=oracle")
        options = f"-c listen_addresses='' -p 5432 -k {directory} -c fsync=off -c jit=off"
        call("pg_ctl", "start", "--wait", "--log", f"{directory}/log", "-o", options)
        try:
            connection = Postgres(directory)
            yield connection
            connection.close()
        finally:
            call("pg_ctl", "stop", "--mode=immediate")
