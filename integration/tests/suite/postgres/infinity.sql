-- One statement per line. PostgreSQL gives the expected answer.
SELECT 'infinity'::date, '-infinity'::timestamp, TIMESTAMPTZ ' Infinity', 'infinity'::timestamp(0), '{infinity,2024-01-05}'::date[]::timestamp[] AS a
SELECT 'infinity'::date = 'infinity'::timestamptz AS a, now() < 'infinity' AS b, current_date > '-infinity' AS c
SELECT coalesce(NULL::float8, 'infinity'), greatest(1::real, '-Infinity'), least('z'::text, 'infinity')
CREATE TABLE ends (k INT PRIMARY KEY, d DATE DEFAULT 'infinity', t TIMESTAMP DEFAULT 'infinity', z TIMESTAMPTZ DEFAULT 'infinity', m TIMESTAMP(3) DEFAULT 'infinity', CHECK (d <= t))
INSERT INTO ends VALUES (1, '2024-01-05', '2024-01-05 01:02:03', '2024-01-05 01:02:03.5+00', '2024-01-05'), (2, NULL, NULL, NULL, NULL)
SELECT coalesce(d, 'infinity') AS d, coalesce(z, 'infinity') AS z, least(m, '-infinity') AS m FROM ends WHERE z < 'infinity' OR k = 2 ORDER BY k
-- A cached plan must notice the first infinite value, also before it is committed.
SELECT d::timestamp(0), z::date FROM ends ORDER BY k
BEGIN
INSERT INTO ends VALUES (3, '-infinity', '-infinity', '-infinity', '-infinity')
SELECT d::timestamp(0), z::date FROM ends ORDER BY k
COMMIT
SELECT d::timestamp(0), z::date FROM ends ORDER BY k
INSERT INTO ends (k) VALUES (4) RETURNING *, z::date AS day
INSERT INTO ends SELECT k + 2, z, d, t, z FROM ends WHERE k > 2
INSERT INTO ends VALUES (7, 'infinity', 'infinity', 'infinity', 'infinity')
UPDATE ends SET z = 'infinity', m = 'infinity' WHERE k = 5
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
SELECT date_part('year', d) AS a, date_part('epoch', z) AS b, date_part('msec', t) AS c, to_char(z, 'Y,YYY') AS e, z::timestamptz(2) AS f FROM ends ORDER BY k
SELECT d - DATE '2024-01-01' AS a, t - m AS b, extract(year FROM z) FROM ends WHERE isfinite(d)
SELECT d - DATE '2024-01-01' FROM ends
SELECT z - now() FROM ends
SET timezone = 'America/New_York'
SELECT d::timestamptz, t::timestamptz, z::date, z::timestamp, z + INTERVAL '1 day' AS a, z = 'infinity' AS b, d < z AS c FROM ends ORDER BY k
SET timezone = 'UTC'
ALTER TABLE ends ADD COLUMN added TIMESTAMPTZ DEFAULT '-infinity'
SELECT added::date FROM ends ORDER BY k
