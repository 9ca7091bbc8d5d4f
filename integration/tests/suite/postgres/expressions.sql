CREATE TYPE mood AS ENUM ('sad', 'ok')
CREATE TABLE t (i INT, s SMALLINT, big BIGINT DEFAULT 5000000000, n NUMERIC(9, 2), f FLOAT8, r REAL, v VARCHAR(9), "T" TEXT, c CHAR(2), d DATE, e DATE, m mood, b BOOLEAN, a TEXT[] DEFAULT ARRAY[]::text[], total NUMERIC(12, 2) GENERATED ALWAYS AS (n * i) STORED)
ALTER TABLE t ADD CONSTRAINT a CHECK (i > 0), ADD CONSTRAINT b CHECK (n >= 0 AND f < 1.5 AND r != -1), ADD CONSTRAINT c CHECK (i BETWEEN -1 AND 9 AND big < 5000000000)
ALTER TABLE t ADD CONSTRAINT d CHECK (v IN ('a', 'it''s')), ADD CONSTRAINT e CHECK ("T" NOT IN ('a', 'b') OR s IN (1, 2)), ADD CONSTRAINT f CHECK (v <> '' AND c = 'x')
ALTER TABLE t ADD CONSTRAINT g CHECK (length(v) > 2 AND "T" LIKE 'a%' OR lower(v) ~ '^a'), ADD CONSTRAINT h CHECK (d <= e AND (d > '2020-01-01' OR a IS NOT NULL))
ALTER TABLE t ADD CONSTRAINT i CHECK (m <> 'sad' OR NOT b), ADD CONSTRAINT j CHECK ((i + 1) * 2 - s * 3 > n), ADD CONSTRAINT k CHECK (b), ADD CONSTRAINT l CHECK (NOT (i > 1 AND b = true))
ALTER TABLE t ADD CONSTRAINT m CHECK (i NOT BETWEEN 1 AND 2), ADD CONSTRAINT n CHECK ((i IS NULL) = (s IS NULL)), ADD CONSTRAINT o CHECK (i::text <> v || 'x' AND abs(i - 1) < 3), ADD CONSTRAINT p CHECK (m IN ('sad', 'ok'))
SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 't'::regclass ORDER BY 1
SELECT conname, pg_get_constraintdef(oid, true) FROM pg_constraint WHERE conrelid = 't'::regclass ORDER BY 1
SELECT check_clause FROM information_schema.check_constraints WHERE constraint_name IN ('a', 'k') ORDER BY constraint_name
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 't'::regclass ORDER BY adnum
SELECT * FROM pg_options_to_table('{a=b}')
SELECT x.k, CASE WHEN (y.*)::text IS NOT NULL THEN ROW(y.y) END, count(y.*)::text FROM (VALUES (1), (2)) x (k) LEFT JOIN (VALUES (1)) y (y) ON k = y.y GROUP BY 1, 2 ORDER BY 1
CREATE TABLE k (a TEXT COLLATE "C", "B b" INT, c INT, PRIMARY KEY (a) INCLUDE ("B b", c))
ALTER TABLE k ADD CONSTRAINT once UNIQUE (c) INCLUDE (a); ALTER TABLE k ADD d VARCHAR(5) COLLATE "POSIX"; ALTER TABLE k RENAME c TO cc
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'k'::regclass ORDER BY conname
SELECT pg_get_indexdef(indexrelid), indnatts, indnkeyatts FROM pg_index WHERE indrelid = 'k'::regclass ORDER BY indisprimary
SELECT column_name, collation_name FROM information_schema.columns WHERE table_name = 'k' ORDER BY ordinal_position
ALTER TABLE k DROP CONSTRAINT once; ALTER TABLE k ADD CONSTRAINT once UNIQUE (cc); SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'once'
ALTER TABLE k ALTER d TYPE TEXT; SELECT attname, collname FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation WHERE attrelid = 'k'::regclass ORDER BY attnum
ALTER TABLE k ADD UNIQUE (d) INCLUDE (missing)
CREATE TABLE wrong (a INT, UNIQUE (a) INCLUDE (missing))
CREATE TYPE level AS ENUM ('low', 'high'); CREATE FUNCTION same(l level) RETURNS level LANGUAGE sql AS 'SELECT l'; CREATE FUNCTION how_many(l level[]) RETURNS INT LANGUAGE sql AS 'SELECT cardinality(l)'
DROP TYPE level
ALTER TYPE level RENAME TO grade; SELECT same('high') > 'low', how_many('{low}')
SELECT pg_get_function_arguments(oid), pg_get_function_result(oid), prorettype::regtype::text FROM pg_proc WHERE proname IN ('same', 'how_many') ORDER BY proname
DROP FUNCTION same(text)
DROP FUNCTION how_many(grade[])
DROP TYPE grade CASCADE; SELECT count(*) FROM pg_proc WHERE proname = 'same'
CREATE SEQUENCE s; CREATE VIEW drawn AS SELECT nextval('s') AS n, 'ok'::mood::text AS m; ALTER SEQUENCE s RENAME TO s2; ALTER TYPE mood RENAME TO feeling
SELECT * FROM drawn
SELECT pg_get_viewdef('drawn'::regclass) LIKE '%nextval(''s2''%''ok''::feeling%'
DROP TABLE s2
DROP SEQUENCE s2
DROP SEQUENCE s2 CASCADE; SELECT to_regclass('drawn')
CREATE TABLE listed (k INT, l feeling[] DEFAULT ARRAY['ok'::feeling], f feeling GENERATED ALWAYS AS (l[1]) STORED); INSERT INTO listed (k) VALUES (1) RETURNING l::text, f
