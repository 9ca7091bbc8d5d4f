"""The options and errors of COPY, its place in transactions, and psql's `\\copy`."""

import struct
import subprocess
import tempfile
from pathlib import Path

import psycopg

from . import Observations, recipe

HEADER = b"PGCOPY\n\xff\r\n\0" + bytes(8)

INWARD = [
    ("c FROM STDIN", b"1\ta\\tb\\x41\\101\\q\\\n\t\\N\n2\t\\\\N\t\n\\.\n"),
    ("public.c (s, k) FROM STDIN WITH DELIMITER AS '|' NULL AS ''", b"a\\|b|3\r\n|4"),
    ("c FROM STDIN (FORMAT csv, HEADER match)", b'k,s,D\n5,"a""\nb"c,\n6,"",\\.\n'),
    ("c FROM STDIN CSV HEADER QUOTE '''' ESCAPE E'\\\\' FORCE NOT NULL \"D\"", b"x\n7,'a\\'\\b',\n"),
    ("c FROM STDIN (FORMAT 'csv', FORCE_NULL (s), NULL 'x', ENCODING 'utf-8')", b'8,"x","x"\n'),
    ("BINARY c (k) FROM STDIN", HEADER + b"\0\1\0\0\0\4\0\0\0\x09"),
    ("c FROM STDIN CSV", b'"10","a,\r","b"\r\n11,"a"b,""""\r\n'),
    ("c FROM STDIN", b"12\t\\Na\t\\N\r\n"),
    ("c (k, s) FROM STDIN", b"20\t\\xc3\n21\t\\xa9\n"),
    ("c (k, s) FROM STDIN", b"20\ta\\0\n"),
    ("v (f) FROM STDIN", b"-1.5e300\nNaN\ninf\n0e-400\n"),
    ("v (f) FROM STDIN", b"1e-400\n"),
    ("v (t, whole) FROM STDIN", b"2024-01-01 00:00:00.0000025\t1999-01-01 00:00:00.5\n"),
    ("v (t, whole) FROM STDIN", b"1024-01-01 00:00:00.1234567\t2001-01-01 00:00:00.4999996\n"),
    *[
        ("v (n) FROM STDIN BINARY", HEADER + struct.pack("!hi6h", 1, 12, 2, 0, 0x4000, 4, whole, fraction))
        for whole, fraction in ((1, 2300), (1, 2350), (999, 9950), (1000, 100))
    ],
    ("c FROM STDIN", b""),
    ("c (k) FROM STDIN", b"20\n1\n"),
    ("c (k) FROM STDIN", b"20\n20\n"),
    ("c (k) FROM STDIN", b"20\n\n"),
    ("c (k) FROM STDIN", b"-1\n"),
    ("c (s) FROM STDIN", b"a\n"),
    ("c (k) FROM STDIN", b"20\t1\n"),
    ("c FROM STDIN", b"20\ta\n"),
    ("c FROM STDIN", b"20\t\xff\ta\n"),
    ("c FROM STDIN", b"20\ta\ttoo long\n"),
    ("c FROM STDIN CSV", b'20,a,"b\n'),
    ("c FROM STDIN (HEADER match)", b"k\tD\ts\n"),
    ("c (k) FROM STDIN BINARY", b"20\n"),
    ("c (k) FROM STDIN BINARY", HEADER + b"\0\1\0\0\0\4\0"),
    ("c (k) FROM STDIN BINARY", HEADER + b"\0\1\0\0\0\5" + bytes(5)),
    ("c (k, k) FROM STDIN", b""),
    ("c (x) FROM STDIN", b""),
    ("missing FROM STDIN", b""),
    ("c FROM STDIN (FORMAT xml)", b""),
    ("c FROM STDIN (nothing)", b""),
    ("c FROM STDIN (QUOTE 'x')", b""),
    ("c FROM STDIN CSV CSV", b""),
]
OUTWARD = [
    "c TO STDOUT",
    "c (\"D\", k) TO STDOUT (HEADER, DELIMITER '-', NULL 'nil')",
    "c TO STDOUT CSV HEADER FORCE QUOTE k",
    "c TO STDOUT (FORMAT csv, FORCE_QUOTE *, QUOTE '''', ESCAPE '\\')",
    'c ("D") TO STDOUT CSV',
    "(SELECT k, g FROM c ORDER BY k) TO STDOUT BINARY",
    "(SELECT k FROM c WHERE false) TO STDOUT (FORMAT binary)",
    "(SELECT k, k + 1 FROM c WHERE false) TO STDOUT CSV HEADER",
    "(DELETE FROM c WHERE k = 9 RETURNING k) TO STDOUT",
    "(DELETE FROM c) TO STDOUT",
    "(SELECT 1 / (k - k) FROM c) TO STDOUT",
    *[f"v TO STDOUT CSV DELIMITER '{delimiter}'" for delimiter in ",-+.: 1eNy"],
    "v TO STDOUT CSV NULL 'NaN'",
    "v TO STDOUT DELIMITER ':'",
    "missing TO STDOUT",
]


def outcome(cursor: psycopg.Cursor, sql: str, data: bytes | None = None) -> object:
    messages = []
    try:
        with cursor.copy(f"COPY {sql}") as copy:
            if data is None:
                messages = sorted(map(bytes, copy))
            else:
                copy.write(data)
    except psycopg.Error as error:
        return error.sqlstate
    return cursor.rowcount, messages


def transactions(cursor: psycopg.Cursor) -> Observations:
    for data, end in ((b"30\n", "ROLLBACK"), (b"x\n", "COMMIT"), (b"31\n", "COMMIT")):
        cursor.execute("BEGIN; TRUNCATE c")
        yield "copied in a transaction", outcome(cursor, "c (k) FROM STDIN (freeze on)", data)
        yield "read in it", outcome(cursor, "c TO STDOUT")
        yield end, (cursor.execute(end).statusmessage, outcome(cursor, "c (k) TO STDOUT"))
    cursor.execute("BEGIN READ ONLY")
    yield "read only", outcome(cursor, "c (k) FROM STDIN", b"40\n")
    cursor.execute("ROLLBACK")
    cursor.execute("BEGIN; CREATE TEMPORARY TABLE fresh (id serial, s text)")
    yield "new table", (outcome(cursor, "fresh (s) FROM STDIN", b"a\n"), outcome(cursor, "fresh TO STDOUT"))
    cursor.execute("ROLLBACK")


def observe(url: str) -> Observations:
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(
            "CREATE TABLE c (k int PRIMARY KEY CHECK (k > 0), s text, \"D\" varchar(3) DEFAULT 'd-d',"
            " g int GENERATED ALWAYS AS (k * 2) STORED)"
        )
        cursor.execute("CREATE TABLE v (f float8, t timestamp, whole timestamp(0), n numeric(5, 2))")
        for sql, data in INWARD:
            yield f"{sql} with {data!r}", outcome(cursor, sql, data)
        for sql in OUTWARD:
            yield sql, outcome(cursor, sql)
        yield from transactions(cursor)
        with tempfile.TemporaryDirectory() as directory:
            yield "psql", subprocess.check_output(["bash", "-ec", recipe("COPY")], cwd=directory)
            yield "its file", Path(directory, "large.csv").read_text()
        cursor.execute("DROP TABLE c, v, cities")
