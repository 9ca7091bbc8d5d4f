-- Each line is one query, which must give PostgreSQL's rows or SQLSTATE. Only Ancho gets what follows `--+`.
CREATE TABLE t (k INT PRIMARY KEY, s TEXT) --+ PARTITION BY (bucket(2, k))
INSERT INTO t VALUES (1, 'a'), (2, NULL)
CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql IMMUTABLE RETURN a + 1
CREATE FUNCTION f(int, int) RETURNS bigint RETURN f($1) * $2
CREATE FUNCTION greet(who varchar(2)) RETURNS text LANGUAGE sql STRICT AS $$ SELECT concat('hi ', who); $$
CREATE FUNCTION lax(who text) RETURNS text AS 'SELECT concat(''hi '', $1)' LANGUAGE sql CALLED ON NULL INPUT
SELECT f(k), f(k, 10), greet(s), lax(s), greet('long'), public.f('7') FROM t ORDER BY k
SELECT proname, pg_get_function_arguments(oid), pg_get_function_result(oid), provolatile, proisstrict FROM pg_proc WHERE proname IN ('f', 'lax') AND pg_function_is_visible(oid) ORDER BY proname, pronargs
SELECT routine_schema, routine_type, data_type FROM information_schema.routines WHERE routine_name = 'lax'
SELECT coalesce(pg_get_function_sqlbody(oid), prosrc) FROM pg_proc WHERE proname = 'lax'
-- CHAR is not cut, and its trailing spaces do not count.
CREATE FUNCTION blanks(a char(3)) RETURNS text RETURN a || length(a)::text || (a = 'ab ')::text || (a LIKE '%f')::text
CREATE FUNCTION fixed(a text) RETURNS character(3) RETURN a
SELECT blanks('ab  '), blanks('abcdef'), fixed('abcde'), fixed('a ') = 'a  ', fixed('a ') || '|'
SELECT pg_get_function_arguments(oid), pg_get_function_result(oid) FROM pg_proc WHERE proname IN ('blanks', 'fixed') ORDER BY proname
-- An aggregate that the body ignores still decides the rows.
CREATE FUNCTION ones(a bigint) RETURNS int[] RETURN ARRAY[1]
SELECT ones(sum(k)) FROM t
SELECT ones(count(*)) FROM t WHERE k < 0
SELECT k FROM t WHERE ones(max(k)) IS NULL
SELECT data_type FROM information_schema.routines WHERE routine_name = 'ones'
-- Cached plans and views follow a new body.
CREATE VIEW v AS SELECT *, f(k, 2) FROM t; PREPARE p (int) AS SELECT f(k) FROM t WHERE k = $1
SELECT f(k) FROM t WHERE k = 1
EXECUTE p (2)
CREATE OR REPLACE FUNCTION f(a integer) RETURNS int4 RETURN a + 100
SELECT f(k) FROM t WHERE k = 1
EXECUTE p (2)
UPDATE t SET s = lax(s) WHERE f(k) = 102 RETURNING greet(s)
-- The search path counts for statements, and not for views and bodies.
CREATE SCHEMA s; SET search_path = s, public
SELECT f(1)
CREATE FUNCTION f(a int) RETURNS int RETURN -a; CREATE VIEW public.w AS SELECT f(5) AS n
SELECT f(1)
SELECT k, f FROM v ORDER BY k
RESET search_path; SELECT n, f(1), s.f(1) FROM w
CREATE FUNCTION s.g() RETURNS int RETURN 1
CREATE FUNCTION s.h() RETURNS int RETURN g()
CREATE FUNCTION s.twice(a int) RETURNS int RETURN twice.a + a
SELECT * FROM s.twice(2), s.twice(twice) b, s.twice(3) c (n)
DROP SCHEMA s
DROP SCHEMA s CASCADE
SELECT * FROM w
CREATE SCHEMA s; SELECT s.g()
-- Wrong definitions
CREATE FUNCTION f(b int) RETURNS int RETURN b
CREATE OR REPLACE FUNCTION f(b int) RETURNS int RETURN b
CREATE OR REPLACE FUNCTION f(a int) RETURNS bigint RETURN a
CREATE FUNCTION h(a int, a int) RETURNS int RETURN 1
CREATE FUNCTION h(a int) RETURNS int RETURN b
CREATE FUNCTION h(a int) RETURNS int RETURN $2
CREATE FUNCTION h(a int) RETURNS int RETURN h(a)
CREATE FUNCTION h(a int) RETURNS int AS 'SELECT 1'
CREATE FUNCTION h(a int) RETURNS int LANGUAGE sql AS 'SELECT 1, 2'
CREATE FUNCTION h(a int) RETURNS int IMMUTABLE STABLE RETURN 1
CREATE FUNCTION h(a int) RETURN 1
CREATE FUNCTION h(a nothing) RETURNS int RETURN 1
CREATE FUNCTION missing.h() RETURNS int RETURN 1
-- Transactions
BEGIN; CREATE FUNCTION h() RETURNS int RETURN 1; DROP FUNCTION lax; SELECT h()
ROLLBACK; SELECT lax('a')
SELECT h()
BEGIN; CREATE FUNCTION h() RETURNS int RETURN 3; INSERT INTO t VALUES (h(), 'c'); COMMIT
SELECT s FROM t WHERE k = h()
-- Dropping
DROP FUNCTION f
DROP FUNCTION f(text)
DROP FUNCTION IF EXISTS f(text), missing
DROP FUNCTION f(int) RESTRICT
DROP FUNCTION f(a integer), h() CASCADE
SELECT * FROM v
SELECT f(1, 2)
SELECT f(k) FROM t WHERE k = 1
