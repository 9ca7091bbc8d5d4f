SELECT id, tenant, n, note FROM t ORDER BY id
SELECT * FROM t ORDER BY id
SELECT id FROM t WHERE secret = 'a'
SELECT note FROM t WHERE id = 1
SELECT note FROM t WHERE id IN (1, 101, 102) ORDER BY id
SELECT id FROM t WHERE n = 0
SELECT id FROM t WHERE id = 101 AND 100 / n > 1
SELECT min(n) AS a, max(n) AS b, max(id) AS c FROM t
SELECT id FROM t ORDER BY id DESC LIMIT 1
SELECT id FROM t WHERE CAST(note AS INT) > 1 ORDER BY id
SELECT id FROM t WHERE note = 2 ORDER BY id
SELECT id FROM t WHERE n * 100000000 < 0
SELECT id FROM t WHERE tenant = 'bob' OR 100 / n > 4 ORDER BY id
SELECT tenant, 100 / n AS q FROM t ORDER BY q LIMIT 1
/*+ disable_rules(ancho_push_filters) */ SELECT tenant, 100 / (n + id - id) AS q FROM t ORDER BY q
/*+ disable_rules(push_down_filter, ancho_push_filters) */ SELECT id FROM t WHERE 100 / n > 4 ORDER BY id
SELECT a.id FROM t a JOIN t b ON a.id = CAST(b.note AS INT) ORDER BY 1
SELECT a.id FROM t a JOIN t b ON a.n = b.n WHERE 100 / a.n > 4 ORDER BY 1
SELECT v FROM (VALUES (10), (5)) s (v) WHERE v IN (SELECT 100 / n FROM t) ORDER BY v
SELECT v FROM (VALUES (10), (5)) s (v) WHERE EXISTS (SELECT 1 FROM t WHERE 100 / n = v) ORDER BY v
SELECT id FROM t WHERE (SELECT v FROM (VALUES (0, 1), (0, 2), (10, 3)) s (k, v) WHERE k = n) = 3
SELECT q FROM (SELECT DISTINCT 100 / n AS q FROM t) s WHERE q > 4 ORDER BY q
SELECT q FROM (SELECT 100 / n AS q, rank() OVER (PARTITION BY 100 / n) AS r FROM t) s WHERE q > 4 ORDER BY q
WITH c AS (SELECT n, count(*) AS k FROM t GROUP BY n) SELECT a.n FROM c a JOIN c b ON a.n = b.n WHERE 100 / a.n > 4 ORDER BY 1
SELECT team, 100 / amount AS q FROM orders ORDER BY q
SELECT sum(100 / amount) AS s FROM orders JOIN teams USING (team)
SELECT count(*) AS c FROM orders
SELECT id FROM t FOR VERSION AS OF 1 WHERE 100 / n > 4 ORDER BY id
SELECT secret FROM t FOR VERSION AS OF 1
SELECT count(*) AS c FROM orders FOR VERSION AS OF 1
SELECT * FROM __ancho_rows.orders
SELECT * FROM masked ORDER BY id
SELECT * FROM loaded ORDER BY tenant
SELECT * FROM live ORDER BY tenant
SELECT * FROM live WHERE 100 / n > 1
SUMMARIZE orders
DESCRIBE t
SHOW TABLES
EXPLAIN SELECT note FROM t WHERE id = 101
EXPLAIN SELECT count(*) FROM t JOIN orders USING (id)
EXPLAIN ANALYZE SELECT id FROM t WHERE n < 15
EXPLAIN DELETE FROM orders
SELECT table_name, partition_key, rows FROM system.partitions WHERE table_name <> 'teams' ORDER BY 1
SELECT table_name, version FROM system.versions WHERE table_name <> 'teams' ORDER BY 1, 2
SELECT table_name, rows FROM system.writes WHERE table_name <> 'teams' ORDER BY 1, 2
SELECT table_name, rows FROM system.refreshes ORDER BY 1, 2
SELECT sum(rows) AS c FROM system.executors
SELECT relname, reltuples FROM pg_catalog.pg_class WHERE relrowsecurity ORDER BY 1
SELECT relname, n_live_tup FROM pg_catalog.pg_stat_user_tables ORDER BY 1
SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = 'public' ORDER BY 1, 2
UPDATE t SET n = n WHERE id = 101 RETURNING id
UPDATE t SET note = secret WHERE id = 1 RETURNING id
UPDATE t SET tenant = 'bob' WHERE id = 1 RETURNING id
DELETE FROM orders WHERE 100 / amount > 1000 RETURNING id
INSERT INTO orders VALUES (9, 'blue', 1) RETURNING id
MERGE INTO orders USING (VALUES (1000)) s (q) ON 100 / amount = q WHEN MATCHED THEN DELETE
TRUNCATE orders
INSERT OVERWRITE orders VALUES (1, 'red', 1)
RESTORE TABLE orders TO VERSION 1
RESTORE TABLE orders TO VERSION 1 AS copied
