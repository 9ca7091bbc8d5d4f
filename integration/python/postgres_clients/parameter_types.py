"""The types of parameters and results at Describe, and the rows that follow."""

import psycopg
from psycopg.pq import DiagnosticField
from psycopg.pq.abc import PGconn

from . import Observations

UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"

# Each statement with its values. `type:value` declares the type.
CASES = [
    ("SELECT $1, $2::int, CAST($3 AS double precision), $4::text, $5::oid[]", "a|1|2.5|abc|{1}"),
    ("SELECT $1::timestamp(3) with time zone, $2::uuid, $3::json", f"2024-01-01|{UUID}|[1]"),
    ("SELECT k FROM p ORDER BY k LIMIT $1 OFFSET $2", "1|1"),
    ("SELECT k FROM p JOIN (SELECT k FROM p ORDER BY k FETCH FIRST $1 ROWS ONLY) q USING (k)", "int2:1"),
    ("SELECT k FROM p WHERE k = ANY($1) AND s <> ALL($2)", "{1,2}|{b}"),
    ("SELECT k FROM p WHERE k > ALL($1)", "int2[]:{0,1}"),
    ("SELECT k FROM p WHERE k > ALL($1) AND n < ANY($2)", "{0,1}|{2.504}"),
    ("SELECT k FROM p WHERE k < ANY($1)", "float8[]:{1.2}"),
    ("SELECT k FROM p WHERE a @> $1 AND $2 <@ a AND a && $3", "{7}|{}|{7,8}"),
    ("SELECT a || $1, a || $2, ARRAY[s] || $3, ARRAY[s] || $4 FROM p WHERE k = 1", "{1}|int4:2|{x}|text:{x}"),
    ("SELECT z + $1, to_timestamp($2) FROM p WHERE k = 1", "1 day|0.5"),
    ("SELECT lag(k, $1) OVER (ORDER BY k), ntile($2) OVER (ORDER BY k) FROM p ORDER BY k", "1|2"),
    ("SELECT percentile_cont($1) WITHIN GROUP (ORDER BY k) FROM p", "0.5"),
    ("SELECT k FROM p UNION SELECT $1 ORDER BY 1", "10"),
    ("SELECT set_config($1, $2, $3)", "application_name|a|f"),
    ("UPDATE p SET a = a || $1 WHERE a @> $2", "{7}|{7}"),
    ("SELECT k FROM p WHERE k = ANY($1::bigint[])", "{}"),
    ("SELECT k FROM p WHERE k = ANY($1)", "int2[]:{2}"),
    ("SELECT k FROM p WHERE n = ANY($1)", "{1.51,2.5}"),
    ("SELECT k FROM p WHERE n = ANY($1)", "{2.504,100000000000000000000}"),
    ("SELECT k FROM p WHERE k = ANY($1)", "numeric[]:{1.4,2}"),
    ("SELECT k FROM p WHERE $1 = ANY(a) AND a @> $2", "7|int4[]:{7}"),
    ("SELECT u, u::text FROM p WHERE u = $1", UUID.upper()),
    ("SELECT k FROM p WHERE u = ANY($1)", f"{{{UUID.upper()}}}"),
    ("SELECT k FROM p WHERE u = ANY($1::uuid[])", f"{{{UUID}}}"),
    ("SELECT k FROM p WHERE $1 AND k IN ($2, $3) AND s LIKE $4 AND d BETWEEN $5 AND $5", "t|1|3|a%|2024-01-01"),
    ("SELECT k FROM p WHERE ($1::int IS NULL OR k = $1)", "1"),
    ("SELECT k FROM p WHERE k = $1 OR b = $1", "1"),
    ("SELECT coalesce($1, k), CASE WHEN $2 THEN $3 ELSE d END FROM p WHERE k = 1", "5|t|2020-01-01"),
    ("SELECT upper($1), sqrt($2), s || $3, k + $4, n + $5 FROM p WHERE k = 1", "a|4|x|1|1.125"),
    ("SELECT k FROM p WHERE k = 1 AND z > now() - $1::interval", "100 years"),
    ("SELECT unnest($1::int[])", "{1,2}"),
    ("SELECT * FROM unnest($1::int[], $2::text[])", "{1,2}|{a,b}"),
    ("SELECT count(*) FROM generate_series(1, $1)", "int2:3"),
    ("SELECT $1, $2, $3, $4", f"int2:1|numeric:1.50|date:2024-01-01|uuid:{UUID}"),
    ("SELECT $1 + $2, abs($3), $4 + interval '1 day'", "int2:1|int8:2|int4:-3|timestamp:2024-01-01"),
    ("SELECT k / $1, k + $2, d + $3, z - $4 FROM p WHERE k = 1", "float8:2|int8:2147483647|int2:1|interval:1 day"),
    ("SELECT k FROM p WHERE k = $1", "numeric:1.4"),
    ("SELECT k FROM p WHERE k = $1", "int8:4294967297"),
    ("SELECT k FROM p WHERE n = $1", "1.504"),
    ("SELECT k FROM p WHERE d = $1", "timestamp:2024-01-01 10:00"),
    ("SELECT k FROM p WHERE k = $1", "x"),
    ("SELECT $2", "int4:1|int4:2|int4:3"),
    ("SELECT * FROM (VALUES ($1, $2), (2, 'b')) v", "int4:1|a"),
    ("INSERT INTO p (k, n, u, j, a) VALUES ($1, $2, $3, $4, $5) RETURNING *", f"3|1.005|{UUID}|[]|{{1}}"),
    (
        "INSERT INTO p (k, n, d, s) VALUES ($1, $2, $3, $4)",
        "numeric:3.6|float8:1.239|timestamp:2024-01-01 10:00|int4:5",
    ),
    ("INSERT INTO p (k) VALUES ($1)", "int8:4294967297"),
    ("INSERT INTO p (k, d) SELECT $1, $2", "5|2024-01-01"),
    ("INSERT INTO p (k) VALUES ($1) ON CONFLICT (k) DO UPDATE SET b = $2", "5|6"),
    ("UPDATE p SET b = b + $1, u = $2, j = $3, n = $4 WHERE k = $5", f"1|{UUID}|1|2.345|2"),
    ("UPDATE p SET b = b + $1 WHERE k = $2 RETURNING b", "int2:1|int2:2"),
    ("DELETE FROM p WHERE k = $1", "numeric:1.4"),
    ("SELECT * FROM p WHERE k > $1 ORDER BY k", "0"),
    ("INSERT INTO f VALUES (1, $1)", "float8:0.1"),
    ("INSERT INTO f VALUES (2, $1), (3, $2), (4, $3)", "float8:0|float8:Infinity|float8:0.7"),
    ("SELECT k FROM f WHERE r = $1", "0.1"),
    ("SELECT k FROM f WHERE r = $1", "float8:0.1"),
    ("SELECT k FROM f WHERE r > $1 ORDER BY k", "float8:0.1"),
    ("SELECT k FROM f WHERE r BETWEEN $1 AND $2 ORDER BY k", "float8:1e-50|float8:1e39"),
    ("SELECT k, r = $1 FROM f ORDER BY k", "float8:0.1"),
    ("DELETE FROM f WHERE r = $1", "float8:1e39"),
    ("UPDATE f SET r = $1 WHERE r <= $2", "float8:0.3|float8:0.1"),
    ("SELECT * FROM f WHERE k > $1 ORDER BY k", "0"),
]


def outcome(connection: PGconn, sql: str, values: str) -> object:
    oids, texts = [], []
    for value in values.split("|"):
        name, _, text = value.partition(":")
        known = psycopg.postgres.types.get(name)
        oids.append((known.array_oid if name.endswith("[]") else known.oid) if known else 0)
        texts.append((text if known else value).encode())
    if error := connection.prepare(b"", sql.encode(), oids).error_message:
        return error
    described, result = connection.describe_prepared(b""), connection.exec_prepared(b"", texts)
    return (
        [described.param_type(at) for at in range(described.nparams)],
        [described.ftype(at) for at in range(described.nfields)],
        result.error_field(DiagnosticField.SQLSTATE) or result.command_status,
        [[result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples)],
    )


def observe(url: str) -> Observations:
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(
            "CREATE TABLE p (k int PRIMARY KEY, b bigint, s text, n numeric(9,2), d date, z timestamptz, u uuid,"
            " j json, a int[])"
        )
        connection.execute(f"INSERT INTO p VALUES (1, 1, 'a', 1.5, '2024-01-01', '2024-01-01', '{UUID}', '1', '{{7}}')")
        connection.execute("INSERT INTO p (k, b, s, n) VALUES (2, 2, 'b', 2.5)")
        connection.execute("CREATE TABLE f (k int, r real)")
        for sql, values in CASES:
            yield f"{sql} with {values}", outcome(connection.pgconn, sql, values)
        connection.execute("DROP TABLE p")
        connection.execute("DROP TABLE f")
