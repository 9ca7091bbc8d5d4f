CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy')
CREATE TYPE mood AS ENUM ('a')
CREATE TYPE bad AS ENUM ('a', 'a')
CREATE TYPE bad AS ENUM ('0123456789012345678901234567890123456789012345678901234567890123')
CREATE TYPE nowhere.bad AS ENUM ('a')
CREATE TYPE empty AS ENUM ()
CREATE TYPE "Level" AS ENUM ('low', 'it''s high')
SELECT 'ok'::mood, CAST('sad' AS public.mood) < 'ok', 'happy'::mood > 'ok'::mood, NULL::mood
SELECT 'angry'::mood
SELECT 'ok'::missing
SELECT 1::mood
SELECT 'ok'::mood::"Level"
SELECT 'ok'::mood = 'low'::"Level"
SELECT enum_range(NULL::mood), enum_range('ok'::mood, NULL), enum_range(NULL, 'ok'::mood), enum_first(NULL::mood), enum_last(NULL::mood)
SELECT unnest(enum_range(NULL::mood)) AS m ORDER BY m DESC
SELECT m FROM unnest(enum_range(NULL::mood)) AS m ORDER BY m
CREATE TABLE p (k INT PRIMARY KEY, m mood NOT NULL DEFAULT 'ok', l "Level", ms mood[], t TEXT)
CREATE TABLE bad (m mood DEFAULT 'angry')
CREATE TABLE bad (m missing)
INSERT INTO p VALUES (1, 'happy', 'it''s high', '{sad,happy}', 'sad'), (2, 'sad', 'low', ARRAY['ok']::mood[], 'angry'), (3, DEFAULT, NULL, NULL, 'ok')
INSERT INTO p (k, m) VALUES (4, 'angry')
INSERT INTO p (k, m) VALUES (4, 'happy')
INSERT INTO p (k, m) VALUES (5, 'Happy')
INSERT INTO p (k, ms) VALUES (5, '{angry}')
INSERT INTO p (k, m) SELECT k + 10, t::mood FROM p
UPDATE p SET m = 'angry' WHERE k = 1
UPDATE p SET m = t::mood WHERE k = 2
INSERT INTO p (k) VALUES (1) ON CONFLICT (k) DO UPDATE SET m = 'angry'
SELECT k, m FROM p ORDER BY m, k
SELECT k FROM p ORDER BY l DESC NULLS LAST, k
SELECT k FROM p ORDER BY m::text, k
SELECT k FROM p WHERE ms IS NOT NULL ORDER BY ms
SELECT DISTINCT m FROM p ORDER BY 1 DESC
SELECT array_agg(DISTINCT m), array_agg(DISTINCT m ORDER BY m DESC), array_agg(DISTINCT m) FILTER (WHERE k < 0) FROM p
SELECT DISTINCT ON (m) m, k FROM p ORDER BY m, k DESC
SELECT m, count(*) FROM p GROUP BY m HAVING m > 'sad' ORDER BY m
SELECT min(m), max(m), max(l), max(m::text), mode() WITHIN GROUP (ORDER BY m), percentile_disc(0.1) WITHIN GROUP (ORDER BY m) FROM p
SELECT k % 2, max(m) FROM p GROUP BY 1 ORDER BY max(m), 1
SELECT array_agg(m ORDER BY m), string_agg(k::text, ',' ORDER BY m DESC, k) FROM p
SELECT k, rank() OVER (ORDER BY m), min(m) OVER (ORDER BY k) FROM p ORDER BY k
SELECT k, m >= 'ok', m BETWEEN 'sad' AND 'ok', m IN ('sad', 'happy'), greatest(m, 'ok'), least(m, 'ok') FROM p ORDER BY k
SELECT k FROM p WHERE m = ANY (ms) OR m > ALL (ms) ORDER BY k
SELECT k FROM p WHERE m >= ALL (SELECT m FROM p) ORDER BY k
SELECT k FROM p WHERE m = (SELECT min(m) FROM p)
SELECT k FROM p WHERE (m, k) > ('ok', 0) ORDER BY k
SELECT a.k, b.k FROM p a JOIN p b ON a.m < b.m ORDER BY 1, 2
SELECT CASE WHEN k = 1 THEN 'sad' ELSE m END AS c FROM p ORDER BY c
SELECT m FROM p UNION SELECT 'ok' ORDER BY 1
WITH c AS (SELECT m AS n FROM p) SELECT n FROM (SELECT * FROM c) AS s ORDER BY n
SELECT k FROM p WHERE m = 'angry'
SELECT k FROM p WHERE m IN ('ok', 'angry')
SELECT k FROM p WHERE m::text = 'angry'
SELECT json_build_array(m, ms), m || '!', pg_typeof(m)::text FROM p WHERE k = 1
PREPARE above AS SELECT k FROM p WHERE m > $1 ORDER BY k
EXECUTE above ('sad')
EXECUTE above ('angry')
CREATE VIEW v AS SELECT k, m, m::text AS word FROM p WHERE m >= 'ok'::mood
CREATE MATERIALIZED VIEW counted AS SELECT m, count(*) AS n FROM p GROUP BY m
SELECT m, n FROM counted ORDER BY m
DROP MATERIALIZED VIEW counted
CREATE TABLE copied AS SELECT m, m::text AS word, l FROM p
CREATE TABLE alike (LIKE p INCLUDING DEFAULTS)
SELECT m FROM v ORDER BY m
SELECT word FROM v ORDER BY word
INSERT INTO copied (m) VALUES ('angry')
INSERT INTO copied (word) VALUES ('angry')
SELECT table_name, column_name, data_type, udt_schema, udt_name, column_default FROM information_schema.columns WHERE table_schema = 'public' AND column_name <> 't' ORDER BY 1, ordinal_position
SELECT attname, format_type(atttypid, atttypmod), attcollation, attlen FROM pg_attribute WHERE attrelid = 'p'::regclass AND attnum > 0 ORDER BY attnum
SELECT t.typname, t.typtype, t.typcategory, t.typinput::text, e.typname FROM pg_type t LEFT JOIN pg_type e ON e.oid = t.typelem WHERE t.typname IN ('mood', '_mood') ORDER BY t.typtype
ALTER TYPE mood ADD VALUE 'glad' BEFORE 'happy'
ALTER TYPE mood ADD VALUE 'angry' AFTER 'sad'
ALTER TYPE mood ADD VALUE 'wild'
ALTER TYPE mood ADD VALUE 'wild'
ALTER TYPE mood ADD VALUE IF NOT EXISTS 'wild'
ALTER TYPE mood ADD VALUE 'calm' AFTER 'missing'
ALTER TYPE missing ADD VALUE 'calm'
INSERT INTO p (k, m) VALUES (5, 'angry')
SELECT k, m FROM p ORDER BY m, k
SELECT enumlabel FROM pg_enum WHERE enumtypid = 'mood'::regtype ORDER BY enumsortorder
ALTER TYPE mood RENAME TO "Level"
ALTER TYPE mood RENAME TO feeling
COMMENT ON TYPE feeling IS 'how it is'
SELECT m FROM v ORDER BY m
SELECT pg_get_expr(adbin, adrelid), obj_description('feeling'::regtype, 'pg_type') FROM pg_attrdef WHERE adrelid = 'p'::regclass
DROP TYPE feeling
DROP VIEW v
ALTER TYPE feeling RENAME VALUE 'missing' TO 'fine'
ALTER TYPE feeling RENAME VALUE 'ok' TO 'sad'
BEGIN
ALTER TYPE feeling RENAME VALUE 'sad' TO 'blue'
SELECT m, ms FROM p WHERE k <= 2 ORDER BY k
ROLLBACK
ALTER TYPE feeling RENAME VALUE 'ok' TO 'fine'
INSERT INTO p (k) VALUES (6)
INSERT INTO p (k, m) VALUES (7, 'ok')
SELECT k, m, ms FROM p ORDER BY m, k
SELECT m, word FROM copied ORDER BY m, word
BEGIN
CREATE TYPE state AS ENUM ('new', 'done')
CREATE TABLE job (s state CHECK (s <> 'done'::state OR k > 0), k INT)
INSERT INTO job VALUES ('new', 0), ('done', 1)
ALTER TABLE p ADD s "public"."state" NOT NULL DEFAULT 'new'
INSERT INTO p (k, s) VALUES (7, 'done')
SAVEPOINT a
INSERT INTO p (k, s) VALUES (8, 'old')
ROLLBACK TO a
COMMIT
SELECT s, count(*) FROM p GROUP BY s ORDER BY s
INSERT INTO job VALUES ('done', 0)
DROP TABLE job
BEGIN
ALTER TYPE state RENAME TO state_old
CREATE TYPE state AS ENUM ('done', 'new', 'lost')
ALTER TABLE p ALTER s DROP DEFAULT
ALTER TABLE p ALTER s TYPE state USING s::text::state
DROP TYPE state_old
COMMIT
SELECT s, count(*) FROM p GROUP BY s ORDER BY s
ALTER TABLE p ALTER t TYPE feeling
ALTER TABLE p ALTER t TYPE feeling USING t::feeling
ALTER TABLE p ALTER s TYPE text
UPDATE p SET s = 'any' WHERE k = 1
CREATE SCHEMA other
ALTER TYPE "Level" SET SCHEMA other
SELECT format_type(atttypid, NULL), pg_type_is_visible(atttypid) FROM pg_attribute WHERE attrelid = 'p'::regclass AND attname = 'l'
DROP SCHEMA other
DROP TYPE IF EXISTS missing, empty, state
DROP TYPE missing
DROP TYPE other."Level", feeling CASCADE
SELECT * FROM p ORDER BY k
SELECT count(*) FROM pg_enum
-- Lists, rows and views keep the order
CREATE TYPE rev AS ENUM ('z', 'b', 'a')
CREATE TABLE r (k INT PRIMARY KEY, v rev, vs rev[]); INSERT INTO r VALUES (1, 'a', '{a,z}'), (2, 'z', '{z}'), (3, 'b', '{b,a}')
SELECT k, vs > '{b}', '{b}' >= vs, 'b' < ANY(vs), 'b' >= ALL(vs), greatest(vs, ARRAY[v])::text FROM r ORDER BY k
SELECT min(vs)::text, max(vs)::text FROM r
SELECT k FROM r ORDER BY (v, k)
SELECT k, rank() OVER (ORDER BY (v, k)) FROM r ORDER BY k
SELECT k FROM r ORDER BY array_append(vs, 'b')
SELECT k FROM r ORDER BY coalesce(vs, '{}')
SELECT unnest(vs[1:1] || v || array_remove(vs, 'b')) AS x FROM r ORDER BY x
SELECT unnest(ARRAY(SELECT v FROM r)) AS x ORDER BY x
CREATE VIEW parts AS SELECT u, vs[1] AS f, ARRAY[v] AS g FROM r, unnest(vs) u
SELECT min(u), min(f), min(g)::text FROM parts
CREATE VIEW merged AS SELECT v FROM r UNION SELECT 'b'
SELECT v FROM merged ORDER BY v
CREATE TABLE kept AS SELECT unnest(vs) AS u FROM r
INSERT INTO kept VALUES ('y')
UPDATE r SET vs[1] = 'y'
UPDATE r SET vs[1] = 'b'; SELECT vs::text FROM r ORDER BY vs
