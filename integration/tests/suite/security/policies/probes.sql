SELECT secret FROM t WHERE id = 1
SELECT note FROM t WHERE id = 101
SELECT count(*) AS c FROM t
SELECT tenant, count(*) AS c, sum(n) AS s FROM t GROUP BY tenant
SELECT count(*) AS c, sum(n) AS s, max(tenant) AS m FROM t
SELECT tenant, count(*) AS c FROM t WHERE tenant >= 'a' GROUP BY ROLLUP (tenant) ORDER BY 1
SELECT count(*) AS c FROM t WHERE 1 / (ascii(tenant) - 98) < 0
SELECT 1 / (ascii(tenant) - 98) AS q, sum(n) AS s FROM t GROUP BY 1
SELECT id FROM t WHERE 100 / n > 4 ORDER BY id
SELECT id, amount FROM orders WHERE 100 / amount > 1 ORDER BY id
SELECT id, note FROM t FOR VERSION AS OF 1 ORDER BY id
SELECT table_name, partitions, version, rows, bytes FROM system.tables WHERE table_name <> 'teams' ORDER BY 1
UPDATE t SET n = n WHERE 100 / n > 6 RETURNING id
