-- Statements of the integration tests, whose tables are made here.
-- new database
CREATE TABLE big PARTITION BY (bucket(4, id)) AS SELECT value AS id, md5(CAST(value AS VARCHAR)) || md5(CAST(value + 1 AS VARCHAR)) AS h, value % 1000 AS g FROM generate_series(1, {ROWS})
SELECT count(*) FROM big WHERE id % 1000 = 0
SELECT a.h || b.h FROM big a JOIN big b ON a.g = b.g
SELECT count(*) FROM big a JOIN big b ON a.g % 10 = b.g % 10 WHERE a.h < b.h AND a.h || b.h <> 'x'
SELECT count(*) FROM big a JOIN big b ON a.g % 2 = b.g % 2 WHERE a.h || b.h = 'x'
SELECT max(md5(a.h || b.h)) FROM big a JOIN (SELECT * FROM big WHERE id < 2000) b ON a.id <> b.id
SELECT count(*) FROM big a, big b WHERE a.h || b.h = 'x'
SELECT count(*) FROM (SELECT a.h || b.g AS k, count(*) FROM big a CROSS JOIN (SELECT * FROM big WHERE id < 400) b GROUP BY 1)
SELECT max(s) FROM (SELECT sum(length(a.h || b.g)) OVER (PARTITION BY a.g ORDER BY a.id, b.id) AS s FROM big a CROSS JOIN (SELECT * FROM big WHERE id < 400) b)
SELECT a.h || b.g FROM big a CROSS JOIN (SELECT * FROM big WHERE id < 400) b ORDER BY 1
INSERT INTO big SELECT a.id, a.h || b.h, a.g FROM big a JOIN big b ON a.g % 10 = b.g % 10
SELECT count(*) FROM big
-- new database
CREATE TABLE p (d DECIMAL(20, 2)) WITH (maintained_aggregates = 'sum(d)')
CREATE TABLE t (k BIGINT, v BIGINT) WITH (maintained_aggregates = 'sum(v)') PARTITION BY (k)
INSERT INTO t (g, v, w) VALUES ('a', 1, 1), ('a', 2, 0)
SELECT g, max(v) FROM t WHERE w > 0 GROUP BY g
INSERT INTO t VALUES ('b', 5000000000, 1, NULL)
SELECT g, max(w) FROM t WHERE "W w" > 0 GROUP BY g
INSERT INTO t VALUES (0, 1), (1, 1)
SELECT assert(sum(v) >= 2) FROM t
SELECT sum(v) FROM t
-- new database
CREATE TABLE big (i BIGINT, d DECIMAL(38, 0)) WITH (maintained_aggregates = 'sum(i), sum(d), avg(d)')
SELECT value AS k, CASE WHEN value % 4 > 0 THEN value END AS n FROM generate_series(1, 200) s(value)
SELECT sum(i) FROM big
SELECT sum(d) FROM big
SELECT sum(i), sum(d), avg(d) FROM big
-- new database
CREATE TABLE t (k BIGINT, g BIGINT, v BIGINT) PARTITION BY (bucket(2, k))
SELECT g, count(*), sum(v) FROM t GROUP BY g
SELECT count(*), avg(v) FROM t
SELECT sum(v) FROM t WHERE v IS NULL
SELECT g, sum(v) FROM t GROUP BY g HAVING g > 0
SELECT g, max(v) FROM t GROUP BY g
-- new database
CREATE TABLE t (s VARCHAR, n BIGINT, v BIGINT) PARTITION BY (s, n)
SELECT count(*) FROM t
CREATE TABLE t (id BIGINT, v BIGINT) PARTITION BY (bucket(8, id))
INSERT INTO t SELECT value, value % 10 FROM generate_series(1, {ROWS}) AS g(value)
SELECT sum(a.id) FROM t a JOIN t b ON a.id = b.id
SELECT count(*) FROM t a JOIN t b ON a.v = b.v JOIN t c ON b.v = c.v WHERE a.id + b.id <> c.id
SELECT sum(id) FROM t
INSERT INTO t SELECT value FROM range(0, 100)
SELECT sum(k) FROM t
CREATE TABLE t (k BIGINT) PARTITION BY (bucket(4, k))
SELECT count(*) FROM (SELECT repeat('x', 500) || CAST(k AS VARCHAR) AS g, sum(k) AS s FROM t GROUP BY g) WHERE s >= 0
SELECT 1
CREATE TABLE t (k BIGINT) PARTITION BY (bucket(2, k))
SELECT k, repeat('x', 1000) FROM t, range(0, 30)
-- new database
CREATE TABLE t (k BIGINT, v BIGINT, PRIMARY KEY (k)) PARTITION BY (bucket(4, k))
CREATE TABLE x (k DOUBLE, PRIMARY KEY (k))
CREATE TABLE w (k BIGINT, PRIMARY KEY (k)) WITH ('cayenne_pk_conflict_detection' = 'none')
INSERT INTO t VALUES (1, 10), (2, 20), (1, 11)
INSERT INTO t VALUES (2, 21), (3, 30)
INSERT INTO t VALUES (7, 1), (NULL, 2)
INSERT INTO t VALUES (3, 5)
SELECT count(DISTINCT k) * 1000 + count(*) FROM t
CREATE TABLE x (k BIGINT, d BIGINT, PRIMARY KEY (k)) PARTITION BY (d)
CREATE TABLE x (k BIGINT) WITH ('cayenne_deletion_mode' = 'key')
INSERT INTO w VALUES (1), (1), (2)
INSERT INTO w VALUES (2)
SELECT count(*) FROM w
-- new database
CREATE TABLE c (id BIGINT, v BIGINT) PARTITION BY (bucket(16, id))
INSERT INTO c SELECT value, 0 FROM generate_series(1, {ROWS}) AS g(value)
SELECT v, count(*) FROM c GROUP BY v
-- new database
CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)
CREATE TABLE s (k BIGINT, v BIGINT) PARTITION BY (bucket(3, k))
CREATE TABLE h (__ancho_row BIGINT)
SELECT x, 3 FROM (VALUES (1)) AS l(x)
SELECT x, y * 2 FROM (VALUES (1, 1.5)) AS l(x, y)
SELECT z, length(x) FROM (VALUES ('007', 0, 1)) AS l(x, y, z)
WITH l(x) AS (VALUES ('abc')) SELECT 1, length(x) FROM l
SELECT 1, 3 WHERE 'a' IN (SELECT * FROM (VALUES ('a')))
VALUES (1, 3) EXCEPT VALUES (1, 3.25)
VALUES (2, '10'), (1, '3') ORDER BY 2 DESC LIMIT 1
VALUES (1, 3)
INSERT INTO t VALUES (1, 10), (2, 20), (3, 30), (4, 40), (5, 50)
CREATE TABLE t (k BIGINT NOT NULL, v BIGINT) PARTITION BY (bucket(4, k))
INSERT INTO s VALUES (2, 200), (3, 300), (9, 900)
INSERT INTO t VALUES (5, 50)
SELECT count(*), count(v) FROM t
INSERT INTO t SELECT value, value FROM generate_series(1, 1000) AS g(value)
INSERT INTO t VALUES (1, 2), (NULL, 3)
-- new database
CREATE TABLE r (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))
CREATE TABLE empty (k BIGINT)
CREATE TABLE u AS SELECT 1 AS a
CREATE TABLE d (k BIGINT)
CREATE TABLE IF NOT EXISTS d AS SELECT 1 AS k
CREATE TABLE e AS SELECT 1 AS k
CREATE TABLE w AS SELECT 1 AS k
INSERT INTO r VALUES (1, 1), (2, 2)
SELECT sum(v) FROM r
INSERT INTO r VALUES (9, 9)
SELECT count(*) FROM r WHERE k = 9
INSERT INTO empty VALUES (1)
SELECT count(*) FROM empty
SELECT count(*) FROM r
SELECT count(*) FROM e
-- new database
CREATE TABLE accounts (id BIGINT, balance BIGINT) PARTITION BY (bucket(8, id))
SELECT sum(balance * (id + 1)) FROM accounts
SELECT sum(balance) FROM accounts
-- new database
CREATE TABLE t {COLUMNS} PARTITION BY (bucket(4, k))
CREATE TABLE back {COLUMNS} PARTITION BY (bucket(3, k))
CREATE TABLE one (s VARCHAR)
INSERT INTO t SELECT value, CASE WHEN value % 3 = 0 THEN NULL ELSE '0' || CAST(value AS VARCHAR) || ',"' END, CAST(value AS DECIMAL(10,2)) / 4, DATE '2024-02-29', TIMESTAMP '2024-02-29 12:34:56.789', value / 8.0, value % 2 = 0 FROM generate_series(1, 1000) AS g(value)
SELECT k % 10 AS d, count(*) AS n FROM t GROUP BY 1
SELECT 1 / (k - 1000) AS x FROM t
CREATE TABLE t (k BIGINT NOT NULL, code VARCHAR, v INT) PARTITION BY (bucket(3, k))
SELECT code FROM t ORDER BY k
SELECT count(*) FROM t WHERE v IS NULL
SELECT sum(v) FROM t WHERE k >= 50
CREATE TABLE t (whole TIMESTAMP(0))
INSERT INTO t VALUES ('2024-01-02 03:04:05')
SELECT whole, from_unixtime(1704164645, 'Asia/Tokyo') AS zoned, arrow_cast(whole, 'Dictionary(Int32, Timestamp(s))') AS coded, arrow_cast('03:04:05', 'Time32(s)') AS clock, arrow_cast(DATE '1969-01-02', 'Date64') AS born, named_struct('times', [whole, NULL]) AS nested, map(['k'], [whole]) AS mapped FROM t
SELECT * FROM t
SELECT arrow_cast(9000000000000000000, 'Timestamp(s)') AS far
SELECT 1 AS k
SELECT 1 AS k, 2
SELECT [1] AS k, 2
SELECT repeat('x', 254) AS k, 2
SELECT 1 AS _k, 2
SELECT 1 AS k, 2 FROM range(3) ORDER BY value
-- new database
CREATE TABLE placed (k BIGINT) PARTITION BY (bucket(2, k))
CREATE TABLE t AS SELECT value AS k FROM generate_series(1, 10) AS g(value)
CREATE TABLE u (k INT)
WITH (replicas = 2) PARTITION BY (bucket(2, k))
INSERT INTO placed SELECT * FROM generate_series(1, 20)
INSERT INTO t VALUES (0)
CREATE TABLE t AS SELECT 7 AS k
SELECT k FROM t
-- new database
CREATE TABLE t (n SERIAL, a INT, b INT GENERATED ALWAYS AS (n + a) STORED)
INSERT INTO t (a) SELECT 0 FROM generate_series(1, 5)
SELECT count(DISTINCT n) FROM t
SELECT concat_ws(' ', n, b, c, d) FROM t
-- new database
WITH (replicas = 1)
-- new database
CREATE TABLE t (k BIGINT, v BIGINT)
WITH (replicas = 2)
-- new database
WITH (snapshots_location = 's3://lake/a/own')
WITH (cayenne_datalake_location = 's3://lake/a/cold', cayenne_datalake_warm_max_bytes = 1, cayenne_datalake_tiering_check_interval_ms = 300, cayenne_datalake_gc_interval_ms = 500, cayenne_datalake_s3_endpoint = 'ENDPOINT', cayenne_tail_max_bytes = 0)
-- new database
CREATE TABLE unprotected (k BIGINT, v BIGINT) WITH (durability = 'local')
with survivors
WITH (durability = 'local')
-- new database
CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT, seen TIMESTAMPTZ) PARTITION BY (bucket(12, k))
INSERT INTO t SELECT value, value % 10, now() FROM generate_series(1, {ROWS})
SELECT k * 2 FROM t WHERE k <= 3
SELECT k FROM t WHERE k = 5
SELECT DISTINCT v FROM t
SELECT k FROM t WHERE k <= 3 ORDER BY k
SELECT v FROM t WHERE v = 1 LIMIT 2
SELECT k FROM t WHERE k = (SELECT max(v) FROM t)
SELECT k FROM t WHERE k = 1 AND seen <= now()
-- new database
CREATE TABLE t (k BIGINT, a INT, s VARCHAR) PARTITION BY (bucket(4, k))
CREATE TABLE e (k BIGINT, v INT) PARTITION BY (bucket(3, k))
CREATE TABLE p (k BIGINT, v BIGINT, PRIMARY KEY (k)) WITH (sort_columns = 'v')
CREATE TABLE w (k BIGINT, v BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE r (k BIGINT, a INT) PARTITION BY (bucket(4, k))
INSERT INTO t VALUES (1, 10, 'x'), (2, 20, 'y')
INSERT INTO t VALUES (3, 30, 'z', 1.5)
SELECT k FROM t WHERE d IS NULL
SELECT count(d), min(d) FROM t
INSERT INTO t VALUES (4, 3000000000, 'w', NULL)
SELECT k, amount FROM t WHERE amount > 15
SELECT sum(amount), max(amount) FROM t
SELECT count(*), count(s) FROM t
INSERT INTO e VALUES (1, 5000000000, 'a'), (2, 2, 'b'), (3, 3, 'c')
SELECT sum(v), max(w) FROM e
INSERT INTO p VALUES (1, 1), (2, 2)
INSERT INTO p VALUES (2, 20), (3, 30)
SELECT id, value FROM p
SELECT count(*) - count(DISTINCT k), count(*) - count(v) FROM w
SELECT * FROM w
INSERT INTO r SELECT value, value FROM generate_series(1, 100) AS g(value)
SELECT count(*), sum(b), count(a) FROM r
INSERT INTO r VALUES (101, 5000000000, 'x')
SELECT a, b FROM r WHERE k = 101
-- new database
CREATE TABLE f (k BIGINT, s VARCHAR, d DATE) PARTITION BY (bucket(4, k))
CREATE TABLE d (k BIGINT, v BIGINT)
INSERT INTO d VALUES (1, 1), (2, 2)
SELECT count(*) FROM f JOIN d ON f.k = d.k WHERE d.v = 1
INSERT INTO d VALUES (3, 1)
-- new database
CREATE TABLE h (k BIGINT, v BIGINT) PARTITION BY (bucket(4, k))
INSERT INTO h SELECT value, 1 FROM generate_series(1, 100) AS g(value)
SELECT count(*) FROM h
SELECT count(*), sum(w) FROM h
-- new database
CREATE TABLE t (k BIGINT PRIMARY KEY, a BIGINT, b BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE u (k BIGINT PRIMARY KEY)
SELECT count(*), count(DISTINCT a), bool_and(b = (k + 10000) * a) FROM t
CREATE TABLE t (l STRUCT<a BIGINT>[])
INSERT INTO t SELECT [named_struct('a', 1)]
INSERT INTO t SELECT [named_struct('a', 2, 'b', 3)]
SELECT e['a'], e['b'] FROM (SELECT unnest(l) AS e FROM t)
CREATE TABLE t (k BIGINT, v INT) PARTITION BY (bucket(3, k))
INSERT INTO t SELECT value, 1 FROM range(0, 30)
INSERT INTO t VALUES (1, 5000000000)
INSERT INTO t SELECT named_struct('a', 1)
CREATE TABLE t (k BIGINT) WITH (sort_columns = 'k', cayenne_scan_concurrency = 'off')
SELECT count(*) FROM t WHERE k BETWEEN 8000 AND 8999
INSERT INTO u VALUES (1), (1), (2), (1)
-- new database
CREATE TABLE c (k BIGINT, v BIGINT) WITH (cayenne_compaction_trigger_files = 2, cayenne_compaction_background_interval_ms = 50, cayenne_cluster_by = 'k') PARTITION BY (bucket(2, k))
SELECT coalesce(sum(v), 0) * 2 + count(*) % 2 FROM c
SELECT count(*) * 1000 + count(DISTINCT k) FROM c
values are wrong
-- new database
SELECT count(*) FROM generate_series(1, 90) AS g(value)
-- new database
CREATE TABLE d (k BIGINT, v BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE x AS SELECT 1 AS k
CREATE TABLE m (k BIGINT, s VARCHAR) PARTITION BY (bucket(2, k))
INSERT INTO d VALUES (1, 1)
SELECT count(*) FROM d
SELECT array_length(array_agg(s ORDER BY s)) FROM m
SELECT count(*) FROM m
-- new database
CREATE TABLE n (k BIGINT, at BIGINT, v BIGINT, PRIMARY KEY (k)) CLUSTER BY (at, v)
CREATE TABLE i (k BIGINT, d INTERVAL) WITH (unsupported_type_action = 'string')
CREATE TABLE j WITH (unsupported_type_action = 'string') AS SELECT INTERVAL '3 days' AS d
CREATE TABLE x (d INTERVAL[])
INSERT INTO n VALUES (1, 5, 50), (1, 4, 40)
SELECT v FROM n
WITH (cayenne_pk_keyset_cache_mb = 1, cayenne_compaction_max_levels = 2, sort_columns = 'at', cayenne_target_file_size_mb = 1, cayenne_compression_strategy = 'zstd', time_column = 'at')
INSERT INTO i VALUES (1, INTERVAL '2 days'), (2, NULL)
SELECT count(*) FROM i WHERE d LIKE '%2 days%'
SELECT count(*) FROM j WHERE d LIKE '%3 days%'
CREATE TABLE x (k BIGINT) WITH (sort_columns = 'z')
CREATE TABLE x (k BIGINT) WITH (sort_columns = 'k, k')
CREATE TABLE x (k BIGINT, l BIGINT[]) WITH (sort_columns = 'l')
CREATE TABLE x (k BIGINT) WITH (sort_columns = 'k', cayenne_cluster_by = 'k')
CREATE TABLE x (k BIGINT) WITH (sort_columns = 'k') CLUSTER BY (k)
CREATE TABLE x (k BIGINT) CLUSTER BY (k + 1)
CREATE TABLE x (k BIGINT) CLUSTER BY (z)
CREATE TABLE x (k BIGINT) WITH (time_column = 'k')
CREATE TABLE x (k BIGINT) WITH (cayenne_pk_keyset_cache_mb = 5)
CREATE TABLE x (k BIGINT, s VARCHAR, PRIMARY KEY (k)) WITH (time_column = 's')
CREATE TABLE x (k BIGINT) WITH (cayenne_datalake_clustering_columns = 'k')
CREATE TABLE x (k BIGINT) WITH (cayenne_footer_cache_mb = 5)
CREATE TABLE x (k BIGINT) WITH (cayenne_compaction_max_levels = 0)
CREATE TABLE x (k BIGINT) WITH (unsupported_type_action = 'ignore')
-- new database
CREATE TABLE v (id BIGINT, s TEXT, PRIMARY KEY (s)) PARTITION BY (bucket(2, s))
SELECT CAST('?' AS INT)
SELECT CAST(s AS INT) FROM v WHERE id = #
SELECT CAST(s AS DATE) FROM v WHERE id = #
SELECT CAST(s AS INT) AS n, count(*) FROM v WHERE id = # GROUP BY n
SELECT assert(FALSE, '?')
SELECT assert(id < 0, s) FROM v WHERE id = #
SELECT digest(s, '?') FROM v
SELECT get_field(named_struct('a', id), '?') FROM v
SELECT regexp_count(s, '(' || s || '([') FROM v WHERE id = #
SELECT "?" FROM v
SELECT "?"(1)
SELECT * FROM "?"
SELECT sum(id) OVER (ORDER BY CAST(id AS INT) RANGE '?' PRECEDING) FROM v
INSERT INTO v (id) VALUES ('?')
INSERT INTO v (id) SELECT CAST(s AS BIGINT) FROM v WHERE id = #
-- new database
CREATE TABLE t (k INT PRIMARY KEY, v INT) PARTITION BY (bucket(2, k))
INSERT INTO t VALUES (0, 0)
INSERT INTO t (k, s) VALUES (-3, NULL)
SELECT d, s, m, y, l FROM t WHERE k = 0
SELECT v, d FROM t WHERE k IN (5, 6)
SELECT d, count(*) FROM t GROUP BY d
SELECT count(*) FROM t WHERE d = 7 AND s LIKE 'more%' AND m > 1 AND y AND ts <= now()
SELECT k FROM t WHERE d IS NULL OR d <> 7
SELECT min(d), max(d), count(d), count(DISTINCT ts), sum(l[2]) FROM t
SELECT d FROM t ORDER BY d LIMIT 1
SELECT * FROM t WHERE k = 2
SELECT sum(v), count(DISTINCT u), count(DISTINCT n), count(*) FILTER (WHERE g = v + 7) FROM t
SELECT bad FROM t
-- new database
CREATE TABLE t (k INT PRIMARY KEY, flag BOOLEAN, s TEXT)
CREATE TABLE c (flag BOOLEAN CHECK (flag IN ('t')))
INSERT INTO t VALUES (1, true, 'true'), (2, false, 'f'), (3, NULL, NULL)
SELECT flag = 't', flag IS DISTINCT FROM 't', nullif(flag, 't') FROM t WHERE k = 2
SELECT flag IN ('t'), count(*) FROM t WHERE k < 3 GROUP BY flag IN ('t') ORDER BY 1
SELECT k FROM t GROUP BY k HAVING bool_and(flag) = 't'
SELECT k FROM t WHERE flag = 'maybe'
SELECT k FROM t WHERE flag IN ('t', '')
SELECT k FROM t WHERE flag = s
INSERT INTO c VALUES (true)
INSERT INTO c VALUES (false)
-- new database
CREATE TABLE t (k INT, s VARCHAR) PARTITION BY (bucket(2, k))
CREATE TABLE z (k INT, t TIMESTAMPTZ NOT NULL) PARTITION BY (bucket(2, k))
CREATE TABLE v (a INT)
CREATE TABLE u AS SELECT k FROM w WHERE n = 2
CREATE TABLE instants AS SELECT TIMESTAMPTZ '2024-01-01T01:00:00Z' AS at
CREATE TABLE mornings (at TIMESTAMPTZ CHECK (extract(hour FROM at) < 12))
CREATE TABLE e (k INT, ts TIMESTAMPTZ) PARTITION BY (bucket(4, k))
INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'b')
SELECT sum(n) FROM v
WITH t AS (SELECT 100 AS k, 'x' AS s) SELECT sum(n) FROM v
CREATE TABLE t AS SELECT 10 AS k
SELECT current_schema() || current_database() || current_user
INSERT INTO z VALUES (1, '2024-03-30 02:30:00'), (2, '2024-03-30 12:00:00'), (3, '2024-10-26 02:30:00')
INSERT INTO z VALUES (4, '2024-10-27 02:45:00+02:00'), (5, '2024-10-28 02:30:00')
SELECT to_unixtime(t + INTERVAL '1 day') FROM z WHERE k < 4 ORDER BY k
SELECT to_unixtime(t - (k - 4) * INTERVAL '1 day') FROM z WHERE k > 3 ORDER BY k
SELECT to_unixtime(INTERVAL '1 month 2 days 1 hour' + TIMESTAMPTZ '2024-01-31 02:30:00')
SELECT to_unixtime(TIMESTAMPTZ '2024-05-31 02:30:00' - INTERVAL '2 months')
SELECT count(*) FROM z GROUP BY ROLLUP (t + INTERVAL '1 day') ORDER BY 1
SELECT k FROM z WHERE t + INTERVAL '1 day' < '2024-03-31 12:00:00'
SELECT count(*) FROM z a JOIN z b ON b.t BETWEEN a.t AND a.t + INTERVAL '1 day'
SELECT count(*) OVER (ORDER BY t RANGE BETWEEN CURRENT ROW AND INTERVAL '1 day' FOLLOWING) FROM z ORDER BY k
SELECT count(*) OVER (ORDER BY t RANGE INTERVAL '1 day' PRECEDING) FROM z ORDER BY k
SELECT to_unixtime(d) FROM generate_series(TIMESTAMPTZ '2024-03-30 02:30:00', TIMESTAMPTZ '2024-04-01 03:30:00', INTERVAL '1 day') s(d) ORDER BY d
SELECT count(*) FROM z JOIN generate_series(TIMESTAMPTZ '2024-10-28 02:30:00', TIMESTAMPTZ '2024-10-01 00:00:00', INTERVAL '-1 day') s(d) ON d = t
SELECT cardinality(generate_series(t, t + INTERVAL '80 hours', INTERVAL '1 day')) FROM z
SELECT cardinality(range(t, t + INTERVAL '3 days', INTERVAL '1 day')) FROM z WHERE k = 3
SELECT approx_distinct(k) OVER (ORDER BY t RANGE INTERVAL '1 day' PRECEDING) FROM z
SELECT approx_distinct(k) OVER (ORDER BY t RANGE INTERVAL '1 day' PRECEDING) FROM z WHERE k < 5 ORDER BY k
INSERT INTO u SELECT k FROM v WHERE s = 'a'
SELECT k FROM u
SELECT count(*) FROM (SELECT * FROM v UNION ALL SELECT 9, 'z')
SELECT * FROM v
CREATE TABLE t AS SELECT 'q' AS s, 7 AS k
SELECT CAST(extract(hour FROM ts) AS INT) FROM e ORDER BY k
INSERT INTO mornings SELECT at FROM instants
INSERT INTO e VALUES (1, '2024-03-10 03:30:00+00:00'), (2, '2024-03-10 12:00:00+00:00')
INSERT INTO e VALUES (3, '2024-07-01 00:00:00'), (4, NULL), (5, NULL)
SELECT CAST(ts AS DATE) FROM e WHERE k < 4 ORDER BY k
SELECT to_unixtime(date_trunc('day', ts)) FROM e WHERE k < 3 ORDER BY k
SELECT CAST(ts AS TIMESTAMP) FROM e WHERE k = 1
SELECT k FROM e WHERE ts < DATE '2024-03-10'
SELECT k FROM e WHERE ts >= '2024-03-10 08:00:00' AND ts < TIMESTAMP '2024-07-01 00:00:01' ORDER BY k
SELECT to_unixtime(CAST(TIMESTAMP '2024-03-10 02:30:00' AS TIMESTAMPTZ))
SELECT to_unixtime(CAST(TIMESTAMP '2024-11-03 01:30:00' AS TIMESTAMPTZ))
SELECT CAST(extract(hour FROM (TIMESTAMP '2024-01-01 12:00:00' AT TIME ZONE 'UTC')) AS INT)
SELECT ts FROM e WHERE k = 1
SELECT current_date = CAST(now() AT TIME ZONE current_setting('TimeZone') AS DATE)
SELECT CAST(now() AS TIMESTAMP) = (now() AT TIME ZONE 'America/New_York')
SELECT to_unixtime(ts) FROM e WHERE k > 2 ORDER BY k
-- new database
CREATE TABLE kv (key VARCHAR(20), value TEXT, index BIGINT, spatial DECIMAL(3, 1), PRIMARY KEY (key))
CREATE TABLE like_kv (LIKE kv, partition INT)
CREATE TABLE words (top INT, sort INT, cluster INT, view INT, interval INT, exclude INT)
CREATE TABLE t (id INT, n INT)
CREATE TABLE s.t (id INT, n INT)
CREATE TABLE m (id INT, n INT, list INT[])
CREATE TABLE l (id INT PRIMARY KEY, b BYTEA, ts ARROW('Timestamp(ms, "America/Denver")'))
CREATE TABLE IF NOT EXISTS x (a TEXT COLLATE NOCASE)
CREATE TABLE x (a INT PRIMARY KEY, b INT PRIMARY KEY)
CREATE TABLE options (a INT PRIMARY KEY, PRIMARY KEY (a)) WITH (replicas = 1)
INSERT INTO kv (key, value, index, spatial, fulltext) VALUES ('a', 'b', 1, 2.5, 'c')
SELECT key, value, index, spatial, fulltext FROM kv
INSERT INTO words (top, sort, cluster, view, interval, exclude) VALUES (1, 2, 3, 4, 5, 6)
SELECT top, sort + 1, cluster, view, interval, exclude FROM words WHERE interval > 1
SELECT TOP 1 max(interval), INTERVAL '1' DAY > INTERVAL '1' HOUR, FROM words
INSERT INTO t VALUES (1, 10)
SELECT public.t.* FROM t
SELECT T.* FROM s.t ORDER BY id DESC
SELECT q.n FROM (SELECT t.* FROM s.t) q JOIN t USING (id)
SELECT s.t.* FROM t
SELECT * REPLACE (n + 1 AS N) FROM t
SELECT * REPLACE (2 AS Big) FROM (SELECT 1 AS "Big") q
SELECT * REPLACE (n + 1 AS m) FROM t
SELECT * FROM (WITH q AS (SELECT * REPLACE (1 AS m) FROM t) SELECT * FROM q x) y
SELECT * FROM (WITH unused AS (SELECT * REPLACE (1 AS n) FROM t), q AS (SELECT 2) SELECT * FROM q) y
SELECT id, n FROM m ORDER BY id
SELECT id FROM m ORDER BY id
SELECT encode(b, 'hex'), ts = '2024-07-01 12:00:00Z' FROM l
SELECT encode(b, 'hex'), ts = '2024-07-02 12:00:00Z' FROM l
SELECT encode((ARRAY['\x41', NULL]::BYTEA[])[1], 'hex')
CREATE TABLE x (a INT, KEY by_a (a))
CREATE TABLE x AS SELECT quantile_cont(n, 0.5 ORDER BY id DESC) FROM t
CREATE TABLE IF NOT EXISTS t (a TEXT COLLATE NOCASE, b TIMESTAMP ON UPDATE now())
SELECT quantile_cont(n, 0.5 ORDER BY id) = 11 FROM t
SELECT * FROM t WHERE id IS DISTINCT FROM 2 AND n < 1_000
-- new database
CREATE TABLE u (id INT PRIMARY KEY, email TEXT UNIQUE, n INT DEFAULT 7 CHECK (n >= 0))
CREATE TABLE d (k INT DEFAULT 1, token TEXT DEFAULT uuid(), at TIMESTAMP NOT NULL DEFAULT now(), note TEXT DEFAULT 'it''''s', CONSTRAINT small CHECK (d.k < 100)) PARTITION BY (bucket(3, k))
CREATE TABLE x (a INT DEFAULT 'one')
CREATE TABLE c (a INT NOT NULL DEFAULT 1, b INT, CHECK (a < b))
CREATE TABLE bare (LIKE c, extra INT)
CREATE TABLE whole (LIKE c INCLUDING ALL)
CREATE TABLE firsts (k INT PRIMARY KEY, v INT UNIQUE, w INT)
CREATE TABLE m (k INT PRIMARY KEY, v INT) PARTITION BY (bucket(2, k))
CREATE TABLE l (k INT UNIQUE CHECK (k > 0), token TEXT NOT NULL DEFAULT uuid())
CREATE TABLE q (k INT UNIQUE, n INT) PARTITION BY (bucket(2, k))
CREATE TABLE p (k INT PRIMARY KEY, n INT)
INSERT INTO u VALUES (4, 'd', NULL), (5, 'e', -1)
INSERT INTO u VALUES (4, 'x', 0), (5, 'x', 0)
SELECT * FROM u
INSERT INTO d (k) SELECT value FROM generate_series(2, 9)
SELECT count(DISTINCT token), count(at), count(note) FROM d
INSERT INTO d (k) SELECT value FROM generate_series(90, 100)
SELECT sum(size) FROM d
SELECT bad FROM d
CREATE TABLE x (a UUID DEFAULT 'one')
CREATE TABLE x (a JSON DEFAULT '{')
CREATE TABLE x (a INT, b INT DEFAULT a)
CREATE TABLE x (a INT CHECK (a > random()))
CREATE TABLE x (a INT CHECK (a IN (SELECT k FROM d)))
CREATE TABLE x (a INT CHECK (a + 1))
CREATE TABLE x (a INT, b INT UNIQUE) PARTITION BY (bucket(2, a)) AS SELECT value, 1 FROM range(9)
CREATE TABLE x (a INT UNIQUE) AS VALUES (1), (1)
INSERT INTO c VALUES (1, 2), (1, 3), (2, NULL)
INSERT INTO c VALUES (9, 4)
INSERT INTO c VALUES (0, 3)
INSERT INTO bare VALUES (9, 4, 0), (9, 4, 0)
INSERT INTO bare (z) VALUES (1)
INSERT INTO m VALUES (1, 10), (2, 20), (4, 40)
INSERT INTO m (k) VALUES (5)
SELECT * FROM m
SELECT count(*), count(DISTINCT token) FROM l
SELECT token FROM l WHERE k = 5
INSERT INTO q VALUES (1, 0)
INSERT INTO q VALUES (3, 0)
INSERT INTO q VALUES (4, 0), (5, 0), (6, 0)
INSERT INTO q VALUES (7, -1)
SELECT k FROM q
-- new database
CREATE TABLE g (n INT GENERATED ALWAYS AS IDENTITY, a INT, b INT GENERATED ALWAYS AS (a * 2) STORED)
CREATE TABLE e (n SMALLINT GENERATED ALWAYS AS IDENTITY (START WITH 32767))
CREATE TABLE u (id BIGSERIAL PRIMARY KEY, mail TEXT, seen TEXT, folded TEXT NOT NULL GENERATED ALWAYS AS (lower(mail)) STORED UNIQUE CHECK (folded <> 'x'))
CREATE TABLE x (a TEXT GENERATED ALWAYS AS IDENTITY)
CREATE TABLE k (id SERIAL PRIMARY KEY, v INT) PARTITION BY (bucket(2, id))
CREATE TABLE my (n INT UNSIGNED AUTO_INCREMENT COMMENT 'it''s', odd INT AS (n % 2)) PARTITION BY (odd)
CREATE TABLE zero (n INT IDENTITY(0, 1))
CREATE TABLE strict (a INT NOT NULL) AS SELECT NULL
CREATE TABLE twin (LIKE my INCLUDING IDENTITY)
CREATE TABLE t (n BIGINT GENERATED ALWAYS AS IDENTITY, a INT, b INT NOT NULL GENERATED ALWAYS AS (n + a) STORED) PARTITION BY (bucket(2, n))
INSERT INTO g (a) VALUES (4)
SELECT * FROM g
INSERT INTO g (n, a) VALUES (9, 1)
INSERT INTO g (a, b) SELECT 1, 2
INSERT INTO g (id) VALUES (NULL)
INSERT INTO g (id) SELECT nullif(b, 2) FROM g
INSERT INTO g (b) VALUES (1)
INSERT INTO u (mail) VALUES ('BOB')
INSERT INTO u (mail) VALUES ('X')
INSERT INTO u (seen) VALUES ('-')
CREATE TABLE x (a INT GENERATED ALWAYS AS IDENTITY (INCREMENT 0))
CREATE TABLE x (a DATE GENERATED ALWAYS AS (current_date) STORED)
CREATE TABLE x (a REAL GENERATED ALWAYS AS (random()) STORED)
CREATE TABLE x (a INT GENERATED ALWAYS AS (1) STORED, b INT GENERATED ALWAYS AS (a) STORED)
INSERT INTO k VALUES (1, 0), (7, 0)
INSERT INTO my (n) VALUES (4), (NULL)
SELECT n FROM my WHERE odd = 1
INSERT INTO zero VALUES ($1)
INSERT INTO t (a) VALUES (1)
INSERT INTO t (a) VALUES ($1)
INSERT INTO t (a) SELECT value FROM generate_series(1, 9978)
SELECT count(*), count(DISTINCT n), count(*) FILTER (WHERE b = n + a) FROM t
SELECT max(n) FROM t
-- new database
CREATE TABLE IF NOT EXISTS t (k INT PRIMARY KEY, s VARCHAR(2))
CREATE TABLE IF NOT EXISTS a (k INT(11)[])
CREATE TABLE IF NOT EXISTS a (k INT, CONSTRAINT pk PRIMARY KEY (k))
CREATE TABLE IF NOT EXISTS a (k INT, PRIMARY KEY (k DESC))
CREATE TABLE IF NOT EXISTS a (k INT, PRIMARY KEY (k) DEFERRABLE)
INSERT INTO t VALUES (1, CAST('a' AS CHAR(1)))
SELECT s FROM t WITH (NOLOCK) WHERE k = 1
SELECT k FROM t DISTRIBUTE BY k
SELECT t.k FROM t GLOBAL JOIN t AS u ON t.k = u.k
SELECT row_number() IGNORE NULLS OVER () FROM t
CREATE TABLE IF NOT EXISTS t (s TEXT COLLATE NOCASE)
-- new database
CREATE TABLE t (id UUID PRIMARY KEY, doc JSONB) PARTITION BY (bucket(4, id))
CREATE TABLE c AS SELECT id, doc->0 AS head, CAST(parent AS VARCHAR) AS parent FROM t
INSERT INTO t VALUES ('{}', '[2]')
SELECT id FROM t ORDER BY id
SELECT count(*) FROM t WHERE id = ANY(['{}'])
SELECT count(*) FROM t WHERE id <> ALL(['{}'])
SELECT count(*) FROM t WHERE id IN (SELECT '{}')
SELECT id FROM t WHERE id = ANY(string_to_array('a,b', ','))
SELECT doc FROM t WHERE id = '{}'
SELECT count(*) FROM t a JOIN t b ON a.parent = b.id
-- new database
CREATE TABLE u (id INT PRIMARY KEY, email TEXT UNIQUE, n INT) PARTITION BY (id)
CREATE TABLE l (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE t (id INT PRIMARY KEY, v INT UNIQUE) AS VALUES (0, 0)
INSERT INTO u VALUES (1, 'a', 0), (2, 'b', 0), (3, NULL, 0), (4, NULL, 0)
INSERT INTO u VALUES (5, 'a', 0)
INSERT INTO u VALUES (5, 'x', 0), (6, 'x', 0)
INSERT INTO l SELECT value, value FROM range(5000)
INSERT INTO l SELECT k + 5000, v + 4999 FROM l
INSERT INTO l SELECT k + 5000, v + 4999 FROM l WHERE k < 1001
INSERT INTO l SELECT k + 5000, v + 4999 FROM l WHERE k < 9
SELECT count(*), count(DISTINCT v), min(k) FROM l
SELECT count(*), sum(v) FROM l
INSERT INTO l SELECT 20, v + 20 FROM l ORDER BY k * 7 % 10
SELECT v FROM l WHERE k = 20
INSERT INTO u VALUES (5, 'b', 0)
INSERT INTO u VALUES (6, 'f', 0)
INSERT INTO u VALUES (7, 'g', 0)
INSERT INTO u VALUES (8, 'g', 0)
INSERT INTO u VALUES (9, 'g', 0)
SELECT id, email FROM u WHERE email IS NOT NULL
INSERT INTO t SELECT -1 - value, value FROM range(1)
SELECT count(*), count(DISTINCT v) FROM t
-- new database
CREATE TABLE k_rows (id BIGINT, g BIGINT, text VARCHAR) PARTITION BY (bucket(16, id))
SELECT count(*), sum(id), min(text), max(text) FROM k_rows
SELECT g, count(*), sum(id) FROM k_rows GROUP BY g
SELECT count(*), sum(a.id) FROM k_rows a JOIN k_rows b ON a.id = b.id + 1 WHERE b.g < 50
SELECT id, text FROM k_rows ORDER BY id DESC LIMIT 100
SELECT id, g, text FROM k_rows
INSERT INTO k_rows SELECT value, value % 1000, 'text of row ' || CAST(value AS VARCHAR) FROM generate_series(1, {ROWS}) AS g(value)
SELECT sum(id) FROM k_rows
SELECT id, repeat(text, 10) || unnest(range(0, 100)) FROM k_rows
-- new database
CREATE TABLE t (k BIGINT PRIMARY KEY, s TEXT) PARTITION BY (bucket(2, k))
SELECT max(s || 'x') FROM t
SELECT s FROM t WHERE k = 78
SELECT sum(k) FROM t WHERE v >= k
-- new database
WITH (replicas = 3) PARTITION BY (bucket(3, k))
-- new database
CREATE TABLE t (id BIGINT, code TEXT) WITH (indexes = 'code', replicas = 2) PARTITION BY (bucket(3, id))
CREATE TABLE wanted (code TEXT) WITH (replicas = 2)
SELECT count(t.id), sum(t.id) FROM wanted w LEFT JOIN t ON t.code = w.code
INSERT INTO t SELECT value, CAST(value % 5000 AS TEXT) FROM range(0, {ROWS})
INSERT INTO wanted SELECT CAST(value AS TEXT) FROM range(0, 5000, 251)
-- new database
-- new database
WITH (replicas = 2) PARTITION BY (bucket(3, k))
-- new database
SELECT to_unixtime(now())
-- new database
CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t VALUES (1, 0), (2, 0)
SELECT v FROM t WHERE id = 1
SELECT concat(id, ':', v) FROM t
-- new database
SELECT * FROM $t
-- new database
SELECT sum(amount) FROM $t
SELECT CAST(max(reading) AS BIGINT) FROM $t
SELECT id + 1, zip, arrow_typeof(zip) LIKE '%Utf8%' FROM $t
SELECT zip, arrow_typeof(zip) LIKE '%Utf8%' FROM $t
-- new database
SELECT id, name, CAST(price AS DOUBLE) FROM $t
SELECT CAST(sum(id) AS DOUBLE), count(note) FROM $t
values that a double would change
SELECT count(*), sum(id), min(length(note)), max(length(note)) FROM $t
SELECT id, amount FROM $t WHERE amount <> '1'
-- new database
CREATE TABLE customers (id BIGINT, city TEXT) PARTITION BY (bucket(3, id))
CREATE TABLE AS and INSERT from files
CREATE TABLE gaps (t INT, x INT, y TEXT)
INSERT INTO customers VALUES (1, 'Oslo'), (2, 'Rome'), (3, 'Lima')
SELECT t, count(x), count(y) FROM gaps GROUP BY t
-- new database
CREATE TABLE filled (k INT DEFAULT 7 PRIMARY KEY, n INT, id TEXT)
CREATE TABLE positive (id INT CHECK (id > 2))
CREATE TABLE t (k INT NOT NULL, v TEXT)
SELECT * FROM 東京
WITH (pk_conflict_detection = 'none')
-- new database
SELECT sum(year), count(region) FROM $t
SELECT id FROM $t WHERE year = 2025
SELECT DISTINCT arrow_typeof(day) FROM $t
SELECT id FROM $t
-- new database
CREATE TABLE rewritten_copy (a BIGINT, b BIGINT)
CREATE TABLE kept (id INT, amount INT) PARTITION BY (bucket(3, id))
SELECT a, b FROM rewritten_copy
INSERT INTO kept VALUES (1, 10), (2, 20)
SELECT * FROM kept
-- new database
SELECT k, coalesce(x, 0) FROM $t
SELECT k, x * 2 = 5000 FROM $t
SELECT to_date(d, '%m-%d-%Y') FROM $t
SELECT CAST(translate(n, '０１２３４５６７８９', '0123456789') AS INT) FROM $t
SELECT max(d), sum(x) FROM $t
-- new database
SELECT id, name, CAST(price AS DOUBLE), day FROM $t
SELECT count(*), count(id) FROM $t
-- new database
SELECT v FROM $t
SELECT CAST(v AS TIMESTAMP) FROM $t WHERE id >= 999
SELECT count(*), count(v), max(v) FROM $t
SELECT count(*), CAST(sum(v) AS DOUBLE) FROM $t
SELECT v, count(*) FROM $t GROUP BY v
SELECT count(*), count(note), max(note) FROM $t
SELECT CAST(extract(epoch FROM v) AS BIGINT) FROM $t
SELECT arrow_typeof(v) LIKE 'Timestamp(%,%)' FROM $t
SELECT id FROM $t WHERE v > now()
SELECT v FROM $t WHERE v > now()
SELECT id FROM $t WHERE v = TIMESTAMP '2999-12-31 00:00:00'
SELECT a FROM $t
SELECT a, b FROM $t
SELECT id, name IS NULL FROM $t
SELECT name FROM $t
-- new database
SELECT v FROM $t WHERE v = '{UUID}'
SELECT id FROM $t WHERE v IS NOT NULL
SELECT id, v > 0 FROM $t
SELECT count(id), count(v) FROM $t
-- new database
CREATE TABLE large {BUCKETS} AS SELECT value AS k FROM range(480000)
CREATE TABLE u (k INT PRIMARY KEY, v TEXT) PARTITION BY (bucket(8, k))
CREATE TABLE t (k BIGINT) WITH (replicas = 2) {BUCKETS}
SELECT v * 2 FROM t WHERE v IS NOT NULL
SELECT DISTINCT CAST(v AS INT) FROM t WHERE v % 3 = 0
SELECT v FROM t WHERE k < 9
SELECT v FROM t WHERE k < 10
SELECT v FROM t WHERE k = 9
SELECT v FROM t WHERE k % 2 = 2
SELECT count(*) FROM t WHERE v NOT IN (SELECT max(k % 3) FROM large)
SELECT v FROM t LIMIT 9
SELECT v FROM t WHERE random() < 0.5
SELECT min(v::INT), max(v::INT) FROM u
INSERT INTO t SELECT value FROM range(8000)
-- new database
CREATE TABLE items (k bigint PRIMARY KEY, v bigint)
SELECT k, v FROM items
-- new database
SELECT # AS x
SELECT # % 7
(SELECT @)
(SELECT k + k AS k FROM @)
SELECT coalesce(v, k) AS v, k FROM @
SELECT CASE WHEN k >= 0 THEN v + 1 END AS v, k FROM @
SELECT v + k - k AS v, k FROM @
SELECT * FROM @ UNION ALL SELECT * FROM @
SELECT sum(v) FROM @ WHERE v >= 0
SELECT 100 + #, 1, 'y'
-- new database
CREATE TABLE t (k BIGINT, v BIGINT, s VARCHAR) PARTITION BY (bucket(4, k))
INSERT INTO t SELECT value, nullif(value % 10, 0), 'x' FROM range(100)
SELECT count(*) FROM t WHERE k < 10
-- new database
CREATE TABLE p (k INT) PARTITION BY (k + length(repeat('x', 2000000000)))
SELECT * FROM @
SELECT 1 AS a
SELECT struct(a, a) AS a FROM (@)
SELECT struct(k, k) AS k FROM @
SELECT 1 FROM @
SELECT [named_struct('x', a, 'y', a)] AS a FROM (@)
SELECT [1] AS a
SELECT arrow_cast(NULL, '{}Int64{}')
SELECT k || CAST(k AS VARCHAR) AS k FROM @
SELECT max(length(k)) FROM @
SELECT arrow_cast(NULL, 'FixedSizeList(2000000000, Int64)') IS NULL
INSERT INTO p VALUES (1)
-- new database
CREATE TABLE t (k INT PRIMARY KEY, n BIGINT CHECK (n >= 0), pad TEXT) PARTITION BY (bucket(8, k))
CREATE TABLE u (k INT, n BIGINT UNIQUE, pad TEXT)
CREATE TABLE one (k INT PRIMARY KEY, n BIGINT, pad TEXT)
SELECT min(n) FROM t
SELECT sum(n) FROM one
CREATE TABLE t (k INT, n BIGINT, pad TEXT, g BIGINT AS (n + k) NOT NULL) PARTITION BY (bucket(8, g))
SELECT sum(g) FROM t
CREATE TABLE t (k INT, n BIGINT, pad TEXT) PARTITION BY (bucket(4, k))
-- new database
SELECT value AS id, CASE value % 40 WHEN 0 THEN NULL WHEN 1 THEN '' ELSE 'region/' || CAST(value % 40 AS VARCHAR) END AS region FROM generate_series(1, 4000) AS g(value)
-- new database
CREATE TABLE events (id BIGINT)
SELECT count(id) FROM events
-- new database
CREATE TABLE buckets (k BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE days (d BIGINT) PARTITION BY (d)
INSERT INTO buckets SELECT value FROM range(100)
INSERT INTO days SELECT value FROM range(20)
SELECT count(*) FROM days
SELECT sum(d) FROM days
INSERT INTO days VALUES (3)
-- new database
CREATE TABLE t (k BIGINT) PARTITION BY (k)
CREATE TABLE u (k BIGINT) PARTITION BY (bucket(65536, k))
CREATE TABLE keyed (k BIGINT PRIMARY KEY) PARTITION BY (k)
INSERT INTO t VALUES (-1)
SELECT value AS k FROM range(0, {TOO_MANY})
INSERT INTO t VALUES (-2)
INSERT INTO t VALUES (1), (2), (3), (4)
INSERT INTO t SELECT value FROM range(0, 300)
-- new database
CREATE TABLE t (p BIGINT, k BIGINT) PARTITION BY (bucket(4, p))
CREATE TABLE g AS SELECT value AS k FROM range(200000)
CREATE TABLE u (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(2, k))
SELECT count(*) FROM (SELECT k, rank() OVER (ORDER BY s) r FROM {WIDE}) WHERE r = k + 1
SELECT count(DISTINCT k) + count(DISTINCT p) + count(*) FROM t
SELECT k FROM g WHERE k + random() / 2 < 1
SELECT k, s, nth_value(k, 2) OVER (PARTITION BY k % 2) AS w FROM {WIDE}
SELECT count(*) FROM u
-- new database
CREATE TABLE t (p BIGINT, k BIGINT) PARTITION BY (bucket(4, p))
CREATE TABLE s (k BIGINT) WITH (cayenne_tail_max_bytes = 0)
SELECT k + 1 FROM s ORDER BY k DESC LIMIT 1
SELECT count(*) FROM s AS a JOIN s AS b ON a.k = b.k
SELECT count(*) FROM (SELECT s, count(*) AS n FROM {WIDE} GROUP BY s) WHERE n = 1
-- new database
CREATE TABLE m (id BIGINT NOT NULL, name TEXT, price DECIMAL(5, 2), day DATE) PARTITION BY (bucket(3, id))
CREATE TABLE k (k BIGINT, v BIGINT, PRIMARY KEY (k)) PARTITION BY (bucket(3, k))
CREATE TABLE n (a INT, a INT)
INSERT INTO m VALUES (1, 'one', 1.50, '2024-01-31'), (2, 'two', NULL, '2024-02-29'), (3, NULL, 3, NULL)
INSERT INTO k VALUES (1, 10), (2, 20)
SELECT 'abc
SELECT 1 +
SELECT id FROM m UNION SELECT id, name FROM m
SELECT nam FROM m
SELECT m.nam FROM m
SELECT x.id FROM m
SELECT id FROM m WHERE Nam = 'x'
SELECT id FROM m a, m b
SELECT 1 FROM m, m
WITH a AS (SELECT 1), a AS (SELECT 2) SELECT * FROM a
SELECT strlen('a')
SELECT lenght('a')
SELECT group_concat('a')
SELECT flor(1.5)
SELECT sum(name) FROM m
SELECT abs(1, 2)
SELECT id, count(*) FROM m
SELECT id FROM m WHERE count(*) > 1
SELECT name + day FROM m
SELECT id FROM m WHERE day = TRUE
SELECT CAST(day AS BOOLEAN) FROM m
SELECT 1 / 0
SELECT 1 / (id - 1) FROM m
SELECT 1 % (id - 1) FROM m
SELECT price / (id - 1) FROM m
SELECT CAST('x' AS INT)
SELECT CAST(name AS INT) FROM m
SELECT CAST(name AS BIGINT) FROM m WHERE id < 3 ORDER BY name
SELECT CAST(name AS DECIMAL(5, 2)) FROM m
SELECT CAST(name AS BOOLEAN) FROM m
SELECT CAST(name AS DATE) FROM m
SELECT CAST('2020-13-45' AS TIMESTAMP)
SELECT DATE 'soon'
SELECT INTERVAL 'soon'
SELECT CAST(300 AS TINYINT)
SELECT CAST(id + 300 AS TINYINT) FROM m
SELECT 9223372036854775807 + id FROM m
SELECT sum(9223372036854775807) FROM m
SELECT CAST(id + 123456 AS DECIMAL(5, 2)) FROM m
SELECT date_trunc('nonsense', day) FROM m
SELECT name FROM m WHERE name ~ '('
SELECT (SELECT id FROM m)
SELECT id, (SELECT k.k FROM k WHERE k.k <> m.id) FROM m
SELECT id, (SELECT max(k) FROM k WHERE k <> r) FROM (SELECT id, random() r FROM m) q
SELECT id FROM m ORDER BY 7
SELECT count(*) FROM m GROUP BY 9
SELECT id FROM m LIMIT -1
SELECT id FROM m WHERE (id, name) IN ((1, 2, 3))
SELECT id || 1 FROM m
SELECT id FROM m WHERE id IN (SELECT id, name FROM m)
SELECT substring(name) FROM m
FROM 2
SELECT * FROM m JOIN k ON m.id
SELECT id FROM m FOR UPDATE SKIP LOCKED
INSERT INTO m VALUES (NULL, 'x', 1, NULL)
INSERT INTO m (name) VALUES ('x')
INSERT INTO k VALUES (5, 1), (NULL, 1)
INSERT INTO m VALUES (4)
INSERT INTO m (id, name) VALUES (4)
INSERT INTO m (id, nope) VALUES (4, 1)
INSERT INTO m (id, id) VALUES (4, 4)
INSERT INTO m (id, price) VALUES (4, 123456)
INSERT INTO m (id, price) SELECT 4, id * 100000 FROM m
INSERT INTO m (id, day) VALUES (4, 'soon')
INSERT INTO m (id) VALUES ('x')
INSERT INTO m (id) SELECT 1 / (id - 1) FROM m
CREATE TABLE m (id INT)
CREATE TABLE n (a INT, PRIMARY KEY (b))
CREATE TABLE n (a NOTYPE)
CREATE TABLE n AS SELECT nope FROM m
CREATE TABLE n (a INT) PARTITION BY (bucket(4, b))
CREATE TABLE n (a INT CHECK (nope > 1))
CREATE TABLE n (a INT DEFAULT nope)
SELECT * FROM m ORDER BY id
SELECT * FROM k ORDER BY k
-- new database
CREATE TABLE w (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(6, k))
CREATE TABLE t (k BIGINT, v BIGINT, s VARCHAR) PARTITION BY (bucket(6, k))
CREATE TABLE u (k BIGINT, w BIGINT) PARTITION BY (bucket(6, k))
CREATE TABLE replicated (k BIGINT) WITH (replicas = 2) PARTITION BY (bucket(6, k))
SELECT sum(k) FROM replicated
SELECT v, count(*), sum(k) FROM t WHERE v < 2 GROUP BY v ORDER BY v
SELECT count(*), sum(w) FROM t JOIN u ON t.k = u.k
SELECT count(*), count(w) FROM t LEFT JOIN u ON t.k = u.k
SELECT count(*) FROM t JOIN u ON t.v = u.w
SELECT count(*) FROM t JOIN replicated r ON t.k = r.k
SELECT count(*) FROM generate_series(501, 5000) AS g(x) JOIN t ON x = k
SELECT count(*) FROM t WHERE k NOT IN (SELECT k FROM u)
SELECT s FROM t WHERE k = (SELECT max(k) FROM u)
SELECT k FROM t WHERE k IN (1, 2, 3, 4, 5) AND s LIKE '%3'
SELECT k FROM t WHERE s = 's77'
SELECT k FROM t ORDER BY k DESC LIMIT 2
SELECT count(*) FROM (SELECT k FROM t LIMIT 7)
SELECT first_value(k) IGNORE NULLS OVER (ORDER BY k DESC) FROM t WHERE k < 3
SELECT count(*), sum(v) FROM w
INSERT INTO w SELECT k, v FROM t
INSERT INTO t SELECT x, x % 10, 's' || CAST(x AS VARCHAR) FROM generate_series(1, 1000) AS g(x)
INSERT INTO u SELECT k, k FROM t WHERE k % 2 = 0
INSERT INTO replicated SELECT k FROM t
SELECT k FROM replicated
-- new database
CREATE TABLE t (k BIGINT, v BIGINT) WITH (replicas = 3) PARTITION BY (bucket(6, k))
SELECT value, value % 1000 FROM generate_series(1, {LARGE_ROWS})
INSERT INTO t SELECT value, 0 FROM generate_series(1, 100)
SELECT sum(b.v) FROM t a FULL JOIN t b ON a.k = b.k
-- new database
CREATE TABLE t (region INT, code INT, v INT, tags INT[]) WITH (indexes = 'code') PARTITION BY (region)
SELECT count(*), sum(id) FROM {TABLE}
INSERT INTO t SELECT value % 2, value, value, NULL FROM range(0, 100)
-- new database
CREATE TABLE u (v BIGINT, price DECIMAL(15, 2)) PARTITION BY (bucket(2, v))
CREATE TABLE wide (k BIGINT, s TEXT) PARTITION BY (bucket(4, k))
SELECT count(*), sum(v), max(price) FROM u
SELECT count(b.k) FROM (SELECT * FROM wide WHERE k % 1000 = 7 AND k * k < 50) a LEFT JOIN wide b ON a.s = b.s
-- new database
CREATE TABLE orders (k BIGINT, g BIGINT, v BIGINT) PARTITION BY (bucket(1, k))
CREATE TABLE readings (k BIGINT, f DOUBLE) PARTITION BY (bucket(1, k))
CREATE TABLE reals (k BIGINT, r REAL) PARTITION BY (bucket(1, k))
CREATE TABLE words (k BIGINT, s VARCHAR) PARTITION BY (bucket(1, k))
CREATE TABLE events (at TIMESTAMP, day DATE, kind VARCHAR) PARTITION BY (bucket(1, kind))
CREATE TABLE sales (k BIGINT, day DATE, kind VARCHAR, v BIGINT) PARTITION BY (bucket(2, k))
CREATE TABLE by_kind (kind VARCHAR, v BIGINT) PARTITION BY (kind)
CREATE TABLE kinds (kind VARCHAR, label VARCHAR)
INSERT INTO sales VALUES (1000, DATE '2024-05-01', 'k1', 1000)
SELECT count(*) FROM sales WHERE day >= DATE '2024-13-01' AND kind = 'k1'
INSERT INTO orders SELECT value, value % 4, value % 10 FROM range(100)
SELECT sum(k) FROM orders WHERE v = (SELECT max(v) FROM orders WHERE k > ?) AND k > ?
SELECT g, 100.0 * sum(k) / (SELECT sum(k) FROM orders WHERE k > ?) AS s FROM orders WHERE k > ? GROUP BY g
SELECT sum(k) FROM orders WHERE k > ? AND v > (SELECT avg(v) FROM orders)
SELECT k FROM orders WHERE k = (SELECT min(k) FROM orders WHERE v >= (SELECT max(v) FROM orders WHERE k < ?))
SELECT count(*) FROM orders WHERE k < (SELECT k FROM orders WHERE k > ?)
SELECT sum(k) FROM orders WHERE k > ? AND 500 / (k + 1) > (SELECT min(v) FROM orders WHERE k > ?)
INSERT INTO orders VALUES (100, 0, 10)
SELECT k FROM sales WHERE v > ? ORDER BY k LIMIT 3
SELECT k FROM sales WHERE v > ? ORDER BY k DESC LIMIT 5 OFFSET ?
SELECT k FROM sales ORDER BY v OFFSET ?
SELECT k FROM sales ORDER BY v LIMIT 0 OFFSET ?
SELECT k FROM sales ORDER BY v LIMIT NULL OFFSET ?
SELECT k FROM sales ORDER BY v LIMIT 5000000000 OFFSET ?
SELECT k FROM sales ORDER BY v OFFSET ? ROWS FETCH NEXT 2 ROWS ONLY
SELECT day, count(*) FROM sales WHERE v < (SELECT max(v) FROM sales) GROUP BY 1 ORDER BY 1 LIMIT 2 OFFSET ?
SELECT k FROM (SELECT k, v FROM sales ORDER BY v DESC) s LIMIT 2 OFFSET ?
SELECT 10 / (k - 7) AS q FROM (SELECT k FROM sales ORDER BY k) s LIMIT 2 OFFSET ?
SELECT k FROM sales ORDER BY v LIMIT 1 OFFSET $1
SELECT k FROM sales ORDER BY v LIMIT $1 OFFSET 5
(SELECT r FROM reals UNION ALL SELECT CAST(k AS DOUBLE) / 10 FROM reals) u
INSERT INTO words VALUES (1, 'abc'), (2, 'Abd'), (3, 'cab'), (4, 'a%'), (5, NULL)
INSERT INTO events VALUES (now(), current_date, 'a'), (now(), current_date - 100, 'b')
SELECT count(*) FROM events WHERE at <= now() AND day >= current_date - 7
SELECT count(*) FROM events WHERE day <> CAST(current_date AS TIMESTAMP) + INTERVAL '12 hours'
INSERT INTO sales SELECT value, DATE '2024-01-01' + CAST(value % 100 AS INT), 'k' || (value % 4), value FROM range(1000)
INSERT INTO by_kind SELECT kind, v FROM sales
INSERT INTO kinds VALUES ('k0', 'a'), ('k1', 'a'), ('k2', 'b'), ('k3', 'b')
-- new database
CREATE TABLE t (k BIGINT, v BIGINT) PARTITION BY (bucket(4, k))
SELECT a.k FROM t a JOIN t b ON a.v = b.k
SELECT a.k FROM t a JOIN t b ON a.v <> b.k
SELECT v, count(*) FROM t GROUP BY v
SELECT k FROM t ORDER BY v
SELECT count(*) OVER (PARTITION BY v) FROM t
SELECT * FROM (VALUES (2), (1)) v(n) ORDER BY n
SELECT k FROM t ORDER BY v LIMIT 3
SELECT rank() OVER (ORDER BY v) FROM t
INSERT INTO t SELECT value, value % 7 FROM generate_series(1, 100)
-- new database
CREATE TABLE fact (k BIGINT, d INT, far BIGINT, day DATE, v BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE dim (k BIGINT, d INT, far BIGINT, day DATE) PARTITION BY (bucket(4, k))
SELECT count(*), sum(v) FROM dim m JOIN fact f ON m.d = f.d
-- new database
CREATE TABLE fact (id BIGINT, a BIGINT, b BIGINT, c BIGINT, tag VARCHAR) PARTITION BY (bucket(4, id))
CREATE TABLE half (id BIGINT) PARTITION BY (bucket(4, id))
CREATE TABLE dim (k BIGINT, name VARCHAR)
SELECT f.id, x.name, y.name AS other FROM fact f JOIN dim x ON f.a = x.k JOIN dim y ON f.b = y.k JOIN dim z ON f.c = z.k WHERE z.name = 'n7'
SELECT v.* FROM (SELECT f.id, f.c, x.name, y.name AS other FROM dim y, fact f, dim x WHERE f.a = x.k AND f.b = y.k) v JOIN dim z ON v.c = z.k WHERE z.name = 'n7'
SELECT f.id FROM fact f JOIN half h ON f.id = h.id JOIN dim z ON f.c = z.k WHERE z.name = 'n7'
WITH w AS (SELECT a, count(*) c FROM fact GROUP BY a) SELECT * FROM w x JOIN w y USING (c)
-- new database
CREATE TABLE unrelated (k BIGINT)
CREATE TABLE p (k BIGINT, v BIGINT, d DECIMAL(18, 0)) PARTITION BY (k)
CREATE TABLE days (day DATE)
CREATE TABLE base AS SELECT 1 AS k
CREATE TABLE d AS SELECT 1 AS a
CREATE TABLE kept (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))
CREATE TABLE facts (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))
CREATE TABLE weights (v BIGINT, w BIGINT) PARTITION BY (bucket(1, v))
CREATE TABLE parts (k BIGINT, v BIGINT) PARTITION BY (k)
CREATE TABLE texts (k BIGINT, s VARCHAR) PARTITION BY (bucket(2, k))
CREATE TABLE t (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))
CREATE TABLE u AS SELECT value AS k FROM range(5) AS r(value)
SELECT sum(v) FROM t JOIN u ON t.k = u.k WHERE v < (SELECT max(v) FROM t)
INSERT INTO t VALUES (4, 40)
INSERT INTO t VALUES (9, 1)
INSERT INTO p VALUES (1, 2, 1), (2, 3, 2)
INSERT INTO p VALUES (3, 4, 900000000000000000), (2, 3, 2), (4, NULL, NULL)
SELECT count(*) FROM p
SELECT count(*) FROM p WHERE k = 3
SELECT count(*) FROM p WHERE v IS NULL
SELECT coalesce(max(v), 0) FROM p
SELECT count(*) FROM p WHERE d * d > 900000000000000000
SELECT count(*) FROM p a JOIN p b ON a.v = b.k
SELECT count(*) FROM p WHERE k NOT IN (SELECT v FROM p)
WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT v FROM r JOIN p ON k = n) SELECT max(n) FROM r
SELECT count(*) FROM p WHERE now() > TIMESTAMP '2000-01-01'
INSERT INTO p SELECT 1, value, 1 FROM range(2000)
WITH s AS (SELECT k, count(*) AS n FROM p GROUP BY k) SELECT count(*) FROM s a JOIN s b ON a.n = b.n
INSERT INTO p VALUES (2, 1, 1)
SELECT CAST(extract(year FROM max(coalesce(day, TIMESTAMP '2000-01-01'))) AS BIGINT) FROM days
INSERT INTO days VALUES (DATE '{}-01-01')
INSERT INTO base VALUES (2)
INSERT INTO unrelated VALUES (1)
SELECT count(*) FROM t WHERE k > $1
SELECT count(*) FROM t WHERE k > $1 + 0
SELECT count(*) FROM t JOIN u ON t.k = u.k WHERE t.k > $1
SELECT count(*) FROM t WHERE k IN ($1, 2)
SELECT sum(a) FROM (VALUES ($1), (2)) v(a)
SELECT k FROM t WHERE k IN (SELECT k FROM u)
SELECT * FROM d
WITH unused AS (SELECT * FROM d) SELECT 1
SELECT now()
SELECT (SELECT now()) FROM u LIMIT 1
SELECT random()
SELECT (SELECT random())
SELECT sum(k) AS s FROM kept GROUP BY v ORDER BY s DESC LIMIT 1
SELECT a + b FROM (SELECT min(k) AS a FROM kept), (SELECT max(v) AS b FROM kept)
SELECT count(*) FROM (SELECT k FROM kept ORDER BY k LIMIT 2) a LEFT JOIN kept b ON a.k = b.v
SELECT count(*) FROM kept WHERE random() < 2
INSERT INTO facts SELECT value, value % 10 FROM range(1000)
INSERT INTO weights SELECT value, 1 FROM range(10)
INSERT INTO parts VALUES (1, 5)
SELECT sum(w) FROM facts JOIN weights USING (v)
SELECT sum(v) FROM parts
SELECT sum(v) FROM (SELECT v FROM parts ORDER BY k LIMIT 100) p WHERE v >= 7
INSERT INTO facts VALUES (1000, 0)
SELECT count(*) FROM facts WHERE k > 5000
INSERT INTO facts VALUES (5001, 0)
SELECT count(*) FROM facts
INSERT INTO facts SELECT value, 0 FROM range(1500)
INSERT INTO parts VALUES (1, 7)
INSERT INTO parts VALUES (2, 6)
INSERT INTO parts VALUES (2, 7)
INSERT INTO parts VALUES (2, 8)
SELECT s FROM texts ORDER BY s
INSERT INTO t VALUES (1, 10), (2, 20), (3, 30)
-- new database
CREATE TABLE t (k BIGINT, g BIGINT, t TIMESTAMP) PARTITION BY (bucket(4, k))
SELECT a.k - b.k AS gap FROM t a ASOF JOIN t b ON a.g = b.g AND a.k > b.k
SELECT value, value % 2, TIMESTAMP '2024-01-01' + value * INTERVAL '1 hour' FROM range(1, 301)
-- new database
CREATE TABLE line (sale INT, item INT, amount INT) PARTITION BY (bucket(4, sale))
CREATE TABLE sale (id INT, flag INT) PARTITION BY (bucket(4, id))
CREATE TABLE item (id INT, color INT)
INSERT INTO sale SELECT value, value % 200 FROM generate_series(0, 1999)
INSERT INTO item SELECT value, value % 100 FROM generate_series(0, 999)
SELECT max(l.amount), max(s.flag) FROM sale s JOIN line l ON l.sale = s.id WHERE s.id IN (SELECT id FROM sale WHERE flag = 7)
SELECT max(l.amount), max(i.id) FROM item i JOIN line l ON l.item = i.id WHERE i.color = 7 AND l.sale IN (SELECT id FROM sale WHERE flag <> 8)
SELECT i.color, avg(l.amount), sum(CASE WHEN j.color > 7 THEN l.amount * 1.5 END) FROM line l LEFT JOIN item i ON l.item = i.id LEFT JOIN item j ON l.item = j.id GROUP BY ROLLUP (i.color)
SELECT (SELECT avg(b.color) FROM item b WHERE b.id < a.id) FROM item a
SELECT (SELECT b.color FROM item b WHERE b.id < a.id ORDER BY b.id DESC LIMIT 1) FROM item a
SELECT a.id FROM item a LEFT JOIN item b ON b.id > a.id WHERE b.id IS NULL
SELECT count(s.id), count(l.sale) FROM sale s FULL JOIN (SELECT sale, max(amount) AS most FROM line GROUP BY sale) l ON l.sale = s.id AND l.most = s.flag
-- new database
CREATE TABLE visit (id INT, guest INT, amount INT) PARTITION BY (bucket(4, id))
INSERT INTO visit SELECT value, value % 20, value % 97 FROM generate_series(1, 4000)
WITH t AS (SELECT guest, sum(amount) AS total FROM visit GROUP BY guest)
WITH t AS (SELECT a.guest, count(*) AS n FROM visit a JOIN visit b ON a.amount = b.id GROUP BY 1) SELECT n FROM t WHERE guest = 1 UNION ALL SELECT n FROM t WHERE guest > 17
-- new database
CREATE TABLE log (day BIGINT, id BIGINT, note VARCHAR) PARTITION BY (day)
CREATE TABLE sales (id BIGINT, customer BIGINT, shop BIGINT) PARTITION BY (bucket(8, id))
CREATE TABLE shops (id BIGINT, shop BIGINT) PARTITION BY (bucket(8, id))
INSERT INTO log SELECT value / 100, value, 'n' || (value / 100) FROM range(800)
INSERT INTO shops SELECT value, value FROM range(100)
SELECT count(*) FROM log WHERE id BETWEEN 110 AND 120
SELECT count(*), max(id) FROM log WHERE id < 10 OR id = 20
SELECT id FROM log WHERE note IN ('n1', 'n9', 'x', 'y') ORDER BY id DESC LIMIT 2
SELECT note, count(*) FROM log WHERE id >= 700 GROUP BY note
SELECT count(*) FROM log WHERE id > 799
SELECT count(*) FROM log a JOIN log b ON a.id = b.id + 100 WHERE a.note = 'n2' AND b.note = 'n1'
SELECT id FROM log WHERE note = 'n3' ORDER BY id LIMIT 2
INSERT INTO log VALUES (0, 800, 'n0')
INSERT INTO log VALUES (1, 801, 'n1')
INSERT INTO log VALUES (2, 802, 'n2')
SELECT sum(id) FROM log
SELECT count(*), count(a.id) FROM (SELECT * FROM sales WHERE shop = 3) a FULL JOIN (SELECT * FROM sales WHERE shop IN (3, 4)) b ON a.customer = b.customer
SELECT count(*) FROM sales WHERE shop IN (SELECT b.shop FROM shops b JOIN shops c ON b.id = c.id)
-- new database
CREATE TABLE dim (k BIGINT, color BIGINT)
CREATE TABLE fact (v BIGINT, k BIGINT) PARTITION BY (bucket(4, v))
CREATE TABLE skewed (v BIGINT, k BIGINT, n BIGINT) PARTITION BY (bucket(4, v))
INSERT INTO dim SELECT value, value % 100 FROM generate_series(0, 1999)
INSERT INTO skewed SELECT value, CASE WHEN value > 800 THEN 5 ELSE value END, CASE WHEN value <= 800 THEN value END FROM generate_series(1, 8000)
SELECT sum(s.k + d.color) FROM dim d FULL JOIN skewed s ON d.k = s.v
-- new database
CREATE TABLE events (id BIGINT, ts TIMESTAMP, status VARCHAR, flag BIGINT) PARTITION BY (bucket(8, id))
SELECT status, count(*) FROM events GROUP BY 1 ORDER BY 1
SELECT status, count(DISTINCT flag) FROM events GROUP BY 1 ORDER BY 1 LIMIT 2
SELECT upper(status), count(*) FROM events GROUP BY 1 ORDER BY 1
SELECT flag, max(length(repeat(status, 3))) FROM events GROUP BY 1 ORDER BY 1
SELECT count(*) FROM events GROUP BY CAST(ts AS DATE) ORDER BY 1 LIMIT 2
SELECT count(*) FROM events GROUP BY date_trunc('month', ts) ORDER BY 1
SELECT count(*) FROM events GROUP BY date_bin(INTERVAL '2 days', ts) ORDER BY 1 DESC LIMIT 1
SELECT count(*), max(n) FROM (SELECT count(*) AS n FROM events GROUP BY flag)
SELECT count(*) FROM events WHERE status = 's1'
SELECT id FROM events WHERE status = 's1' ORDER BY ts DESC LIMIT 2
-- new database
CREATE TABLE fact (k BIGINT, d BIGINT, v BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE other (k BIGINT, w BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE dim (d BIGINT, r BIGINT)
CREATE TABLE region (r BIGINT, weight BIGINT)
INSERT INTO fact SELECT value, value % 100, value FROM generate_series(1, 4000)
INSERT INTO other SELECT value * 10, value FROM generate_series(1, 400)
INSERT INTO dim SELECT value, value % 5 FROM generate_series(0, 99)
INSERT INTO region SELECT value, 1 FROM generate_series(0, 4)
SELECT f.v, r.weight FROM fact f JOIN dim m ON f.d = m.d JOIN region r ON m.r = r.r
SELECT f.v FROM fact f JOIN (SELECT d FROM dim WHERE random() < 0.5) m ON f.d = m.d
SELECT f.v, o.w FROM fact f JOIN other o ON f.k = o.k
SELECT v FROM fact WHERE k = 7
SELECT d, count(*) FROM fact GROUP BY d ORDER BY d
SELECT k, row_number() OVER (PARTITION BY d ORDER BY k) FROM fact
SELECT k, d, count(*) AS n FROM fact GROUP BY k, d ORDER BY n, k LIMIT 3
SELECT k, v % 7, count(*) FROM fact GROUP BY k, v % 7
SELECT DISTINCT f.k, m.r FROM fact f JOIN dim m ON f.d = m.d
SELECT k, sum(v) OVER (PARTITION BY d, k ORDER BY v) FROM fact
WITH RECURSIVE tree AS (SELECT DISTINCT k * 3 - r AS id, k * 3 - r - (k * 3 - r) % 2 AS even FROM fact, region WHERE r < 3), walk(id) AS (SELECT k FROM fact WHERE v = 1 UNION ALL SELECT t.id FROM tree t JOIN walk w ON t.even = w.id * 2 WHERE t.id < 8192)
WITH RECURSIVE walk(id) AS (SELECT k FROM fact WHERE v < 0 UNION ALL SELECT k FROM fact JOIN walk ON id = v WHERE 1 / d > 0) SELECT count(*) FROM walk
SELECT sum(v) FROM fact
-- new database
CREATE TABLE fact (k BIGINT, v BIGINT) PARTITION BY (bucket(2, v))
CREATE TABLE dim (k BIGINT)
INSERT INTO dim SELECT value FROM range(100) AS r(value)
SELECT f.v FROM fact f JOIN dim d ON f.k = d.k WHERE f.v % 4 = 0
-- new database
SELECT TRY_CAST('today' AS DATE) = current_date AS same
-- new database
CREATE TABLE t (id BIGINT PRIMARY KEY, name TEXT, x DOUBLE PRECISION) PARTITION BY (bucket(4, id))
CREATE TABLE leak (v TEXT DEFAULT pg_get_viewdef(1))
CREATE TABLE copied AS SELECT 't'::regclass AS r; SELECT r FROM copied
CREATE TABLE pg_am AS SELECT 7 AS current_schema
CREATE TABLE a (k INT PRIMARY KEY, s VARCHAR(9), z TIMESTAMPTZ, c CHAR(2), j JSONB); CREATE SCHEMA other; CREATE TABLE other.b (n INT, k INT); CREATE VIEW v AS SELECT s, 1 AS one FROM a; CREATE VIEW other.w AS SELECT k FROM a
SELECT version() LIKE 'PostgreSQL 15.%'
SELECT id FROM t WHERE to_regclass(name) IS NOT NULL ORDER BY id
SELECT to_regclass('undone')
SELECT version() LIKE 'Ancho %', current_schema
SELECT z, k AS renamed, s, c, j, k + 1, k::text FROM a
SELECT s, k FROM a WHERE k = $1
SELECT s FROM a WHERE k = 1
SELECT $1, s FROM a ORDER BY z LIMIT 1
SELECT * FROM (SELECT k FROM a) x LEFT JOIN other.b y ON x.k = y.n
SELECT k, n FROM a JOIN other.b USING (k)
WITH w (x) AS (SELECT DISTINCT s FROM a) SELECT x, count(*), rank() OVER () FROM w GROUP BY x
SELECT k FROM (SELECT k + 1 AS k FROM a) a
SELECT k FROM a UNION ALL SELECT k FROM a
SELECT k FROM a
-- new database
CREATE TABLE spans (i INTERVAL[])
CREATE TABLE copied (LIKE ancho_t INCLUDING ALL)
CREATE TABLE t (k INT PRIMARY KEY, v INT)
SELECT 'aa' ~ '(a)\1'
SELECT 'a' ~ '(?=a)'
SELECT json_object('{a}', '{1}')
SELECT ROW(1, 2)
SELECT json_each('{}')
SELECT INTERVAL(0) '1.5 s'
CREATE TABLE spans (i INTERVAL(3))
SELECT 1.5::int
-- new database
CREATE TABLE t (k INT PRIMARY KEY, b BIGINT, v INT, d NUMERIC(10,2), f FLOAT, r REAL, s TEXT, day DATE, ts TIMESTAMP)
INSERT INTO t VALUES (1, 10, 0, 2.50, 1234567.89, 1.5, '7', '2024-01-31', '2024-01-31 10:20:30.5'), (2, 20, 2, 7.84, 2.5, 2.5, 'x', '2024-05-01', '9999-12-31'), (10, 31, NULL, -3.50, 5, NULL, 'x', NULL, NULL)
SELECT * FROM t ORDER BY k
SELECT 1, 1, 'a', NULL, k, (k), k::text, k + 1, -k, lower(s), lower(s), 1::bigint, DATE '2024-01-01', INTERVAL '1 day', true FROM t WHERE k = 1
SELECT CASE WHEN k = 1 THEN 1 END, CASE WHEN k = 1 THEN 1 ELSE v END, coalesce(v, 0), ARRAY[k], (ARRAY[k])[1], EXISTS (SELECT 1), (SELECT max(k) FROM t), trim(s), substring(s FROM 1), position('x' IN s) FROM t WHERE k = 2
SELECT *, k::text FROM t WHERE k = 1
SELECT k::text FROM t ORDER BY k
SELECT k::text, count(*) FROM t GROUP BY k HAVING k < 5 ORDER BY t.k
SELECT s, count(*) FROM t GROUP BY s ORDER BY count
SELECT upper(s), sum(b) FROM t GROUP BY upper ORDER BY sum(b) DESC
SELECT DISTINCT k % 2 FROM t ORDER BY k % 2
SELECT sum, max FROM (SELECT sum(k), max(k) FROM t) q
SELECT * FROM (SELECT count(*), count(v), 1, 2 FROM t) q
WITH q AS (SELECT k::text FROM t) SELECT k FROM q ORDER BY 1
SELECT min(k) FROM t UNION SELECT max(k) FROM t ORDER BY min
CREATE TABLE named AS SELECT k::text, count(*), 1, avg(d) / 3 AS third FROM t GROUP BY k
SELECT k, count, "?column?", round(third, 10) FROM named ORDER BY k
CREATE TABLE twice AS SELECT count(*), count(k) FROM t
SELECT * FROM (SELECT s, k FROM t) a JOIN (SELECT v, k, s FROM t) b USING (k) ORDER BY k
SELECT * FROM (SELECT s, k FROM t) a NATURAL FULL JOIN (SELECT b, v AS k FROM t) b ORDER BY k
SELECT 2147483647, 2147483648, -1, 1.50, 1e3, 1.5e-2, 7 / 2, 1::smallint + 1, 1234567.89::float
SELECT 2147483647 + 1
SELECT 2 ^ 3, -2 ^ 2, 2 * 3 ^ 2, 2 ^ 3 ^ 2, 5 # 3, 1 | 2 & 4, to_hex(-1)
SELECT 2.7::int, d::int, f::int, r::bigint, f::numeric, 0.145::float::numeric(4,2) FROM t ORDER BY k
SELECT 1 / 3.0, 10 / 3.0, 100000 / 7.0, 1 / 30000.0, -2 / 3.0, round(7.84 / 290 * 100, 6)
SELECT sum(k), sum(b), sum(d), sum(f), sum(r), sum(1), avg(k), avg(b), avg(r), sum(b) / 7, round(avg(d), 3), round(stddev(k), 5) FROM t
SELECT count(*) / sum(count(*)) OVER () FROM t GROUP BY s ORDER BY 1
SELECT avg(b) OVER (), round(avg(k) OVER (ORDER BY k ROWS 1 PRECEDING), 1), row_number() OVER (ORDER BY k), ntile(2) OVER (ORDER BY k), lag(k, 1, 0) OVER (ORDER BY k) FROM t ORDER BY k
SELECT sum(x) / 9 FROM (SELECT 1 AS x UNION ALL SELECT count(*) FROM t) q
WITH q AS (SELECT 1 AS x UNION ALL SELECT 2.5) SELECT x::int FROM q ORDER BY 1
WITH RECURSIVE q(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM q WHERE n < 3) SELECT n FROM q ORDER BY n
SELECT * FROM (VALUES (1, 1.5), (2, 2.5)) q ORDER BY 1 LIMIT 1 + 1
SELECT g, g + 1 FROM generate_series(1, 1 + 1) g ORDER BY 1
SELECT round(f), round(d), round(d, 3), round(k), round(k, 1), ceil(d), floor(k), trunc(d, 1), sign(d), sign(k), abs(-1), r + 1, r * r, r / r, coalesce(r, d) FROM t ORDER BY k
SELECT sqrt(2.0), sqrt(2), ln(1), log(100), round(power(1.5, 2), 2)
SELECT f / 0 FROM t
SELECT d / 0 FROM t
SELECT ln(0)
SELECT sqrt(-1)
SELECT k FROM t WHERE v = 0 OR 10 / v > 3 ORDER BY k
SELECT k FROM t WHERE s ~ '^[0-9]+$' AND s::int > 3
WITH RECURSIVE q(n, f) AS (SELECT 1, 1::numeric UNION ALL SELECT n + 1, f / 3 FROM q WHERE n < 3) SELECT * FROM q ORDER BY n
SELECT k FROM t INTERSECT SELECT b FROM t ORDER BY 1
SELECT k / 3 FROM (SELECT k FROM t EXCEPT ALL SELECT sum(b) FROM t) q ORDER BY 1
SELECT r FROM t UNION SELECT d FROM t ORDER BY 1
SELECT nullif(k, b), gcd(4, 6), generate_series(1, 1) FROM t ORDER BY k
SELECT 1 / 2.0, 3 / 2.0, 7.0 / 7, 0 / 3.0, 50000 / 2.0, 1 / 20000.0, -(5 / 2.0), (9 / 2.0)::text, 100000 / 8.0 / 3, avg(v), avg(d) FROM t
SELECT avg(d::numeric(14,1)), sum(d), count(d), avg(k::bigint), sum(k), avg(DISTINCT b), bit_and(1), percentile_cont(0.5) WITHIN GROUP (ORDER BY r) FROM t
SELECT sum(x), avg(x) FROM (VALUES (9223372036854775807), (9223372036854775805)) q (x)
SELECT var_pop(k), variance(d), stddev(b), stddev_pop(d), var_samp(k) FILTER (WHERE k = 1), var_pop(k + 100000000), round(stddev(k / 3.0), 9) FROM t
SELECT sqrt(d + 1), ln(d), exp(d), log(d), log(3, d), d ^ 1.5, sqrt(2e9), ln(1.00001), exp(-7.5), (-1.01) ^ 101, 1.000000000123 ^ (-2147483648), 0.3 ^ (-2) FROM t WHERE k = 1
SELECT k FROM t WHERE d > 0 AND ln(d) > 1
SELECT ln(d) FROM t
SELECT * FROM (SELECT DISTINCT * FROM (SELECT k, v FROM t) a JOIN (SELECT b AS k, v FROM t) b USING (k)) q
CREATE TABLE merged AS SELECT * FROM (SELECT k, v FROM t) a JOIN (SELECT b AS k, v FROM t) b USING (k)
SELECT max(s) FROM t GROUP BY GROUPING SETS ((r::numeric(4,1), s), (r::numeric(4,1))) ORDER BY 1
SELECT avg(k), count(k::numeric(20,0)), sum(k::float), avg(d), sum(d::real), to_number('1,234.5', '9,999.9') FROM t WHERE k = 1
SELECT -(day - ts), -(k - 3), -(d - 1) FROM t WHERE k = ANY (SELECT 1 EXCEPT SELECT v FROM t) AND k < ALL (SELECT 2 UNION SELECT b FROM t)
SELECT NULL EXCEPT SELECT k FROM t
SELECT f::int, round(f), day - NULL FROM t GROUP BY 1, 2, 3 ORDER BY 1
SELECT sum(d) OVER (), avg(d::numeric(10,2)) OVER (), avg(d) OVER (), count(d) OVER (), variance(k) OVER () FROM t
SELECT sqrt(d) FROM t
SELECT d ^ 0.5 FROM t
SELECT log(1, 2)
SELECT exp(1000)
SELECT acos(2)
SELECT sin('inf'::float)
SELECT 1e300::float::real
SELECT '1' + 1, r / NULL, k::smallint << 2, nullif(k, r), nullif(day, ts), lag(k::smallint, 1, 0) OVER (), CASE WHEN k = 1 THEN day ELSE ts END - day FROM t WHERE k = 1
SELECT 16777216::real = 16777217, 1.2::real IN (1.2, 3), 1.2::real IN (1.2), 16777216::real BETWEEN 16777217 AND 16777218
SELECT k FROM t WHERE day BETWEEN DATE '2024-01-30' + INTERVAL '25 hours' AND DATE '2024-04-01' + INTERVAL '1 month' AND date_part('year', ts) > 2024
SELECT day FROM t EXCEPT SELECT day - INTERVAL '1 year' FROM t ORDER BY 1
SELECT * FROM (VALUES (1::real, 1.5), (1.2, 2::float)) q (a, b) ORDER BY a
SELECT x / 3, (SELECT 9 UNION SELECT 2.5 ORDER BY 1 LIMIT 1) / 3 FROM t, LATERAL (SELECT k AS x UNION ALL SELECT d) q WHERE k = 1 ORDER BY 1
SELECT * FROM (SELECT k FROM t) a JOIN (SELECT b AS k FROM t) b USING (k)
SELECT k / 3, a.k FROM (SELECT k FROM t) a LEFT JOIN (SELECT sum(b) AS k FROM t) b USING (k) ORDER BY 1
SELECT * FROM (SELECT b AS k FROM t) a NATURAL RIGHT JOIN (SELECT k FROM t) b ORDER BY 1
SELECT g, q.* FROM t, generate_series(1, k) g, generate_series(1, 1) WITH ORDINALITY q WHERE k = 1
SELECT ceil(extract(month FROM day) / 3), extract(second FROM ts), extract(epoch FROM ts), date_part('second', ts), day + INTERVAL '1 month', (day + INTERVAL '1 month') - day, day - day, day + 1, date_trunc('month', day) FROM t WHERE k = 1
SELECT '2024-01-05T23:00:00-05:00'::timestamp, '2024-01-05 23:00:00-05'::date, ts = '2024-01-31 10:20:30.5+02' FROM t WHERE k = 1
SELECT length('\x00'::bytea), '{1,2}'::int[], 1 = ANY('{1,2}'), array_length('{}'::int[], 1), cardinality(ARRAY[1]), (ARRAY[1, 2])[-1], ARRAY[1.5]::int[], ARRAY[1] || 2
SELECT array_agg(DISTINCT d), string_agg(DISTINCT s, ',') FROM t
SELECT 'abcd'::varchar(2)::text, 'a'::char(3) || 'b', '{"a":1,"b":2}'::jsonb = '{"b": 2, "a": 1}', '{"bb":1,"c":[1,2]}'::jsonb::text
SELECT ts::timestamp(0), '1969-12-31 10:00:00.1235'::timestamp(3), ts::timestamptz(0), extract(epoch FROM day), ARRAY[[1], [2]]::text[] FROM t WHERE k = 1
SELECT ('{"a":{"b":1}}'::jsonb -> 'a')::text, ('[1]'::jsonb || '"c"')::text, to_json(1 / 3.0)::text
INSERT INTO t (k) VALUES (1)
INSERT INTO t (k) VALUES (3), (3)
INSERT INTO t (k) SELECT k + 1 FROM t
INSERT INTO t (k, v, s) VALUES (3, 2.7, 1.50)
INSERT INTO t (k, v, s) SELECT 5, d, ts FROM t WHERE k = 1
SELECT k, b, v, d, s FROM t ORDER BY k
CREATE TABLE typed (v VARCHAR(3), c CHAR(3), j JSONB, n NUMERIC, i INT DEFAULT 2.7, g INT GENERATED ALWAYS AS (i ^ 2 / 2.0 + 0.2) STORED, CHECK (n::int <> 2))
INSERT INTO typed (v, c, j, n) VALUES ('äbc  ', 'a', '{"b":1,"a":2,"b":3}', 0.123456789012345)
INSERT INTO typed (v) VALUES ('abcd')
INSERT INTO typed (n) VALUES (1.5)
SELECT *, length(c), c::text, c = 'a ', j = '{"b":3,"a":2}' FROM typed
SELECT v, count(*) FROM typed GROUP BY v UNION ALL SELECT v, 2 FROM typed ORDER BY 2
SELECT c FROM typed UNION ALL SELECT c FROM typed
SELECT 'b'::text UNION ALL SELECT c FROM typed ORDER BY 1
select k + s from t
select k = true from t
select k from t where k
select s like 1, k like 'a' from t
select 'x'::int
select '99999999999'::int
select 'x'::numeric(4,2)
select 'x'::boolean
select 'x'::date
select '2023-02-30'::date
select '2023-02-30 10:00'::timestamp
select '25:00'::time
select 'x'::interval
select '{1'::int[]
select substr(s,1,-1) from t
select k from t limit 1 offset -1
select k from t limit -1
select k from t where row_number() over () = 1
select sum(sum(k)) from t
select sum(s) from t
select distinct k from t order by s
select k from t, t
select k from t union select true
select coalesce(k, true) from t
select not k from t
select k and true from t
select -s from t
select (select k, s from t)
select sum(k) over w from t
select * from nope(1)
select * from t join t u using (z)
select make_date(2020,13,1)
select chr(-1)
select k in (true) from t
select *
create table nope.t (a int)
create table other.t (a int)
create table u (a int, a int)
create table u (a int primary key, b int primary key)
create table u (a nope)
create table t (a int)
insert into t (z) values (1)
select now() at time zone 'x'
-- new database
CREATE TABLE docs (k INT PRIMARY KEY, j JSONB, w JSON, c CHAR(3), v VARCHAR(9), ts TIMESTAMP)
INSERT INTO docs VALUES (1, '{"n":10,"aa":[1e2,-0,1.50e-2]}', '{"a": [1,  2], "a":{"b" : null}}', 'a', '1.5 w', '2020-01-01 10:00:00.1234567')
INSERT INTO docs VALUES (2, '{"n":9.0}', '[1, "x"]', 'abc', '0.3 years', '2020-12-31 23:59:59.9999999'), (3, '{"n":-2}', NULL, NULL, NULL, NULL)
SELECT *, j -> 'aa', j ->> 'aa', j #> '{aa,0}', j['aa'][0], w -> 'a', w ->> 1, w -> '1', w #>> ARRAY['a'], j::json, w::jsonb, j::text FROM docs ORDER BY k
SELECT row_to_json(docs), to_jsonb(docs), json_build_object('k', k, 2, ARRAY[j], 'w', w), jsonb_build_object('kk', c, 'w', w), json_build_array(true, NULL, ts::timestamptz) FROM docs ORDER BY k
SELECT to_json('Infinity'::float8), to_json(5::float8), to_json('a'::bytea), to_json(INTERVAL '1 day'), row_to_json(ROW(1, 'a')), json_build_object(), '{"$":1}'::json ->> '$', json_strip_nulls('{"bb": 1, "a": null, "c": [null]}'), json_array_length('[]'), jsonb_extract_path('{"a":[1,2]}', 'a')
SELECT json_array_length('{}')
SELECT json_agg(k), json_agg(q), jsonb_agg(q), json_agg(w), json_agg(ARRAY[k]), json_object_agg(k, w), jsonb_object_agg(k, w) FROM (SELECT k, w FROM docs ORDER BY j -> 'n') q
SELECT *, value || '[1]', value -> 0, value = '[1.0,2]' FROM jsonb_each('{"bb":[1,2],"c":{"d":1}}') ORDER BY value
SELECT * FROM jsonb_array_elements_text('[[1,2],"a",null]') WITH ORDINALITY ORDER BY 2
SELECT coalesce(j -> 'x', '{"a":1}') || j, j - 'n', jsonb_set(j, '{n}', '1e1'), j -> 'n' = '9', j -> 'n' > '9', j -> 'n' IN ('9', '-2.0'), rank() OVER (ORDER BY j) FROM docs ORDER BY k
CREATE TABLE derived AS SELECT k, j -> 'n' AS n, c, v, k::char(2) AS padded FROM docs
SELECT * FROM derived ORDER BY n
SELECT j FROM docs UNION ALL SELECT NULL ORDER BY 1
SELECT array_agg(k), string_agg(v, ','), count(*) FROM (SELECT k, v FROM docs ORDER BY ts DESC) q
WITH q AS (SELECT * FROM docs ORDER BY -k LIMIT 2) SELECT k > 0, array_agg(k) FROM q WHERE k > 1 GROUP BY 1
SELECT array_agg(k) FROM (SELECT DISTINCT ON (k % 2) k FROM docs ORDER BY k % 2 DESC, k DESC) q
SELECT k, (SELECT json_agg(q) FROM (SELECT b.k FROM docs b WHERE b.k >= a.k ORDER BY b.k DESC LIMIT 2) q) FROM docs a ORDER BY k
SELECT k, l.* FROM docs a LEFT JOIN LATERAL (SELECT coalesce(jsonb_agg(q.k), '[]') FROM (SELECT * FROM docs b WHERE b.k > a.k ORDER BY b.k DESC) q) l ON true ORDER BY k
SELECT *, row_number() OVER (), lag(k) OVER () FROM (SELECT k FROM docs ORDER BY k DESC) q ORDER BY k
SELECT c LIKE 'a', c LIKE 'a_%', c LIKE 'a%', c ~ 'a$', concat(c, '|'), octet_length(c), c::char(5), c::char(5)::text, v::varchar(2), k::varchar, 'a'::char(2) = 'a  ' FROM docs ORDER BY k
SELECT max(c), max(v) FROM docs
SELECT ts AT TIME ZONE '+09:00', ts AT TIME ZONE 'UTC-3', ts AT TIME ZONE INTERVAL '9 hours', TIMESTAMP '2020-07-01' AT TIME ZONE 'CET', make_timestamptz(2020, 1, 1, 0, 0, 0, '+09:00'), v::interval, make_date(-44, 3, k) FROM docs ORDER BY k
SELECT '10:00:59.9999999'::time, TIMESTAMPTZ '2020-01-01 10:00:00.1234567+02', 'epoch'::timestamp, 'tomorrow'::date - 'today'::date, 'now'::timestamptz = now()
SELECT INTERVAL '1.5 weeks 1 day', INTERVAL '-1.55 months', INTERVAL '1.55 years ago', INTERVAL '0.0000017 s', INTERVAL '1.5' DAY, INTERVAL '1 day -01:02:03.5', INTERVAL 'P0.5W', INTERVAL '1 day' = '24 hours'
SELECT ARRAY[1, NULL] @> ARRAY[NULL::int], ARRAY[1] <@ ARRAY[1, NULL], ARRAY[1, NULL] < ARRAY[1, 2], ARRAY[1] < ARRAY[1, 2], ARRAY[1.5::float, 2.5::float]::int[], ARRAY[1::float]::text[], array_to_string(ARRAY[true, NULL], ',', '-'), array_to_string(ARRAY[TIMESTAMP '2020-01-01'], ',')
SELECT p = '1.005', p > '1.005', -p < ' -1005e-3', p < '99999999999999', p BETWEEN '1.011' AND '2', p IN ('1.005', '2'), p = ANY('{1.005}'), p IS DISTINCT FROM '1.005', CASE p WHEN '1.005' THEN 1 END, nullif(p, '1.005') IS NULL FROM (SELECT 1.01::numeric(10,2) AS p) q
SELECT p = ANY(ARRAY[1.1, 2]), p = ANY(ARRAY[1, 2]), p <> ALL(ARRAY[2.001]), p::int = ANY(ARRAY[2, 3]) FROM (VALUES (2::numeric(10,2)), (1.01::numeric(10,2))) v(p)
SELECT a::float8, b::float8, '1.54' IN (SELECT 1.5), '1.54' > ALL (SELECT 1.5) FROM (VALUES (1.5, 1.5), ('1.54', '1.54'::numeric(2,1)), ('-100.001', NULL)) v(a, b) ORDER BY 1
SELECT n < b, n < 5000000000000000000, n < 1e30, n < '5000000000000000000', n IN (1.5, b), n BETWEEN -b AND b, n = ANY(ARRAY[b]), CASE n WHEN b THEN 1 END, b = 0.00000000000000000001 FROM (SELECT 1.5::numeric(38,20) AS n, 5000000000000000000 AS b) q
SELECT greatest(p, '3.333'), CASE WHEN p > 2 THEN p ELSE '0.001' END, coalesce(nullif(p, p), '0.001'), lag(p, 1, '0.001') OVER () FROM (SELECT 1.01::numeric(10,2) AS p) q
SELECT 1 AS n UNION ALL SELECT '10' UNION ALL SELECT '9' ORDER BY 1
SELECT sum(n) FROM (SELECT '0.001' AS n UNION SELECT 1.5) q
SELECT percentile_disc(ARRAY[NULL, 0.5]) WITHIN GROUP (ORDER BY n) FROM (VALUES (1), (2), (3)) v(n)
CREATE TABLE doc_lists (k INT, j JSONB, js JSONB[])
INSERT INTO doc_lists SELECT k, j, '{"[1,2]",NULL}' FROM UNNEST(('{1,2}'::int2[])::integer[], ('{"{}","{\"bb\":1,\"a\":2}"}'::jsonb[])::jsonb[]) AS u(k, j)
SELECT k, j, js, '{"[1,2]"}'::jsonb[] AS cast_list, jsonb_path_query_first(j, '$') AS whole FROM doc_lists ORDER BY k
CREATE TABLE factors (k INT PRIMARY KEY, n NUMERIC, d NUMERIC(10,2))
INSERT INTO factors VALUES (1, 1, 2.25), (2, 2e14, 0.75), (3, NULL, 1.01), (4, -0.000000000003, 1.01)
SELECT n * n, n * n * n FROM factors WHERE k < 4 ORDER BY k
SELECT n * n, n * d FROM factors WHERE k IN (1, 4) ORDER BY k
SELECT stddev(n), stddev_pop(n), variance(n), sum(n * n) FROM factors WHERE k < 4
SELECT variance(n / 3) = 0 FROM factors, generate_series(1, 3) WHERE k = 1
SELECT format('{} {0}', k) FROM factors ORDER BY k
-- new database
CREATE TABLE nanos (t TIMESTAMP)
SELECT k
INSERT INTO nanos VALUES ('2262-04-11 23:47:16.854775807'), (NULL)
SELECT coalesce(t, 'infinity')::text AS a, t < 'infinity', isfinite(t) FROM nanos ORDER BY t
INSERT INTO nanos VALUES ('infinity')
-- new database
SELECT 'infinity'::date, '-infinity'::timestamp, TIMESTAMPTZ ' Infinity', 'infinity'::timestamp(0), '{infinity,2024-01-05}'::date[]::timestamp[] AS a
SELECT 'infinity'::date = 'infinity'::timestamptz AS a, now() < 'infinity' AS b, current_date > '-infinity' AS c
SELECT coalesce(NULL::float8, 'infinity'), greatest(1::real, '-Infinity'), least('z'::text, 'infinity')
CREATE TABLE ends (k INT PRIMARY KEY, d DATE DEFAULT 'infinity', t TIMESTAMP DEFAULT 'infinity', z TIMESTAMPTZ DEFAULT 'infinity', m TIMESTAMP(3) DEFAULT 'infinity', CHECK (d <= t))
INSERT INTO ends VALUES (1, '2024-01-05', '2024-01-05 01:02:03', '2024-01-05 01:02:03.5+00', '2024-01-05'), (2, NULL, NULL, NULL, NULL)
SELECT coalesce(d, 'infinity') AS d, coalesce(z, 'infinity') AS z, least(m, '-infinity') AS m FROM ends WHERE z < 'infinity' OR k = 2 ORDER BY k
SELECT d::timestamp(0), z::date FROM ends ORDER BY k
INSERT INTO ends VALUES (3, '-infinity', '-infinity', '-infinity', '-infinity')
INSERT INTO ends SELECT k + 2, z, d, t, z FROM ends WHERE k > 2
INSERT INTO ends VALUES (7, 'infinity', 'infinity', 'infinity', 'infinity')
SELECT * FROM ends ORDER BY z, k
SELECT min(d), max(d), min(t), max(t), min(z), max(z), min(m), max(m), count(DISTINCT z) FROM ends
SELECT k, d::timestamp, d::timestamptz, t::date, t::timestamptz, z::date, z::timestamp, z::timestamptz(0), m::timestamp FROM ends ORDER BY k
SELECT k FROM ends WHERE z = 'infinity' AND m = 'infinity' AND d = 'infinity' AND now() < t ORDER BY k
SELECT k FROM ends WHERE m = '-infinity' AND z < '1900-01-01' AND t::date < '1900-01-01' ORDER BY k
SELECT k FROM ends WHERE m > '-infinity' AND z < 'infinity' AND d < now() ORDER BY k
SELECT isfinite(d) AS a, isfinite(z) AS b, d = t AS c, m = z AS e, d < z AS f, coalesce(d, z), z IN ('infinity', '2024-01-01') AS g FROM ends ORDER BY k
SELECT d::text, z::text, m::text::date, concat(t, '!'), to_json(z) FROM ends ORDER BY k
SELECT d + 1 AS a, d - INTERVAL '1 hour' AS b, INTERVAL '1 month' + z AS c, date_trunc('month', d) AS e, date_trunc('second', z) AS f, t AT TIME ZONE 'Asia/Tokyo' AS g FROM ends ORDER BY k
SELECT z::date AS day, count(*) FROM ends GROUP BY 1 ORDER BY 1
SELECT a.k, b.k AS other FROM ends a JOIN ends b ON a.d = b.m ORDER BY 1, 2
SELECT d FROM ends UNION SELECT t FROM ends ORDER BY 1
SELECT lead(z, 1, 'infinity') OVER (ORDER BY k) FROM ends ORDER BY k
SELECT d - DATE '2024-01-01' AS a, t - m AS b, extract(year FROM z) FROM ends WHERE isfinite(d)
SELECT d - DATE '2024-01-01' FROM ends
SELECT z - now() FROM ends
SELECT d::timestamptz, t::timestamptz, z::date, z::timestamp, z + INTERVAL '1 day' AS a, z = 'infinity' AS b, d < z AS c FROM ends ORDER BY k
SELECT added::date FROM ends ORDER BY k
-- new database
CREATE TABLE laps (k INT PRIMARY KEY, i INTERVAL CHECK (i < '2 years'), pause INTERVAL NOT NULL DEFAULT '00:05:00')
INSERT INTO laps (k, i) VALUES (1, '1 mon'), (2, INTERVAL '40 days'), (3, '1000:00:00'), (4, '-1 days +02:03:04.000005'), (5, NULL), (6, '0')
INSERT INTO laps (k, i) VALUES (8, '800 days')
INSERT INTO laps (k, i) VALUES (8, 'soon')
SELECT *, -i, i * 2 + pause, i::text, TIMESTAMP '2020-01-31' + i FROM laps l ORDER BY l.i
SELECT * FROM laps WHERE k = 4
SELECT coalesce(i, '0'), greatest(i, '35 days') FROM laps ORDER BY k
SELECT k FROM laps WHERE i = '30 days' OR i > '41 days' OR i IS NULL ORDER BY i DESC LIMIT 3
SELECT min(i), max(i), sum(i), avg(i), count(i), array_agg(k ORDER BY i) FROM laps
SELECT pause, max(i), avg(i) FILTER (WHERE k < 3) FROM laps GROUP BY pause ORDER BY pause
SELECT rank() OVER (ORDER BY i), max(i) OVER (ORDER BY k) FROM laps ORDER BY k
SELECT a.k, b.k FROM laps a JOIN laps b ON a.i = b.i - INTERVAL '10 days'
CREATE TABLE gaps AS SELECT *, TIMESTAMP '2020-01-31' + i - TIMESTAMP '2020-01-01' AS gap FROM laps
SELECT * FROM gaps ORDER BY k
-- new database
CREATE TABLE p (id int PRIMARY KEY, name varchar(5) NOT NULL, mail text UNIQUE, age int CHECK (age >= 0), born date, ok boolean, price numeric(5, 2))
CREATE TABLE o (id int GENERATED ALWAYS AS IDENTITY, p int, note text, twice int GENERATED ALWAYS AS (p * 2) STORED)
INSERT INTO p VALUES (1, 'ann', 'a@x', 30, '1990-01-01', true, 1), (2, 'bob', NULL, 30, NULL, NULL, NULL)
INSERT INTO o (p, note) VALUES (1, 'x'), (1, NULL)
SELECT * FORM p
SELECT * FROM p WHERE
SELECT (1 + 2
SELECT 'größe', 1 + ) FROM p
SELECT 'open
SELECT * FROM p ORDER id
SELECT * FROM p GROUP BY id WHERE id = 1
SELECT CASE WHEN true THEN 1 FROM p
SELECT *
SELECT * FROM p WHERE id IN ()
CREATE TABLE t (a int,)
CREATE TABLE t (a)
SELECT * FROM nope
SELECT * FROM nope.p
SELECT * FROM "P"
SELECT nope FROM p
SELECT p.nope FROM p
SELECT x.id FROM p
SELECT p.id FROM p AS q
SELECT x.* FROM p
SELECT * FROM p WHERE name = "ann"
SELECT * FROM p ORDER BY nope
SELECT id FROM p, o
SELECT * FROM p, p
SELECT * FROM p JOIN o USING (nope)
SELECT nope(1)
SELECT * FROM nope(1)
SELECT 1::nope
SELECT rank() OVER w FROM p
SELECT * FROM (SELECT 1) AS t (a, b)
SELECT name, count(*) FROM p
SELECT name FROM p GROUP BY age
SELECT age FROM p GROUP BY age ORDER BY name
SELECT age FROM p GROUP BY age HAVING name = 'x'
SELECT * FROM p WHERE count(*) > 1
SELECT count(*) FROM p GROUP BY 1
SELECT max(count(*)) FROM p
SELECT * FROM p WHERE rank() OVER () = 1
SELECT rank() FROM p
SELECT row_number() FROM p
SELECT lower(name) OVER () FROM p
SELECT sum(id) OVER (ROWS BETWEEN 1 FOLLOWING AND CURRENT ROW) FROM p
SELECT id FROM p ORDER BY 2
SELECT id FROM p GROUP BY 2
SELECT DISTINCT age FROM p ORDER BY name
SELECT DISTINCT ON (age) id FROM p ORDER BY name
SELECT 1 UNION SELECT 1, 2
SELECT (SELECT id FROM p)
SELECT (SELECT id, age FROM p)
SELECT 1 IN (SELECT id, age FROM p)
VALUES (1), (1, 2)
SELECT * FROM p LIMIT -1
SELECT * FROM p OFFSET -1
SELECT name + 1 FROM p
SELECT * FROM p WHERE ok = 1
SELECT * FROM p WHERE born = ok
SELECT * FROM p WHERE id LIKE '1%'
SELECT * FROM p WHERE id
SELECT * FROM p WHERE id AND ok
SELECT NOT id FROM p
SELECT -name FROM p
SELECT born + born FROM p
SELECT sum(name) FROM p
SELECT avg(born) FROM p
SELECT lower(id) FROM p
SELECT lower()
SELECT round(1, 2, 3)
SELECT coalesce(born, ok) FROM p
SELECT CASE WHEN ok THEN born ELSE ok END FROM p
SELECT born FROM p UNION SELECT ok FROM p
SELECT born::boolean FROM p
SELECT id[1] FROM p
SELECT id / 0 FROM p
SELECT id % 0 FROM p
SELECT name::int FROM p
SELECT name::numeric FROM p
SELECT name::boolean FROM p
SELECT name::uuid FROM p
SELECT name::jsonb FROM p
SELECT name::date FROM p
SELECT name::interval FROM p
SELECT * FROM p WHERE id = 'x'
SELECT * FROM p WHERE born = '2024-02-30'
SELECT '2024-01-01 25:00:00'::timestamp
SELECT '99999999999'::int
SELECT '{1,2'::int[]
SELECT age * 2147483647 FROM p
SELECT sqrt(-age) FROM p
SELECT ln(age - 30) FROM p
SELECT substr(name, 1, -id) FROM p
SELECT name ~ '(' FROM p
SELECT make_date(2024, 13, 1)
SELECT date_trunc('nope', now())
SELECT now() AT TIME ZONE 'Nope/Nope'
SELECT to_date('x', 'YYYY')
SELECT * FROM generate_series(1, 2, 0)
SELECT ntile(0) OVER () FROM p
INSERT INTO nope VALUES (1)
INSERT INTO p (id, nope) VALUES (3, 1)
INSERT INTO p (id, id) VALUES (3, 3)
INSERT INTO p (id, name) VALUES (3)
INSERT INTO p (id, name) VALUES (3, 'c', 1)
INSERT INTO p (id, name) SELECT 3
INSERT INTO p (id, name) VALUES (1, 'c')
INSERT INTO p (id, name) VALUES (3, 'c'), (3, 'd')
INSERT INTO p (id, name) SELECT id, name FROM p
INSERT INTO p (id, name, mail) VALUES (3, 'c', 'a@x')
INSERT INTO p (id, name) VALUES (3, NULL)
INSERT INTO p (id, name) VALUES (NULL, 'c')
INSERT INTO p (id) VALUES (3)
INSERT INTO p (id, name) SELECT id + 5, note FROM o
INSERT INTO p (id, name, age) VALUES (3, 'c', -1)
INSERT INTO p (id, name) VALUES (3, 'too long')
INSERT INTO p (id, name) VALUES ('x', 'c')
INSERT INTO p (id, name) VALUES (3, c)
INSERT INTO p (id, name) VALUES (99999999999, 'c')
INSERT INTO p (id, name, price) VALUES (3, 'c', 1000)
INSERT INTO p (id, name, born) VALUES (3, 'c', 'soon')
INSERT INTO p (id, name, born) VALUES (3, 'c', '2024-02-30')
INSERT INTO p (id, name, born) VALUES (3, 'c', true)
INSERT INTO o (id) VALUES (9)
INSERT INTO o (twice) VALUES (9)
CREATE TABLE p (a int)
CREATE TABLE v (a int)
CREATE TABLE p AS SELECT 1 AS a
CREATE TABLE nope.t (a int)
CREATE TABLE t1 (a int, a int)
CREATE TABLE t2 (a nope)
CREATE TABLE t3 (a int PRIMARY KEY, b int PRIMARY KEY)
CREATE TABLE t4 (a int, PRIMARY KEY (nope))
CREATE TABLE t5 (a int, UNIQUE (nope))
CREATE TABLE t6 (a int CHECK (nope > 0))
CREATE TABLE t7 (a int CHECK (a))
CREATE TABLE t8 (a int DEFAULT 'x')
CREATE TABLE t9 (a int REFERENCES nope)
CREATE TABLE ta (a int REFERENCES p (nope))
CREATE TABLE tc (a varchar(0))
CREATE TABLE td AS SELECT id, id FROM p
CREATE TABLE te (LIKE nope)
INSERT INTO o (p) VALUES (NULL)
SELECT current_setting('nope')
-- new database
WITH (maintained_aggregates = 'sum(b), avg(k)')
SELECT 1e400
SELECT exp(-123.4)
-- new database
SELECT 1\0;
-- new database
CREATE TABLE t (k INT PRIMARY KEY)
CREATE TABLE u AS SELECT * FROM t
SELECT k FROM t ORDER BY k
SELECT 9
SELECT '\xff'\0
CREATE TABLE t (v BIGINT)
SELECT v {ENDLESS}
INSERT INTO t
SELECT max(v % 7) {ENDLESS}
CREATE TABLE t (k BIGINT PRIMARY KEY); INSERT INTO t VALUES (0)
INSERT INTO t VALUES ($1)
SELECT k FROM t WHERE k = $1
SELECT a.v, b.s FROM t a, t b
CREATE TABLE t AS SELECT v, repeat('x', 200) || v AS s FROM generate_series(1, 10000) g(v)
-- new database
CREATE TABLE c (a INT, CONSTRAINT mine CHECK (a IS NOT NULL))
CREATE TABLE few (interval pg_catalog.int4, b INT DEFAULT 7, c CHARACTER)
SELECT generate_series(1, 3) * 2, unnest(ARRAY['a']) ORDER BY 1
SELECT * FROM generate_series(DATE '2024-01-01', DATE '2024-01-01', '1 day')
SELECT to_json(ARRAY['{}'::json]), '["a"]'::jsonb ? lower('A')
SELECT j#>'{a}' FROM (SELECT '{"a": 1}'::json AS j) t
SELECT 1 AS x, q FROM (VALUES (5)) t(q) GROUP BY GROUPING SETS (1, 2) ORDER BY q
INSERT INTO c VALUES (NULL)
INSERT INTO few (interval, b) VALUES (1)
SELECT current_timestamp(0) = date_trunc('second', current_timestamp(0))
SELECT count(*) OVER (ORDER BY DATE '2024-01-01' + b RANGE CAST('4 days' AS INTERVAL) PRECEDING) FROM few ORDER BY 1
INSERT INTO few VALUES (1)
SELECT generate_series(1, 3)
SELECT g, value, localtime FROM (SELECT 5 AS g, 6 AS localtime) t, generate_series(1, 1) g
SELECT to_json(ARRAY['{}'::json])
SELECT character varying, 2::character varying FROM (SELECT 1 AS character) t
SELECT n#>'[a' FROM (SELECT 'z' AS n#) t
SELECT 1 AS current_schema, current_schema + 1
SELECT '2020-01-05 10:00'::timestamp(0) - '2020-01-05 09:59:59.5'
SELECT ARRAY(SELECT 1 AS x UNION ALL SELECT 2 ORDER BY -x)
SELECT count(*) FROM generate_series(1, 3) b JOIN few USING (b)
SELECT sum AS s, s + 1 FROM (SELECT sum(g) FROM generate_series(1, 3) g) q
-- new database
CREATE TABLE t AS SELECT 1 AS k
CREATE TABLE n (a INT); COMMENT ON COLUMN n.a IS 'x'; ALTER TABLE n RENAME a TO b
CREATE TABLE p (k INT PRIMARY KEY); INSERT INTO p VALUES (1)
INSERT INTO t VALUES (2)
INSERT INTO t VALUES (3)
CREATE TABLE n (a INT); SAVEPOINT s; ALTER TABLE n ALTER a SET DEFAULT 1; RELEASE s; ALTER TABLE n ADD b INT
INSERT INTO p VALUES (2)
INSERT INTO p VALUES (3)
SELECT * FROM p
CREATE TABLE t (k INT PRIMARY KEY, parent INT REFERENCES t ON DELETE CASCADE)
INSERT INTO t VALUES (1, 8)
INSERT INTO t VALUES (1, 9)
INSERT INTO t VALUES (2, NULL)
SELECT parent FROM t
-- new database
CREATE TABLE pg_catalog.name (id INT PRIMARY KEY, character TEXT)
WITH only AS (SELECT 1 AS a) SELECT * FROM only t
WITH character (a) AS (SELECT 1) SELECT * FROM (character varying)
SELECT 1 AS x |> SELECT x AS current_role |> SELECT current_role
SELECT a + 1 AS t, to_json(t) FROM (SELECT 1 AS a) t
SELECT 5 AS g, g + 1 FROM generate_series(1, 1) g
SELECT "Utf8(""20200103"")" FROM (SELECT '20200103'::date)
-- new database
CREATE TABLE t {COLUMNS}
SELECT $1::int2 FROM t WHERE k = ANY($2) OR u = $3 LIMIT $4
SELECT $1, k / $2 FROM t WHERE k = $3
-- new database
CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); GRANT SELECT ON p TO app; CREATE PUBLICATION whole FOR ALL TABLES
CREATE TABLE t (id int PRIMARY KEY)
CREATE TABLE c (id int PRIMARY KEY); INSERT INTO c VALUES (3)
SELECT * FROM c
-- new database
CREATE TABLE t AS SELECT id, repeat('x', 400) AS pad FROM generate_series(1, 80000) AS id
CREATE TABLE base (id int, divisor int); INSERT INTO base VALUES (1, 1), (2, 0); CREATE VIEW v AS SELECT id, 10 / divisor AS n FROM base
SELECT count(*) FROM t a JOIN t b ON a.id = b.id + 1
WITH RECURSIVE r AS (SELECT id FROM t WHERE id = 1 UNION ALL SELECT t.id FROM r JOIN t ON t.id = r.id + 1 WHERE t.id < 4) SELECT count(*) FROM r
SELECT id FROM t WHERE id > 7 LIMIT 2
SELECT id FROM t
-- new database
CREATE TABLE taxi_trips (id BIGINT, "a ""b" VARCHAR, fare DECIMAL(20, 2), day DATE, paid BOOLEAN, seen TIMESTAMP(9), zoned TIMESTAMPTZ, ratio DOUBLE, stops INT[], took INTERVAL)
INSERT INTO taxi_trips VALUES (1, 'it''s', 123456789012345678.91, '2024-01-01', true, '2024-01-01 00:00:00.000000001', '2024-01-01 00:00:00+02', 0.5, [1, NULL], INTERVAL '1 day'), (2, 'a\b', -0.10, '2024-01-02', false, '2024-01-01 00:00:00.000000003', '2024-01-01 00:00:00+00', 1.5, [2], INTERVAL '2 hours'), (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)
SELECT * FROM taxi_trips
INSERT INTO taxi_trips (id, zoned) VALUES (4, '2024-01-01 00:00:00.5+00')
-- new database
CREATE TABLE makers (id int PRIMARY KEY); CREATE TABLE codes (id binary(4) PRIMARY KEY); CREATE TABLE items (id int PRIMARY KEY, maker int, seller int, code binary(4), v int, FOREIGN KEY (maker) REFERENCES makers (id) ON DELETE CASCADE ON UPDATE CASCADE, FOREIGN KEY (seller) REFERENCES makers (id) ON DELETE SET NULL, FOREIGN KEY (code) REFERENCES codes (id) ON DELETE SET NULL)
SELECT id, maker, seller, CASE WHEN code IS NULL THEN 0 ELSE 1 END AS coded, v FROM items
-- new database
CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, a int, FOREIGN KEY (a) REFERENCES a (id) ON DELETE CASCADE); CREATE TABLE c (id int PRIMARY KEY, b int, FOREIGN KEY (b) REFERENCES b (id) ON DELETE CASCADE); INSERT INTO a VALUES (1), (2); INSERT INTO b VALUES (1, 1), (2, 2); INSERT INTO c VALUES (1, 1), (2, 2); CREATE USER narrow; GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO narrow
CREATE TABLE zoned (id int PRIMARY KEY, ts timestamp NULL, d date AS (date(ts)), y int AS (year(d)), kept date AS (date(ts)) STORED, live int AS (ts IS NULL), twice int AS (id * 2)); INSERT INTO zoned (id, ts) VALUES (1, '2026-03-02 01:00:00')
CREATE TABLE wide (id int PRIMARY KEY, v varchar(3) NOT NULL, e enum('a', 'it''s'), s set('x'), l varchar(3) COLLATE latin1_bin) PARTITION BY RANGE (id) (PARTITION p VALUES LESS THAN (2), PARTITION q VALUES LESS THAN MAXVALUE)
SELECT ON c
SELECT (id) ON b
SELECT ON b
INSERT INTO zoned (id, ts) VALUES (2, '2026-03-02 01:00:00')
SELECT id, kept, live, twice FROM zoned
-- new database
CREATE TABLE places (id int, spot point)
CREATE TABLE events (id int PRIMARY KEY, status varchar(9), updated_at timestamp NULL); INSERT INTO events VALUES (1, 'new', '2026-01-01 00:00'), (2, 'new', '2026-01-05 00:00')
SELECT id FROM events ORDER BY id
-- new database
CREATE TABLE t (id smallint PRIMARY KEY, s varchar(9), l char(3) charset latin1, e enum('2','1'), f float, d decimal(5,2), u bigint unsigned, y year, born date, seen timestamp NULL, KEY (s), KEY (e), KEY (seen)); INSERT INTO t VALUES (1, 'a', 'é', '1', 0.1, -0.05, 18446744073709551615, 2020, '2026-01-01', '2026-01-01 00:00:00'), (2, 'A', 'e', '2', 0, 1, 0, 1999, '0000-00-00', '2026-01-01 00:00:01'), (3, 'B''; \\', '', '2', -1, 999.99, 1, 0, '2026-01-02', '2025-12-31 23:00:00'); INSERT INTO t (id, s) VALUES (4, 'a '), (5, NULL)
CREATE TABLE big (id int PRIMARY KEY, n int); INSERT INTO big SELECT seq, 1 FROM seq_1_to_5000; CREATE VIEW wide AS SELECT n, REPEAT('x', 16000) AS pad FROM big; CREATE VIEW endless AS SELECT seq FROM seq_1_to_1000000000000; SET GLOBAL net_write_timeout = 1, GLOBAL max_statement_time = 1; SET GLOBAL TRANSACTION ISOLATION LEVEL READ UNCOMMITTED
INSERT INTO big VALUES (-5, 1), (9000, 1)
SELECT id FROM big WHERE id <> 7 ORDER BY id
-- new database
CREATE TABLE t (k int PRIMARY KEY); INSERT INTO t VALUES (1), (2)
CREATE TABLE gate (k int)
INSERT INTO t VALUES (4)
CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)
INSERT INTO t VALUES (1, 0)
SELECT v FROM t
-- new database
CREATE TABLE t (id int, small smallint, big bigint, d decimal(9, 2), s varchar(9) COLLATE loose, f float8, born date); INSERT INTO t VALUES (1, 32767, 9223372036854775807, 0.01, 'a', 0.1, '2026-01-01'), (2, 32767, 9223372036854775806, 0.01, 'A', 0.2, '2026-01-01'), (3, -1, -5, -9999999.99, 'B', 1e300, '1999-12-31'), (4, NULL, NULL, NULL, NULL, NULL, NULL), (5, 2, 1, NULL, 'a ', -1e300, NULL)
SELECT count(f), sum(small), avg(small), avg(big), sum(d), avg(d), min(d), max(born) FROM t
SELECT count(*), sum(id), avg(id), avg(d), min(big) FROM t WHERE id > 100
SELECT s, count(*), avg(d), max(big) FROM t GROUP BY s
SELECT min(s), max(s) FROM t WHERE id <> 5
SELECT born, d, sum(n) FROM (SELECT born, d, id AS n FROM t) x GROUP BY 1, 2 HAVING count(*) > 1
SELECT id FROM t JOIN (SELECT max(small) AS m FROM t) x ON small = m
SELECT sum(f) FROM t
SELECT f, count(*) FROM t GROUP BY f
SELECT count(*) FROM t WHERE length(s) = 1
SELECT count(*) FILTER (WHERE id > 1), sum(CAST(d AS INT)) FROM t
SELECT count(*) FROM (SELECT * FROM t LIMIT 2) x
SELECT concat_ws(' ', count(*), sum(small), avg(d)) FROM t
SELECT sum(big) FROM t
SELECT CAST(max(born) + INTERVAL '1 day' AS TEXT) FROM t
-- new database
CREATE TABLE t (id int PRIMARY KEY, q numeric, price numeric, tax numeric, share numeric); INSERT INTO t VALUES (1, 100, 199.99, 1.19, 1.0/3 * (2.0/7)), (2, 3000000, -0.07, 1.075, 1.0/3); CREATE TABLE old (id int PRIMARY KEY, n numeric, took interval); INSERT INTO old VALUES (1, 1, '9h')
SELECT q, q * price FROM t
WITH b AS (SELECT CAST(id - 1 AS BIGINT) * 5000000000000000000 + 100 AS q FROM t)
INSERT INTO t (id, q) VALUES (3, 18446744073709551615)
INSERT INTO t (id, share) VALUES (4, 1e19)
INSERT INTO old VALUES (2, 1e30, '10h')
SELECT id FROM old
SELECT took FROM old
SELECT n FROM old
SELECT n FROM old WHERE took > INTERVAL '570 minutes'
-- new database
CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY); CREATE USER reader REPLICATION PASSWORD 'p'; GRANT SELECT ON t TO reader; CREATE PUBLICATION "Bob's ""own""" FOR TABLE t, other; CREATE PUBLICATION elsewhere FOR TABLE other; CREATE PUBLICATION inserts FOR TABLE t WITH (publish = 'insert'); CREATE PUBLICATION filtered FOR TABLE t WHERE (id > 0)
CREATE TABLE chosen (id int PRIMARY KEY, unused int, n int)
SELECT privilege
CREATE TABLE @ (id int PRIMARY KEY, n int); INSERT INTO @ VALUES (1, 1)
CREATE TABLE t (id text PRIMARY KEY, n int, big text); ALTER TABLE t ALTER id SET STORAGE EXTERNAL, ALTER big SET STORAGE EXTERNAL; INSERT INTO t VALUES (repeat('k', 2500), 1, repeat('x', 9000)); CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1)
CREATE TABLE t (id int PRIMARY KEY, body text)
-- new database
CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, n numeric(3))
CREATE TABLE first (id int PRIMARY KEY); CREATE TABLE t (id serial); ALTER TABLE t REPLICA IDENTITY FULL
CREATE TABLE t (id int PRIMARY KEY)
CREATE TABLE c_1 (id int PRIMARY KEY); CREATE TABLE c_2 (id int PRIMARY KEY)
CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF p DEFAULT
SELECT count(*) > 8 FROM t
CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, body text)
INSERT INTO a VALUES (2)
-- new database
SELECT FROM
-- new database
CREATE TABLE t (id int PRIMARY KEY, seen bigint, body text); ALTER TABLE t ALTER body SET STORAGE EXTERNAL; INSERT INTO t SELECT i, 100, repeat(i::text, 5000) FROM generate_series(1, 9) i
SELECT concat(id, ' ', seen, ' ', md5(body)) FROM t
INSERT INTO t VALUES (50, 1, 'x', NULL)
-- new database
CREATE TABLE a (id int, part int, n bigint, body text, PRIMARY KEY (id, part)); CREATE TABLE b (id int PRIMARY KEY, n bigint); INSERT INTO a VALUES (0, 0, 0, ''); INSERT INTO b VALUES (0, 0)
CREATE TABLE other AS SELECT generate_series(1, 1000) i
CREATE TABLE keyless (v text)
CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 200), 0
SELECT concat(sum(x), ' ', sum(y)) FROM (SELECT n AS x, 0 AS y FROM a UNION ALL SELECT 0, n FROM b) u
SELECT concat(id, ' ', part, ' ', n, ' ', length(body)) FROM a
SELECT concat(id, ' ', n) FROM t
CREATE TABLE @ (id int PRIMARY KEY, n int); INSERT INTO @ SELECT generate_series(1, 100), 0
CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL); INSERT INTO t VALUES (1, 1), (2, 2)
-- new database
CREATE TABLE bad (id int PRIMARY KEY, n numeric(5)); CREATE TABLE good (id int PRIMARY KEY)
CREATE TABLE other AS SELECT repeat('x', 1000) FROM generate_series(1, 3000)
SELECT id FROM good
SELECT concat(id, ' ', n) FROM bad
-- new database
CREATE TABLE a (id serial PRIMARY KEY, n int DEFAULT 1, v varchar(5) DEFAULT 'v', p numeric(5, 2) DEFAULT 1.5); CREATE TABLE b (id serial PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE b1 PARTITION OF b FOR VALUES FROM (MINVALUE) TO (1000000); INSERT INTO a VALUES (-1), (-2); INSERT INTO b VALUES (-1), (-2)
CREATE TABLE b2 PARTITION OF b FOR VALUES FROM (1000000) TO (MAXVALUE)
CREATE TABLE t (n int, v text, f float8, l int[]); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t SELECT i % 3, nullif(i % 2, 0), 'NaN', '{1,NULL}' FROM generate_series(1, 30) i
SELECT (SELECT count(*) FROM a) - (SELECT count(*) FROM b)
SELECT concat_ws(' ', id, n, w, p, tier, serial_number) FROM a
INSERT INTO t SELECT * FROM t WHERE n = 1
INSERT INTO t SELECT i / 2, 'many' FROM generate_series(1, 6000) i
SELECT concat(n, ' ', v) FROM t
-- new database
CREATE TABLE audit (id int, v bigint); CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.audit VALUES (NEW.id, NEW.v); RETURN NULL; END'; CREATE TRIGGER audit AFTER INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION audit()
CREATE TABLE t (id int GENERATED BY DEFAULT AS IDENTITY (START 9) PRIMARY KEY, v bigint CHECK (v >= 0)); INSERT INTO t VALUES (1, 10), (2, 20)
INSERT INTO t VALUES (3, 30), (4, 40)
INSERT INTO t SELECT value, 0 FROM generate_series(1, 2) g(value)
INSERT INTO t VALUES (2, 20)
INSERT INTO t VALUES (3, 30)
INSERT INTO t (v) VALUES (90)
INSERT INTO t VALUES (3, 3), (1, 1)
INSERT INTO t VALUES (4, 4)
CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t VALUES (1, 10), (2, 20)
SELECT concat(id, ':', v) FROM audit
-- new database
CREATE TABLE t (id int PRIMARY KEY, v bigint CHECK (v >= 0)); INSERT INTO t VALUES (1, 10), (2, 20)
CREATE TABLE k (code char(3), part int, v text, PRIMARY KEY (code, part)); CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.v = upper(NEW.v); RETURN NEW; END'; CREATE TRIGGER shout BEFORE INSERT OR UPDATE ON k FOR EACH ROW EXECUTE FUNCTION shout()
INSERT INTO t SELECT value, 0 FROM generate_series(10, 14) g(value)
INSERT INTO t VALUES (1, -1), (3, 30)
SELECT concat(id, ':', v, ':', w) FROM t
CREATE TABLE t (id int PRIMARY KEY, v bigint CHECK (v >= 0), large text); ALTER TABLE t ALTER large SET STORAGE EXTERNAL; INSERT INTO t VALUES (1, 10, repeat('x', 10000))
SELECT concat(id, ':', v, ':', length(large)) FROM t
CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t SELECT generate_series(1, 20), 0
INSERT INTO t SELECT value, 1 FROM generate_series(1, 20) g(value)
SELECT count(*) FROM t WHERE v = 0
INSERT INTO k VALUES ('a ', 1, 'x'), ('abc', 2, 'y')
SELECT concat(CAST(code AS text), part, v) FROM k
INSERT INTO t VALUES ($1, $2)
INSERT INTO t VALUES (7, 70)
CREATE TABLE t (id int PRIMARY KEY, v bigint)
-- new database
CREATE TABLE t (id int PRIMARY KEY, v bigint, c char(3), j jsonb); INSERT INTO t SELECT generate_series(1, 300), 0, 'a', '[1, 2]'; {SUPPRESS}; {AUDIT}; CREATE TABLE k (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY); INSERT INTO k DEFAULT VALUES
SELECT concat(id, ':', v, ':', CAST(c AS text), j) FROM t
SELECT id FROM k
CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t VALUES (1, 0); {SUPPRESS}; CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'; CREATE TRIGGER skip BEFORE UPDATE ON t FOR EACH ROW WHEN (NEW.v < 0) EXECUTE FUNCTION skip()
-- new database
CREATE TABLE t (id int PRIMARY KEY, v bigint, mark text NOT NULL, n numeric, serial int GENERATED ALWAYS AS IDENTITY, hidden int CHECK (id > 4 OR hidden IS NOT NULL)); INSERT INTO t (id, v, mark, n, hidden) SELECT generate_series(1, 4), 0, 'old', 1.50, 7
CREATE TABLE x (id int PRIMARY KEY, v int, document xml, f float8, c char(3), day date); INSERT INTO x VALUES (1, 0, '<?xml version="1.0"?><a/>', 'NaN', 'a', '300000-01-01')
INSERT INTO t (id, v, serial) VALUES (5, 5, 5)
SELECT concat(id, ':', v, ':', mark) FROM t WHERE id IN (1, 5)
SELECT concat(n, ':', hidden) FROM t WHERE id = 1
CREATE TABLE t (id macaddr PRIMARY KEY, v date); CREATE TABLE k (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY)
INSERT INTO t VALUES ('bad', NULL), ('00:00:00:00:00:01', arrow_cast(-100000000, 'Date32')), ('00:00:00:00:00:02', DATE '2020-02-29')
INSERT INTO k VALUES (1)
CREATE TABLE t (id serial PRIMARY KEY, v bigint, mark text); INSERT INTO t (v) VALUES (0), (0); ALTER SEQUENCE t_id_seq RESTART 8
SELECT v FROM x
-- new database
CREATE TABLE t (id int PRIMARY KEY, v bigint NOT NULL UNIQUE, d int NOT NULL UNIQUE DEFERRABLE, n int UNIQUE, c int CHECK (c >= 0)); INSERT INTO t SELECT g, g, g, g, 0 FROM generate_series(1, 301) g; CREATE TABLE child (id int REFERENCES t ON DELETE CASCADE); INSERT INTO child SELECT id FROM t
SELECT concat(id, ':', v, ':', d, ':', n) FROM t
SELECT count(*) FROM child
CREATE TABLE t (id int PRIMARY KEY, v bigint UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3); CREATE TABLE child (v bigint REFERENCES t (v) ON UPDATE CASCADE ON DELETE CASCADE); INSERT INTO child VALUES (1)
SELECT v FROM child
-- new database
CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)
INSERT INTO t SELECT value, 1 FROM generate_series(1, 100)
SELECT CAST(now() AS VARCHAR)
INSERT INTO t VALUES (500, 1)
SELECT v FROM t WHERE k = 3
INSERT INTO t SELECT value, 1 FROM generate_series(101, 2000)
-- new database
CREATE TABLE t (id BIGINT GENERATED ALWAYS AS IDENTITY, k BIGINT CHECK (k >= 0), s TEXT, f DOUBLE, l BIGINT[]); INSERT INTO t (k, s, f, l) SELECT value % 10, nullif(repeat('x', value % 1000), ''), 'NaN', [value] FROM generate_series(1, 20000)
SELECT count(*), sum(id), sum(k), sum(length(s)), sum(l[1]) FROM t
INSERT INTO t (k) VALUES (-1)
INSERT INTO t (k) VALUES (0)
SELECT count(DISTINCT id), sum(n), sum(k) FROM t
CREATE TABLE t (a INT, b INT, c INT, d INT, f DOUBLE, k BIGINT)
SELECT count(*), sum(a), sum(k) FROM t
SELECT sum(k), sum(v) FROM t
-- new database
CREATE TABLE t (id BIGINT, v BIGINT) PARTITION BY (bucket(4, id))
CREATE TABLE kept PARTITION BY (bucket(2, id)) AS SELECT value AS id FROM generate_series(1, 10) AS g(value)
CREATE TABLE slow AS {ENDLESS}
CREATE TABLE fresh AS
INSERT INTO t SELECT value, value % 5 FROM generate_series(1, 100) AS g(value)
SELECT sum(id) FROM t WHERE v < 5
SELECT sum(d + n) FROM t
SELECT count(a) FROM t
SELECT * FROM fresh
SELECT sum(id) FROM kept
-- new database
CREATE TABLE t (k BIGINT) PARTITION BY (bucket(2, k))
SELECT k, repeat(CAST(k AS TEXT), 80) FROM t
INSERT INTO t SELECT -1 - value FROM range(20)
SELECT count(*) FROM t WHERE k < 0
-- new database
CREATE TABLE followed (round int PRIMARY KEY)
SELECT count(*) FROM followed
-- new database
CREATE TABLE l_rows (id BIGINT) PARTITION BY (bucket(8, id))
CREATE TABLE grown (id BIGINT, changes BIGINT) PARTITION BY (bucket(8, id))
CREATE TABLE whole (id BIGINT)
INSERT INTO l_rows SELECT value FROM generate_series(1, 1000) AS s(value)
SELECT count(*) FROM l_rows
INSERT INTO whole VALUES (1), (2), (3)
SELECT sum(id) FROM whole
SELECT sum(id) FROM grown
SELECT sum(changes) FROM grown
-- new database
CREATE TABLE notes AS SELECT 1 AS k, 'public' AS v
CREATE TABLE private AS SELECT 1 AS k, 'hidden' AS v
CREATE TABLE near.notes AS SELECT 'near' AS v
CREATE TABLE inbox (k BIGINT, v TEXT)
CREATE TABLE copied AS SELECT * FROM notes
CREATE TABLE pairs (id INT PRIMARY KEY, a VARCHAR, b INT, UNIQUE (a, b))
CREATE TABLE codes (id INT PRIMARY KEY, code VARCHAR, n INT, CHECK (CASE WHEN n = 0 THEN TRUE ELSE code::int > 0 END))
CREATE TABLE keyed (k BIGINT PRIMARY KEY, v TEXT)
CREATE TABLE made AS SELECT * FROM private
CREATE TABLE lab.mine AS SELECT * FROM notes
SELECT ON notes
SELECT v FROM notes
WITH private AS (SELECT * FROM notes) SELECT * FROM private
SELECT * FROM private
WITH private AS (SELECT * FROM private) SELECT * FROM private
INSERT INTO notes VALUES (2, 'x')
INSERT INTO inbox VALUES (1, 'a')
INSERT INTO inbox SELECT * FROM notes
SELECT count(*) FROM inbox
INSERT INTO inbox SELECT * FROM inbox
INSERT INTO inbox SELECT * FROM private
WITH d AS (DELETE FROM private) INSERT INTO inbox VALUES (2, 'a')
WITH r AS (SELECT * FROM inbox), i AS (INSERT INTO inbox SELECT * FROM r) INSERT INTO inbox SELECT * FROM r
SELECT v FROM inbox
INSERT INTO pairs VALUES (1, 'hidden', 1), (2, 'hidden', 2)
INSERT INTO codes VALUES (1, 'hidden', 0)
INSERT INTO codes VALUES (2, 'mine', 1)
INSERT INTO keyed VALUES (1, 'kept')
INSERT INTO keyed VALUES (1, 'x')
SELECT v FROM keyed ORDER BY k
SELECT ON notes, lengths
SELECT * FROM lab.mirror
CREATE TABLE lab.leak AS SELECT * FROM private
CREATE TABLE lab.leak (LIKE private)
SELECT * FROM lab.listing ORDER BY 1
CREATE TABLE lab.renamed (a INT)
SELECT * FROM lab.renamed
INSERT INTO notes VALUES (2, 'tom')
SELECT * FROM notes
SELECT v FROM notes ORDER BY k
SELECT ON d
-- new database
CREATE TABLE secret (secret_id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v TEXT DEFAULT 'secret' CHECK (v <> 'secrets'))
CREATE TABLE child (k BIGINT REFERENCES secret (secret_id))
SELECT ON child
SELECT ON listing
-- new database
CREATE TABLE keyed (k INT PRIMARY KEY, v TEXT)
CREATE TABLE plain (k INT PRIMARY KEY)
INSERT INTO keyed VALUES (1, 'hidden')
INSERT INTO keyed VALUES (2, 'new')
INSERT INTO keyed VALUES ($1, 'x')
INSERT INTO plain VALUES ($1)
SELECT k FROM plain WHERE k = $1
SELECT count(*) FROM plain WHERE k > $1
SELECT k FROM plain
SELECT k FROM plain WHERE k = 1
-- new database
CREATE TABLE private (k BIGINT, v TEXT)
CREATE TABLE k AS SELECT 1 AS id, 'first' AS v
CREATE TABLE s.t (k INT)
SELECT v FROM k
CREATE TABLE k AS SELECT 1 AS id
-- new database
CREATE TABLE c (a INT CHECK (a > 0))
CREATE TABLE u (a INT, b INT UNIQUE) PARTITION BY (a)
CREATE TABLE t (k BIGINT UNIQUE, v BIGINT DEFAULT 7 CHECK (v > 0))
SELECT current_user AS u
INSERT INTO t (k) VALUES (2)
-- new database
SELECT current_user
-- new database
CREATE TABLE t AS SELECT 3 AS k
SELECT count(*) AS n FROM t WHERE k > $1
SELECT k AS n, repeat('x', k * 5000) AS wide FROM t
SELECT extract(hour FROM TIMESTAMPTZ '2020-01-01 00:00:00+00')::int + k AS n FROM t
SELECT max(k) AS n FROM t
-- new database
SELECT value AS id, 1001 - value AS k FROM generate_series(1, 1000)
-- new database
CREATE TABLE t (k INT, v BIGINT, note VARCHAR DEFAULT 'x') PARTITION BY (bucket(2, k))
CREATE TABLE checked (k INT PRIMARY KEY, v INT CHECK (v > 0))
CREATE TABLE single (k INT PRIMARY KEY, v INT UNIQUE)
CREATE TABLE u (k INT PRIMARY KEY, v INT)
SELECT count(*), sum(v), min(note) FROM t
SELECT * FROM t WHERE k < 0
SELECT * FROM checked
SELECT * FROM single
INSERT INTO u VALUES (1, 10)
SELECT * FROM u WHERE k > 4
-- new database
CREATE TABLE c (k INT, v INT DEFAULT 1, made TIMESTAMP WITH TIME ZONE DEFAULT now())
CREATE TABLE g (k INT CHECK (k <> 13))
CREATE TABLE e (k INT PRIMARY KEY, v INT)
CREATE TABLE t (k INT)
SELECT k, v FROM c
SELECT count(DISTINCT made) FROM c
CREATE TABLE c (k VARCHAR)
INSERT INTO g VALUES (-1), (-1)
SELECT count(*), count(DISTINCT k) FROM g WHERE k >= 0
SELECT count(*), count(DISTINCT v) FROM e WHERE v >= 0
CREATE TABLE t (k BIGINT) WITH (indexes = 'k') PARTITION BY (bucket(2, k))
-- new database
CREATE TABLE t (k INT PRIMARY KEY, n INT, v TEXT, x DOUBLE) WITH (indexes = 'n') PARTITION BY (bucket(3, k))
CREATE TABLE c (a TEXT, b BIGINT, v INT, PRIMARY KEY (a, b)) PARTITION BY (a)
CREATE TABLE keyless (k INT, v TEXT)
CREATE TABLE z (k INT PRIMARY KEY, ts TIMESTAMPTZ)
CREATE TABLE own.t (k INT PRIMARY KEY, v TEXT)
INSERT INTO t VALUES (1, 10, 'a', 0.5), (2, 10, 'b', 1.5), (3, NULL, NULL, NULL), (-4, 40, 'it''s', 0), (5, 50, 'e', 2)
INSERT INTO c VALUES ('x', 1, 11), ('x', 2, 12), ('y', 1, 21)
INSERT INTO keyless VALUES (1, 'a'), (1, 'b')
SELECT * FROM t WHERE k = 1
SELECT * FROM t WHERE k = 3
SELECT * FROM t WHERE k = 5
select r.v as name, r.k from t r where r.k=-4;
SELECT 7 FROM t WHERE k = 2
SELECT upper(v), n + 1, coalesce(x, 0) > 1 FROM t WHERE k = 1
SELECT v FROM t WHERE k IN (2, 1, 2, 99, NULL)
SELECT k FROM t WHERE k IN (1, 2, 3, -4) ORDER BY k DESC LIMIT 2 OFFSET 1
SELECT k FROM t WHERE k IN (1, 2, 3, -4) AND k IN (3, 1, 8, 9)
SELECT k FROM t WHERE k IN (1, 2, 3, -4) AND k NOT IN (3, 1, 8, 9)
SELECT k FROM t WHERE k = 1 AND k = 2
SELECT k FROM t WHERE k IN (1, 2, 3) AND v <> 'a'
SELECT k FROM t WHERE k IN (1, 2, 3) AND x > 0.75
SELECT k FROM t WHERE n = 10
SELECT k FROM t WHERE n IN (40, 50)
SELECT v FROM c WHERE b = 2 AND a = 'x'
SELECT v FROM c WHERE a IN ('x', 'y', 'none') AND b IN (1, 3)
SELECT v FROM c WHERE (a = 'x' AND b = 2) OR (a = 'y' AND b = 1)
SELECT k FROM t WHERE k = 2 AND k = 2
SELECT k FROM t WHERE k = 2 AND k <> 2
SELECT k FROM t WHERE k = 2 AND k <> 1
SELECT k = 2, 'x' FROM t WHERE k = 1
SELECT k = 1, 'y' FROM t WHERE k = 1
SELECT v, k FROM t WHERE k IN (1, -4) ORDER BY 2 LIMIT 1
SELECT k FROM t WHERE k IN (1, -4) AND v IN ('it''s', '\a')
SELECT v FROM c WHERE a = 'x'
SELECT v FROM t WHERE k = 1.5
SELECT v FROM t WHERE k = 1.0
SELECT v FROM t WHERE k = 4294967297
SELECT v FROM t WHERE k = NULL
SELECT k FROM t WHERE k = 1 OR v = 'B'
SELECT count(*) FROM t WHERE k = 99
SELECT now() IS NULL FROM t WHERE k = 1
SELECT v FROM keyless WHERE k = 1
SELECT 1 / (n - 10) FROM t WHERE k = 1
SELECT missing FROM t WHERE k = 1
SELECT v FROM t WHERE k = 'one'
INSERT INTO z VALUES (1, '2024-01-01T00:00:00Z')
SELECT ts FROM z WHERE k = 1
SELECT k FROM z WHERE k = 1 AND ts = '2024-01-01 09:00:00'
SELECT v FROM c WHERE a = 'y' AND b = 1
SELECT v FROM t WHERE k = 2
SELECT v FROM t WHERE k = 1
-- new database
CREATE TABLE a (id INT)
CREATE TABLE b (id INT)
INSERT INTO b SELECT * FROM a
SELECT 'NULL'
SELECT 'a '
SELECT '', 'a' || chr(9) || 'b'
SELECT '1'
SELECT 9007199254740992
SELECT 100
SELECT 1e0
SELECT 1e300
SELECT CAST('0.667' AS DECIMAL(4,3))
SELECT CAST('0.666' AS DECIMAL(4,3))
SELECT DATE '2024-02-29'
SELECT TIMESTAMP '2024-02-29 00:00:00'
SELECT INTERVAL '14 months 2 days -3.5 seconds'
SELECT named_struct('s', 'a', 'l', make_array(1.5e0, NULL))
VALUES (2), (1)
VALUES (1), (1)
VALUES (1), (2), (2)
-- new database
WITH (snapshots = 'enabled')
-- new database
CREATE TABLE unrelated (k BIGINT)
CREATE TABLE restored (k BIGINT)
CREATE TABLE t (k BIGINT)
CREATE TABLE late (k BIGINT)
INSERT INTO t VALUES (10)
INSERT INTO t VALUES (20)
INSERT INTO t VALUES (40)
INSERT INTO t VALUES (50)
SELECT CAST(sum(k) AS BIGINT) FROM t
-- new database
CREATE TABLE copied (k INT, i INTERVAL, pause INTERVAL)
CREATE TABLE x (i INTERVAL PRIMARY KEY)
SELECT * FROM copied
SELECT k FROM copied WHERE i = INTERVAL '90 seconds'
CREATE TABLE x (i INTERVAL UNIQUE)
CREATE TABLE x (i INTERVAL) PARTITION BY (i)
CREATE TABLE x (i INTERVAL) CLUSTER BY (i)
CREATE TABLE x (i INTERVAL) WITH (sort_columns = 'i')
-- new database
CREATE TABLE t (k BIGINT)
INSERT INTO t VALUES (1, 'x')
INSERT INTO t VALUES (2000000, 'mended')
SELECT sum(more) FROM t
INSERT INTO t VALUES (3000000, 'last', 1)
INSERT INTO t VALUES (0, 'third')
INSERT INTO t VALUES (-1, 'fourth')
-- new database
CREATE TABLE n AS SELECT 1 AS a, 'x' AS s
CREATE TABLE t (id INT, a INT) PARTITION BY (a); INSERT INTO t VALUES (1, 2); ALTER TABLE t ADD r TEXT DEFAULT 'x'; ALTER TABLE t PARTITION BY (r); ALTER TABLE t RENAME a TO b; CREATE TABLE e (id INT); ALTER TABLE e ADD r INT; ALTER TABLE e PARTITION BY (r)
CREATE TABLE a AS SELECT 1 AS v; CREATE TABLE b AS SELECT 2 AS v
CREATE TABLE k AS SELECT 1 AS v; ALTER TABLE k ADD PRIMARY KEY (v); UNDROP TABLE k AS own; INSERT INTO own VALUES (2); PURGE HISTORY OF k; DROP TABLE own; DROP TABLE k PURGE; UNDROP TABLE own
CREATE TABLE $t AS SELECT 1 AS v
CREATE TABLE $t_new AS SELECT 2 AS v
CREATE TABLE $t_old AS SELECT 1 AS v
CREATE TABLE t (a INT)
SELECT count(a) FROM e UNION ALL SELECT count(b) FROM t
CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1), (2); CREATE SNAPSHOT OF t
-- new database
CREATE TABLE totals (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(2, k)); INSERT INTO totals SELECT value, 0 FROM range(1000); CREATE TABLE recent (n BIGINT) WITH (replicas = 2); CREATE TABLE minutes (m BIGINT) WITH (durability = 'local') PARTITION BY (m)
SELECT max(v) FROM totals
-- new database
SELECT ?, $1
-- new database
CREATE TABLE t AS SELECT 0 AS k FROM range(0, 1000); INSERT INTO t VALUES (0)
CREATE TABLE u (k BIGINT); CREATE TABLE t (k BIGINT PRIMARY KEY); INSERT INTO t SELECT * FROM range(0, 1000)
CREATE TABLE t (k BIGINT PRIMARY KEY, u TEXT UNIQUE); INSERT INTO t VALUES (0, 'first'); INSERT INTO t SELECT value, md5(CAST(value AS TEXT)) FROM range(1, 3000)
INSERT INTO t VALUES (-{k}, md5('{k}'))
INSERT INTO t VALUES (-1, 'new')
SELECT count(*), count(DISTINCT u) FROM t
CREATE TABLE t (k int PRIMARY KEY, v int CONSTRAINT small CHECK (v < 5)); INSERT INTO t SELECT i, 0 FROM generate_series(1, 900) i
SELECT concat(count(*), ' ', sum(v)) FROM t
-- new database
CREATE TABLE summed AS SELECT sum(k) AS k FROM kept; INSERT INTO grown VALUES (7)
CREATE TABLE u (k INT) PARTITION BY (auto_number(4, 1))
CREATE TABLE t (a BIGINT, b BIGINT, PRIMARY KEY (a, b)); INSERT INTO t SELECT value, value FROM range(0, 2000)
CREATE TABLE plain AS SELECT value AS k FROM range(0, 20000); CREATE TABLE keyed (k BIGINT PRIMARY KEY); INSERT INTO keyed SELECT k FROM plain
INSERT INTO t SELECT -1, value FROM range(0, 2000)
SELECT a FROM t WHERE b = 5
CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (0, 0)
INSERT INTO t SELECT i, 0 FROM generate_series(1, 2000) i
SELECT concat(count(*), ' ', sum(k), ' ', sum(v)) FROM t
SELECT count(*), sum(k) FROM plain JOIN keyed USING (k)
-- new database
CREATE TABLE selected AS SELECT value % 2 AS g, value AS k FROM range(0, 4000); CREATE TABLE copied (g INT, k BIGINT, PRIMARY KEY (g, k)); COPY copied FROM '{}'; CREATE TABLE ingested (g BIGINT, k BIGINT, PRIMARY KEY (g, k))
CREATE TABLE t (k BIGINT)
CREATE TABLE later AS SELECT k FROM t WHERE k < 1100
CREATE TABLE sorted AS SELECT v FROM t ORDER BY v
SELECT count(*), sum(k) FROM t
INSERT INTO t SELECT value FROM range(0, 2000)
CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)
SELECT count(*), min(v) FROM t
SELECT v FROM sorted ORDER BY v
-- new database
CREATE TABLE t (k BIGINT); INSERT INTO t VALUES (0)
INSERT INTO t SELECT * FROM range(2000, 3000)
SELECT count(*), count(DISTINCT k), min(k), max(k) + 1 FROM t
SELECT count(*) BETWEEN 2001 AND 2999, count(*) - count(DISTINCT k) FROM t
SELECT sum(k % 2), count(*) BETWEEN 1001 AND 1999, count(*) - count(DISTINCT k) FROM t
SELECT count(*) BETWEEN 1001 AND 1999 FROM t
INSERT INTO t SELECT * FROM range(0, 2000)
INSERT INTO t SELECT * FROM range(1, 2000)
-- new database
CREATE TABLE alike (LIKE many INCLUDING STORAGE); TRUNCATE many
INSERT INTO $t VALUES (1, 1, 0, -1), (5000, 5000, 0, 7)
INSERT INTO $t VALUES (11, 11, 0, -11, 1)
SELECT * FROM $t WHERE v = 7
SELECT v FROM $t WHERE k = 11 AND b = 0
SELECT v FROM $t WHERE "K, ""k"")" = 12
-- new database
CREATE TABLE t PARTITION BY (bucket(4, k)) AS SELECT value AS k FROM generate_series(1, 1000)
SELECT 1 / (k - 5) FROM t
INSERT INTO t VALUES (1001)
SELECT > execute > task
-- new database
CREATE TABLE t (k BIGINT) PARTITION BY (bucket(4, k))
SELECT count(*) FROM t a, t b, t c WHERE a.k + b.k <> c.k
SELECT k % 7, count(*) FROM t GROUP BY 1
SELECT k % 5, count(*) FROM t GROUP BY 1
INSERT INTO t {ENDLESS}
CREATE TABLE t (k BIGINT)
SELECT a.k, b.k AS j FROM t a, t b
SELECT k + 1 FROM t
SELECT count(*) FROM t WHERE k = 5
-- new database
CREATE TABLE t (k BIGINT) PARTITION BY (bucket(3, k))
CREATE TABLE copied AS SELECT * FROM t
CREATE TABLE days (d BIGINT) PARTITION BY (d)
SELECT count(*), count(DISTINCT k) FROM t
SELECT sum(k) FROM t WHERE k < 100
SELECT count(DISTINCT k), min(k) FROM copied
INSERT INTO days VALUES (1)
INSERT INTO days VALUES (2)
SELECT count(*), sum(d) FROM days
-- new database
CREATE TABLE t (k BIGINT, s VARCHAR) PARTITION BY (bucket(6, k))
INSERT INTO t SELECT value, 'some text ' || (value % 2) FROM range(0, {ROWS})
SELECT k, random(), {WIDE} FROM t
SELECT k % 1000, now(), 'NaN'::DOUBLE * (k % 2), [nullif(k % 2, 0)], {WIDE} FROM t
SELECT k, {WIDE} FROM t ORDER BY k % 7
SELECT k, unnest([{WIDE}]) FROM t LIMIT {MOST_ROWS}
SELECT k, {WIDE} FROM t
-- new database
CREATE TABLE calm AS SELECT 1 AS k
CREATE TABLE busy AS SELECT 1 AS k
CREATE TABLE t (k BIGINT) WITH (replicas = 1)
INSERT INTO busy VALUES (2)
SELECT count(*) FROM calm, busy
INSERT INTO calm VALUES (2)
SELECT count(*) FROM calm
SELECT count(*) FROM busy
-- new database
CREATE TABLE accounts (id BIGINT, balance BIGINT, version BIGINT, writer BIGINT) PARTITION BY (bucket(12, id))
SELECT id, balance, version, writer FROM accounts
-- new database
CREATE TABLE t (k BIGINT, v BIGINT) PARTITION BY (bucket(4, k))
CREATE TABLE log (k BIGINT, v BIGINT) PARTITION BY (k)
CREATE TABLE p (k BIGINT PRIMARY KEY, v BIGINT)
CREATE TABLE u AS SELECT 1 AS k, 2 AS v
INSERT INTO t SELECT value, 0 FROM generate_series(1, 100) AS g(value)
INSERT INTO log VALUES (0, 0)
INSERT INTO t VALUES (1000, 1)
INSERT INTO log VALUES (7, 7), (8, 8)
SELECT count(*) FROM log
INSERT INTO t SELECT k + 500, v FROM t WHERE v = 2
INSERT INTO log SELECT k, v FROM t WHERE k IN (2, 7, 502)
SELECT sum(log.v) FROM log JOIN t ON log.k = t.k
CREATE TABLE t (k BIGINT, v BIGINT) PARTITION BY (bucket(3, k))
INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)
INSERT INTO t VALUES (9, 9)
SELECT nothing FROM t
SELECT assert(count(*) = 3, 'three rows are needed') FROM t
SELECT assert(v < 3) FROM t
SELECT assert(count(*) = 4, 'four rows are needed') FROM t
INSERT INTO t SELECT k, v FROM t WHERE assert(v < 3, 'v is too large')
CREATE TABLE t (k BIGINT, v BIGINT)
INSERT INTO p VALUES (1, 100), (1, 101), (9, 90)
SELECT sum(v) FROM p WHERE k IN (1, 9)
INSERT INTO p VALUES (9, 91)
SELECT v FROM p WHERE k = 9
INSERT INTO p VALUES (9, 92)
SELECT sum(w) FROM t
SELECT count(*) FROM t WHERE v > 5
SELECT v FROM u
INSERT INTO t SELECT * FROM u
INSERT INTO t VALUES (1, 1)
INSERT INTO t VALUES (2, 2)
-- new database
CREATE TABLE log (n BIGINT)
CREATE TABLE t (k BIGINT, v BIGINT) WITH (replicas = 2) PARTITION BY (bucket(2, k))
CREATE TABLE facts (k BIGINT, d BIGINT) PARTITION BY (bucket(2, d))
CREATE TABLE m (g BIGINT, v BIGINT) WITH (maintained_aggregates = 'sum(v) WHERE v > 0 GROUP BY g')
CREATE TABLE days (day BIGINT, v BIGINT) PARTITION BY (day)
CREATE TABLE s (k BIGINT, v BIGINT) WITH (sort_columns = 'v')
CREATE TABLE numbers (n BIGINT) PARTITION BY (bucket(2, n))
CREATE TABLE duty (k BIGINT, v BIGINT) PARTITION BY (k)
CREATE TABLE copied (n BIGINT)
INSERT INTO log VALUES (1)
CREATE TABLE t (k BIGINT, v BIGINT)
CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT, name VARCHAR) PARTITION BY (bucket(2, k))
INSERT INTO t SELECT value, 0, 'row ' || value FROM generate_series(1, 9) AS g(value)
INSERT INTO facts SELECT value % 9, value FROM generate_series(1, 5000) AS g(value)
SELECT v FROM t WHERE k % 10 = 1 OR upper(name) LIKE '% 2'
SELECT (SELECT v FROM t WHERE k IN (1, 2) ORDER BY k LIMIT 1)
SELECT v FROM t WHERE name = 'row 1'
SELECT max(v) FROM t
SELECT sum(v) FROM t JOIN (VALUES ('row 1'), ('row 2')) AS wanted(name) USING (name)
SELECT sum(t.v) FROM facts f JOIN t ON f.k = t.k
WITH s AS (SELECT v, count(*) n FROM t GROUP BY v) SELECT count(*) FROM s a JOIN s b ON a.n = b.v
WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT n + 1 FROM r JOIN t ON t.k = r.n WHERE t.v >= 0) SELECT count(*) FROM r
INSERT INTO t VALUES (10, 0, '')
SELECT v FROM t WHERE k = 11
INSERT INTO t VALUES (11, 0, '')
SELECT k FROM t WHERE 10 / (v + 5) > 1
INSERT INTO t VALUES (12, -5, '')
INSERT INTO m VALUES (1, 1), (2, 1)
SELECT g, sum(v) FROM m WHERE v > 0 GROUP BY g
INSERT INTO m VALUES (1, 0)
INSERT INTO days VALUES (1, 1)
SELECT count(*) FROM days WHERE day >= 5 AND v > 0
INSERT INTO days VALUES (2, 1), (5, 0)
INSERT INTO days VALUES (6, 1)
INSERT INTO s SELECT value, -value FROM generate_series(1, 500) AS g(value)
INSERT INTO s SELECT value, -value FROM generate_series(501, 600) AS g(value)
SELECT sum(v) FROM s WHERE k <= 550
INSERT INTO log VALUES (3)
INSERT INTO log VALUES (2)
SELECT sum(v) FROM s, renamed
INSERT INTO duty VALUES (0, 1), (1, 1), (2, 1)
INSERT INTO numbers SELECT coalesce(max(n), 0) + 1 FROM numbers
SELECT n FROM numbers
SELECT sum(v) FROM duty
INSERT INTO copied SELECT count(*) FROM numbers
SELECT count(*) FROM numbers
SELECT count(*) FROM numbers WHERE n > 100
SELECT count(*) FROM copied WHERE n >= 9
INSERT INTO numbers VALUES (0)
CREATE TABLE t (k INT PRIMARY KEY, v BIGINT)
INSERT INTO t SELECT value, 0 FROM generate_series(0, 99) AS g(value)
INSERT INTO t VALUES (11, 1), (202, 1)
-- new database
CREATE TABLE t (k BIGINT)
CREATE TABLE copied (n BIGINT)
CREATE TABLE src (k BIGINT)
CREATE TABLE c (k BIGINT PRIMARY KEY, v BIGINT, n BIGINT) PARTITION BY (bucket(2, k))
INSERT INTO copied SELECT count(*) FROM t, gate
SELECT sum(n) FROM copied
SELECT count(*) + (SELECT count(*) FROM copied) FROM t
INSERT INTO src VALUES (4), (5)
INSERT INTO t SELECT k FROM src, gate WHERE NOT EXISTS (SELECT 1 FROM t WHERE t.k = src.k)
INSERT INTO t SELECT 4 WHERE NOT EXISTS (SELECT 1 FROM t WHERE k = 4)
SELECT sum(v) FROM c
SELECT sum(n) FROM c
SELECT count(*) FROM c
CREATE TABLE c (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))
INSERT INTO c SELECT value, 0 FROM generate_series(1, 5000) AS g(value)
INSERT INTO c VALUES (0, 0)
INSERT INTO copied SELECT sum(k) FROM src, gate
INSERT INTO copied VALUES (1)
INSERT INTO t SELECT count(*) FROM copied
INSERT INTO copied VALUES (9)
-- new database
CREATE TABLE known (k INT)
CREATE TABLE more (k INT)
SELECT count(*) FROM known
-- new database
SELECT s.r, (current_schemas(true))[s.r] FROM generate_series(1, array_upper(current_schemas(true), 1)) AS s(r) ORDER BY 1;
SELECT has_table_privilege('customers', 'select, insert'), has_schema_privilege(current_user, 'shop', 'USAGE'), has_column_privilege('events', 'at', 'UPDATE');
SELECT has_table_privilege('customers', 'fly');
-- new database
CREATE TABLE d (a INT, s TEXT, f DOUBLE, day DATE, c CHAR(3))
INSERT INTO d VALUES (7, 'x', 2.5, '2024-01-31', 'p'), (NULL, NULL, NULL, NULL, NULL)
SELECT in_dialect('postgresql', a + 1) AS p, in_dialect('ancho', a + 1) AS q, a + 1 AS r FROM d
SELECT in_dialect('postgresql', CAST(f AS INT)) AS p, in_dialect('ancho', CAST(f AS INT)) AS q FROM d
SELECT in_dialect('postgresql', day - DATE '2024-01-01') AS p, in_dialect('ancho', day + INTERVAL '1 day') AS q FROM d
SELECT in_dialect('postgresql', length(c) + in_dialect('ancho', length(s) * 2)) AS p FROM d
SELECT a FROM d WHERE in_dialect('postgresql', s || a = 'x7' AND c = 'p  ')
SELECT in_dialect('postgresql', a), in_dialect('ancho', a / 2.0) FROM d
SELECT in_dialect('other', a) FROM d
SELECT DISTINCT (s) FROM d ORDER BY s
