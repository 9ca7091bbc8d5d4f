-- One query on each line; `\n` is a line break. After `^`, the position of the error is compared too.
CREATE SCHEMA errs
SET search_path = errs
CREATE TABLE p (id int PRIMARY KEY, name varchar(5) NOT NULL, mail text UNIQUE, age int CHECK (age >= 0), born date, ok boolean, price numeric(5, 2))
CREATE TABLE o (id int GENERATED ALWAYS AS IDENTITY, p int, note text, twice int GENERATED ALWAYS AS (p * 2) STORED)
CREATE VIEW v AS SELECT age, count(*) AS n FROM p GROUP BY age
CREATE INDEX by_age ON p (age)
INSERT INTO p VALUES (1, 'ann', 'a@x', 30, '1990-01-01', true, 1), (2, 'bob', NULL, 30, NULL, NULL, NULL)
INSERT INTO o (p, note) VALUES (1, 'x'), (1, NULL)
-- Syntax.
^ SELEC 1
^ SELECT * FORM p
^ SELECT * FROM p WHERE
^ SELECT (1 + 2
^ SELECT 'größe', 1 + ) FROM p
^ SELECT 'open
SELECT * FROM p ORDER id
SELECT * FROM p GROUP BY id WHERE id = 1
SELECT CASE WHEN true THEN 1 FROM p
SELECT *
SELECT * FROM p WHERE id IN ()
^ SELECT 1; SELECT 2 3
INSERT p VALUE (1)
^ UPDATE p name = 'x'
DELETE * FROM p
CREATE TABEL t (a int)
^ CREATE TABLE t (a int,)
CREATE TABLE t (a)
ALTER TABLE p ADD
DROP p
^ SELECT 1;\n  SELECT 'ä',\n  2 3
-- Names.
^ SELECT * FROM nope
SELECT * FROM nope.p
^ SELECT * FROM errs.nope
^ SELECT * FROM "P"
^ SELECT nope FROM p
^ SELECT p.nope FROM p
^ SELECT x.id FROM p
SELECT p.id FROM p AS q
SELECT x.* FROM p
SELECT * FROM p WHERE name = "ann"
SELECT * FROM p ORDER BY nope
^ SELECT id FROM p, o
SELECT * FROM p, p
SELECT * FROM p JOIN o USING (nope)
^ SELECT nope(1)
SELECT * FROM nope(1)
^ SELECT 1::nope
SELECT rank() OVER w FROM p
WITH a AS (SELECT 1), a AS (SELECT 2) SELECT * FROM a
SELECT * FROM (SELECT 1) AS t (a, b)
SELECT 'nope'::regclass
-- The shape of a query.
SELECT name, count(*) FROM p
SELECT name FROM p GROUP BY age
SELECT age FROM p GROUP BY age ORDER BY name
SELECT age FROM p GROUP BY age HAVING name = 'x'
SELECT * FROM p WHERE count(*) > 1
SELECT count(*) FROM p GROUP BY 1
SELECT max(count(*)) FROM p
SELECT * FROM p WHERE rank() OVER () = 1
SELECT rank() FROM p
SELECT row_number() FROM p
SELECT lower(name) OVER () FROM p
SELECT sum(id) OVER (ROWS BETWEEN 1 FOLLOWING AND CURRENT ROW) FROM p
SELECT id FROM p ORDER BY 2
SELECT id FROM p GROUP BY 2
SELECT DISTINCT age FROM p ORDER BY name
SELECT DISTINCT ON (age) id FROM p ORDER BY name
SELECT 1 UNION SELECT 1, 2
SELECT (SELECT id FROM p)
SELECT (SELECT id, age FROM p)
SELECT 1 IN (SELECT id, age FROM p)
VALUES (1), (1, 2)
SELECT * FROM p LIMIT -1
SELECT * FROM p OFFSET -1
-- Types.
SELECT name + 1 FROM p
SELECT * FROM p WHERE ok = 1
SELECT * FROM p WHERE born = ok
SELECT * FROM p WHERE id LIKE '1%'
SELECT * FROM p WHERE id
SELECT * FROM p WHERE id AND ok
SELECT NOT id FROM p
SELECT -name FROM p
SELECT born + born FROM p
SELECT sum(name) FROM p
SELECT avg(born) FROM p
SELECT lower(id) FROM p
SELECT lower()
SELECT round(1, 2, 3)
SELECT coalesce(born, ok) FROM p
SELECT CASE WHEN ok THEN born ELSE ok END FROM p
SELECT born FROM p UNION SELECT ok FROM p
SELECT born::boolean FROM p
SELECT id[1] FROM p
-- Values, also on executors.
SELECT id / 0 FROM p
SELECT id % 0 FROM p
SELECT name::int FROM p
SELECT name::numeric FROM p
SELECT name::boolean FROM p
SELECT name::uuid FROM p
SELECT name::jsonb FROM p
SELECT name::date FROM p
SELECT name::interval FROM p
SELECT * FROM p WHERE id = 'x'
SELECT * FROM p WHERE born = '2024-02-30'
SELECT '2024-01-01 25:00:00'::timestamp
SELECT '99999999999'::int
SELECT '{1,2'::int[]
SELECT age * 2147483647 FROM p
SELECT sqrt(-age) FROM p
SELECT ln(age - 30) FROM p
SELECT substr(name, 1, -id) FROM p
SELECT name ~ '(' FROM p
SELECT make_date(2024, 13, 1)
SELECT date_trunc('nope', now())
SELECT now() AT TIME ZONE 'Nope/Nope'
SELECT to_date('x', 'YYYY')
SELECT * FROM generate_series(1, 2, 0)
SELECT ntile(0) OVER () FROM p
-- DML.
^ INSERT INTO nope VALUES (1)
INSERT INTO p (id, nope) VALUES (3, 1)
INSERT INTO p (id, id) VALUES (3, 3)
INSERT INTO p (id, name) VALUES (3)
INSERT INTO p (id, name) VALUES (3, 'c', 1)
INSERT INTO p (id, name) SELECT 3
INSERT INTO p (id, name) VALUES (1, 'c')
INSERT INTO p (id, name) VALUES (3, 'c'), (3, 'd')
INSERT INTO p (id, name) SELECT id, name FROM p
INSERT INTO p (id, name, mail) VALUES (3, 'c', 'a@x')
INSERT INTO p (id, name) VALUES (3, NULL)
INSERT INTO p (id, name) VALUES (NULL, 'c')
INSERT INTO p (id) VALUES (3)
INSERT INTO p (id, name) SELECT id + 5, note FROM o
INSERT INTO p (id, name, age) VALUES (3, 'c', -1)
INSERT INTO p (id, name) VALUES (3, 'too long')
INSERT INTO p (id, name) VALUES ('x', 'c')
INSERT INTO p (id, name) VALUES (3, c)
INSERT INTO p (id, name) VALUES (99999999999, 'c')
INSERT INTO p (id, name, price) VALUES (3, 'c', 1000)
INSERT INTO p (id, name, born) VALUES (3, 'c', 'soon')
INSERT INTO p (id, name, born) VALUES (3, 'c', '2024-02-30')
INSERT INTO p (id, name, born) VALUES (3, 'c', true)
INSERT INTO p (id, name) VALUES (1, 'c') ON CONFLICT (name) DO NOTHING
INSERT INTO p (id, name) VALUES (1, 'c') ON CONFLICT (nope) DO NOTHING
INSERT INTO p (id, name) VALUES (1, 'c') ON CONFLICT ON CONSTRAINT nope DO NOTHING
INSERT INTO p (id, name) VALUES (1, 'c'), (1, 'd') ON CONFLICT (id) DO UPDATE SET name = excluded.name
INSERT INTO p (id, name) VALUES (3, 'c') RETURNING nope
INSERT INTO o (id) VALUES (9)
INSERT INTO o (twice) VALUES (9)
UPDATE nope SET a = 1
^ UPDATE p SET nope = 1
^ SELECT 1, 'a'::int
^ SELECT * FROM nope a JOIN nope b USING (id)
^ PREPARE located (int) AS SELECT $1, nope FROM p
^ DECLARE located CURSOR FOR SELECT nope FROM p
^ COPY (SELECT nope FROM p) TO STDOUT
UPDATE p SET age = 1 WHERE nope
UPDATE p SET age = 1, age = 2
UPDATE p SET age = max(age)
^ UPDATE p SET age = 'x'
^ UPDATE p SET born = ok
^ INSERT INTO p (id, name, age) VALUES (7, 'c', 'x')
^ WITH q AS (SELECT 1),\n u AS (UPDATE p SET nope = 1 RETURNING id) SELECT * FROM u
^ WITH u AS (UPDATE p SET age = 1 RETURNING id) INSERT INTO o (nope) SELECT id FROM u
^ WITH u AS (UPDATE p SET born = ok RETURNING id) SELECT * FROM u
UPDATE p SET age = -1
UPDATE p SET name = NULL
UPDATE p SET name = name || name
UPDATE p SET mail = 'a@x'
UPDATE p SET id = 1 WHERE id = 2
UPDATE o SET id = 1
UPDATE o SET twice = 1
DELETE FROM nope
^ DELETE FROM p WHERE nope = 1
MERGE INTO p USING o ON p.id = o.p WHEN MATCHED THEN UPDATE SET age = o.id
TRUNCATE nope
TRUNCATE v
COPY nope TO STDOUT
COPY p (nope) TO STDOUT
-- DDL.
CREATE TABLE p (a int)
CREATE TABLE v (a int)
CREATE TABLE p AS SELECT 1 AS a
CREATE TABLE nope.t (a int)
CREATE TABLE t1 (a int, a int)
CREATE TABLE t2 (a nope)
CREATE TABLE t3 (a int PRIMARY KEY, b int PRIMARY KEY)
CREATE TABLE t4 (a int, PRIMARY KEY (nope))
CREATE TABLE t5 (a int, UNIQUE (nope))
CREATE TABLE t6 (a int CHECK (nope > 0))
CREATE TABLE t7 (a int CHECK (a))
CREATE TABLE t8 (a int DEFAULT 'x')
CREATE TABLE t9 (a int REFERENCES nope)
CREATE TABLE ta (a int REFERENCES p (nope))
CREATE TABLE tc (a varchar(0))
CREATE TABLE td AS SELECT id, id FROM p
CREATE TABLE te (LIKE nope)
CREATE VIEW v AS SELECT 1
CREATE VIEW w AS SELECT * FROM nope
CREATE VIEW w AS SELECT id, id FROM p
CREATE OR REPLACE VIEW p AS SELECT 1
CREATE INDEX by_age ON p (born)
CREATE INDEX i ON p (nope)
CREATE INDEX i ON nope (a)
CREATE UNIQUE INDEX one_age ON p (age)
CREATE SCHEMA errs
ALTER TABLE nope ADD a int
ALTER TABLE p ADD age int
ALTER TABLE p DROP nope
ALTER TABLE p RENAME nope TO a
ALTER TABLE p RENAME born TO ok
ALTER TABLE o RENAME TO p
ALTER TABLE p ALTER born SET NOT NULL
ALTER TABLE o ALTER p SET NOT NULL
INSERT INTO o (p) VALUES (NULL)
UPDATE o SET p = NULL
ALTER TABLE p ALTER nope SET NOT NULL
ALTER TABLE p ALTER nope SET DEFAULT 1
ALTER TABLE p ALTER nope TYPE bigint
ALTER TABLE p ADD PRIMARY KEY (name)
ALTER TABLE p ADD CONSTRAINT old CHECK (age > 50)
ALTER TABLE p ADD CONSTRAINT p_age_check CHECK (age > 0)
ALTER TABLE p ADD UNIQUE (age)
ALTER TABLE p DROP CONSTRAINT nope
COMMENT ON TABLE nope IS 'x'
COMMENT ON COLUMN p.nope IS 'x'
DROP TABLE nope
DROP TABLE v
DROP VIEW p
DROP VIEW nope
DROP INDEX nope
DROP SCHEMA nope
DROP SCHEMA errs
DROP USER nope
GRANT SELECT ON p TO nope
-- Sessions and transactions.
SET nope = 1
SHOW nope
SELECT current_setting('nope')
SET statement_timeout = 'x'
SET TIME ZONE 'Nope/Nope'
EXECUTE nope
DEALLOCATE nope
PREPARE q AS SELECT $1::int; PREPARE q AS SELECT 2
EXECUTE q (1, 2)
FETCH nope
CLOSE nope
DECLARE c CURSOR FOR SELECT 1
SAVEPOINT s
ROLLBACK TO s
BEGIN; ROLLBACK TO nope
SELECT 1
ROLLBACK; BEGIN READ ONLY; DELETE FROM p
ROLLBACK; BEGIN; DISCARD ALL
ROLLBACK; BEGIN; INSERT INTO p (id, name) VALUES (1, 'c')
ROLLBACK; BEGIN ISOLATION LEVEL NOPE
ROLLBACK
