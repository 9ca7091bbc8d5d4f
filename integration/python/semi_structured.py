"""Loads JSON, variants and geometries beside DuckDB: python -m semi_structured default|full BINARY URL DIR [PORT]"""

import functools
import http.server
import json
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import duckdb

ID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
Row = tuple[object, ...]


def same(found: object, expected: object) -> None:
    assert found == expected, f"found {found!r}, expected {expected!r}"


def has(text: str, *parts: str) -> None:
    assert all(part in text for part in parts), f"{text!r} lacks one of {parts}"


@dataclass
class Ancho:
    binary: str
    url: str
    directory: Path
    web: str

    def run(self, command: str, *arguments: str, succeeds: bool = True) -> subprocess.CompletedProcess[str]:
        line = [self.binary, command, "--url", self.url, *arguments]
        done = subprocess.run(line, cwd=self.directory, capture_output=True, text=True, check=False)
        assert (done.returncode == 0) == succeeds, f"{command} {arguments}: {done.stdout}{done.stderr}"
        return done

    def write(self, name: str, *lines: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text("\n".join(lines))
        return path

    def load(self, arguments: str, succeeds: bool = True) -> str:
        """What an import says."""
        done = self.run("import", *arguments.split(), succeeds=succeeds)
        return done.stdout + done.stderr

    def apply(self, name: str, source: object, succeeds: bool = True, **keys: object) -> str:
        url = f"file://{source}" if isinstance(source, Path) else source
        dataset = {"name": name, "from": url, "acceleration": {"enabled": True}} | keys
        done = self.run(
            "apply", "-f", str(self.write("spec.yaml", json.dumps({"datasets": [dataset]}))), succeeds=succeeds
        )
        return done.stdout + done.stderr

    def sql(self, statements: str, succeeds: bool = True) -> str:
        """The notices, or the error."""
        return self.run("sql", "-c", statements, succeeds=succeeds).stderr

    def rows(self, query: str) -> list[Row]:
        lines = self.run("sql", "--format", "json", "-c", query).stdout.splitlines()
        return [tuple(json.loads(line).values()) for line in lines]

    def types(self, table: str) -> str:
        query = (
            f"SELECT data_type FROM information_schema.columns WHERE table_name = '{table}' ORDER BY ordinal_position"
        )
        return " ".join("TEXT" if "Utf8" in str(own) else str(own) for (own,) in self.rows(query))


def duck(query: str) -> list[Row]:
    return duckdb.execute(query).fetchall()


def json_columns_keep_their_values(ancho: Ancho) -> None:
    values = ['"9"', '"true"', '"null"', '"n/a"', "9", "true", "null", '{"a":[1,"é"]}', "[]", '""']
    path = ancho.write("kinds.jsonl", *(f'{{"n":{n},"v":{value}}}' for n, value in enumerate(values)))
    expected = duck(f"SELECT n, v FROM read_json('{path}', columns = {{n: 'INT', v: 'JSON'}}) ORDER BY n")
    ancho.sql(f"CREATE TABLE copied (n INT, v JSON); COPY copied FROM '{path}'; CREATE TABLE appended (n INT, v JSON)")
    ancho.sql(f"CREATE TABLE selected AS SELECT * FROM read_json('{path}')")
    ancho.load("kinds.jsonl --table appended")
    has(ancho.load("kinds.jsonl"), "v JSON", '`"9"` in line 1 and `9` in line 5')
    has(ancho.apply("inferred", path), "`v` is JSON")
    ancho.apply("remote", f"{ancho.web}/kinds.jsonl")
    ancho.apply("direct", path, acceleration={"enabled": False})
    for table in ["copied", "appended", "selected", "kinds", "inferred", "remote", "direct"]:
        same((table, ancho.rows(f"SELECT n, v FROM {table} ORDER BY n")), (table, expected))
        assert ancho.types(table).endswith(" JSON"), table
    ancho.run("refresh", "inferred")
    same(ancho.rows("SELECT v.a, v->>'a' FROM inferred WHERE n = 7"), [('[1,"é"]', '[1,"é"]')])

    ancho.sql(f"INSERT INTO copied VALUES (10, '{{\n \"a\": 1}}'); COPY copied TO '{ancho.directory}/out.jsonl'")
    same(duck(f"SELECT n, v FROM read_json('{ancho.directory}/out.jsonl') ORDER BY n"), [*expected, (10, '{"a":1}')])

    odd = ancho.write("odd.jsonl", '{"v":{"a":1,"a":2.50}}', '{"v":[NaN, "NaN"]}')
    ancho.load("odd.jsonl --type v=JSON")
    same(ancho.rows("SELECT v FROM odd ORDER BY v"), [('["NaN", "NaN"]',), ('{"a":1,"a":2.50}',)])
    ancho.load("odd.jsonl --table whole --json-column doc")
    same(ancho.rows("SELECT max(doc) FROM whole"), [(odd.read_text().splitlines()[0],)])
    ancho.write("lists.jsonl", '{"l":[1,"1",{"a":null}]}')
    has(ancho.load("lists.jsonl --type l=JSON[]"), "l JSON[]")
    ancho.sql(f"COPY lists TO '{ancho.directory}/lists_out.jsonl'")
    same((ancho.directory / "lists_out.jsonl").read_text(), '{"l":[1,"1",{"a":null}]}\n')


def declared_types_are_checked(ancho: Ancho) -> None:
    good = ancho.write("ids.csv", "id,v", f'{ID.upper()},"""a"""')
    bad = ancho.write("bad.csv", "id,v", f"{ID},1", "not-a-uuid,n/a")
    columns = [{"name": "id", "type": "UUID"}, {"name": "v", "type": "JSON"}]
    has(ancho.load("ids.csv --type id=UUID --type v=JSON"), "id UUID, v JSON")
    ancho.apply("declared", good, columns=columns)
    ancho.sql(f"CREATE TABLE called AS FROM read_csv('{good}', types => {{'id': 'UUID', 'v': 'JSON'}})")
    for table in ["ids", "declared", "called"]:
        same((ancho.types(table), ancho.rows(f"FROM {table}")), ("UUID JSON", [(ID, '"a"')]))
    has(ancho.load("bad.csv --type id=UUID", False), "line 3, column id", "not a valid UUID")
    has(ancho.load("bad.csv --type v=JSON", False), "line 3, column v", "not valid JSON")
    has(ancho.sql(f"COPY ids FROM '{bad}'", False), "line 3, column id")
    has(ancho.apply("refused", bad, False, columns=columns), "line 3")
    has(ancho.load("bad.csv --type id=UUID --bad-rows bad.out"), "1 bad row")
    has(ancho.load("ids.csv --table bad --type v=JSON", False), "has the type BIGINT")
    ancho.write("more.jsonl", f'{{"id":"{ID}","w":1}}', '{"w":"a"}')
    ancho.load("more.jsonl --table ids --add-columns")
    same(ancho.types("ids"), "UUID JSON JSON")
    ancho.sql("CREATE TYPE mood AS ENUM ('glad')")
    ancho.write("moods.csv", "n,m", "1,sad")
    has(ancho.load("moods.csv --type m=mood", False), "sad")


def text_has_its_reason(ancho: Ancho) -> None:
    for values, said in [
        (['"2024-01-01"', '""'], ["v VARCHAR", '`""` in line 2']),
        (['"n/a"', '"2024-01-01"'], ["v VARCHAR", '`"n/a"` in line 1']),
        (['"2024-01-01T10:00:00+02:00"', '"2024-01-01T10:00:00"'], ["v VARCHAR", "line 2", "time zone"]),
        (['"a"', '["a","b"]'], ["v JSON", "line 2"]),
        (['{"x":10}', '{"x":"n/a"}'], ["STRUCT<x VARCHAR>", "`v.x`", "line 2"]),
        (['{"x":"a"}', '{"x":["a"]}'], ["v JSON", "`v.x`", "line 2"]),
        (["null", "null"], ["v VARCHAR", "`v` has no value"]),
        (['{"x":null,"y":1}'], ["no value in `v.x`"]),
    ]:
        ancho.write("why.jsonl", *(f'{{"v":{value}}}' for value in values))
        has(ancho.load("why.jsonl --dry-run"), *said)
    ancho.write("parts/a.jsonl", '{"v":10,"k":1}')
    ancho.write("parts/b.jsonl", '{"v":{"a":1},"k":"a"}')
    has(ancho.load("parts --primary-key k"), "v JSON, k VARCHAR", "a.jsonl", "b.jsonl")
    same(ancho.rows("SELECT * FROM parts ORDER BY k"), [("10", "1"), ('{"a":1}', "a")])
    ancho.write("blank.csv", "id,n", "1,")
    has(ancho.load("blank.csv"), "`n` has no value")
    ancho.write("blank.csv", "id,n", "2,10", "3,9")
    has(ancho.load("blank.csv"), "`n` has only numbers")
    assert "note" not in ancho.load("blank.csv --type n=VARCHAR")


def keys_that_are_data_are_json(ancho: Ancho) -> None:
    lines = [f'{{"id":{n},"m":{{"u{n}":1}},"o":{{"k":1,"m":{{"u{n}":1}}}}}}' for n in range(300)]
    ancho.write("users.jsonl", *lines)
    has(ancho.load("users.jsonl"), "m JSON, o STRUCT<k BIGINT, m VARCHAR>", "`m` is JSON", "`o.m`")
    same(ancho.rows("SELECT id FROM users WHERE m->>'u7' = '1' AND o.m->>'u7' = '1'"), [(7,)])
    for part in range(10):
        ancho.write(f"spread/{part}.jsonl", *lines[part * 3 : part * 3 + 3])
    has(ancho.load("spread --dry-run"), "m JSON")
    ancho.write("flat.jsonl", *(f'{{"u{n}":1}}' for n in range(30)))
    has(ancho.load("flat.jsonl --dry-run"), "--json-column")


def datasets_keep_their_columns(ancho: Ancho) -> None:
    """As those of earlier releases, which have a string or a struct where a new one gets JSON."""
    keys = [f"u{n}" for n in range(30)]
    path = ancho.write("kept.jsonl", json.dumps({"v": "a", "m": dict.fromkeys(keys, 0)}))
    ancho.apply("kept", path)
    before = ancho.rows("DESCRIBE kept")
    ancho.write("kept.jsonl", *(json.dumps({"v": n or "a", "m": {key: 1}}) for n, key in enumerate(keys)))
    ancho.run("refresh", "kept")
    same(ancho.rows("DESCRIBE kept"), before)
    same(ancho.rows("SELECT max(v), sum(m.u7) FROM kept"), [("a", 1)])
    ancho.apply("anew", path)
    ancho.write("kept.jsonl", '{"v":"b","m":{"u0":1}}')
    ancho.run("refresh", "anew")
    same((ancho.types("anew"), ancho.rows("FROM anew")), ("JSON JSON", [('"b"', '{"u0":1}')]))


def rows_are_found_in_documents(ancho: Ancho) -> None:
    page = ancho.write("page.json", '{"has_more":false,"data":[{"id":1,"o":{"a":5}},', '{"id":2}],"next":null}')
    has(ancho.load("page.json --dry-run"), "1 row", "--json-path", "'data'")
    has(ancho.load("page.json --json-path rows", False), "`rows`", "'data'")
    ancho.load("page.json --json-path data")
    ancho.sql(f"CREATE TABLE paged (id INT, o STRUCT<a INT>); COPY paged FROM '{page}' (json_path '$.data[*]')")
    has(ancho.sql(f"COPY paged FROM '{page}'", False), "json_path")
    ancho.apply("page_file", page, params={"json_path": "data"})
    ancho.apply("page_url", f"{ancho.web}/page.json", params={"json_path": "data"})
    for rows in ["page", "paged", "page_file", "page_url", f"read_json('{page}', json_path => 'data')"]:
        same(ancho.rows(f"SELECT id, o.a FROM {rows} ORDER BY id"), [(1, 5), (2, None)])
    ancho.write("api", page.read_text())
    ancho.apply("page_api", f"{ancho.web}/api", params={"json_path": "data"})
    same(ancho.rows("SELECT content->>'id' FROM page_api ORDER BY 1"), [("1",), ("2",)])
    for query in [
        f"SELECT id, a FROM (SELECT has_more, unnest(data, recursive := true) FROM read_json('{page}')) ORDER BY id",
        "SELECT unnest([[1, 2], [3]], recursive := true) AS n ORDER BY n",
        "SELECT unnest([[[1, 2]], [[3]]], max_depth := 2) AS n ORDER BY n",
        "SELECT unnest({'a': 1, 'b': {'c': 2, 'l': [3]}}, recursive := true)",
    ]:
        same(ancho.rows(query), duck(query))

    ancho.write("pages.json", '{"a":1,"data":[{"id":"x"},{"id":1}]}', '{"data":[{"id":"y"},{"id":2},{"id":"z"}]}')
    has(ancho.load("pages.json --json-path data --type id=INT --bad-rows pages.out"), "3 bad rows", "2 rows")
    ancho.write("states.json", '[["name","n"],', '["Utah"],', '["Ohio","5"]]')
    has(ancho.load("states.json", False), "line 2")
    has(ancho.load("states.json --type n=INT --bad-rows states.out"), "name VARCHAR, n INT", "--no-header")
    ancho.write("bare.json", '[["Iowa",7]]')
    ancho.load("bare.json --table states --no-header")
    same(ancho.rows("FROM states ORDER BY n"), [("Ohio", 5), ("Iowa", 7)])


def each_feature_is_a_row(ancho: Ancho) -> None:
    shapes = [{"type": "Point", "coordinates": [1, 2]}, {"type": "LineString", "coordinates": [[1, 2], [3, 4]]}, None]
    features = [
        {"type": "Feature", "id": n, "properties": {"name": f"f{n}", "id": "own"}, "geometry": shape}
        for n, shape in enumerate(shapes)
    ]
    text = json.dumps({"features": features, "type": "FeatureCollection"}, indent=1)
    path = ancho.write("places.geojson", text)
    lines = ancho.write("places.geojsonl", *map(json.dumps, features))
    has(ancho.load("places.geojson"), "geometry JSON", "3 rows")
    ancho.load("places.geojson --format jsonl --table stated")
    ancho.apply("places_url", f"{ancho.web}/places.geojson", params={"file_format": "geojson"})
    expected = duck(f"SELECT id, name, id_1 FROM '{path}' ORDER BY id")
    for rows in ["places", "stated", "places_url", f"'{path}'", f"read_json('{lines}')"]:
        found = ancho.rows(f"SELECT id, name, id_1, geometry FROM {rows} ORDER BY id")
        same([row[:3] for row in found], expected)
        same([json.loads(str(row[3] or "null")) for row in found], shapes)
    ancho.write("places.json", text)
    has(ancho.load("places.json --dry-run --table other"), "'features'")
    has(ancho.load("places.json --json-path features"), "3 rows")
    has(ancho.sql(f"COPY places TO '{ancho.directory}/out.geojson'", False), "not supported")


def parquet_keeps_logical_types(ancho: Ancho) -> None:
    shapes = ["POINT (1 2)", "POLYGON ((0 0, 1.5 0, 1 1, 0 0))", "MULTIPOINT Z (1 2 3, 4 5 6)", "POINT EMPTY"]
    shapes += ["GEOMETRYCOLLECTION (POINT (1 2), MULTILINESTRING ((0 0, 1 1)))"]
    variants = ["{'a': 1}::VARIANT", "{'a': 'x', 'b': [1.5]}::VARIANT", "'9'::VARIANT", "NULL", "{'a': 2}::VARIANT"]
    rows = ", ".join(f"({n}, {v}, '{g}'::GEOMETRY)" for n, (v, g) in enumerate(zip(variants, shapes, strict=True)))
    path = ancho.directory / "typed.parquet"
    others = f"'[1, 2]'::JSON AS j, '{ID}'::UUID AS u, {{'k': n}} AS s"
    duckdb.execute(f"COPY (SELECT *, {others} FROM (VALUES {rows}) t(n, v, g)) TO '{path}'")
    has(ancho.load("typed.parquet"), "v JSON, g BYTEA, j JSON, u UUID", "VARIANT", "WKB")
    ancho.apply("typed_files", path)
    query = "SELECT v::JSON, v::JSON->>'a', j, u::TEXT AS u FROM {} ORDER BY n"
    expected = duck(query.format(f"'{path}'"))
    for table in ["typed", "typed_files", f"'{path}'"]:
        same(ancho.rows(f"SELECT v, v->>'a' AS a, j, u FROM {table} ORDER BY n"), expected)
    same(ancho.types("typed_files"), ancho.types("typed"))
    ancho.load("typed.parquet --table converted --type v=JSON --type g=TEXT --type s=JSON")
    same(ancho.rows("SELECT g, s FROM converted ORDER BY n"), duck(f"SELECT g::TEXT, s::JSON FROM '{path}' ORDER BY n"))
    as_json = f"SELECT g FROM read_parquet('{path}', types => {{'g': 'JSON'}}) WHERE n = 0"
    same(ancho.rows(as_json), [('{"type":"Point","coordinates":[1,2]}',)])

    out = ancho.directory / "out.parquet"
    ancho.sql(f"COPY (SELECT n, v, j, u, j->0 AS head, u::TEXT AS plain FROM typed) TO '{out}'")
    same([row[1] for row in duck(f"DESCRIBE '{out}'")], ["INTEGER", "JSON", "JSON", "UUID", "JSON", "VARCHAR"])
    same(duck(query.format(f"'{out}'")), expected)
    has(ancho.load("out.parquet"), "v JSON, j JSON, u UUID, head JSON, plain VARCHAR")

    nested = ancho.directory / "nested.parquet"
    duckdb.execute(f"COPY (SELECT ['{ID}'::UUID] AS l) TO '{nested}'")
    has(ancho.load("nested.parquet"), "l VARCHAR[]", "UUID values inside")


CHECKS: dict[str, Sequence[Callable[[Ancho], None]]] = {
    "default": [json_columns_keep_their_values, each_feature_is_a_row, parquet_keeps_logical_types],
    "full": [
        declared_types_are_checked,
        text_has_its_reason,
        keys_that_are_data_are_json,
        datasets_keep_their_columns,
        rows_are_found_in_documents,
    ],
}


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:
        pass


def main(group: str, binary: str, url: str, directory: str, port: str = "0") -> None:
    handler = functools.partial(QuietFiles, directory=directory)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", int(port)), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    ancho = Ancho(binary, url, Path(directory), f"http://127.0.0.1:{server.server_port}")
    failed = 0
    for check in CHECKS[group]:
        try:
            check(ancho)
        except AssertionError:
            failed += 1
            traceback.print_exc(file=sys.stdout)
    sys.exit(failed)


if __name__ == "__main__":
    main(*sys.argv[1:])
