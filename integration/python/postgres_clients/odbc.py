"""psqlODBC, which sets a savepoint before each statement of a transaction."""

import subprocess
import sys
from contextlib import closing
from datetime import date
from decimal import Decimal
from urllib.parse import urlsplit

import pyodbc

from . import Observations, recipe


def observe(url: str) -> Observations:
    yield "recipe", subprocess.check_output([sys.executable, "-c", recipe("ODBC")], text=True)
    at = urlsplit(url)
    address = f"Driver=PostgreSQL Unicode;Server={at.hostname};Port={at.port};Database={at.path[1:]};UID={at.username}"
    with closing(pyodbc.connect(address)) as db:
        cursor = db.cursor()
        cursor.execute("CREATE TABLE o (k INT PRIMARY KEY, s VARCHAR(20), n NUMERIC(9, 2), d DATE, f FLOAT8)")
        db.commit()
        rows = [(k, f"é'{k}", Decimal(k) / 4, date(2024, 1, k), k / 8) for k in range(1, 6)]
        cursor.executemany("INSERT INTO o VALUES (?, ?, ?, ?, ?)", rows)
        try:
            cursor.execute("INSERT INTO o (k) VALUES (?)", 1)
        except pyodbc.Error as error:
            yield "duplicate", error.args[0]
        yield "updated", cursor.execute("UPDATE o SET s = ? WHERE k > ?", None, 3).rowcount
        db.commit()
        cursor.execute("DELETE FROM o")
        db.rollback()
        yield "rows", cursor.execute("SELECT * FROM o ORDER BY k").fetchall()
        yield "description", [column[:6] for column in cursor.description]
        yield "tables", [row[1:4] for row in cursor.tables(table="o")]
        yield "columns", [row[3:11] for row in cursor.columns(table="o")]
        yield "keys", [row[3:6] for row in cursor.primaryKeys("o")]
    with closing(pyodbc.connect(f"{address};UseDeclareFetch=1;Fetch=2", autocommit=True)) as db:
        yield "cursor", db.execute("SELECT k FROM o WHERE k > ? ORDER BY k", 0).fetchall()
