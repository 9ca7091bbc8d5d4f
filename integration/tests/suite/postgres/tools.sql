-- Forms that the tools send. Each line is one query, which must give PostgreSQL's rows or SQLSTATE. Only Ancho gets what follows `--+`.
CREATE TABLE t (a INT, b TEXT, v INT, PRIMARY KEY (a, b)) --+ PARTITION BY (bucket(2, a))
INSERT INTO t VALUES (1, 'x', 10), (1, 'y', 20), (2, 'x', 30)
CREATE TABLE wanted AS SELECT 'x' AS b
-- Hibernate's changes with a join.
UPDATE t SET v = u.v + 1 FROM t u JOIN wanted w ON w.b = u.b WHERE u.a = 1 AND t.ctid = u.ctid
UPDATE t x SET v = 0 FROM wanted w LEFT JOIN public.t ON t.b = w.b AND t.a > 2 WHERE (t.ctid = x.ctid)
SELECT * FROM t ORDER BY a, b
DELETE FROM t USING t u JOIN wanted w ON w.b = u.b WHERE u.ctid = t.ctid AND u.v > 20
WITH t AS (SELECT 1 AS a, 'x' AS b) DELETE FROM public.t x USING t WHERE t.ctid = x.ctid
SELECT * FROM t ORDER BY a, b
-- Flyway's list of functions.
CREATE FUNCTION two(int, text[]) RETURNS int RETURN 2
CREATE FUNCTION nothing_given() RETURNS int RETURN 0
SELECT proname, oidvectortypes(proargtypes) FROM pg_proc WHERE proname IN ('two', 'nothing_given') ORDER BY 1
-- Hibernate's type for an instant.
CREATE TABLE times (k INT PRIMARY KEY, a TIMESTAMP(6) WITH TIME ZONE, b TIMESTAMP(6), c TIMESTAMP)
INSERT INTO times VALUES (1, '2024-01-02 03:04:05.678901+00', 'infinity', '2024-01-02')
ALTER TABLE times ALTER k TYPE TEXT USING k::text
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'times'::regclass AND attnum > 0 ORDER BY attnum
SELECT a, b FROM times UNION ALL SELECT a, c FROM times ORDER BY 2
