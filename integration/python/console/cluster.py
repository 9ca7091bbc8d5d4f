"""The cluster as an admin's script sees it, and the data of the test."""

import json
import ssl
import urllib.error
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# It would run a script, end a quoted name or text, and start a comment.
MARKUP = """<img src=x onerror=alert(1)>"';--"""
TABLE, COLUMN, USER, VALUE = (f"{prefix}{MARKUP}" for prefix in "tcuv")
PASSWORD = "a reader's password"

REVENUE = """WITH sales AS (
    SELECT o_custkey, sum(l_extendedprice * (1 - l_discount)) AS revenue
    FROM lineitem JOIN orders ON l_orderkey = o_orderkey GROUP BY o_custkey
), placed AS (SELECT o_custkey, count(*) AS orders FROM orders GROUP BY o_custkey)
SELECT n_name AS nation, sum(orders) AS orders, sum(revenue) AS revenue
FROM sales JOIN placed USING (o_custkey) JOIN customer ON o_custkey = c_custkey JOIN nation ON c_nationkey = n_nationkey
GROUP BY n_name ORDER BY revenue DESC"""

NATIONS = ["BRAZIL", "CANADA", "EGYPT", "FRANCE", "INDIA", "JAPAN", "KENYA", "PERU"]
ORDERS = 15_000


def name(text: str) -> str:
    return '"' + text.replace('"', '""') + '"'


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


@dataclass
class Cluster:
    urls: list[str]
    ca: Path | None
    admin_password: str
    token: str = ""

    def post(self, path: str, body: dict[str, str]) -> Any:
        headers = {"content-type": "application/json"}
        if self.token:
            headers["authorization"] = f"Bearer {self.token}"
        request = urllib.request.Request(self.urls[0] + path, json.dumps(body).encode(), headers)
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca))
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({}), https).open(
                request, timeout=120
            ) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{body.get('sql', path)}: {error.read().decode()}") from None

    def sql(self, sql: str) -> Any:
        self.token = self.token or self.post("/v1/login", {"user": "admin", "password": self.admin_password})["token"]
        return self.post("/v1/sql", {"sql": sql})

    def fill(self, folder: Path) -> None:
        """Creates tables like TPC-H's, one with markup, and a user who may read only that one."""
        nations = ", ".join(f"({key}, '{nation}')" for key, nation in enumerate(NATIONS))
        location = literal(f"{folder.as_uri()}/snapshots/")
        for sql in [
            f"CREATE TABLE nation AS SELECT * FROM (VALUES {nations}) AS n (n_nationkey, n_name)",
            """CREATE TABLE customer PARTITION BY (bucket(4, c_custkey)) AS
            SELECT value AS c_custkey, value * 7 % 19 % 8 AS c_nationkey FROM range(1500)""",
            f"""CREATE TABLE orders PARTITION BY (bucket(4, o_orderkey)) AS
            SELECT value AS o_orderkey, value * 7 % 1500 AS o_custkey FROM range({ORDERS})""",
            f"""CREATE TABLE lineitem PARTITION BY (bucket(4, l_orderkey)) AS
            SELECT value / 4 AS l_orderkey, CAST(900 + value * 37 % 9973 AS DECIMAL(15, 2)) AS l_extendedprice,
                CAST(value % 11 * 0.01 AS DECIMAL(15, 2)) AS l_discount FROM range({4 * ORDERS})""",
            f"""CREATE TABLE {name(TABLE)} ({name(COLUMN)} TEXT) WITH (snapshots_location = {location})
            PARTITION BY (bucket(1, {name(COLUMN)}))""",
            f"INSERT INTO {name(TABLE)} VALUES ({literal(VALUE)})",
            "CREATE SCHEMA reports",
            f"CREATE VIEW reports.revenue AS {REVENUE}",
            f"CREATE USER {name(USER)} PASSWORD {literal(PASSWORD)}",
            f"GRANT SELECT ON {name(TABLE)} TO {name(USER)}",
        ]:
            self.sql(sql)
