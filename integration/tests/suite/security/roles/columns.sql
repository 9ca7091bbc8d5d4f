CREATE USER ann PASSWORD 'a long password'
CREATE ROLE clerks ROLE ann
CREATE TABLE p (id INT PRIMARY KEY, name TEXT, salary INT DEFAULT 7, note TEXT)
CREATE TABLE u (id INT, salary INT)
INSERT INTO p VALUES (1, 'ann', 100, 'a'), (2, 'bob', 200, 'b')
INSERT INTO u VALUES (1, 100)
GRANT SELECT ON u TO ann
GRANT SELECT (id, name), INSERT (id, name), UPDATE (name, note) ON p TO clerks
GRANT SELECT (missing) ON p TO ann
GRANT SELECT (id) ON missing TO ann
GRANT SELECT (id) ON p TO missing
ann> SELECT id, name FROM p ORDER BY id
ann> UPDATE p AS "NAME" SET name = name RETURNING "NAME"
ann> UPDATE p AS "a""" SET name = name RETURNING "a""".*
ann> UPDATE p AS "`a" SET name = name RETURNING "`a".*
ann> UPDATE p SET name = name RETURNING (SELECT d FROM (SELECT '\''', p.*, '\''') AS z (a, b, c, d))
ann> UPDATE p SET name = name RETURNING to_json(p.*)
ann> INSERT INTO p AS "NAME" (id, name) VALUES (1, 'x') ON CONFLICT (id) DO UPDATE SET name = 'ann' RETURNING "NAME"
ann> UPDATE p AS name SET name = name WHERE id = (SELECT count(*) FROM (SELECT * FROM u) AS z) RETURNING name
ann> SELECT name FROM p WHERE id = 1
ann> SELECT count(*) FROM p
ann> SELECT * FROM p
ann> SELECT p.* FROM p
ann> SELECT salary FROM p
ann> SELECT salary FROM p WHERE id = 1
ann> SELECT id FROM p WHERE salary > 100
ann> SELECT id FROM p ORDER BY salary
ann> SELECT max(salary) FROM p
ann> SELECT count(*) FROM p GROUP BY salary
ann> SELECT rank() OVER (ORDER BY salary) FROM p
ann> SELECT row_to_json(p) FROM p
ann> SELECT count(*) FROM p JOIN u USING (salary)
ann> SELECT count(*) FROM p NATURAL JOIN u
ann> SELECT name, u.salary FROM p JOIN u USING (id)
ann> SELECT id FROM (SELECT * FROM p) q
ann> SELECT c FROM p AS q (a, b, c)
ann> SELECT b FROM p AS q (a, b, c) ORDER BY 1
ann> SELECT id FROM u WHERE EXISTS (SELECT 1 FROM p WHERE p.salary = u.salary)
ann> SELECT id FROM p WHERE EXISTS (SELECT 1 FROM u WHERE p.salary = u.salary)
ann> WITH q AS (SELECT id, salary FROM p) SELECT id FROM q
ann> TABLE p
ann> EXPLAIN SELECT salary FROM p
ann> INSERT INTO p (id, name) VALUES (3, 'cy')
ann> INSERT INTO p VALUES (4, 'di')
ann> INSERT INTO p VALUES (5, 'ed', 1)
ann> INSERT INTO p (id, salary) VALUES (5, 1)
ann> INSERT INTO p (id, salary) VALUES (5, DEFAULT)
ann> INSERT INTO p (id, name) SELECT id + 10, name FROM p WHERE id = 1
ann> INSERT INTO p (id, name) SELECT id + 20, salary::text FROM p
ann> INSERT INTO p (id, name) VALUES (5, 'ed') RETURNING id, name
ann> INSERT INTO p (id, name) VALUES (6, 'fay') RETURNING salary
ann> INSERT INTO p (id, name) VALUES (6, 'fay') RETURNING *
ann> INSERT INTO p (id, name) VALUES (6, 'fay') RETURNING p.*
ann> INSERT INTO p (id, name) VALUES (1, 'x')
ann> INSERT INTO p (id, name) VALUES (1, 'x') ON CONFLICT DO NOTHING
ann> INSERT INTO p (id, name) VALUES (1, 'anne') ON CONFLICT (id) DO UPDATE SET name = excluded.name
ann> INSERT INTO p (id, name) VALUES (1, 'x') ON CONFLICT (id) DO UPDATE SET salary = 0
ann> INSERT INTO p (id, name) VALUES (1, 'x') ON CONFLICT (id) DO UPDATE SET name = p.salary::text
ann> INSERT INTO p AS q (id, name) VALUES (1, 'x') ON CONFLICT (id) DO UPDATE SET name = 'x' WHERE q.salary > 0
ann> UPDATE p SET note = 'seen' WHERE id = 2
ann> UPDATE p SET name = upper(name) WHERE id = 2 RETURNING name
ann> UPDATE p SET salary = 0 WHERE id = 2
ann> UPDATE p SET (name, salary) = ('x', 0)
ann> UPDATE p SET name = note WHERE id = 2
ann> UPDATE p SET name = 'x' WHERE salary = 200
ann> UPDATE p AS q SET name = 'x' WHERE q.salary = 200
ann> UPDATE p SET name = 'x' WHERE public.p.salary = 200
ann> UPDATE p SET name = row_to_json(p)::text
ann> UPDATE p SET name = row_to_json(p.*)::text
ann> UPDATE p SET name = (SELECT max(salary)::text FROM p)
ann> UPDATE p SET name = (SELECT max(q.salary)::text FROM p q)
ann> UPDATE p SET name = 'x' WHERE id = 2 RETURNING salary
ann> UPDATE p SET name = 'x' WHERE id = 2 RETURNING *
ann> UPDATE p SET note = u.salary::text FROM u WHERE u.id = p.id
ann> UPDATE p SET note = 'in u' WHERE EXISTS (SELECT * FROM u WHERE u.id = p.id)
ann> DELETE FROM p WHERE id = 5
GRANT DELETE ON p TO ann
ann> DELETE FROM p WHERE salary = 7
ann> DELETE FROM p WHERE id = 5 RETURNING salary
ann> DELETE FROM p WHERE id = 5 RETURNING name
ann> MERGE INTO p USING (VALUES (3, 'cyd'), (7, 'gus')) s (i, n) ON p.id = s.i WHEN MATCHED THEN UPDATE SET name = n WHEN NOT MATCHED THEN INSERT (id, name) VALUES (i, n)
ann> MERGE INTO p USING u ON p.id = u.id WHEN MATCHED THEN UPDATE SET salary = 0
ann> MERGE INTO p USING u ON p.salary = u.salary WHEN MATCHED THEN UPDATE SET name = 'x'
ann> MERGE INTO p USING u ON p.id = u.id WHEN NOT MATCHED THEN INSERT (id, salary) VALUES (9, 9)
SELECT * FROM p ORDER BY id
REVOKE DELETE ON p FROM ann
ann> SELECT column_name FROM information_schema.columns WHERE table_name = 'p' ORDER BY ordinal_position
ann> SELECT has_column_privilege('p', 'name', 'SELECT'), has_column_privilege('p', 'salary', 'SELECT'), has_any_column_privilege('p', 'SELECT'), has_table_privilege('p', 'SELECT')
ann> SELECT grantee, column_name, privilege_type FROM information_schema.column_privileges WHERE table_name = 'p' ORDER BY 2, 3
ALTER TABLE p OWNER TO admin
SELECT attname, attacl FROM pg_attribute WHERE attrelid = 'p'::regclass AND attnum > 0 ORDER BY attnum
ALTER TABLE p RENAME name TO called
ALTER TABLE p RENAME salary TO name
ann> SELECT called FROM p WHERE id = 1
ann> SELECT name FROM p WHERE id = 1
ALTER TABLE p RENAME name TO salary
BEGIN
ALTER TABLE p DROP called
ALTER TABLE p ADD called TEXT
COMMIT
ann> SELECT called FROM p WHERE id = 1
GRANT ALL (called) ON p TO ann
ALTER TABLE p ALTER id TYPE SMALLINT USING id
ALTER TABLE p RENAME TO people
ann> SELECT id, called FROM people WHERE id = 1
REVOKE SELECT (called) ON people FROM ann
ann> SELECT id, called FROM people WHERE id = 1
CREATE VIEW masked AS SELECT id, salary / 100 AS band, salary FROM people
GRANT SELECT (id, band) ON masked TO ann
ann> SELECT band FROM masked WHERE id = 2
ann> SELECT salary FROM masked
GRANT CREATE ON SCHEMA public TO ann
ann> CREATE VIEW ids AS SELECT id FROM people
ann> SELECT count(*) FROM ids
ann> CREATE TABLE copied AS SELECT salary FROM people
ann> CREATE TABLE alike (LIKE people)
DROP ROLE clerks
REVOKE SELECT ON people FROM clerks
ann> SELECT id FROM people
ann> SELECT count(*) FROM ids
DROP TABLE people CASCADE
CREATE TABLE people (id INT, note TEXT)
ann> UPDATE people SET note = 'x'
DROP ROLE clerks
