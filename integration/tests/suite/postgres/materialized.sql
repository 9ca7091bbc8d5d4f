-- Each line is one query, which must give PostgreSQL's rows or SQLSTATE.
CREATE SCHEMA s; CREATE TABLE t (k INT, v VARCHAR(5), j JSONB); INSERT INTO t VALUES (1, 'a', '{"a": 1}'), (2, 'b', NULL)
CREATE MATERIALIZED VIEW s.m (id) AS SELECT * FROM t WITH DATA;
CREATE MATERIALIZED VIEW IF NOT EXISTS s.m AS SELECT 1
CREATE MATERIALIZED VIEW s.m AS SELECT 1
CREATE MATERIALIZED VIEW twice AS SELECT k, k FROM t
CREATE MATERIALIZED VIEW total AS SELECT count(*), sum(id / 2) FROM s.m WITH NO DATA
SELECT * FROM total
SELECT schemaname, matviewname, ispopulated FROM pg_matviews ORDER BY 2
SELECT relkind, (SELECT count(*) FROM pg_tables WHERE tablename = 'm') FROM pg_class WHERE relname = 'm'
SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 's.m'::regclass AND attnum > 0 ORDER BY attnum
-- The rows and the columns stay until a refresh, and the columns also then
ALTER TABLE t ADD COLUMN more INT
INSERT INTO t VALUES (3, 'c'); SELECT * FROM s.m ORDER BY id
CREATE UNIQUE INDEX m_id ON s.m (id)
CREATE INDEX ON s.m (v)
REFRESH MATERIALIZED VIEW CONCURRENTLY s.m
REFRESH MATERIALIZED VIEW total
SELECT * FROM s.m, total ORDER BY id
INSERT INTO t VALUES (3, 'd')
REFRESH MATERIALIZED VIEW s.m
DELETE FROM t WHERE v = 'd'; SELECT count(*) FROM s.m
-- Wrong kinds of object
INSERT INTO s.m VALUES (9)
UPDATE s.m SET id = 9
DELETE FROM s.m WHERE id = 1
TRUNCATE s.m
ALTER TABLE s.m ADD COLUMN x INT
DROP VIEW s.m
DROP MATERIALIZED VIEW t
REFRESH MATERIALIZED VIEW missing
-- Transactions
COMMENT ON MATERIALIZED VIEW s.m IS 'kept'
BEGIN; INSERT INTO t VALUES (4, 'd'); REFRESH MATERIALIZED VIEW s.m; REFRESH MATERIALIZED VIEW total; SELECT * FROM total
ROLLBACK; SELECT * FROM total
BEGIN; DELETE FROM t WHERE k = 1; REFRESH MATERIALIZED VIEW s.m; COMMIT; SELECT id FROM s.m ORDER BY id
BEGIN; CREATE MATERIALIZED VIEW staged AS SELECT k FROM t; ALTER MATERIALIZED VIEW staged RENAME TO keys; COMMIT
ALTER MATERIALIZED VIEW total RENAME TO sums
REFRESH MATERIALIZED VIEW sums
REFRESH MATERIALIZED VIEW keys
SELECT * FROM sums, keys ORDER BY k
REFRESH MATERIALIZED VIEW s.m WITH NO DATA
SELECT v FROM s.m WHERE id = 2
SELECT indexname, obj_description('s.m'::regclass, 'pg_class') FROM pg_indexes WHERE tablename = 'm' ORDER BY 1
-- Dependencies
CREATE VIEW top AS SELECT * FROM sums
DROP MATERIALIZED VIEW IF EXISTS keys, missing
DROP TABLE t CASCADE
SELECT count(*) FROM pg_class WHERE relname IN ('m', 'sums', 'keys', 'top')
