-- One statement on each line. PostgreSQL runs them too, and decides.
CREATE TABLE t (k INT PRIMARY KEY, b BIGINT, v INT, d NUMERIC(10,2), f FLOAT, r REAL, s TEXT, day DATE, ts TIMESTAMP)
INSERT INTO t VALUES (1, 10, 0, 2.50, 1234567.89, 1.5, '7', '2024-01-31', '2024-01-31 10:20:30.5'), (2, 20, 2, 7.84, 2.5, 2.5, 'x', '2024-05-01', '9999-12-31'), (10, 31, NULL, -3.50, 5, NULL, 'x', NULL, NULL)
SELECT * FROM t ORDER BY k
-- Names
SELECT 1, 1, 'a', NULL, k, (k), k::text, k + 1, -k, lower(s), lower(s), 1::bigint, DATE '2024-01-01', INTERVAL '1 day', true FROM t WHERE k = 1
SELECT CASE WHEN k = 1 THEN 1 END, CASE WHEN k = 1 THEN 1 ELSE v END, coalesce(v, 0), ARRAY[k], (ARRAY[k])[1], EXISTS (SELECT 1), (SELECT max(k) FROM t), trim(s), substring(s FROM 1), position('x' IN s) FROM t WHERE k = 2
SELECT *, k::text FROM t WHERE k = 1
SELECT k::text FROM t ORDER BY k
SELECT k::text, count(*) FROM t GROUP BY k HAVING k < 5 ORDER BY t.k
SELECT s, count(*) FROM t GROUP BY s ORDER BY count
SELECT upper(s), sum(b) FROM t GROUP BY upper ORDER BY sum(b) DESC
SELECT DISTINCT k % 2 FROM t ORDER BY k % 2
SELECT sum, max FROM (SELECT sum(k), max(k) FROM t) q
SELECT * FROM (SELECT count(*), count(v), 1, 2 FROM t) q
WITH q AS (SELECT k::text FROM t) SELECT k FROM q ORDER BY 1
SELECT min(k) FROM t UNION SELECT max(k) FROM t ORDER BY min
CREATE TABLE named AS SELECT k::text, count(*), 1, avg(d) / 3 AS third FROM t GROUP BY k
SELECT k, count, "?column?", round(third, 10) FROM named ORDER BY k
CREATE TABLE twice AS SELECT count(*), count(k) FROM t
CREATE VIEW viewed AS SELECT sum(b), 2 ^ 3, max(d)::int FROM t
SELECT * FROM viewed
SELECT * FROM (SELECT s, k FROM t) a JOIN (SELECT v, k, s FROM t) b USING (k) ORDER BY k
SELECT * FROM (SELECT s, k FROM t) a NATURAL FULL JOIN (SELECT b, v AS k FROM t) b ORDER BY k
-- Numbers
SELECT 2147483647, 2147483648, -1, 1.50, 1e3, 1.5e-2, 7 / 2, 1::smallint + 1, 1234567.89::float
SELECT 2147483647 + 1
SELECT 2 ^ 3, -2 ^ 2, 2 * 3 ^ 2, 2 ^ 3 ^ 2, 5 # 3, 1 | 2 & 4, to_hex(-1)
SELECT 2.7::int, d::int, f::int, r::bigint, f::numeric, 0.145::float::numeric(4,2) FROM t ORDER BY k
SELECT 1 / 3.0, 10 / 3.0, 100000 / 7.0, 1 / 30000.0, -2 / 3.0, round(7.84 / 290 * 100, 6)
SELECT sum(k), sum(b), sum(d), sum(f), sum(r), sum(1), avg(k), avg(b), avg(r), sum(b) / 7, round(avg(d), 3), round(stddev(k), 5) FROM t
SELECT count(*) / sum(count(*)) OVER () FROM t GROUP BY s ORDER BY 1
SELECT avg(b) OVER (), round(avg(k) OVER (ORDER BY k ROWS 1 PRECEDING), 1), row_number() OVER (ORDER BY k), ntile(2) OVER (ORDER BY k), lag(k, 1, 0) OVER (ORDER BY k) FROM t ORDER BY k
SELECT sum(x) / 9 FROM (SELECT 1 AS x UNION ALL SELECT count(*) FROM t) q
WITH q AS (SELECT 1 AS x UNION ALL SELECT 2.5) SELECT x::int FROM q ORDER BY 1
WITH RECURSIVE q(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM q WHERE n < 3) SELECT n FROM q ORDER BY n
SELECT * FROM (VALUES (1, 1.5), (2, 2.5)) q ORDER BY 1 LIMIT 1 + 1
SELECT g, g + 1 FROM generate_series(1, 1 + 1) g ORDER BY 1
SELECT round(f), round(d), round(d, 3), round(k), round(k, 1), ceil(d), floor(k), trunc(d, 1), sign(d), sign(k), abs(-1), r + 1, r * r, r / r, coalesce(r, d) FROM t ORDER BY k
SELECT sqrt(2.0), sqrt(2), ln(1), log(100), round(power(1.5, 2), 2)
SELECT f / 0 FROM t
SELECT d / 0 FROM t
SELECT ln(0)
SELECT sqrt(-1)
SELECT k FROM t WHERE v = 0 OR 10 / v > 3 ORDER BY k
SELECT k FROM t WHERE s ~ '^[0-9]+$' AND s::int > 3
WITH RECURSIVE q(n, f) AS (SELECT 1, 1::numeric UNION ALL SELECT n + 1, f / 3 FROM q WHERE n < 3) SELECT * FROM q ORDER BY n
SELECT k FROM t INTERSECT SELECT b FROM t ORDER BY 1
SELECT k / 3 FROM (SELECT k FROM t EXCEPT ALL SELECT sum(b) FROM t) q ORDER BY 1
SELECT r FROM t UNION SELECT d FROM t ORDER BY 1
SELECT nullif(k, b), gcd(4, 6), generate_series(1, 1) FROM t ORDER BY k
SELECT 1 / 2.0, 3 / 2.0, 7.0 / 7, 0 / 3.0, 50000 / 2.0, 1 / 20000.0, -(5 / 2.0), (9 / 2.0)::text, 100000 / 8.0 / 3, avg(v), avg(d) FROM t
SELECT avg(d::numeric(14,1)), sum(d), count(d), avg(k::bigint), sum(k), avg(DISTINCT b), bit_and(1), percentile_cont(0.5) WITHIN GROUP (ORDER BY r) FROM t
SELECT sum(x), avg(x) FROM (VALUES (9223372036854775807), (9223372036854775805)) q (x)
SELECT var_pop(k), variance(d), stddev(b), stddev_pop(d), var_samp(k) FILTER (WHERE k = 1), var_pop(k + 100000000), round(stddev(k / 3.0), 9) FROM t
SELECT sqrt(d + 1), ln(d), exp(d), log(d), log(3, d), d ^ 1.5, sqrt(2e9), ln(1.00001), exp(-7.5), (-1.01) ^ 101, 1.000000000123 ^ (-2147483648), 0.3 ^ (-2) FROM t WHERE k = 1
SELECT k FROM t WHERE d > 0 AND ln(d) > 1
SELECT ln(d) FROM t
SELECT * FROM (SELECT DISTINCT * FROM (SELECT k, v FROM t) a JOIN (SELECT b AS k, v FROM t) b USING (k)) q
CREATE TABLE merged AS SELECT * FROM (SELECT k, v FROM t) a JOIN (SELECT b AS k, v FROM t) b USING (k)
SELECT max(s) FROM t GROUP BY GROUPING SETS ((r::numeric(4,1), s), (r::numeric(4,1))) ORDER BY 1
SELECT avg(k), count(k::numeric(20,0)), sum(k::float), avg(d), sum(d::real), to_number('1,234.5', '9,999.9') FROM t WHERE k = 1
SELECT -(day - ts), -(k - 3), -(d - 1) FROM t WHERE k = ANY (SELECT 1 EXCEPT SELECT v FROM t) AND k < ALL (SELECT 2 UNION SELECT b FROM t)
SELECT NULL EXCEPT SELECT k FROM t
SELECT 0.1::real AS a EXCEPT SELECT 0.1
SELECT k + 16777215 AS a FROM t WHERE k < 3 EXCEPT SELECT r FROM t
SELECT k FROM t INTERSECT SELECT d + 7.5 FROM t
SELECT f::int, round(f), day - NULL FROM t GROUP BY 1, 2, 3 ORDER BY 1
SELECT sum(d) OVER (), avg(d::numeric(10,2)) OVER (), avg(d) OVER (), count(d) OVER (), variance(k) OVER () FROM t
SELECT sqrt(d) FROM t
SELECT d ^ 0.5 FROM t
SELECT log(1, 2)
SELECT exp(1000)
SELECT acos(2)
SELECT sin('inf'::float)
SELECT 1e300::float::real
SELECT '1' + 1, r / NULL, k::smallint << 2, nullif(k, r), nullif(day, ts), lag(k::smallint, 1, 0) OVER (), CASE WHEN k = 1 THEN day ELSE ts END - day FROM t WHERE k = 1
SELECT 16777216::real = 16777217, 1.2::real IN (1.2, 3), 1.2::real IN (1.2), 16777216::real BETWEEN 16777217 AND 16777218
SELECT k FROM t WHERE day BETWEEN DATE '2024-01-30' + INTERVAL '25 hours' AND DATE '2024-04-01' + INTERVAL '1 month' AND date_part('year', ts) > 2024
SELECT day FROM t EXCEPT SELECT day - INTERVAL '1 year' FROM t ORDER BY 1
SELECT * FROM (VALUES (1::real, 1.5), (1.2, 2::float)) q (a, b) ORDER BY a
SELECT x / 3, (SELECT 9 UNION SELECT 2.5 ORDER BY 1 LIMIT 1) / 3 FROM t, LATERAL (SELECT k AS x UNION ALL SELECT d) q WHERE k = 1 ORDER BY 1
SELECT * FROM (SELECT k FROM t) a JOIN (SELECT b AS k FROM t) b USING (k)
SELECT k / 3, a.k FROM (SELECT k FROM t) a LEFT JOIN (SELECT sum(b) AS k FROM t) b USING (k) ORDER BY 1
SELECT * FROM (SELECT b AS k FROM t) a NATURAL RIGHT JOIN (SELECT k FROM t) b ORDER BY 1
SELECT g, q.* FROM t, generate_series(1, k) g, generate_series(1, 1) WITH ORDINALITY q WHERE k = 1
-- Times, text and arrays
SELECT ceil(extract(month FROM day) / 3), extract(second FROM ts), extract(epoch FROM ts), date_part('second', ts), day + INTERVAL '1 month', (day + INTERVAL '1 month') - day, day - day, day + 1, date_trunc('month', day) FROM t WHERE k = 1
SELECT '2024-01-05T23:00:00-05:00'::timestamp, '2024-01-05 23:00:00-05'::date, ts = '2024-01-31 10:20:30.5+02' FROM t WHERE k = 1
SELECT 5::numeric::text, '1.50'::numeric, 5::float::text, 1e20::float::text, (ts - day)::text, ts::text, ts::timestamptz::text, 'at ' || ts, concat(true, 5::float, NULL), 'a' || true, ARRAY[1, 2]::text, 'A'::bytea::text FROM t WHERE k = 1
SELECT length('\x00'::bytea), '{1,2}'::int[], 1 = ANY('{1,2}'), array_length('{}'::int[], 1), cardinality(ARRAY[1]), (ARRAY[1, 2])[-1], ARRAY[1.5]::int[], ARRAY[1] || 2
SELECT array_agg(DISTINCT d), string_agg(DISTINCT s, ',') FROM t
SELECT 'abcd'::varchar(2)::text, 'a'::char(3) || 'b', '{"a":1,"b":2}'::jsonb = '{"b": 2, "a": 1}', '{"bb":1,"c":[1,2]}'::jsonb::text
SELECT ts::timestamp(0), '1969-12-31 10:00:00.1235'::timestamp(3), ts::timestamptz(0), extract(epoch FROM day), ARRAY[[1], [2]]::text[] FROM t WHERE k = 1
SELECT ('{"a":{"b":1}}'::jsonb -> 'a')::text, ('[1]'::jsonb || '"c"')::text, to_json(1 / 3.0)::text
-- Writes
INSERT INTO t (k) VALUES (1)
INSERT INTO t (k) VALUES (3), (3)
INSERT INTO t (k) VALUES (3), (3) RETURNING k
INSERT INTO t (k) SELECT k + 1 FROM t
INSERT INTO t (k, v, s) VALUES (3, 2.7, 1.50)
INSERT INTO t (k, v, s) VALUES (4, 2.5::float, 5::float) RETURNING k + 1, v, upper(s)
INSERT INTO t (k, v, s) SELECT 5, d, ts FROM t WHERE k = 1
UPDATE t SET b = d, d = 1 / 3.0 * 100 WHERE k = 2
INSERT INTO t (k) VALUES (1) ON CONFLICT (k) DO UPDATE SET b = t.d
INSERT INTO t (k) VALUES (1) ON CONFLICT DO NOTHING
MERGE INTO t USING (SELECT 10 AS k) q ON t.k = q.k WHEN MATCHED THEN UPDATE SET b = d
SELECT k, b, v, d, s FROM t ORDER BY k
CREATE TABLE typed (v VARCHAR(3), c CHAR(3), j JSONB, n NUMERIC, i INT DEFAULT 2.7, g INT GENERATED ALWAYS AS (i ^ 2 / 2.0 + 0.2) STORED, CHECK (n::int <> 2))
INSERT INTO typed (v, c, j, n) VALUES ('äbc  ', 'a', '{"b":1,"a":2,"b":3}', 0.123456789012345)
INSERT INTO typed (v) VALUES ('abcd')
INSERT INTO typed (n) VALUES (1.5)
UPDATE typed SET c = 'abcd'
SELECT *, length(c), c::text, c = 'a ', j = '{"b":3,"a":2}' FROM typed
SELECT v, count(*) FROM typed GROUP BY v UNION ALL SELECT v, 2 FROM typed ORDER BY 2
SELECT c FROM typed UNION ALL SELECT c FROM typed
SELECT 'b'::text UNION ALL SELECT c FROM typed ORDER BY 1
-- Errors
select k + s from t
select k = true from t
select k from t where k
select s like 1, k like 'a' from t
select 'x'::int
select '99999999999'::int
select 'x'::numeric(4,2)
select 'x'::boolean
select 'x'::date
select '2023-02-30'::date
select '2023-02-30 10:00'::timestamp
select '25:00'::time
select 'x'::interval
select '{1'::int[]
select substr(s,1,-1) from t
select k from t limit 1 offset -1
select k from t limit -1
select k from t where row_number() over () = 1
select sum(sum(k)) from t
select sum(s) from t
select distinct k from t order by s
select k from t, t
select k from t union select true
select coalesce(k, true) from t
select not k from t
select k and true from t
select -s from t
select (select k, s from t)
select sum(k) over w from t
select * from nope(1)
select * from t join t u using (z)
select make_date(2020,13,1)
select chr(-1)
select k in (true) from t
select *
create schema other
create schema other
drop schema nope
create table nope.t (a int)
create table other.t (a int)
drop schema other
create table u (a int, a int)
create table u (a int primary key, b int primary key)
create table u (a nope)
create table t (a int)
drop table nope
drop view nope
drop view t
drop index nope
alter table t add column k int
alter table t drop column z
alter table t rename column z to y
alter table t rename column k to s
alter table t drop constraint z
alter table t add constraint c check (k > 0)
alter table t add constraint c check (k > 0)
insert into t (z) values (1)
update t set s = 'a', s = 'b'
create table g (a int generated always as identity, b int)
insert into g values (1,1)
set nope = 1
show nope
set timezone = 'x'
select now() at time zone 'x'
drop user nope
create view v as select 1 as a
drop table v
