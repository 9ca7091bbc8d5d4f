"""What users do in the console. Each scenario starts with the admin logged in, on the SQL page."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from playwright.sync_api import expect

from .browser import Tab
from .cluster import COLUMN, NATIONS, ORDERS, PASSWORD, REVENUE, TABLE, USER, VALUE, Cluster, literal, name

ENDLESS = "SELECT sum(value % 7) AS endless FROM range(1000000000000)"


@dataclass
class World:
    cluster: Cluster
    admin: Tab
    # Has prices.csv, the source of the dataset `prices`.
    folder: Path
    # Opens a tab without cookies at a URL.
    open: Callable[[str], Tab]
    url_without_auth: str


def values_are_exact(world: World) -> None:
    tab = world.admin
    tab.run("""SELECT 9007199254740993 AS big, CAST('12345678901234567890.123456789' AS DECIMAL(38, 9)) AS exact,
    [9007199254740993] AS list, CAST(NULL AS TEXT) AS missing, 'NULL' AS word, '' AS nothing, false AS flag""")
    values = ["9007199254740993", "12345678901234567890.123456789", '["9007199254740993"]', "NULL", "NULL", "", "false"]
    expect(tab.result.locator("td")).to_have_text(values)
    expect(tab.result.locator(".null")).to_have_count(1)
    expect(tab.result.locator("td").nth(3).locator(".null")).to_be_visible()
    expect(tab.result.locator("thead small").nth(1)).to_have_text("DECIMAL(38,9)")
    tab.screenshot("values")
    tab.run("SELECT n_name FROM nation WHERE n_nationkey < 0")
    expect(tab.result).to_have_text(re.compile("n_name.*No rows"))
    tab.run("SELECT repeat('x', 500) || 'end' AS long")
    tab.button("Show all").click()
    expect(tab.result.locator("td")).to_have_text("x" * 500 + "end")


def rows_are_bounded(world: World) -> None:
    tab = world.admin
    for rows, status in [(1000, "1,000 rows"), (1001, "First 1,000 rows"), (10**12, "First 1,000 rows")]:
        tab.run(f"SELECT value, '],' || chr(10) AS text FROM range({rows})")
        expect(tab.page.locator(".status")).to_have_text(re.compile(f"^{status}"))
        expect(tab.result.locator("tbody tr")).to_have_count(1000)


def an_error_after_the_first_rows_is_shown(world: World) -> None:
    tab = world.admin
    tab.allow("400 /v1/sql", ".*ERR_(INCOMPLETE_CHUNKED_ENCODING|EMPTY_RESPONSE|CONNECTION_.*)")
    tab.run("SELECT 1 / (400000 - value) FROM range(400001) WHERE value < 100 OR value % 100000 = 0")
    expect(tab.result.get_by_role("alert")).to_contain_text("division by zero")
    expect(tab.result.locator("td")).to_have_count(0)


def errors_updates_and_history(world: World) -> None:
    tab = world.admin
    tab.allow("404 /v1/sql")
    tab.run("SELECT * FROM absent")
    expect(tab.result.get_by_role("alert")).to_have_text(re.compile("absent.*42P01", re.DOTALL))
    tab.screenshot("error")
    tab.run("CREATE TABLE notes AS SELECT 1 AS id")
    expect(tab.region("Tables")).to_contain_text("notes")
    tab.run("INSERT INTO notes VALUES (2), (3)")
    expect(tab.result).to_have_text("Done. 2 rows affected.")
    tab.run("CREATE USER guest PASSWORD 'not for the history'")
    expect(tab.result).to_contain_text("Done")
    tab.page.reload()
    tab.region("History").get_by_role("button").first.click()
    expect(tab.editor).to_have_value("INSERT INTO notes VALUES (2), (3)")
    assert "not for the history" not in tab.page.evaluate("JSON.stringify([{...sessionStorage}, {...localStorage}])")
    tab.editor.fill("SELECT 1;\nSELECT 2")
    tab.editor.press("Shift+Home")
    tab.editor.press("Control+Enter")
    expect(tab.result.locator("td")).to_have_text(["2"])


def the_table_browser_quotes_names(world: World) -> None:
    tab = world.admin
    expect(tab.region("Tables").locator(".schema", has_text="reports").locator("summary").last).to_have_text(
        "revenueview"
    )
    table = tab.region("Tables").locator(".relation", has_text=TABLE)
    table.locator("summary").click()
    table.get_by_role("button", name="Preview rows").click()
    expect(tab.result.locator("td")).to_have_text([VALUE])
    expect(tab.result.locator("thead span")).to_have_text([COLUMN])
    tab.editor.fill("SELECT ")
    table.get_by_role("button", name=COLUMN).click()
    expect(tab.editor).to_have_value(f"SELECT {name(COLUMN)}")
    tab.screenshot("markup")
    tab.check()
    table.locator("summary").click()
    tab.page.get_by_role("link", name="Stages").click()
    expect(tab.region("Stages").locator("table")).to_be_visible()
    expect(tab.region("Stages").locator("svg")).to_contain_text(TABLE)


def a_query_has_a_picture_of_its_stages(world: World) -> None:
    tab = world.admin
    tab.region("Tables").locator(".relation summary", has_text="lineitem").click()
    tab.run(REVENUE)
    expected = [str(value) for row in world.cluster.sql(REVENUE) for value in row.values()]
    expect(tab.result.locator("td")).to_have_text(expected)
    tab.screenshot("sql")
    tab.page.get_by_role("link", name="Stages").click()
    stages = tab.region("Stages").last.locator(".stage")
    expect(stages.filter(has_text="Stage 0")).to_contain_text(f"{len(NATIONS)} rows")
    scan = stages.filter(has_text="lineitem").first
    expect(scan).to_be_visible()
    expect(tab.region("Stages").locator(".edge")).to_have_count(stages.count() - 1)
    tab.screenshot("readme")
    scan.press("Enter")
    expect(scan).to_have_attribute("aria-pressed", "true")
    expect(scan).to_be_focused()
    expect(tab.row("Stages", "lineitem").first).to_be_visible()


def a_statement_is_cancelled(world: World) -> None:
    tab = world.admin
    tab.allow("499 /v1/sql")
    tab.start(ENDLESS)
    expect(tab.page.get_by_role("progressbar")).to_be_visible()
    tab.button("Cancel").click()
    expect(tab.page.locator(".status")).to_contain_text("Cancelled")
    tab.go("Queries")
    expect(tab.row("Recent", "AS endless")).to_contain_text("cancelled")


def an_admin_kills_a_query_of_another_scheduler(world: World) -> None:
    tab, other = world.admin, world.open(world.cluster.urls[1])
    other.allow("499 /v1/sql")
    other.log_in(USER, PASSWORD)
    other.start(ENDLESS)
    tab.go("Queries")
    expect(tab.row("Running", "AS endless")).to_contain_text(USER)
    tab.screenshot("queries")
    tab.row("Running", "AS endless").get_by_role("button", name="Kill").click()
    expect(other.page.locator(".status")).to_contain_text("Cancelled")
    tab.row("Recent", USER).filter(has_text="AS endless").get_by_role("link").click()
    expect(tab.region("Summary")).to_have_text(re.compile(f"cancelled.*{re.escape(USER)}"))


def nodes_have_their_partitions(world: World) -> None:
    tab = world.admin
    tab.go("Nodes")
    expect(tab.region("Summary")).to_contain_text("3 of 3 reachable")
    expect(tab.row("Schedulers", "leader")).to_have_count(1)
    for executor in world.cluster.sql("SELECT executor_id, version FROM system.executors"):
        expect(tab.row("Executors", executor["executor_id"][:8])).to_contain_text(executor["version"])
    expect(tab.region("Moves")).to_be_visible()
    expect(tab.page.get_by_role("status").filter(has_text="One lost disk")).to_contain_text(TABLE)
    expect(tab.row("Partitions", "lineitem")).to_have_count(4)
    tab.screenshot("nodes")
    tab.page.get_by_label("Filter partitions").fill(TABLE)
    expect(tab.region("Partitions").locator("tbody td:nth-child(2)")).to_have_text([TABLE])


def moves_and_faults_are_shown(world: World) -> None:
    """A move of this size ends too soon to be seen, so one is added to the scheduler's answer."""
    tab = world.open(world.url_without_auth)
    status = tab.page.evaluate("fetch('v1/cluster').then((response) => response.json())")
    move = {"partition": 7, "table": TABLE, "from": "a", "to": "b", "phase": "copying", "since_ms": 0}
    status |= {"moves": [move | {"bytes": 4096, "copied_bytes": 1024}], "problem": VALUE}
    status["tables"] = []
    tab.page.route("**/v1/cluster", lambda route: route.fulfill(json=status))
    tab.go("Nodes")
    expect(tab.row("Moves", TABLE)).to_contain_text("1.0 KiB of 4.0 KiB")
    expect(tab.page.get_by_role("status")).to_have_text(VALUE)
    tab.allow(".*ERR_FAILED")
    tab.page.route("**/v1/datasets", lambda route: route.abort())
    tab.go("Datasets")
    expect(tab.page.get_by_role("alert")).to_contain_text("cannot be reached")


def a_dataset_is_refreshed(world: World) -> None:
    tab = world.admin
    tab.go("Datasets")
    expect(tab.row("Freshness", "prices.csv")).to_contain_text("ready")
    expect(tab.row("Freshness", "lineitem")).to_have_count(0)
    (world.folder / "prices.csv").write_text("id,price\n1,10\n2,20\n3,30\n")
    tab.row("Freshness", "prices.csv").get_by_role("button", name="Refresh now").click()
    expect(tab.page.get_by_role("status")).to_have_text("Dataset prices was refreshed.")
    assert world.cluster.sql("SELECT sum(price) AS total FROM prices") == [{"total": 60}]
    tab.screenshot("datasets")


def a_snapshot_is_taken(world: World) -> None:
    tab = world.admin
    tab.go("Snapshots")
    tab.page.get_by_role("combobox").select_option(label=f"public.{TABLE}")
    tab.button("Take snapshot").click()
    expect(tab.page.get_by_role("status")).to_have_text(re.compile("^Took a snapshot|has not changed"))
    snapshot = world.cluster.sql(f"SELECT snapshot_id FROM system.snapshots WHERE table_name = {literal(TABLE)}")[-1]
    expect(tab.row("Newest snapshots", snapshot["snapshot_id"])).to_contain_text(TABLE)
    tab.screenshot("snapshots")


def a_user_sees_only_what_is_granted(world: World) -> None:
    tab = world.open(world.cluster.urls[2])
    tab.allow("403 /v1/(sql|cluster)")
    tab.log_in(USER, PASSWORD)
    expect(tab.region("Tables")).to_contain_text(TABLE)
    expect(tab.region("Tables")).not_to_contain_text("lineitem")
    tab.run("SELECT count(*) FROM orders")
    expect(tab.result).to_contain_text("You do not have access")
    tab.run(f"SELECT * FROM {name(TABLE)}")
    tab.go("Queries")
    expect(tab.row("Recent", name(TABLE)).first).to_contain_text(USER)
    expect(tab.row("Recent", "lineitem")).to_have_count(0)
    tab.go("Datasets")
    expect(tab.region("Freshness")).to_contain_text("no datasets that you can see")
    tab.go("Snapshots")
    expect(tab.region("Newest snapshots")).not_to_contain_text("Loading")
    expect(tab.button("Take snapshot")).to_have_count(0)
    tab.go("Nodes")
    expect(tab.page.get_by_role("status")).to_contain_text("You do not have access")
    expect(tab.region("Partitions").locator("tbody td:nth-child(2)")).to_have_text([TABLE])
    tab.screenshot("restricted")


def logins_fail_end_and_are_ended(world: World) -> None:
    tab = world.open(world.cluster.urls[1])
    tab.allow("401 /v1/(login|sql)")
    world.cluster.sql("CREATE USER ana PASSWORD 'first' ROLE read")
    tab.submit_login("ana", "wrong")
    expect(tab.page.get_by_role("alert")).to_be_visible()
    tab.screenshot("login")
    tab.log_in("ana", "first")
    assert tab.page.evaluate("document.cookie") == ""
    expect(tab.region("Tables")).to_contain_text("orders")
    # This ends the token, as its expiry does.
    world.cluster.sql("ALTER USER ana PASSWORD 'second'")
    tab.start("SELECT count(*) FROM orders")
    expect(tab.page.get_by_role("status")).to_contain_text("Your session has ended")
    tab.log_in("ana", "second")
    tab.button("Run").click()
    expect(tab.result.locator("td")).to_have_text([str(ORDERS)])
    tab.button("Log out").click()
    expect(tab.page.get_by_role("status")).to_have_text("You have logged out.")
    tab.page.reload()
    expect(tab.button("Log in")).to_be_visible()
    assert "orders" not in tab.page.evaluate("JSON.stringify({...sessionStorage})")


def without_authentication_there_is_no_form(world: World) -> None:
    tab = world.open(world.url_without_auth)
    expect(tab.page.get_by_role("banner")).to_contain_text("Authentication is off")
    expect(tab.button("Log out")).to_have_count(0)
    tab.run("SELECT 6 * 7")
    expect(tab.result.locator("td")).to_have_text(["42"])


def the_browser_refuses_to_parse_markup(world: World) -> None:
    tab = world.open(world.url_without_auth)
    tab.allow(".*TrustedHTML.*")
    script = "() => { try { document.createElement('p').innerHTML = 'text' } catch (error) { return error.name } }"
    assert tab.page.evaluate(script) == "TypeError"


ALL: list[Callable[[World], None]] = [
    values_are_exact,
    rows_are_bounded,
    an_error_after_the_first_rows_is_shown,
    errors_updates_and_history,
    the_table_browser_quotes_names,
    a_query_has_a_picture_of_its_stages,
    a_statement_is_cancelled,
    an_admin_kills_a_query_of_another_scheduler,
    nodes_have_their_partitions,
    moves_and_faults_are_shown,
    a_dataset_is_refreshed,
    a_snapshot_is_taken,
    a_user_sees_only_what_is_granted,
    logins_fail_end_and_are_ended,
    without_authentication_there_is_no_form,
    the_browser_refuses_to_parse_markup,
]
