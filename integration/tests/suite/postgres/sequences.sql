CREATE SEQUENCE s
SELECT last_value, is_called FROM s
SELECT currval('s')
SELECT lastval()
SELECT nextval('s')
SELECT nextval('s')
SELECT nextval('public.s'::regclass), currval('S'), lastval()
SELECT nextval('s') FROM generate_series(1, 3)
SELECT pg_catalog.setval('s', 20), currval('s')
SELECT setval('s', 30, false), currval('s')
SELECT last_value, is_called FROM public.s
SELECT nextval('s'), nextval(NULL), setval('s', NULL)
SELECT CASE WHEN k = 2 THEN nextval('s') END FROM generate_series(1, 3) AS g (k)
SELECT nextval(oid) FROM pg_class WHERE relname = 's'
SELECT setval('s', 0)
SELECT nextval('missing')
DISCARD SEQUENCES
SELECT currval('s')
CREATE SEQUENCE s
CREATE SEQUENCE IF NOT EXISTS s
CREATE TABLE s (k INT)
CREATE SEQUENCE bad INCREMENT 0
CREATE SEQUENCE bad MINVALUE 5 MAXVALUE 4
CREATE SEQUENCE bad START 0
CREATE SEQUENCE bad AS smallint MAXVALUE 40000
CREATE SEQUENCE bad AS text
CREATE SEQUENCE bad CACHE 0
CREATE SEQUENCE bad START 1 START 2
CREATE SEQUENCE bad SOON
CREATE SEQUENCE nowhere.bad
CREATE SEQUENCE "Down" CYCLE CACHE 1 START WITH -2 MINVALUE -3 INCREMENT BY -1 AS smallint NO MAXVALUE
SELECT nextval('"Down"') FROM generate_series(1, 5)
CREATE SEQUENCE short MAXVALUE 2
SELECT nextval('short'), nextval('short')
SELECT nextval('short')
ALTER SEQUENCE short MAXVALUE 10 INCREMENT 4
SELECT nextval('short')
ALTER SEQUENCE short MAXVALUE 3
ALTER SEQUENCE short RESTART WITH 11
ALTER SEQUENCE short START 3 RESTART
SELECT nextval('short')
ALTER SEQUENCE short NO MAXVALUE AS integer
ALTER SEQUENCE short RENAME TO s
ALTER SEQUENCE short RENAME TO longer
ALTER TABLE longer RENAME TO longest
ALTER SEQUENCE IF EXISTS short RESTART
ALTER SEQUENCE short RESTART
CREATE SCHEMA other
ALTER SEQUENCE longest SET SCHEMA other
COMMENT ON SEQUENCE other.longest IS 'moved'
SELECT nextval('other.longest'), obj_description('other.longest'::regclass, 'pg_class')
SELECT schemaname, sequencename, data_type::text, start_value, min_value, max_value, increment_by, cycle, cache_size, last_value FROM pg_sequences ORDER BY 1, 2
SELECT * FROM (SELECT sequence_schema, sequence_name, data_type, numeric_precision, start_value, minimum_value, maximum_value, increment, cycle_option FROM information_schema.sequences) AS s ORDER BY 1, 2
DROP SCHEMA other
DROP SCHEMA other CASCADE
DROP SEQUENCE "Down", missing
DROP SEQUENCE IF EXISTS "Down", missing
BEGIN
SELECT nextval('s')
CREATE SEQUENCE n START 500
SELECT nextval('n')
SAVEPOINT a
ALTER SEQUENCE n RESTART WITH 7
SELECT nextval('n')
ROLLBACK TO a
SELECT nextval('n')
COMMIT
SELECT nextval('n'), nextval('s')
BEGIN
SELECT nextval('n')
ALTER SEQUENCE n RESTART
SELECT nextval('n'), setval('s', 100)
DROP SEQUENCE s
ROLLBACK
SELECT nextval('n'), nextval('s')
BEGIN READ ONLY
SELECT nextval('s')
ROLLBACK
CREATE TEMP SEQUENCE own
SELECT nextval('own'), nextval('pg_temp.own')
DROP SEQUENCE own
CREATE TABLE t (id SERIAL PRIMARY KEY, v TEXT)
INSERT INTO t (v) VALUES ('a'), ('b')
SELECT currval('t_id_seq'), lastval()
INSERT INTO t (v) VALUES ('c')
INSERT INTO t (v) VALUES ('d')
SELECT currval(pg_get_serial_sequence('t', 'id')), lastval()
INSERT INTO t VALUES (nextval('t_id_seq'), 'e'), (DEFAULT, 'f') RETURNING id > 4
INSERT INTO t VALUES (NULL, 'g')
SELECT setval(pg_get_serial_sequence('"t"', 'id'), coalesce(max("id"), 1) + 10, max("id") IS NOT NULL) FROM t
INSERT INTO t (v) VALUES ('h') RETURNING id
SELECT column_name, column_default, is_nullable, is_identity FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position
SELECT nextval('t')
DROP SEQUENCE t
DROP SEQUENCE t_id_seq
ALTER TABLE t ALTER id DROP IDENTITY IF EXISTS
ALTER TABLE t RENAME id TO k
ALTER TABLE t RENAME TO u
SELECT pg_get_serial_sequence('u', 'k'), pg_get_serial_sequence('u', 'v')
ALTER SEQUENCE t_id_seq RENAME TO u_k_seq
ALTER TABLE u ALTER k TYPE bigint
ALTER SEQUENCE u_k_seq AS bigint INCREMENT 10
INSERT INTO u (v) VALUES ('i') RETURNING k
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'u'::regclass
ALTER TABLE u ALTER k DROP DEFAULT
INSERT INTO u (v) VALUES ('j')
ALTER TABLE u ALTER k SET DEFAULT nextval('u_k_seq'::regclass)
INSERT INTO u (v) VALUES ('j') RETURNING k
ALTER SEQUENCE u_k_seq OWNED BY NONE
ALTER SEQUENCE n OWNED BY u.v
ALTER SEQUENCE n OWNED BY u.missing
DROP TABLE u
SELECT nextval('u_k_seq')
SELECT nextval('n')
CREATE TABLE d (a INT NOT NULL DEFAULT nextval('s'), b INT DEFAULT nextval('u_k_seq'), c TEXT DEFAULT 'no-' || nextval('u_k_seq'), v INT)
SELECT last_value FROM u_k_seq
INSERT INTO d (v, c) VALUES (1, 'x') RETURNING *
INSERT INTO d (v, b) VALUES (2, NULL) RETURNING *
INSERT INTO d (v, b, c) SELECT k, 0, '' FROM generate_series(3, 5) AS g (k)
UPDATE d SET b = nextval('s') WHERE v = 1
UPDATE d SET a = DEFAULT WHERE v = 2
SELECT * FROM d ORDER BY v
ALTER TABLE d ALTER a DROP NOT NULL
INSERT INTO d VALUES (NULL, 0, '', 6), (DEFAULT, 0, '', 7) RETURNING a
ALTER TABLE d ALTER v SET DEFAULT nextval('missing')
DROP SEQUENCE u_k_seq
DROP SEQUENCE u_k_seq CASCADE
SELECT column_name, column_default FROM information_schema.columns WHERE table_name = 'd' ORDER BY ordinal_position
CREATE TABLE small (k SMALLINT NOT NULL DEFAULT nextval('s'))
SELECT setval('s', 40000)
INSERT INTO small DEFAULT VALUES
CREATE TABLE lender (k SERIAL)
CREATE TABLE borrower (k INT NOT NULL DEFAULT nextval('lender_k_seq'))
DROP TABLE lender
DROP TABLE lender CASCADE
INSERT INTO borrower DEFAULT VALUES
DROP TABLE d, small, borrower
BEGIN
CREATE TABLE dumped (id integer NOT NULL, i bigint NOT NULL, v text)
CREATE SEQUENCE public.dumped_id_seq AS integer START WITH 1 INCREMENT BY 1 NO MINVALUE NO MAXVALUE CACHE 1
ALTER SEQUENCE public.dumped_id_seq OWNED BY public.dumped.id
ALTER TABLE ONLY public.dumped ALTER COLUMN id SET DEFAULT nextval('public.dumped_id_seq'::regclass)
ALTER TABLE public.dumped ALTER COLUMN i ADD GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME public."Its name" START WITH 1 INCREMENT BY 2 NO MINVALUE NO MAXVALUE CACHE 1)
INSERT INTO dumped OVERRIDING SYSTEM VALUE VALUES (1, 1, 'a'), (2, 3, 'b')
SELECT pg_catalog.setval('public.dumped_id_seq', 2, true), pg_catalog.setval('public."Its name"', 3, true)
ALTER TABLE ONLY public.dumped ADD CONSTRAINT dumped_pkey PRIMARY KEY (id)
INSERT INTO dumped (v) VALUES ('c') RETURNING id, i
COMMIT
INSERT INTO dumped (v) VALUES ('d') RETURNING id, i
SELECT s.relname, s.relkind, a.attname, a.attidentity, d.deptype FROM pg_class s JOIN pg_depend d ON d.objid = s.oid AND d.classid = 'pg_class'::regclass AND d.refclassid = 'pg_class'::regclass JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid WHERE s.relkind = 'S' ORDER BY a.attnum
SELECT refobjid::regclass::text FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND deptype = 'n'
SELECT seqrelid::regclass::text, format_type(seqtypid, NULL), seqincrement, seqmax FROM pg_sequence ORDER BY seqincrement, seqmax
DROP SEQUENCE "Its name" CASCADE
ALTER SEQUENCE "Its name" OWNED BY NONE
ALTER SEQUENCE IF EXISTS "Its name" AS bigint
ALTER SEQUENCE "Its name" RESTART WITH 101
ALTER TABLE dumped ALTER i SET INCREMENT BY 5
INSERT INTO dumped (v) VALUES ('e'), ('f') RETURNING id, i
ALTER TABLE dumped ALTER v DROP IDENTITY
CREATE TABLE child (id INT GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY, parent INT REFERENCES dumped (id))
INSERT INTO child (parent) VALUES (1), (2)
BEGIN
TRUNCATE dumped, child RESTART IDENTITY
INSERT INTO dumped (v) VALUES ('g') RETURNING id, i
ROLLBACK
INSERT INTO dumped (v) VALUES ('h') RETURNING id, i
BEGIN
TRUNCATE dumped RESTART IDENTITY CASCADE
INSERT INTO dumped (v) VALUES ('i') RETURNING id, i
COMMIT
INSERT INTO dumped (v) VALUES ('j') RETURNING id, i
INSERT INTO child (parent) VALUES (1) RETURNING id
TRUNCATE dumped CASCADE
INSERT INTO child DEFAULT VALUES RETURNING id
TRUNCATE child RESTART IDENTITY
INSERT INTO child DEFAULT VALUES RETURNING id
ALTER TABLE dumped ALTER i DROP IDENTITY
ALTER TABLE child ADD n BIGSERIAL
BEGIN
ALTER TABLE child ADD m SMALLSERIAL, DROP n
INSERT INTO child DEFAULT VALUES RETURNING id, m
COMMIT
SELECT relname FROM pg_class WHERE relkind = 'S' ORDER BY 1
-- Calls are made row by row where that matters
CREATE SEQUENCE by_row; CREATE TABLE pairs (a INT, b TEXT)
INSERT INTO pairs VALUES (nextval('by_row'), 'n' || currval('by_row')), (nextval('by_row'), 'm' || lastval()), (0, NULL)
INSERT INTO pairs SELECT nextval('by_row'), currval('by_row') FROM generate_series(1, 7)
SELECT * FROM pairs ORDER BY a
SELECT g % 2 = 0 AND nextval('by_row') > 0 FROM generate_series(1, 8) g
SELECT g FROM generate_series(1, 8) g WHERE g % 2 = 0 OR nextval('by_row') < 0
SELECT g FROM generate_series(1, 50) g WHERE nextval('by_row') > 0 LIMIT 3
SELECT count(*) FROM generate_series(1, 8) g WHERE nextval('by_row') + 1 + 1 > 0 AND nullif(g, 3) > 2
SELECT nextval('by_row')
-- A default keeps the instant that it meant
SET timezone = 'America/New_York'; ALTER TABLE pairs ADD at TIMESTAMPTZ DEFAULT '2020-01-01 00:00'
SET timezone = 'UTC'; INSERT INTO pairs (a) VALUES (-1); SELECT DISTINCT at FROM pairs
ALTER TABLE pairs ADD "" INT
ALTER TABLE pairs RENAME a TO ""
