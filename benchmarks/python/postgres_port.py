"""Clients of a PostgreSQL port. They call libpq directly, which leaves the cores to the server.

{"op": "connect", "url": url, "clients": n, "prepare": [text]}
    Opens connections until there are n, and prepares the statements on each new one. Answer: {}.
{"op": "clients", "scripts": [[{"sql": text, "parameters": [text] or null}]]}
    Runs the scripts at the same time. With parameters, `sql` is one of the prepared statements. The answer is that of
    `duckdb_peer.py`, and "answers": each statement's rows as tab-separated text with a header, script after script.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import psycopg
from psycopg.pq import ExecStatus
from psycopg.pq.abc import PGresult

# At run time these two stand in front of this program.
if TYPE_CHECKING:
    from clients import run_clients  # noqa: TC004
    from serve import serve  # noqa: TC004

Message = dict[str, Any]


@dataclass
class Rows:
    num_rows: int


def checked(result: PGresult, sql: str) -> PGresult:
    if result.status not in (ExecStatus.COMMAND_OK, ExecStatus.TUPLES_OK):
        raise RuntimeError(f"{sql}: {result.error_message.decode().strip()}")
    return result


def as_text(result: PGresult) -> str:
    columns = range(result.nfields)
    lines = [[result.fname(column) for column in columns]]
    lines += ([result.get_value(row, column) for column in columns] for row in range(result.ntuples))
    return "\n".join("\t".join("NULL" if cell is None else bytes(cell).decode() for cell in line) for line in lines)


class Client:
    def __init__(self, url: str, statements: list[str]) -> None:
        self.connection = psycopg.connect(url, autocommit=True)
        self.names = {sql: f"shape{number}".encode() for number, sql in enumerate(statements)}
        self.results: list[PGresult] = []
        for sql, name in self.names.items():
            checked(self.connection.pgconn.prepare(name, sql.encode()), sql)

    def run(self, statement: Message) -> Rows:
        sql, parameters = statement["sql"], statement["parameters"]
        if parameters is None:
            result = self.connection.pgconn.exec_(sql.encode())
        else:
            result = self.connection.pgconn.exec_prepared(self.names[sql], [value.encode() for value in parameters])
        self.results.append(checked(result, sql))
        return Rows(result.ntuples)

    def close(self) -> None:
        """Ends a script. The connection and its prepared statements stay for the next one."""


class Port:
    def __init__(self) -> None:
        self.pool: list[Client] = []

    def connect(self, request: Message) -> Message:
        while len(self.pool) < request["clients"]:
            self.pool.append(Client(request["url"], request["prepare"]))
        return {}

    def clients(self, request: Message) -> Message:
        clients = self.pool[: len(request["scripts"])]
        for client in clients:
            client.results.clear()
        answer = run_clients(request["scripts"], clients, Client.run)
        return {**answer, "answers": [as_text(result) for client in clients for result in client.results]}


port = Port()
serve({"connect": port.connect, "clients": port.clients})  # type: ignore[no-untyped-call]
