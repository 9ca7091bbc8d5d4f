-- INTERVAL columns. As in dialect.sql, PostgreSQL decides.
CREATE TABLE laps (k INT PRIMARY KEY, i INTERVAL CHECK (i < '2 years'), pause INTERVAL NOT NULL DEFAULT '00:05:00')
INSERT INTO laps (k, i) VALUES (1, '1 mon'), (2, INTERVAL '40 days'), (3, '1000:00:00'), (4, '-1 days +02:03:04.000005'), (5, NULL), (6, '0')
INSERT INTO laps VALUES (7, TIMESTAMP '2020-01-03 01:00' - TIMESTAMP '2020-01-01', 'P1DT2H') RETURNING *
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
UPDATE laps SET i = i / 2, pause = '1:30' WHERE i = '960 hours' RETURNING *
INSERT INTO laps (k, i) VALUES (1, '1 day') ON CONFLICT (k) DO UPDATE SET i = laps.i + excluded.i RETURNING i
MERGE INTO laps USING (VALUES (6, INTERVAL '3 seconds'), (9, INTERVAL '1 year')) s (k, i) ON laps.k = s.k WHEN MATCHED THEN UPDATE SET i = s.i, pause = '30' WHEN NOT MATCHED THEN INSERT (k, i) VALUES (s.k, s.i)
DELETE FROM laps WHERE i BETWEEN '41 days' AND '42 days'
ALTER TABLE laps ADD COLUMN rest INTERVAL DEFAULT '1 day 02:00'
CREATE TABLE gaps AS SELECT *, TIMESTAMP '2020-01-31' + i - TIMESTAMP '2020-01-01' AS gap FROM laps
SELECT * FROM gaps ORDER BY k
SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'gaps'::regclass AND attnum > 0 ORDER BY attnum
