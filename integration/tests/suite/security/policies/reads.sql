CREATE USER ann PASSWORD 'a long password'
CREATE USER bob PASSWORD 'a long password'
CREATE USER olga PASSWORD 'a long password'
CREATE ROLE auditors ROLE bob
GRANT CREATE ON SCHEMA public TO olga, ann
olga> CREATE TABLE t (id INT PRIMARY KEY, tenant TEXT, n INT, note TEXT)
olga> INSERT INTO t VALUES (1, 'ann', 10, '1'), (2, 'ann', 20, '2'), (3, 'bob', 0, 'secret'), (4, NULL, 5, 'x'), (5, 'olga', 7, '5')
olga> GRANT SELECT ON t TO ann, bob
ann> CREATE POLICY own ON t USING (tenant = current_user)
ann> ALTER TABLE t ENABLE ROW LEVEL SECURITY
olga> CREATE POLICY own ON t USING (tenant = current_user)
ann> SELECT count(*) FROM t
ann> SELECT note FROM t WHERE id = 3
olga> ALTER TABLE t ENABLE ROW LEVEL SECURITY
ann> SELECT count(*) FROM t
ann> SELECT note FROM t WHERE id = 3
ann> SELECT note FROM t WHERE id = 1
bob> SELECT note FROM t WHERE id = 1
bob> SELECT note FROM t WHERE id = 3
ann> SELECT * FROM t ORDER BY id
ann> SELECT min(n), max(n), sum(n) FROM t
ann> SELECT a.id, b.id FROM t a LEFT JOIN t b ON b.id = a.id + 1 ORDER BY 1
ann> SELECT g, (SELECT note FROM t WHERE id = g) FROM generate_series(1, 4) g ORDER BY g
ann> SELECT g FROM generate_series(1, 4) g WHERE g NOT IN (SELECT id FROM t) ORDER BY g
ann> WITH t AS (SELECT * FROM t) SELECT id FROM t ORDER BY id
ann> SELECT x FROM t AS q (x, tenant2) ORDER BY x
ann> SELECT id FROM t WHERE 100 / n > 5
ann> SELECT id FROM t WHERE note::int > 1
ann> SELECT id FROM t WHERE id = 3 AND note::int > 1
ann> SELECT id FROM (SELECT id, 100 / n AS q FROM t) s WHERE q > 5
ann> SELECT tenant, 100 / n FROM t ORDER BY 100 / n LIMIT 1
ann> SELECT t.id FROM t JOIN (VALUES (10), (5)) v (q) ON q = 100 / n ORDER BY 1
ann> SELECT t.id FROM t JOIN (VALUES (10), (20)) v (q) ON q = n WHERE 100 / q > 5
ann> SELECT k FROM (SELECT note::int AS k FROM t GROUP BY 1) s WHERE k > 1
ann> SELECT k FROM (SELECT note AS k FROM t UNION ALL SELECT '7') s WHERE k::int > 1 ORDER BY k
ann> SELECT id FROM t WHERE 100 / (n - 10) > 5
ann> SELECT row_security_active('t')
olga> SELECT count(*), row_security_active('t') FROM t
olga> ALTER TABLE t FORCE ROW LEVEL SECURITY
olga> SELECT count(*), row_security_active('t') FROM t
SELECT count(*) FROM t
SELECT relrowsecurity, relforcerowsecurity FROM pg_class WHERE relname = 't'
SELECT rowsecurity FROM pg_tables WHERE tablename = 't'
olga> ALTER TABLE ONLY t NO FORCE ROW LEVEL SECURITY
olga> CREATE POLICY small ON t FOR SELECT TO auditors USING (n < 8)
bob> SELECT id FROM t ORDER BY id
ann> SELECT id FROM t ORDER BY id
olga> CREATE POLICY known ON t AS RESTRICTIVE USING (tenant IS NOT NULL)
bob> SELECT id FROM t ORDER BY id
REVOKE auditors FROM bob
bob> SELECT id FROM t ORDER BY id
olga> ALTER POLICY small ON t TO ann, bob USING (n < 6)
ann> SELECT id FROM t ORDER BY id
olga> ALTER POLICY small ON t RENAME TO tiny
SELECT tablename, policyname, permissive, roles, cmd, qual IS NULL, with_check IS NULL FROM pg_policies ORDER BY policyname
SELECT polname, polcmd, polpermissive, cardinality(polroles), polrelid = 't'::regclass FROM pg_policy ORDER BY polname
SELECT qual FROM pg_policies WHERE policyname = 'tiny'
olga> DROP POLICY tiny ON t
olga> DROP POLICY own ON t
ann> SELECT count(*) FROM t
ann> SELECT note FROM t WHERE id = 1
olga> ALTER TABLE t DISABLE ROW LEVEL SECURITY
ann> SELECT count(*) FROM t
olga> ALTER TABLE t ENABLE ROW LEVEL SECURITY, NO FORCE ROW LEVEL SECURITY
olga> CREATE POLICY own ON t USING (tenant = current_setting('app.tenant'))
ann> SELECT id FROM t
ann> SET app.tenant = 'bob'
ann> SELECT id FROM t
ann> SELECT note FROM t WHERE id = 3
ann> SET app.tenant = 'olga'
ann> SELECT id FROM t
ann> SELECT note FROM t WHERE id = 3
ann> BEGIN; SET LOCAL app.tenant = 'ann'
ann> SELECT id FROM t ORDER BY id
ann> COMMIT
ann> SELECT id FROM t
olga> ALTER POLICY own ON t USING (n = nullif(current_setting('app.n'::text, true), '')::int)
ann> SELECT id FROM t
ann> SELECT set_config('app.n', '20', false)
ann> SELECT id FROM t
ann> SHOW row_security
ann> SET row_security = off
ann> SELECT id FROM t
ann> SELECT note FROM t WHERE id = 3
ann> RESET row_security
olga> SET row_security = off
olga> SELECT count(*) FROM t
olga> RESET row_security
olga> ALTER POLICY own ON t USING (tenant = current_user)
SET ROLE ann
SELECT id FROM t ORDER BY id
SET ROLE bob
SELECT id FROM t ORDER BY id
RESET ROLE
ALTER ROLE bob BYPASSRLS
bob> SELECT count(*) FROM t
ALTER ROLE bob NOBYPASSRLS
bob> SELECT count(*) FROM t
olga> CREATE VIEW of_owner AS SELECT id, CASE WHEN tenant = current_user THEN note END AS note FROM t
olga> GRANT SELECT ON of_owner TO bob
bob> SELECT * FROM of_owner ORDER BY id
ann> CREATE VIEW of_ann AS SELECT id FROM t
ann> GRANT SELECT ON of_ann TO bob
ann> SELECT * FROM of_ann ORDER BY id
bob> SELECT * FROM of_ann ORDER BY id
SELECT * FROM of_ann ORDER BY id
ann> CREATE MATERIALIZED VIEW kept AS SELECT id FROM t
SELECT * FROM kept ORDER BY id
REFRESH MATERIALIZED VIEW kept
SELECT * FROM kept ORDER BY id
olga> ALTER POLICY own ON t USING (NOT (tenant = 'ann' AND n > 100000))
REFRESH MATERIALIZED VIEW kept
SELECT * FROM kept ORDER BY id
olga> ALTER POLICY own ON t USING (NOT tenant = 'ann' AND n > 100000)
REFRESH MATERIALIZED VIEW kept
SELECT * FROM kept ORDER BY id
olga> ALTER POLICY own ON t USING (tenant = current_user)
ann> CREATE TABLE copied AS SELECT * FROM t
SELECT id FROM copied ORDER BY id
olga> CREATE TABLE members (tenant TEXT, member TEXT, level INT)
olga> INSERT INTO members VALUES ('bob', 'ann', 1), ('olga', 'ann', 0), ('ann', 'bob', 1)
olga> ALTER POLICY own ON t USING (tenant IN (SELECT tenant FROM members WHERE member = current_user))
ann> SELECT id FROM t ORDER BY id
olga> GRANT SELECT ON members TO ann, bob
ann> SELECT id FROM t ORDER BY id
ann> WITH members AS (SELECT 'ann' AS tenant, 'ann' AS member) SELECT id FROM t ORDER BY id
bob> SELECT id FROM t WHERE 100 / n > 5
bob> SELECT id, 100 / n, tenant FROM t ORDER BY id
bob> SELECT note FROM t WHERE id = 1
olga> DELETE FROM members WHERE member = 'bob'
bob> SELECT note FROM t WHERE id = 1
olga> ALTER POLICY own ON t USING (EXISTS (SELECT FROM members m WHERE m.tenant = t.tenant AND member = current_user) OR n = 5)
ann> SELECT id FROM t ORDER BY id
olga> ALTER TABLE members ENABLE ROW LEVEL SECURITY
olga> CREATE POLICY active ON members USING (level > 0)
ann> SELECT id FROM t ORDER BY id
olga> CREATE POLICY circle ON members USING (EXISTS (SELECT FROM t))
ann> SELECT id FROM t ORDER BY id
olga> DROP POLICY circle ON members
olga> CREATE VIEW mine AS SELECT tenant FROM members WHERE member = current_user
olga> GRANT SELECT ON mine TO ann
olga> ALTER POLICY own ON t USING (tenant IN (SELECT * FROM mine))
ann> SELECT id FROM t ORDER BY id
olga> ALTER POLICY own ON t USING (pg_has_role('auditors', 'MEMBER'))
ann> SELECT count(*) FROM t
GRANT auditors TO ann
ann> SELECT count(*) FROM t
