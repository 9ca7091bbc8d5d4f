"""pgbench's initialization, and its default script in each protocol."""

import subprocess

import psycopg

from . import Observations, recipe

TOTALS = """SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
    (SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history)"""


def observe(url: str) -> Observations:
    subprocess.check_output(["bash", "-ec", recipe("pgbench")])
    for protocol in ("extended", "prepared"):
        subprocess.check_output(["pgbench", "--no-vacuum", "--transactions=5", f"--protocol={protocol}", url])
    with psycopg.connect(url, autocommit=True) as connection:
        yield "different totals", len(set(connection.execute(TOTALS).fetchall()[0]))
        for table in ("accounts", "tellers", "branches", "history"):
            yield table, connection.execute(f"SELECT count(*) FROM pgbench_{table}").fetchall()
        yield "an account", connection.execute("SELECT bid, filler FROM pgbench_accounts WHERE aid = 7").fetchall()
