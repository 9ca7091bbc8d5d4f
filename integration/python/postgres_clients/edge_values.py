"""The bytes of each type's edge values in both formats: as parameters, as results, and through COPY."""

import random
import struct

import psycopg
from psycopg.pq.abc import PGconn

from . import Observations

Cell = bytes | str | None

# The values of a type, separated by `|`. The last ones are invalid.
VALUES = {
    "boolean": "t|false| YES |off|maybe|",
    "smallint": "-32768|32767| +7 |32768|1.0|",
    "integer": "-2147483648|2147483647|2147483648|x",
    "bigint": "-9223372036854775808|9223372036854775807|9223372036854775808",
    "real": "-0|1e-45|3.4028235e38|999999|1e6|0.0001|33554448|NaN|-Infinity|1e39",
    "double precision": "0|5e-324|1.7976931348623157e308|1e15|123456789012345|1e23|0.00001|inf|NaN|1e309",
    "numeric(9,4)": "0|-0.0001|99999.9999|1.00005|1e4|100000|x",
    "numeric(38,0)": f"{'9' * 38}|-10000|0",
    "numeric(76,37)": f"-{'9' * 39}.{'9' * 37}|1e-37",
    "numeric": "0|100|-1.25|0.000001",
    "text": '|é😀|a\tb\r\n\\N,"|\\.|NULL',
    "varchar(3)": "ééé|",
    "bytea": "\\x|\\x00ff5c|a\\000\\\\",
    "date": "0001-01-01|0001-12-31 BC|9999-12-31|10000-02-29|2024-01-01 +02|2024-01-01 23:00|x|2023-02-29",
    "time": "00:00|23:59:59.999999|01:02:03.40+02|x",
    "timestamp": "0001-01-01|0044-03-15 10:00 BC|1969-12-31 23:59:59.999999|12000-01-01 10:00|2024-01-01T10:00+02|x",
    "timestamp(3)": "2024-01-01 10:00:00.123",
    "timestamptz": "1800-01-01 00:00Z|2024-03-10 02:30|2024-11-03 01:30|2024-07-01 12:00:00.5+05:45:10",
    "interval": "0|1 year 1 mon 1 day|-14 mons +3 days -04:05:06.5|-1 days +100:00:00|00:00:00.000001|x",
    "uuid": "{A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11}|x",
    "json": '{"b":1,  "a":[null]}|{',
    "integer[]": "{}|{1,NULL}|{1|{x}",
    "text[]": '{"",NULL,"null","a b","\\"\\\\{,}",é}',
    "bytea[]": '{"\\\\x00"}',
    "numeric(5,2)[]": "{1.5,NULL,-100}",
    "timestamptz[]": '{"2024-01-01 10:00"}',
    "integer[][]": "{{1,2},{3,NULL}}|{}",
}


def first(connection: PGconn, sql: str, value: bytes | None, sent: int, received: int) -> Cell:
    """The first value of the result, or the SQLSTATE."""
    result = connection.exec_params(sql.encode(), [value], None, [sent], received)
    if state := result.error_field(psycopg.pq.DiagnosticField.SQLSTATE):
        return state.decode()
    return result.get_value(0, 0) if result.ntuples else None


def copied(cursor: psycopg.Cursor, options: str) -> bytes:
    with cursor.copy(f"COPY (SELECT * FROM edges ORDER BY k) TO STDOUT ({options})") as copy:
        return b"".join(copy)


def stored(cursor: psycopg.Cursor, name: str, values: list[str]) -> Observations:
    cursor.execute(f"CREATE TABLE edges (k int, v {name})")
    with cursor.copy("COPY edges FROM STDIN") as copy:
        for row in enumerate([*values, None]):
            copy.write_row(row)
    yield (
        f"{name} inserted",
        first(cursor.connection.pgconn, "INSERT INTO edges VALUES (-1, $1)", values[0].encode(), 0, 0),
    )
    column = cursor.execute("SELECT v FROM edges").pgresult
    assert column
    yield f"{name} described", (column.ftype(0), column.fsize(0), column.fmod(0))
    for options in ("FORMAT text", "FORMAT csv", "FORMAT binary"):
        data = copied(cursor, options)
        cursor.execute("DELETE FROM edges")
        with cursor.copy(f"COPY edges FROM STDIN ({options})") as copy:
            copy.write(data)
        yield f"{name} {options}", (data, copied(cursor, options) == data)
    cursor.execute("DROP TABLE edges")


def floats(connection: PGconn) -> Observations:
    draw = random.Random(0)
    for name, code, most in (("real", "f", 36), ("float8", "d", 60)):
        numbers = [draw.random() * 10 ** draw.randint(-most // 3, most) for _ in range(3000)]
        numbers += [2.0**exponent for exponent in range(-100, 127)]
        array = ",".join(repr(struct.unpack(code, struct.pack(code, number))[0]) for number in numbers)
        text = first(connection, f"SELECT $1::{name}[]", f"{{{array}}}".encode(), 0, 0)
        assert isinstance(text, bytes), text
        yield from ((name, number) for number in text.split(b","))


def observe(url: str) -> Observations:
    with psycopg.connect(url, autocommit=True, prepare_threshold=None) as connection:
        connection.execute("SET TIME ZONE 'America/St_Johns'")
        for name, values in VALUES.items():
            sql, valid = f"SELECT $1::{name}", []
            for value in values.split("|"):
                binary = text = first(connection.pgconn, sql, value.encode(), 0, 1)
                if isinstance(binary, bytes):
                    valid.append(value)
                    text = first(connection.pgconn, sql, binary, 1, 0)
                yield f"{name} {value}", (binary, text)
            # Tables hold no intervals.
            if name != "interval":
                yield from stored(connection.cursor(), name, valid)
        # Only columns have these types; a cast gives `text` or `json`.
        yield from stored(connection.cursor(), "char(3)", ["é", "abc"])
        yield from stored(connection.cursor(), "jsonb", ['{"b":1,  "a":[null]}'])
        yield from floats(connection.pgconn)
