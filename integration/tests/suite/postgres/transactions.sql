-- Each line is one query, which must give PostgreSQL's rows or SQLSTATE. Only Ancho gets what follows `--+`.
CREATE TABLE t (k INT PRIMARY KEY, v INT UNIQUE) --+ WITH (replicas = 2) PARTITION BY (bucket(3, k))
INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)
SAVEPOINT a
-- Savepoints
BEGIN; INSERT INTO t VALUES (4, 4), (5, 5), (6, 6); DELETE FROM t WHERE k = 1; SAVEPOINT a
UPDATE t SET v = v + 10; SAVEPOINT "B"; DELETE FROM t; SAVEPOINT a; RELEASE a
ROLLBACK TO SAVEPOINT "B"; SELECT * FROM t ORDER BY k
INSERT INTO t VALUES (7, 7), (8, 8), (9, 9), (4, 0)
SELECT 1
RELEASE a
ROLLBACK WORK TO a; SELECT * FROM t ORDER BY k
ROLLBACK TO "B"
ROLLBACK TO a; INSERT INTO t VALUES (7, 7), (8, 5)
ROLLBACK TO a; INSERT INTO t VALUES (1, 12); COMMIT
SELECT * FROM t ORDER BY k
-- Modes and settings
BEGIN ISOLATION LEVEL SERIALIZABLE, READ ONLY, DEFERRABLE; SHOW transaction_read_only
DELETE FROM t
ABORT; SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY
INSERT INTO t VALUES (20, 20)
BEGIN READ WRITE; DELETE FROM t WHERE k = 6; COMMIT; RESET ALL
BEGIN; SET application_name = 'a'; SET LOCAL application_name = 'b'; SHOW application_name; COMMIT; SHOW application_name
BEGIN; SET application_name = 'c'; SAVEPOINT s; RESET ALL; ROLLBACK TO s; SHOW application_name; ROLLBACK; SHOW application_name
SELECT current_setting('application_name'), pg_catalog.set_config('application_name', 'd', false)
BEGIN; SELECT set_config('application_name', 'e', true); SHOW application_name; COMMIT; SHOW application_name
PREPARE p (int) AS SELECT k, $2::text FROM t WHERE k = $1
PREPARE p AS SELECT 1
EXECUTE p ('2', 'it''s $1')
EXECUTE p (2)
PREPARE q AS UPDATE t SET v = 0-$1 WHERE k = 2 RETURNING v; EXECUTE q (-22); DEALLOCATE q
EXECUTE q (1)
CREATE TEMP TABLE scratch (k INT); SELECT pg_advisory_unlock_all(); UNLISTEN *
BEGIN; DISCARD ALL
ROLLBACK
DISCARD ALL
EXECUTE p (1, 'a')
SELECT * FROM scratch
SHOW application_name; SELECT 2 ^ 3
-- DDL that is rolled back
BEGIN; DROP TABLE t; CREATE TABLE t AS SELECT 1 / 0 AS k
COMMIT; SELECT count(*) FROM t
BEGIN; DELETE FROM t WHERE k = 5; CREATE SCHEMA s; CREATE TABLE s.u AS SELECT * FROM t; ALTER TABLE t RENAME TO old
CREATE VIEW t AS SELECT k FROM s.u; INSERT INTO s.u VALUES (0, 0); SELECT * FROM t ORDER BY k; SELECT count(*) FROM old
SAVEPOINT a; DROP SCHEMA s CASCADE; SELECT * FROM t
ROLLBACK TO a; SELECT count(*) FROM t; CREATE TEMP TABLE scratch AS SELECT 1 AS k; SELECT * FROM scratch; ROLLBACK
SELECT * FROM t ORDER BY k
SELECT * FROM old
SELECT * FROM scratch
-- DDL that is committed
BEGIN; CREATE SCHEMA s; CREATE TABLE s.u (id SERIAL PRIMARY KEY, key CHARACTER VARYING(9), k INT REFERENCES t) WITH (fillfactor = 90)
CREATE UNIQUE INDEX by_key ON s.u (key); ALTER TABLE s.u ADD COLUMN n INT DEFAULT 7; INSERT INTO s.u (key, k) VALUES ('a', 2)
CREATE INDEX by_k ON s.u (k); INSERT INTO s.u (key, k) VALUES ('b', 3); SELECT * FROM s.u WHERE k = 2; COMMENT ON TABLE s.u IS $x$it's$x$
CREATE INDEX by_v ON t (v); UPDATE t SET v = 33 WHERE v = 3; ALTER TABLE t RENAME TO w; CREATE VIEW v AS SELECT * FROM w; COMMIT
ALTER TABLE v RENAME TO x; SELECT * FROM x WHERE v = 33; INSERT INTO s.u (key) VALUES ('c'); SELECT * FROM s.u ORDER BY id
INSERT INTO s.u (key) VALUES ('a')
CREATE UNLOGGED TABLE e AS SELECT k, v + 1 AS v FROM w ORDER BY k LIMIT 2 WITH NO DATA; SELECT count(v) FROM e
BEGIN; INSERT INTO e VALUES (9, 9); DROP TABLE e; CREATE TABLE e (k INT, v INT, n SERIAL); INSERT INTO e (k, v) VALUES (1, 1), (2, 1), (3, NULL); COMMIT
-- Keys and NOT NULL
COMMENT ON TABLE e IS 'kept'; DELETE FROM e WHERE k = 3
ALTER TABLE e ADD PRIMARY KEY (v)
UPDATE e SET v = NULL WHERE k = 2
ALTER TABLE e ADD PRIMARY KEY (v)
ALTER TABLE ONLY e ADD CONSTRAINT link FOREIGN KEY (k) REFERENCES w (k) ON DELETE CASCADE
ALTER TABLE e ADD PRIMARY KEY (k)
ALTER TABLE e ADD PRIMARY KEY (n)
INSERT INTO e (k, v) VALUES (4, 4) RETURNING n > 3
INSERT INTO e (k, v) VALUES (1, 5)
ALTER TABLE w RENAME TO target
SELECT k, v, obj_description('e'::regclass, 'pg_class'), obj_description('s.u'::regclass, 'pg_class') FROM e ORDER BY k
ALTER TABLE s.u DROP CONSTRAINT u_k_fkey; SELECT conname FROM pg_constraint WHERE contype = 'f'
ALTER TABLE s.u ALTER n SET NOT NULL
SELECT is_nullable FROM information_schema.columns WHERE table_name = 'u' AND column_name = 'n'
ALTER TABLE s.u ALTER n DROP NOT NULL
UPDATE s.u SET n = NULL
VACUUM ANALYZE e
VACUUM (FULL) e
TRUNCATE e, missing
SELECT count(*) FROM e
TRUNCATE e, target CASCADE
SELECT (SELECT count(*) FROM e), (SELECT count(*) FROM target), (SELECT count(*) FROM s.u)
