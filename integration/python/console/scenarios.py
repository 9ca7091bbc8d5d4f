"""What users do in the console. Each scenario starts with the admin logged in, on the SQL page."""

import csv
import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from playwright.sync_api import Route, expect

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


# Each type's values in ascending order, which neither their text nor a float would give.
ASCENDING = {
    "BIGINT": ["-9223372036854775807", "-9", "10", "9007199254740992", "9007199254740993"],
    "DECIMAL(38, 20)": ["-10", "-0.5", "2.00000000000000000001", "2.00000000000000000002", "10"],
    "DOUBLE": ["-inf", "2e-7", "10", "inf", "NaN"],
    "TIMESTAMP(9)": [
        "1969-12-31 23:59:59.5",
        "2024-01-01 00:00:00",
        "2024-01-01 00:00:00.000000001",
        "2024-01-01 00:00:00.000000002",
        "2024-01-01 00:00:00.1",
    ],
    # The clocks go back between the second and the third.
    "TIMESTAMPTZ": ["-infinity", "2024-10-27 00:45:00Z", "2024-10-27 01:15:00Z", "2024-10-27 01:15:00.5Z", "infinity"],
    "INTERVAL": ["-2 days", "-0.5 seconds", "9 hours", "1 month", "31 days"],
    "TEXT": ["10", "9", "a", "\ufb01", "😀"],
}


def a_result_is_sorted_exactly(world: World) -> None:
    tab = world.admin
    # The rank of each row's values; the second row has NULLs.
    ranks = [4, None, 1, 3, 0, 2]
    rows = (
        ", ".join(
            f"CAST({'NULL' if rank is None else literal(values[rank])} AS {kind})" for kind, values in ASCENDING.items()
        )
        + f", {'NULL' if rank is None else [1, 8 + rank]}, {number}"
        for number, rank in enumerate(ranks)
    )
    columns = ", ".join(f"c{index}" for index in range(len(ASCENDING) + 1))
    query = f"SELECT {columns} FROM (VALUES ({'), ('.join(rows)})) AS t ({columns}, n) ORDER BY n"
    tab.run(f"SET timezone = 'Europe/Berlin'; {query}; RESET timezone")
    tab.region("Statements").get_by_role("button").nth(1).click()
    numbers = tab.result.locator("tbody th")
    for index in range(len(ASCENDING) + 1):
        heading = tab.result.locator("thead th").nth(index + 1)
        heading.get_by_role("button").press("Enter")
        expect(heading).to_have_attribute("aria-sort", "ascending")
        expect(numbers, f"column {index}").to_have_text(list("536412"))
        tab.page.keyboard.press("Space")
        expect(numbers, f"column {index}").to_have_text(list("146352"))
    tab.page.keyboard.press("Enter")
    expect(numbers).to_have_text(list("123456"))
    expect(tab.result.locator("[aria-sort]")).to_have_count(0)
    expect(tab.result).not_to_contain_text("Only the first")


def a_result_is_filtered_and_profiled(world: World) -> None:
    tab = world.admin
    tab.run(f"""SELECT * FROM (VALUES (9007199254740993, -0.05, {literal(VALUE)}), (9007199254740992, NULL, 'b 93'),
    (9007199254740993, -0.10, {literal(VALUE)}), (NULL, 0.01, NULL)) AS t (id, price, {name(COLUMN)})""")
    numbers, search = tab.result.locator("tbody th"), tab.page.get_by_label("Filter rows")
    search.fill("93")
    expect(numbers).to_have_text(["1", "2", "3"])
    tab.page.get_by_label("Column to filter").select_option(label=COLUMN)
    expect(numbers).to_have_text(["2"])
    search.fill(VALUE.upper())
    expect(numbers).to_have_text(["1", "3"])
    expect(tab.result.get_by_role("status")).to_have_text("2 of 4 rows.")
    search.fill(".*")
    expect(tab.result.get_by_text("No row matches")).to_be_visible()
    search.fill("")
    tab.button("Profile columns").press("Enter")
    ids, prices, texts = (tab.result.locator(".profiles tbody tr").nth(index).locator("td") for index in range(3))
    low, high = "9007199254740992", "9007199254740993"
    expect(ids).to_have_text(["id", "BIGINT", "1", "2", low, high, f"{low}.6667", f"{high}2 rows"])
    expect(prices).to_have_text(["price", re.compile("DECIMAL"), "1", "3", "-0.10", "0.01", "-0.046667", "–"])
    expect(texts).to_have_text([COLUMN, "VARCHAR", "1", "2", "b 93", VALUE, "–", f"{VALUE}2 rows"])
    tab.screenshot("profile")
    tab.check()
    search.fill("null")
    expect(ids).to_have_text(["id", "BIGINT", "1", "0", "–", "–", "–", "–"])


def exploring_a_part_of_a_result_says_so(world: World) -> None:
    tab = world.admin
    tab.run("SELECT value FROM range(1001) ORDER BY value")
    scope, first = tab.result.locator(".tools").get_by_role("status"), tab.result.locator(".grid td").first
    tab.result.locator("thead button").dblclick()
    expect(first).to_have_text("999")
    expect(scope).to_have_text("Only the first 1,000 rows of the result are sorted.")
    tab.screenshot("sorted")
    assert tab.download().decode("utf-8-sig").split() == ["value", *map(str, range(1001))]
    expect(first).to_have_text("999")
    tab.page.get_by_label("Filter rows").fill("100")
    tab.button("Profile columns").click()
    expect(scope).to_have_text("1 of 1,000 rows. Only the first 1,000 rows of the result are filtered and profiled.")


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
    expect(tab.page.get_by_text("Not kept on reload")).to_be_visible()
    assert "not for the history" not in tab.page.evaluate("JSON.stringify({...sessionStorage})")
    tab.page.reload()
    tab.region("History").get_by_role("button").first.click()
    tab.expect_draft("INSERT INTO notes VALUES (2), (3)")
    assert "not for the history" not in tab.page.evaluate("JSON.stringify([{...sessionStorage}, {...localStorage}])")
    tab.write("SELECT 1;\nSELECT 2")
    tab.editor.press("Shift+Home")
    tab.editor.press("Control+Enter")
    expect(tab.result.locator("td")).to_have_text(["2"])


def queries_are_saved_for_each_user(world: World) -> None:
    tab = world.open(world.cluster.urls[0])
    tab.log_in(USER, PASSWORD)
    saved, field = tab.region("Saved queries"), tab.page.get_by_label("Name of the query")
    names, sql = saved.locator(".item"), f"SELECT {literal(VALUE)}\nAS v"

    def save(title: str, text: str) -> None:
        tab.write(text)
        field.fill(title)
        field.press("Enter")

    save(VALUE, sql)
    save("daily", "SELECT 1")
    save("a login", "CREATE USER guest PASSWORD 'not to be saved'")
    expect(saved.get_by_role("status")).to_contain_text("may hold a secret")
    assert "not to be saved" not in tab.page.evaluate("JSON.stringify({...localStorage})")
    save("daily", "SELECT 2")
    expect(tab.button("Replace")).to_be_visible()
    expect(names).to_have_text(["daily", VALUE])
    tab.screenshot("saved")
    tab.check()
    names.first.press("Enter")
    tab.expect_draft("SELECT 2")

    second = tab.context.new_page()
    second.goto(tab.url)
    names_in_second = second.locator(".saved .item")
    expect(names_in_second).to_have_count(2)
    tab.button("Delete daily").press("Enter")
    expect(names_in_second).to_have_text([VALUE])
    expect(tab.button("Undo")).to_be_focused()
    tab.page.keyboard.press("Enter")
    expect(names_in_second).to_have_text(["daily", VALUE])
    second.close()

    for user, password, expected in [("admin", world.cluster.admin_password, []), (USER, PASSWORD, ["daily", VALUE])]:
        # A logout would fail a request that is on its way.
        expect(tab.region("Tables")).to_contain_text(TABLE)
        tab.button("Log out").click()
        tab.log_in(user, password)
        expect(names).to_have_text(expected)
    tab.page.reload()
    names.last.click()
    tab.expect_draft(sql)
    tab.page.evaluate("() => { Storage.prototype.setItem = () => { throw new DOMException('full') } }")
    save("more", "SELECT 3")
    expect(saved.get_by_role("status")).to_contain_text("storage is full")
    expect(names).to_have_count(2)


def an_error_is_underlined(world: World) -> None:
    tab = world.admin
    tab.allow("40[04] /v1/sql")
    for sql, underlined in [
        ("SELECT 1;\nSELECT '😀😀', n.nope FROM nation AS n", "n.nope"),
        ("SELECT 1\nFROM nation WHERE )", ")"),
        ("SELECT nope, nope FROM nation", "nope"),
    ]:
        tab.run(sql)
        expect(tab.result.get_by_role("alert")).to_be_visible()
        found = "".join(tab.page.locator(".culprit").all_text_contents())
        assert found == underlined, (sql, found)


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
    tab.write("SELECT ")
    table.get_by_role("button", name=COLUMN).click()
    tab.expect_draft(f"SELECT {name(COLUMN)}")
    tab.screenshot("markup")
    tab.check()
    table.locator("summary").click()
    tab.page.get_by_role("link", name="Stages").click()
    expect(tab.region("Stages").locator("table").first).to_be_visible()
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
    expect(stages.filter(has_text="nation")).to_have_count(1)
    expect(tab.region("Stages").locator(".edge")).to_have_count(stages.count() - 1)
    tab.screenshot("readme")
    scan.press("Enter")
    expect(scan).to_have_attribute("aria-pressed", "true")
    expect(scan).to_be_focused()
    expect(tab.row("Stages", "lineitem").first).to_be_visible()
    expect(tab.row("Stages", "Inner join").filter(has_text="l_orderkey")).to_contain_text("o_orderkey")


def a_script_runs_in_turn_and_its_draft_is_kept(world: World) -> None:
    tab = world.admin
    tab.allow("404 /v1/sql")
    script = f"""CREATE TABLE steps (id INT); -- a comment; it's one
BEGIN; INSERT INTO steps VALUES (1); INSERT INTO steps VALUES (2); COMMIT;;
SELECT {literal(VALUE)} AS {name(COLUMN)}, $x$;$$;$x$ AS b, E'\\';' AS c /* ; /* ; */ ; */, sum(id) FROM steps;
SELECT * FROM absent;
DROP TABLE steps; -- the end"""
    tab.write(script)
    tab.page.reload()
    tab.expect_draft(script)
    tab.button("Run").click()
    expect(tab.result).to_contain_text("with 1 statement left")
    steps = tab.region("Statements").get_by_role("button")
    expect(steps).to_contain_text(["Done", "Done", "1 row", "Failed"])
    expect(steps.nth(1)).to_contain_text("Line 2BEGIN")
    tab.screenshot("script")
    steps.filter(has_text="Line 3").click()
    expect(tab.result.locator("td")).to_have_text([VALUE, ";$$;", "';", "3"])
    tab.allow("499 /v1/sql")
    tab.start("SELECT sum(value % 3) FROM range(1000000000000); DROP TABLE steps")
    tab.button("Cancel").click()
    expect(tab.result).to_contain_text("with 1 statement left")
    assert world.cluster.sql("SELECT count(*) AS n FROM steps") == [{"n": 2}]
    tab.run("SET search_path = reports; SELECT count(*) FROM revenue; RESET search_path")
    expect(steps).to_contain_text(["Done", "1 row", "Done"])


def all_rows_are_downloaded_and_formulas_stay_text(world: World) -> None:
    tab = world.admin
    tab.run(f"""SELECT -1 - value AS n, '=1+1' AS "@f", {literal(VALUE)} AS v FROM range(1500) ORDER BY value""")
    rows = list(csv.reader(tab.download().decode("utf-8-sig").splitlines()))
    # Some spreadsheets begin a cell after a semicolon.
    escaped = VALUE.replace(";-", ";'-")
    assert rows == [["n", "'@f", "v"], *([str(-1 - n), "'=1+1", escaped] for n in range(1500))], rows[:3]
    tab.page.get_by_label("Format", exact=True).select_option("CSV, exact text")
    assert tab.download().startswith(b"n,@f,v\r\n-1,=1+1,")
    tab.page.get_by_label("Format", exact=True).select_option("JSON")
    assert json.loads(tab.download())[-1] == {"n": -1500, "@f": "=1+1", "v": VALUE}
    # A download would repeat the write.
    tab.run("CREATE TABLE once (id INT); INSERT INTO once VALUES (7) RETURNING id")
    expect(tab.result.locator("td")).to_have_text(["7"])
    expect(tab.button("Download")).to_have_count(0)


def the_editor_colours_and_completes(world: World) -> None:
    tab = world.admin
    suggestions = tab.page.locator(".CodeMirror-hint span")
    tab.write("SELECT 'from'\nFROM ")
    expect(tab.page.locator(".cm-keyword")).to_have_text(["SELECT", "FROM"])
    expect(tab.page.locator(".CodeMirror-code .CodeMirror-linenumber")).to_have_text(["1", "2"])
    tab.page.keyboard.type("line")
    expect(suggestions).to_have_text(["lineitem"])
    tab.page.keyboard.press("Tab")
    tab.page.keyboard.type(" AS l, orders ord")
    expect(suggestions.first).to_have_text("orders")
    tab.page.keyboard.type("\nWHERE l.")
    expect(suggestions).to_have_text(["l_orderkey", "l_extendedprice", "l_discount"])
    tab.screenshot("completion")
    tab.page.keyboard.press("ArrowDown")
    tab.page.keyboard.press("Enter")
    tab.expect_draft("SELECT 'from'\nFROM lineitem AS l, orders ord\nWHERE l.l_extendedprice")
    tab.write(f"SELECT * FROM {name(TABLE)} ORDER BY c")
    tab.editor.press("Control+Space")
    expect(suggestions.first).to_have_text(name(COLUMN))
    tab.check()
    tab.page.keyboard.press("Tab")
    tab.editor.press("Control+Enter")
    expect(tab.result.locator("td")).to_have_text([VALUE])


def a_plan_is_shown_whole(world: World) -> None:
    world.admin.run(f"EXPLAIN {REVENUE}")
    expect(world.admin.result).to_contain_text("TableScan: lineitem")
    expect(world.admin.button("Show all")).to_have_count(0)


def an_empty_table_with_one_copy_is_not_called_safe(world: World) -> None:
    tab = world.admin
    world.cluster.sql("CREATE TABLE unfilled (id INT)")
    tab.go("Tables")
    tab.page.get_by_role("link", name="unfilled").click()
    expect(tab.region("Protection")).to_contain_text("1 of 1")
    expect(tab.region("Protection")).not_to_contain_text("would lose no rows")


def queries_are_searched_and_sorted(world: World) -> None:
    tab = world.admin
    for rows in (2, 3, 1):
        world.cluster.sql(f"SELECT 1 FROM range({rows}) -- Sought {VALUE}")
    tab.go("Queries")
    tab.page.get_by_label("Search queries").fill(f"sought {VALUE}")
    counts = tab.region("Recent").locator("td:last-child")
    expect(counts).to_have_text(["1", "3", "2"])
    tab.page.get_by_label("Order").select_option("Most rows first")
    expect(counts).to_have_text(["3", "2", "1"])


def a_query_shows_what_it_cost(world: World) -> None:
    tab = world.admin
    tab.run("SELECT count(DISTINCT md5(CAST(l_orderkey AS TEXT))) AS costly FROM lineitem")
    tab.go("Queries")
    row = tab.row("Recent", "AS costly")
    some_time, any_time, some_bytes = (re.compile(p) for p in (r"^(?!0 ms)\d.*s$", r"^\d.*s$", r"^[\d.]+ [KM]iB$"))
    for heading, value in [("CPU", some_time), ("Waited", any_time), ("Memory", some_bytes)]:
        expect(tab.cell(row, heading)).to_have_text(value)
    expect(tab.cell(row, "Spilled")).to_have_text("0 B")
    tab.screenshot("costs")
    row.get_by_role("link").click()
    for term, value in [("CPU", some_time), ("Waited for others", any_time), ("Peak memory", some_bytes)]:
        expect(tab.region("Summary").locator(f"dt:text-is('{term}') + dd")).to_have_text(value)
    expect(tab.region("Summary").locator("dt:text-is('Spilled') + dd")).to_have_text("0 B")


def statements_add_up_by_shape(world: World) -> None:
    tab, other = world.admin, world.open(world.cluster.urls[1])
    other.allow("400 /v1/sql")
    other.log_in(USER, PASSWORD)
    alias = name(f"shaped{COLUMN}")
    for divisor in (7, 0, 9):
        other.run(f"SELECT 6000 / (value + {divisor}) AS {alias} FROM range(1)")
    world.cluster.sql("SELECT count(*) AS shaped FROM nation")
    tab.go("Shapes")
    tab.page.get_by_label("Search shapes").fill("SHAPED")
    tab.page.get_by_label("Order").select_option("Most calls first")
    expect(tab.region("Totals").locator("td:nth-child(2)")).to_have_text([USER, "admin"])
    row = tab.row("Totals", USER)
    for heading, value in [("Calls", "3"), ("Failures", "1"), ("Class", "default"), ("Spilled", "0 B")]:
        expect(tab.cell(row, heading)).to_have_text(value)
    for heading in ("Time", "Mean", "Planning", "CPU", "Waited", "Peak memory"):
        expect(tab.cell(row, heading)).to_have_text(re.compile(r"^\d.*[sB]$"))
    expect(tab.cell(row, "Shape")).to_contain_text(alias)
    expect(tab.cell(row, "Shape")).not_to_contain_text("6000")
    tab.screenshot("shapes")
    other.go("Shapes")
    other.page.get_by_label("Search shapes").fill("shaped")
    expect(other.region("Totals").locator("td:nth-child(2)")).to_have_text([USER])


def sessions_are_listed(world: World) -> None:
    tab, user = world.admin, f"seated{VALUE}"
    world.cluster.sql(f"CREATE USER {name(user)} PASSWORD {literal(PASSWORD)} ROLE read")
    for login in [("admin", world.cluster.admin_password), (user, PASSWORD)]:
        other = world.open(world.cluster.urls[1])
        other.log_in(*login)
        # The page's own queries must not be the session's last.
        expect(other.region("Tables")).to_contain_text("lineitem")
        # Over HTTP, a session outlasts its request only after a change.
        other.run("SET search_path = reports; SELECT 1 AS last_of_session")
        expect(other.result.locator("td")).to_have_text(["1"])
    tab.go("Sessions")
    row = tab.row("Open sessions", user)
    expect(tab.cell(row, "State")).to_have_text("idle")
    expect(tab.cell(row, "Transaction since")).to_have_text("–")
    expect(tab.row("Open sessions", "admin").first).to_be_visible()
    tab.screenshot("sessions")
    tab.check()
    row.get_by_role("link").click()
    expect(tab.region("Summary")).to_contain_text("AS last_of_session")
    other.go("Sessions")
    expect(other.region("Open sessions")).to_be_visible()
    expect(other.row("Open sessions", "admin")).to_have_count(0)


def an_open_transaction_is_shown(world: World) -> None:
    """HTTP leaves no transaction open, so the scheduler's answer is replaced."""
    tab = world.open(world.url_without_auth)
    session = {"state": "idle in transaction", "application": VALUE, "transaction_started_at": "2024-06-15T12:00:07Z"}

    def answer(route: Route) -> None:
        if "system.sessions" in (route.request.post_data or ""):
            route.fulfill(json={"columns": [{"name": column} for column in session], "rows": [list(session.values())]})
        else:
            route.fallback()

    tab.page.route("**/v1/sql", answer)
    tab.go("Sessions")
    row = tab.row("Open sessions", VALUE)
    expect(row.locator(".badge.warn")).to_have_text("idle in transaction")
    expect(tab.cell(row, "Transaction since")).to_have_text(re.compile(r"^2024-06-1[56] \d\d:\d\d:07$"))


def a_query_and_a_table_show_their_skew(world: World) -> None:
    tab = world.admin
    tab.run("""CREATE TABLE visits PARTITION BY (bucket(4, site)) AS
    SELECT CASE WHEN value < 100 THEN value ELSE 0 END AS site, md5(CAST(value AS TEXT)) AS visitor FROM range(100000);
    SELECT max(n) FROM (SELECT count(*) AS n FROM visits GROUP BY visitor)""")
    tab.page.get_by_role("link", name="Stages").click()
    resources = tab.region("Resources")
    some_bytes = re.compile(r"\d [KM]iB")
    expect(resources.locator("dd")).to_have_text([re.compile("s$"), some_bytes, some_bytes, some_bytes, "0 B"])
    expect(resources.get_by_role("status").first).to_contain_text("is skewed: one of its 2 tasks")
    resources.scroll_into_view_if_needed()
    tab.screenshot("resources")
    tab.go("Tables")
    expect(tab.row("Stored tables", "visits")).to_contain_text("100,000")
    tab.screenshot("tables")
    tab.page.get_by_role("link", name="visits").click()
    expect(tab.region("Largest partitions")).to_contain_text("Skew: one of 4 partitions")
    expect(tab.region("Executors").locator("td:nth-child(2)")).to_have_text(["2", "2"])
    expect(tab.region("Protection")).to_contain_text("One lost disk would lose rows")
    tab.screenshot("table")
    tab.go("Tables")
    tab.page.get_by_label("Search tables").fill(TABLE)
    tab.region("Stored tables").get_by_role("link", name=TABLE).click()
    expect(tab.region("Definition")).to_contain_text(name(COLUMN))
    expect(tab.row("Grants", USER)).to_contain_text("SELECT")
    expect(tab.region("Largest partitions")).not_to_contain_text("Skew")


def charts_have_a_line_for_each_node(world: World) -> None:
    tab = world.admin
    tab.go("Usage")
    memory = re.compile(r"^Resident memory(; \w+ \S+: [\d.]+ [MG]iB){5}$")
    expect(tab.page.get_by_role("img", name=memory)).to_be_visible()
    lines = "(canvas) => Chart.getChart(canvas).data.datasets.map((line) => line.data.some((point) => point.y > 0))"
    assert tab.region("CPU cores in use").locator("canvas").evaluate(lines) == [True] * 5
    busy = tab.region("Statements per second").locator("canvas").evaluate(lines)
    assert len(busy) == 3, busy
    assert any(busy)
    tab.screenshot("usage")


def a_build_without_the_libraries_has_a_plain_editor(world: World) -> None:
    tab = world.open(world.url_without_auth)
    tab.page.route("**/{codemirror,chart}.js", lambda route: route.fulfill(content_type="text/javascript", body=""))
    tab.page.reload()
    tab.run("SELECT 1; SELECT 2")
    expect(tab.result.locator("td")).to_have_text(["2"])
    tab.page.reload()
    expect(tab.editor).to_have_value("SELECT 1; SELECT 2")
    tab.go("Usage")
    expect(tab.page.get_by_role("status")).to_contain_text("built without Chart.js")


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
    executors = world.cluster.sql("SELECT executor_id, name, version FROM system.executors ORDER BY name")
    assert [executor["name"] for executor in executors] == ["executor-1", "executor-2"]
    for executor in executors:
        expect(tab.row("Executors", executor["executor_id"][:8])).to_contain_text(executor["name"])
        expect(tab.row("Executors", executor["executor_id"][:8])).to_contain_text(executor["version"])
    expect(tab.region("Executors").locator("td:nth-child(8)")).to_have_text([re.compile(r"\d [MG]iB")] * 2)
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
    tab.allow("403 /v1/(sql|cluster|cluster/usage)")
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
    tab.go("Tables")
    expect(tab.region("Stored tables").get_by_role("link")).to_have_text([TABLE])
    tab.region("Stored tables").get_by_role("link").click()
    expect(tab.region("Protection")).to_contain_text("needs the role read")
    tab.go("Usage")
    expect(tab.page.get_by_role("status")).to_contain_text("You do not have access")


def hidden_statistics_are_called_hidden(world: World) -> None:
    world.cluster.sql("CREATE TABLE wages AS SELECT 1 AS id")
    world.cluster.sql("ALTER TABLE wages ENABLE ROW LEVEL SECURITY")
    world.cluster.sql(f"CREATE USER rita PASSWORD {literal(PASSWORD)} ROLE read")
    tab = world.open(world.cluster.urls[1])
    tab.log_in("rita", PASSWORD)
    tab.go("Tables")
    row = tab.row("Stored tables", "wages")
    expect(tab.cell(row, "Rows")).to_have_text("hidden")
    expect(tab.row("Stored tables", "lineitem")).not_to_contain_text("hidden")
    row.get_by_role("link").click()
    expect(tab.region("Summary")).to_contain_text(re.compile(r"Rows\s*hidden"))
    expect(tab.page.get_by_role("status")).to_contain_text("are hidden")
    expect(tab.region("Executors")).to_have_count(0)
    world.cluster.sql("DROP TABLE wages PURGE")


def logins_fail_end_and_are_ended(world: World) -> None:
    tab = world.open(world.cluster.urls[1])
    # The request for the profile of the last query may cross the logout.
    tab.allow("401 /v1/(login|sql|queries/[^/]+/profile)")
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
    expect(tab.page.get_by_role("status").filter(has_text="Your session has ended")).to_be_visible()
    tab.log_in("ana", "second")
    tab.button("Run").click()
    expect(tab.result.locator("td")).to_have_text([str(ORDERS)])
    tab.button("Log out").click()
    expect(tab.page.get_by_role("status").filter(has_text="You have logged out.")).to_be_visible()
    tab.page.reload()
    expect(tab.button("Log in")).to_be_visible()
    assert "orders" not in tab.page.evaluate("JSON.stringify({...sessionStorage})")


def every_tab_follows_a_logout_and_a_login(world: World) -> None:
    world.cluster.sql(f"CREATE USER ida PASSWORD {literal(PASSWORD)} ROLE read")
    first = world.open(world.cluster.urls[1])
    first.log_in("admin", world.cluster.admin_password)
    second = Tab(first.context, first.url, None)
    for tab in (first, second):
        tab.allow("401 /v1/(sql|queries/[^/]+/profile)")
    second.run("SELECT 'private' AS word")
    expect(second.result.locator("td")).to_have_text(["private"])
    first.button("Log out").click()
    expect(second.button("Log in")).to_be_visible()
    assert "private" not in second.page.evaluate("JSON.stringify({...sessionStorage})")
    first.log_in("ida", PASSWORD)
    expect(second.page.locator(".user")).to_have_text("ida")
    expect(second.page.locator("body")).not_to_contain_text("private")
    second.check()


def a_logout_that_fails_clears_the_screen(world: World) -> None:
    tab = world.open(world.cluster.urls[1])
    tab.allow(".*ERR_FAILED", "401 /v1/(sql|queries/[^/]+/profile)")
    tab.log_in("admin", world.cluster.admin_password)
    tab.run("SELECT 'private' AS word")
    expect(tab.result.locator("td")).to_have_text(["private"])
    tab.page.route("**/v1/logout", lambda route: route.abort(), times=1)
    tab.button("Log out").click()
    expect(tab.page.get_by_role("status")).to_contain_text("your session may still be valid")
    expect(tab.page.locator("body")).not_to_contain_text("private")
    assert "private" not in tab.page.evaluate("JSON.stringify({...sessionStorage})")
    tab.button("Try again").click()
    expect(tab.page.get_by_role("status")).to_have_text("You have logged out.")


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
    a_result_is_sorted_exactly,
    a_result_is_filtered_and_profiled,
    exploring_a_part_of_a_result_says_so,
    an_error_after_the_first_rows_is_shown,
    errors_updates_and_history,
    queries_are_saved_for_each_user,
    an_error_is_underlined,
    the_table_browser_quotes_names,
    a_query_has_a_picture_of_its_stages,
    a_script_runs_in_turn_and_its_draft_is_kept,
    all_rows_are_downloaded_and_formulas_stay_text,
    the_editor_colours_and_completes,
    a_plan_is_shown_whole,
    an_empty_table_with_one_copy_is_not_called_safe,
    queries_are_searched_and_sorted,
    a_query_shows_what_it_cost,
    statements_add_up_by_shape,
    sessions_are_listed,
    an_open_transaction_is_shown,
    a_query_and_a_table_show_their_skew,
    a_statement_is_cancelled,
    an_admin_kills_a_query_of_another_scheduler,
    nodes_have_their_partitions,
    moves_and_faults_are_shown,
    a_dataset_is_refreshed,
    a_snapshot_is_taken,
    a_user_sees_only_what_is_granted,
    hidden_statistics_are_called_hidden,
    logins_fail_end_and_are_ended,
    every_tab_follows_a_logout_and_a_login,
    a_logout_that_fails_clears_the_screen,
    without_authentication_there_is_no_form,
    the_browser_refuses_to_parse_markup,
    a_build_without_the_libraries_has_a_plain_editor,
    charts_have_a_line_for_each_node,
]
