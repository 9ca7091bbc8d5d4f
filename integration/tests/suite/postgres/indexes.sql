CREATE TABLE t (k INT PRIMARY KEY, a INT, b TEXT, c VARCHAR(9), "D" DATE, j JSONB, l INT[], u INT UNIQUE) WITH (fillfactor = 80, autovacuum_enabled = false)
INSERT INTO t (k, a, b, c) VALUES (1, 1, 'x', 'p'), (2, 1, 'X', NULL), (3, NULL, NULL, NULL)
CREATE INDEX ON t (a); CREATE INDEX ON t (a); CREATE INDEX ON ONLY t USING btree (b, "D")
CREATE INDEX CONCURRENTLY by_order ON t (a DESC, b NULLS FIRST, "D" DESC NULLS LAST, k ASC NULLS LAST)
CREATE INDEX by_class ON t (c varchar_pattern_ops, b COLLATE "C" text_pattern_ops DESC) INCLUDE (a) WITH (fillfactor = 70, deduplicate_items = off) TABLESPACE pg_default
CREATE INDEX ON t (lower(b)); CREATE INDEX ON t ((a + 1), (k)); CREATE INDEX by_part ON t (a) WHERE b IS NOT NULL
CREATE INDEX ON t USING hash (b); CREATE INDEX ON t USING gin (j jsonb_path_ops); CREATE INDEX ON t (l); CREATE INDEX ON t USING brin ("D")
CREATE UNIQUE INDEX ON t (b DESC) INCLUDE (a); CREATE UNIQUE INDEX once ON t (c) WHERE c IS NOT NULL
CREATE INDEX IF NOT EXISTS once ON t (a)
SELECT indexname, indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY 1
SELECT relname, amname, reloptions, indkey, indoption, indnatts, indnkeyatts, indisunique, pg_get_expr(indexprs, indrelid), pg_get_expr(indpred, indrelid), pg_get_indexdef(indexrelid, 1, false) FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am m ON m.oid = relam WHERE indrelid = 't'::regclass ORDER BY 1
SELECT opcname, opcdefault FROM pg_index JOIN pg_opclass o ON o.oid = ANY (indclass) WHERE indexrelid IN ('by_class'::regclass, 't_a_idx'::regclass) ORDER BY 1
SELECT k FROM t WHERE a = 1 ORDER BY k
INSERT INTO t (k, b) VALUES (4, 'x')
INSERT INTO t (k, c) VALUES (4, 'p')
CREATE UNIQUE INDEX ON t (a DESC)
CREATE INDEX once ON t (a)
CREATE INDEX t ON t (a)
CREATE INDEX t_pkey ON t (a)
CREATE INDEX ON t USING nope (a)
CREATE INDEX ON t (lower(nope))
CREATE INDEX ON t (a) WHERE nope > 1
CREATE INDEX ON t (a) WITH (nope = 1)
CREATE INDEX ON t (a) WITH (fillfactor = 5)
CREATE INDEX ON t (a) WHERE a IN (SELECT 1)
CREATE INDEX ON t (a
CREATE INDEX ON nope (a)
CREATE UNIQUE INDEX ON t USING hash (k)
ALTER INDEX by_part RENAME TO partial; ALTER INDEX once RENAME TO single; ALTER INDEX t_u_key RENAME TO one_u; ALTER INDEX t_pkey RENAME TO the_key; ALTER INDEX IF EXISTS nope RENAME TO other
ALTER INDEX nope RENAME TO other
ALTER INDEX partial RENAME TO single
ALTER INDEX t_a_idx SET (fillfactor = 60); ALTER INDEX by_class RESET (fillfactor)
COMMENT ON INDEX partial IS 'it''s partial'; COMMENT ON CONSTRAINT one_u ON t IS 'one'
COMMENT ON CONSTRAINT nope ON t IS 'one'
SELECT conname, obj_description(oid, 'pg_constraint'), obj_description('partial'::regclass, 'pg_class') FROM pg_constraint WHERE conrelid = 't'::regclass ORDER BY 1
ALTER TABLE t ALTER b SET STATISTICS 50, ALTER COLUMN b SET STORAGE MAIN, CLUSTER ON t_a_idx, REPLICA IDENTITY FULL, SET UNLOGGED, RESET (autovacuum_enabled), SET (parallel_workers = 2)
ALTER TABLE t CLUSTER ON nope
ALTER TABLE t ALTER nope SET STATISTICS 1
ALTER TABLE t RENAME b TO "B b"
SELECT relpersistence, relreplident, reloptions, attname, attstattarget, attstorage FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE relname = 't' AND attnum = 3
SELECT indexrelid::regclass::text, indisclustered, pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = 't'::regclass ORDER BY 1
BEGIN; DROP INDEX partial, single; CREATE INDEX partial ON t (abs(a)); ROLLBACK
DROP INDEX one_u
DROP INDEX t
DROP INDEX t_a_idx1, nope
DROP INDEX CONCURRENTLY IF EXISTS t_a_idx1
DROP INDEX IF EXISTS single, nope, public.t_l_idx CASCADE
INSERT INTO t (k, c) VALUES (4, 'p')
ALTER TABLE t DROP COLUMN "B b"
SELECT indexname, indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY 1
CREATE MATERIALIZED VIEW m AS SELECT k, a FROM t; CREATE INDEX ON m (a DESC) WHERE k > 1
REFRESH MATERIALIZED VIEW m
SELECT indexdef FROM pg_indexes WHERE tablename = 'm'
SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' UNION SELECT table_name FROM information_schema.columns WHERE table_schema = 'public'
SELECT DISTINCT ev_class::regclass::text, refobjid::regclass::text FROM pg_rewrite r JOIN pg_depend ON objid = r.oid AND deptype = 'n' WHERE ev_class = 'm'::regclass AND refobjid <> ev_class
SELECT c.tableoid, i.tableoid, typname[0] FROM pg_type c LEFT JOIN pg_index i ON false WHERE typname = '_int4'
SELECT * FROM pg_options_to_table(ARRAY['a=1', 'b=x=y'])
SELECT grantee = 0, privilege_type, is_grantable FROM pg_namespace, aclexplode(acldefault('f', nspowner)) WHERE nspname = 'public' ORDER BY 1
CREATE TABLE d (a INT DEFAULT '1', b BOOLEAN DEFAULT FALSE, c TEXT DEFAULT 'x', d VARCHAR(5) DEFAULT 'it''s', e JSONB DEFAULT '{}'::jsonb, f INT DEFAULT -1, g TIMESTAMPTZ DEFAULT now(), h CHAR(2) DEFAULT 'de', i BIGINT DEFAULT 0, j NUMERIC(5, 2) DEFAULT 1.5, k TIMESTAMP DEFAULT current_timestamp, l BOOLEAN DEFAULT '1', m BIGINT DEFAULT '2', n INT[] DEFAULT '{}')
SELECT column_name, column_default FROM information_schema.columns WHERE table_name = 'd' ORDER BY 1
SELECT k, ARRAY(WITH RECURSIVE r AS (SELECT o.k AS n, o.a UNION ALL SELECT t.k, r.a FROM t JOIN r ON t.k = r.n + 1) SELECT n FROM r ORDER BY n) FROM t o ORDER BY 1
SELECT k, (WITH RECURSIVE r (n) AS (SELECT 0 UNION SELECT n + 1 FROM r WHERE n < coalesce(o.a, 3)) SELECT sum(n) FROM r) FROM t o ORDER BY 1
SELECT 'pg_signal_backend' = ANY (ARRAY(WITH RECURSIVE c AS (SELECT pg_roles.oid, pg_roles.rolname FROM pg_roles WHERE pg_roles.oid = roles.oid UNION ALL SELECT m.roleid, r.rolname FROM c JOIN pg_auth_members m ON m.member = c.oid JOIN pg_roles r ON r.oid = m.roleid) SELECT rolname FROM c)) FROM pg_roles roles WHERE rolname = current_user
SELECT oid FROM pg_class WHERE relname = 'pg_am' UNION ALL SELECT 'pg_type'::regclass UNION ALL SELECT 'pg_proc'::regclass ORDER BY 1
CREATE TABLE p (a INT, b INT UNIQUE WITH (fillfactor = 90) USING INDEX TABLESPACE pg_default, PRIMARY KEY (a) INCLUDE (b)) USING heap WITH (fillfactor = 50) TABLESPACE pg_default
ALTER TABLE p ADD CONSTRAINT f FOREIGN KEY (b) REFERENCES p ON DELETE NO ACTION ON UPDATE CASCADE INITIALLY DEFERRED NOT VALID; SELECT pg_get_constraintdef(oid), convalidated FROM pg_constraint WHERE conname = 'f'
ALTER TABLE p VALIDATE CONSTRAINT f
SELECT pg_get_constraintdef(oid), convalidated FROM pg_constraint WHERE conname = 'f'
