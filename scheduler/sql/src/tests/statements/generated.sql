-- From the query generator, every other query without its aliases.
-- new database
CREATE TABLE gen0 (id INT, k INT, d DECIMAL(5,1), e DECIMAL(30,3), f DOUBLE, b BOOLEAN)
INSERT INTO gen0 (id, k, d, e, f, b) VALUES (6, 0, NULL, -0.5, NULL, TRUE), (7, 2, 1.5, 1.995, CAST('-0' AS DOUBLE), TRUE), (8, 1, 2.0, -1.999, CAST('-inf' AS DOUBLE), FALSE), (9, 3, 10.75, 1.239, CAST('-0' AS DOUBLE), FALSE), (10, 2, NULL, 1.234, 1e0, FALSE)
INSERT INTO gen0 (id, k, d, e, f, b) VALUES (1, NULL, 1.25, 10.75, CAST('0' AS DOUBLE), FALSE)
INSERT INTO gen0 (id, k, d, e, f, b) VALUES (4, NULL, NULL, NULL, NULL, NULL), (5, NULL, NULL, NULL, NULL, NULL)
INSERT INTO gen0 (id, k, d, e, f, b) VALUES (2, NULL, NULL, NULL, NULL, NULL)
INSERT INTO gen0 (id, k, d, e, f, b) VALUES (3, NULL, NULL, NULL, NULL, NULL)
CREATE TABLE gen1 (id INT, k BIGINT, f DOUBLE, s VARCHAR, b BOOLEAN, dt DATE, ts TIMESTAMP)
INSERT INTO gen1 (id, k, f, s, b, dt, ts) VALUES (10, NULL, NULL, NULL, NULL, NULL, NULL), (11, NULL, NULL, NULL, NULL, NULL, NULL)
INSERT INTO gen1 (id, k, f, s, b, dt, ts) VALUES (7, NULL, NULL, NULL, NULL, NULL, NULL), (8, NULL, NULL, NULL, NULL, NULL, NULL), (9, NULL, NULL, NULL, NULL, NULL, NULL)
INSERT INTO gen1 (id, k, f, s, b, dt, ts) VALUES (12, NULL, NULL, NULL, NULL, NULL, NULL), (13, NULL, NULL, NULL, NULL, NULL, NULL), (14, NULL, NULL, NULL, NULL, NULL, NULL)
INSERT INTO gen1 (id, k, f, s, b, dt, ts) VALUES (1, 2, 3e0, 'a b', FALSE, DATE '2024-02-29', NULL), (2, 1, NULL, NULL, TRUE, DATE '2024-02-01', TIMESTAMP '2024-01-01 00:00:00'), (3, 3, -0.5e0, '', NULL, DATE '1969-12-31', NULL), (4, NULL, NULL, NULL, FALSE, DATE '2024-01-31', TIMESTAMP '2024-01-01 00:00:00'), (5, 3, 0.25e0, NULL, NULL, DATE '2024-01-01', TIMESTAMP '1969-12-31 18:00:00'), (6, 3, 0.25e0, ' a ', TRUE, DATE '1969-12-31', TIMESTAMP '2024-01-31 12:30:45.123')
CREATE TABLE gen2 (id INT NOT NULL, k INT, x INT, n TINYINT, d DECIMAL(18,4), e DECIMAL(7,2), f REAL NOT NULL, w VARCHAR, b BOOLEAN, ts TIMESTAMP)
INSERT INTO gen2 (id, k, x, n, d, e, f, w, b, ts) VALUES (1, 4, 2147483646, 3, 1.2, NULL, CAST('-0' AS DOUBLE), '07', TRUE, NULL)
INSERT INTO gen2 (id, k, x, n, d, e, f, w, b, ts) VALUES (4, NULL, NULL, NULL, NULL, NULL, CAST('-0' AS DOUBLE), NULL, NULL, NULL)
INSERT INTO gen2 (id, k, x, n, d, e, f, w, b, ts) VALUES (2, NULL, NULL, NULL, NULL, NULL, -2e0, NULL, NULL, NULL)
INSERT INTO gen2 (id, k, x, n, d, e, f, w, b, ts) VALUES (3, NULL, NULL, NULL, NULL, NULL, CAST('-0' AS DOUBLE), NULL, NULL, NULL)
CREATE TABLE gen3 (id BIGINT NOT NULL, k BIGINT, x INT, n SMALLINT NOT NULL, d DECIMAL(7,2), e DECIMAL(30,3), f DOUBLE NOT NULL, s VARCHAR, dt DATE, ts TIMESTAMP(6) NOT NULL)
INSERT INTO gen3 (id, k, x, n, d, e, f, s, dt, ts) VALUES (1, 1, NULL, 12, 0.0, 1.234, CAST('NaN' AS DOUBLE), 'b', DATE '2023-12-31', TIMESTAMP '1969-12-31 18:00:00')
SELECT row_number() OVER (PARTITION BY t2.b, t1.d ORDER BY t1.k DESC NULLS LAST, t1.id DESC, t2.id), sum(t2.k) OVER (PARTITION BY t1.b ), ntile(3) OVER (PARTITION BY t1.f ORDER BY t1.id NULLS FIRST, t2.id), '07' FROM gen2 AS t1 RIGHT JOIN gen2 AS t2 ON (t1.id = t2.id) ORDER BY 1 DESC NULLS FIRST, 2, 4 DESC
SELECT t1.ts, (t1.f + 2.5), CAST(t1.k AS VARCHAR) FROM gen1 AS t1 WHERE (t1.ts = TIMESTAMP '2024-01-31 12:30:45.123') ORDER BY t1.k DESC, 2 NULLS LAST, 1, 3 LIMIT 5
SELECT min(DISTINCT t1.d) AS c2, max(DISTINCT t1.x) AS c3 FROM gen2 AS t1 ORDER BY c3 DESC, 1 DESC LIMIT 2
SELECT t1.id, (t1.d <= t1.d), (TRY_CAST(t1.f AS DECIMAL(10,1)) > (-1)), (1.995 IS NOT DISTINCT FROM t1.e), (ceil(t1.f) IS DISTINCT FROM t1.f), ((2e0 <> t1.f) = (t1.d >= (-2.0))), (TRY_CAST(t1.f AS DECIMAL(4,2)) = 3.00), TRY_CAST(t1.f AS DECIMAL(4,2)), length(CASE WHEN (t1.k = 32767) THEN 'a_c' ELSE 'a%' END) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (4 = t1.k)
SELECT max(t1.d) FILTER (WHERE (t1.d NOT IN (0.0, 1.995))) AS c2, min(CASE WHEN (1.3 <= t1.d) THEN t1.d ELSE t1.d END) AS c3 FROM gen0 AS t1
SELECT CAST(t1.ts AS TIMESTAMP(0)), max(DISTINCT t1.ts) FROM gen1 AS t1 WHERE (least(t1.f, t1.f, CAST('-inf' AS DOUBLE)) = 2) GROUP BY CAST(t1.ts AS TIMESTAMP(0)), t1.f
SELECT t1.f, t1.e, last_value(t1.id) OVER (PARTITION BY t1.id ORDER BY CASE WHEN t1.k <> 0 THEN t1.k / t1.k END NULLS FIRST, t1.id DESC NULLS FIRST ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING) FROM gen0 AS t1
SELECT max((t1.b NOT IN (FALSE))) FILTER (WHERE coalesce(t1.b, TRUE)) AS c2 FROM gen0 AS t1
SELECT t1.id FROM gen0 AS t1 WHERE ((t1.k >= 10) OR (t1.k NOT IN (3, 60, 7, t1.k)))
SELECT DISTINCT CAST(1.995 AS DOUBLE) AS c4, (round(t1.f) = t1.id) AS c5 FROM gen1 AS t1 WHERE (t1.k <= (SELECT 10 AS c3 FROM gen3 AS t2 WHERE ((t1.dt <= t2.dt) AND (coalesce(t2.s, t2.s, 'ba') = t1.s) AND (NOT (t2.k IS NULL))) ORDER BY c3 DESC NULLS FIRST LIMIT 1)) ORDER BY 2 DESC
((SELECT count(t1.k) AS c2 FROM gen1 AS t1 ORDER BY c2 LIMIT 2) EXCEPT SELECT max(t3.id) AS c4 FROM gen1 AS t3 ORDER BY c2 LIMIT 2) UNION ALL SELECT bit_xor(q8.n) AS c9 FROM (SELECT t5.id, t5.n, t5.x AS c6, (t5.e + t5.e) AS c7 FROM gen2 AS t5) AS q8 WHERE ((q8.n IN (32767)) AND (q8.n NOT IN ((-1), 4))) GROUP BY q8.c6
SELECT max(t1.k) AS c2, min(t1.k) AS c3, min((t1.k - t1.k)) FILTER (WHERE (t1.k <= 3)) AS c4 FROM gen2 AS t1
SELECT TRY_CAST(t1.f AS INT), t1.id, t1.n, count(t1.id), grouping(t1.n) FROM gen2 AS t1 WHERE (nullif(t1.b, TRUE) IS TRUE) GROUP BY GROUPING SETS ((TRY_CAST(t1.f AS INT), t1.id, t1.n), (t1.n), ()) ORDER BY 2 NULLS FIRST, 1, 3, 4, 5 LIMIT 5
SELECT 0e0, 2.5, split_part('abcdefghijklmn', 'b', 1), DATE '2024-01-31' ORDER BY 2 NULLS FIRST, 4 NULLS FIRST, 1 NULLS FIRST
SELECT t1.id FROM gen2 AS t1 WHERE (NOT greatest(t1.b, TRUE))
SELECT t1.k, t1.b, min(t1.dt) OVER (PARTITION BY t1.b ORDER BY t1.id DESC ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING) AS c2 FROM gen1 AS t1
SELECT sum(t1.id) FILTER (WHERE (t1.id = 1)), min(t1.id) FILTER (WHERE (NULL = 1)) FROM gen0 AS t1 WHERE ((NOT EXISTS (SELECT DISTINCT * FROM gen0 AS t2 WHERE ((t1.d IS NOT DISTINCT FROM t2.e) AND (t1.id = t2.k) AND (t2.e <> (-2e0))))) OR ((t1.k = 1) OR (t1.k NOT IN (2147483647, 127, 1, 4, 1, 2)))) ORDER BY 1 NULLS FIRST
SELECT t1.id, t1.b, TRUE, (nullif(t1.f, 2.5e0) > CAST('NaN' AS DOUBLE)), (TRY_CAST(t1.e AS DECIMAL(4,2)) <= t1.d), (NULL <= t1.d), (coalesce(t1.f, 2) <> CAST('inf' AS DOUBLE)), TRY_CAST(t1.b AS TINYINT), TRY_CAST(t1.f AS DECIMAL(20,1)) FROM gen0 AS t1
SELECT t1.id FROM gen0 AS t1 WHERE (CAST(t1.e AS DOUBLE) < CAST('-inf' AS DOUBLE))
SELECT abs(min(DISTINCT CAST(1.25 AS DOUBLE))) AS c3, bool_and(DISTINCT nullif(t2.b, TRUE)) AS c4 FROM gen0 AS t1 JOIN gen0 AS t2 ON (t1.d = t2.d) ORDER BY c4 NULLS LAST, c3 NULLS LAST LIMIT 1
SELECT t1.b, sum(t1.f) FROM gen1 AS t1 WHERE (t1.dt IN (SELECT min(DATE '2024-02-01') FILTER (WHERE (CAST(t2.e AS DOUBLE) IS DISTINCT FROM CAST('-inf' AS DOUBLE))) AS c3 FROM gen0 AS t2)) GROUP BY t1.b
SELECT t1.id FROM gen0 AS t1 WHERE (t1.f < CAST('NaN' AS DOUBLE))
SELECT t1.id, (TRY_CAST(t1.w AS INT) <= 4), (t1.d = 1.23), (TRUE < t1.b), (t1.n <> 2), (TRY_CAST(t1.d AS SMALLINT) > 2), (CAST(t1.f AS REAL) NOT IN (7.75e0, 60e0, 3e0)), CASE WHEN (t1.n IS NOT DISTINCT FROM t1.id) THEN t1.w END, CAST(t1.ts AS DATE) FROM gen2 AS t1
SELECT max(t1.b) AS c2, max(t1.b) AS c3 FROM gen0 AS t1
SELECT t1.id FROM gen1 AS t1 WHERE (t1.k = CAST('NaN' AS DOUBLE))
SELECT max(t1.f), max(CAST(t1.e AS DECIMAL(10,1))) FILTER (WHERE (TRY_CAST(t1.f AS TINYINT) NOT IN (1, 2, 9223372036854775806, 7))), max(t1.f) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE ((t1.k * 5) = 4)
SELECT nullif(t2.s, CAST(t1.b AS VARCHAR)), t2.f, (t2.dt - INTERVAL '30 days'), DATE '2024-01-01' FROM gen0 AS t1 JOIN gen1 AS t2 ON ((t1.b = t2.b) OR (t2.k = t1.k)) WHERE (t1.d IN (1.234, 1.3, 2.5))
SELECT t1.id FROM gen0 AS t1 WHERE (t1.f IN (CAST('NaN' AS DOUBLE), 0.25e0, 1e0, 3e0, 0.25e0, 1.234, t1.f))
SELECT count(*) AS s, count(q1.k) AS c2 FROM (VALUES (1, 'ab'), ((-1), '')) AS q1(k, v) WHERE ((CAST(q1.k AS DECIMAL(20,2)) IN (7.75e0, NULL)) AND ((q1.k + q1.k) NOT IN (3, 12)))
SELECT t1.id, (t1.d IS DISTINCT FROM t1.e), (0e0 < CAST(t1.d AS DOUBLE)), ((t1.d < (-1.3)) IS NULL), (t1.b = TRUE), ((t1.b > TRUE) AND (t1.e = t1.e)), (NOT (CAST(t1.e AS DECIMAL(10,2)) > 1.25)), CAST(t1.d AS SMALLINT), (CAST((- t1.d) AS DECIMAL(14,1)) / nullif((-1), 0)) FROM gen0 AS t1
SELECT min(t2.b) FROM gen1 AS t1, gen0 AS t2 WHERE ((t1.b = t2.b) AND (NOT EXISTS (SELECT t3.k FROM gen0 AS t3 WHERE (t2.id = t3.id))))
SELECT min(t2.id) AS c3, sum(t2.f) AS c4 FROM gen1 AS t1 JOIN gen3 AS t2 ON (t2.id = t1.id)
SELECT t1.id FROM gen1 AS t1 WHERE (t1.dt <> t1.dt)
SELECT t1.id, (CAST(t1.d AS TINYINT) >= 0), (t1.w < 'a_c'), (t1.d NOT IN (2.5000, 1.5000, 10.75, 1.2300, t1.d)), (t1.w NOT ILIKE '%'), (t1.n NOT IN (0.004, (-9223372036854775808))), (t1.n > 5), ((t1.n + t1.k) / nullif(t1.x, 0)), CAST((CAST(t1.n AS BIGINT) * 2) AS DECIMAL(20,2)) FROM gen2 AS t1
SELECT t1.id, (t1.d IN (1.25, 2.0000, (-1.2500), NULL)), (t1.w < t1.w), (t1.b > FALSE), (nullif(t1.d, 1.995) > 0.004), (t1.k IS DISTINCT FROM (-9223372036854775808)), (t1.x > (CAST(t1.f AS DOUBLE) / nullif(t1.n, 0))), coalesce(t1.k, (-2)), CASE WHEN (t1.d BETWEEN (-1.2500) AND t1.e) THEN t1.id ELSE 0 END FROM gen2 AS t1
SELECT (t1.k * 12), bit_and(t1.k), rank() OVER (PARTITION BY t1.dt ORDER BY coalesce(t1.dt, t1.dt) DESC) FROM gen1 AS t1 RIGHT JOIN (SELECT CAST(t2.d AS DECIMAL(10,1)) AS c3, t2.id FROM gen2 AS t2) AS q4 ON (q4.id < coalesce(t1.id, t1.id)) WHERE (t1.s NOT LIKE 'a%c') GROUP BY (t1.k * 12), t1.dt
SELECT t1.b, CASE WHEN (t1.s IN ('-2', 'a', 'a%', '-2', 'a', 'b')) THEN t1.ts WHEN (TRY_CAST(t1.f AS TINYINT) IN (1e0, 2, 9223372036854775807, 0)) THEN TIMESTAMP '1969-12-31 18:00:00' ELSE TIMESTAMP '1970-01-01 00:00:00' END, t1.k, TRY_CAST(t1.f AS INT) FROM gen1 AS t1 ORDER BY 4, 1 DESC, 2, 3 LIMIT 2
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.b <= FALSE)
SELECT (1.995 * 1), DATE '2023-12-31', CAST(2.5 AS DOUBLE), (7 / nullif(2, 0)) ORDER BY 3 NULLS FIRST, 2 DESC NULLS LAST, 4 DESC
SELECT CAST(t1.b AS SMALLINT), grouping(CAST(t1.b AS SMALLINT)) FROM gen0 AS t1 CROSS JOIN gen2 AS t2 WHERE t1.b GROUP BY ROLLUP (CAST(t1.b AS SMALLINT))
SELECT count(t1.id), max(t1.b), avg(CAST((10.75 * t1.d) AS DECIMAL(14,3))) FROM gen0 AS t1 WHERE (NOT EXISTS (SELECT * FROM gen0 AS t2 WHERE ((t2.d <> t1.d) AND (t2.e IS NOT DISTINCT FROM t1.e))))
SELECT t1.e, count(t1.n), 0 FROM gen3 AS t1 CROSS JOIN gen0 AS t2 WHERE (NOT (((t1.f IN (CAST('NaN' AS DOUBLE), CAST('NaN' AS DOUBLE))) OR (t1.f = 1.25e0)) IS NOT UNKNOWN)) GROUP BY t1.e ORDER BY 1, 3 DESC, 2 NULLS LAST
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE ((t1.dt - INTERVAL '30 days') IS NOT NULL)
SELECT t1.id, (t1.b <= FALSE), (t1.id > (-2)), (TRUE >= t1.b), (TRY_CAST(t1.f AS DECIMAL(20,0)) > 8.0), (substr(' a ', 2) <> 'A'), (t1.f IS NOT NULL), CAST(t1.f AS DOUBLE), (((t1.id * 60) % 100) & 1) FROM gen0 AS t1
SELECT t1.ts AS c2, count(*) AS c3, count(count(*)) OVER (PARTITION BY t1.s, count(*) ) AS c4, CAST(NULL AS INT) AS c5 FROM gen1 AS t1 GROUP BY t1.ts, t1.s
SELECT min(t1.f), min(t1.f), max(least(t1.f, t1.f)) FROM gen0 AS t1 WHERE ((t1.b IS DISTINCT FROM t1.b) IS UNKNOWN)
SELECT min(t1.n) AS c2, max(t1.n) AS c3, max(t1.n) AS c4, max(t1.n) AS c5 FROM gen3 AS t1 WHERE coalesce(FALSE, TRUE, FALSE)
(SELECT (t1.k % nullif(0, 0)) AS c2, coalesce(t1.id, t1.id) AS c3 FROM gen3 AS t1 WHERE (t1.k NOT BETWEEN 2 AND t1.n) EXCEPT SELECT t4.id, t4.id FROM gen0 AS t4 WHERE (NULL = 1)) UNION ALL (SELECT (-7) AS c6, 5 AS c7 FROM gen0 AS t5 GROUP BY t5.d, t5.f HAVING (1 = 0) ORDER BY c6, 2 LIMIT 3)
SELECT t1.e FROM gen0 AS t1 WHERE (((t1.d < (-1.3)) AND (t1.d IS NOT DISTINCT FROM t1.e)) OR ((t1.d < (-1.3)) AND (t1.b <= TRUE)))
SELECT sum(DISTINCT t2.d) OVER (PARTITION BY (CAST(t1.e AS DECIMAL(14,2)) / nullif(t2.k, 0)) ORDER BY t2.k RANGE BETWEEN 3 FOLLOWING AND 3 FOLLOWING) FROM gen2 AS t1 JOIN gen0 AS t2 ON (t2.k = t1.id)
SELECT max(t1.s), min(t1.s), max(lower(t1.s)) FROM gen3 AS t1
SELECT DISTINCT DATE '2025-06-15', coalesce(t2.f, 1.5e0), CAST(t1.d AS DOUBLE) FROM gen3 AS t1 FULL JOIN gen2 AS t2 ON ((t1.id <> t2.k) AND t2.b) WHERE (extract(year FROM t1.dt) < 2024)
SELECT (- t1.k) AS c3 FROM gen2 AS t1 WHERE (EXISTS (SELECT t2.x FROM gen2 AS t2)) GROUP BY (- t1.k) HAVING (TRUE IN (FALSE, FALSE, FALSE)) ORDER BY c3 DESC NULLS FIRST
SELECT t1.b, nullif(t1.dt, CASE WHEN (greatest(t1.f, CAST('NaN' AS DOUBLE)) IN (SELECT min(t2.f) AS c3 FROM gen0 AS t2 GROUP BY t2.d, t2.b HAVING ((CAST('0' AS DOUBLE) <= (t2.d + t2.d)) OR ((t2.d + t2.d) = (-1.3))))) THEN t1.dt END), (t1.id - t1.id), t1.k FROM gen1 AS t1 WHERE (t1.dt = DATE '2023-12-31')
SELECT min(t1.e) AS c2, min(t1.e) AS c3, max(CASE WHEN (t1.e >= 1.239) THEN t1.e WHEN (t1.e BETWEEN 10.750 AND t1.e) THEN 1.5 ELSE t1.e END) AS c4 FROM gen0 AS t1
SELECT t2.id, row_number() OVER (PARTITION BY t2.n ORDER BY CAST(t2.x AS DECIMAL(20,3)) NULLS FIRST, t1.id, t2.id), min(t2.n) OVER (PARTITION BY t2.w ORDER BY t1.id, t2.id NULLS FIRST ROWS BETWEEN UNBOUNDED PRECEDING AND 1 FOLLOWING), (t2.x <= 7) FROM gen0 AS t1 JOIN gen2 AS t2 ON (t2.f = t1.f)
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (CAST(t1.f AS DOUBLE) = CAST('-inf' AS DOUBLE))
SELECT t1.id, (t1.d >= (-0.5)), (CAST(t1.d AS DECIMAL(10,1)) IN (1.2, 1.2)), (t1.k < 1), ((t1.k IN (0, 4)) AND (t1.k NOT IN (1, (-128), 1, t1.id))), (t1.id < 4), (t1.d IS DISTINCT FROM 1.0), TRY_CAST(CAST(t1.id AS DOUBLE) AS DECIMAL(10,3)), (t1.id % 3) FROM gen0 AS t1
SELECT count(t1.d) AS c2, max(t1.d) AS c3 FROM gen0 AS t1
SELECT CAST(CASE t1.b WHEN TRUE THEN t1.ts ELSE t1.ts END AS DATE), t1.s, coalesce(CAST(t1.dt AS TIMESTAMP(3)), TIMESTAMP '2024-02-29 23:59:59.999'), t1.s FROM gen1 AS t1 WHERE (t1.id >= nullif(t1.k, 0))
SELECT q3.c2 FROM (SELECT (-1) AS c2 FROM gen0 AS t1 WHERE (t1.e >= t1.d)) AS q3 WHERE (CAST(q3.c2 AS DOUBLE) <= CAST('NaN' AS DOUBLE)) UNION ALL SELECT t4.x FROM gen2 AS t4 WHERE (t4.w ILIKE 'a_c') ORDER BY c2 DESC NULLS FIRST
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (TRY_CAST(t1.f AS DECIMAL(10,3)) <= 1.2)
SELECT max((t1.d - t1.d)), max(t1.d), max(t1.d), count(abs(t1.d)) FROM gen2 AS t1
SELECT abs(t1.k), CAST(NULL AS INT) FROM gen0 AS t1 WHERE ((t1.id > t1.id) AND (t1.d IN (SELECT t2.d FROM gen0 AS t2 ORDER BY d NULLS LAST LIMIT 3)))
WITH w1 AS (SELECT t2.id, t2.b FROM gen0 AS t2 WHERE (t2.b < FALSE) INTERSECT SELECT t3.id, t3.b FROM gen1 AS t3) SELECT min(DISTINCT q4.b) AS c5, min(DATE '1970-01-01') FILTER (WHERE greatest(q4.b, q4.b)) AS c6 FROM w1 AS q4 ORDER BY c6 DESC NULLS LAST, 1 LIMIT 100
SELECT min(t1.f) FILTER (WHERE (t1.f IS NOT DISTINCT FROM CAST('-inf' AS DOUBLE))) FROM gen1 AS t1 WHERE (t1.dt < DATE '2024-02-29')
SELECT max(nullif(t1.k, 3)), min(t1.ts) FILTER (WHERE (least(t1.ts, TIMESTAMP '1969-12-31 18:00:00') >= TIMESTAMP '2024-01-01 00:00:00.5')) FROM gen1 AS t1 WHERE (t1.s NOT LIKE 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb%')
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.ts IN (TIMESTAMP '2024-01-31 00:00:00'))
SELECT id AS c5, (t2.d * t1.e) AS c6 FROM gen0 AS t1 FULL JOIN gen2 AS t2 USING (id) WHERE (t2.f <= CAST('0' AS DOUBLE))
SELECT t1.k, t1.id, sum((- t1.f)) OVER (PARTITION BY ((t1.id NOT IN (5, 4, 7, 12, t1.id)) IS UNKNOWN) ORDER BY t1.e DESC NULLS LAST, t1.id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 FOLLOWING), sum((- t1.f)) OVER (PARTITION BY t1.k ORDER BY t1.id ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING) FROM gen0 AS t1
SELECT t1.d FROM gen0 AS t1 WHERE (t1.b IS NOT NULL) ORDER BY t1.b NULLS LAST, 1 NULLS LAST
SELECT q4.c2 AS c5, q4.c2, max(q4.c2) OVER (PARTITION BY CASE WHEN (q4.c2 NOT BETWEEN TIMESTAMP '2023-12-31 23:59:59' AND q4.c2) THEN q4.c2 ELSE TIMESTAMP '2025-06-15 06:00:00' END ) AS c6 FROM (SELECT min(t1.ts) AS c2 FROM gen2 AS t1 UNION ALL SELECT t3.ts FROM gen2 AS t3) AS q4
SELECT t1.f AS c4 FROM gen1 AS t1 WHERE ((t1.s IN (NULL, NULL)) AND (t1.id IN (SELECT (t2.k + CAST(NULL AS INT)) AS c3 FROM gen1 AS t2 WHERE ((t1.f = t2.f) AND (t2.k = t1.id))))) ORDER BY c4 NULLS LAST
SELECT t1.n FROM gen2 AS t1 LEFT JOIN gen1 AS t2 ON ((t2.id = t1.k) OR (t2.k >= t1.id)) ORDER BY 1 DESC NULLS FIRST LIMIT 100
SELECT t1.b FROM gen0 AS t1 GROUP BY CUBE (t1.b) HAVING nullif(t1.b, t1.b)
SELECT (t1.id / nullif(60, 0)) AS c2, t1.e, (t1.id / nullif(60, 0)) AS k, t1.id FROM gen0 AS t1
SELECT t1.id, (t1.w ILIKE '_%'), ((t1.d IS NULL) OR (t1.id IS NOT NULL)), (NOT (t1.id BETWEEN 12 AND CAST(NULL AS INT))), (t1.f IS NOT DISTINCT FROM 2.5e0), (t1.id IN (12, (-1), 1, 1, 1, 2, NULL, t1.k)), (t1.w ILIKE '%a'), CAST(DATE '1970-01-01' AS TIMESTAMP(3)), CAST(t1.d AS DOUBLE) FROM gen2 AS t1
SELECT max(DISTINCT nullif(t1.b, TRUE)) AS c3, last_value(t1.s ORDER BY t2.d NULLS FIRST, t1.s DESC) AS c4 FROM gen1 AS t1 CROSS JOIN gen2 AS t2 ORDER BY c4, 1 LIMIT 1
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (t1.x IN ((-2147483648), (-2), 3, 2147483647, 2, 1))
WITH w1 AS (SELECT k AS c5 FROM gen1 AS t2 JOIN gen1 AS t3 USING (k)) SELECT 1, t6.f FROM gen0 AS t6 WHERE (CASE WHEN t6.k <> 0 THEN t6.k / t6.k END IS NOT DISTINCT FROM (-7))
SELECT k, t1.dt FROM gen1 AS t1 LEFT JOIN gen2 AS t2 USING (k) ORDER BY 2 NULLS FIRST, 1 NULLS LAST LIMIT 1
SELECT 2.5 AS x FROM (SELECT max(t1.id) AS c2, count(t1.id) AS c3, min((t1.id * (-2))) FILTER (WHERE (t1.id = 7)) AS c4 FROM gen0 AS t1) AS q5 JOIN (SELECT t6.d FROM gen0 AS t6) AS q7 ON (CASE WHEN (q7.d IS NOT NULL) THEN TRUE ELSE TRUE END AND (TRY_CAST(CAST(NULL AS DOUBLE) AS TINYINT) = 5))
SELECT t1.id FROM gen2 AS t1 WHERE (t1.f >= CAST('0' AS DOUBLE))
SELECT greatest((t1.ts - INTERVAL '1 month'), date_trunc('day', t1.ts), (t1.ts + INTERVAL '1 month')), CAST((NOT (t1.ts IS DISTINCT FROM t1.ts)) AS SMALLINT), TRUE, t1.id FROM gen1 AS t1 WHERE ((t1.s <> t1.s) IS NOT TRUE) ORDER BY 1 NULLS FIRST, 2 DESC, 3 DESC NULLS FIRST, 4 LIMIT 3
SELECT (t1.d * 0.004), t1.id, max(t1.b) FROM gen0 AS t1 WHERE (((NOT (CAST(t1.d AS SMALLINT) NOT IN (0, 1, (-7)))) AND (t1.f IS NOT DISTINCT FROM t1.d)) OR ((NOT (CAST(t1.d AS SMALLINT) NOT IN (0, 1, (-7)))) AND (t1.e < 1.250))) GROUP BY (t1.d * 0.004), t1.id HAVING (NOT least(max(t1.b), TRUE))
SELECT TRUE AS c1, TIMESTAMP '2024-01-31 00:00:00' AS c2, CAST(TRUE AS SMALLINT) AS c3 UNION ALL (SELECT FALSE AS c5, t4.ts AS c6, t4.k FROM gen3 AS t4 WHERE nullif(TRUE, FALSE) ORDER BY 3, c5 NULLS LAST, c6 LIMIT 2 OFFSET 1) ORDER BY c2 NULLS FIRST, 1, 3 LIMIT 5 OFFSET 1
SELECT t1.f, max((CAST(t1.d AS DECIMAL(14,4)) / nullif(t1.n, 0))) FROM gen2 AS t1 GROUP BY t1.k, t1.f HAVING ((- CAST(t1.f AS DOUBLE)) IS NOT NULL) ORDER BY 1
SELECT t1.id, t1.d FROM gen0 AS t1 WHERE (CAST(t1.e AS DECIMAL(10,2)) <= 1.23) GROUP BY t1.id, t1.d
SELECT (t1.ts + ((-7) % 40) * INTERVAL '1 day'), (t1.ts + (t1.id % 40) * INTERVAL '1 day') FROM gen2 AS t1 ORDER BY 2 NULLS LAST, 1 DESC NULLS FIRST LIMIT 0
SELECT k AS c4 FROM gen1 AS t1 JOIN gen1 AS t2 USING (k)
SELECT t1.k FROM gen1 AS t1 GROUP BY t1.k
SELECT t1.id FROM gen0 AS t1 WHERE ((t1.e NOT IN (CAST(NULL AS DECIMAL(10,3)), 1.2, 1.995, 0.000, 1.2, 1.000)) OR (t1.e < 2.5))
SELECT max((t1.k % 5)), min(t1.f), min(t1.f) FILTER (WHERE (t1.k < t1.k)) FROM gen1 AS t1
SELECT DISTINCT nullif(t1.d, 1.0) AS c4, t1.e AS c5, t1.k, abs(t1.k) AS c6 FROM gen0 AS t1 WHERE CASE WHEN (t1.d >= (SELECT sum((t2.e + 1.995)) AS c3 FROM gen0 AS t2)) THEN t1.b ELSE FALSE END
SELECT t1.id FROM gen2 AS t1 WHERE (CAST(t1.b AS SMALLINT) BETWEEN 10 AND 0)
SELECT t1.ts FROM gen1 AS t1 WHERE (CAST(t1.dt AS TIMESTAMP(6)) IN (SELECT CAST(t2.dt AS TIMESTAMP(3)) AS c3 FROM gen1 AS t2 EXCEPT SELECT t4.ts FROM gen1 AS t4))
SELECT min(t1.dt) AS c2, count(t1.dt) AS c3, min(nullif(t1.dt, DATE '2024-01-01')) AS c4, min(t1.dt) AS c5 FROM gen1 AS t1
SELECT t1.b, t1.ts, t1.id, grouping(t1.b) FROM gen1 AS t1 GROUP BY CUBE (t1.b, t1.ts, t1.id) ORDER BY 2 DESC NULLS FIRST, 3 NULLS FIRST, 4, 1 LIMIT 3
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (CAST(t1.dt AS TIMESTAMP(6)) >= TIMESTAMP '2025-06-15 06:00:00')
SELECT t1.b AS c2, t1.f, rank() OVER (PARTITION BY t1.w ORDER BY t1.w DESC NULLS LAST) AS c3 FROM gen2 AS t1 ORDER BY c3 NULLS LAST, 2 DESC NULLS FIRST
SELECT DISTINCT t1.k, t1.k, (- t1.d) FROM gen0 AS t1, gen0 AS t2 WHERE ((t1.id = t2.id) AND (t2.d >= 1.234)) ORDER BY 2 DESC
SELECT t1.f AS c8, t1.b, (t1.f * CAST(CAST(t1.f AS REAL) AS DOUBLE)) AS c9, DATE '2023-12-31' AS c10 FROM gen1 AS t1 WHERE (2 IN (SELECT sum(DISTINCT CAST(q6.c5 AS SMALLINT)) AS c7 FROM (SELECT k AS c5 FROM gen2 AS t2 LEFT JOIN gen0 AS t3 USING (k)) AS q6 WHERE (3e0 <= CAST(q6.c5 AS DECIMAL(10,2))))) ORDER BY b, 1, 3, 4 LIMIT 1
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (t1.ts <= TIMESTAMP '2024-01-31 12:30:45.123')
SELECT t1.id, (NOT (t1.b < TRUE)), coalesce(t1.b, (t1.b IS NOT NULL), TRUE), (t1.id = 7), (coalesce(t1.d, 5) NOT IN (2.5000, 2.0000, 1.5, 2.5, 1.0000, (-0.5000))), (abs(t1.k) IS NOT DISTINCT FROM 1), (t1.w <> CAST(NULL AS VARCHAR)), ((t1.w BETWEEN 'ba' AND t1.w) OR (t1.x IS NOT NULL)), (nullif(t1.w, 'b') || 'A') FROM gen2 AS t1
SELECT t1.id, t2.f, max(t1.id), sum(t1.e) FROM gen0 AS t1 FULL JOIN gen0 AS t2 ON ((t1.id = t2.id) AND (t2.b <> TRUE)) GROUP BY t1.id, t2.f HAVING (sum(t1.e) IS DISTINCT FROM 1.234) ORDER BY 1, 3 NULLS FIRST, 2, 4 LIMIT 1 OFFSET 1
(SELECT max(t1.e) AS c2, avg(CAST(t1.e AS DECIMAL(14,3))) FILTER (WHERE (t1.k = t1.e)) AS k, sum(t1.e) AS c3 FROM gen0 AS t1 ORDER BY c3, 1, 2 LIMIT 5) UNION ALL SELECT DISTINCT t4.e AS c5, t4.e, t4.e AS c6 FROM gen0 AS t4 WHERE ((7 = t4.f) IS NOT FALSE) ORDER BY c3 DESC, k
SELECT min((t1.ts + INTERVAL '1 second')), count(t1.ts), max((t1.ts - INTERVAL '1 year')) FROM gen1 AS t1 JOIN gen1 AS t2 USING (id)
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (60 IS DISTINCT FROM CAST(t1.d AS BIGINT))
SELECT min(coalesce(t1.b, t1.b, TRUE)) FROM gen1 AS t1
SELECT count(t1.b) AS c2, min((t1.b BETWEEN TRUE AND t1.b)) AS c3, min(t1.b) AS c4 FROM gen2 AS t1 WHERE (CAST(t1.ts AS TIMESTAMP(6)) IN (TIMESTAMP '1970-01-01 00:00:00', TIMESTAMP '2024-01-01 00:00:00.5', TIMESTAMP '2024-01-31 00:00:00', TIMESTAMP '2024-01-31 00:00:00'))
SELECT t1.id FROM gen0 AS t1 WHERE (t1.b NOT IN (NULL, TRUE, TRUE, FALSE, NULL, FALSE, NULL))
SELECT t1.f AS c2, min(t1.d) AS c3, min(t1.e) AS c4 FROM gen0 AS t1 GROUP BY t1.f UNION ALL SELECT sum(CAST(t5.f AS DOUBLE)) AS c6, min(t5.d) AS c7, min(t5.d) AS c8 FROM gen2 AS t5
SELECT (- t1.e), t1.b, t1.w, max(DISTINCT t1.b) FROM gen2 AS t1 WHERE (1.2 = t1.d) GROUP BY (- t1.e), t1.b, t1.w ORDER BY 4 NULLS FIRST, 1 NULLS FIRST, 2 NULLS FIRST
SELECT max(t1.f) AS c2, max(t1.f) FILTER (WHERE ((-2e0) <> t1.f)) AS c3 FROM gen0 AS t1
SELECT t1.id FROM gen2 AS t1 WHERE (t1.w IS DISTINCT FROM t1.w)
SELECT count(t1.dt) AS c2 FROM gen1 AS t1
SELECT t2.k, max(DISTINCT t1.d), grouping(t2.k) FROM gen2 AS t1 JOIN gen0 AS t2 ON ((t1.n <= t2.id) AND (t1.w IN (NULL, 'ab', 'a%', ''))) WHERE (CASE t1.f WHEN CAST('-inf' AS DOUBLE) THEN t1.b END OR (t1.e NOT IN (2.00, 1.23, 1.23, NULL))) GROUP BY ROLLUP (t2.k)
SELECT t2.k FROM gen1 AS t1 JOIN gen1 AS t2 ON (t2.k = t1.id) WHERE ((NOT (t1.s BETWEEN 'ab' AND 'abcdefghijklmn')) AND (t2.b NOT IN (FALSE, FALSE, FALSE, TRUE, NULL))) ORDER BY 1
SELECT max(t1.d) FILTER (WHERE (least(t1.d, t1.d, 0.0) <= (-1.999))) AS c2 FROM gen0 AS t1
SELECT bit_or(DISTINCT q2.k), sum(q2.k) FILTER (WHERE (q2.k IS NOT NULL)) FROM gen0 AS t1 JOIN (VALUES (60, DATE '2024-01-01'), (60, DATE '2024-01-01')) AS q2(k, v) ON ((q2.k = t1.k) AND nullif(t1.b, t1.b))
SELECT max(t1.b) AS c5 FROM gen1 AS t1 WHERE (NOT EXISTS (SELECT 1 AS c4 FROM gen1 AS t2 GROUP BY t2.ts, t2.s HAVING (NOT EXISTS (SELECT t3.x FROM gen2 AS t3)))) ORDER BY c5 NULLS FIRST LIMIT 100
SELECT t1.id, t1.ts, t1.dt, CAST(t1.ts AS DATE) FROM gen1 AS t1 WHERE (t1.dt BETWEEN DATE '2024-01-01' AND t1.dt) ORDER BY 2 DESC NULLS LAST, 3, 1 DESC, 4 LIMIT 3 OFFSET 2
SELECT count(*) AS c9 FROM (SELECT nullif(q6.c3, 'a_c') AS c7, CASE WHEN (q6.c4 IS NOT NULL) THEN q6.c3 ELSE q6.c3 END AS c8 FROM (SELECT CAST(t2.k AS VARCHAR) AS c3, t2.ts AS c4, (-0.5) AS c5 FROM gen3 AS t2) AS q6 LIMIT 3 OFFSET 0) AS q1
-- new database
CREATE TABLE gen0 (id BIGINT, k BIGINT, x BIGINT, n TINYINT, e DECIMAL(7,2), f REAL, b BOOLEAN, ts TIMESTAMP NOT NULL)
INSERT INTO gen0 (id, k, x, n, e, f, b, ts) VALUES (1, 3, NULL, 1, 0.004, NULL, FALSE, TIMESTAMP '2024-01-31 00:00:00'), (2, NULL, NULL, 2, 0.004, NULL, NULL, TIMESTAMP '2024-01-01 00:00:00'), (3, NULL, NULL, 1, NULL, 1e0, TRUE, TIMESTAMP '1969-12-31 18:00:00'), (4, 1, NULL, -1, 1.995, NULL, NULL, TIMESTAMP '2024-01-31 00:00:00')
INSERT INTO gen0 (id, k, x, n, e, f, b, ts) VALUES (8, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '1969-12-31 18:00:00'), (9, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '2024-01-01 00:00:00.5'), (10, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '1970-01-01 00:00:00')
INSERT INTO gen0 (id, k, x, n, e, f, b, ts) VALUES (11, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '1969-12-31 18:00:00'), (12, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '2025-06-15 06:00:00')
INSERT INTO gen0 (id, k, x, n, e, f, b, ts) VALUES (5, 1, NULL, -2, 1.995, NULL, FALSE, TIMESTAMP '2024-01-31 12:30:45.123'), (6, 2, NULL, -1, 1.995, 7.75e0, NULL, TIMESTAMP '2025-06-15 06:00:00'), (7, 1, NULL, 3, 10.75, NULL, TRUE, TIMESTAMP '2024-01-31 00:00:00')
CREATE TABLE gen1 (id INT, k INT, x BIGINT NOT NULL, f DOUBLE NOT NULL, s VARCHAR NOT NULL, w VARCHAR, b BOOLEAN, ts TIMESTAMP(6))
INSERT INTO gen1 (id, k, x, f, s, w, b, ts) VALUES (1, 4, 10, 3e0, '07', 'ab', NULL, NULL)
INSERT INTO gen1 (id, k, x, f, s, w, b, ts) VALUES (3, NULL, -1, 2e0, 'a', 'ba', TRUE, TIMESTAMP '2024-01-01 00:00:00.5')
INSERT INTO gen1 (id, k, x, f, s, w, b, ts) VALUES (8, NULL, -9223372036854775808, 60e0, 'b', NULL, NULL, NULL)
INSERT INTO gen1 (id, k, x, f, s, w, b, ts) VALUES (4, 0, 1, 1.25e0, '07', '1', FALSE, TIMESTAMP '1969-12-31 18:00:00'), (5, 2, -2, 2.5e0, 'a b', 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', NULL, NULL), (6, 3, 12, 1e0, 'abcdefghijklmz', 'abc', NULL, NULL), (7, 1, 4, 2.5e0, 'a b', NULL, FALSE, TIMESTAMP '2024-01-31 00:00:00')
INSERT INTO gen1 (id, k, x, f, s, w, b, ts) VALUES (2, NULL, 9223372036854775807, 3e0, 'a', NULL, NULL, NULL)
CREATE TABLE gen2 (id INT NOT NULL, k BIGINT, n TINYINT NOT NULL, d DECIMAL(18,4), f DOUBLE, s VARCHAR, w VARCHAR, b BOOLEAN, dt DATE, ts TIMESTAMP(6) NOT NULL, PRIMARY KEY (id))
INSERT INTO gen2 (id, k, n, d, f, s, w, b, dt, ts) VALUES (5, NULL, 10, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '2024-01-31 12:30:45.123')
INSERT INTO gen2 (id, k, n, d, f, s, w, b, dt, ts) VALUES (1, 2, 0, -1.25, NULL, 'a_c', 'a b', FALSE, DATE '1970-01-01', TIMESTAMP '2024-01-31 12:30:45.123'), (2, NULL, -2, 2.0, NULL, 'abcdefghijklmn', 'a b', FALSE, DATE '2024-02-01', TIMESTAMP '2024-01-31 12:30:45.123'), (3, 2, 5, -1.999, NULL, NULL, 'a b', FALSE, DATE '2023-12-31', TIMESTAMP '2024-01-31 12:30:45.123'), (4, 4, 2, 1.995, NULL, 'é', 'a b', TRUE, DATE '2025-06-15', TIMESTAMP '2024-01-31 12:30:45.123')
INSERT INTO gen2 (id, k, n, d, f, s, w, b, dt, ts) VALUES (7, 0, 1, 1.0, NULL, 'a_c', 'a b', FALSE, DATE '2024-02-29', TIMESTAMP '2024-01-31 12:30:45.123')
INSERT INTO gen2 (id, k, n, d, f, s, w, b, dt, ts) VALUES (6, NULL, -1, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '2024-01-31 12:30:45.123')
INSERT INTO gen2 (id, k, n, d, f, s, w, b, dt, ts) VALUES (8, 0, 5, -1.999, 1e0, 'b', 'a b', TRUE, DATE '2024-01-01', TIMESTAMP '2024-01-31 12:30:45.123'), (9, 4, 12, 1.25, 2.5e0, 'a', NULL, TRUE, DATE '1970-01-01', TIMESTAMP '2024-01-31 12:30:45.123'), (10, NULL, 12, NULL, NULL, 'é', 'a b', TRUE, DATE '2024-02-29', TIMESTAMP '2024-01-31 12:30:45.123')
INSERT INTO gen2 (id, k, n, d, f, s, w, b, dt, ts) VALUES (5, 1, 2, -1.999, 1e0, 'a', 'a b', FALSE, DATE '1969-12-31', TIMESTAMP '2024-01-31 12:30:45.123')
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (t1.n < t1.n)
SELECT count(*) FROM (SELECT t2.id AS c3, t2.id AS c4, CAST(t2.id AS VARCHAR) AS c5 FROM gen1 AS t2 WHERE (1 = 0) LIMIT 3 OFFSET 0) AS q1
SELECT q6.c4 AS c7, ((q6.c4 % 100) - (q6.c4 % 100)) AS c8 FROM (SELECT (t2.d - 1.23) AS c3, ((t1.x % 100) | t2.id) AS c4, CASE WHEN t1.x <> 0 THEN (t1.x % 100) / t1.x END AS c5 FROM gen1 AS t1 JOIN gen2 AS t2 USING (k)) AS q6 GROUP BY q6.c4, nullif(q6.c5, q6.c5)
SELECT max(date_trunc('hour', t1.ts)), min(t1.f) FROM gen0 AS t1
SELECT replace(t2.s, 'a', 'b') AS c3 FROM gen0 AS t1 LEFT JOIN gen2 AS t2 USING (k) WHERE ((CAST(t2.f AS SMALLINT) NOT IN (32767, 1e0, 60)) IS NOT UNKNOWN) ORDER BY 1 NULLS LAST LIMIT 0
SELECT t1.id FROM gen2 AS t1 WHERE (t1.w IS DISTINCT FROM 'a b')
SELECT CAST(t1.id AS BIGINT) AS c4, least(t1.s, t1.w) AS c5, t1.f AS c6 FROM gen1 AS t1 WHERE (t1.s <= ANY (SELECT concat(t2.w, 'b') AS c3 FROM gen2 AS t2 WHERE (t1.b IS NOT DISTINCT FROM t2.b))) INTERSECT SELECT t7.id AS c8, CAST(t7.x AS VARCHAR) AS c9, t7.f FROM gen1 AS t7 ORDER BY 3 NULLS FIRST, 2 NULLS FIRST, 1 LIMIT 100
SELECT t1.f, t1.b FROM gen2 AS t1 WHERE (t1.k >= (SELECT 2 AS x FROM (SELECT min(t2.d) AS c3, min(t2.d) FILTER (WHERE (t2.d <> t2.d)) AS c4, min('ab') AS c5 FROM gen2 AS t2) AS q6 ORDER BY x DESC LIMIT 1)) ORDER BY 2 NULLS FIRST
SELECT 0.0, t1.e, t1.ts FROM gen0 AS t1 WHERE (t1.b NOT IN (TRUE, TRUE, TRUE, FALSE)) ORDER BY 1 DESC, 2 DESC NULLS LAST
SELECT (t1.id % nullif(t1.x, 0)), (t1.k + 5) FROM gen1 AS t1 ORDER BY 2
SELECT t1.n AS c2, t1.n AS c3, t1.e AS c4, CAST(DATE '1970-01-01' AS TIMESTAMP(6)) AS c5 FROM gen0 AS t1 WHERE (t1.e <= t1.k)
WITH w1 AS (SELECT greatest(t2.ts, TIMESTAMP '2024-01-01 00:00:00.5', t2.ts) AS c3 FROM gen1 AS t2) SELECT t4.s, t4.d, (t4.ts + (1 % 40) * INTERVAL '1 day') FROM gen2 AS t4 WHERE ends_with(least(t4.s, t4.s), 'a b') ORDER BY 2 DESC NULLS LAST
SELECT max(t1.b), max((CAST(t1.ts AS TIMESTAMP(0)) IS DISTINCT FROM TIMESTAMP '2024-01-31 00:00:00')), min((t1.ts + (12 % 40) * INTERVAL '1 day')) FROM gen1 AS t1
SELECT (t1.n ^ (-2)), extract(quarter FROM t2.ts) FROM gen2 AS t1 FULL JOIN gen2 AS t2 ON (t1.k = t2.k) WHERE (CAST(t2.dt AS TIMESTAMP(6)) = TIMESTAMP '2024-01-31 00:00:00') ORDER BY 2, 1
SELECT sum(t3.n) AS c4, bool_or((CAST(t2.f AS DECIMAL(20,1)) IN (1.0))) AS c5 FROM gen0 AS t1 LEFT JOIN gen0 AS t2 ON (t1.k IS NOT DISTINCT FROM t2.id) LEFT JOIN gen2 AS t3 ON (t3.n = t1.n) WHERE ends_with(t3.s, 'abcdefghijklmz')
SELECT t1.n, t1.ts, t1.n, 60 AS c2 FROM gen0 AS t1 WHERE CASE WHEN (t1.ts IN (TIMESTAMP '1969-12-31 18:00:00', TIMESTAMP '1969-12-31 18:00:00', TIMESTAMP '2025-06-15 06:00:00')) THEN t1.b WHEN (1.00 >= CAST(t1.f AS DECIMAL(10,2))) THEN TRUE END
SELECT max(t1.b) OVER (PARTITION BY CAST(t1.ts AS TIMESTAMP(6)) ORDER BY t1.ts DESC, t1.id DESC NULLS FIRST ROWS BETWEEN CURRENT ROW AND 3 FOLLOWING) AS c2 FROM gen2 AS t1
SELECT q8.c3, 4 FROM (SELECT min(t1.s) AS c2, max(t1.k) AS c3, nullif(min(t1.s), CAST(NULL AS VARCHAR)) AS c4 FROM gen2 AS t1 UNION SELECT (min(t5.w) || 'abcdefghijklmn') AS id, count(*) AS c6, max(t5.s) AS c7 FROM gen1 AS t5 WHERE nullif(t5.b, t5.b)) AS q8 WHERE (CAST(q8.c3 AS INT) <= 7) ORDER BY 1 DESC, 2
SELECT t1.f, t1.b, concat(t1.w, 'é') AS c2 FROM gen1 AS t1 WHERE (((t1.k <> 3) AND (t1.w < t1.s)) OR ((t1.k <> 3) AND (t1.s >= t1.w)))
SELECT t1.e, min(DISTINCT t1.b), count(t1.f), bool_or((t1.k NOT BETWEEN 3 AND 3)) FROM gen0 AS t1 WHERE (t1.ts NOT IN (SELECT t2.ts AS c3 FROM gen1 AS t2 WHERE ((t2.ts IS NOT DISTINCT FROM t1.ts) AND (t2.id = 12)))) GROUP BY ROLLUP (t1.e)
SELECT (q4.c3 * q4.c2) FROM (SELECT t1.s, t1.dt, t1.n AS c2, CAST(t1.b AS BIGINT) AS c3 FROM gen2 AS t1) AS q4 WHERE ((upper(q4.s) IN ('ab')) OR (upper(q4.s) <> 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc')) ORDER BY 1 NULLS LAST LIMIT 3
(SELECT t1.b, min(t1.ts) OVER (PARTITION BY t1.id, reverse(t1.w) ORDER BY t1.id ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING) AS c2 FROM gen1 AS t1 ORDER BY c2 NULLS FIRST, 1 NULLS FIRST) UNION ALL SELECT DISTINCT t3.b, t3.ts AS c4 FROM gen2 AS t3 ORDER BY 2 DESC NULLS LAST
SELECT sum(DISTINCT (q6.c5 * 1)) FROM gen2 AS t1 JOIN (SELECT (max(q4.c3) / nullif(1, 0)) AS c5 FROM (SELECT t2.k, (-1) AS c3 FROM gen0 AS t2 WHERE (t2.k < 1) GROUP BY t2.b, t2.k) AS q4) AS q6 ON (t1.n = q6.c5) ORDER BY 1 DESC LIMIT 3
SELECT min((t1.w || 'a%')) AS c2, max(t1.w) FILTER (WHERE FALSE) AS c3, max(t1.w) FILTER (WHERE (t1.w BETWEEN 'a b' AND 'a%')) AS c4 FROM gen2 AS t1
SELECT k, CASE WHEN (t1.k <= 32767) THEN k ELSE t2.x END FROM gen1 AS t1 RIGHT JOIN gen0 AS t2 USING (k) WHERE (t2.b > TRUE)
SELECT t1.e FROM gen0 AS t1 WHERE (((t1.x % 5) = 2) IS NOT TRUE)
SELECT count(t1.x), max(t1.x) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE CASE WHEN (t1.s ILIKE 'ab%') THEN t1.b ELSE FALSE END
SELECT DISTINCT t1.id, (CAST(t2.f AS DOUBLE) + 2.5e0) FROM gen2 AS t1 JOIN gen0 AS t2 ON ((abs(t1.id) = t2.k) OR (t1.k = t2.k)) WHERE (t1.id > (-1.999))
SELECT t1.x FROM gen1 AS t1
SELECT min((1.0 >= t1.e)), max(round(t1.e, 1)), min(((t1.e + t1.e) BETWEEN NULL AND t1.e)) FROM gen0 AS t1
SELECT t1.id AS c2, (t1.ts = TIMESTAMP '2024-01-01 00:00:00.5') AS c3, t1.b AS c4, (t1.x IS NOT NULL) AS c5, t1.b AS c6, (CAST(t1.id AS INT) = 10) AS c7, (CASE t1.s WHEN 'a' THEN t1.k WHEN 'abcdefghijklmz' THEN t1.x ELSE t1.x END NOT IN (2)) AS c8, concat_ws('-', t1.s, t1.s) AS c9, coalesce(t1.s, t1.s) AS c10 FROM gen1 AS t1
WITH w1 AS (SELECT t2.e, min(t2.e) AS c3 FROM gen0 AS t2 WHERE (t2.b IS DISTINCT FROM t2.b) GROUP BY t2.e ORDER BY c3 NULLS FIRST, 1 NULLS FIRST LIMIT 3) SELECT 1.995, 1.234, q4.c3 FROM w1 AS q4 WHERE ((q4.c3 <= q4.e) OR (q4.e IS NOT NULL)) ORDER BY 3 NULLS FIRST
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE ((t1.w NOT LIKE 'ab%') IS UNKNOWN)
SELECT (-2), t1.n FROM gen0 AS t1 WHERE (t1.x IS NOT DISTINCT FROM 0) ORDER BY 2 DESC NULLS FIRST
SELECT t1.dt, t1.f AS c3, t1.s AS c4, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc' AS c5 FROM gen2 AS t1 WHERE (CASE t1.s WHEN '12' THEN t1.w END NOT IN (SELECT t2.s FROM gen2 AS t2 WHERE ((t2.b <= FALSE) IS NOT TRUE)))
SELECT t2.b, extract(dow FROM t2.ts), (DATE '2023-12-31' - DATE '1970-01-01') FROM gen0 AS t1 LEFT JOIN gen1 AS t2 ON (t2.b = t1.b) WHERE (FALSE > t2.b)
SELECT max(t1.b) AS c2, min(t1.b) AS c3 FROM gen1 AS t1
SELECT t1.id, (NOT (2 <= t1.id)), (strpos('1', 'b') < (t1.id * t1.n)), (CASE t1.id WHEN 12 THEN t1.id WHEN (-7) THEN 1 ELSE (-1) END <> t1.x), (0 = t1.k), (t1.id NOT IN (CAST(NULL AS INT), 7, 2147483646)), (t1.n = t1.k), (t1.ts + INTERVAL '1 second'), (t1.n - t1.k) FROM gen0 AS t1
SELECT max(t1.e) AS c2, CASE WHEN (CAST(max(t1.e) AS DECIMAL(10,0)) <= 2.0) THEN max(t1.e) ELSE max(t1.e) END AS c3 FROM gen0 AS t1 ORDER BY c2 DESC NULLS FIRST, c3 DESC LIMIT 5
SELECT t1.f, CAST(t1.ts AS TIMESTAMP(0)) FROM gen0 AS t1 WHERE ((CAST(t1.ts AS TIMESTAMP(0)) = TIMESTAMP '1969-12-31 18:00:00') OR (t1.b IS NOT DISTINCT FROM t1.b)) ORDER BY 2 NULLS LAST
SELECT (t1.k % nullif(t1.x, 0)) AS c2, grouping((t1.k % nullif(t1.x, 0))) AS id FROM gen1 AS t1 GROUP BY ROLLUP ((t1.k % nullif(t1.x, 0))) ORDER BY c2 NULLS FIRST, 2 LIMIT 0
SELECT min(t1.b), max(t1.b) FROM gen2 AS t1 WHERE (t1.d <= 1.2340)
SELECT sum((t1.k - t1.k)) AS c4 FROM gen2 AS t1 WHERE ((t1.d <= (SELECT sum(DISTINCT t2.e) AS c3 FROM gen0 AS t2)) OR (t1.b IS NOT NULL)) ORDER BY c4
SELECT abs(t1.k), t1.f, CAST(t1.ts AS DATE) FROM gen2 AS t1 WHERE (CAST(t1.id AS VARCHAR) !~* '^a.c') ORDER BY t1.ts NULLS FIRST, 1 NULLS LAST, 2, 3
SELECT DISTINCT FALSE AS c6, q4.c3 AS c7, t5.e, CAST(t5.f AS DECIMAL(10,1)) AS c8 FROM (SELECT t1.ts, least(t1.id, t1.id) AS c2, abs(t1.x) AS c3 FROM gen0 AS t1 WHERE t1.b) AS q4 RIGHT JOIN gen0 AS t5 ON ((q4.c3 >= t5.id) AND (q4.c2 = t5.k)) WHERE ((t5.ts <> TIMESTAMP '2024-01-31 00:00:00') OR (least(t5.n, (-2)) <= 10))
SELECT t1.id, t1.k AS c2, t1.w AS c3, t1.k AS c4 FROM gen2 AS t1 WHERE (TIMESTAMP '2024-02-29 23:59:59.999' <> t1.ts) INTERSECT SELECT extract(month FROM t5.ts) AS c6, t5.x, (t5.s || t5.w) AS c7, t5.id FROM gen1 AS t5
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.id > (-7))
SELECT t1.ts FROM gen1 AS t1 WHERE (t1.w < 'abc')
WITH w1 AS (SELECT t2.f AS c3, max((t2.k BETWEEN 1 AND (-2))) AS c4, sum(t2.id) AS c5, CAST(1.239 AS DOUBLE) AS c6 FROM gen0 AS t2 GROUP BY t2.f) SELECT CAST(NULL AS DOUBLE) AS c8, q7.c3 AS c9, CAST(q7.c3 AS TINYINT) AS c10, q7.c6 FROM w1 AS q7
SELECT t1.id, (t1.s NOT ILIKE 'a_c'), (t1.x = 1), (CAST(t1.f AS DECIMAL(20,3)) <> 1.500), (CAST(t1.ts AS TIMESTAMP(3)) = t1.ts), (t1.s <= 'b'), (t1.b IN (FALSE, NULL)), CAST(CAST(t1.ts AS DATE) AS TIMESTAMP(3)), CAST(coalesce(10.75, 1.2, 0.004) AS DOUBLE) FROM gen1 AS t1
SELECT max((t1.e - 1.25)) AS c2 FROM gen0 AS t1 WHERE (t1.f = t1.f)
SELECT t2.n, min(t2.f) OVER (PARTITION BY t2.k ORDER BY t1.k NULLS LAST) FROM gen2 AS t1 RIGHT JOIN gen2 AS t2 ON (t2.id <> t1.k)
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.s BETWEEN '07' AND 'a')
SELECT bit_or(DISTINCT CAST(t2.f AS TINYINT)) AS c3, min(t2.id) FILTER (WHERE (q1.k <= 1e0)) AS c4 FROM (VALUES ((-2), 'ab')) AS q1(k, v) JOIN gen0 AS t2 ON (t2.k = q1.k) ORDER BY c4, c3 NULLS FIRST LIMIT 100
SELECT ((t1.dt - INTERVAL '1 day') + INTERVAL '1 day') FROM gen2 AS t1 WHERE (t1.k = (SELECT count(*) AS c5 FROM (SELECT t2.id AS c3 FROM gen0 AS t2 WHERE (t2.n = 2)) AS q4))
SELECT min(t1.dt) AS c2, max(t1.dt) AS c3, min(CASE WHEN (t1.dt IN (DATE '1970-01-01', DATE '1970-01-01')) THEN t1.dt ELSE t1.dt END) FILTER (WHERE (CAST(t1.dt AS TIMESTAMP) IS DISTINCT FROM DATE '1969-12-31')) AS c4, max(t1.dt) AS c5 FROM gen2 AS t1
SELECT t1.f, min(t1.n) OVER (PARTITION BY t1.x, ((t1.k >= 2) OR (t1.k NOT IN (10, (-9223372036854775808)))) ORDER BY t1.ts, t1.id NULLS FIRST ROWS BETWEEN 3 FOLLOWING AND UNBOUNDED FOLLOWING) FROM gen0 AS t1 LEFT ANTI JOIN gen2 AS t2 ON (t2.n = t1.id) ORDER BY 2 NULLS LAST, 1 NULLS LAST
SELECT t1.b, ((SELECT avg(CAST(t2.d AS DECIMAL(14,4))) FILTER (WHERE (10.7500 = t2.d)) AS c3 FROM gen2 AS t2 WHERE (t2.k = t1.id)) % 3), t1.ts FROM gen0 AS t1 WHERE (NOT (t1.k < t1.id)) ORDER BY 1 NULLS LAST, 3 DESC, 2 DESC LIMIT 1
SELECT q4.c3, q4.c3 FROM (SELECT lead(t1.x, 1, 0) OVER (ORDER BY t1.id, t2.id NULLS FIRST) AS c3 FROM gen1 AS t1 LEFT JOIN gen1 AS t2 ON ((t2.b IS NOT DISTINCT FROM t1.b) AND (t2.w = t1.w))) AS q4 WHERE nullif((q4.c3 = 2), TRUE) ORDER BY 2 DESC NULLS LAST, 1 LIMIT 1
SELECT sum((- t1.n)) FROM gen0 AS t1 JOIN gen1 AS t2 ON ((t2.k = t1.k) AND coalesce(t2.b, t2.b)) ORDER BY 1 DESC
SELECT DISTINCT t1.b, bit_and(t1.k) AS c2 FROM gen1 AS t1 GROUP BY t1.b HAVING (bit_and(t1.k) > 0.004)
SELECT (q3.c2 < TRUE), FALSE, q3.c2 FROM (SELECT t1.b AS c2 FROM gen0 AS t1 WHERE ((CAST(t1.f AS DOUBLE) * CAST(t1.f AS DOUBLE)) IS NULL)) AS q3 WHERE (1.2 IS NOT NULL) ORDER BY 3 NULLS FIRST
SELECT t1.id FROM gen0 AS t1 WHERE (t1.b > TRUE)
SELECT sum((t1.x % 100)) FILTER (WHERE (CAST(t1.ts AS TIMESTAMP(0)) = TIMESTAMP '1969-12-31 18:00:00')) AS c5, min(t1.b) AS c6, max(q4.c3) AS c7 FROM gen1 AS t1 LEFT JOIN (SELECT t2.k, max(t2.w) OVER (ORDER BY t2.x, t2.id NULLS FIRST ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW) AS c3 FROM gen1 AS t2) AS q4 ON (q4.k = t1.k)
SELECT t1.id FROM gen1 AS t1 WHERE ((t1.x IN (CAST(NULL AS INT), 5)) AND (9223372036854775806 < t1.x))
SELECT t1.dt FROM gen2 AS t1 WHERE (replace(t1.w, 'a', 'b') ~* '^(a|b)$') GROUP BY t1.dt
SELECT (-0.5e0) AS c1, 2.5 AS c2 ORDER BY 1 NULLS LAST, c2 DESC NULLS FIRST
SELECT t1.n, t1.dt, count(DISTINCT t1.s), count(DISTINCT t1.s) FROM gen2 AS t1 WHERE (t1.id IS NOT NULL) GROUP BY t1.n, t1.dt ORDER BY 2 DESC NULLS LAST, 3 NULLS FIRST
SELECT DISTINCT t1.x, coalesce(t1.w, 'abcdefghijklmn', 'abcdefghijklmz') AS c4, (SELECT CAST(t2.b AS INT) AS c3 FROM gen1 AS t2 ORDER BY c3 DESC NULLS LAST LIMIT 1) AS c5 FROM gen1 AS t1 UNION ALL SELECT count(*) AS c7, min('07') AS c8, count(*) AS c9 FROM gen0 AS t6 WHERE (3 = t6.x) ORDER BY c5 DESC, x NULLS LAST, 2 NULLS FIRST
SELECT t1.id FROM gen2 AS t1 WHERE (t1.d > 0.0000)
SELECT t1.k AS c3, t2.k, dense_rank() OVER (ORDER BY t2.w) AS c4 FROM gen0 AS t1, gen1 AS t2 WHERE (t1.k = t2.k)
SELECT sum((t2.id * (-1))), max(t1.k) FROM gen1 AS t1 LEFT JOIN gen0 AS t2 ON ((t2.id >= (-1)) AND (t2.id NOT IN (2, 2))) ORDER BY 2 NULLS LAST
SELECT t1.id, t1.k AS c2, t1.ts, t1.b FROM gen0 AS t1 WHERE (CAST(t1.f AS DECIMAL(20,1)) IN (2.0, 2.0, 1.0, 7.8, 1.234, 7.8))
SELECT t1.id, (TIMESTAMP '2024-02-29 23:59:59.999' >= t1.ts), (CAST(t1.ts AS DATE) IN (DATE '2025-06-15', DATE '2024-01-01')), ((t1.f >= 1e0) AND (t1.f < 2e0)), (t1.id >= t1.x), coalesce(t1.b, FALSE), (CAST(t1.e AS DOUBLE) > NULL), CAST(t1.f AS DECIMAL(10,2)), date_trunc('year', t1.ts) FROM gen0 AS t1
SELECT q1.v, max(DISTINCT q1.k), count(*) FILTER (WHERE (q1.k IS NOT NULL)), nth_value(max(DISTINCT q1.k), 2) OVER (PARTITION BY q1.v ORDER BY q1.v NULLS LAST ROWS BETWEEN UNBOUNDED PRECEDING AND 3 FOLLOWING) FROM (VALUES (7, '07')) AS q1(k, v) GROUP BY q1.v ORDER BY 3 DESC NULLS FIRST, 2 DESC NULLS LAST, 4 DESC, 1 LIMIT 5
SELECT max(substring(t1.s FROM 2 FOR 2)) AS c2, count(t1.id) AS x FROM gen2 AS t1 ORDER BY 2, 1 LIMIT 5
SELECT max(t2.b) AS c3 FROM gen2 AS t1 JOIN gen1 AS t2 ON (t1.id = t2.k)
SELECT (q8.c7 IS NOT DISTINCT FROM FALSE), substr('bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', 2) FROM (SELECT q4.c3 AS c5, q4.c3 AS c6, (TRUE <> q4.c3) AS c7 FROM (SELECT t2.b AS c3 FROM gen1 AS t1 RIGHT JOIN gen2 AS t2 ON (t2.id IS NOT DISTINCT FROM t1.k)) AS q4) AS q8 ORDER BY 2
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (t1.f = t1.f)
SELECT min(DISTINCT t1.s), max(DISTINCT DATE '2025-06-15') FROM gen1 AS t1 RIGHT JOIN (SELECT k AS c5 FROM gen0 AS t2 JOIN gen0 AS t3 USING (k) WHERE (t2.ts < TIMESTAMP '1970-01-01 00:00:00')) AS q6 ON (q6.c5 = t1.id) ORDER BY 2 NULLS LAST, 1 DESC NULLS FIRST
SELECT t1.id AS c2, (t1.k IS NOT NULL) AS c3, (t1.x IN ((-2), 12, 2, (-1), 2, 10)) AS c4, (t1.b NOT IN (TRUE, TRUE)) AS c5, ((-0.5) > t1.f) AS c6, (t1.k = 2) AS c7, (t1.ts IS DISTINCT FROM TIMESTAMP '2023-12-31 23:59:59') AS c8, CAST(t1.f AS DECIMAL(10,1)) AS c9, CAST(t1.f AS TINYINT) AS c10 FROM gen0 AS t1
SELECT max(substr(q4.w, 2)) AS c5 FROM (SELECT q3.w FROM (SELECT t1.w FROM gen1 AS t1 LEFT JOIN gen2 AS t2 ON (t1.k = t2.k) GROUP BY t1.w ORDER BY w DESC NULLS LAST LIMIT 2 OFFSET 0) AS q3 GROUP BY q3.w HAVING (q3.w IS NOT NULL) ORDER BY 1 NULLS LAST LIMIT 10 OFFSET 0) AS q4 ORDER BY c5 DESC NULLS FIRST LIMIT 5 OFFSET 2
SELECT t1.b FROM gen1 AS t1 EXCEPT SELECT q5.c4 AS c6 FROM (SELECT min(t2.e) AS c3, last_value(t2.b ORDER BY t2.b DESC) FILTER (WHERE (t2.b IS NOT NULL)) AS c4 FROM gen0 AS t2 WHERE (date_trunc('hour', t2.ts) NOT BETWEEN TIMESTAMP '2024-01-01 00:00:00.5' AND TIMESTAMP '2025-06-15 06:00:00')) AS q5
SELECT min(t1.f) AS c2, sum(t1.f) AS c3, avg(DISTINCT CASE WHEN (t1.f IN (2.5e0)) THEN t1.f ELSE t1.f END) AS c4 FROM gen1 AS t1 ORDER BY 3, c3 NULLS LAST, 1 LIMIT 3
SELECT t2.f, t2.b, max(t1.w) OVER (PARTITION BY t1.x ORDER BY t1.f DESC RANGE BETWEEN UNBOUNDED PRECEDING AND 1 FOLLOWING), abs(t1.k) FROM gen1 AS t1 JOIN gen0 AS t2 ON (t2.k IS NOT DISTINCT FROM t1.x)
SELECT sum(DISTINCT q1.v) AS c2, max(DISTINCT (q1.v / nullif(0.25e0, 0))) AS c3, sum(q1.v) FILTER (WHERE (q1.k IS NOT DISTINCT FROM 1.23)) AS c4 FROM (VALUES ((-7), 1.5e0), (60, 1.5e0)) AS q1(k, v) WHERE (TRY_CAST('a' AS INT) NOT BETWEEN 1.0 AND q1.k)
SELECT t1.id FROM gen2 AS t1 WHERE (t1.id BETWEEN 1 AND t1.k)
SELECT id FROM gen0 AS t1 FULL JOIN gen2 AS t2 USING (id)
SELECT t1.ts FROM gen0 AS t1 JOIN gen2 AS t2 ON (t2.k = t1.id) WHERE (rtrim(t2.w, 'a') NOT LIKE t2.w)
SELECT min(t1.k) FROM gen1 AS t1 WHERE (CAST(t1.b AS INT) IN (SELECT count(*) OVER (ORDER BY t2.id NULLS LAST, t2.b) AS k FROM gen2 AS t2))
SELECT max(DISTINCT q4.v1), sum(length(t5.s)), min(t5.b) FROM (SELECT sum(t1.k) AS c2, max(DISTINCT t1.f) AS c3 FROM gen1 AS t1) AS q4(v0, v1), gen2 AS t5 WHERE (t5.f = q4.v1)
SELECT t1.k, 1.234 AS c3, t1.w AS c4 FROM gen2 AS t1 FULL JOIN gen1 AS t2 ON ((t2.id = t1.id) AND (t1.d NOT BETWEEN (-1.2500) AND 1.2)) WHERE (((t2.k IN (0, (-0.5), 4, 0, 10, 3)) IN (FALSE, FALSE, NULL)) AND ((t2.k IN (0, (-0.5), 4, 0, 10, 3)) NOT IN (FALSE, FALSE, FALSE))) ORDER BY c3 DESC, c4 DESC, k DESC
SELECT DISTINCT t1.x, max(t1.b) OVER (ORDER BY t1.id DESC NULLS FIRST GROUPS BETWEEN 2 PRECEDING AND 1 PRECEDING) FROM gen1 AS t1 WHERE ((CAST(t1.k AS TINYINT) IN (1)) AND (t1.ts > TIMESTAMP '2023-12-31 23:59:59')) ORDER BY 1, 2 DESC NULLS FIRST
SELECT min(t1.n) FILTER (WHERE (t1.n = t1.n)) AS c2, min(t1.n) FILTER (WHERE (t1.n <= t1.n)) AS c3 FROM gen0 AS t1
SELECT t1.b, count(*) OVER (PARTITION BY t1.d ORDER BY t1.id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), last_value(t1.id) OVER (ORDER BY t1.id NULLS LAST ROWS BETWEEN 1 PRECEDING AND 3 FOLLOWING), replace(t1.s, 'a', 'b') FROM gen2 AS t1
SELECT max(t1.n) AS c2, min(t1.n) AS c3 FROM gen2 AS t1 WHERE (t1.id IN (CAST(NULL AS INT), 1.23, 7, 1))
SELECT t1.s AS c2, t1.x, min(t1.w) AS s, max(t1.b) AS c3, min(DISTINCT t1.w) AS c4, (((1.995 < 1.239) OR (1.995 IN (2.0, 0.004, 2.0, (-1.25)))) < CAST(NULL AS BOOLEAN)) AS c5 FROM gen1 AS t1 WHERE ((TRY_CAST(t1.x AS SMALLINT) = (-9223372036854775808)) NOT IN (FALSE, FALSE, FALSE, TRUE)) GROUP BY t1.s, t1.x
SELECT t1.x, t1.id, count(t1.b) FILTER (WHERE t1.b), max(t1.e), grouping(t1.id) FROM gen0 AS t1 GROUP BY ROLLUP (t1.x, t1.id)
SELECT (t5.e IS DISTINCT FROM round(t5.e, 1)) AS x FROM (SELECT sum(t1.id) FILTER (WHERE ((TRUE BETWEEN TRUE AND FALSE) IS UNKNOWN)) AS c2, count(*) AS c3 FROM gen0 AS t1 WHERE (t1.id = 2147483647)) AS q4 LEFT JOIN gen0 AS t5 ON ((q4.c3 = t5.k) AND (NOT (CAST(t5.f AS DECIMAL(20,1)) = 7.8))) WHERE coalesce(t5.b, (t5.e < 10.75))
SELECT t1.k, bool_and(DISTINCT (1.5e0 <> t1.f)) FROM gen1 AS t1 JOIN gen0 AS t2 ON (t1.x = t2.x) GROUP BY t1.k
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.x BETWEEN 60 AND 5)
SELECT min(t1.ts), min(t1.ts) FROM gen2 AS t1
SELECT extract(quarter FROM t2.dt) AS c3, t1.n, t2.b AS c4 FROM gen2 AS t1 LEFT JOIN gen2 AS t2 USING (k) WHERE (CAST(t1.d AS DOUBLE) IN ((-2e0))) ORDER BY t1.d DESC, c3 DESC, n, 3 LIMIT 3
SELECT t1.ts, (t1.x % nullif(t1.n, 0)), DATE '2023-12-31' FROM gen0 AS t1 FULL JOIN gen0 AS t2 USING (k) WHERE ((t1.n | (-7)) >= 2e0) ORDER BY 2 NULLS LAST, 1, 3
SELECT t1.id FROM gen1 AS t1 WHERE (t1.b BETWEEN TRUE AND t1.b)
SELECT bool_and((t2.k IN (1, 1, 1, 0))) FILTER (WHERE (CAST(t1.id AS BIGINT) IN (3, 1, 0, 0e0, (-2), 1.25e0, NULL))), min(DISTINCT t1.k) FILTER (WHERE (coalesce(t2.w, t1.w) IN ('abc', 'abc', 'a_c'))) FROM gen1 AS t1, gen1 AS t2 WHERE ((t1.ts + (12 % 40) * INTERVAL '1 day') = t2.ts) ORDER BY 2, 1 DESC NULLS LAST LIMIT 3
SELECT count(coalesce(t1.w, t1.w)), max(t1.w), count(t1.w), min(t1.w) FROM gen1 AS t1
SELECT max(q3.c2) AS c4, min(q3.c2) AS c5 FROM (SELECT min(t1.d) AS c2 FROM gen2 AS t1 HAVING (min(t1.d) < 1.2)) AS q3 WHERE ((q3.c2 NOT IN (1.5000)) AND (CASE WHEN (q3.c2 <= 2.0000) THEN q3.c2 END >= 10.7500) AND (CAST(q3.c2 AS DECIMAL(10,2)) IS NOT DISTINCT FROM 0e0)) ORDER BY c4 DESC
SELECT CAST(TIMESTAMP '2025-06-15 06:00:00' AS DATE), (5 * 2), 'a'
SELECT q5.c4, max(q5.k), min(q5.k) FROM (SELECT max(t1.s) AS c4, min(t1.w) AS k FROM gen1 AS t1 WHERE (t1.w < (SELECT CAST(NULL AS VARCHAR) AS c3 FROM gen2 AS t2 ORDER BY c3 DESC NULLS LAST LIMIT 1))) AS q5 GROUP BY q5.c4 ORDER BY 2 NULLS FIRST, 1 DESC NULLS LAST, 3 NULLS LAST LIMIT 5
SELECT (DATE '2025-06-15' - INTERVAL '30 days') AS k
SELECT min(t1.n), max(t1.n) FROM gen0 AS t1
SELECT t1.d, t1.n, CAST(FALSE AS TINYINT) AS c2 FROM gen2 AS t1 GROUP BY t1.d, t1.n
SELECT t2.w, t1.f FROM gen1 AS t1 JOIN gen2 AS t2 ON (t1.k = t2.k) JOIN gen1 AS t3 ON (t1.id = t3.id) ORDER BY 1, 2 LIMIT 100
SELECT min(t1.b) FILTER (WHERE (t1.b = FALSE)), max(t1.b) FROM gen0 AS t1
SELECT max(t1.f) AS c2, count(left(t1.s, -1)) FILTER (WHERE (coalesce(t1.s, 'ba', 'ba') IS NOT NULL)) AS c3, min(greatest(t1.f, 0.25e0)) AS c4 FROM gen2 AS t1 WHERE (NOT (t1.s NOT LIKE '%b%'))
SELECT t1.id FROM gen2 AS t1 WHERE (t1.n IS NOT DISTINCT FROM t1.n)
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (DATE '2023-12-31' > CAST(t1.ts AS DATE))
WITH w1 AS (SELECT t2.k AS c3, split_part(t2.w, 'b', 1) AS c4 FROM gen1 AS t2 ORDER BY c3 DESC NULLS LAST, 2 LIMIT 0) SELECT t5.ts AS c6 FROM gen2 AS t5 WHERE ((-1.2500) IS DISTINCT FROM (t5.d - t5.d))
SELECT t1.ts, min(t1.k) OVER (ORDER BY t1.f DESC NULLS LAST, t1.id DESC ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING), t1.b FROM gen2 AS t1 ORDER BY 2 NULLS FIRST, 1, 3 LIMIT 0
SELECT max(t1.x) AS c2, count(greatest(t1.n, 0, 7)) AS c3, max(t1.n) AS c4, min(t1.n) AS c5 FROM gen0 AS t1
SELECT round(t1.d, 1) AS c2, (1 = 0) AS c3, CASE WHEN (t1.w LIKE 'a') THEN t1.s END AS c4, TIMESTAMP '1970-01-01 00:00:00' AS c5 FROM gen2 AS t1 WHERE (((t1.d <= 1.9950) AND (t1.d < CAST(NULL AS DECIMAL(10,3)))) IS UNKNOWN) ORDER BY c2, 2, 3, 4 LIMIT 2
SELECT t1.b, t1.x, t1.ts FROM gen1 AS t1 LEFT JOIN ((SELECT min(CASE WHEN (t2.id BETWEEN 4 AND t2.id) THEN t2.w END) AS id FROM gen2 AS t2 ORDER BY 1 NULLS FIRST LIMIT 1) UNION ALL (SELECT ' a ' AS c4 FROM gen2 AS t3 ORDER BY 1 DESC LIMIT 3)) AS q5 ON ((q5.id = t1.s) OR (t1.w = q5.id)) ORDER BY 3 NULLS LAST, 1 NULLS LAST
SELECT t2.f, t1.x FROM gen0 AS t1 LEFT JOIN gen0 AS t2 ON ((t1.f < t2.f) AND (t1.b IS DISTINCT FROM t1.b)) INTERSECT SELECT (0.25e0 - t3.f) AS c4, t3.id FROM gen2 AS t3 WHERE (NOT (t3.s ILIKE t3.w))
-- new database
CREATE TABLE gen0 (id INT NOT NULL, k INT, d DECIMAL(10,3), e DECIMAL(18,4), f DOUBLE, s VARCHAR, b BOOLEAN)
INSERT INTO gen0 (id, k, d, e, f, s, b) VALUES (1, 3, NULL, 1.25, NULL, NULL, TRUE), (2, 0, 2.5, 1.234, 2.5e0, 'A', NULL), (3, NULL, 2.5, 10.75, -0.5e0, 'A', FALSE)
INSERT INTO gen0 (id, k, d, e, f, s, b) VALUES (4, 2, 2.5, 1.995, NULL, '1', NULL), (5, 1, 2.5, -1.999, CAST('-0' AS DOUBLE), 'a', NULL), (6, NULL, 2.5, NULL, CAST('-0' AS DOUBLE), 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', FALSE), (7, 1, NULL, 1.239, CAST('NaN' AS DOUBLE), NULL, NULL)
INSERT INTO gen0 (id, k, d, e, f, s, b) VALUES (9, NULL, NULL, NULL, NULL, NULL, NULL)
INSERT INTO gen0 (id, k, d, e, f, s, b) VALUES (10, 1, 2.5, NULL, 7.75e0, 'a_c', FALSE), (11, 2, NULL, NULL, CAST('-0' AS DOUBLE), 'ba', NULL), (12, 2, 2.5, -0.5, CAST('0' AS DOUBLE), NULL, FALSE)
INSERT INTO gen0 (id, k, d, e, f, s, b) VALUES (8, NULL, 2.5, 1.0, NULL, 'A', NULL)
CREATE TABLE gen1 (id BIGINT, k INT, x TINYINT, d DECIMAL(30,3) NOT NULL, f REAL, dt DATE)
INSERT INTO gen1 (id, k, x, d, f, dt) VALUES (1, NULL, 12, 0.004, 2e0, DATE '2024-01-01'), (2, 3, 2, 1.995, 2e0, DATE '2025-06-15'), (3, 0, 7, 1.23, 1.25e0, DATE '2024-01-01'), (4, 1, NULL, 0.004, 2.5e0, DATE '1970-01-01'), (5, 2, 4, 2.0, NULL, DATE '2024-02-29'), (6, 1, 4, 2.0, CAST('NaN' AS DOUBLE), DATE '2024-02-01')
CREATE TABLE gen2 (id BIGINT NOT NULL, k INT NOT NULL, n SMALLINT, d DECIMAL(7,2), f REAL, s VARCHAR, b BOOLEAN, dt DATE, PRIMARY KEY (k, id))
INSERT INTO gen2 (id, k, n, d, f, s, b, dt) VALUES (4, 2, NULL, NULL, NULL, NULL, NULL, NULL)
INSERT INTO gen2 (id, k, n, d, f, s, b, dt) VALUES (1, 3, 60, 1.25, 3e0, 'a b', FALSE, NULL)
INSERT INTO gen2 (id, k, n, d, f, s, b, dt) VALUES (2, 0, 12, NULL, 3e0, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc', FALSE, DATE '2025-06-15'), (3, 4, 1, NULL, 1.25e0, 'a b', FALSE, NULL)
SELECT coalesce(t1.id, t1.k, t1.k), t1.f, t1.x, t1.f FROM gen1 AS t1 WHERE ((NOT (t1.id < 10)) OR (t1.d IS NOT NULL) OR (CAST(t1.x AS DECIMAL(10,1)) NOT IN (0.0, 1.234)))
(SELECT CAST(t1.k AS VARCHAR) AS c2 FROM gen2 AS t1 WHERE (greatest(t1.k, 2, t1.k) >= 3) ORDER BY c2 NULLS LAST LIMIT 1) UNION ALL SELECT nullif(CAST(NULL AS VARCHAR), 'A') AS c4 FROM gen1 AS t3 WHERE (CAST(t3.dt AS TIMESTAMP(3)) >= TIMESTAMP '2024-02-29 23:59:59.999') ORDER BY 1 NULLS LAST LIMIT 5 OFFSET 2
SELECT min(q6.c5), max(q6.c5) FROM (SELECT (SELECT min(t2.k) AS c3 FROM gen0 AS t2) AS c4, TRY_CAST(t1.k AS TINYINT) AS c5, t1.id FROM gen1 AS t1) AS q6 ORDER BY 2 NULLS FIRST, 1
SELECT t1.b, max(CASE WHEN CASE WHEN (t1.s < ' a ') THEN t1.b END THEN t1.s WHEN (t1.f <> 0e0) THEN 'A' ELSE t1.s END) AS c2 FROM gen0 AS t1 WHERE (TRY_CAST(t1.f AS BIGINT) NOT IN (9223372036854775806, CAST(NULL AS INT), 1, 2, NULL)) GROUP BY t1.b, t1.d
SELECT t1.d, t1.f, (t2.d * t2.d), (t1.id * t2.k) FROM gen0 AS t1 LEFT JOIN gen1 AS t2 ON ((t2.id = TRY_CAST(CAST('inf' AS DOUBLE) AS TINYINT)) OR (t2.id = CASE WHEN t1.id <> 0 THEN t1.id / t1.id END)) WHERE (TRY_CAST(t1.f AS INT) < CAST(NULL AS DOUBLE))
WITH w1 AS (SELECT max(t2.d) AS c3, min(t2.d) FILTER (WHERE (t2.d > t2.d)) AS c4, max((2.0 + t2.d)) AS s FROM gen1 AS t2) SELECT sum(CAST(t5.f AS DOUBLE)) FROM gen1 AS t5 JOIN w1 AS q6 ON ((t5.d <> q6.s) AND (t5.dt = CAST(NULL AS DATE))) WHERE (DATE '2023-12-31' >= greatest(t5.dt, DATE '2024-02-01'))
SELECT min(t1.f), max(t1.f) FROM gen2 AS t1
SELECT t1.id AS c2, (NOT (t1.k <= 3)) AS c3, (TRY_CAST(t1.f AS DECIMAL(20,2)) NOT IN (10, NULL)) AS c4, t1.b AS c5, (((t1.d = 1.995) OR (t1.d > 2.500)) OR ((t1.f - 1.25e0) < t1.f) OR (t1.k = 0)) AS c6, (t1.e = 1.0000) AS c7, (t1.e IS NOT DISTINCT FROM t1.e) AS c8, (- t1.d) AS c9, (t1.d % 3) AS c10 FROM gen0 AS t1
SELECT t1.id FROM gen1 AS t1 WHERE (t1.dt > DATE '2024-01-31')
SELECT sum(t1.d) AS c5 FROM gen1 AS t1 FULL JOIN (SELECT t2.b AS c3 FROM gen0 AS t2 WHERE (t2.s NOT LIKE '%')) AS q4 ON ((q4.c3 >= q4.c3) AND (t1.d BETWEEN (-0.5e0) AND 0.004))
SELECT t1.x, (t1.id - 2) FROM gen1 AS t1 WHERE (t1.dt = t1.dt) ORDER BY t1.id DESC NULLS LAST, 1, 2
SELECT DISTINCT (t1.dt < DATE '2024-02-01'), t1.s FROM gen2 AS t1 WHERE (t1.k <= 1)
SELECT (t1.dt - t2.dt) AS c3, t1.x FROM gen1 AS t1 JOIN gen1 AS t2 ON (t2.id = t1.id)
SELECT max(t1.d), min(t1.f) FROM gen2 AS t1
SELECT t1.id, (t1.x > t1.k), (((t1.k = 1) IS TRUE) AND coalesce(TRUE, TRUE, FALSE)), (1.5e0 > t1.f), nullif(FALSE, TRUE), (t1.x IN (2, 1, 2e0, t1.k)), ((t1.f = 2.5e0) AND (t1.f NOT IN (7.75e0))), (CAST(t1.f AS DOUBLE) / nullif(0, 0)), CAST(t1.id AS DECIMAL(10,2)) FROM gen1 AS t1
SELECT t1.id FROM gen1 AS t1 WHERE ((t1.k = t1.id) IS UNKNOWN)
SELECT q3.c2 AS c4, q3.c2 AS c5, lag(q3.c2, 2) OVER (PARTITION BY q3.c2 ORDER BY abs(q3.c2) DESC NULLS LAST, q3.c2 DESC NULLS FIRST) AS c6 FROM (SELECT percent_rank() OVER (ORDER BY q1.k) AS c2 FROM (VALUES (5, DATE '2024-01-01')) AS q1(k, v) WHERE (q1.v >= DATE '2024-01-31') ORDER BY c2 DESC NULLS LAST LIMIT 3) AS q3
SELECT max(t1.x), max(CASE t1.x WHEN 2 THEN t1.x ELSE 0 END), min(t1.d) FROM gen1 AS t1
SELECT floor(t1.f), t1.id, grouping(t1.id), floor(t1.f) FROM gen0 AS t1 GROUP BY floor(t1.f), ROLLUP (t1.id)
SELECT t2.s AS c3, t1.dt AS c4, lead(t2.f, 2) OVER (PARTITION BY t1.id ORDER BY CAST(t2.b AS BIGINT) DESC, t1.id NULLS FIRST, t2.id DESC) AS c5, t2.id AS c6 FROM gen1 AS t1 FULL JOIN gen0 AS t2 ON (t2.k = t1.id) WHERE (t1.d IN (1.500, 1.000, 1.0, 10.750, 1.0, NULL))
SELECT t1.s, t1.s AS c2 FROM gen0 AS t1 UNION SELECT string_agg(t3.s, ',' ORDER BY t3.f NULLS FIRST, t3.s) AS c4, max(t3.s) AS c5 FROM gen2 AS t3 ORDER BY s DESC
SELECT max(t2.x) AS c3 FROM gen0 AS t1 JOIN gen1 AS t2 ON ((t2.k = t1.k) AND (t1.s !~* 'b.*a')) HAVING (1 = max(t2.x))
SELECT t1.id, (t1.b <> FALSE), ((2.500 <= t1.d) IS NOT TRUE), CAST(NULL AS BOOLEAN), (t1.s NOT LIKE t1.s), ((t1.e - t1.e) IS NOT NULL), (t1.d NOT IN (1.23, 1.0)), ((-2) - t1.k), (CAST(t1.k AS DOUBLE) IS NOT NULL) FROM gen0 AS t1
SELECT DISTINCT t1.dt AS c2 FROM gen2 AS t1 WHERE (t1.s = 'a') ORDER BY c2 NULLS FIRST LIMIT 3 OFFSET 2
SELECT (NOT (t1.f = 10.75)), (t1.n * 2) FROM gen2 AS t1 WHERE CASE WHEN (EXISTS (SELECT min(t2.id) FILTER (WHERE (t2.k IN (1, (-2)))) AS c3 FROM gen0 AS t2 WHERE ((t1.id IS NOT DISTINCT FROM t2.id) AND (t2.id = t1.id)))) THEN (t1.s NOT LIKE 'a') ELSE FALSE END
SELECT greatest(t1.k, t1.k) AS c2, TRY_CAST(t1.f AS INT) AS c3, t1.d AS c4 FROM gen1 AS t1 WHERE ((t1.d % 2) NOT IN (1.000, 1.000, 2.500))
SELECT t1.id, (t1.id IS NOT DISTINCT FROM t1.f), (ltrim(t1.s) = t1.s), t1.b, (lpad(t1.s, 3, 'x') NOT ILIKE t1.s), (t1.s = t1.s), (t1.s = 'A'), (CAST(t1.e AS TINYINT) <= 1), left(t1.s, 1) FROM gen0 AS t1
SELECT t1.id FROM gen1 AS t1 GROUP BY t1.id
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE nullif(t1.b, t1.b)
SELECT max(t1.k), min(t1.k) FILTER (WHERE least(FALSE, TRUE, FALSE)), max(CASE WHEN t1.k <> 0 THEN t1.k / t1.k END) FILTER (WHERE ((t1.k BETWEEN 10 AND 3) IS NOT FALSE)), count(t1.k) FROM gen2 AS t1
SELECT (1.23 - t1.d), t1.k, t1.dt FROM gen1 AS t1 WHERE (TRY_CAST(t1.f AS DECIMAL(20,1)) NOT IN (1.995, 3.0, 1.5, (-0.5)))
SELECT t2.x, CAST(t1.d AS BIGINT) AS id FROM gen2 AS t1, gen1 AS t2 WHERE ((t2.k IS NOT DISTINCT FROM TRY_CAST('07' AS INT)) AND ((-0.5e0) <> t2.f)) ORDER BY x NULLS FIRST, 2 OFFSET 5
SELECT t1.f, t1.id, t1.x FROM gen1 AS t1
SELECT min(t1.dt), max(t1.k) FROM gen1 AS t1
SELECT t1.id, count(t1.d) OVER (PARTITION BY t1.f ) AS c2, sum(t1.id) OVER (PARTITION BY t1.k, t1.x ORDER BY t1.id DESC RANGE BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS c3 FROM gen1 AS t1 ORDER BY 1 DESC NULLS FIRST, c3 DESC, 2 LIMIT 0
SELECT max(t4.dt) FILTER (WHERE (NOT (t4.id <= 1))) AS k, sum(DISTINCT CAST(t4.f AS DOUBLE)) AS c5, min(DISTINCT t4.dt) AS c6 FROM (SELECT t1.d FROM gen0 AS t1) AS q2 FULL JOIN (gen0 AS t3 FULL JOIN gen2 AS t4 ON (t3.id = t4.id)) ON (t3.e = q2.d)
SELECT max(t1.dt) AS c2, min(t1.dt) AS c3, min((- t1.k)) AS c4, min(t1.k) AS c5 FROM gen2 AS t1
(SELECT t1.x AS c2, avg(DISTINCT CAST(t1.d AS DECIMAL(14,3))) AS c3, (CAST(t1.x AS BIGINT) + t1.x) AS c4 FROM gen1 AS t1 GROUP BY t1.x ORDER BY c4 DESC, c3 DESC NULLS LAST, 1 DESC NULLS LAST LIMIT 2) UNION ALL SELECT t5.id, t5.e, t5.k AS c6 FROM gen0 AS t5
SELECT t2.id, t1.s AS c3, avg(t1.id) AS c4, sum(DISTINCT t1.d) AS c5, t1.s FROM gen0 AS t1 CROSS JOIN gen0 AS t2 GROUP BY t2.id, t1.s HAVING FALSE ORDER BY id DESC NULLS FIRST, 2, 3, 4, 5 LIMIT 100 OFFSET 0
SELECT ((-2) * q2.k) FROM (SELECT t1.b, t1.k FROM gen2 AS t1 WHERE (FALSE < t1.b)) AS q2 WHERE (q2.b IS NOT NULL)
SELECT max(t1.x) AS c2, min((t1.x % 2)) AS c3, count(t1.x) AS c4 FROM gen1 AS t1
SELECT q5.c4, (((q5.c4 - q5.c4) % 100) - (-7)) AS c6, q5.c4 FROM (SELECT id AS c4 FROM gen1 AS t1 FULL JOIN gen0 AS t2 USING (id) WHERE (t2.f IN (0e0, 0.25e0, (-0.5e0), 3e0, NULL))) AS q5 WHERE nullif((CAST(q5.c4 AS DECIMAL(10,1)) > 2.0), TRUE)
SELECT t1.id FROM gen1 AS t1 WHERE (TIMESTAMP '2024-01-31 12:30:45.123' IS DISTINCT FROM t1.dt)
SELECT t1.b AS c2, nullif(t1.s, '-2') AS c3, t1.e AS x, t1.k FROM gen0 AS t1 UNION ALL SELECT t4.b, t4.s, t4.d AS c5, row_number() OVER (ORDER BY t4.s NULLS FIRST, t4.id NULLS LAST) AS c6 FROM gen0 AS t4 WHERE ((TRY_CAST(t4.f AS DECIMAL(10,1)) < 0.0) IS UNKNOWN) ORDER BY c3 DESC
SELECT t1.id FROM gen0 AS t1 WHERE (t1.f > t1.f)
SELECT coalesce(CAST(NULL AS DECIMAL(10,3)), 1.25)
SELECT bool_and((t1.b = FALSE)) AS c3 FROM gen0 AS t1 RIGHT JOIN gen0 AS t2 ON ((t1.id <= t2.id) AND (t2.e = CASE WHEN (t1.e NOT IN (CAST('inf' AS DOUBLE), 0.0040)) THEN t1.e WHEN (CAST(t1.e AS BIGINT) IN (10, 1, 0, 2)) THEN t1.e ELSE CAST(NULL AS DECIMAL(10,3)) END))
SELECT (TIMESTAMP '2025-06-15 06:00:00' - INTERVAL '1 second'), '07', TIMESTAMP '2024-02-29 23:59:59.999'
SELECT CASE t1.b WHEN TRUE THEN t1.e ELSE 1.5 END AS c2, CASE WHEN nullif(t1.b, t1.b) THEN t1.s ELSE 'é' END AS c3, t1.k AS c4 FROM gen0 AS t1 WHERE ((t1.s NOT IN ('a')) OR (t1.e = 1.25))
SELECT t2.k, (t3.k >= t2.id), t2.s FROM gen0 AS t1 RIGHT JOIN gen2 AS t2 ON ((t1.id = t2.id) AND ((t1.s IN ('A', 'abcdefghijklmn', 'a', 'a b')) OR (t1.s <> 'é'))) JOIN gen2 AS t3 ON (t1.k >= t3.k) WHERE (CAST(t2.n AS VARCHAR) IS DISTINCT FROM 'a%')
SELECT date_trunc('month', TIMESTAMP '1969-12-31 18:00:00') AS c1, 2.5e0 AS x ORDER BY c1 NULLS LAST, x
SELECT max(t1.s), count(substr(t1.s, 1, 1)), max(t1.s), max(t1.s) FROM gen2 AS t1
SELECT t1.id FROM gen2 AS t1 WHERE (t1.s NOT LIKE '%%')
SELECT t1.f, coalesce(t1.x, t1.id, t1.k) AS c2, t1.f, t1.d AS c3 FROM gen1 AS t1 WHERE ((t1.x + t1.id) < (-7)) ORDER BY 4 DESC, c2 DESC, 1, 3 LIMIT 1
SELECT t1.id, (CAST(t1.n AS TINYINT) <> NULL), CASE WHEN (t1.s NOT LIKE '') THEN (NOT (t1.s ~ '^a.c')) ELSE FALSE END, t1.b FROM gen2 AS t1 ORDER BY t1.s, 4, 3 DESC NULLS FIRST, 1, 2
SELECT t1.f, sum(t1.e) OVER (PARTITION BY t1.f ORDER BY t1.s, t1.id ROWS BETWEEN UNBOUNDED PRECEDING AND 3 FOLLOWING) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.id IS NOT NULL)
SELECT t1.id FROM gen1 AS t1 WHERE (t1.k >= (-1))
SELECT max(length('ab')) AS id, count(t1.k) AS c2 FROM gen1 AS t1 ORDER BY c2, 1 DESC
SELECT DISTINCT t1.n FROM gen2 AS t1 WHERE ((t1.s <= t1.s) OR (CAST(t1.dt AS TIMESTAMP(3)) = TIMESTAMP '2023-12-31 23:59:59'))
SELECT 1.5 AS c2, (-1) AS id FROM gen2 AS t1
SELECT t1.id FROM gen2 AS t1 WHERE (CAST(t1.n AS TINYINT) IN (3, 60, 2, 3))
SELECT t1.s, t1.k AS c2, avg((t1.dt - t1.dt)) AS c3 FROM gen2 AS t1 GROUP BY t1.s, t1.k
SELECT t1.id FROM gen0 AS t1 WHERE TRUE
SELECT min(CASE WHEN (t1.e NOT BETWEEN 1.2000 AND t2.d) THEN t1.s ELSE t1.s END) AS id FROM gen0 AS t1 RIGHT JOIN gen1 AS t2 ON (t2.k > t1.id) ORDER BY 1 NULLS FIRST LIMIT 5
SELECT t1.id, t1.id AS c2 FROM gen1 AS t1 GROUP BY t1.id ORDER BY 1, c2
SELECT t1.id, (DATE '2024-01-31' <> CAST(TIMESTAMP '2024-01-01 00:00:00' AS DATE)), (t1.k <= 5), (t1.id NOT BETWEEN 2 AND 60), (5 <= coalesce(t1.id, t1.id, t1.id)), (TIMESTAMP '2025-06-15 06:00:00' >= CAST(t1.dt AS TIMESTAMP(3))), t1.b, (t1.dt + INTERVAL '1 month'), extract(day FROM t1.dt) FROM gen2 AS t1
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE nullif(t1.b, t1.b)
SELECT t1.s, t1.k FROM gen0 AS t1 WHERE ((1e0 < CAST(t1.e AS DOUBLE)) OR nullif(t1.b, t1.b)) ORDER BY 1 NULLS LAST, 2 DESC
SELECT 1.234, DATE '1970-01-01', (-0.5), ' a ' ORDER BY 4 DESC NULLS LAST, 2 DESC, 3 NULLS LAST
SELECT sum(t2.f) FILTER (WHERE (t1.d > 2.500)) AS c3, sum(t1.f) AS c4, bool_or((t2.f = (-2))) AS c5 FROM gen0 AS t1 JOIN gen0 AS t2 ON ((t2.id = t1.k) AND ((t1.id * 2) >= t2.id)) WHERE (CAST(t2.e AS DOUBLE) IN ((-0.5e0), 1e0, CAST('-0' AS DOUBLE), 1e0))
SELECT t1.id FROM gen2 AS t1 WHERE (CAST(t1.dt AS TIMESTAMP(3)) NOT IN (TIMESTAMP '2024-01-31 12:30:45.123', TIMESTAMP '1970-01-01 00:00:00'))
WITH w1 AS (SELECT grouping(t2.dt) AS c3 FROM gen1 AS t2 GROUP BY ROLLUP (t2.dt)) SELECT q4.c3 AS id, q4.c3 AS c5, q4.c3, q4.c3 FROM w1 AS q4 WHERE ((q4.c3 <> 2) IS FALSE) ORDER BY c5
SELECT t1.id AS c2, (NOT (t1.s > t1.s)) AS c3, (t1.k > 2) AS c4, (t1.d IN (0.0)) AS c5, (t1.s BETWEEN 'a b' AND 'abcdefghijklmn') AS c6, CASE t1.b WHEN TRUE THEN (t1.f >= t1.f) ELSE FALSE END AS c7, ((t1.id = CAST(NULL AS INT)) IS UNKNOWN) AS c8, TRY_CAST(t1.s AS INT) AS c9, CAST(t1.b AS VARCHAR) AS c10 FROM gen0 AS t1
SELECT count(least(t1.f, 0.25e0)), max(t1.x) FROM gen1 AS t1 WHERE (CAST(t1.d AS DOUBLE) NOT IN (CAST('-0' AS DOUBLE), 1e0, 1e0, 2.5e0, 5, 0e0, t1.f))
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.k IN (2, 3))
SELECT count(t1.x) FROM gen1 AS t1 WHERE coalesce(FALSE, FALSE)
SELECT 0 AS c3, 4 AS c4, t1.f AS c5 FROM gen1 AS t1 JOIN gen0 AS t2 ON (t2.e = t1.d) WHERE ((t2.d BETWEEN 1.25 AND t2.e) OR ((t1.id + t1.k) NOT IN ((-2), CAST(NULL AS INT), 0, 1, t2.id))) ORDER BY 3, c3 NULLS FIRST, c4 NULLS FIRST LIMIT 10
SELECT max(t1.s) FILTER (WHERE (('a b' > t1.s) IS NOT UNKNOWN)), max(split_part(t1.s, 'b', 1)), min(CASE WHEN (t1.s >= 'abcdefghijklmz') THEN t1.s ELSE '' END), max(t1.s) FROM gen2 AS t1
SELECT t1.d FROM gen0 AS t1 FULL JOIN gen1 AS t2 ON (t2.id IS NOT DISTINCT FROM t1.id) WHERE nullif((CAST(t1.d AS DOUBLE) IN (CAST('-inf' AS DOUBLE), 10, CAST('-0' AS DOUBLE), NULL, t2.f)), FALSE) ORDER BY t2.f NULLS LAST, 1 DESC NULLS FIRST LIMIT 5
WITH w1 AS (SELECT DATE '2024-01-31' AS c3, (t2.s || t2.s) AS c4, (- t2.e) AS x, t2.k FROM gen0 AS t2) SELECT CASE WHEN (q5.x IS DISTINCT FROM q5.x) THEN q5.k ELSE 60 END AS c6, (CAST(q5.x AS DECIMAL(14,4)) / nullif(2, 0)) AS c7 FROM w1 AS q5 WHERE (concat_ws('-', q5.c4, 'A') LIKE 'a_') ORDER BY 2
(SELECT coalesce(t1.x, t1.id, (-7)) AS c2, CAST(NULL AS INT) AS c3 FROM gen1 AS t1 ORDER BY c3, c2 NULLS FIRST LIMIT 100) UNION ALL SELECT t4.id, t4.n FROM gen2 AS t4 WHERE t4.b ORDER BY c2 DESC NULLS LAST, 2 LIMIT 3
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (CASE t1.s WHEN 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba' THEN t1.d ELSE 0.004 END <= 0.0)
SELECT t2.k FROM gen0 AS t1 FULL JOIN gen1 AS t2 ON ((t2.dt NOT IN (DATE '2024-01-01')) AND (t2.dt NOT IN (DATE '1970-01-01', DATE '2024-02-29', DATE '2024-01-01'))) WHERE (t2.x NOT BETWEEN 32767 AND (t2.id % 1))
SELECT 3e0 AS c2, t1.id, (t1.d % 1) AS c3, TRUE AS c4 FROM gen1 AS t1 WHERE (t1.dt <> DATE '1970-01-01') ORDER BY 2, c3, c2, 4 LIMIT 2
SELECT sum(DISTINCT CASE t2.d WHEN (-1.25) THEN t2.d WHEN 1.995 THEN 10.75 END) AS c3, max(t2.d) AS c4, max(t2.d) AS id FROM gen1 AS t1 LEFT JOIN gen1 AS t2 ON ((t1.x NOT IN (12, CAST(NULL AS INT), CAST(NULL AS INT))) AND (2 > t1.x)) ORDER BY c3 NULLS FIRST, 2, 3 LIMIT 2
SELECT TRY_CAST(t1.f AS DECIMAL(4,2)) AS c2 FROM gen1 AS t1 GROUP BY TRY_CAST(t1.f AS DECIMAL(4,2)) UNION (SELECT 10.75 AS c4 FROM gen1 AS t3 ORDER BY c4 DESC NULLS FIRST LIMIT 0 OFFSET 1) ORDER BY c2
SELECT t1.id, starts_with(t1.s, t1.s), (NOT (NOT nullif(t1.b, t1.b))), (TRY_CAST(t1.s AS INT) < 2), (TRY_CAST(t1.d AS BIGINT) NOT IN (1, 2, 2, 2, 1, 1)), least(t1.b, t1.b), (t1.b <= t1.b), TRY_CAST((t1.f - t1.f) AS DECIMAL(4,2)), (coalesce(t1.f, CAST('-0' AS DOUBLE)) - t1.f) FROM gen0 AS t1
SELECT max(t1.e) FROM gen0 AS t1
SELECT (- t1.id) AS c3 FROM gen1 AS t1 RIGHT JOIN gen0 AS t2 ON ((t1.id = t2.id) AND (t2.k = t1.id)) WHERE ((t2.e <= 1.2000) OR ((abs(CAST(t1.x AS BIGINT)) NOT IN (4)) OR (abs(CAST(t1.x AS BIGINT)) IN (2.0, 7, (-7), 10, CAST(NULL AS INT), 127))))
SELECT q3.c2, 1e0 AS c4 FROM (SELECT max(DISTINCT t1.f) AS c2 FROM gen2 AS t1) AS q3 WHERE (2.0 = TRY_CAST(q3.c2 AS DECIMAL(10,1))) ORDER BY c2 NULLS FIRST, c4 DESC LIMIT 3
SELECT t1.d, max(t1.e) OVER (PARTITION BY CASE WHEN (t1.b NOT IN (TRUE, FALSE, TRUE, NULL)) THEN t1.d ELSE t1.d END ORDER BY (t1.f + t1.f) DESC NULLS LAST GROUPS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING), t1.e FROM gen0 AS t1 WHERE ((t1.b <= TRUE) AND (t1.s NOT ILIKE '_%'))
SELECT t1.id FROM gen0 AS t1 WHERE ((t1.f IN (1.2)) OR (t1.f = CAST('inf' AS DOUBLE)))
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE ((- CAST(t1.f AS DOUBLE)) IS NOT NULL)
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (CAST(t1.e AS TINYINT) IN (1, (-2147483648), 1, 3, 1, 2))
SELECT t1.id AS c2, (TRY_CAST(t1.f AS BIGINT) IS NOT NULL) AS c3, (t1.b >= FALSE) AS c4, (t1.d = (-0.5)) AS c5, (t1.dt IS NOT NULL) AS c6, ((t1.n IS NOT DISTINCT FROM 7) OR (t1.n <= 1)) AS c7, (t1.f = t1.f) AS c8, TRY_CAST(t1.f AS DECIMAL(20,2)) AS c9, CAST(TIMESTAMP '2024-02-29 23:59:59.999' AS DATE) AS c10 FROM gen2 AS t1
SELECT min(t1.e), max(t1.e), min(t1.b) FROM gen0 AS t1 WHERE ((NOT EXISTS (SELECT min(t2.id) FILTER (WHERE (NOT (t2.n BETWEEN 2 AND t2.k))) AS c3 FROM gen2 AS t2 WHERE (t2.k = t1.k))) OR (substr(t1.s, 2) > 'b')) ORDER BY 1 NULLS LAST, 2, 3 LIMIT 10
SELECT min(t1.e) AS c2, max((t1.e % 2)) AS c3 FROM gen0 AS t1
SELECT min(coalesce(t1.s, t1.s)), count(t1.s), min(t1.s), count((t1.s || 'a%')) FROM gen0 AS t1
SELECT sum(CAST(t1.f AS DOUBLE)), first_value(t2.dt ORDER BY t1.b DESC NULLS FIRST, t2.dt DESC), sum(t2.k) FROM gen2 AS t1 FULL JOIN gen1 AS t2 ON (t2.x = t1.k) WHERE (t2.dt IS NOT NULL)
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (greatest(t1.d, 1.5) IN (1.00))
SELECT DISTINCT t1.id, coalesce(t1.id, t1.x) AS c3, t2.n AS c4, t1.k FROM gen1 AS t1 LEFT JOIN gen2 AS t2 ON ((t1.f = t2.f) AND t2.b) WHERE starts_with(t2.s, t2.s) UNION SELECT t5.id AS c6, t5.x AS c7, t5.x, CASE t5.id WHEN 60 THEN t5.id END AS c8 FROM gen1 AS t5 WHERE (2.500 < t5.d) ORDER BY c4, 1, 2, 4 LIMIT 1
SELECT sum(t1.id) OVER () AS c3 FROM gen0 AS t1 LEFT JOIN gen0 AS t2 USING (id)
WITH w1 AS (SELECT (0.004 * t3.d) AS c4, 3 AS c5, lpad(t3.s, 3, 'x') AS c6 FROM gen2 AS t2 FULL JOIN gen2 AS t3 USING (id)) SELECT t7.e, t7.s, CASE WHEN (t7.id <= 7) THEN t7.id ELSE 10 END, t7.e FROM gen0 AS t7 WHERE (t7.id > 12)
SELECT t1.b, t1.e FROM gen0 AS t1
SELECT min(t1.f) AS c2 FROM gen2 AS t1 WHERE ((t1.d > 1.25) OR (t1.k <> NULL))
SELECT t1.f, t1.k, t1.x, (-2) FROM gen1 AS t1
SELECT max(least(t1.id, t1.id)) AS c2 FROM gen1 AS t1 EXCEPT SELECT dense_rank() OVER (PARTITION BY CASE t3.id WHEN 2 THEN t3.e WHEN 7 THEN 1.23 ELSE t3.e END ORDER BY t3.id NULLS FIRST) AS c4 FROM gen0 AS t3 ORDER BY 1 NULLS FIRST
SELECT t1.id, t1.f, sum(extract(day FROM t1.dt)), min(CAST(TIMESTAMP '2024-01-31 00:00:00' AS DATE)), avg(CAST(CAST((1.234 * t1.d) AS DECIMAL(18,4)) AS DECIMAL(14,4))) FROM gen1 AS t1 GROUP BY CUBE (t1.id, t1.f) ORDER BY 3, 5 NULLS LAST, 2 DESC NULLS LAST, 1, 4 LIMIT 2 OFFSET 1
SELECT min(t1.s) AS c2, max(t1.s) AS c3, min(t1.s) AS c4, min(t1.s) AS c5 FROM gen0 AS t1
SELECT q5.c4, CAST(TIMESTAMP '2025-06-15 06:00:00' AS DATE) FROM (SELECT t3.dt, row_number() OVER (PARTITION BY extract(dow FROM t3.dt), t3.d ORDER BY t3.f DESC, t3.id) AS c4 FROM gen2 AS t3) AS q5 WHERE CASE WHEN (abs(q5.c4) <> 4) THEN (CAST(q5.c4 AS DECIMAL(10,1)) >= (-0.5)) ELSE TRUE END
SELECT min(t1.f) AS c2, min(nullif(t1.f, t1.f)) AS c3, max(t1.f) AS c4, count(t1.f) AS c5 FROM gen0 AS t1
SELECT t1.s, t1.f, row_number() OVER (PARTITION BY t1.n, (t1.dt - DATE '2024-01-01') ORDER BY t1.id NULLS FIRST), lag(t1.f, 2) OVER (PARTITION BY t1.f ORDER BY t1.d DESC NULLS LAST, t1.id DESC), (t1.d + CAST(lag(t1.f, 2) OVER (PARTITION BY t1.f ORDER BY t1.d DESC NULLS LAST, t1.id DESC) AS DOUBLE)) FROM gen2 AS t1
SELECT min(t1.s) FROM gen0 AS t1 GROUP BY ROLLUP ((t1.k IS DISTINCT FROM 0)) HAVING coalesce((t1.k IS DISTINCT FROM 0), TRUE, (t1.k IS DISTINCT FROM 0)) ORDER BY 1 NULLS LAST LIMIT 3
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.s IS NOT NULL)
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE ((t1.id >= 3) IS NOT UNKNOWN)
SELECT t1.b FROM gen2 AS t1 WHERE (extract(year FROM t1.dt) < 2024) EXCEPT SELECT DISTINCT max(TRUE) AS c3 FROM gen1 AS t2 WHERE (t2.dt = DATE '2024-01-01') GROUP BY GROUPING SETS ((t2.dt), (t2.dt))
SELECT trim('ab'), ('a' || 'ba'), 1.234, (4 * CAST(NULL AS INT)) ORDER BY 4, 2 DESC NULLS FIRST, 1, 3 LIMIT 5 OFFSET 2
SELECT t1.id, lag(t1.id, 1, 0) OVER (PARTITION BY (t1.k * t1.k), t1.k ORDER BY t1.id DESC NULLS LAST) AS c2, t1.b AS c3 FROM gen0 AS t1 WHERE (2 <= t1.k)
SELECT t1.id FROM gen0 AS t1 WHERE (CAST(t1.f AS DOUBLE) NOT IN (NULL, CAST('-0' AS DOUBLE)))
SELECT t1.id AS s, (t1.n % 2) AS c2, t1.k AS c3, (- CAST(t1.f AS DOUBLE)) AS c4 FROM gen2 AS t1 WHERE (1 <> (t1.k * t1.id)) ORDER BY t1.n, 4 DESC, 1, 2, 3
SELECT count(*) FROM (SELECT DISTINCT coalesce(t2.dt, t2.dt) AS c5, t2.f, t2.s AS c6, DATE '2024-01-01' AS c7 FROM gen2 AS t2 WHERE (extract(quarter FROM t2.dt) IN (SELECT coalesce(t3.x, CAST(NULL AS INT)) AS c4 FROM gen1 AS t3)) LIMIT 7 OFFSET 9) AS q1
SELECT t1.f, t1.id, coalesce(t1.n, t1.n), min(t1.b) FILTER (WHERE (t1.s NOT LIKE 'a')), bool_or((t1.dt >= DATE '2025-06-15')), count(*) FROM gen2 AS t1 WHERE (length(t1.s) NOT IN (2, 60, 5, 0)) GROUP BY t1.f, t1.id, coalesce(t1.n, t1.n) ORDER BY 4, 1 NULLS LAST, 5 DESC NULLS LAST
SELECT t1.f FROM gen1 AS t1 WHERE (t1.k > 0)
SELECT q4.b, q4.b, q4.c3, q4.c3 FROM (SELECT 10 AS c3, t1.b, t2.s FROM gen0 AS t1 LEFT JOIN gen0 AS t2 ON ((t2.b IS NOT DISTINCT FROM t1.b) AND (TRY_CAST(t1.f AS DECIMAL(4,0)) IS NOT DISTINCT FROM 1.5))) AS q4 WHERE (q4.s >= '')
-- new database
CREATE TABLE gen0 (id BIGINT NOT NULL, k BIGINT, x INT NOT NULL, f REAL, s VARCHAR, ts TIMESTAMP(3))
INSERT INTO gen0 (id, k, x, f, s, ts) VALUES (1, 1, 3, 0.25e0, 'abcdefghijklmn', NULL)
INSERT INTO gen0 (id, k, x, f, s, ts) VALUES (2, 2, 7, 1e0, NULL, TIMESTAMP '2023-12-31 23:59:59'), (3, NULL, 2147483646, 1e0, 'abcdefghijklmn', TIMESTAMP '2023-12-31 23:59:59'), (4, 1, 12, 0.25e0, NULL, NULL), (5, 1, -2147483648, 3e0, 'abcdefghijklmn', TIMESTAMP '2024-02-29 23:59:59.999')
INSERT INTO gen0 (id, k, x, f, s, ts) VALUES (11, 1, -2147483648, 1e0, 'abcdefghijklmn', TIMESTAMP '2024-01-31 00:00:00'), (12, NULL, 1, 2e0, NULL, TIMESTAMP '2024-01-01 00:00:00.5'), (13, NULL, 1, NULL, 'abcdefghijklmn', TIMESTAMP '2024-01-31 12:30:45.123'), (14, 2, 4, 1.25e0, 'abcdefghijklmn', TIMESTAMP '2024-01-31 12:30:45.123'), (15, NULL, 12, 60e0, 'abcdefghijklmn', TIMESTAMP '2024-02-29 23:59:59.999'), (16, NULL, -1, 1.5e0, 'abcdefghijklmn', TIMESTAMP '2024-01-01 00:00:00'), (17, 1, 1, 2e0, 'abcdefghijklmn', TIMESTAMP '2024-01-01 00:00:00.5'), (18, 0, 1, 1.5e0, 'abcdefghijklmn', TIMESTAMP '2024-01-01 00:00:00.5'), (19, 3, 1, 1.5e0, NULL, TIMESTAMP '2024-01-01 00:00:00.5'), (20, 4, 2147483646, 7.75e0, 'abcdefghijklmn', TIMESTAMP '2024-01-31 00:00:00'), (21, 1, -2, 1.25e0, 'abcdefghijklmn', TIMESTAMP '2024-01-01 00:00:00')
INSERT INTO gen0 (id, k, x, f, s, ts) VALUES (6, NULL, 1, 1.25e0, 'abcdefghijklmn', TIMESTAMP '2024-02-29 23:59:59.999'), (7, 1, 2147483647, -0.5e0, 'abcdefghijklmn', TIMESTAMP '2023-12-31 23:59:59'), (8, 1, 4, 1e0, 'abcdefghijklmn', TIMESTAMP '2024-02-29 23:59:59.999'), (9, NULL, 12, 2e0, 'abcdefghijklmn', TIMESTAMP '1970-01-01 00:00:00'), (10, 4, 4, -2e0, 'abcdefghijklmn', TIMESTAMP '2025-06-15 06:00:00')
CREATE TABLE gen1 (id INT NOT NULL, k INT NOT NULL, d DECIMAL(18,4), f REAL, s VARCHAR, w VARCHAR, dt DATE, PRIMARY KEY (k, id))
INSERT INTO gen1 (id, k, d, f, s, w, dt) VALUES (12, 3, 1.23, -2e0, NULL, NULL, DATE '1970-01-01'), (13, 1, 1.23, NULL, NULL, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', DATE '2024-02-01'), (14, 1, 1.23, NULL, 'ba', 'a', DATE '1970-01-01'), (15, 2, 1.23, NULL, NULL, NULL, DATE '1969-12-31')
INSERT INTO gen1 (id, k, d, e, f, s, w, dt) VALUES (1, 1, 1.23, 0.0, NULL, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc', 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', DATE '1970-01-01'), (2, 1, 1.23, NULL, NULL, 'abcdefghijklmn', NULL, DATE '1970-01-01'), (3, 1, 1.23, 2.0, NULL, 'b', 'a b', DATE '2023-12-31'), (4, 3, 1.23, NULL, NULL, NULL, '07', DATE '2023-12-31'), (5, 0, 1.23, 1.234, 7.75e0, NULL, NULL, DATE '2023-12-31'), (6, 4, 1.23, NULL, NULL, NULL, NULL, DATE '2023-12-31'), (7, 1, 1.23, 0.0, 1e0, 'abc', NULL, DATE '2024-02-01'), (8, 4, 1.23, NULL, NULL, NULL, NULL, DATE '1969-12-31'), (9, 1, 1.23, 1.25, NULL, NULL, NULL, DATE '1970-01-01'), (10, 1, 1.23, 1.0, NULL, NULL, NULL, DATE '2024-01-01'), (11, 4, NULL, 2.5, 60e0, NULL, NULL, DATE '2024-02-29')
INSERT INTO gen1 (id, k, d, e, f, s, w, dt) VALUES (14, 1, NULL, 0.004, -2e0, 'é', NULL, DATE '2023-12-31'), (12, 3, 1.23, 1.23, NULL, NULL, 'a', DATE '2023-12-31')
CREATE TABLE gen2 (id BIGINT, k BIGINT, n BIGINT, d DECIMAL(7,2), f DOUBLE NOT NULL, s VARCHAR NOT NULL, b BOOLEAN NOT NULL, ts TIMESTAMP)
INSERT INTO gen2 (id, k, n, d, f, s, b, ts) VALUES (1, NULL, NULL, NULL, 0e0, 'a b', TRUE, NULL), (2, NULL, NULL, NULL, 0e0, '1', FALSE, NULL)
INSERT INTO gen2 (id, k, n, d, f, s, b, ts) VALUES (3, NULL, -7, 1.25, 0e0, 'abc', TRUE, NULL), (4, 3, 60, 2.5, 0.25e0, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc', TRUE, TIMESTAMP '1970-01-01 00:00:00'), (5, 1, 1, 1.25, 1e0, '07', TRUE, TIMESTAMP '1970-01-01 00:00:00'), (6, 0, 2, 2.5, 0.25e0, 'a', TRUE, TIMESTAMP '1970-01-01 00:00:00'), (7, NULL, 1, 1.25, 3e0, 'a b', TRUE, TIMESTAMP '1970-01-01 00:00:00'), (8, 2, 12, 2.5, 0e0, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', FALSE, TIMESTAMP '1970-01-01 00:00:00'), (9, 4, 1, NULL, 60e0, 'ba', FALSE, NULL), (10, 3, 2, 1.25, -2e0, 'ba', FALSE, TIMESTAMP '1970-01-01 00:00:00')
SELECT DISTINCT extract(year FROM t1.ts) FROM gen0 AS t1 LEFT JOIN (SELECT count(t2.n) AS c3, min(t2.n) AS c4, min(t2.n) AS x FROM gen2 AS t2) AS q5 ON (q5.x = t1.x) WHERE (coalesce(t1.s, t1.s) NOT IN ('07', 'abcdefghijklmn', '-2', t1.s)) ORDER BY 1 DESC NULLS FIRST
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE nullif(t1.b, t1.b)
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.f <> t1.f)
SELECT t2.n FROM gen1 AS t1 RIGHT JOIN gen2 AS t2 ON (t1.k = t2.k) WHERE (t2.id = 1.239)
WITH w1 AS (SELECT t2.k AS c3, t2.f FROM gen0 AS t2 WHERE (t2.ts = TIMESTAMP '2023-12-31 23:59:59')) SELECT DISTINCT 1.5e0, q4.f, (CAST(q4.f AS DOUBLE) * CAST(q4.f AS DOUBLE)), q4.c3 FROM w1 AS q4 WHERE ((q4.c3 + q4.c3) <> 126) ORDER BY 2 DESC, 1, 3 DESC, 4 LIMIT 1 OFFSET 0
SELECT TIMESTAMP '2024-01-01 00:00:00', t1.d, (- (t1.k - 1)), CASE WHEN (NOT (t1.id IN (3, 7.75e0, 1e0, (-7)))) THEN round(t1.d, 1) ELSE (t1.d % 1) END FROM gen2 AS t1 WHERE (t1.s ILIKE '_') ORDER BY 1 DESC, 4 NULLS LAST, 2, 3 LIMIT 0
SELECT DISTINCT TRUE, t1.f, t1.x FROM gen0 AS t1 WHERE ((t1.k IS DISTINCT FROM 1.234) IS UNKNOWN) ORDER BY 1, 3 DESC NULLS FIRST
SELECT t1.b, t1.ts, max(t1.d) AS c2 FROM gen2 AS t1 GROUP BY t1.b, t1.ts ORDER BY c2, 1, 2 LIMIT 5 OFFSET 0
SELECT t1.k, (SELECT first_value(t2.f ORDER BY t2.f) AS c3 FROM gen0 AS t2 WHERE ((t2.id = t1.k) AND nullif(TRUE, TRUE))) FROM gen0 AS t1 WHERE (date_trunc('day', t1.ts) IN (TIMESTAMP '1969-12-31 18:00:00', TIMESTAMP '2025-06-15 06:00:00', NULL, t1.ts))
SELECT TIMESTAMP '1970-01-01 00:00:00', t1.f, t1.d FROM gen2 AS t1 WHERE (t1.b <= CAST(NULL AS BOOLEAN)) ORDER BY 2, 1, 3 LIMIT 10 OFFSET 2
SELECT max(t1.b), min(t1.b) FROM gen2 AS t1 WHERE CASE WHEN ((0.004 IS DISTINCT FROM t1.d) AND (t1.d < CAST(NULL AS INT))) THEN t1.b ELSE t1.b END
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (CAST(t1.f AS DECIMAL(10,2)) < (-2e0))
WITH w1 AS (SELECT avg(t2.n) AS c6 FROM gen2 AS t2 JOIN (SELECT t3.f AS c4 FROM gen2 AS t3) AS q5 ON (q5.c4 IS NOT DISTINCT FROM t2.f) HAVING nullif(TRUE, TRUE)) SELECT nullif(greatest(t7.e, 0.0), 1.23) AS c8 FROM gen1 AS t7 WHERE ((t7.w = 'abc') OR (t7.dt > DATE '1969-12-31') OR (extract(year FROM t7.dt) < 2024))
SELECT min(t1.f) FROM gen1 AS t1
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (t1.id = 7)
SELECT t1.id, (TIMESTAMP '2023-12-31 23:59:59' = CAST(t1.dt AS TIMESTAMP)), (t1.f = (-2e0)), (t1.s >= '07'), (NOT (t1.id IN (2, (-1)))), (t1.dt <> t1.dt), (extract(year FROM t1.dt) < 3000), abs(CAST(t1.f AS DOUBLE)), greatest(t1.e, 1.23) FROM gen1 AS t1
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE coalesce(t1.b, CAST(NULL AS BOOLEAN))
SELECT t1.id, ((t1.k % 1) IS NOT NULL), ends_with(t1.s, t1.w), (t1.dt IS NULL), (t1.e > t1.e), ((7.75e0 = CAST(t1.d AS DOUBLE)) OR (CAST(t1.e AS DOUBLE) NOT IN (7, 1e0))), (((t1.f IS NULL) AND (extract(year FROM t1.dt) IN (1970, 2025))) OR ((t1.f IS NULL) AND (t1.k = 1))), trim(t1.w), coalesce(t1.k, (-2)) FROM gen1 AS t1
SELECT 10 AS x, t1.s AS c2, CASE WHEN CASE WHEN (t1.s = '') THEN t1.b END THEN t1.d WHEN (2.50 <> t1.d) THEN 1 ELSE t1.d END AS c3, replace(t1.s, 'a', 'b') AS c4 FROM gen2 AS t1 WHERE (t1.s IN ('ab', '', 'ab', 'a', NULL, '-2'))
SELECT max(t1.ts), min(t1.ts) FROM gen2 AS t1
SELECT min(t1.f) FILTER (WHERE ((CASE t1.f WHEN 1e0 THEN t1.f ELSE 1.25e0 END IN (1e0, 0.25e0, 0.25e0, 7.75e0, 2e0, 3e0)) AND (CASE t1.f WHEN 1e0 THEN t1.f ELSE 1.25e0 END >= 3e0))) FROM gen1 AS t1 FULL JOIN gen2 AS t2 USING (id)
SELECT q6.c3, CAST(DATE '2024-01-31' AS VARCHAR) FROM (SELECT lpad(t2.s, 3, 'x') AS c3 FROM gen2 AS t1 JOIN gen1 AS t2 ON FALSE UNION ALL SELECT ltrim(t4.s) AS c5 FROM gen2 AS t4) AS q6 ORDER BY 1, 2 LIMIT 3 OFFSET 5
WITH w1 AS (SELECT t2.f, length(t2.s) AS s, (t2.k * 3) AS c3 FROM gen0 AS t2 GROUP BY t2.f, length(t2.s), (t2.k * 3)) SELECT (7 * q4.c3) FROM w1 AS q4 WHERE ((q4.c3 % 3) < q4.s)
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.id IN (5, 5))
SELECT max(coalesce(t1.n, 7)) FROM gen2 AS t1
SELECT (- t1.k), t1.s FROM gen1 AS t1 WHERE ((t1.id / nullif(10, 0)) IN (SELECT t2.id FROM gen1 AS t2 WHERE ((t2.id = t1.k) AND (t1.w > t2.w)))) GROUP BY (- t1.k), t1.s ORDER BY 2
SELECT CAST(CAST(q5.c4 AS DATE) AS TIMESTAMP), q5.c4 FROM (SELECT q3.x AS c4 FROM (SELECT sum(t1.d) AS c2, min(t1.ts) AS x FROM gen2 AS t1) AS q3) AS q5 WHERE (q5.c4 >= q5.c4)
WITH w1 AS (SELECT t2.x, t2.k FROM gen0 AS t2) SELECT DISTINCT t3.s, bool_and((t3.b = TRUE)) FILTER (WHERE CASE t3.f WHEN 3e0 THEN t3.b END) OVER (PARTITION BY t3.f ORDER BY (t3.id - t3.k)) AS c4 FROM gen2 AS t3 WHERE (t3.b <> FALSE) ORDER BY s NULLS LAST, 2 LIMIT 1
SELECT t1.id, (0.250 = CAST(t1.f AS DECIMAL(10,3))), (t1.f NOT IN ((-0.5e0), 3e0, 0.004, NULL)), ((-2) = t1.id), (t1.k IS NOT DISTINCT FROM t1.k), (t1.f NOT BETWEEN 1.25e0 AND t1.f), ((t1.k <> 10.75) IS FALSE), concat(t1.s, 'b'), CAST(DATE '2025-06-15' AS VARCHAR) FROM gen0 AS t1
SELECT TRUE
SELECT 2 AS s, t2.ts, substr(t2.s, 1, 1) AS c3, t1.s AS c4 FROM gen0 AS t1, gen0 AS t2 WHERE (t2.x = t1.k) UNION SELECT count(*) AS x, last_value(t5.ts ORDER BY t5.d, t5.ts DESC) AS c6, t5.s, t5.s AS c7 FROM gen2 AS t5 GROUP BY t5.s, t5.id ORDER BY 2
SELECT min(floor(CAST(t1.f AS DOUBLE))), min(t1.f), min(t1.f) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.w IS DISTINCT FROM t1.w)
SELECT abs(t1.f) AS c2 FROM gen2 AS t1 WHERE starts_with(substr(t1.s, 2), 'abcdefghijklmz') ORDER BY 1 DESC LIMIT 3
SELECT reverse('') AS c1, CAST(TIMESTAMP '2024-02-29 23:59:59.999' AS DATE) AS c2, 0 AS c3 ORDER BY c2, 1, 3 LIMIT 3
SELECT t1.e, nullif(t1.k, 12), max(t1.w), max(t1.w), max(t1.e) FROM gen1 AS t1 GROUP BY t1.e, nullif(t1.k, 12) HAVING CASE max(t1.w) WHEN 'abcdefghijklmn' THEN FALSE WHEN 'ab' THEN FALSE ELSE TRUE END ORDER BY 5 DESC, 4 DESC NULLS FIRST, 2
SELECT t1.id, (t1.s LIKE 'a_c'), (t1.k >= 4), (CAST(t1.f AS DECIMAL(4,1)) <= 2.0), (((t1.s ~ '') AND (extract(year FROM t1.ts) <= 1969)) OR ((t1.s ~ '') AND (t1.b <= NULL))), (t1.n NOT BETWEEN NULL AND (-1)), (t1.s > 'a'), (t1.n IS NOT NULL), (CAST(t1.ts AS DATE) >= DATE '1970-01-01') FROM gen2 AS t1
SELECT t2.k, max(t1.s) AS c3, max(coalesce(t1.s, t2.s)) AS c4, min(CASE WHEN (t2.b <= TRUE) THEN t2.ts ELSE TIMESTAMP '2024-02-29 23:59:59.999' END) AS c5, grouping(t2.k) AS c6 FROM gen1 AS t1 RIGHT JOIN gen2 AS t2 ON ((t1.k = t2.k) AND (t1.f = 0.25e0)) GROUP BY ROLLUP (t2.k) ORDER BY c5 DESC, c3, 1, 3, 5 LIMIT 100
SELECT max(t1.f), count(t1.f) FROM gen1 AS t1
SELECT t1.n FROM gen2 AS t1 JOIN (SELECT t2.f FROM gen0 AS t2 WHERE (t2.s = 'abcdefghijklmn')) AS q3 ON (t1.f < q3.f) WHERE ((CAST(t1.d AS TINYINT) NOT IN (1, 60, 1)) <= FALSE) ORDER BY t1.d DESC, n LIMIT 3
SELECT round(q3.v0) AS c4, (- q3.v0) AS c5 FROM (SELECT first_value(t1.f) OVER (PARTITION BY TRY_CAST(t1.id AS TINYINT) ORDER BY t1.n, t1.id NULLS LAST ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING) AS c2 FROM gen2 AS t1) AS q3(v0) WHERE (1 = CAST(q3.v0 AS SMALLINT))
SELECT q3.w, min(q3.w), grouping(q3.w) FROM (SELECT t1.w FROM gen1 AS t1 LEFT JOIN gen0 AS t2 ON ((t2.k IS NOT DISTINCT FROM t1.k) AND (t1.id IS NOT DISTINCT FROM t2.id))) AS q3 WHERE (((q3.w > '12') AND (q3.w >= '-2')) OR ((q3.w > '12') AND (q3.w = q3.w))) GROUP BY CUBE (q3.w) HAVING (60 = CAST(TRUE AS SMALLINT))
SELECT t1.w, string_agg(t1.w, ',' ORDER BY t1.w DESC) AS c4, string_agg(t1.w, ',' ORDER BY t1.w DESC) AS c5 FROM gen1 AS t1 WHERE (NOT EXISTS (SELECT * FROM gen0 AS t2 WHERE ((t2.k = t1.id) AND (t1.id = (t2.x % 5))))) GROUP BY t1.id, t1.w ORDER BY t1.id NULLS LAST, c4 DESC, 3 NULLS LAST, 1
SELECT t1.id, (t1.x = 10), (t1.k <> t1.k), (t1.s = 'ba'), (t1.f > 1e0), coalesce(TRUE, FALSE, FALSE), (DATE '2024-02-01' IS NOT NULL), trim(greatest(t1.s, 'abcdefghijklmz', t1.s)), strpos(t1.s, 'b') FROM gen0 AS t1
SELECT max(t1.k) AS c2, max(t1.ts) AS c3 FROM gen0 AS t1
SELECT max(t1.f), min(t1.f), max(ceil(CAST(t1.f AS DOUBLE))) FROM gen1 AS t1
(WITH w1 AS (SELECT min(t2.k) FILTER (WHERE (t2.s ~ '^ab?$')) AS c3 FROM gen0 AS t2) SELECT min(DATE '2023-12-31') AS x FROM w1 AS q4 EXCEPT SELECT DATE '2024-01-31' AS k FROM w1 AS q5 WHERE (q5.c3 <= 126)) EXCEPT SELECT DATE '2024-02-29' AS c7 FROM gen2 AS t6 WHERE (t6.n >= 3) ORDER BY 1
SELECT t1.id, (t1.k = 2147483646), (t1.k IN (60, 1, 12, 1, 3, 2)), (TRY_CAST(t1.x AS TINYINT) IS NOT NULL), nullif(TRUE, TRUE), starts_with(t1.s, t1.s), (t1.k IN (1, 1, 1, 1, 2, 1)), (t1.k - t1.id), coalesce(t1.f, (CAST(t1.f AS DOUBLE) * (t1.x % 100)), nullif(t1.f, t1.f)) FROM gen0 AS t1
SELECT avg(CAST((q3.c2 % 100) AS DECIMAL(14,1))) AS c4, max(DISTINCT (CAST((q3.c2 % 100) AS DECIMAL(14,1)) / nullif(4, 0))) AS c5, max(q3.c2) AS c6 FROM (SELECT sum(DISTINCT CAST(t1.f AS DECIMAL(10,1))) AS c2 FROM gen1 AS t1) AS q3
WITH w1 AS (SELECT (60e0 / nullif(1.25e0, 0)) AS c2, FALSE AS c3) SELECT (q5.c3 NOT IN (TRUE, FALSE)), round(q5.c2) FROM w1 AS q4 LEFT JOIN w1 AS q5 ON ((q5.c3 < q4.c3) AND (q4.c2 = q5.c2)) WHERE (q4.c3 <= FALSE) ORDER BY 2
SELECT min(t1.s) AS c2, min(t1.s) AS c3, max(t1.s) FILTER (WHERE (t1.s < '07')) AS c4, max(t1.s) AS c5 FROM gen1 AS t1
SELECT max(DISTINCT t2.e), sum(t2.e) FROM gen0 AS t1 RIGHT JOIN gen1 AS t2 USING (id)
SELECT t1.id, ((t1.k % nullif(3, 0)) = t1.x), (t1.f < (-0.5e0)), CASE WHEN ((t1.k IS DISTINCT FROM 1) AND (t1.k IN (3, 2, 3, 0, 4, 4))) THEN TRUE END, nullif((nullif(t1.s, t1.s) IS NULL), TRUE), (t1.x NOT IN (12)), (t1.s <> t1.s), greatest(t1.f, 1.25e0, 1.25e0), date_trunc('minute', t1.ts) FROM gen0 AS t1
SELECT id AS c4 FROM gen2 AS t1 JOIN gen2 AS t2 USING (id) WHERE (CAST(t1.d AS DECIMAL(10,1)) > 12) UNION ALL SELECT t5.n FROM gen2 AS t5
SELECT max(nullif(t1.id, 1)) FILTER (WHERE (CAST(t1.x AS VARCHAR) IS NOT DISTINCT FROM 'a b')) FROM gen0 AS t1
SELECT t1.id, (t1.id IS NOT NULL), ((t1.s LIKE t1.s) OR (TRY_CAST(t1.d AS DECIMAL(4,2)) <> 1.25)), (t1.ts IS NULL), ((t1.s LIKE 'a_c') AND (t1.k IS NOT DISTINCT FROM t1.id)), (t1.s <= 'A'), (abs(t1.f) IS NOT NULL), (CAST(t1.n AS VARCHAR) IN ('07', 'b', 'abcdefghijklmn')), (CAST(t1.b AS SMALLINT) - t1.n) FROM gen2 AS t1
SELECT t3.k AS c4 FROM gen1 AS t1 LEFT JOIN (gen0 AS t2 JOIN gen2 AS t3 ON ((t2.ts = t3.ts) AND CASE t3.k WHEN 60 THEN (t3.f IS NOT NULL) ELSE TRUE END)) ON (t1.w = t3.s) WHERE (extract(year FROM t3.ts) < 3000) GROUP BY t3.d, t3.k, t1.d
SELECT min(t1.x) AS c2, min(t1.x) AS c3, min(coalesce(t1.x, (-1), 3)) AS c4, max(t1.x) AS c5 FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.w NOT IN ('a'))
SELECT t1.s, (CAST(t1.d AS DECIMAL(14,4)) / nullif(t1.k, 0)), min(t1.w), max(DISTINCT left(t1.w, 1)) FROM gen1 AS t1 WHERE ((t1.s ~ 'b.*a') OR (t1.dt < DATE '1970-01-01')) GROUP BY t1.s, (CAST(t1.d AS DECIMAL(14,4)) / nullif(t1.k, 0)) HAVING (CAST((CAST(t1.d AS DECIMAL(14,4)) / nullif(t1.k, 0)) AS BIGINT) >= 1)
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (CAST(t1.k AS INT) NOT IN (1, 5, 1, 2, 1.5e0, 3))
SELECT min(t1.f), min((0e0 - CAST(t1.f AS DOUBLE))), min(t1.f) FILTER (WHERE (t1.f > NULL)) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (CAST(t1.e AS DECIMAL(20,1)) IN (10.75, 1.234, 10.8, 0.0, NULL, 1.5))
SELECT t2.f, lpad(t2.s, 3, 'x'), extract(dow FROM t1.ts) FROM gen2 AS t1 FULL JOIN gen0 AS t2 USING (id) WHERE (t1.b IN (TRUE, FALSE, FALSE, TRUE))
SELECT max(t1.x) FILTER (WHERE ((t1.x > 2) AND (t1.x NOT IN (12, 1)))) AS c2 FROM gen0 AS t1
SELECT max(t1.b), min(t1.b) FROM gen2 AS t1 RIGHT JOIN gen0 AS t2 ON ((t2.x = t1.id) AND (t2.id = t1.id))
WITH w1 AS (SELECT (CAST(t2.f AS DOUBLE) - 0e0) AS c3, t2.id AS c4, t2.s, coalesce(t2.s, t2.s) AS c5 FROM gen0 AS t2 WHERE (t2.x >= 5)) SELECT ltrim(q6.c5) AS c7 FROM w1 AS q6 WHERE (q6.c4 >= (-7)) ORDER BY c7 NULLS FIRST
SELECT t2.f, CASE t1.id WHEN 0 THEN t1.f ELSE t1.f END AS c3, t1.e AS c4, t2.k AS id FROM gen1 AS t1 LEFT JOIN gen2 AS t2 ON (t2.id > t1.id) WHERE (t2.n <= CASE t1.s WHEN 'abcdefghijklmn' THEN t2.id ELSE t2.n END)
SELECT t1.id, (NOT (t1.d IS NOT DISTINCT FROM 1.25)), (extract(year FROM t1.ts) <= 1969), (t1.k <> 1), (t1.b = t1.b), (NOT (CAST(t1.d AS BIGINT) = 7)), (TRY_CAST(t1.d AS DECIMAL(4,2)) NOT IN (1.25, 1.25, 1.25, 1.25, 2.50, 1.25)), (t1.s ILIKE ''), (t1.n - t1.n) FROM gen2 AS t1
SELECT t1.k AS c2, sum(t1.id) OVER (PARTITION BY t1.n ORDER BY t1.n) AS id, t1.ts FROM gen2 AS t1 WHERE (t1.d NOT BETWEEN 2.50 AND 1.0)
SELECT (t7.k * t7.id) AS c8, (t7.e - t7.d) AS c9, t7.s FROM (SELECT t1.b AS c2, CAST(t1.n AS TINYINT) AS c3, t1.f AS c4, (t1.d - (-2)) AS c5 FROM gen2 AS t1 WHERE (t1.k = 1e0)) AS q6 JOIN gen1 AS t7 ON (q6.c3 BETWEEN 0.0 AND t7.id) ORDER BY t7.d NULLS LAST, c9 DESC NULLS LAST, s DESC, 1
(SELECT avg(t1.k) AS c2, max(t1.ts) AS c3 FROM gen0 AS t1 WHERE (extract(year FROM t1.ts) <= 1969) ORDER BY 1, c3 NULLS FIRST) EXCEPT ALL SELECT t5.f, t5.ts FROM gen1 AS t4 FULL JOIN gen2 AS t5 ON (t4.d IS NOT DISTINCT FROM t5.d) ORDER BY 1 DESC
SELECT coalesce(t1.s, CAST(NULL AS VARCHAR)), t2.k FROM gen2 AS t1 JOIN gen0 AS t2 ON TRUE WHERE (coalesce(t1.s, t1.s, 'é') > concat(t1.s, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba')) ORDER BY 1 NULLS LAST, 2 LIMIT 3
SELECT (1e0 * t1.f) AS c2, TRUE AS c3, FALSE AS c4 FROM gen2 AS t1 WHERE (CAST(t1.ts AS DATE) > DATE '1970-01-01') ORDER BY c4 DESC, c3, c2 NULLS LAST LIMIT 3 OFFSET 1
SELECT t1.n, last_value(t1.s ORDER BY t1.ts DESC NULLS LAST, t1.s DESC) FILTER (WHERE (TIMESTAMP '1970-01-01 00:00:00' >= t1.ts)) FROM gen2 AS t1 GROUP BY t1.n ORDER BY 1 NULLS LAST, 2 LIMIT 100 OFFSET 0
SELECT max((- t1.f)) FILTER (WHERE (CAST(t1.f AS INT) NOT IN ((-2)))) AS c2, max(t1.f) AS c3, min(t1.f) AS c4 FROM gen2 AS t1 WHERE (t1.k <> 4)
SELECT t1.id, (t1.e <= 0.0), FALSE, ((t1.w IN ('A', 'ab', 'b', 'A', 'a', 'ab')) OR (t1.id <> t1.k)), nullif(TRUE, TRUE), (t1.w < 'A'), (t1.s NOT ILIKE 'a\_%'), CAST(t1.id AS BIGINT), ((1 * t1.k) ^ t1.k) FROM gen1 AS t1
SELECT sum(t1.f) AS c2, (count(t1.id) | 2) AS c3, count(t1.id) AS c4 FROM gen2 AS t1 WHERE CASE WHEN (t1.k <= t1.d) THEN t1.b ELSE TRUE END ORDER BY c2 DESC, 2 DESC, 3 LIMIT 3
SELECT t1.f, max(t1.s), t1.f FROM gen2 AS t1 GROUP BY t1.f ORDER BY 2 DESC, 1, 3 DESC LIMIT 3
SELECT (t1.ts = TIMESTAMP '1970-01-01 00:00:00') AS c2, count(t1.f) AS c3 FROM gen2 AS t1 WHERE (t1.d IS NOT NULL) GROUP BY (t1.ts = TIMESTAMP '1970-01-01 00:00:00')
SELECT t1.ts, t1.f, max(DISTINCT t1.ts) OVER (), max(t1.f) OVER (PARTITION BY t1.x ORDER BY (t1.s || '07') DESC NULLS LAST) FROM gen0 AS t1
SELECT t1.id FROM gen1 AS t1 WHERE (t1.d BETWEEN 1.2300 AND 1.23)
SELECT min(DATE '2025-06-15'), sum(CAST(t1.f AS DOUBLE)), sum(CAST(greatest(t1.f, t1.f) AS DOUBLE)) FROM gen0 AS t1 WHERE (t1.ts = TIMESTAMP '1970-01-01 00:00:00')
SELECT max(t1.f), sum(abs(t1.f)) FILTER (WHERE (CAST(t1.f AS DECIMAL(4,1)) > 1.0)), avg(7) FROM gen2 AS t1 WHERE (extract(year FROM t1.ts) > 2023)
SELECT avg(CAST(t1.e AS DECIMAL(14,1))) OVER (PARTITION BY t2.d ) AS c3, lead(t2.f) OVER (PARTITION BY t1.k, t2.w ORDER BY t1.id, t2.id NULLS LAST) AS c4 FROM gen1 AS t1, gen1 AS t2 WHERE ((t2.id = t1.id) AND (TRY_CAST(t1.e AS DECIMAL(4,2)) IS NOT DISTINCT FROM NULL))
SELECT t1.n FROM gen2 AS t1 JOIN gen0 AS t2 ON (1 = 1) WHERE CASE WHEN (greatest(t1.n, t2.id) IS NOT NULL) THEN (t1.f BETWEEN 0e0 AND t1.f) ELSE (CAST(t2.k AS REAL) IN (1.25)) END ORDER BY 1 NULLS LAST
SELECT t1.d FROM gen2 AS t1 WHERE (extract(month FROM t1.ts) <= 1) ORDER BY 1 LIMIT 2
SELECT concat_ws('-', t1.s, t1.s) FROM gen0 AS t1 WHERE (nullif(t1.s, '07') ~ 'a$')
SELECT t1.id AS c2, (t1.w IN ('1')) AS c3, (t1.w LIKE 'a%c') AS c4, (4 >= t1.id) AS c5, (CAST(t1.e AS DOUBLE) > (-2e0)) AS c6, ((CAST(t1.k AS DECIMAL(10,2)) > 1.00) IS TRUE) AS c7, (concat(t1.w, 'a') IS NOT DISTINCT FROM '07') AS c8, ((TRY_CAST(t1.w AS INT) % 100) - t1.k) AS c9, greatest(t1.d, 1.234) AS c10 FROM gen1 AS t1
SELECT t1.id FROM gen1 AS t1 WHERE (CAST(t1.dt AS TIMESTAMP) IN (TIMESTAMP '1970-01-01 00:00:00', TIMESTAMP '2024-01-31 12:30:45.123', TIMESTAMP '1970-01-01 00:00:00', TIMESTAMP '1970-01-01 00:00:00'))
SELECT max(coalesce(t1.k, t1.k)) AS c2, min(t1.k) FILTER (WHERE ((t1.k + t1.k) <> 2)) AS c3 FROM gen0 AS t1 WHERE (t1.s ~ 'a|b')
SELECT min(t1.s) AS c2 FROM gen0 AS t1
SELECT t1.s, (t1.f / nullif(t1.n, 0)) AS c2, t1.f AS c3 FROM gen2 AS t1 WHERE (((t1.k + 12) IN (1, 3)) AND ((t1.k + 12) <> 1))
SELECT min(t6.ts) AS c7 FROM gen0 AS t1 LEFT JOIN (SELECT t2.k, max(t2.f) AS c3, least(t2.k, 7) AS c4 FROM gen2 AS t2 GROUP BY t2.k) AS q5 ON (1 = 0) RIGHT JOIN gen2 AS t6 ON (t1.s LIKE 'a%') ORDER BY c7 LIMIT 10
SELECT t1.d, t1.w, CAST(t2.id AS BIGINT) FROM gen1 AS t1 LEFT JOIN gen1 AS t2 ON (t1.dt = t2.dt) WHERE ((least(t2.d, (-0.5)) = 1.2300) OR (t1.s ~ '^a$')) ORDER BY t2.id, 1 DESC NULLS FIRST, 2, 3
SELECT concat(t1.s, 'b') AS c2 FROM gen1 AS t1 WHERE (t1.k = (12 + t1.id)) ORDER BY c2
SELECT (-1) AS c2, t1.x FROM gen0 AS t1 WHERE (3 > t1.k) INTERSECT SELECT t3.k, t3.id AS c4 FROM gen1 AS t3
WITH w1 AS (SELECT CAST(CAST(t2.ts AS TIMESTAMP(0)) AS TIMESTAMP) AS c4, CAST(t2.ts AS TIMESTAMP) AS c5, TRY_CAST(t2.k AS TINYINT) AS c6 FROM gen0 AS t2 CROSS JOIN gen1 AS t3 ORDER BY c4, 2, 3 DESC NULLS LAST LIMIT 3) SELECT min(q7.c6) AS c8 FROM w1 AS q7
SELECT FALSE, nullif(t1.k, 4) FROM gen2 AS t1 LEFT ANTI JOIN (SELECT t2.b, sum(abs(t2.k)) OVER (PARTITION BY (t2.d * 10.75), (extract(year FROM t2.ts) > 2023) ) AS c3 FROM gen2 AS t2 WHERE coalesce(t2.b, TRUE)) AS q4 ON ((q4.b < t1.b) OR (q4.b = t1.b)) WHERE (t1.d IS NULL)
SELECT TIMESTAMP '2024-02-29 23:59:59.999' AS c3 FROM gen2 AS t1 LEFT JOIN gen2 AS t2 USING (k) WHERE (t2.k BETWEEN 3e0 AND t1.k) ORDER BY c3 DESC LIMIT 0
SELECT min(t1.s) AS c2 FROM gen0 AS t1 WHERE (extract(year FROM t1.ts) >= 2024)
SELECT min(t1.s), max(t1.s) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.k >= 1)
SELECT count(*) FILTER (WHERE (CAST(t1.k AS DECIMAL(10,2)) <> 3.00)) OVER (PARTITION BY t1.dt ORDER BY (t1.id - t1.k) DESC) AS c2 FROM gen1 AS t1 WHERE (t1.e > (-2.0))
SELECT t1.id FROM gen1 AS t1 WHERE (greatest(t1.dt, DATE '2024-02-29') >= DATE '2024-01-31')
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.d <> 1.2300)
SELECT t1.id, (CAST(t1.d AS DOUBLE) > 2.5e0), (NOT (t1.id <= 60)), (10 IS DISTINCT FROM t1.id), (((t1.ts + (1 % 40) * INTERVAL '1 day') IS NOT NULL) AND (t1.b IN (TRUE, FALSE, TRUE, TRUE))), (t1.id < t1.d), (CAST(t1.ts AS DATE) > DATE '1970-01-01'), TRY_CAST(t1.s AS INT), (1.5e0 * t1.f) FROM gen2 AS t1
SELECT CAST((t1.ts - INTERVAL '1 year') AS TIMESTAMP(3)) AS c2 FROM gen2 AS t1 WHERE ((t1.k <> NULL) OR (t1.s LIKE '_%'))
SELECT t1.dt, t1.d FROM gen1 AS t1 WHERE (CAST(TIMESTAMP '2024-01-31 00:00:00' AS DATE) < DATE '2024-02-29') GROUP BY t1.dt, t1.d HAVING (extract(year FROM t1.dt) < 3000)
SELECT DISTINCT (DATE '2024-02-29' - DATE '2024-02-01') AS c4, t1.k, (1.23 * CAST(t1.f AS DOUBLE)) AS c5, t1.s FROM gen0 AS t1 WHERE (t1.x NOT IN (SELECT min(min(abs(t2.id))) OVER (PARTITION BY t2.k ORDER BY t2.k DESC) AS c3 FROM gen0 AS t2 GROUP BY t2.k, length(t2.s) ORDER BY c3 LIMIT 2))
SELECT DISTINCT t2.ts, t2.n FROM gen0 AS t1 JOIN gen2 AS t2 ON (t1.k = t2.n) WHERE ((CAST(t1.f AS DOUBLE) / nullif(60, 0)) > (-0.5e0))
SELECT min(t1.b) AS c2, max(t1.b) AS c3, min(floor(t1.d)) AS c4 FROM gen2 AS t1
SELECT t1.s FROM gen2 AS t1 FULL JOIN gen1 AS t2 ON ((t1.f = t2.f) AND (CAST(t2.dt AS TIMESTAMP(6)) IS DISTINCT FROM TIMESTAMP '1969-12-31 18:00:00'))
SELECT DISTINCT t1.id AS c3, t1.s, t1.k AS k FROM gen0 AS t1 WHERE (t1.s >= ANY (SELECT t2.s FROM gen0 AS t2)) ORDER BY k DESC NULLS LAST, c3, s DESC NULLS LAST LIMIT 2
SELECT t1.d, min(t1.s) AS c3 FROM gen2 AS t1 RIGHT JOIN gen1 AS t2 ON (t2.k = t1.id) GROUP BY t1.d ORDER BY c3 DESC NULLS LAST, 1 LIMIT 0
SELECT t2.x, t1.x, t2.f, t1.x FROM gen0 AS t1 RIGHT JOIN gen0 AS t2 ON (t1.id <= t2.k) WHERE ((t2.x <> 60) AND ((-1.25) >= t2.x)) ORDER BY 1, 2, 3, 4 LIMIT 3
SELECT count(t1.d), max(t1.d), count(t1.d) FROM gen2 AS t1 WHERE (CASE WHEN t1.b THEN t1.ts ELSE TIMESTAMP '2024-01-31 12:30:45.123' END >= TIMESTAMP '2024-01-31 12:30:45.123')
SELECT t1.k AS c3, min(DISTINCT t2.f) FILTER (WHERE (CAST(t2.dt AS TIMESTAMP(6)) = TIMESTAMP '1969-12-31 18:00:00')) AS c4 FROM gen1 AS t1 JOIN gen1 AS t2 ON (t1.dt = t2.dt) GROUP BY t1.k
SELECT id FROM gen2 AS t1 FULL JOIN gen0 AS t2 USING (id) ORDER BY 1 DESC NULLS LAST
SELECT t1.s, t1.k FROM gen1 AS t1 WHERE (t1.e = 2.5) ORDER BY 1 NULLS FIRST
WITH w1 AS (SELECT t2.x, nullif(t2.x, CAST(NULL AS INT)) AS c3 FROM gen0 AS t2) SELECT DISTINCT CAST(FALSE AS SMALLINT) AS c5, q4.c3, q4.c3 FROM w1 AS q4 UNION ALL SELECT (t6.k * (-1)) AS x, (t6.id % 2) AS c7, t6.id FROM gen1 AS t6 WHERE (CASE t6.s WHEN 'b' THEN t6.w ELSE t6.w END NOT IN ('abcdefghijklmn', 'ab'))
SELECT t1.id, ((ceil(t1.d) IN (1.25, 1.5e0, t1.d)) OR (ceil(t1.d) = 1.25)), (NOT (t1.d NOT BETWEEN 1.239 AND t1.d)), (t1.id > 1), (CAST(t1.d AS TINYINT) >= 1), (CAST(t1.d AS DECIMAL(10,2)) > 1.25), ((t1.k IN (2, NULL)) OR (t1.k >= 1)), (t1.f + 0.25e0), ((t1.s LIKE 'a%c') OR (extract(year FROM t1.ts) < 2024)) FROM gen2 AS t1
SELECT concat(t1.w, t1.w) AS c4, t1.f FROM gen1 AS t1 WHERE (t1.e NOT IN (SELECT coalesce(t2.d, t2.d) AS c3 FROM gen2 AS t2))
SELECT max(t1.f), max(t1.f), min(t1.f) FROM gen0 AS t1
WITH w1 AS (SELECT t2.n, bool_or((t2.ts IS DISTINCT FROM t2.ts)) AS c3, grouping(t2.n) AS c4 FROM gen2 AS t2 GROUP BY ROLLUP (t2.n) HAVING (coalesce(t2.n, 3) <= 0)) SELECT id AS c8 FROM gen0 AS t5 JOIN gen1 AS t6 USING (id) WHERE (t6.id NOT IN ((-32768), 60, (-2), id)) ORDER BY c8 NULLS LAST LIMIT 3
-- new database
CREATE TABLE gen0 (id BIGINT NOT NULL, k INT NOT NULL, d DECIMAL(10,3), e DECIMAL(7,2) NOT NULL, f DOUBLE NOT NULL, b BOOLEAN, PRIMARY KEY (k, id))
INSERT INTO gen0 (id, k, d, e, f, b) VALUES (11, 2, -0.5, 1.2, 3e0, FALSE), (12, 1, 10.75, -0.5, 0e0, FALSE), (13, 2, 10.75, 0.0, 3e0, NULL), (14, 0, 1.0, 1.5, 60e0, TRUE), (15, 2, NULL, 2.0, 1.5e0, NULL), (16, 1, 1.0, 1.0, -2e0, NULL), (17, 3, 1.0, 1.25, 60e0, NULL), (18, 4, -0.5, 1.234, 2.5e0, FALSE), (19, 1, 1.0, -0.5, -0.5e0, NULL)
INSERT INTO gen0 (id, k, d, e, f, b) VALUES (1, 4, 1.0, 10.75, 2.5e0, FALSE), (2, 0, -0.5, 1.239, -0.5e0, NULL), (3, 3, NULL, 1.239, -2e0, FALSE), (4, 2, 10.75, 2.5, 1.5e0, FALSE), (5, 2, 10.75, 0.0, 7.75e0, NULL), (6, 0, 1.0, 1.5, 2.5e0, FALSE), (7, 0, 10.75, 1.23, 0.25e0, FALSE), (8, 3, NULL, 0.0, 2.5e0, FALSE), (9, 0, -0.5, -0.5, 3e0, TRUE), (10, 0, NULL, 10.75, 1.25e0, NULL)
CREATE TABLE gen1 (id INT, k BIGINT, x INT, n INT, d DECIMAL(18,4), e DECIMAL(7,2), f DOUBLE NOT NULL, b BOOLEAN, dt DATE)
INSERT INTO gen1 (id, k, x, n, d, e, f, b, dt) VALUES (10, 1, NULL, -2147483648, 1.234, NULL, 0e0, TRUE, DATE '2023-12-31'), (11, 1, NULL, 2147483646, NULL, NULL, 0e0, FALSE, NULL)
INSERT INTO gen1 (id, k, x, n, d, e, f, b, dt) VALUES (9, 3, NULL, -2147483648, NULL, NULL, 3e0, TRUE, DATE '2024-02-01')
INSERT INTO gen1 (id, k, x, n, d, e, f, b, dt) VALUES (12, 1, 0, 1, -1.25, 10.75, 60e0, NULL, DATE '2024-02-01'), (13, 1, NULL, -2147483648, NULL, NULL, 3e0, FALSE, DATE '2024-01-01'), (14, NULL, 7, -2147483648, 1.234, 2.5, 60e0, TRUE, NULL), (15, 0, 2, 2147483647, NULL, NULL, 60e0, TRUE, DATE '2024-02-01')
INSERT INTO gen1 (id, k, x, n, d, e, f, b, dt) VALUES (1, 1, 10, -2147483648, -0.5, NULL, 3e0, FALSE, NULL), (2, 3, NULL, 2147483647, NULL, 10.75, 60e0, FALSE, NULL), (3, 4, NULL, 1, 1.2, 10.75, 60e0, TRUE, NULL), (4, 0, NULL, 2147483646, NULL, 2.5, 3e0, NULL, DATE '2024-02-01')
INSERT INTO gen1 (id, k, x, n, d, e, f, b, dt) VALUES (5, 1, 12, 2147483647, 0.004, 10.75, 60e0, TRUE, DATE '2024-01-01'), (6, 4, NULL, 2147483647, -1.25, 10.75, 60e0, FALSE, DATE '2024-01-01'), (7, NULL, 12, 2147483647, NULL, 10.75, 3e0, FALSE, NULL), (8, 1, NULL, -2147483648, 1.23, NULL, 0e0, FALSE, DATE '2024-02-01')
CREATE TABLE gen2 (id INT NOT NULL, k INT, n BIGINT, d DECIMAL(10,3) NOT NULL, f REAL, s VARCHAR, w VARCHAR NOT NULL, b BOOLEAN NOT NULL, ts TIMESTAMP(3), PRIMARY KEY (id))
INSERT INTO gen2 (id, k, n, d, f, s, w, b, ts) VALUES (4, 3, NULL, 0.0, 0e0, 'ab', '', TRUE, TIMESTAMP '1969-12-31 18:00:00'), (5, NULL, 1, 0.0, 1.5e0, 'b', 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc', TRUE, TIMESTAMP '1970-01-01 00:00:00')
INSERT INTO gen2 (id, k, n, d, f, s, w, b, ts) VALUES (7, 3, 7, 0.004, 60e0, 'ab', 'é', TRUE, TIMESTAMP '2024-02-29 23:59:59.999'), (8, 3, NULL, 1.25, 2.5e0, 'a b', 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc', FALSE, TIMESTAMP '2024-01-01 00:00:00'), (9, 4, NULL, -1.999, 1.25e0, 'abcdefghijklmz', 'abcdefghijklmz', TRUE, TIMESTAMP '1970-01-01 00:00:00')
INSERT INTO gen2 (id, k, n, d, f, s, w, b, ts) VALUES (6, NULL, NULL, -1.999, NULL, NULL, 'é', FALSE, NULL)
INSERT INTO gen2 (id, k, n, d, f, s, w, b, ts) VALUES (1, NULL, NULL, 1.2, NULL, NULL, '07', FALSE, NULL), (2, NULL, NULL, 1.23, NULL, NULL, 'b', TRUE, NULL), (3, NULL, NULL, 1.0, NULL, NULL, 'a_c', TRUE, NULL)
CREATE TABLE gen3 (id INT, k BIGINT, n BIGINT, w VARCHAR, b BOOLEAN)
INSERT INTO gen3 (id, k, n, w, b) VALUES (1, 2, 4, NULL, NULL)
SELECT max(DISTINCT CASE WHEN (CAST(t1.f AS DECIMAL(10,3)) > 60.000) THEN t1.dt ELSE t1.dt END), max(DISTINCT t1.f) FROM gen1 AS t1 ORDER BY 1 NULLS LAST, 2
SELECT count(t1.w) AS c2, count(t1.k) AS c3, min(t1.k) AS c4, min(t1.w) AS c5 FROM gen3 AS t1
SELECT t1.k, sum((t1.f + 0e0)), t1.k FROM gen1 AS t1 GROUP BY t1.k HAVING (sum((t1.f + 0e0)) = sum((t1.f + 0e0)))
SELECT min(t1.d) FILTER (WHERE (substr('-2', 2) < '')), max(t1.d), min(t1.d), max(coalesce(t1.d, 1.239)) FROM gen0 AS t1
SELECT max(t1.ts) AS c2 FROM gen2 AS t1 WHERE nullif((t1.b <= TRUE), t1.b) ORDER BY c2 DESC LIMIT 2
SELECT max(t1.d) FILTER (WHERE (CAST(t1.d AS TINYINT) > 0)) AS c2, min(t1.k) FILTER (WHERE (CAST(t1.d AS BIGINT) = 10)) AS c3 FROM gen0 AS t1
SELECT t1.dt FROM gen1 AS t1 WHERE (t1.e BETWEEN 2.50 AND 0.004)
SELECT max(t1.d), count((t1.d + t1.d)) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.e > t1.e)
SELECT sum((t1.n % 100)), count(t1.id) FROM gen1 AS t1
SELECT min(t1.f) FILTER (WHERE (t1.f > 1e0)) AS c2, min(t1.k) AS c3, max(t1.f) AS c4 FROM gen0 AS t1
SELECT ceil(t1.f) AS c2, (t1.b NOT BETWEEN FALSE AND FALSE) AS c3, 1.25 AS c4 FROM gen0 AS t1 UNION ALL SELECT 1.25e0 AS c6, t5.b, 1.25 AS c7 FROM gen3 AS t5
SELECT max(q9.c8) AS c10 FROM (SELECT rtrim(q7.w, 'a') AS c8 FROM (SELECT CASE WHEN (t1.d < 4) THEN t1.id END AS c2, t1.w, sum(DISTINCT t1.k) AS c3, max(t1.ts) AS c4, min(t1.k) AS c5, CAST(max(t1.ts) AS TIMESTAMP) AS c6 FROM gen2 AS t1 GROUP BY CASE WHEN (t1.d < 4) THEN t1.id END, t1.w HAVING (NOT FALSE)) AS q7) AS q9
SELECT t1.id AS c2, least(t1.b, FALSE) AS c3, (t1.id < (-7)) AS c4, (t1.id > (-1)) AS c5, ((t1.id >= 0.25e0) AND (t1.id IN (12, 5, t1.k))) AS c6, (t1.d IN (1.23, 2.0)) AS c7, (greatest(t1.d, 0.0) IS NOT DISTINCT FROM 10.750) AS c8, nullif(t1.id, 60) AS c9, CASE t1.b WHEN FALSE THEN t1.id ELSE 60 END AS c10 FROM gen0 AS t1
SELECT max(t1.w) FILTER (WHERE starts_with(t1.w, 'ba')) FROM gen3 AS t1
SELECT t1.id, (t1.k IS NOT DISTINCT FROM 1), ((nullif(t1.f, 1.5e0) IN (1.25e0)) OR (nullif(t1.f, 1.5e0) IN (2.5e0, 60e0))), (4 >= t1.k), (t1.f NOT IN ((-2e0), 2e0)), (CAST(t1.f AS INT) > 1), (t1.f >= 1.5e0), (CAST(t1.e AS DOUBLE) * 1e0), (32767 < t1.id) FROM gen0 AS t1
SELECT least(t1.w, 'abcdefghijklmz', 'abc'), 1 FROM gen3 AS t1 WHERE CAST(NULL AS BOOLEAN)
SELECT t1.id AS c2 FROM gen3 AS t1 WHERE (t1.w <= t1.w)
SELECT t1.d, t1.n FROM gen2 AS t1 GROUP BY t1.d, t1.n HAVING (CASE WHEN coalesce(FALSE, FALSE) THEN t1.d WHEN nullif(CAST(NULL AS BOOLEAN), FALSE) THEN 1.995 END IN (1.234, 1.500, 1.000, 1.239, 1.500, 1.234, NULL))
SELECT min(t1.d) AS c2 FROM gen0 AS t1
SELECT t1.id, (t1.n <> CAST(NULL AS INT)), (0e0 <= CAST(t1.id AS DOUBLE)), (CAST(t1.f AS DECIMAL(10,2)) > NULL), (3 > CAST(t1.k AS SMALLINT)), ((t1.w LIKE '_%') <> TRUE), (CAST(t1.ts AS TIMESTAMP(0)) = TIMESTAMP '2024-01-31 12:30:45.123'), lower((t1.w || 'a_c')), concat_ws('-', t1.w, 'abc') FROM gen2 AS t1
SELECT t1.id FROM gen1 AS t1 WHERE ((t1.f + t1.f) = 60e0)
WITH w1 AS (SELECT abs(t2.k) AS c3, t2.e FROM gen1 AS t2 ORDER BY c3, 2 OFFSET 2) SELECT (-0.5e0) AS c4, (TIMESTAMP '2025-06-15 06:00:00' - INTERVAL '1 month') AS c5, DATE '1970-01-01' AS c6 ORDER BY c6, c5, 1 LIMIT 0
SELECT t1.k, count(*), min(DISTINCT t1.d) FROM gen1 AS t1 GROUP BY t1.k
SELECT coalesce(sum(t1.d), sum(t1.d)) AS c3 FROM gen0 AS t1 LEFT JOIN gen1 AS t2 ON (t2.id IS NOT DISTINCT FROM t1.id) WHERE (NOT (CAST(t2.f AS DECIMAL(10,2)) >= 60.00)) HAVING ((-0.500) > sum(t1.d)) ORDER BY c3 DESC
SELECT 1.5e0, extract(year FROM t5.dt), t5.d FROM (SELECT max(t1.k) AS c2 FROM gen0 AS t1) AS q3 RIGHT JOIN gen1 AS t4 ON (t4.id <= q3.c2) JOIN gen1 AS t5 ON ((t5.b = t4.b) AND (CAST(t5.e AS DECIMAL(4,1)) >= 2.0)) WHERE (t5.k IS DISTINCT FROM 0) ORDER BY t5.dt DESC, 2, 1, 3 LIMIT 3
SELECT t1.e, t2.id, t2.e AS c3, t1.k AS c4 FROM gen0 AS t1 JOIN gen0 AS t2 ON (t2.d > t1.e) WHERE ((CAST(t2.d AS DECIMAL(14,3)) / nullif(t2.id, 0)) = 10.7500)
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (t1.b IS NULL)
SELECT (t1.b > TRUE), (t1.id % 3), t1.d, t2.e FROM gen0 AS t1 JOIN gen0 AS t2 ON ((t1.b = t2.b) OR (t1.id IS NOT DISTINCT FROM t2.id))
SELECT t1.id AS c2, (t1.f > t1.f) AS c3, ((t1.k <> 10) IS NOT TRUE) AS c4, (t1.id IS NOT NULL) AS c5, ((t1.f - (-2e0)) >= t1.f) AS c6, (t1.b < t1.b) AS c7, (1 = 1) AS c8, (1.25 + t1.e) AS c9, CAST(CAST(t1.f AS DECIMAL(10,0)) AS DECIMAL(20,1)) AS c10 FROM gen0 AS t1
SELECT id AS c4 FROM gen2 AS t1 LEFT JOIN gen2 AS t2 USING (id) WHERE contains(t2.s, 'é') UNION SELECT t5.n FROM gen1 AS t5 ORDER BY c4 LIMIT 1
WITH w1 AS (SELECT t3.k, t2.b, (t2.d <= 1.2390) AS c4 FROM gen1 AS t2 LEFT JOIN gen0 AS t3 ON ((t2.id + 60) < t3.id) ORDER BY k NULLS FIRST, c4, 2 LIMIT 5) SELECT q5.k, max(q5.b) AS c6 FROM w1 AS q5 GROUP BY q5.k HAVING (CAST(q5.k AS DOUBLE) NOT IN (CAST(NULL AS DOUBLE)))
SELECT t1.id AS c2 FROM gen3 AS t1 WHERE (t1.k <= 1)
SELECT count(t1.dt), min(t1.dt), max(t1.dt), max(t1.dt) FROM gen1 AS t1 WHERE ((CAST(t1.e AS DOUBLE) > 1.5e0) IS FALSE)
SELECT t1.id FROM gen2 AS t1 WHERE ((-2e0) <= CAST(t1.f AS DOUBLE))
SELECT t1.id AS c2, (t1.dt IS DISTINCT FROM t1.dt) AS c3, ((t1.id / nullif(7, 0)) BETWEEN 7 AND t1.k) AS c4, (t1.id = 1) AS c5, ((t1.b <= FALSE) AND (t1.k IS NOT NULL)) AS c6, (coalesce(t1.b, t1.b) AND (t1.f <= t1.f)) AS c7, (CAST(t1.n AS VARCHAR) <> '12') AS c8, round(t1.f) AS c9, TRY_CAST('é' AS INT) AS c10 FROM gen1 AS t1
SELECT t2.e, t2.dt, t2.dt, t1.b FROM gen2 AS t1 JOIN gen1 AS t2 ON (1 = 1) WHERE (CASE WHEN (NOT EXISTS (SELECT * FROM gen0 AS t3 WHERE ((t2.n = t3.id) AND (t1.n = t3.k)))) THEN t1.d ELSE 2.0 END IS DISTINCT FROM t2.e) ORDER BY 4 DESC NULLS FIRST, 2 DESC, 1 NULLS LAST, 3 LIMIT 0
SELECT count(t1.e), min(t1.e), max(t1.e) FILTER (WHERE ((t1.e <> 10.75) OR (t1.e IN (10.75, 2.5, (-1.999), 2.50, 10.75, 10.75, t1.e)))), max(t1.e) FROM gen1 AS t1
SELECT (TIMESTAMP '2024-01-31 12:30:45.123' - INTERVAL '30 days') AS c4, q3.c2 AS c5 FROM (SELECT (min(t1.s) || 'a%') AS c2 FROM gen2 AS t1) AS q3 WHERE (ltrim(q3.c2) > 'A')
SELECT min((t1.k - 10)) AS c2 FROM gen0 AS t1 WHERE nullif(t1.b, FALSE)
SELECT t2.n AS c3 FROM gen3 AS t1 LEFT JOIN gen2 AS t2 ON (t2.k = (t1.k + 2)) WHERE (CAST(t1.n AS VARCHAR) !~* 'a$') ORDER BY 1 DESC NULLS FIRST LIMIT 3
SELECT t1.id FROM gen3 AS t1 WHERE (t1.w IS NOT DISTINCT FROM 'a%') ORDER BY 1 DESC NULLS FIRST
SELECT count((t1.dt + INTERVAL '1 year')) FILTER (WHERE (NOT nullif(t1.b, TRUE))) AS c2 FROM gen1 AS t1 ORDER BY c2 DESC
SELECT (t1.id - 2) AS c3, t1.d FROM gen0 AS t1 LEFT JOIN gen0 AS t2 ON ((t2.d = t1.d) AND ((t1.f NOT IN (2.5e0, 2.5e0, 2.5e0, (-2e0))) AND (t1.f NOT IN (1e0, 1.0, 1.25e0, 1e0, 2e0, (-2e0), NULL)))) GROUP BY ROLLUP ((t1.id - 2), t2.id, t1.d)
SELECT count(t1.x) AS c2, max(CASE WHEN CASE WHEN (t1.n = (-2147483648)) THEN TRUE ELSE CAST(NULL AS BOOLEAN) END THEN t1.n ELSE 0 END) FILTER (WHERE (t1.n IN (1))) AS c3 FROM gen1 AS t1
SELECT sum(t1.d) OVER (), (t1.d * (sum(t1.d) OVER () % 100)) FROM gen2 AS t1 WHERE (t1.id NOT IN (SELECT sum(((12 * t2.id) % 100)) OVER (PARTITION BY t2.w ORDER BY t2.n DESC) AS c3 FROM gen3 AS t2))
SELECT coalesce(q4.d, 1.25), CASE concat(q4.w, '-2') WHEN 'a_c' THEN (q4.c3 - q4.d) END FROM (SELECT t1.d AS c3, t1.d, t1.w FROM gen2 AS t1 WHERE (NOT EXISTS (SELECT (4 + (t2.n % 100)) AS k FROM gen1 AS t2 WHERE (t2.id = t1.n)))) AS q4 WHERE (TRUE = (q4.w = 'b'))
SELECT t1.k FROM gen2 AS t1 FULL JOIN gen0 AS t2 ON (t2.id >= t1.id) WHERE (nullif(t1.id, t1.id) <= t1.n) ORDER BY k NULLS LAST LIMIT 100
SELECT q4.c3, q4.c2, min((q4.c3 % 2)) FILTER (WHERE (extract(year FROM q4.c2) IN (1970, 2025))) AS c5, grouping(q4.c3) AS c6, q4.c3 AS c7 FROM (SELECT TRUE AS c1, CAST(DATE '2024-01-31' AS TIMESTAMP(3)) AS c2, (1 - 3) AS c3) AS q4 GROUP BY GROUPING SETS ((q4.c3, q4.c2), (q4.c2), ()) HAVING nullif(TRUE, FALSE)
SELECT min(t1.d) FROM gen1 AS t1
SELECT max(t1.k) AS c2, max(t1.k) AS c3 FROM gen0 AS t1
SELECT t1.id, (((t1.n % 100) - t1.x) > 2147483646), ((CAST(t1.e AS DECIMAL(14,2)) / nullif(7, 0)) = t1.d), (abs(t1.id) <> 3), (t1.f > 3e0), ((t1.n = t1.n) IS FALSE), (((t1.d % 5) IN (1.23, 1.2000)) AND ((t1.d % 5) IS NOT DISTINCT FROM 60e0)), strpos('ba', 'b'), length('a') FROM gen1 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.x = 2)
SELECT max(t1.ts) FROM gen2 AS t1
SELECT (CAST(t1.ts AS DATE) + INTERVAL '1 year') AS c3, t1.d AS c4, t2.e FROM gen2 AS t1 FULL JOIN gen1 AS t2 ON ((t2.n <> t1.n) AND (t2.k = t1.k)) WHERE (t2.x IS NULL)
SELECT t1.id, nullif((abs(CAST(t1.f AS DOUBLE)) >= 2.5e0), TRUE), (t1.d IS NOT NULL), (t1.d > 2.500), (t1.id > t1.n), ((t1.n / nullif(t1.id, 0)) IS NOT NULL), (1 = 1), substr(t1.s, 2), nullif(t1.d, t1.d) FROM gen2 AS t1
SELECT sum(t1.f) AS c6 FROM gen0 AS t1 LEFT SEMI JOIN (SELECT CASE WHEN starts_with(t2.s, 'abc') THEN t2.ts ELSE TIMESTAMP '1970-01-01 00:00:00' END AS c3, greatest(t2.ts, t2.ts) AS c4 FROM gen2 AS t2) AS q5 ON FALSE WHERE ((-128) > t1.k) ORDER BY c6 NULLS FIRST
SELECT t1.id FROM gen1 AS t1 WHERE (CAST(t1.d AS DECIMAL(10,2)) > (-1.25))
SELECT t1.id, (60e0 < t1.f), (2.50 <> t1.e), ((t1.b IN (FALSE, TRUE)) OR (t1.b IN (FALSE, NULL))), (t1.x IS NOT NULL), (TRUE >= t1.b), (CAST(t1.e AS DECIMAL(20,2)) NOT IN (10.75, 10.75, t1.d)), TRY_CAST(t1.f AS DECIMAL(4,2)), (t1.f - (-0.5e0)) FROM gen1 AS t1
SELECT sum(DISTINCT t3.x), sum(t3.id) FROM gen0 AS t1 CROSS JOIN gen2 AS t2 LEFT JOIN gen1 AS t3 ON (1 = 1) WHERE (CAST(t3.k AS REAL) = 2e0) ORDER BY 2 NULLS LAST, 1 DESC NULLS FIRST
SELECT min(t1.b) AS c2, max(t1.b) AS c3 FROM gen0 AS t1
SELECT t2.s, t2.n, t2.f, bool_and((t1.w NOT IN ('-2', 'A'))), sum(least(t1.d, t2.d, t1.d)) FROM gen2 AS t1 JOIN gen2 AS t2 ON ((t2.s = t1.w) AND (date_trunc('week', t2.ts) < TIMESTAMP '2024-01-31 12:30:45.123')) GROUP BY t2.s, t2.n, t2.f
SELECT max(DISTINCT CASE WHEN ((t1.f = 3e0) AND (t1.f < 60e0)) THEN t1.x END) AS id, sum(t1.f) AS s FROM gen1 AS t1 WHERE (t1.id <> ANY (SELECT CASE t3.w WHEN '12' THEN t3.n END AS c4 FROM gen3 AS t2 RIGHT JOIN gen3 AS t3 ON (t3.k = t2.k) ORDER BY c4 DESC LIMIT 100 OFFSET 2)) ORDER BY 1 NULLS FIRST, 2 LIMIT 2
SELECT count(*), count(CAST(2.0 AS INT)), (count(CAST(2.0 AS INT)) + count(CAST(2.0 AS INT))) FROM gen3 AS t1 WHERE coalesce((CASE WHEN CASE WHEN (t1.w IS NOT DISTINCT FROM 'ab') THEN t1.b END THEN t1.n ELSE (-1) END <= 1), FALSE) ORDER BY 3 NULLS FIRST, 2 NULLS LAST
SELECT coalesce(max(t1.id), (-7), max(t1.id)) AS s FROM gen0 AS t1 UNION ALL (SELECT DISTINCT t2.id AS c3 FROM gen0 AS t2 WHERE ((t2.k % 2) <> 10) ORDER BY c3 DESC NULLS LAST LIMIT 5) ORDER BY s LIMIT 3
SELECT t1.id AS c2, (t1.id < 2.5e0) AS c3, (t1.f NOT IN (3e0, t1.f)) AS c4, (extract(year FROM t1.dt) = 2024) AS c5, (CAST(t1.d AS DECIMAL(4,0)) IN (0.0, 2.0)) AS c6, (t1.d IS NOT NULL) AS c7, (DATE '2024-01-01' < t1.dt) AS c8, (t1.id | CAST(NULL AS INT)) AS c9, (t1.f + t1.f) AS c10 FROM gen1 AS t1
SELECT max(t2.b) FILTER (WHERE (CAST(t2.d AS DOUBLE) IN (0e0, (-0.5e0), 7.75e0, 3e0))), min(t2.s) FROM gen0 AS t1, gen2 AS t2 WHERE ((t2.b = t1.b) AND (t1.f IS DISTINCT FROM CAST(t1.f AS DOUBLE))) ORDER BY 1, 2 DESC LIMIT 2
SELECT DISTINCT t1.s AS c3, t1.k, min(t2.x) AS c4, coalesce(min(t2.x), 12) AS c5 FROM gen2 AS t1, gen1 AS t2 WHERE (t2.n = t1.n) GROUP BY t1.s, t1.k
SELECT t1.id FROM gen1 AS t1 WHERE (t1.e >= 2.50)
SELECT t2.e FROM gen1 AS t1 RIGHT JOIN gen1 AS t2 ON ((t1.x = t2.x) AND (t2.x < 3)) WHERE (EXISTS (SELECT * FROM gen2 AS t3))
SELECT q4.c3, greatest(q4.c3, q4.c3) AS c5, DATE '2024-02-01' AS c6 FROM (SELECT min(CAST(TIMESTAMP '2024-01-01 00:00:00.5' AS DATE)) AS c3 FROM (SELECT max(DISTINCT coalesce(t1.dt, DATE '2024-01-31')) AS id FROM gen1 AS t1 WHERE (t1.b >= TRUE)) AS q2) AS q4 GROUP BY q4.c3, greatest(q4.c3, q4.c3) ORDER BY c5 NULLS LAST
SELECT t1.id FROM gen2 AS t1 WHERE (NOT (t1.d < 2.500))
SELECT t1.id, (t1.k <> t1.k), CAST(NULL AS BOOLEAN), (CAST(t1.d AS DOUBLE) = 1.5e0), (t1.s !~ '^a.c'), (t1.n IN (7, (-1), CAST(NULL AS INT), 4, (-2), 1)), CASE WHEN (CAST(t1.f AS TINYINT) IS DISTINCT FROM 0) THEN t1.b WHEN (t1.d = t1.d) THEN t1.b ELSE FALSE END, date_trunc('day', t1.ts), (7 + t1.id) FROM gen2 AS t1
SELECT min(t2.n) AS c3 FROM gen2 AS t1 JOIN gen1 AS t2 ON (t1.id > t2.id) ORDER BY c3 NULLS FIRST LIMIT 3
SELECT t1.id, (((t1.e >= CAST(NULL AS DECIMAL(10,3))) IS NOT FALSE) OR (CAST(t1.f AS BIGINT) = 5)), ((1.0 * t1.f) < t1.d), ((t1.b <= FALSE) AND (t1.b IN (NULL, TRUE, t1.b))), (CAST(t1.e AS DECIMAL(4,1)) >= 1.2), (NOT (t1.b >= FALSE)), (t1.b >= FALSE), (t1.id * t1.k), (t1.d % 5) FROM gen0 AS t1
WITH w1 AS (SELECT CASE WHEN 5 <> 0 THEN t3.k / 5 END AS c4, (t3.k BETWEEN 0 AND 3) AS c5 FROM gen0 AS t2 RIGHT JOIN gen0 AS t3 ON (t3.id = t2.id)) SELECT 4 AS c7, (q6.c4 <= q6.c4) AS c8 FROM w1 AS q6
SELECT DATE '2024-02-01' FROM gen0 AS t1
WITH w1 AS (SELECT count(t2.id) AS c4, sum(DISTINCT t3.e) AS c5 FROM gen1 AS t2, gen0 AS t3 WHERE (t3.id = t2.id)) SELECT (CAST(t6.f AS DOUBLE) + CAST(t6.f AS DOUBLE)), CAST(t6.d AS DOUBLE) FROM gen2 AS t6 WHERE ((t6.w || '1') IN ('a')) ORDER BY 2 NULLS LAST
SELECT t1.b, coalesce(t2.w, t2.s) AS c3, max(t2.s) AS c4, sum(t1.e) AS c5, grouping(t1.b) AS c6, 1.995 AS c7 FROM gen1 AS t1 JOIN gen2 AS t2 ON ((t2.d IS NOT DISTINCT FROM t1.d) OR (t1.x >= t2.id)) WHERE (t1.id <= 2) GROUP BY ROLLUP (t1.b, coalesce(t2.w, t2.s), t2.id)
SELECT max(t1.dt), max(t1.dt) FROM gen1 AS t1
SELECT sum(t1.e) OVER (ORDER BY t1.f NULLS LAST RANGE BETWEEN 1 PRECEDING AND 1 PRECEDING), count(*) OVER (PARTITION BY t1.f ORDER BY t1.b) FROM gen1 AS t1 LEFT JOIN gen0 AS t2 ON (t1.k = t2.k) FULL JOIN gen0 AS t3 ON (t3.k = t1.id)
SELECT max(q4.c2) FROM (SELECT last_value(t1.b ORDER BY t1.b DESC) AS c2, min(CAST(1.2 AS SMALLINT)) AS c3 FROM gen3 AS t1) AS q4
SELECT t1.n, 4 AS s, (- CAST(t1.f AS DOUBLE)) AS c3, substring(t1.w FROM 2 FOR 2) AS c4 FROM gen2 AS t1 FULL JOIN (VALUES ((-1), TRUE), (2, FALSE), (2, FALSE), (1, FALSE)) AS q2(k, v) ON (t1.id = q2.k) WHERE ((t1.n NOT IN ((-7), 2, 2, 2.5e0, NULL)) OR (t1.n > 4))
SELECT min(t1.f), max(t1.f), max(t1.f) FILTER (WHERE (CAST(t1.f AS INT) <> 0)), max(t1.f) FROM gen1 AS t1
SELECT t1.id, t1.b, sum(t1.d) FILTER (WHERE (t1.id IS NOT DISTINCT FROM (-1))), min(t1.id), avg(CAST((t1.d + 1.995) AS DECIMAL(14,3))) FILTER (WHERE (t1.d > 0.0)) FROM gen0 AS t1 GROUP BY t1.id, t1.b HAVING (t1.b BETWEEN TRUE AND t1.b)
SELECT (CASE t1.k WHEN 2 THEN t1.e END <= 1.00) FROM gen0 AS t1 WHERE (CASE t1.e WHEN (-1.999) THEN t1.e ELSE 10 END IS NOT NULL)
SELECT CAST(t2.k AS DECIMAL(10,0)), min(t2.dt), min(t2.dt) FROM gen0 AS t1 LEFT JOIN gen1 AS t2 ON (t2.b = t1.b) GROUP BY CAST(t2.k AS DECIMAL(10,0)) ORDER BY 3 NULLS FIRST, 1 DESC NULLS LAST, 2 NULLS FIRST
SELECT count(*) FILTER (WHERE (t1.n IS DISTINCT FROM 0.25e0)) AS c2, bit_xor((t1.n % 100)) AS c3 FROM gen3 AS t1 ORDER BY 2 NULLS LAST, 1 LIMIT 3
SELECT 0, (t1.id % nullif(abs(t1.id), 0)), greatest(t1.s, t1.w, t1.s), t1.b FROM gen2 AS t1 WHERE ((t1.ts > TIMESTAMP '1969-12-31 18:00:00') OR (t1.w >= 'a%') OR t1.b) ORDER BY 3 DESC NULLS LAST, 1, 2, 4 LIMIT 1
SELECT t1.s, min(concat_ws('-', t1.s, t1.s)) OVER (ORDER BY extract(quarter FROM t1.ts)) AS c2 FROM gen2 AS t1
WITH w1 AS (SELECT DISTINCT t2.w FROM gen2 AS t2) SELECT first_value(t3.b ORDER BY t3.f, t3.b) AS c4, (max(t3.d) % 3) AS c5 FROM gen2 AS t3 WHERE ('a b' = left(t3.s, -1))
SELECT t1.id, t1.k, (t1.id * t1.k) AS c2, t1.id AS c3 FROM gen0 AS t1 WHERE (CAST(t1.f AS TINYINT) = (-2)) UNION ALL SELECT greatest(t4.id, 5) AS c5, (- t4.id) AS c6, 60 AS id, t4.k AS c7 FROM gen0 AS t4 ORDER BY 1, 2, 3, 4 LIMIT 10 OFFSET 1
SELECT bool_or((t1.b = FALSE)) AS c2 FROM gen0 AS t1 WHERE (t1.f IS NOT NULL)
SELECT t1.id FROM gen0 AS t1 WHERE (t1.b IS DISTINCT FROM FALSE)
SELECT t1.k, avg(t1.f) AS c2, count(t1.id) AS x, count(t1.id) AS c3 FROM gen1 AS t1 GROUP BY t1.k INTERSECT SELECT t4.id, t4.f, t4.id, (t4.k ^ (-1)) AS c5 FROM gen0 AS t4
SELECT t1.f, t1.id FROM gen2 AS t1 WHERE t1.b GROUP BY ROLLUP (t1.f, t1.id) ORDER BY f
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (CAST(t1.f AS REAL) > 1.5e0)
SELECT q6.c4, q6.c3 FROM (VALUES (2, TIMESTAMP '2024-01-31 12:30:45.123')) AS q1(k, v) CROSS JOIN (SELECT sum(CAST(CAST(2 AS REAL) AS DOUBLE)) AS c3, max(t2.f) AS c4, max(t2.f) AS c5 FROM gen1 AS t2) AS q6 WHERE coalesce((q1.v <= TIMESTAMP '2024-01-31 00:00:00'), (q6.c4 IS NOT NULL), TRUE) ORDER BY q1.v DESC, 2, 1 NULLS LAST
SELECT k AS c4 FROM gen1 AS t1 FULL JOIN gen2 AS t2 USING (k) ORDER BY 1 DESC
SELECT t1.id, t1.dt, CASE WHEN t1.k <> 0 THEN (t1.k ^ t1.k) / t1.k END, t1.d FROM gen1 AS t1 WHERE (NOT ((t1.b IS NOT DISTINCT FROM FALSE) OR (t1.b IN (FALSE, FALSE, NULL))))
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE TRUE
SELECT sum(t1.id) AS c2, max(t1.b) AS c3 FROM gen1 AS t1
SELECT min((t1.k - t1.k)) FILTER (WHERE (t1.f >= 2e0)), max((t1.f - t1.f)) FROM gen0 AS t1
SELECT min(((-0.5e0) * t1.f)) FILTER (WHERE ((t1.id = NULL) IS TRUE)) AS c2, sum(DISTINCT t1.d) AS k FROM gen0 AS t1 WHERE (t1.k IS NULL) HAVING coalesce(TRUE, TRUE)
SELECT min((q8.c7 % 2)) FROM (SELECT q4.c3 AS c5, q4.c3 AS c6, (-1.25) AS c7 FROM (SELECT (2.5 * t1.d) AS c2, 2 AS c3 FROM gen0 AS t1 WHERE (CASE t1.k WHEN 60 THEN t1.e ELSE t1.d END < 4.000)) AS q4) AS q8
SELECT ((t1.w <> 'a%') OR (t1.w NOT IN ('a', 'a'))) AS c3 FROM gen3 AS t1, gen0 AS t2 WHERE ((t1.id = t2.k) AND ((abs(t2.k) <= 4) IS NOT FALSE))
SELECT t1.k, max(DISTINCT t1.b) AS c2 FROM gen0 AS t1 GROUP BY t1.k ORDER BY k, 2 NULLS FIRST LIMIT 5
SELECT DISTINCT t1.d, t1.b, TRY_CAST('' AS INT) FROM gen0 AS t1 WHERE (CAST(t1.d AS TINYINT) IS NOT DISTINCT FROM (-2147483648))
SELECT left(CASE WHEN least(t1.b, t1.b, t1.b) THEN t2.w ELSE 'a%' END, 1) AS c3 FROM gen1 AS t1 JOIN gen3 AS t2 ON ((t1.k <= t2.id) AND (t2.b IS NOT NULL)) WHERE (t2.w NOT ILIKE '_%') ORDER BY 1 NULLS FIRST LIMIT 100 OFFSET 5
SELECT t1.d, t1.s FROM gen2 AS t1
SELECT t1.d FROM gen2 AS t1 WHERE (t1.f IS NOT NULL) GROUP BY t1.d ORDER BY 1 DESC LIMIT 0 OFFSET 5
WITH RECURSIVE w1 AS (SELECT t2.id AS id, t2.k AS k, 1 AS n FROM gen1 AS t2 WHERE (NOT (t2.k <= 1)) UNION ALL SELECT t3.id, t3.k, w1.n + 1 FROM w1 JOIN gen1 AS t3 ON t3.id = w1.k WHERE w1.n < 4) SELECT q4.n, q4.id AS c5, sum(q4.id) AS c6, count(*) AS c7 FROM w1 AS q4 GROUP BY q4.n, q4.id
SELECT min(t2.s) OVER (PARTITION BY t2.d ) FROM gen1 AS t1 FULL JOIN gen2 AS t2 ON (t1.d <> t2.d) WHERE (t1.n IS NOT NULL) ORDER BY 1 NULLS FIRST LIMIT 2
SELECT count(*) FILTER (WHERE (length(t1.w) > t1.k)), count(t1.w) FROM gen2 AS t1 WHERE ((t1.id + 5) IN (SELECT max(DISTINCT t2.k) AS id FROM gen0 AS t2 WHERE ((t2.k = t1.k) AND (t2.id = t1.id))))
SELECT min(coalesce(t1.f, 1.23, t1.f)) AS c2, min((0.0 * CAST(t1.f AS DOUBLE))) AS c3 FROM gen2 AS t1
SELECT t1.id FROM gen2 AS t1 WHERE (t1.b IS NOT NULL)
SELECT min(CASE WHEN (2.5e0 <= CAST(t1.f AS DOUBLE)) THEN t1.f WHEN ((t1.f > 7.75e0) AND (t1.f IN (1.5e0, 0e0, NULL))) THEN NULL ELSE 0.25e0 END) FILTER (WHERE (t1.f < 1.5e0)), min(t1.f) FROM gen0 AS t1
SELECT id AS c5, t2.dt AS c6 FROM gen0 AS t1 JOIN gen1 AS t2 USING (id) WHERE (t2.f > 3e0) ORDER BY t2.f DESC NULLS FIRST, c5 DESC, c6 DESC NULLS LAST LIMIT 1
SELECT DISTINCT t2.ts FROM gen3 AS t1 FULL JOIN gen2 AS t2 ON (t2.k = t1.k) WHERE (t1.b IS DISTINCT FROM TRUE) ORDER BY ts NULLS FIRST LIMIT 1
SELECT CASE t1.n WHEN 5 THEN t1.b END, t1.w, sum((-1.999)), count(*), sum(t1.k), grouping(t1.w) FROM gen3 AS t1 WHERE (1 >= strpos(t1.w, 'b')) GROUP BY ROLLUP (CASE t1.n WHEN 5 THEN t1.b END, t1.w)
WITH w1 AS (SELECT max(DISTINCT t2.e) AS c3, avg(DISTINCT CAST(t2.e AS DECIMAL(14,2))) AS c4 FROM gen0 AS t2) SELECT min(q5.c3) AS c6, min(q5.c3) FILTER (WHERE (0.00 = q5.c3)) AS c7 FROM w1 AS q5 ORDER BY c6 NULLS LAST, c7 NULLS LAST
SELECT q6.c2, (q6.c5 + (-0.5)), count(DISTINCT q6.c4) FILTER (WHERE (q6.c5 IS DISTINCT FROM 2.50)) FROM (SELECT t1.id AS c2, (t1.x % nullif(t1.id, 0)) AS c3, least(t1.n, 3, t1.x) AS c4, round(t1.e, 1) AS c5 FROM gen1 AS t1 ORDER BY c2 DESC, 3 NULLS FIRST, 2, 4 LIMIT 3) AS q6 GROUP BY q6.c2, (q6.c5 + (-0.5))
SELECT t1.id FROM gen1 AS t1 WHERE (t1.d NOT IN (1.9950, 1.0000, 1.2300, 1.5, (-1.25), 10.7500))
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE ((t1.x IS DISTINCT FROM (-1)) OR (t1.x NOT IN (1, 1, 2, 1)))
SELECT t1.id FROM gen0 AS t1 WHERE (t1.k IN (1, 5))
-- new database
CREATE TABLE gen0 (id INT NOT NULL, k BIGINT, n TINYINT, d DECIMAL(10,3), s VARCHAR, b BOOLEAN)
INSERT INTO gen0 (id, k, n, d, s, b) VALUES (1, NULL, NULL, 1.25, 'abc', FALSE), (2, 3, 2, 1.25, NULL, FALSE), (3, 1, 10, 1.25, NULL, FALSE), (4, 0, NULL, 1.25, '', NULL), (5, 3, 10, 1.25, '-2', FALSE), (6, 1, 2, 1.25, 'abcdefghijklmz', FALSE), (7, 3, 10, 1.25, '1', FALSE), (8, 3, 2, 1.25, 'abcdefghijklmz', NULL), (9, 4, NULL, NULL, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', NULL), (10, 1, NULL, -1.999, 'a b', FALSE)
CREATE TABLE gen1 (id INT, k INT, x INT, n INT NOT NULL, d DECIMAL(30,3), f DOUBLE, s VARCHAR, b BOOLEAN, ts TIMESTAMP)
INSERT INTO gen1 (id, k, x, n, d, f, s, b, ts) VALUES (4, 0, -1, 5, -1.25, 1.5e0, 'abcdefghijklmz', TRUE, TIMESTAMP '2024-02-29 23:59:59.999'), (5, 1, -2, 1, -1.25, 3e0, 'a_c', FALSE, TIMESTAMP '2023-12-31 23:59:59')
INSERT INTO gen1 (id, k, x, n, d, f, s, b, ts) VALUES (1, NULL, NULL, 5, NULL, NULL, NULL, NULL, NULL), (2, NULL, NULL, 1, NULL, NULL, NULL, NULL, NULL), (3, NULL, NULL, -7, NULL, NULL, NULL, NULL, NULL)
INSERT INTO gen1 (id, k, x, n, d, f, s, b, ts) VALUES (6, NULL, 10, 1, 1.0, -0.5e0, 'b', NULL, TIMESTAMP '2024-01-31 00:00:00')
CREATE TABLE gen2 (id BIGINT NOT NULL, k INT, x INT NOT NULL, n INT, f REAL, s VARCHAR, b BOOLEAN NOT NULL, ts TIMESTAMP(6), PRIMARY KEY (id))
INSERT INTO gen2 (id, k, x, n, f, s, b, ts) VALUES (6, 2, -7, 7, 1.25e0, NULL, FALSE, NULL), (7, 3, 5, 5, 1.25e0, '', FALSE, NULL), (8, 1, 3, NULL, 1.25e0, NULL, TRUE, NULL)
INSERT INTO gen2 (id, k, x, n, f, s, w, b, ts) VALUES (1, NULL, 0, NULL, NULL, NULL, NULL, TRUE, NULL), (2, NULL, 2, NULL, NULL, NULL, NULL, FALSE, NULL), (3, NULL, 7, NULL, NULL, NULL, NULL, TRUE, NULL)
INSERT INTO gen2 (id, k, x, n, f, s, w, b, ts) VALUES (4, NULL, 2, NULL, NULL, NULL, NULL, TRUE, NULL), (5, NULL, 5, NULL, NULL, NULL, NULL, TRUE, NULL)
SELECT count(t1.k) FILTER (WHERE (1 >= t1.k)) FROM gen0 AS t1
SELECT t2.f AS c3, t1.k FROM gen0 AS t1, gen1 AS t2 WHERE ((t1.s = t2.s) AND (t2.s NOT LIKE t1.s))
SELECT t2.x, max(t1.b) AS c3, max(t2.s) AS c4, sum(CAST(t2.b AS INT)) AS c5 FROM gen0 AS t1 JOIN gen1 AS t2 ON ((t2.n = t1.n) AND (t2.b IN (FALSE, TRUE))) WHERE (t2.n = 1) GROUP BY t2.n, t2.x
SELECT t1.id AS c2, (t1.id < (-2e0)) AS c3, contains(t1.s, t1.s) AS c4, (CAST(t1.d AS DECIMAL(10,0)) IN (1.0, NULL, t1.d)) AS c5, t1.b AS c6, ((t1.d NOT IN ((-1.999), (-1.999), NULL, t1.d)) OR (1.250 = t1.d)) AS c7, (t1.b IS NOT NULL) AS c8, CAST(CAST(t1.n AS TINYINT) AS DECIMAL(10,3)) AS c9, (t1.d % 5) AS c10 FROM gen0 AS t1
SELECT t1.d, t1.k, t1.b FROM gen1 AS t1 WHERE (CAST(t1.d AS TINYINT) <= 60) ORDER BY 2 DESC, 1, 3 LIMIT 3
SELECT t1.id, ((t1.n * 0) IS NULL), (NOT (t1.id BETWEEN 12 AND t1.n)), (NOT (TRY_CAST(t1.k AS INT) NOT IN (10, 1, (-2e0)))), (t1.s ~ '^a$'), coalesce(t1.b, FALSE), (greatest(t1.d, 1.25) > (-1.999)), CASE WHEN (t1.n = CAST(NULL AS INT)) THEN t1.id WHEN (t1.k < 4) THEN t1.n ELSE t1.k END, CAST(t1.b AS BIGINT) FROM gen0 AS t1
SELECT max(t1.k) FILTER (WHERE (t1.k IS NOT NULL)), sum(t1.k) FROM gen1 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.f > 2e0)
SELECT DISTINCT CAST(t1.b AS TINYINT) FROM gen1 AS t1 LEFT JOIN LATERAL (SELECT max(t2.n) AS c3, max(t2.n) AS c4 FROM gen0 AS t2 WHERE (t2.n = t1.k)) AS q5 ON TRUE GROUP BY CAST(t1.b AS TINYINT) ORDER BY 1 LIMIT 3
WITH w1 AS (SELECT CASE t2.n WHEN 1 THEN t2.n ELSE 4 END AS c5, nullif(t2.n, t2.id) AS c6, 7 AS c7 FROM gen2 AS t2 WHERE (t2.s = (SELECT min(t3.w) AS c4 FROM gen2 AS t3))) SELECT q8.c6 AS c9, q8.c6 FROM w1 AS q8
SELECT DISTINCT t1.b AS c2 FROM gen2 AS t1 WHERE (CAST(t1.ts AS DATE) IN (DATE '1970-01-01', DATE '2024-01-01'))
SELECT max(CAST(t1.x AS BIGINT)) AS c2, count(t1.x) FILTER (WHERE (t1.b IN (FALSE, FALSE))) AS c3, max(t1.x) AS c4, max(t1.b) AS c5 FROM gen2 AS t1
SELECT t1.id FROM gen1 AS t1 WHERE (t1.x = t1.id)
SELECT 3 AS c2, t1.k FROM gen1 AS t1 ORDER BY c2, k DESC NULLS LAST
SELECT max(date_trunc('year', t4.ts)) FROM (SELECT last_value(t1.d ORDER BY t1.k, t1.d DESC) AS c2 FROM gen1 AS t1) AS q3 LEFT JOIN gen1 AS t4 ON ((q3.c2 IS NOT DISTINCT FROM t4.d) OR (t4.d = q3.c2)) ORDER BY 1 NULLS LAST LIMIT 5
SELECT max(t1.x) FILTER (WHERE ((t1.x > 2) IS UNKNOWN)) AS c2, max(t1.x) AS c3 FROM gen1 AS t1
SELECT t1.n, t1.b, t2.s, 10 FROM gen2 AS t1 FULL JOIN gen0 AS t2 ON (t2.k IS NOT DISTINCT FROM t1.k)
SELECT max(t1.s) AS c2, max(t1.s) AS c3 FROM gen1 AS t1 WHERE (t1.id < t1.x)
SELECT t1.id, ((t1.s <> '-2') OR (t1.s NOT IN ('a', 'é', NULL))), (t1.k > 12), (t1.f > 1e0), (TRY_CAST(t1.x AS DECIMAL(4,2)) = 1.239), (t1.w IS DISTINCT FROM t1.s), (TRY_CAST(t1.k AS TINYINT) NOT IN (2, 2.5e0, NULL)), substring(t1.w FROM 2 FOR 2), CAST(CAST(t1.ts AS TIMESTAMP(0)) AS TIMESTAMP) FROM gen2 AS t1
SELECT coalesce(t1.s, t1.s), coalesce(t1.s, 'ab', t1.s), (t1.id / nullif(t1.k, 0)) FROM gen0 AS t1 WHERE (CASE WHEN (1.25e0 <= 1e0) THEN t1.k ELSE (-2) END NOT IN (SELECT (- t2.n) AS c4 FROM gen2 AS t2 RIGHT JOIN gen2 AS t3 ON (t3.id IS NOT DISTINCT FROM t2.k))) ORDER BY 3, 2 DESC, 1 DESC LIMIT 3
SELECT k AS c5, t2.s AS c6 FROM gen1 AS t1 JOIN gen2 AS t2 USING (k) WHERE (t1.k > t2.n) ORDER BY t1.k DESC, c5 DESC, 2 LIMIT 5
SELECT t2.d, bool_and(DISTINCT (t1.id = 9223372036854775807)), avg(CAST(t2.d AS DECIMAL(14,3))) FROM gen0 AS t1 JOIN gen1 AS t2 ON ((t1.k >= t2.k) AND ((t2.s || 'a') <= 'é')) WHERE (t2.b NOT IN (FALSE, TRUE, TRUE, TRUE, FALSE, FALSE)) GROUP BY t2.d, t2.x
SELECT TIMESTAMP '2024-01-31 12:30:45.123' AS c2 FROM (VALUES (2, 'a_c'), (12, CAST(NULL AS VARCHAR)), (4, '-2'), (60, 'b')) AS q1(k, v) WHERE (q1.v >= 'a%')
SELECT t1.s, min(t1.s), sum(t1.n) FROM gen1 AS t1 GROUP BY t1.s ORDER BY 2 DESC, 1 DESC, 3 LIMIT 5 OFFSET 0
SELECT (CAST(t5.f AS DOUBLE) * 0e0) AS c6, nullif(t5.id, 4) AS c7 FROM (SELECT min(t1.b) AS c2, max(t1.d) AS c3 FROM gen1 AS t1) AS q4(v0, v1) LEFT JOIN gen2 AS t5 ON ((t5.b = q4.v0) OR (t5.b = q4.v0)) ORDER BY c6 DESC NULLS FIRST, c7 DESC
SELECT t1.s FROM gen1 AS t1 WHERE (t1.s NOT IN (SELECT min(DISTINCT replace(t2.s, 'a', 'b')) AS c3 FROM gen2 AS t2 WHERE (CAST(t2.x AS DOUBLE) IS DISTINCT FROM 2e0) GROUP BY extract(year FROM t2.ts))) ORDER BY s DESC
SELECT t1.k, t1.f, first_value(t1.b) OVER (PARTITION BY t1.id ORDER BY TRY_CAST(t1.id AS TINYINT) NULLS FIRST, t1.id NULLS FIRST ROWS BETWEEN 3 FOLLOWING AND 3 FOLLOWING) AS c2, row_number() OVER (PARTITION BY t1.f ORDER BY t1.id DESC) AS c3, max(t1.f) OVER (PARTITION BY t1.f ) AS c4 FROM gen2 AS t1 WHERE (t1.s IS NOT NULL)
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE ((t1.f IN (1.25e0, 0e0, 60e0, 60, 60e0, 2.5e0)) IS UNKNOWN)
SELECT t1.x AS c3, t2.s FROM gen2 AS t1 RIGHT JOIN gen0 AS t2 ON (t1.b = t2.b) WHERE (date_trunc('week', t1.ts) BETWEEN TIMESTAMP '2023-12-31 23:59:59' AND TIMESTAMP '1970-01-01 00:00:00') ORDER BY s, 1 LIMIT 2
SELECT count(greatest(t1.id, (-7))) AS c2, min(t1.id) AS c3 FROM gen0 AS t1
SELECT t1.w, min(t2.b), sum(t2.k), sum(t2.n), t1.w FROM gen2 AS t1, gen0 AS t2 WHERE (t2.k = t1.k) GROUP BY t1.w HAVING (sum(t2.k) NOT IN (0, 3)) ORDER BY 2 DESC, 1, 3, 4, 5 LIMIT 5 OFFSET 2
SELECT count(*) AS c6, min(DISTINCT t1.ts) AS c7, min(t1.k) AS c8 FROM gen2 AS t1 LEFT JOIN LATERAL (SELECT t2.k, (t2.id + (-2)) AS c3, (t2.d - (-0.5)) AS c4 FROM gen1 AS t2 WHERE ((t1.ts = t2.ts) AND (t2.f IS NOT DISTINCT FROM t1.f))) AS q5 ON TRUE
SELECT (t2.k - t2.x) AS c3, (t1.n % 2) AS c4, t2.ts, CAST(CASE WHEN (CAST(t2.f AS SMALLINT) > 1) THEN t1.d END AS DOUBLE) AS c5 FROM gen0 AS t1, gen2 AS t2 WHERE (((t1.b > FALSE) = t2.b) AND (date_trunc('year', t2.ts) < t2.ts))
SELECT t1.w, sum(CAST(t1.f AS DOUBLE)) FILTER (WHERE (t1.k = t1.k)), max(t1.s) FROM gen2 AS t1 WHERE (CAST(t1.n AS VARCHAR) LIKE '%%') GROUP BY ROLLUP (t1.w) HAVING (t1.w <> t1.w)
SELECT q1.k, count(q1.v) FILTER (WHERE (q1.v IS NOT NULL)) AS c2, min(q1.v) AS c3 FROM (VALUES (0, 0e0), (12, 2.5e0), ((-2), 1e0), (60, 2.5e0)) AS q1(k, v) WHERE ((q1.v = 1.234) AND (q1.v IN (0.25e0, 1.25e0, 0.25e0))) GROUP BY q1.k ORDER BY c2 DESC, k DESC NULLS LAST, c3 NULLS LAST LIMIT 0
SELECT round(t1.d, 1), t1.n, max(t1.d), sum(t1.d) FROM gen0 AS t1 GROUP BY round(t1.d, 1), t1.n, t1.b HAVING ((round(max(t1.d), 1) NOT IN (1.250, 1.250, (-1.999))) OR (round(max(t1.d), 1) NOT IN (1.995, NULL))) ORDER BY t1.b, 2 NULLS LAST, 1, 3, 4 LIMIT 2
SELECT count(DISTINCT t1.f) AS c2 FROM gen2 AS t1 WHERE (TRY_CAST(t1.s AS INT) IS NOT DISTINCT FROM t1.id)
SELECT right(max(q3.c2), 2), max(DISTINCT CASE WHEN (NULL = 1) THEN q3.c2 WHEN (q3.c2 <= 'a') THEN 'abcdefghijklmn' ELSE q3.c2 END) FROM (SELECT CAST(t1.n AS VARCHAR) AS c2 FROM gen0 AS t1 WHERE (t1.s LIKE 'A%')) AS q3
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (left(t1.w, 1) <= ' a ')
SELECT min(t1.w) FROM gen2 AS t1 FULL JOIN gen2 AS t2 ON (CASE WHEN t1.id <> 0 THEN t1.id / t1.id END IS NOT DISTINCT FROM t2.k) WHERE (t1.b IS NOT DISTINCT FROM t1.b) ORDER BY 1 DESC NULLS LAST LIMIT 2
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.s >= NULL)
SELECT t1.k, t2.ts, t1.s, t1.x FROM gen1 AS t1 LEFT JOIN gen1 AS t2 ON ((t1.id IS NOT DISTINCT FROM t2.id) AND (t1.f = t2.f)) JOIN (SELECT t3.d AS c4 FROM gen1 AS t3 WHERE (t3.f IS NULL)) AS q5 ON (q5.c4 = t1.d) WHERE (t2.d NOT BETWEEN 1.200 AND CAST(q5.c4 AS DECIMAL(10,2)))
SELECT (-7) AS c2, (2.5e0 + t1.f) AS c3, ceil(t1.f) AS c4 FROM gen1 AS t1 WHERE (t1.k IS NOT DISTINCT FROM t1.x) UNION ALL SELECT t6.id, (CAST(t6.f AS DOUBLE) + CAST(t5.f AS DOUBLE)) AS c7, t6.f AS c8 FROM gen2 AS t5 JOIN gen2 AS t6 ON ((t6.ts = t5.ts) AND starts_with(t5.w, t5.s)) ORDER BY 2 NULLS LAST
SELECT t1.k, t1.id FROM gen0 AS t1 ORDER BY 1 NULLS FIRST, 2 DESC NULLS FIRST OFFSET 5
SELECT min(q6.c4) AS c7, min(q6.c4) AS c8 FROM (SELECT t1.id AS c2, t1.ts, t1.s AS c3, bit_and(t1.n) AS c4, t1.s AS c5 FROM gen1 AS t1 GROUP BY t1.id, t1.ts, t1.s) AS q6 WHERE (NULL = 1)
SELECT min(t1.f), min(t1.f), min(t1.f) FROM gen2 AS t1
WITH w1 AS (SELECT (-0.5) AS c2, 0 AS c3) SELECT q4.c3 AS c6 FROM w1 AS q4 FULL JOIN gen1 AS t5 ON (q4.c3 IS NOT DISTINCT FROM t5.k) WHERE ((t5.f IS DISTINCT FROM (-0.5e0)) AND (CAST(t5.n AS INT) > t5.f))
SELECT (CAST(t1.f AS DOUBLE) * CAST(t1.f AS DOUBLE)) AS c2, 'a' AS c3 FROM gen2 AS t1 WHERE (CAST(t1.x AS INT) <> 10)
SELECT DISTINCT t1.k FROM gen1 AS t1 WHERE (EXISTS (SELECT * FROM gen1 AS t2 WHERE ((t1.f = t2.f) AND CASE t2.x WHEN 1 THEN t2.b WHEN 3 THEN t2.b ELSE TRUE END)))
SELECT t1.id, CAST(t1.n AS TINYINT) FROM gen2 AS t1 WHERE (t1.w LIKE 'a')
SELECT max(t1.n) FROM gen2 AS t1
SELECT ntile(3) OVER (PARTITION BY q5.v0 ORDER BY t1.id DESC, q5.v0 DESC NULLS LAST, q5.v1 NULLS LAST), t1.n FROM gen0 AS t1, (SELECT sum(t2.k) AS c3, min(DISTINCT t2.k) AS c4 FROM gen1 AS t2) AS q5(v0, v1) WHERE (q5.v1 = t1.n) ORDER BY 1
SELECT min((t2.k % nullif(60, 0))) FILTER (WHERE ((t2.k | t2.k) BETWEEN 2 AND t1.x)) AS c3, CASE WHEN CAST(NULL AS INT) <> 0 THEN count(*) / CAST(NULL AS INT) END AS c4 FROM gen2 AS t1 LEFT JOIN gen0 AS t2 ON ((1.250 < coalesce(t2.d, t2.d)) AND (coalesce(t2.d, t2.d) < (-1.999)))
SELECT (SELECT q4.x FROM (SELECT t2.ts, t2.x FROM gen2 AS t2 JOIN gen2 AS t3 ON (t3.x = t2.x)) AS q4 WHERE (q4.x = t1.n) ORDER BY x LIMIT 1) AS c5 FROM gen0 AS t1 WHERE (CAST(t1.d AS DOUBLE) IN (1.5e0))
SELECT t1.id, starts_with(t1.s, ' a '), (t1.k IS NOT NULL), (t1.s ~ '[0-9]+'), (t1.n >= (-7)), (extract(year FROM t1.ts) IN (1970, 2025)), (t1.f <> 3e0), (CASE t1.n WHEN (-2) THEN t1.k WHEN 2 THEN (-7) ELSE 7 END % 3), (- t1.d) FROM gen1 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.d >= 1.230)
SELECT t1.id, nullif((t1.n = (-7)), t1.b), (CAST(t1.d AS DECIMAL(20,1)) <= 0.0), ((t1.n >= 5) AND (t1.ts > t1.ts)), (coalesce(t1.d, t1.d, t1.d) <= 1.239), (7 <> t1.id), (t1.s NOT LIKE '%'), CAST(t1.f AS TINYINT), nullif(greatest(t1.k, t1.k), 60) FROM gen1 AS t1
SELECT k AS c4 FROM gen1 AS t1 LEFT JOIN gen2 AS t2 USING (k) ORDER BY c4 DESC
SELECT CASE WHEN ((- t1.f) < t1.f) THEN t1.s ELSE t1.s END, t1.n, t1.x FROM gen1 AS t1 ORDER BY 1 NULLS LAST, 2, 3 DESC NULLS FIRST
WITH w1 AS (SELECT t2.w AS c3, t2.f, first_value(t2.x) OVER (ORDER BY t2.k NULLS FIRST, t2.id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS c4 FROM gen2 AS t2 ORDER BY 2, 1, 3 LIMIT 100) SELECT (q5.c4 * q5.c4) AS c6, concat(q5.c3, 'A') AS c7, ((-2e0) * CAST(q5.f AS DOUBLE)) AS c8 FROM w1 AS q5
SELECT t1.k, coalesce(t1.id, 1) FROM gen0 AS t1 WHERE (strpos(t1.s, 'b') IS NOT NULL)
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.s LIKE 'a')
SELECT count(t1.d), max(t1.d), max(t1.d) FROM gen1 AS t1 WHERE (7 > greatest(t1.x, t1.id))
SELECT t2.n FROM gen1 AS t1 RIGHT JOIN gen2 AS t2 ON (CAST(t2.b AS SMALLINT) IS DISTINCT FROM (-128)) WHERE (t1.k IN (SELECT q5.c4 FROM (SELECT abs(t3.x) AS c4 FROM gen2 AS t3) AS q5 WHERE ((t2.id = q5.c4) AND ((q5.c4 ^ q5.c4) >= q5.c4))))
SELECT t1.k, max(coalesce(t1.s, t1.s)) OVER (PARTITION BY t1.b ORDER BY t1.d RANGE BETWEEN 2 PRECEDING AND 1 PRECEDING), rank() OVER (PARTITION BY t1.id ORDER BY CAST(t1.d AS SMALLINT) DESC) FROM gen0 AS t1 ORDER BY 3, 2 DESC NULLS FIRST, 1 LIMIT 100 OFFSET 2
SELECT max(q4.c3) AS s, count(q4.c3) AS c5 FROM (SELECT t1.x, (10 + t1.k) AS c2, (- t1.x) AS c3 FROM gen1 AS t1) AS q4 ORDER BY s, 2 NULLS FIRST LIMIT 3
SELECT min(t1.f), min(CASE t1.f WHEN 2.5e0 THEN TIMESTAMP '2024-01-01 00:00:00' END), max(t1.f) FROM gen1 AS t1 WHERE (t1.n IN (1, (-7), 1, 9223372036854775807))
SELECT (CAST(DATE '2024-01-01' AS VARCHAR) IS NOT DISTINCT FROM 'b') AS c3, (t2.s || t2.w) AS c4, least(t1.ts, t2.ts) AS c5, t2.n AS c6 FROM gen1 AS t1 JOIN gen2 AS t2 ON ((t2.n < t1.n) AND (t1.s IN ('-2', 'é', 'é', '-2')))
SELECT (q4.n - 3) AS c5, q4.n FROM (SELECT ends_with(t1.s, 'abcdefghijklmz') AS c2, t1.n, (-0.5e0) AS c3 FROM gen1 AS t1) AS q4 GROUP BY (q4.n - 3), q4.n UNION ALL SELECT min(t6.x) AS c7, max(DISTINCT t6.k) AS c8 FROM gen2 AS t6 WHERE (t6.s IS NOT NULL)
SELECT t1.k AS c3, sum(t2.d) AS c4, max(t2.s) AS c5, max(t2.n) AS c6 FROM gen0 AS t1 LEFT JOIN gen0 AS t2 ON (t2.n = t1.n) WHERE (t1.b IS DISTINCT FROM t1.b) GROUP BY ROLLUP (t1.k) HAVING (t1.k > max(t2.n)) ORDER BY c3 DESC, c4 NULLS LAST
SELECT t1.id FROM gen2 AS t1 WHERE ((t1.f >= 3e0) AND (t1.f NOT IN ((-2e0), 1.25e0, NULL)))
SELECT DISTINCT t1.n, t1.n AS s FROM gen0 AS t1 WHERE ((t1.s IN ('', 'abcdefghijklmn', 'a%', 'abcdefghijklmz', NULL)) AND CASE t1.d WHEN 1.234 THEN t1.b ELSE t1.b END)
SELECT CAST(t1.f AS DECIMAL(10,2)) AS s, t1.d, t1.ts AS c2, coalesce((t1.k * 60), 2) AS c3 FROM gen1 AS t1 WHERE (TIMESTAMP '2024-02-29 23:59:59.999' IS DISTINCT FROM t1.ts)
WITH w1 AS (SELECT q4.v AS c5, q4.v FROM (SELECT date_trunc('hour', t2.ts) AS k FROM gen2 AS t2 WHERE (CAST(t2.f AS DECIMAL(10,0)) NOT IN ((-0.5), 1.0))) AS q3 CROSS JOIN (VALUES (1, 1)) AS q4(k, v)) SELECT 4, q6.v, 60, least(q6.v, q6.v) FROM w1 AS q6 WHERE (abs(q6.c5) > 12)
SELECT t1.id AS c2, starts_with(t1.w, 'abc') AS c3, (extract(year FROM t1.ts) < 3000) AS c4, (t1.s < NULL) AS c5, (t1.w ILIKE 'ab%') AS c6, ((3.0 IS NOT DISTINCT FROM CAST(t1.k AS DECIMAL(10,0))) AND (t1.k > 2) AND (t1.k >= 0)) AS c7, (t1.w < NULL) AS c8, (t1.id ^ t1.x) AS c9, (t1.x - t1.n) AS c10 FROM gen2 AS t1
SELECT t1.k, (t1.ts + INTERVAL '1 day'), (t1.ts = TIMESTAMP '2024-01-31 12:30:45.123'), t1.k FROM gen1 AS t1 WHERE (CAST(t1.d AS DOUBLE) <> (-7))
SELECT min((t1.ts + ((-7) % 40) * INTERVAL '1 day')) AS c2, max(t1.ts) AS c3, min(t1.ts) FILTER (WHERE (t1.ts IS NOT NULL)) AS c4 FROM gen2 AS t1 WHERE (coalesce(t1.ts, TIMESTAMP '2023-12-31 23:59:59') IN (TIMESTAMP '1969-12-31 18:00:00', TIMESTAMP '2024-01-01 00:00:00.5', TIMESTAMP '2025-06-15 06:00:00', NULL))
SELECT t2.b, grouping(t2.b) FROM gen2 AS t1 LEFT JOIN gen1 AS t2 ON (t1.ts = t2.ts) GROUP BY ROLLUP (t2.b)
SELECT sum(((t1.id + t1.id) % 100)) AS c2, max(t1.b) AS c3 FROM gen0 AS t1 WHERE (CAST(t1.d AS SMALLINT) < 3e0)
SELECT (t1.k = 1), CAST(2.5e0 AS TINYINT) FROM gen0 AS t1 WHERE (FALSE = (CAST(t1.id AS INT) IN (SELECT id AS c5 FROM gen1 AS t2 JOIN gen1 AS t3 USING (id) WHERE (t2.s LIKE 'A%') ORDER BY t2.s, 1 NULLS LAST LIMIT 5))) ORDER BY 2 NULLS FIRST, 1 NULLS FIRST
SELECT DISTINCT DATE '2024-02-29' AS c5, TRY_CAST('a b' AS INT) AS x, q4.c3, 1 AS c6 FROM (SELECT (t1.id % nullif(0, 0)) AS c2, (t1.n * t1.id) AS c3 FROM gen2 AS t1) AS q4 WHERE (CAST(FALSE AS INT) IN ((-32768), 2))
SELECT (CAST(NULL AS DOUBLE) = 60e0), TRUE, DATE '2024-01-01', 0.0 ORDER BY 2 NULLS FIRST, 4, 1, 3 LIMIT 0
SELECT min(CASE t1.f WHEN (-0.5e0) THEN t1.f END) AS c2, min(t1.f) AS c3 FROM gen1 AS t1
SELECT (2 * 0) AS c1
SELECT min((t1.id = t1.id)), min(DISTINCT (CAST(t1.n AS BIGINT) * 7)) FROM gen0 AS t1 WHERE (t1.k <> 0)
WITH w1 AS (SELECT (1.234 - t2.d) AS c3 FROM gen1 AS t2 WHERE (t2.b IS NOT DISTINCT FROM t2.b)) SELECT extract(dow FROM t5.ts) AS c6, t5.id AS c7 FROM (VALUES ((-1), TIMESTAMP '1969-12-31 18:00:00')) AS q4(k, v) FULL JOIN gen1 AS t5 ON ((q4.k = t5.id) OR (t5.x = q4.k)) WHERE ((t5.s = 'A') AND ('b' < t5.s))
SELECT min(t1.d) OVER (PARTITION BY (t1.s || '07') ) AS c3, t2.x FROM gen0 AS t1 RIGHT JOIN gen2 AS t2 ON ((t2.k IS NOT DISTINCT FROM t1.id) AND (t1.s >= t1.s)) QUALIFY (CAST(min(t1.d) OVER (PARTITION BY (t1.s || '07') ) AS DOUBLE) = 1.5e0) ORDER BY c3, x
SELECT sum((q5.c4 + (-7))) AS c6, count(CAST(1.2 AS DOUBLE)) AS c7, count(*) AS c8 FROM (SELECT k AS c4 FROM gen2 AS t1 RIGHT JOIN gen2 AS t2 USING (k) WHERE (CAST(t2.x AS VARCHAR) <= 'A')) AS q5
SELECT coalesce(t1.x, CAST(NULL AS INT)), 5 FROM gen2 AS t1 WHERE (t1.ts <> t1.ts)
WITH w1 AS (SELECT split_part(t2.s, 'b', 1) AS c3, (t2.id <> 2e0) AS c4 FROM gen0 AS t2) SELECT DISTINCT t5.id, CASE t5.ts WHEN TIMESTAMP '2024-01-01 00:00:00' THEN t5.f WHEN TIMESTAMP '2024-01-31 00:00:00' THEN (t5.f / nullif((-2e0), 0)) ELSE 7.75e0 END, t5.s FROM gen1 AS t5 WHERE (least(t5.d, t5.d) = t5.d)
SELECT min(t1.s) AS c2, min(t1.s) AS c3 FROM gen2 AS t1
WITH w1 AS (SELECT dense_rank() OVER (ORDER BY t2.s NULLS FIRST) AS c3 FROM gen2 AS t2) SELECT CASE WHEN (q4.c3 >= NULL) THEN q4.c3 ELSE 3 END, q4.c3, max(q4.c3), count(*) FROM w1 AS q4 GROUP BY CASE WHEN (q4.c3 >= NULL) THEN q4.c3 ELSE 3 END, q4.c3 ORDER BY 4 NULLS FIRST, 2 NULLS FIRST, 3, 1 LIMIT 0
SELECT count(t1.k) AS c2, max(t1.k) FILTER (WHERE (substr('abcdefghijklmz', 1, 1) BETWEEN 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba' AND 'ba')) AS c3, max(t1.k) AS c4, max(t1.k) AS c5 FROM gen1 AS t1
SELECT t1.id, (coalesce(t1.n, t1.id) IS NOT NULL), (NULL = t1.id), (t1.b = FALSE), (t1.d <= (-1.999)), (t1.id = NULL), TRUE, (- t1.n), CAST(t1.b AS BIGINT) FROM gen0 AS t1
SELECT max(t1.d) AS c2, min(t1.d) AS c3 FROM gen1 AS t1
SELECT DISTINCT t1.f, max(t1.s) FILTER (WHERE (t1.b >= TRUE)) AS c5, first_value(t1.ts ORDER BY t1.x, t1.ts DESC) AS c6, sum(DISTINCT t1.f) AS id FROM gen1 AS t1 CROSS JOIN LATERAL (SELECT min(t2.d) AS c3 FROM gen1 AS t2 WHERE ((t1.k = t2.k) AND ((t2.n IS DISTINCT FROM 127) IS NOT FALSE))) AS q4 GROUP BY t1.f
SELECT t2.id, t2.f FROM gen1 AS t1 JOIN gen2 AS t2 ON (t2.id = t1.id) WHERE (CASE WHEN (t2.s ILIKE 'A%') THEN t1.x ELSE t2.x END IN (12, 2, 1, 60, 10, 2.5)) ORDER BY 1 DESC, 2 DESC NULLS FIRST LIMIT 3
SELECT DISTINCT t1.b AS c2 FROM gen1 AS t1 ORDER BY c2 NULLS LAST
WITH w1 AS (SELECT length(t2.s) AS c6, q5.c4 AS c7 FROM gen1 AS t2 JOIN (SELECT max(nullif(t3.s, t3.s)) OVER (PARTITION BY t3.n ) AS c4 FROM gen0 AS t3) AS q5 ON ((q5.c4 = t2.s) AND (q5.c4 <> t2.s))) SELECT count(q8.c7) FILTER (WHERE (q8.c7 = q8.c7)) AS c9 FROM w1 AS q8 WHERE ((q8.c7 || q8.c7) NOT IN ('b', '12', NULL))
SELECT t1.id, (-1) FROM gen0 AS t1 LEFT SEMI JOIN (SELECT t2.n, first_value(t2.id ORDER BY t2.k DESC NULLS LAST, t2.id) AS c3 FROM gen0 AS t2 GROUP BY ROLLUP (t2.n)) AS q4 ON (t1.n < q4.n) GROUP BY GROUPING SETS ((t1.id), (t1.id)) ORDER BY 2 NULLS LAST, 1 DESC LIMIT 1
SELECT ((q3.c2 % 2) % 1), (SELECT TRY_CAST(sum(DISTINCT t4.n) AS SMALLINT) AS c5 FROM gen0 AS t4 WHERE ((t4.k = q3.c2) AND (q3.c2 = t4.n))) FROM (SELECT sum(DISTINCT t1.n) AS c2 FROM gen0 AS t1 GROUP BY t1.b) AS q3 WHERE (TRY_CAST(1.2 AS INT) <> 10) ORDER BY 2, 1 NULLS LAST LIMIT 100 OFFSET 5
SELECT 1, t2.x FROM gen1 AS t1 FULL JOIN gen2 AS t2 ON (t1.n = t2.id) LEFT JOIN gen0 AS t3 ON (t1.k >= t3.id) WHERE (NOT (t2.s ~ '^a.c')) ORDER BY t2.s DESC, 1 DESC, 2
SELECT 1.995, 1.25e0 ORDER BY 2 NULLS LAST
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (t1.b <> TRUE)
SELECT t1.id, (CAST(t1.f AS DOUBLE) / nullif(2e0, 0)), concat(t1.w, 'b'), CASE WHEN (t1.id IS DISTINCT FROM t1.n) THEN t1.b ELSE t1.b END FROM gen2 AS t1 WHERE ((t1.n NOT IN (3, 3, 5, 9223372036854775806, 12, 2)) AND (2 IS DISTINCT FROM t1.n)) ORDER BY t1.b NULLS FIRST, 2 NULLS FIRST, 1, 3, 4 LIMIT 2
SELECT max(t1.k) AS c2, min(substr(t1.s, 1, 1)) AS c3 FROM gen0 AS t1
SELECT sum(((t2.id + t2.id) % 100)) FROM (VALUES (4, DATE '2025-06-15'), (3, DATE '2024-02-01'), (60, DATE '1969-12-31'), (CAST(NULL AS INT), DATE '2024-02-29')) AS q1(k, v) JOIN gen0 AS t2 ON (q1.k = t2.n) ORDER BY 1 DESC NULLS FIRST LIMIT 100
SELECT DISTINCT (t1.n - t1.x) FROM gen2 AS t1 WHERE (CAST(t1.x AS DECIMAL(20,1)) > (-1.0)) ORDER BY 1 DESC
SELECT min(t1.n) FILTER (WHERE (t1.n > 12)) AS c2, min(t1.x) AS c3 FROM gen2 AS t1
SELECT (t1.n * t1.k) AS c3, CAST(2.5e0 AS DECIMAL(4,0)) AS c4, t1.b, t1.id AS c5 FROM gen0 AS t1 LEFT ANTI JOIN gen0 AS t2 ON ((t1.n = t2.k) AND ((ltrim(t2.s) <= 'ab') OR (ltrim(t2.s) >= 'abc'))) WHERE (substr(t1.s, 1, 1) ~ 'a|b')
SELECT t1.id, (t1.n NOT IN (10, 2)), (t1.d IN (2.0, 1.250, t1.d)), (t1.s IN ('abcdefghijklmn', 'abcdefghijklmn')), (1 = 0), (t1.b = FALSE), (CAST(t1.d AS DECIMAL(20,0)) <= (-2.0)), (t1.b BETWEEN FALSE AND t1.b), concat(t1.s, t1.s) FROM gen0 AS t1
SELECT id AS c4 FROM gen2 AS t1 LEFT JOIN gen1 AS t2 USING (id) WHERE (t2.s < t1.s)
SELECT min((t1.k - t1.k)) AS c2 FROM gen1 AS t1 WHERE (t1.ts IS NOT NULL)
SELECT t1.id, (t1.d IS NULL), (t1.n NOT IN (NULL, 4, (-32768), NULL, t1.n)), (NOT (NOT (t1.s < t1.s))), (CAST(t1.n AS VARCHAR) <= CAST(NULL AS VARCHAR)), (NOT (t1.k = t1.k)), (t1.s = 'a%'), concat(t1.s, (t1.s || '1')), (t1.s >= t1.s) FROM gen0 AS t1
SELECT t1.id FROM gen2 AS t1 WHERE coalesce(t1.b, t1.b, TRUE)
SELECT t1.ts, max(t1.b) AS c6, min(t1.w) AS c7 FROM gen2 AS t1 JOIN (SELECT max(t2.s) AS c3, count((t2.n % 1)) AS c4 FROM gen1 AS t2 ORDER BY c4 DESC, c3 DESC NULLS LAST LIMIT 3) AS q5 ON (t1.id = q5.c4) GROUP BY t1.ts HAVING (min(t1.w) >= ' a ') ORDER BY 2 DESC NULLS FIRST, ts DESC NULLS FIRST
SELECT DATE '2024-01-31' AS c3, FALSE AS c4, abs(t2.id) AS s FROM gen1 AS t1 JOIN gen2 AS t2 USING (k) WHERE (FALSE OR (CAST(t1.d AS SMALLINT) IN ((-1), 10.75, 60))) ORDER BY t2.id DESC NULLS LAST, s, c4 DESC NULLS FIRST, 1 DESC LIMIT 100
SELECT t1.id, (t1.b <= t1.b), (t1.ts IS NOT NULL), (t1.w = '-2'), (t1.s IS NULL), (t1.s IS NOT DISTINCT FROM 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc'), (t1.k IS NOT NULL), TRY_CAST(1.2 AS INT), CAST(t1.x AS DOUBLE) FROM gen2 AS t1
SELECT t1.id, (t1.f IS NOT NULL), (t1.id IS DISTINCT FROM 3), (NOT ((t1.k NOT IN (5, 12, 4)) OR (t1.k = 0))), (t1.ts IS DISTINCT FROM (DATE '2023-12-31' - CAST((t1.x % 40) AS INT))), ((- t1.d) < (-1.999)), (0e0 = t1.f), TRY_CAST(t1.id AS SMALLINT), CAST(t1.x AS DECIMAL(10,1)) FROM gen1 AS t1
SELECT min(t1.s) AS c2, string_agg(t1.s, ',' ORDER BY concat_ws('-', t1.s, t1.s) DESC NULLS LAST, t1.s) AS c3 FROM gen1 AS t1 WHERE (NOT (t1.f <= 3e0))
SELECT t1.id FROM gen0 AS t1 WHERE (t1.d IN ((-1.999)))
SELECT min(t1.k) AS c2, min(t1.k) AS c3 FROM gen0 AS t1
SELECT max(t1.s), min(t1.s), max(t1.s), min(upper(t1.s)) FILTER (WHERE (coalesce(t1.s, t1.s) IS NOT NULL)) FROM gen1 AS t1
WITH w1 AS (SELECT (t2.d + t2.d) AS c3, t2.n FROM gen1 AS t2) SELECT abs(q4.c3) AS c5, (least(q4.n, 60) / nullif(nullif(q4.n, q4.n), 0)) AS c6 FROM w1 AS q4 WHERE ((q4.c3 * q4.c3) IS NOT DISTINCT FROM (-1.999)) ORDER BY q4.c3, c5 DESC NULLS LAST, 2 LIMIT 2
SELECT t1.w, t1.w FROM gen2 AS t1 LEFT JOIN gen0 AS t2 ON ((t2.k IS NOT DISTINCT FROM t1.k) OR (t2.b = t1.b)) WHERE (NOT (TIMESTAMP '1969-12-31 18:00:00' >= t1.ts))
-- new database
CREATE TABLE gen0 (id INT, k INT, x INT NOT NULL, n INT, d DECIMAL(30,3), e DECIMAL(5,1), f REAL, s VARCHAR, w VARCHAR, dt DATE, ts TIMESTAMP(6) NOT NULL)
INSERT INTO gen0 (id, k, x, n, d, e, f, s, w, dt, ts) VALUES (1, NULL, 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '2024-01-31 12:30:45.123'), (2, NULL, 2, NULL, NULL, NULL, NULL, NULL, NULL, NULL, TIMESTAMP '2024-01-31 00:00:00')
INSERT INTO gen0 (id, k, x, n, d, e, f, s, w, dt, ts) VALUES (3, 3, 1, 60, -1.999, 1.995, 0.25e0, NULL, 'é', DATE '2024-02-29', TIMESTAMP '2024-02-29 23:59:59.999'), (4, NULL, 2, 1, 1.5, 1.25, NULL, NULL, 'a%', DATE '2024-02-01', TIMESTAMP '2024-02-29 23:59:59.999'), (5, 4, 2, 60, NULL, 0.004, -0.5e0, NULL, 'ab', DATE '2024-02-29', TIMESTAMP '1969-12-31 18:00:00'), (6, 1, 1, NULL, NULL, -1.999, NULL, 'a', 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', DATE '2024-01-31', TIMESTAMP '2025-06-15 06:00:00'), (7, 1, 1, 2147483646, NULL, -1.25, 3e0, NULL, 'b', DATE '2024-02-01', TIMESTAMP '2025-06-15 06:00:00'), (8, 2, 1, NULL, 10.75, 0.0, 1.5e0, NULL, 'A', DATE '2024-02-01', TIMESTAMP '2024-01-01 00:00:00'), (9, 1, 1, 2147483646, 1.25, 1.23, -0.5e0, NULL, '', NULL, TIMESTAMP '2024-02-29 23:59:59.999'), (10, 4, 1, 10, 1.5, 1.239, NULL, NULL, 'é', NULL, TIMESTAMP '2023-12-31 23:59:59'), (11, 1, 1, 60, 1.0, 1.23, 1e0, NULL, 'a b', DATE '2024-01-31', TIMESTAMP '2023-12-31 23:59:59'), (12, 0, 2, 2147483646, 2.5, -0.5, 1.25e0, NULL, 'é', DATE '1969-12-31', TIMESTAMP '2023-12-31 23:59:59'), (13, 4, 2, 1, NULL, 1.2, 2.5e0, 'a', 'abcdefghijklmz', NULL, TIMESTAMP '2025-06-15 06:00:00'), (14, 1, 1, 7, NULL, 0.004, -0.5e0, NULL, 'abcdefghijklmz', NULL, TIMESTAMP '2025-06-15 06:00:00'), (15, 4, 1, 10, 0.0, 0.004, -2e0, NULL, 'a', DATE '2024-01-01', TIMESTAMP '2024-01-01 00:00:00'), (16, 4, 2, 2147483647, NULL, 1.5, -2e0, NULL, '1', DATE '2024-01-01', TIMESTAMP '2024-01-01 00:00:00'), (17, 1, 2, 2, NULL, -1.25, 2e0, 'a', 'a', DATE '1970-01-01', TIMESTAMP '2024-02-29 23:59:59.999')
CREATE TABLE gen1 (id INT, k INT, f DOUBLE, s VARCHAR, b BOOLEAN, ts TIMESTAMP(3))
INSERT INTO gen1 (id, k, f, s, b, ts) VALUES (8, 1, NULL, 'A', TRUE, TIMESTAMP '2024-01-31 00:00:00'), (9, 4, 0e0, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', TRUE, TIMESTAMP '2024-01-31 00:00:00')
INSERT INTO gen1 (id, k, f, s, b, ts) VALUES (6, 1, 0e0, ' a ', TRUE, TIMESTAMP '2024-01-31 00:00:00'), (7, 3, NULL, 'ab', TRUE, TIMESTAMP '2024-01-31 00:00:00')
INSERT INTO gen1 (id, k, f, s, b, ts) VALUES (1, 4, 0e0, '-2', TRUE, NULL), (2, NULL, 0e0, 'a', FALSE, TIMESTAMP '2024-01-31 00:00:00'), (3, 4, NULL, '07', NULL, NULL), (4, NULL, NULL, '-2', NULL, TIMESTAMP '2024-01-31 00:00:00'), (5, 2, NULL, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', TRUE, TIMESTAMP '2024-01-31 00:00:00')
CREATE TABLE gen2 (id BIGINT NOT NULL, k INT, x TINYINT, n BIGINT NOT NULL, d DECIMAL(30,3), e DECIMAL(5,1), f DOUBLE NOT NULL, s VARCHAR, b BOOLEAN, dt DATE, ts TIMESTAMP)
INSERT INTO gen2 (id, k, x, n, d, e, f, s, b, dt, ts) VALUES (6, 0, 2, 7, NULL, -0.5, 2.5e0, NULL, NULL, NULL, TIMESTAMP '2023-12-31 23:59:59'), (7, NULL, NULL, 12, NULL, -1.999, -2e0, NULL, TRUE, NULL, TIMESTAMP '2025-06-15 06:00:00'), (8, 4, 1, 0, NULL, 0.0, 3e0, 'ab', TRUE, NULL, TIMESTAMP '2024-01-31 12:30:45.123'), (9, 0, NULL, -1, 0.0, 0.0, 1.5e0, 'é', TRUE, NULL, TIMESTAMP '2024-01-01 00:00:00')
INSERT INTO gen2 (id, k, x, n, d, e, f, s, b, dt, ts) VALUES (4, 1, 0, 5, 1.2, 0.004, -2e0, '07', TRUE, NULL, TIMESTAMP '2024-02-29 23:59:59.999'), (5, 0, NULL, -1, NULL, 1.25, -0.5e0, 'a', NULL, NULL, NULL)
INSERT INTO gen2 (id, k, x, n, d, e, f, s, b, dt, ts) VALUES (1, 3, 5, 1, NULL, -1.999, 7.75e0, NULL, TRUE, NULL, TIMESTAMP '1970-01-01 00:00:00')
INSERT INTO gen2 (id, k, x, n, d, e, f, s, b, dt, ts) VALUES (2, 1, NULL, -1, 0.004, 2.0, 7.75e0, 'é', TRUE, NULL, TIMESTAMP '2024-01-31 00:00:00'), (3, 0, NULL, 60, NULL, 1.23, 2e0, NULL, TRUE, NULL, TIMESTAMP '2024-01-31 00:00:00')
CREATE TABLE gen3 (id BIGINT NOT NULL, k BIGINT, x TINYINT, n TINYINT, e DECIMAL(5,1), s VARCHAR, b BOOLEAN NOT NULL, dt DATE NOT NULL, PRIMARY KEY (b, id))
INSERT INTO gen3 (id, k, x, n, e, s, b, dt) VALUES (1, NULL, 5, 7, 1.234, NULL, TRUE, DATE '1969-12-31')
SELECT t1.id FROM gen1 AS t1 WHERE (t1.b IS NOT NULL)
SELECT t1.x AS c3, t1.s, max(t1.dt) OVER (PARTITION BY t2.id, t1.n ORDER BY t1.w NULLS LAST, t2.dt) AS c4 FROM gen0 AS t1 FULL JOIN gen0 AS t2 ON ((t2.ts < t1.ts) AND (t2.s NOT ILIKE 'a_')) WHERE ('a' = t1.s)
SELECT min(t1.ts), min(t1.f) FROM gen1 AS t1
SELECT max(t1.s) AS c2 FROM gen1 AS t1
SELECT 'abcdefghijklmn', t1.e, t1.id FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.ts IN (TIMESTAMP '1969-12-31 18:00:00', TIMESTAMP '1969-12-31 18:00:00', TIMESTAMP '2024-01-31 00:00:00'))
SELECT t1.id FROM gen2 AS t1 WHERE (t1.s !~ 'a$')
SELECT min(t1.x) AS c2, min(t1.x) AS c3 FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.s IN ('a', 'a_c'))
SELECT 10, (-0.5e0) FROM gen2 AS t1 ORDER BY 2, 1 LIMIT 5
SELECT min(t1.x) AS c2, min(t1.x) AS c3, count(t1.x) AS c4 FROM gen2 AS t1 WHERE ((t1.dt - INTERVAL '1 year') IS NULL)
SELECT t1.e, t1.ts FROM gen0 AS t1 WHERE (t1.s IS NULL) ORDER BY 2
SELECT count((q1.k - q1.k)) FROM (VALUES ((-7), (-7)), (2, (-1)), (60, (-1)), (10, 7)) AS q1(k, v) LEFT JOIN gen2 AS t2 ON ((q1.v = t2.n) AND (NOT CASE q1.k WHEN 12 THEN TRUE END)) HAVING ((count((q1.k - q1.k)) % 2) < count((q1.k - q1.k)))
SELECT ((t1.n % 100) + 10) AS c2, CASE t1.d WHEN 1.5 THEN t1.s WHEN CAST(NULL AS DECIMAL(10,3)) THEN t1.w ELSE t1.w END AS c3, t1.dt FROM gen0 AS t1 WHERE (NOT FALSE) ORDER BY c3 NULLS FIRST
SELECT t1.id AS c2, ((t1.ts - INTERVAL '12 hours') < TIMESTAMP '2024-01-31 00:00:00') AS c3, (nullif(t1.id, t1.k) NOT IN (0)) AS c4, FALSE AS c5, (t1.ts IS NULL) AS c6, (t1.id >= NULL) AS c7, (t1.id = 10) AS c8, CASE WHEN (t1.f IS NULL) THEN t1.ts ELSE CAST(NULL AS TIMESTAMP) END AS c9, greatest(t1.k, 7) AS c10 FROM gen1 AS t1
SELECT min(t1.e) FROM gen2 AS t1 WHERE nullif(t1.b, t1.b)
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.s NOT ILIKE 'A%')
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (CAST(t1.ts AS TIMESTAMP(0)) = TIMESTAMP '2024-02-29 23:59:59.999')
SELECT t1.x AS c3, t2.b, rank() OVER (PARTITION BY t1.d, t2.k ORDER BY t2.n DESC NULLS LAST, extract(day FROM t2.dt) DESC) AS c4, lag(t2.s, 0) OVER (PARTITION BY t1.e, t2.s ORDER BY t1.id, t2.id) AS c5 FROM gen2 AS t1 LEFT JOIN gen2 AS t2 ON FALSE WHERE (t2.s !~* '^a')
SELECT min(q3.k) FROM (SELECT extract(year FROM t1.dt) AS k, t1.x AS c2 FROM gen0 AS t1 ORDER BY t1.dt DESC NULLS FIRST, c2, 1 DESC NULLS LAST LIMIT 3) AS q3 ORDER BY 1 DESC LIMIT 0
SELECT least(q3.c2, q3.c2) AS c8, q3.f, floor(q7.c5) AS c9, q7.c5 AS c10 FROM (SELECT (t1.s || t1.s) AS c2, t1.b, t1.f FROM gen1 AS t1 ORDER BY c2 DESC, f DESC, b NULLS FIRST LIMIT 1 OFFSET 0) AS q3 CROSS JOIN (SELECT t4.f AS c5, CAST(NULL AS TIMESTAMP) AS c6 FROM gen1 AS t4) AS q7
SELECT t1.s, t1.b, t1.s FROM gen1 AS t1 WHERE (CAST(t1.ts AS TIMESTAMP) IS NULL) GROUP BY t1.s, t1.b HAVING (t1.b BETWEEN FALSE AND t1.b) ORDER BY 2 NULLS FIRST, 1 NULLS FIRST, 3 LIMIT 1
SELECT t3.ts FROM gen0 AS t1 JOIN gen2 AS t2 ON (((t1.k * t1.k) IS NOT DISTINCT FROM t2.id) AND (NULL = 1)) JOIN gen1 AS t3 ON (t2.id IS NOT DISTINCT FROM t3.id) ORDER BY ts
SELECT last_value(t1.ts ORDER BY (t1.dt - DATE '2024-01-01'), t1.ts DESC) FROM gen0 AS t1 ORDER BY 1 NULLS LAST
SELECT (-7) AS c3, t2.id AS c4, (t2.k + t1.k) AS c5, t1.s FROM gen1 AS t1 FULL JOIN gen1 AS t2 USING (k) WHERE ((t2.s NOT IN ('a%', 'A', 'b', 'abc', 'b', '-2')) OR (t2.s = 'abc'))
SELECT max(t1.k) FILTER (WHERE (CAST(t1.k AS VARCHAR) NOT IN ('A', 'A'))) AS c2, max(t1.k) FILTER (WHERE (abs(t1.k) < NULL)) AS c3 FROM gen1 AS t1 EXCEPT ALL SELECT (-2) AS c5, q4.k AS c6 FROM (VALUES (4, 'b'), (12, 'ba'), (2, '1'), (10, 'a')) AS q4(k, v) ORDER BY c3 NULLS LAST, 1 LIMIT 2 OFFSET 2
SELECT k AS c5, (- t2.f) AS c6 FROM gen2 AS t1 JOIN gen2 AS t2 USING (k) WHERE (t1.b <> t2.b)
SELECT (-1.25), extract(day FROM t3.dt), t2.f FROM (VALUES ((-2), 1.995), (3, (-0.5)), ((-2), 10.75), ((-7), 1.0)) AS q1(k, v) LEFT JOIN (gen1 AS t2 LEFT JOIN gen2 AS t3 ON ((t3.x = t2.id) AND ((2 <> t2.k) OR (t2.k NOT IN (4, NULL))))) ON (q1.k = t3.k)
SELECT t1.dt, t1.dt FROM gen3 AS t1 GROUP BY t1.dt
SELECT max(DISTINCT (t1.k <= 3)) AS c6, count(t1.id) AS c7 FROM gen1 AS t1 WHERE (t1.k NOT IN (SELECT (SELECT max(t3.n) AS c4 FROM gen2 AS t3 HAVING coalesce(TRUE, TRUE, TRUE)) AS c5 FROM gen3 AS t2)) ORDER BY c7, c6 LIMIT 5 OFFSET 1
SELECT max(((-0.5e0) * t1.f)) AS c2, max(t1.f) AS c3 FROM gen2 AS t1
SELECT t1.id, (0 IS DISTINCT FROM t1.k), ((t1.s LIKE 'a%') IS NOT TRUE), (NOT (t1.ts = TIMESTAMP '2024-02-29 23:59:59.999')), ((t1.s || t1.w) ILIKE t1.w), (t1.w < 'abcdefghijklmn'), (t1.s NOT ILIKE 'a%'), (1.2 + t1.d), CAST(FALSE AS BIGINT) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.f = t1.f)
SELECT t1.id FROM gen2 AS t1 WHERE ((t1.s !~ '^ab?$') IS NOT TRUE)
SELECT 2 AS c2 FROM gen2 AS t1
SELECT first_value(q5.c4 ORDER BY q5.c4) AS c6, max((q5.c3 - INTERVAL '1 second')) AS k FROM (SELECT date_trunc('year', t1.ts) AS c3, CAST(t1.dt AS TIMESTAMP) AS c4, t2.w FROM gen0 AS t1 JOIN gen0 AS t2 ON (t2.w = t1.s)) AS q5 WHERE (q5.c4 <= NULL)
WITH w1 AS (SELECT max(t2.s) AS c3 FROM gen1 AS t2 UNION ALL SELECT string_agg(t4.s, ',' ORDER BY t4.ts NULLS FIRST, t4.s) AS c5 FROM gen1 AS t4 WHERE (CAST(t4.f AS INT) NOT IN (CAST(NULL AS INT), 0)) GROUP BY t4.id, t4.f) SELECT max(t6.ts) AS c7, sum((t6.n % 100)) AS c8 FROM gen0 AS t6 WHERE (CAST(t6.e AS TINYINT) IN (3))
SELECT t1.id FROM gen2 AS t1 WHERE (t1.s NOT IN ('1', 'abcdefghijklmz', 'ab', '-2', '', 'ab', NULL, t1.s))
SELECT min((t1.x * t1.x)) AS c2 FROM gen0 AS t1 ORDER BY c2 DESC LIMIT 0
SELECT min(t1.d), max((t1.d + t1.d)) FROM gen0 AS t1
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE ((- t1.k) BETWEEN 3 AND 2)
SELECT t1.k AS x, upper(t1.s) AS c2 FROM gen1 AS t1 UNION ALL SELECT grouping(t3.s) AS c4, max(t3.s) AS c5 FROM gen0 AS t3 GROUP BY ROLLUP (t3.s) ORDER BY x DESC NULLS FIRST, c2 NULLS FIRST LIMIT 1
SELECT t1.f, t1.id, t1.f, t1.s FROM gen1 AS t1 WHERE (t1.b <= FALSE) ORDER BY 2 DESC NULLS LAST, 1 NULLS FIRST, 4 DESC
SELECT TRUE AS c2, 5 AS c3, t1.k FROM gen0 AS t1 WHERE (t1.n <> 2) ORDER BY c3 NULLS LAST, 1, 3 LIMIT 5
SELECT CAST(t1.ts AS DATE) AS c3 FROM gen0 AS t1 CROSS JOIN gen1 AS t2 WHERE coalesce(((t1.id - 4) NOT IN (7, 1)), FALSE, t2.b)
SELECT t2.n AS s, sum(t2.x) AS c3 FROM gen2 AS t1 LEFT JOIN gen0 AS t2 USING (k) GROUP BY t2.n HAVING (sum(t2.x) IS NULL)
SELECT t2.d, min(t1.s), grouping(t2.d), CAST(t2.ts AS TIMESTAMP(0)) FROM gen1 AS t1 FULL JOIN gen0 AS t2 USING (k) WHERE ((t1.b < TRUE) > FALSE) GROUP BY ROLLUP (t2.d, t2.ts) HAVING (CAST(t2.d AS DECIMAL(4,1)) IN ((-1.3), 2.0))
SELECT id AS c3 FROM gen0 AS t1 FULL JOIN gen0 AS t2 USING (id)
SELECT t1.k, t1.id, (t1.ts + (t1.x % 40) * INTERVAL '1 day'), t1.dt FROM gen0 AS t1 ORDER BY t1.x, 3 NULLS FIRST, 2 DESC NULLS LAST, 4 DESC, 1 LIMIT 5 OFFSET 1
SELECT ltrim(t1.s), CAST(t1.d AS DECIMAL(10,3)) FROM gen0 AS t1 WHERE (t1.dt <= DATE '2024-01-01')
SELECT 0.004, abs(t1.n) FROM gen2 AS t1 WHERE nullif(t1.b, FALSE)
SELECT (t1.k * 3) AS c2, (t1.f > (-2e0)) AS c3, t1.k, CAST(t1.ts AS TIMESTAMP(3)) AS c4 FROM gen1 AS t1 WHERE (t1.id NOT IN (4, 2, 1.234, 1))
SELECT max(coalesce(t1.e, t1.e, t1.e)), max(t1.e), max(t1.e) FROM gen0 AS t1 WHERE (CAST(t1.e AS DECIMAL(20,2)) >= 1.239)
SELECT q6.c3 AS x, (q6.c5 * (-1)) AS c7 FROM gen1 AS t1 CROSS JOIN LATERAL (SELECT t2.w AS c3, t2.ts AS c4, t2.k AS c5 FROM gen0 AS t2 WHERE ((t1.id = t2.id) AND (t2.d = 1.250))) AS q6 WHERE (CAST(q6.c5 AS DECIMAL(10,0)) >= 3.0)
SELECT t1.id FROM gen0 AS t1 WHERE (t1.x < t1.d)
SELECT (t2.f + t2.f) AS c4, count(*) AS c5, count(*) AS c6 FROM gen3 AS t1 JOIN (gen1 AS t2 FULL JOIN gen2 AS t3 ON ((t2.k = t3.x) OR (t2.k = t3.k))) ON ((t3.n = t1.k) AND (t1.b >= TRUE)) WHERE (NOT (t1.dt <> t3.dt)) GROUP BY (t2.f + t2.f), (t2.b < t2.b)
SELECT t1.id FROM gen1 AS t1 WHERE (t1.id BETWEEN NULL AND t1.k)
SELECT bool_or((1.2 > CAST(t1.f AS DECIMAL(10,0)))) AS c4 FROM gen2 AS t1 WHERE ((SELECT lower(t2.s) AS c3 FROM gen1 AS t2 WHERE (t1.n > t2.k) ORDER BY c3 DESC LIMIT 1) BETWEEN 'b' AND 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbc')
SELECT count(*) FROM (SELECT t2.b, t2.b FROM gen1 AS t2 CROSS JOIN gen0 AS t3 WHERE ((t3.n = 9223372036854775806) OR (t3.n < 7)) LIMIT 20 OFFSET 0) AS q1 ORDER BY 1 NULLS FIRST
SELECT t1.dt, t1.w AS c2, FALSE AS c3 FROM gen0 AS t1 GROUP BY t1.dt, t1.w HAVING (CAST(t1.dt AS TIMESTAMP) <> TIMESTAMP '2025-06-15 06:00:00')
WITH w1 AS (SELECT lower(t2.s) AS c3, t2.f AS c4, count(*) FILTER (WHERE (t2.s IS NOT NULL)) AS c5, 2e0 AS c6 FROM gen1 AS t2 WHERE (1 < t2.k) GROUP BY lower(t2.s), t2.f ORDER BY 1, 2, 3, 4 LIMIT 3) SELECT 1 FROM w1 AS q7 WHERE coalesce(FALSE, FALSE)
SELECT t1.id AS c2, (TRUE <> t1.b) AS c3, (CAST(t1.f AS DECIMAL(20,2)) > 1.00) AS c4, CASE WHEN (t1.f IS NOT NULL) THEN t1.b ELSE t1.b END AS c5, (t1.f BETWEEN 2.5e0 AND t1.f) AS c6, (CAST(t1.id AS DOUBLE) < 2.5e0) AS c7, (t1.x NOT IN (7, t1.x)) AS c8, concat_ws('-', t1.s, t1.s) AS c9, CAST(t1.ts AS DATE) AS c10 FROM gen2 AS t1
SELECT t1.id, rank() OVER (PARTITION BY (10.75 * t1.d) ORDER BY t1.x DESC NULLS FIRST) FROM gen0 AS t1 WHERE (TRY_CAST(t1.id AS SMALLINT) IS DISTINCT FROM t1.x)
SELECT t1.id AS c2, (2.000 > t1.d) AS c3, (t1.b BETWEEN TRUE AND FALSE) AS c4, (t1.x = 5) AS c5, ((t1.id < 2.5e0) AND (t1.n = 7)) AS c6, (t1.s LIKE t1.s) AS c7, (coalesce(t1.s, t1.s) !~ '^$') AS c8, concat_ws('-', CASE WHEN least(t1.b, t1.b) THEN t1.s ELSE t1.s END, 'abcdefghijklmz') AS c9, (t1.x * t1.n) AS c10 FROM gen2 AS t1
SELECT TRY_CAST(sum(t1.k) FILTER (WHERE (NOT (t1.f IN (NULL, 2.5e0)))) AS TINYINT) FROM gen0 AS t1 RIGHT JOIN (SELECT CAST(NULL AS INT) AS k, q4.f, 60e0 AS c5, q4.f FROM (SELECT t2.f, CAST(1.2 AS SMALLINT) AS c3 FROM gen1 AS t2) AS q4 ORDER BY k DESC, c5 DESC, 4, 2 LIMIT 100 OFFSET 1) AS q6(v0, v1, v2, v3) ON (1 = 1)
SELECT min(t1.f) FILTER (WHERE (CAST(t1.ts AS TIMESTAMP) IS NOT DISTINCT FROM DATE '2024-02-01')) AS c3, max(t2.ts) AS k FROM gen1 AS t1, gen1 AS t2 WHERE (t1.k >= t2.k)
SELECT TRUE, CAST(t1.b AS VARCHAR), (t1.id + t1.k), 60 FROM gen1 AS t1
SELECT t2.e, t2.f, max(t1.b) OVER (PARTITION BY t1.b, t2.x ORDER BY (t2.x * t2.x) NULLS FIRST, t1.id NULLS LAST, t2.id DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 3 FOLLOWING) AS c3 FROM gen1 AS t1 JOIN gen0 AS t2 ON (t2.ts = CAST(t1.ts AS TIMESTAMP(0))) ORDER BY e DESC NULLS LAST, 2, 3 LIMIT 5
SELECT ntile(3) OVER (PARTITION BY t1.k ORDER BY t1.id DESC NULLS LAST), 60 FROM gen0 AS t1 ORDER BY 1 NULLS LAST, 2 LIMIT 1
SELECT coalesce(t1.ts, CAST(NULL AS TIMESTAMP), TIMESTAMP '2024-01-31 12:30:45.123') AS c2, ((t1.k - 1) % nullif(t1.k, 0)) AS c3, t1.k AS c4 FROM gen1 AS t1 WHERE (NOT (t1.s ~ 'b.*a')) ORDER BY t1.s DESC, c4, 1, 2 LIMIT 1
SELECT id AS c4 FROM gen0 AS t1 RIGHT JOIN gen1 AS t2 USING (id) WHERE (CAST(t1.f AS INT) >= 1) ORDER BY 1 DESC LIMIT 5
SELECT max(t1.b) FROM gen1 AS t1 WHERE (nullif(t1.k, 4) IS DISTINCT FROM (- t1.id))
SELECT sum(q3.c2) OVER (ORDER BY q3.c2 GROUPS BETWEEN 1 PRECEDING AND 1 PRECEDING) AS c4, sum(q3.c2) OVER (ORDER BY q3.c2 GROUPS BETWEEN 1 PRECEDING AND 1 PRECEDING) AS c5 FROM (SELECT t1.f AS c2 FROM gen1 AS t1) AS q3 ORDER BY 1, 2 LIMIT 1
WITH w1 AS (SELECT min(t2.b) AS c3, min(t2.n) FILTER (WHERE (NOT (t2.b <> t2.b))) AS c4 FROM gen3 AS t2) SELECT q5.c3, q5.c3, (greatest(q6.c4, 7) * CAST(q5.c4 AS INT)) FROM w1 AS q5 FULL JOIN w1 AS q6 ON ((q6.c4 = q5.c4) AND (q6.c3 IS NOT DISTINCT FROM q5.c3)) WHERE (((CAST(q6.c4 AS BIGINT) * q5.c4) < 126) IS NOT UNKNOWN)
SELECT DISTINCT t1.b AS c2, abs(t1.k) AS c3, t1.id AS c4, t1.k FROM gen1 AS t1 WHERE (ceil(t1.f) = (-2e0))
SELECT max(t1.ts) FILTER (WHERE (t1.s >= 'a')) AS c2 FROM gen1 AS t1
SELECT t1.w, t1.f FROM gen0 AS t1 WHERE (nullif(t1.d, (-0.5)) = 1.234) ORDER BY t1.d, 1 NULLS LAST, 2
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (((t1.f NOT IN ((-0.5e0), 1.25e0)) AND (1.5e0 < t1.f)) IS NOT TRUE)
SELECT t1.id FROM gen2 AS t1 WHERE CAST(NULL AS BOOLEAN)
SELECT t1.id FROM gen0 AS t1 WHERE (t1.n >= 4)
SELECT min(((q6.c5 % 100) % nullif(7, 0))) AS c7 FROM (SELECT (-1) AS id, (2 + q4.c3) AS c5 FROM (SELECT t1.f, t1.id AS c2, min(t1.id) AS c3 FROM gen1 AS t1 GROUP BY t1.f, t1.id) AS q4) AS q6
SELECT t2.ts AS c3 FROM gen2 AS t1 JOIN gen1 AS t2 ON (t1.ts <= t2.ts) WHERE (NOT coalesce(t1.b, TRUE, t2.b))
SELECT t1.b, t1.k, max(t1.s), min(t1.id), count(t1.d) FROM gen2 AS t1 FULL JOIN (SELECT CAST(1.239 AS DOUBLE) AS c3, (t2.id <> (-1)) AS c4 FROM gen1 AS t2 WHERE t2.b) AS q5 ON (q5.c4 = t1.b) GROUP BY t1.b, t1.k HAVING ((min(t1.id) / nullif(min(t1.id), 0)) <= (-0.5e0)) ORDER BY 2 DESC, 4 NULLS LAST, 1
SELECT max((t1.ts - INTERVAL '1 day')) FROM gen1 AS t1
SELECT t8.id, (t8.b IS DISTINCT FROM TRUE) FROM gen1 AS t8 WHERE (t8.s = t8.s)
SELECT k AS c4, t2.id AS c5 FROM gen0 AS t1 JOIN gen1 AS t2 USING (k)
SELECT t1.ts, CASE t1.f WHEN 7.75e0 THEN t1.k ELSE 3 END FROM gen0 AS t1 WHERE (t1.x IS NULL)
SELECT ceil(avg(t1.f)) AS c2, count(*) FILTER (WHERE (t1.ts BETWEEN TIMESTAMP '2024-01-31 00:00:00' AND TIMESTAMP '2024-01-31 00:00:00')) AS c3 FROM gen1 AS t1 WHERE CASE WHEN (t1.ts >= TIMESTAMP '2024-01-31 00:00:00') THEN (t1.f IS NOT NULL) ELSE t1.b END ORDER BY c2, 2 LIMIT 10
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (nullif(t1.w, t1.s) IS NULL)
SELECT t1.id FROM gen1 AS t1 WHERE (t1.b IS NOT DISTINCT FROM t1.b)
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE nullif(t1.b, TRUE)
SELECT t1.n, t1.d, (t1.k % 3), count(t1.d) OVER (PARTITION BY floor(t1.d) ORDER BY t1.n DESC NULLS LAST), t1.d FROM gen2 AS t1 GROUP BY t1.n, t1.d, (t1.k % 3) HAVING ((t1.k % 3) = 2) ORDER BY 5 NULLS FIRST, 2 NULLS LAST, 4 NULLS FIRST, 1, 3 LIMIT 2
SELECT count(coalesce(t1.f, t1.f)) AS c2 FROM gen1 AS t1
WITH w1 AS (SELECT t2.dt AS c3, t2.ts FROM gen0 AS t2 ORDER BY ts DESC NULLS LAST, c3 LIMIT 2) SELECT q4.c3, max(q4.c3) FROM w1 AS q4 GROUP BY q4.c3 HAVING (q4.c3 NOT IN (SELECT q5.c3 AS c6 FROM w1 AS q5))
SELECT round(t1.e, 1) FROM gen3 AS t1 ORDER BY 1 LIMIT 2
SELECT max(t1.s) AS c2, max(t1.s) AS c3 FROM gen1 AS t1 WHERE (t1.b = FALSE)
SELECT max(t1.s) AS c2, count(round(t1.f)) AS c3 FROM gen1 AS t1
SELECT t1.id, (t1.k BETWEEN (-7) AND 10), (t1.s ILIKE 'ab%'), ((coalesce(t1.id, 0) <> (-2)) AND (coalesce(t1.id, 0) NOT IN ((-32768), 7))), (t1.e IS NOT DISTINCT FROM t1.e), (CAST(t1.f AS SMALLINT) > (-1)), (t1.s ILIKE 'A%'), left(t1.s, -1), (t1.e % 1) FROM gen2 AS t1
SELECT ((-7) + t1.k), t1.k, ceil(t1.f) FROM gen1 AS t1 WHERE (t1.k = 2) ORDER BY 2 DESC NULLS FIRST, 1 DESC, 3 LIMIT 2
SELECT t1.b, greatest(t1.s, 'abc') FROM gen2 AS t1 WHERE (EXISTS (SELECT t2.x FROM gen3 AS t2 WHERE ((t1.e = t2.e) AND (t1.k = t2.id)))) ORDER BY t1.s NULLS FIRST, 1 NULLS FIRST, 2
SELECT CAST(t2.k AS SMALLINT), ltrim(concat_ws('-', t2.s, t1.s)) FROM gen1 AS t1 JOIN gen0 AS t2 USING (id)
SELECT t1.id AS c2 FROM gen3 AS t1 WHERE (DATE '2025-06-15' = CAST(t1.dt AS TIMESTAMP))
SELECT DISTINCT t1.id, nullif(t1.f, t1.f), date_trunc('hour', t1.ts) FROM gen1 AS t1 WHERE (((t1.ts + INTERVAL '30 days') IS NULL) OR (t1.s ILIKE '%')) ORDER BY 2 DESC, 1, 3 LIMIT 5
WITH w1 AS (SELECT t2.f, max(t2.s) FILTER (WHERE (t2.ts BETWEEN TIMESTAMP '2024-01-31 00:00:00' AND TIMESTAMP '2025-06-15 06:00:00')) AS c3 FROM gen1 AS t2 GROUP BY t2.f) SELECT coalesce(t4.dt, t4.dt) AS c5, t4.ts, 2.5 AS c6 FROM gen2 AS t4 WHERE (least(t4.b, FALSE) OR (1.25e0 <> t4.f))
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.id IS NOT NULL)
SELECT min((t1.dt - INTERVAL '1 day')), min(t1.dt), min(CASE t1.dt WHEN DATE '2023-12-31' THEN t1.dt ELSE t1.dt END) FROM gen2 AS t1
SELECT t2.id AS k, lead(t2.n) OVER (PARTITION BY t2.f ORDER BY t1.id DESC NULLS FIRST, t2.id NULLS FIRST) AS c3, t2.x FROM gen2 AS t1 FULL JOIN gen2 AS t2 ON TRUE WHERE (NOT (CAST(t1.f AS DECIMAL(20,3)) >= 1.25))
SELECT t1.id AS c2, CASE WHEN (t1.id <> 60) THEN t1.n END AS c3, count(DISTINCT t1.k) AS c4 FROM gen2 AS t1 GROUP BY CUBE (t1.id, CASE WHEN (t1.id <> 60) THEN t1.n END) ORDER BY 1, c3 DESC
SELECT max(t1.n) AS c2, count(*) AS x, min(t1.e) FILTER (WHERE (t1.b IS NOT DISTINCT FROM t1.b)) AS c3 FROM gen3 AS t1
SELECT min(t1.k) AS c2, min(t1.k) AS c3 FROM gen2 AS t1 WHERE (nullif(t1.ts, t1.ts) >= TIMESTAMP '2023-12-31 23:59:59')
SELECT t1.d, lag(t1.dt, 2) OVER (PARTITION BY t2.id, t1.s ORDER BY t1.id NULLS LAST, t2.id DESC) FROM gen0 AS t1, gen2 AS t2 WHERE ((t1.x IS NOT DISTINCT FROM t2.x) AND ((t1.ts >= TIMESTAMP '2024-01-31 00:00:00') OR (t1.w NOT ILIKE 'A%')))
SELECT t1.w FROM gen0 AS t1 LEFT ANTI JOIN gen2 AS t2 ON (1 = 1) GROUP BY t1.w
SELECT max(t1.ts) AS c2, min(t1.f) AS c3 FROM gen0 AS t1
SELECT t1.id, t1.id, sum(DISTINCT t1.d) OVER (PARTITION BY t1.e ORDER BY lower(t1.w) DESC, t1.id DESC NULLS LAST ROWS BETWEEN CURRENT ROW AND 3 FOLLOWING) FROM gen0 AS t1 ORDER BY 1 DESC NULLS LAST, 3 NULLS LAST, 2 LIMIT 2 OFFSET 5
WITH w1 AS (SELECT least(t2.id, 4) AS c3, CAST(t2.id AS INT) AS c4, (1 * t2.k) AS s FROM gen1 AS t2 WHERE greatest(t2.b, t2.b, t2.b) ORDER BY 3 DESC NULLS LAST) SELECT q5.s, q5.c3, (- q5.c3) FROM w1 AS q5 WHERE (q5.s < 3) ORDER BY 2 DESC NULLS LAST, 3, 1 DESC LIMIT 100 OFFSET 5
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE (t1.ts < TIMESTAMP '2025-06-15 06:00:00')
SELECT (t2.e = (-0.5e0)), t1.b, t2.x, max(t2.n), max(t1.dt), sum(t2.e) FILTER (WHERE (t2.x < t2.k)), max(t2.n) FROM gen3 AS t1 JOIN gen2 AS t2 ON ((t2.id = t1.id) AND (NOT (t2.dt <= DATE '2024-02-29'))) GROUP BY (t2.e = (-0.5e0)), t1.b, t2.x
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.ts IS NOT NULL)
SELECT min(t2.ts), max(t2.ts), min(t2.ts) FROM gen1 AS t1 LEFT JOIN gen2 AS t2 ON ((t1.k = t2.n) AND (t1.f IS NOT DISTINCT FROM 0e0)) WHERE (t1.ts BETWEEN TIMESTAMP '2024-01-31 00:00:00' AND CAST(t1.ts AS TIMESTAMP))
SELECT k AS c4 FROM gen2 AS t1 FULL JOIN gen1 AS t2 USING (k) ORDER BY c4 LIMIT 2
SELECT t1.k, CAST(t1.k AS DOUBLE), CAST(t2.e AS INT), length(t1.s) FROM gen1 AS t1 LEFT JOIN gen2 AS t2 ON (t2.id = t1.k) WHERE TRUE ORDER BY t1.s, 1, 3 NULLS FIRST, 2, 4
SELECT t1.id, (t1.e IN (1.2)), (t1.id >= 2), (t1.n > t1.k), ends_with(coalesce(t1.s, t1.s), CAST(t1.id AS VARCHAR)), (t1.id IN (2, 2)), (t1.n = t1.x), CAST(TIMESTAMP '2024-01-01 00:00:00.5' AS DATE), (TRUE = t1.b) FROM gen3 AS t1
SELECT q3.c2 AS c6, CASE WHEN (q3.c2 IS NULL) THEN CAST(q3.c2 AS REAL) WHEN (q3.c2 NOT IN (2.5e0, 1e0)) THEN q3.c2 ELSE (-2e0) END AS c7 FROM (SELECT sum((t1.f * t1.f)) AS c2 FROM gen1 AS t1) AS q3 WHERE (10 NOT IN (SELECT (t4.id % 5) AS c5 FROM gen2 AS t4))
SELECT DATE '2024-01-01' AS c2 FROM gen3 AS t1 WHERE (NOT ((-2) <= CAST(t1.b AS INT))) ORDER BY 1 LIMIT 3
SELECT t1.id AS c2 FROM gen0 AS t1 WHERE (t1.s !~ '^(a|b)$')
-- new database
CREATE TABLE gen0 (id INT, k BIGINT, n SMALLINT NOT NULL, f REAL NOT NULL, s VARCHAR, w VARCHAR, b BOOLEAN NOT NULL, dt DATE)
INSERT INTO gen0 (id, k, n, f, s, w, b, dt) VALUES (1, 2, 60, 2.5e0, 'abc', 'a', FALSE, DATE '2024-01-01'), (2, 4, 60, 1e0, '', 'abcdefghijklmn', FALSE, DATE '2023-12-31'), (3, NULL, 4, 1.5e0, 'b', 'a', FALSE, DATE '2023-12-31'), (4, 2, 3, 0.25e0, 'b', '-2', TRUE, DATE '2024-02-29'), (5, 4, 3, 1.5e0, ' a ', 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', TRUE, DATE '2023-12-31'), (6, NULL, 1, 7.75e0, 'a%', 'b', FALSE, DATE '2023-12-31')
INSERT INTO gen0 (id, k, n, f, s, w, b, dt) VALUES (7, 1, 5, 1.25e0, NULL, 'b', TRUE, DATE '2024-02-29')
INSERT INTO gen0 (id, k, n, f, s, w, b, dt) VALUES (8, 0, -7, 1.25e0, 'a_c', 'é', FALSE, DATE '2024-01-01'), (9, 0, 32767, 2e0, 'b', 'a b', FALSE, NULL), (10, 0, 2, 1.5e0, '', 'é', TRUE, DATE '2024-02-29'), (11, 3, -7, 1.25e0, 'ba', 'b', TRUE, DATE '2023-12-31'), (12, 4, 1, 0.25e0, '12', 'é', TRUE, DATE '2023-12-31')
INSERT INTO gen0 (id, k, n, f, s, w, b, dt) VALUES (13, 0, 7, 7.75e0, NULL, 'abcdefghijklmn', FALSE, DATE '2024-02-29'), (14, 2, 3, 2.5e0, NULL, 'ab', FALSE, DATE '2023-12-31'), (15, 4, -7, 7.75e0, '07', 'abcdefghijklmz', FALSE, DATE '2024-01-01'), (16, 0, -2, 0.25e0, 'abcdefghijklmn', '', FALSE, DATE '2023-12-31'), (17, 1, 4, 7.75e0, 'a b', 'A', FALSE, NULL), (18, NULL, 2, 1e0, 'a%', 'a%', TRUE, DATE '2024-01-01')
CREATE TABLE gen1 (id BIGINT, k BIGINT, x TINYINT, n TINYINT, e DECIMAL(7,2) NOT NULL, s VARCHAR NOT NULL, w VARCHAR, dt DATE, ts TIMESTAMP(6))
INSERT INTO gen1 (id, k, x, n, e, s, w, dt, ts) VALUES (1, 4, 4, 12, 2.5, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', 'b', DATE '1970-01-01', NULL), (2, 1, 0, 12, 1.239, '-2', NULL, NULL, TIMESTAMP '2023-12-31 23:59:59'), (3, 3, -2, NULL, 1.239, 'a', 'a%', DATE '1970-01-01', TIMESTAMP '1969-12-31 18:00:00'), (4, 1, 2, 7, 1.5, 'ba', 'a b', NULL, TIMESTAMP '2024-01-31 12:30:45.123'), (5, 0, 5, 7, 1.5, 'a', 'a', DATE '2024-01-31', TIMESTAMP '1970-01-01 00:00:00'), (6, 2, 7, 7, 1.239, '12', NULL, NULL, NULL), (7, 2, 5, NULL, 2.5, 'a b', 'é', NULL, TIMESTAMP '2024-02-29 23:59:59.999'), (8, 3, -1, 7, 1.239, 'a_c', 'abc', DATE '2024-01-31', TIMESTAMP '2023-12-31 23:59:59'), (9, 1, -1, 12, 1.5, 'a', 'a', DATE '2024-01-31', NULL), (10, 4, 5, 12, 2.5, '12', NULL, DATE '2024-01-31', NULL), (11, 2, -1, 12, 1.239, 'abcdefghijklmn', '-2', DATE '2023-12-31', TIMESTAMP '2024-02-29 23:59:59.999'), (12, 3, 1, 12, 2.5, 'b', 'ba', DATE '2024-01-31', NULL), (13, 3, 4, NULL, 1.239, '', NULL, NULL, NULL)
INSERT INTO gen1 (id, k, x, n, e, f, s, w, dt, ts) VALUES (14, NULL, -7, 12, 1.239, 2.5e0, '1', '', NULL, NULL)
CREATE TABLE gen2 (id BIGINT NOT NULL, k BIGINT, x BIGINT, d DECIMAL(10,3), e DECIMAL(5,1), s VARCHAR, ts TIMESTAMP(3), PRIMARY KEY (id))
INSERT INTO gen2 (id, k, x, d, e, s, ts) VALUES (1, 1, -2, 1.23, 1.0, 'abc', TIMESTAMP '2024-01-01 00:00:00')
INSERT INTO gen2 (id, k, x, d, e, f, s, ts) VALUES (3, 1, NULL, NULL, 1.2, -2e0, NULL, TIMESTAMP '2024-01-01 00:00:00'), (4, 1, 4, 1.234, 1.2, 0e0, NULL, TIMESTAMP '1969-12-31 18:00:00')
INSERT INTO gen2 (id, k, x, d, e, f, s, ts) VALUES (5, 4, 12, NULL, 1.2, 7.75e0, '1', TIMESTAMP '2023-12-31 23:59:59'), (6, 4, 60, 1.234, 1.2, 2.5e0, NULL, TIMESTAMP '1969-12-31 18:00:00'), (7, 4, NULL, 0.004, 1.0, 0.25e0, 'b', TIMESTAMP '2024-02-29 23:59:59.999'), (8, 0, 3, 10.75, NULL, 2e0, NULL, TIMESTAMP '2024-01-01 00:00:00.5'), (9, 1, NULL, -1.25, 1.0, 0.25e0, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba', TIMESTAMP '1969-12-31 18:00:00'), (10, 2, NULL, 2.0, 1.2, 1e0, NULL, TIMESTAMP '2024-01-31 12:30:45.123')
INSERT INTO gen2 (id, k, x, d, e, f, s, ts) VALUES (2, NULL, NULL, NULL, NULL, NULL, NULL, NULL)
CREATE TABLE gen3 (id BIGINT NOT NULL, k INT, x INT, n SMALLINT, e DECIMAL(5,1), f DOUBLE, s VARCHAR NOT NULL, dt DATE, PRIMARY KEY (id))
INSERT INTO gen3 (id, k, x, n, e, f, s, dt) VALUES (1, 3, 7, 60, 1.5, NULL, 'abc', NULL)
INSERT INTO gen3 (id, k, x, n, e, f, s, dt) VALUES (1, 1, 4, 1, 1.239, NULL, 'a_c', NULL)
SELECT CAST(t1.e AS SMALLINT), 1.5e0, 12 FROM gen3 AS t1 WHERE (EXISTS (SELECT min(t2.id) AS c3 FROM gen0 AS t2 WHERE ((t2.n IS NOT DISTINCT FROM t1.n) AND (t2.k <= t1.k)) GROUP BY CAST(t2.dt AS VARCHAR), t2.b)) ORDER BY 2 DESC NULLS LAST, 3, 1
SELECT min(t1.n) FILTER (WHERE (t1.n BETWEEN 0 AND t1.n)), min(t1.n) FROM gen1 AS t1 ORDER BY 2 DESC NULLS LAST
SELECT t1.dt AS c2 FROM gen1 AS t1 WHERE ((3 <> t1.k) = TRUE) ORDER BY c2 DESC
SELECT CASE t1.x WHEN (-1) THEN t1.ts WHEN (-1) THEN TIMESTAMP '1970-01-01 00:00:00' ELSE TIMESTAMP '2024-01-01 00:00:00.5' END FROM gen1 AS t1 WHERE CAST(NULL AS BOOLEAN)
SELECT t2.id, t2.id, 3e0 FROM gen0 AS t1 LEFT JOIN gen2 AS t2 ON ((t1.s = t2.s) AND (greatest(t1.id, t1.id) = t2.k)) ORDER BY 2 NULLS LAST, 3
SELECT t3.s, ntile(3) OVER (PARTITION BY (t3.x % 1), t2.x ORDER BY t1.id, t2.id DESC, t3.id) AS x, t1.x AS c4 FROM gen3 AS t1 LEFT JOIN gen2 AS t2 ON (t1.id = t2.x) LEFT JOIN gen2 AS t3 ON ((t1.x = t3.x) AND (t1.e NOT IN (1.2, 1.2))) ORDER BY c4 DESC
SELECT substr(q4.c3, 1, 1) AS s FROM (SELECT string_agg(t2.s, ',' ORDER BY CASE WHEN nullif(FALSE, FALSE) THEN t2.ts ELSE t1.ts END NULLS LAST, t2.s DESC) AS c3 FROM gen2 AS t1 JOIN gen2 AS t2 ON (t1.f = t2.f)) AS q4 GROUP BY GROUPING SETS ((substr(q4.c3, 1, 1)), (substr(q4.c3, 1, 1))) ORDER BY s LIMIT 3
SELECT t1.id, (t1.e IN (1.0, 0.0)), (CAST(t1.ts AS TIMESTAMP(6)) IS NOT DISTINCT FROM TIMESTAMP '1969-12-31 18:00:00'), (t1.f IS NULL), (t1.e IS NOT NULL), (t1.s NOT ILIKE 'a%c'), ends_with(t1.s, '12'), CASE WHEN (t1.e <> 1.2) THEN t1.x ELSE (t1.k + t1.id) END, date_trunc('minute', t1.ts) FROM gen2 AS t1
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE ((t1.k % nullif(5, 0)) > 2)
SELECT t1.s, count(t1.n), last_value(t1.dt ORDER BY (t1.w NOT ILIKE '_') NULLS LAST, t1.dt) FILTER (WHERE (CAST(t1.dt AS TIMESTAMP(3)) IN (DATE '2024-01-01', TIMESTAMP '2024-01-31 00:00:00', NULL))), first_value(t1.f ORDER BY t1.b, t1.f DESC), grouping(t1.s) FROM gen0 AS t1 GROUP BY ROLLUP (t1.s)
SELECT max(t1.dt) FILTER (WHERE (t1.dt IS NOT DISTINCT FROM DATE '2025-06-15')) AS c2, min(t1.dt) AS c3, max(t1.dt) AS c4 FROM gen1 AS t1
SELECT t1.f, t1.id, t2.x FROM gen1 AS t1 JOIN gen2 AS t2 ON (((t1.id / nullif(t1.id, 0)) <> t2.k) AND ((CAST(t2.id AS VARCHAR) >= 'a%') IS TRUE)) WHERE ((t1.k - (-2)) IS NOT NULL)
SELECT sum(DISTINCT t1.f) FILTER (WHERE (lower(t1.s) <= t1.s)), sum((t1.f * t1.f)) FILTER (WHERE (10 IS NOT DISTINCT FROM t1.id)), min(DISTINCT t1.x) FROM gen2 AS t1 HAVING ((min(DISTINCT t1.x) IS NOT NULL) IS NOT TRUE)
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (CAST(t1.f AS TINYINT) <= 2)
SELECT max(t1.e), min(CAST(t1.e AS DECIMAL(20,2))) FROM gen1 AS t1 JOIN gen0 AS t2 ON (t1.w = t2.w) ORDER BY 1, 2 NULLS FIRST LIMIT 10
WITH w1 AS (SELECT sum(t3.k) AS c4, min(t3.f) AS c5 FROM gen0 AS t2 RIGHT JOIN gen0 AS t3 ON (t2.w IS NOT DISTINCT FROM t3.w) WHERE FALSE) SELECT min(q6.c5) AS c7 FROM w1 AS q6 WHERE ((q6.c4 NOT IN (10, NULL)) OR (q6.c4 <= 4)) ORDER BY c7 DESC
SELECT t1.id FROM gen0 AS t1 WHERE (concat(t1.w, t1.s) < t1.s)
SELECT 1.25e0 FROM gen0 AS t1 JOIN gen0 AS t2 ON (t2.k = t1.k) WHERE ((t2.s || t2.w) LIKE 'a%') ORDER BY 1 DESC LIMIT 3
SELECT t1.x, t1.f, CAST(t1.ts AS TIMESTAMP(0)), t1.e FROM gen2 AS t1 WHERE (t1.ts IS NULL)
SELECT min(t1.f) AS c2, max(trunc(t1.f)) AS c3 FROM gen1 AS t1
SELECT k FROM gen0 AS t1 FULL JOIN gen1 AS t2 USING (k)
SELECT t1.dt AS c2, min(t1.n) OVER (PARTITION BY (t1.k | (-7)) ) AS c3 FROM gen3 AS t1 EXCEPT ALL SELECT CASE t4.w WHEN 'A' THEN t4.dt ELSE t4.dt END AS c5, CASE WHEN t4.b THEN t4.id ELSE 60 END AS c6 FROM gen0 AS t4 ORDER BY 1, c3 NULLS FIRST LIMIT 1
WITH w1 AS (SELECT t2.f AS c3 FROM gen0 AS t2) SELECT q5.c3 AS k FROM w1 AS q4 JOIN w1 AS q5 ON ((q5.c3 IS NOT DISTINCT FROM q4.c3) OR (q4.c3 < q5.c3)) GROUP BY q5.c3 UNION SELECT max((CAST(q6.c3 AS DOUBLE) / nullif(0.25e0, 0))) AS c7 FROM w1 AS q6 GROUP BY ROLLUP (q6.c3)
WITH w1 AS (SELECT t2.b AS c3 FROM gen0 AS t2), w4 AS (SELECT (q5.c3 IS NULL) AS c6 FROM w1 AS q5 WHERE (FALSE <> q5.c3) ORDER BY c6 LIMIT 0) SELECT 7.75e0 AS c8 FROM gen2 AS t7 WHERE (CASE t7.s WHEN '07' THEN FALSE ELSE FALSE END OR (t7.e IS NOT NULL)) ORDER BY c8 NULLS FIRST
SELECT t1.id, min((t1.k - t1.k)) AS c2, max(t1.b) AS c3 FROM gen0 AS t1 GROUP BY t1.id
SELECT t1.x, t1.ts, lag(t1.w) OVER (PARTITION BY nullif(t1.id, (-7)) ORDER BY t1.w DESC, t1.id DESC), max(t1.ts) OVER (PARTITION BY (t1.n + CAST(t1.n AS BIGINT)) ORDER BY t1.f DESC RANGE BETWEEN 1 FOLLOWING AND 1 FOLLOWING) FROM gen1 AS t1 ORDER BY 4 DESC, 2, 1, 3 LIMIT 3
SELECT t1.s, least(t1.s, t1.w), (t2.k / nullif(t2.x, 0)), t2.ts FROM gen0 AS t1 JOIN gen2 AS t2 ON ((t1.s IS NOT DISTINCT FROM t2.s) AND (t1.w LIKE '%%')) ORDER BY t2.k, 2 NULLS LAST, 3, 1, 4 LIMIT 5
SELECT t1.e AS c2, max(trim(t1.w)) OVER (PARTITION BY t1.dt ORDER BY t1.n GROUPS BETWEEN CURRENT ROW AND 3 FOLLOWING) AS c3, least(t1.e, t1.e) AS c4 FROM gen1 AS t1
SELECT max(t1.ts), min(t1.ts), max(t1.ts) FROM gen1 AS t1
SELECT min(t1.id) AS c3, min(DISTINCT (t1.ts + INTERVAL '1 second')) AS id, sum(t1.k) AS s FROM gen2 AS t1 WHERE (t1.id NOT IN (SELECT q2.k FROM (VALUES (60, FALSE), (0, TRUE)) AS q2(k, v))) HAVING (sum(t1.k) = 3)
SELECT min(t1.n) AS c2, min(coalesce(t1.n, t1.n, 0)) AS c3 FROM gen0 AS t1
SELECT (last_value(t1.x ORDER BY t1.s DESC NULLS FIRST, t1.x DESC) - 2), (min(t1.ts) + (last_value(t1.x ORDER BY t1.s DESC NULLS FIRST, t1.x DESC) % 40) * INTERVAL '1 day'), min((t1.s || 'abc')) FROM gen1 AS t1
SELECT t1.id, (t1.dt = DATE '2024-01-01'), (NOT (t1.n <= 0)), (least(t1.k, 2, t1.id) IS NOT DISTINCT FROM 0), (NOT (t1.s LIKE 'a_')), (extract(year FROM t1.dt) > 2023), CASE t1.w WHEN 'b' THEN t1.b ELSE t1.b END, (t1.n % 1), (t1.k + 1) FROM gen0 AS t1
SELECT t1.s, t4.id, t4.id FROM gen2 AS t1 JOIN (SELECT t2.f FROM gen0 AS t2 ORDER BY 1 DESC LIMIT 3) AS q3 ON (q3.f <> t1.f) JOIN gen0 AS t4 ON ((t1.k = t4.k) OR (t1.s <> t4.s)) GROUP BY t1.s, t4.id HAVING (t4.id IS NULL)
SELECT t1.id AS c2 FROM gen2 AS t1 WHERE ((9223372036854775806 = t1.k) IS NOT UNKNOWN)
SELECT 3, 'b', 'é', 'a' ORDER BY 1 DESC, 2 DESC NULLS FIRST
SELECT count((t1.f + 1.23)) AS c2 FROM gen2 AS t1
WITH w1 AS (SELECT id AS c5 FROM gen1 AS t2 RIGHT JOIN gen0 AS t3 USING (id) WHERE (t3.w NOT ILIKE 'a')) SELECT (q6.c5 * q6.c5), max(q6.c5) FROM w1 AS q6 GROUP BY GROUPING SETS (((q6.c5 * q6.c5)), ()) ORDER BY 2, 1 DESC LIMIT 1
SELECT t1.id AS c2, (nullif(t1.n, 0) > NULL) AS c3, ((t1.dt - t1.dt) NOT BETWEEN 1 AND t1.id) AS c4, (t1.w = t1.w) AS c5, ((-2) <= extract(day FROM t1.dt)) AS c6, (t1.w LIKE t1.s) AS c7, (t1.n = TRY_CAST(t1.s AS INT)) AS c8, (t1.id - t1.n) AS c9, (60 + t1.id) AS c10 FROM gen0 AS t1
SELECT min(t1.n) FILTER (WHERE (t1.n >= 7)) AS c2, min(t1.n) AS c3 FROM gen1 AS t1
SELECT t1.id FROM gen0 AS t1 WHERE ((t1.n IN ((-1), 60, (-1), NULL, t1.n)) OR (2 <= t1.n))
SELECT t1.f, t1.n AS c3, t1.f AS c4, TRUE AS c5 FROM gen0 AS t1 LEFT JOIN gen0 AS t2 ON (t2.id IS NOT DISTINCT FROM t1.id) WHERE (t2.id NOT IN (CAST(NULL AS INT), 0))
SELECT floor(t1.e) FROM gen2 AS t1 GROUP BY floor(t1.e)
SELECT trim(t2.s), 1, (-1), t2.f FROM gen1 AS t1 JOIN gen0 AS t2 ON (t2.s = t1.s) WHERE (t2.dt = DATE '2024-01-31')
SELECT t1.f AS c5, (t1.x + (-1)) AS x, t1.s AS c6 FROM gen1 AS t1 JOIN (SELECT max(DISTINCT CASE t2.id WHEN (-2) THEN t2.w WHEN 60 THEN t2.s END) AS c3 FROM gen0 AS t2 WHERE CAST(NULL AS BOOLEAN)) AS q4 ON (q4.c3 IS NOT DISTINCT FROM t1.s) WHERE (t1.s IS NULL) ORDER BY x DESC NULLS LAST, c5 NULLS FIRST, 3 LIMIT 10
SELECT t2.k AS c3, max(DISTINCT CASE t1.id WHEN 10 THEN t2.f WHEN 12 THEN NULL END) AS c4 FROM gen0 AS t1 JOIN gen2 AS t2 ON ((t2.k = t1.id) AND nullif(((CAST(t1.f AS DOUBLE) + 0e0) NOT IN (60e0, 0e0, 1.5e0, 0e0, NULL)), FALSE)) GROUP BY CUBE (t2.k) ORDER BY c4 DESC
SELECT t2.k, 2e0, CASE t1.e WHEN 1.239 THEN t1.w ELSE t2.w END, CASE WHEN 1 <> 0 THEN t2.n / 1 END FROM gen1 AS t1 FULL JOIN gen1 AS t2 ON (t1.n <= t2.x) WHERE (CAST(t2.dt AS TIMESTAMP) IN (TIMESTAMP '2024-01-01 00:00:00.5', TIMESTAMP '2024-01-01 00:00:00.5'))
SELECT q7.c4 FROM (SELECT t1.x, CAST(t1.k AS TINYINT) AS c4, count(t1.k) AS c5, 2 AS c6 FROM gen1 AS t1 WHERE (t1.id NOT IN (SELECT count(t2.ts) FILTER (WHERE (t2.k = 1)) AS c3 FROM gen2 AS t2)) GROUP BY t1.x, CAST(t1.k AS TINYINT)) AS q7 WHERE (q7.x IN (NULL, q7.x)) GROUP BY q7.c4
SELECT t1.ts, t1.f FROM gen2 AS t1 WHERE (t1.s ~ 'b.*a') ORDER BY 1 DESC NULLS FIRST
SELECT t1.f, min(t1.k) OVER (PARTITION BY t1.e ORDER BY t1.ts DESC, t1.f DESC), min(t1.s) OVER (PARTITION BY nullif(t1.w, 'b') ORDER BY t1.id DESC), t1.ts FROM gen1 AS t1 WHERE (t1.e IN ((-0.5), (-0.5))) ORDER BY 2 NULLS LAST, 4 NULLS LAST, 1, 3 LIMIT 3
SELECT avg(least(t1.id, t1.x)) AS c2, sum(extract(year FROM t1.ts)) FILTER (WHERE (t1.w LIKE '_%')) AS c3, max(t1.id) AS c4 FROM gen1 AS t1 ORDER BY c3 DESC, 1, 3 OFFSET 1
SELECT count(t1.k) AS c2, max(nullif(t1.k, 2)) AS c3 FROM gen0 AS t1 WHERE (t1.n > 3)
SELECT max(CASE t1.s WHEN '1' THEN t1.s WHEN 'ba' THEN 'a b' ELSE t1.s END), count(t1.s) FILTER (WHERE (t1.s IN (' a ', 'ab', 'a%', 'a_c'))), max(t1.s), max(t1.s) FROM gen2 AS t1
SELECT k AS c4 FROM gen2 AS t1 RIGHT JOIN gen3 AS t2 USING (k)
SELECT t1.k, least(t1.f, 60e0), last_value(t1.b ORDER BY t1.dt, t1.b) FROM gen0 AS t1 WHERE ((t1.dt - INTERVAL '1 month') >= t1.dt) GROUP BY t1.k, least(t1.f, 60e0)
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.w < t1.w)
SELECT (t2.x - t2.n), t1.e FROM gen2 AS t1 JOIN gen3 AS t2 ON ((t1.id = t2.id) AND (t2.s IS NOT DISTINCT FROM t1.s)) ORDER BY 2
SELECT t1.f AS c2, count(*) FILTER (WHERE ((DATE '2024-02-29' - DATE '1969-12-31') IS DISTINCT FROM t1.x)) AS c3 FROM gen2 AS t1 GROUP BY t1.f ORDER BY c2 NULLS FIRST, c3 DESC
SELECT t1.x, min(least(t1.s, t1.s)), max(t1.s) FILTER (WHERE (t1.x NOT BETWEEN (-9223372036854775808) AND t1.k)) FROM gen3 AS t1 GROUP BY t1.x HAVING ends_with(min(least(t1.s, t1.s)), min(least(t1.s, t1.s)))
SELECT t1.id AS c2, (CAST(t1.k AS DECIMAL(20,2)) IN (0.00, 2.00, 4.00, 1.25, 1.239, 0.00, NULL, t1.d)) AS c3, (NOT FALSE) AS c4, (t1.e <> t1.f) AS c5, (t1.id IS NOT DISTINCT FROM (-2)) AS c6, contains(t1.s, 'b') AS c7, (t1.e <> 1.2) AS c8, extract(year FROM t1.ts) AS c9, (t1.ts + INTERVAL '1 second') AS c10 FROM gen2 AS t1
SELECT t1.id FROM gen2 AS t1 WHERE (t1.ts <= TIMESTAMP '2024-01-01 00:00:00')
SELECT t1.id AS c2, nullif(t1.b, t1.b) AS c3, (t1.s IS NOT DISTINCT FROM '') AS c4, (t1.w IN ('b', '', 'b')) AS c5, (t1.s < '12') AS c6, (CAST(t1.f AS DECIMAL(20,1)) = 2.5) AS c7, (t1.b > FALSE) AS c8, TRY_CAST(CAST(t1.dt AS VARCHAR) AS INT) AS c9, (CAST(t1.f AS DOUBLE) + CAST(t1.f AS DOUBLE)) AS c10 FROM gen0 AS t1
SELECT min(t1.s) AS c2, min(t1.s) AS c3, max(t1.s) AS c4 FROM gen1 AS t1
SELECT max(t1.s) AS c2, max(t1.s) AS c3, max(t1.s) AS c4, min(coalesce(t1.s, t1.s)) AS c5 FROM gen0 AS t1
SELECT DISTINCT coalesce(t1.k, 7), t1.dt FROM gen3 AS t1 JOIN (SELECT t2.d FROM gen2 AS t2 WHERE TRUE) AS q3 ON (q3.d = t1.e) WHERE (t1.id <= (- t1.x))
SELECT t1.id FROM gen0 AS t1 WHERE (t1.b <> FALSE)
SELECT q5.c2 FROM (SELECT (t1.id + 2) AS c2 FROM gen1 AS t1 UNION ALL SELECT count(t3.s) AS c4 FROM gen1 AS t3 ORDER BY c2) AS q5 WHERE ((((q5.c2 % 100) / nullif(q5.c2, 0)) <> 10) OR (((q5.c2 % 100) / nullif(q5.c2, 0)) >= CAST(NULL AS INT)))
SELECT min((t1.f + 1.25e0)) AS c2, max((t1.k + t1.k)) AS c3, min(coalesce(t1.k, t1.k)) AS c4 FROM gen2 AS t1 UNION ALL SELECT 1e0 AS c9, CAST(TRUE AS BIGINT) AS c10, q8.x FROM (SELECT t5.x, CAST(t5.f AS DECIMAL(4,1)) AS c6, abs(t5.d) AS c7 FROM gen2 AS t5 ORDER BY c6, c7, 1 LIMIT 0) AS q8
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (NOT (t1.ts IN (NULL, DATE '2024-02-01', TIMESTAMP '2024-01-01 00:00:00.5', TIMESTAMP '1970-01-01 00:00:00', TIMESTAMP '2024-02-29 23:59:59.999', TIMESTAMP '2024-01-31 00:00:00')))
SELECT max(t1.ts) AS c2, max(date_trunc('quarter', t1.ts)) AS c3 FROM gen1 AS t1
SELECT DISTINCT count(*) FILTER (WHERE (t1.b > TRUE)) OVER (PARTITION BY t1.k ORDER BY t1.id NULLS FIRST RANGE BETWEEN 2 PRECEDING AND 3 FOLLOWING), sum(t1.n) OVER (PARTITION BY (- t1.id) ORDER BY t1.f NULLS LAST RANGE BETWEEN UNBOUNDED PRECEDING AND 1 FOLLOWING) FROM gen0 AS t1 WHERE (CAST(t1.f AS INT) IS DISTINCT FROM 60)
SELECT count(*), (min(t1.d) % 2) FROM gen2 AS t1 HAVING (min(t1.d) <> 1.23)
SELECT (- t6.x) AS c7, t6.f AS c8 FROM (SELECT 1.239 AS c2, 4 AS c3, t1.k AS id, 1.2 AS c4 FROM gen1 AS t1) AS q5 JOIN gen2 AS t6 ON ((t6.k = q5.id) AND (CASE WHEN (t6.k NOT IN (1, 3, NULL)) THEN TRUE WHEN (t6.ts IS NULL) THEN TRUE ELSE TRUE END IS NOT FALSE)) ORDER BY 2 NULLS FIRST
SELECT avg(CAST((q2.e - q2.e) AS DECIMAL(14,2))) AS c5, max((q2.e * 1.239)) AS c6 FROM (SELECT t1.e FROM gen1 AS t1) AS q2 WHERE (EXISTS (SELECT * FROM gen0 AS t3 WHERE (CAST(t3.dt AS TIMESTAMP) = TIMESTAMP '2024-02-29 23:59:59.999'))) ORDER BY c5, c6
SELECT row_number() OVER (PARTITION BY t1.id ORDER BY t1.id DESC), t1.dt FROM gen0 AS t1 ORDER BY 2, 1 NULLS FIRST LIMIT 5
SELECT min(t1.s) FILTER (WHERE (t1.f = 2.5e0)), min(t1.e), min(DISTINCT t1.ts) FROM gen1 AS t1 WHERE ((SELECT max(TIMESTAMP '2024-01-01 00:00:00.5') AS c7 FROM (SELECT (t2.f + t2.f) AS c3, 1 AS c4, round(t2.d, 1) AS c5, t2.e FROM gen2 AS t2) AS q6 WHERE nullif(TRUE, TRUE)) > t1.ts)
SELECT t1.s, nth_value(t1.w, 2) OVER (ORDER BY t1.id DESC NULLS FIRST ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING) AS c2 FROM gen0 AS t1
SELECT t1.id FROM gen2 AS t1 WHERE (NOT (t1.d IS NOT DISTINCT FROM t1.x))
(SELECT (SELECT sum(t2.n) AS c3 FROM gen0 AS t2 WHERE (t2.w = t2.w)) AS id, (CAST(t1.f AS DOUBLE) / nullif(1.25e0, 0)) AS c4 FROM gen0 AS t1 ORDER BY c4 DESC) UNION (SELECT extract(day FROM t5.dt) AS c6, t5.f AS c7 FROM gen0 AS t5 ORDER BY c6, 2 DESC NULLS LAST LIMIT 10)
SELECT count(*) FROM (SELECT (t2.d - 1.995) AS id, t2.k AS s, t2.s AS c3 FROM gen2 AS t2 LIMIT 20 OFFSET 0) AS q1
SELECT t1.e FROM gen1 AS t1 WHERE ('a b' <= t1.w)
SELECT t1.id FROM gen0 AS t1 WHERE (t1.dt NOT IN (DATE '2024-01-01', DATE '2024-02-29', DATE '2023-12-31', NULL))
SELECT max(coalesce(t1.f, t1.f, t1.f)) AS c2 FROM gen0 AS t1
SELECT CASE t2.d WHEN 1.995 THEN t2.ts WHEN 1.995 THEN CAST(NULL AS TIMESTAMP) END, t1.x, t1.d, sum(t1.e) FROM gen2 AS t1 FULL JOIN gen2 AS t2 ON (t2.e = t1.e) WHERE (t1.e <= 1.0) GROUP BY CASE t2.d WHEN 1.995 THEN t2.ts WHEN 1.995 THEN CAST(NULL AS TIMESTAMP) END, t1.x, t1.d ORDER BY 4 NULLS FIRST, 1, 2 NULLS LAST
SELECT ltrim(t1.s), t1.s, sum(t1.d) FROM gen2 AS t1 GROUP BY ltrim(t1.s), t1.s HAVING (ltrim(t1.s) NOT ILIKE t1.s)
SELECT count(DISTINCT t1.x) FILTER (WHERE (t1.x >= 7)) AS c2, max(t1.s) FILTER (WHERE (t1.s LIKE 'a%c')) AS c3 FROM gen2 AS t1
SELECT (t1.k - 4), 1, coalesce(t1.e, t1.e) FROM gen3 AS t1
SELECT least(t1.f, 7.75e0, CASE t1.n WHEN (-7) THEN t1.f ELSE t2.e END) AS c3, 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba' AS id, t2.ts AS c4, t2.ts FROM gen0 AS t1 LEFT JOIN gen2 AS t2 ON (t1.id = t2.id) WHERE (CAST(t1.f AS SMALLINT) NOT IN (2, 1, (-2), 1, (-2), 1)) ORDER BY ts, 1, 2, 3 LIMIT 5
SELECT t1.id FROM gen1 AS t1 WHERE (t1.ts IS NOT NULL)
SELECT t1.ts AS c3, t1.f, t2.x, CAST(t2.ts AS DATE) AS c4 FROM gen1 AS t1 RIGHT JOIN gen1 AS t2 ON ((t1.s = t2.w) OR (t2.k = t1.k)) WHERE (upper(t2.s) LIKE 'a\%')
SELECT t1.id AS c2 FROM gen1 AS t1 WHERE (t1.dt IS NULL)
SELECT t6.x, 5 FROM (SELECT max(t1.s) AS c2, min(TRY_CAST(t1.k AS DECIMAL(4,2))) AS c3, avg(t1.f) AS c4 FROM gen2 AS t1) AS q5 FULL JOIN gen2 AS t6 ON ((t6.e IS NOT DISTINCT FROM q5.c3) AND (t6.s = coalesce(q5.c2, 'abcdefghijklmz'))) WHERE (substr(q5.c2, 1, 1) LIKE 'a\_%') ORDER BY 1, 2 NULLS FIRST LIMIT 2
SELECT DISTINCT upper(t1.w), CAST(t1.ts AS TIMESTAMP(3)) FROM gen1 AS t1 ORDER BY 1, 2 DESC NULLS LAST
SELECT t1.id AS c2 FROM gen3 AS t1 WHERE ((t1.dt + INTERVAL '1 day') NOT IN (DATE '2024-01-01', DATE '2024-01-31'))
SELECT (t1.f / nullif(t1.f, 0)), 'a', t1.d, TRY_CAST(nullif(t1.s, 'A') AS INT) FROM gen2 AS t1 ORDER BY 3 DESC NULLS FIRST, 4, 2 NULLS LAST
WITH w1 AS (SELECT t3.w, t3.n, max(t3.w) OVER (PARTITION BY t3.w ) AS c4, CASE WHEN (t3.b = TRUE) THEN t2.f ELSE 0.25e0 END AS c5 FROM gen0 AS t2 JOIN gen0 AS t3 ON (t3.id = t2.id)) SELECT max(q6.n) AS c7, min(DISTINCT q6.n) AS c8 FROM w1 AS q6 ORDER BY c7, c8 DESC NULLS LAST
SELECT t1.k, concat(t2.s, t2.w), (-2), t2.f FROM gen1 AS t1 JOIN gen1 AS t2 ON (((t1.s || 'abcdefghijklmn') = t2.w) AND (t2.id IS NOT DISTINCT FROM t1.id)) WHERE ((t1.n / nullif((-7), 0)) NOT IN (1, 126))
SELECT t1.id AS c2, FALSE AS c3, (NOT (t1.s <> t1.s)) AS c4, ((t1.f - t1.f) IS NOT NULL) AS c5, (extract(year FROM t1.ts) > 2023) AS c6, (t1.e < 1.2) AS c7, (t1.s = 'b') AS c8, ((t1.x * 60) - t1.id) AS c9, CAST(CASE t1.e WHEN 1.995 THEN DATE '2025-06-15' ELSE DATE '1970-01-01' END AS TIMESTAMP(6)) AS c10 FROM gen2 AS t1
SELECT t1.id FROM gen1 AS t1 WHERE (((t1.k - t1.n) IN (7)) OR ((t1.k - t1.n) IN (4, 3, 60, 7, 1, (-2), NULL, t1.k)))
SELECT t1.x AS c2, max(DISTINCT t1.s) AS c3, min(max(DISTINCT t1.s)) OVER (PARTITION BY t1.x ) AS c4, t1.x FROM gen1 AS t1 WHERE (t1.id <> t1.id) GROUP BY t1.x ORDER BY c4
WITH w1 AS (SELECT min(t2.dt) AS c3, count(*) AS c4 FROM gen1 AS t2) SELECT sum(t5.k) FROM gen1 AS t5
SELECT count(t1.f), max(t1.f), max(t1.f) FROM gen1 AS t1 JOIN gen0 AS t2 ON ((t2.k = t1.k) AND (nullif(FALSE, FALSE) AND (t1.dt BETWEEN TIMESTAMP '2024-01-01 00:00:00' AND DATE '2024-01-31') AND (t1.f IS NOT NULL)))
SELECT min((t1.id & t2.id)) AS c3 FROM gen0 AS t1 FULL JOIN gen2 AS t2 ON (t2.s = t1.s)
SELECT CAST(t1.ts AS DATE), t2.w, min(DISTINCT t1.id), max(t1.s) FROM gen2 AS t1, gen1 AS t2 WHERE (t2.id > TRY_CAST(7.75e0 AS SMALLINT)) GROUP BY ROLLUP (CAST(t1.ts AS DATE), t2.w) HAVING ((CAST(CAST(t1.ts AS DATE) AS TIMESTAMP(6)) < TIMESTAMP '2024-01-31 12:30:45.123') IS NOT TRUE)
SELECT t1.ts FROM gen1 AS t1 WHERE (t1.s <> 'A')
SELECT t1.id AS c2, starts_with(t1.s, t1.s) AS c3, (t1.w < t1.s) AS c4, nullif(t1.b, t1.b) AS c5, (t1.dt >= DATE '2024-01-01') AS c6, (t1.w NOT ILIKE t1.s) AS c7, (CAST(t1.f AS DECIMAL(10,0)) <= (-2.0)) AS c8, (t1.dt - INTERVAL '30 days') AS c9, CAST(TIMESTAMP '2025-06-15 06:00:00' AS DATE) AS c10 FROM gen0 AS t1
SELECT min(t1.dt) FROM gen0 AS t1
SELECT min(CAST(DATE '2023-12-31' AS VARCHAR)) FILTER (WHERE (substr(t2.s, 2) IS NULL)) AS c3, first_value(t2.s ORDER BY t2.s) AS s FROM gen2 AS t1, gen1 AS t2 WHERE (CASE WHEN (t1.id <= NULL) THEN t1.id END = t2.k) ORDER BY 1 NULLS LAST
SELECT t1.x AS c2, t1.e, t1.x AS c3 FROM gen2 AS t1 WHERE ((t1.f >= 1e0) OR nullif(TRUE, FALSE)) ORDER BY e, c3 NULLS LAST, 1 LIMIT 10
SELECT t2.n, max(t1.id), count((t2.k + t2.id)), max(t1.s), max(t1.s) FROM gen1 AS t1 LEFT JOIN gen0 AS t2 ON (NULL = 1) GROUP BY t2.n ORDER BY 3, 4 NULLS FIRST
SELECT t1.s AS c2, t1.f, lag(t1.s, 2) OVER (ORDER BY t1.id DESC NULLS FIRST) AS c3 FROM gen1 AS t1 WHERE ((t1.s ILIKE '%b%') OR (60 <> (1 + t1.k))) QUALIFY (lag(t1.s, 2) OVER (ORDER BY t1.id DESC NULLS FIRST) = 'a_c') ORDER BY 3 NULLS LAST, c2 DESC
SELECT min(t1.s) AS c2 FROM gen0 AS t1
SELECT min(t1.ts), count(date_trunc('week', t1.ts)) FROM gen1 AS t1
SELECT t2.k AS c3, ((t2.f * 1e0) >= t2.f) AS c4, min(t1.id) FILTER (WHERE nullif(t1.b, t1.b)) AS c5, grouping(t2.k) AS c6 FROM gen0 AS t1 JOIN gen2 AS t2 USING (k) GROUP BY CUBE (t2.k, ((t2.f * 1e0) >= t2.f))
SELECT 3 AS c1 EXCEPT (WITH w2 AS (SELECT t3.e AS c4, CAST(FALSE AS SMALLINT) AS c5 FROM gen2 AS t3 WHERE (1 > t3.x)) SELECT t7.k AS c8 FROM w2 AS q6 LEFT JOIN gen0 AS t7 ON (t7.id = q6.c5) ORDER BY c8 DESC LIMIT 3)
SELECT DISTINCT t1.f, sum((t1.k % 3)), max(abs(t1.x)), max(nullif(t1.s, 'a')) FROM gen2 AS t1 GROUP BY t1.f
SELECT min(t1.s), first_value(t1.x ORDER BY t1.w NULLS FIRST, t1.x) FROM gen1 AS t1 WHERE (t1.n > 7)
SELECT count(*) AS c7 FROM (SELECT TIMESTAMP '2024-01-31 00:00:00' AS c2, t1.dt AS c3, CAST(TIMESTAMP '1969-12-31 18:00:00' AS DATE) AS c4, t1.k AS c5 FROM gen0 AS t1) AS q6 ORDER BY c7 NULLS FIRST
SELECT CASE 'bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbba' WHEN 'a' THEN 10 WHEN 'a' THEN 3 ELSE 2 END AS c1, (1.2 <= 2.5) AS c2, TRUE AS c3, 1.23 AS c4
SELECT min(t1.e), min((1.239 * t1.e)) FILTER (WHERE ((t1.e IN (1.239, 1.0, t1.e)) AND (t1.e IN (1.0, NULL)))), max(t1.e) FILTER (WHERE (t1.e <> t1.e)) FROM gen2 AS t1
SELECT bit_or(DISTINCT strpos(t1.s, 'b')) AS c2, count(*) AS c3, min(DISTINCT t1.dt) AS c4 FROM gen0 AS t1
SELECT CASE WHEN (t1.e = 1.995) THEN (t1.d * t1.e) ELSE t1.d END, t1.s, (SELECT q4.k FROM (SELECT t2.k, CAST(t2.dt AS VARCHAR) AS c3 FROM gen0 AS t2) AS q4 WHERE ((q4.k = t1.id) AND (TRY_CAST(q4.k AS DECIMAL(4,2)) NOT IN (0.00, 2.00, 3.00, 2.0))) ORDER BY k LIMIT 1) FROM gen2 AS t1
SELECT CAST(NULL AS DECIMAL(10,3)) AS c1, (1.995 * (-1.25)) AS c2 ORDER BY c2, 1 LIMIT 5
SELECT max(substr(t2.s, 2)) AS k, max(t2.s) AS c3 FROM gen2 AS t1 JOIN gen2 AS t2 ON ((t2.k = t1.k) AND ('a_c' <= t1.s)) WHERE (substr(t2.s, 2) NOT LIKE t2.s) ORDER BY c3 NULLS FIRST
WITH w1 AS (SELECT DISTINCT t2.w, 60 AS c3 FROM gen0 AS t2) SELECT t4.n, row_number() OVER (PARTITION BY t4.dt ORDER BY t4.id DESC), row_number() OVER (PARTITION BY t4.x ORDER BY t4.id DESC) FROM gen3 AS t4 WHERE (NOT ((t4.f / nullif(t4.f, 0)) >= 0.004)) ORDER BY 2 NULLS FIRST, 1, 3 LIMIT 1
