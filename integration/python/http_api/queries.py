"""Statements and asynchronous queries. `apis` are clients of three schedulers."""

from dataclasses import replace

from http_api.api import Api, equal, wait_until

TYPED = "application/vnd.ancho.typed+json"
ARROW = "application/vnd.apache.arrow.stream"
ENDLESS = "SELECT sum(value % 7) FROM range(1000000000000)"
WAIT_MS = 30000


def statements(api: Api) -> None:
    api.call("runSql", "CREATE TABLE n (k BIGINT, j JSON) PARTITION BY (bucket(2, k))")
    equal(api.call("runSql", "INSERT INTO n (k) SELECT value FROM range(25)").json, {"rows_affected": 25})
    returning = {"sql": "INSERT INTO n VALUES (?, '[1]') RETURNING k, j", "parameters": [2**53 + 1]}
    typed = api.call("runSql", returning, accept=TYPED).json
    equal([column["type"] for column in typed["columns"]], ["BIGINT", "JSON"])
    equal(typed["rows"], [["9007199254740993", "[1]"]])
    equal(api.call("runSql", "DELETE FROM n WHERE k > 24 RETURNING k").json, [{"k": 2**53 + 1}])
    equal(api.call("runSql", "SELECT 1 AS a", accept="text/csv").body, b"a\r\n1\r\n")
    equal(api.call("runSql", "SELECT 1", accept=ARROW).body[:4], b"\xff" * 4)
    api.call("runSql", "SELECT 1", expect=406, accept="image/png")
    api.call("runSql", "SELEC 1", expect=400)
    api.call("submitQuery", "SELECT * FROM unknown", expect=404)


def for_spice(apis: list[Api], stranger: Api) -> None:
    request = {"sql": "SELECT 1 + :n AS n", "parameters": {"n": 2}}
    query = apis[0].call("submitQuery", request, expect=202, wait_ms=WAIT_MS).json["id"]
    equal(apis[1].call("getSpiceQueryStatus", id=query).json["status"], "SUCCEEDED")
    stranger.call("getChunk", id=query, offset=0, expect=404)
    equal(apis[1].call("getChunk", id=query, offset=0).json["data_array"], [{"n": 3}])
    equal(apis[1].call("cancelStatement", id=query).json["status"], "finished")
    either = "application/vnd.spiceai.sql.v1+json, application/json"
    equal(apis[0].call("runSql", "SELECT 1 AS a_$b, 2 AS c$$d", accept=either).json, [{"a_$b": 1, "c$$d": 2}])
    equal(stranger.call("listActiveStatements").json["queries"], [])
    equal([port["name"] for port in stranger.call("getSpiceStatus").json], ["http", "flight"])


def pages(apis: list[Api], stranger: Api) -> None:
    submitted = apis[0].call("submitQuery", "SELECT k FROM n ORDER BY k", expect=202)
    query = submitted.json["id"]
    equal(submitted.headers["location"], f"/v1/queries/{query}")
    status = apis[1].call("getQuery", id=query, wait_ms=WAIT_MS).json
    equal((status["state"], status["progress"], status["total_rows"]), ("finished", 1, 25))
    for operation in ["getQuery", "getQueryResults", "cancelQuery", "deleteQuery", "getProfile", "killStatement"]:
        stranger.call(operation, expect=404, id=query)
    equal(stranger.call("listQueries").json, {"queries": [], "complete": True})
    equal([listed["id"] for listed in apis[2].call("listQueries").json["queries"]], [query])

    rows, offset = [], 0
    for api in apis:
        page = api.call("getQueryResults", accept=TYPED, id=query, offset=offset, limit=10).json
        rows += page["rows"]
        offset = page["next_offset"]
    equal((rows, offset), ([[str(k)] for k in range(25)], None))
    equal(apis[1].call("getQueryResults", accept="text/csv", id=query, offset=24).body, b"k\r\n24\r\n")
    profile = apis[2].call("getProfile", id=query).json
    equal((profile["rows"], profile["plans"][-1]["stages"][0]["stage"]), (25, 0))
    apis[2].call("deleteQuery", id=query)
    apis[0].call("getQuery", expect=404, id=query)


def started(api: Api, sql: str, name: str) -> str:
    query: str = api.call("submitQuery", sql, expect=202, x_ancho_query_id=name).json["id"]
    wait_until(name, lambda: api.call("getProfile", expect=None, id=name).status == 200)
    return query


def cancelling(apis: list[Api]) -> None:
    query = started(apis[0], ENDLESS, "to/cancel")
    equal(apis[1].call("getQuery", id=query).json["state"], "running")
    apis[1].call("getQueryResults", expect=409, id=query)
    equal(apis[2].call("cancelQuery", id=query).json["state"], "cancelled")
    equal(apis[1].call("getQueryResults", expect=499, id=query).json["code"], "cancelled")
    wait_until("its end", lambda: apis[1].call("getProfile", id="to/cancel").json["state"] == "cancelled")

    query = started(apis[0], ENDLESS, "to-kill")
    equal(apis[1].call("killStatement", id="to-kill").json["killed"], True)
    equal(apis[2].call("getQuery", id=query, wait_ms=WAIT_MS).json["state"], "cancelled")

    query = started(apis[0], f"INSERT INTO n (k) {ENDLESS}", "write")
    equal(apis[1].call("deleteQuery", id=query).json["state"], "cancelled")
    equal(apis[2].call("runSql", "SELECT count(*) AS n FROM n").json, [{"n": 25}])


def writes(apis: list[Api]) -> None:
    for api in apis[:2]:
        insert = "INSERT INTO n (k) VALUES (-1)"
        status = api.call("submitQuery", insert, expect=202, wait_ms=WAIT_MS, x_ancho_request_id="once").json
        equal(apis[2].call("getQueryResults", id=status["id"]).json, {"rows_affected": 1})
    status = apis[0].call("submitQuery", "DELETE FROM n WHERE k < 0 RETURNING k", expect=202, wait_ms=WAIT_MS).json
    for api in apis:
        equal(api.call("getQueryResults", id=status["id"]).json, [{"k": -1}])


def sessions(apis: list[Api]) -> None:
    first = replace(apis[0], headers={**apis[0].headers, "cookie": "ancho_cookies=1"})
    cookie = first.call("submitQuery", "SET TIME ZONE 'Asia/Tokyo'", expect=202).headers["set-cookie"]
    session = replace(apis[1], headers={**apis[1].headers, "cookie": cookie.split(";")[0]})
    status = session.call("submitQuery", "SHOW timezone", expect=202, wait_ms=WAIT_MS).json
    equal(session.call("getQueryResults", id=status["id"]).json, [{"timezone": "Asia/Tokyo"}])
