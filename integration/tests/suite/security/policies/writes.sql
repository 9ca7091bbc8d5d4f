CREATE USER ann PASSWORD 'a long password'
CREATE TABLE t (id INT PRIMARY KEY, tenant TEXT, n INT)
INSERT INTO t VALUES (1, 'ann', 10), (2, 'ann', 20), (3, 'bob', 0), (4, 'all', 5)
GRANT SELECT, INSERT, UPDATE, DELETE ON t TO ann
ann> INSERT INTO t VALUES (5, 'bob', 1)
ann> UPDATE t SET n = 2 WHERE id = 5
ALTER TABLE t ENABLE ROW LEVEL SECURITY
ann> INSERT INTO t VALUES (6, 'ann', 1)
ann> UPDATE t SET n = 3 WHERE id = 5
ann> DELETE FROM t
CREATE POLICY own ON t USING (tenant = current_user)
CREATE POLICY shared ON t FOR SELECT USING (tenant = 'all')
ann> INSERT INTO t VALUES (6, 'ann', 1)
ann> INSERT INTO t VALUES (7, 'bob', 1)
ann> INSERT INTO t VALUES (7, 'ann', 1), (8, NULL, 1)
ann> INSERT INTO t VALUES (3, 'ann', 1)
ann> INSERT INTO t SELECT id + 10, tenant, n FROM t
ann> INSERT INTO t SELECT id + 10, tenant, n FROM t WHERE tenant = 'ann' RETURNING tenant
ann> UPDATE t SET n = n + 1 WHERE id = 1
ann> UPDATE t SET n = n + 1 WHERE id = 3
ann> UPDATE t SET n = n + 1 WHERE id = 4
ann> UPDATE t SET tenant = 'bob' WHERE id = 1
ann> UPDATE t SET tenant = 'ann' WHERE id = 3
ann> UPDATE t SET tenant = 'ann', n = 12 WHERE id = 1 RETURNING *
ann> UPDATE t SET n = 100 / n WHERE 100 / n > 8 AND id > 10
ann> UPDATE t SET n = v FROM (VALUES (2, 21), (3, 31)) s (k, v) WHERE id = k
ann> DELETE FROM t WHERE id = 3
ann> DELETE FROM t WHERE id = 4 RETURNING id
ann> DELETE FROM t WHERE id = 16 RETURNING id
SELECT * FROM t ORDER BY id
ann> INSERT INTO t VALUES (3, 'ann', 1) ON CONFLICT DO NOTHING
ann> INSERT INTO t VALUES (1, 'bob', 1) ON CONFLICT DO NOTHING
ann> INSERT INTO t VALUES (3, 'ann', 1) ON CONFLICT (id) DO UPDATE SET tenant = 'ann'
ann> INSERT INTO t VALUES (4, 'ann', 1) ON CONFLICT (id) DO UPDATE SET n = 1
ann> INSERT INTO t VALUES (1, 'ann', 1) ON CONFLICT (id) DO UPDATE SET tenant = 'bob'
ann> INSERT INTO t VALUES (1, 'ann', 1), (7, 'ann', 7) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n
SELECT * FROM t ORDER BY id
ann> MERGE INTO t USING (VALUES (1, 50), (8, 80)) s (k, v) ON id = k WHEN MATCHED THEN UPDATE SET n = v WHEN NOT MATCHED THEN INSERT VALUES (k, 'ann', v)
ann> MERGE INTO t USING (VALUES (9, 90)) s (k, v) ON id = k WHEN NOT MATCHED THEN INSERT VALUES (k, 'bob', v)
ann> MERGE INTO t USING (VALUES (3, 30)) s (k, v) ON id = k WHEN MATCHED THEN UPDATE SET n = v
ann> MERGE INTO t USING (VALUES (3, 30)) s (k, v) ON id = k WHEN NOT MATCHED THEN INSERT VALUES (k, 'ann', v)
ann> MERGE INTO t USING (VALUES (4, 40)) s (k, v) ON id = k WHEN MATCHED THEN UPDATE SET n = v
ann> MERGE INTO t USING (VALUES (4, 40)) s (k, v) ON id = k WHEN MATCHED THEN DELETE
ann> MERGE INTO t USING (VALUES (4, 40), (8, 0)) s (k, v) ON id = k WHEN MATCHED AND v = 0 THEN DELETE WHEN MATCHED THEN DO NOTHING
ann> MERGE INTO t USING (VALUES (1, 10)) s (k, v) ON id = k WHEN MATCHED THEN UPDATE SET tenant = 'bob'
SELECT * FROM t ORDER BY id
ann> WITH gone AS (DELETE FROM t WHERE id IN (3, 7) RETURNING *) INSERT INTO t SELECT id + 20, tenant, n FROM gone
ann> WITH made AS (INSERT INTO t VALUES (30, 'bob', 1) RETURNING id) SELECT * FROM made
ann> BEGIN; INSERT INTO t VALUES (31, 'ann', 1); UPDATE t SET n = 0
ann> SELECT id, n FROM t ORDER BY id
ann> INSERT INTO t VALUES (32, 'bob', 1)
ann> ROLLBACK
ann> TRUNCATE t
ann> DELETE FROM t
SELECT * FROM t ORDER BY id
DROP POLICY own ON t
CREATE POLICY posts ON t FOR INSERT WITH CHECK (n > 0)
CREATE POLICY edits ON t FOR UPDATE USING (n < 5) WITH CHECK (n < 9)
CREATE POLICY removes ON t FOR DELETE USING (n = 1)
CREATE POLICY even ON t AS RESTRICTIVE FOR INSERT WITH CHECK (id % 2 = 0)
ann> INSERT INTO t VALUES (40, 'bob', 1)
ann> INSERT INTO t VALUES (41, 'bob', 1)
ann> INSERT INTO t VALUES (42, 'bob', 0)
ann> INSERT INTO t VALUES (42, 'bob', 1) RETURNING id
ann> INSERT INTO t VALUES (42, 'bob', 1) RETURNING 1
ann> INSERT INTO t VALUES (44, 'all', 2) RETURNING id
ann> DELETE FROM t WHERE id = 40
ann> DELETE FROM t
ann> UPDATE t SET n = 9
ann> UPDATE t SET n = 3 WHERE id = 3
ann> UPDATE t SET tenant = 'bob' WHERE id = 44
ann> UPDATE t SET n = 4
SELECT * FROM t ORDER BY id
ann> MERGE INTO t USING (VALUES (46, 1)) s (k, v) ON id = k WHEN NOT MATCHED THEN INSERT VALUES (k, 'bob', v)
ann> INSERT INTO t VALUES (48, 'bob', 1) ON CONFLICT (id) DO NOTHING
ann> INSERT INTO t SELECT 48, 'bob', 1 FROM generate_series(1, 1) ON CONFLICT ON CONSTRAINT t_pkey DO NOTHING
ann> INSERT INTO t VALUES (50, 'all', 1) ON CONFLICT (id) DO NOTHING
ann> INSERT INTO t VALUES (52, 'bob', 1) ON CONFLICT DO NOTHING
SELECT * FROM t ORDER BY id
CREATE TABLE teams (name TEXT)
CREATE TABLE g (id INT GENERATED ALWAYS AS IDENTITY, team TEXT DEFAULT 'red', twice INT GENERATED ALWAYS AS (2 * n) STORED, n INT)
INSERT INTO teams VALUES ('red')
GRANT SELECT ON teams TO ann
GRANT SELECT, INSERT, UPDATE ON g TO ann
ALTER TABLE g ENABLE ROW LEVEL SECURITY
CREATE POLICY known ON g USING (id > 0 AND twice < 10 AND team IN (SELECT name FROM teams))
ann> INSERT INTO g (n) VALUES (1)
ann> INSERT INTO g (n) VALUES (5)
ann> INSERT INTO g (team, n) VALUES ('blue', 1)
ann> UPDATE g SET n = 7
ann> UPDATE g SET n = 2
ann> UPDATE g SET team = 'blue'
INSERT INTO teams VALUES ('blue')
ann> UPDATE g SET team = 'blue'
SELECT * FROM g
ann> SET row_security = off
ann> INSERT INTO g (n) VALUES (1)
ann> UPDATE g SET n = 1
