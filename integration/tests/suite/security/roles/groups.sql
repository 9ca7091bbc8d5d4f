CREATE TABLE t (k INT PRIMARY KEY, v TEXT)
INSERT INTO t VALUES (1, 'one')
CREATE ROLE staff
CREATE GROUP analysts
CREATE ROLE ann LOGIN PASSWORD 'a long password' IN ROLE analysts
CREATE USER bob WITH ENCRYPTED PASSWORD 'a long password' NOINHERIT
CREATE ROLE staff
CREATE ROLE public
CREATE ROLE pg_mine
CREATE ROLE twice LOGIN NOLOGIN
CREATE ROLE orphan IN ROLE missing
SELECT count(*) FROM pg_roles WHERE rolname = 'orphan'
GRANT staff TO analysts
GRANT analysts TO bob
GRANT analysts TO staff
GRANT staff TO staff
GRANT missing TO ann
GRANT staff TO missing
GRANT staff TO PUBLIC
SELECT rolname, rolsuper, rolinherit, rolcanlogin, rolbypassrls FROM pg_roles WHERE rolname IN ('ann', 'bob', 'staff') ORDER BY 1
SELECT roleid::regrole::text, member::regrole::text, admin_option FROM pg_auth_members WHERE roleid::regrole::text NOT LIKE 'pg%' ORDER BY 1, 2
SELECT groname, cardinality(grolist) FROM pg_group WHERE groname IN ('staff', 'analysts', 'ann') ORDER BY 1
ann> SELECT * FROM t
GRANT SELECT ON t TO staff
ann> SELECT * FROM t
ann> SELECT v FROM t WHERE k = 1
bob> SELECT * FROM t
bob> SELECT v FROM t WHERE k = 1
SELECT pg_has_role('ann', 'staff', 'USAGE'), pg_has_role('bob', 'staff', 'USAGE'), pg_has_role('bob', 'staff', 'MEMBER'), pg_has_role('staff', 'ann', 'MEMBER')
SELECT pg_has_role('missing', 'MEMBER')
SELECT has_table_privilege('ann', 't', 'SELECT'), has_table_privilege('bob', 't', 'SELECT'), has_table_privilege('public', 't', 'SELECT')
ann> SELECT role_name FROM information_schema.enabled_roles ORDER BY 1
ann> SELECT * FROM information_schema.applicable_roles ORDER BY 1, 2
bob> SET ROLE staff
bob> SELECT current_user, session_user, current_role, current_setting('role')
bob> SELECT * FROM t
bob> SELECT v FROM t WHERE k = 1
bob> RESET ALL
bob> SHOW role
bob> RESET ROLE
bob> SELECT v FROM t WHERE k = 1
bob> SET ROLE ann
bob> SET ROLE admin
bob> SET ROLE missing
bob> SELECT set_config('role', 'ann', false)
bob> SET SESSION AUTHORIZATION ann
bob> SET SESSION AUTHORIZATION bob
bob> SET ROLE 'analysts'
bob> PREPARE mine AS SELECT v, current_user FROM t
bob> EXECUTE mine
bob> SET ROLE NONE
bob> EXECUTE mine
bob> BEGIN
bob> SET LOCAL ROLE staff
bob> SELECT current_user, v FROM t
bob> COMMIT
bob> SELECT current_user
bob> BEGIN
bob> SELECT set_config('role', 'staff', true)
bob> SAVEPOINT a
bob> SET ROLE analysts
bob> ROLLBACK TO a
bob> SELECT current_user
bob> ROLLBACK
bob> SELECT current_user
bob> SET role = staff
bob> DISCARD ALL
bob> SELECT current_user
SET SESSION AUTHORIZATION bob
SELECT current_user, session_user
SHOW SESSION AUTHORIZATION
SELECT * FROM t
CREATE ROLE sneaky
SET ROLE ann
SET ROLE staff
SELECT current_user, session_user, v FROM t
INSERT INTO t VALUES (2, 'two')
SET SESSION AUTHORIZATION ann
SELECT current_user, session_user
RESET SESSION AUTHORIZATION
SELECT current_user, session_user
ALTER ROLE bob INHERIT
bob> SELECT * FROM t
REVOKE staff FROM analysts
ann> SELECT * FROM t
ann> SELECT v FROM t WHERE k = 1
GRANT SELECT, INSERT ON t TO PUBLIC
ann> SELECT v FROM t WHERE k = 1
ann> INSERT INTO t VALUES (2, 'two')
REVOKE ALL ON t FROM PUBLIC
ann> INSERT INTO t VALUES (3, 'three')
ann> GRANT staff TO bob
GRANT staff TO ann WITH ADMIN OPTION
ann> SELECT pg_has_role('staff', 'MEMBER WITH ADMIN OPTION')
ann> GRANT staff TO bob
ann> REVOKE staff FROM bob
ann> DROP ROLE staff
ann> ALTER ROLE ann BYPASSRLS
ann> ALTER ROLE ann PASSWORD 'a long password'
REVOKE ADMIN OPTION FOR staff FROM ann
SELECT pg_has_role('ann', 'staff', 'MEMBER'), pg_has_role('ann', 'staff', 'MEMBER WITH ADMIN OPTION')
ALTER GROUP staff ADD USER bob
ALTER ROLE staff RENAME TO crew
ALTER ROLE crew RENAME TO analysts
bob> SELECT count(*) FROM t
ALTER GROUP crew DROP USER bob
bob> SELECT count(*) FROM t
ALTER ROLE crew SUPERUSER
GRANT crew TO bob
bob> DELETE FROM t WHERE k = 2
bob> SET ROLE crew
bob> DELETE FROM t WHERE k = 2
bob> DROP ROLE crew
bob> RESET ROLE
ALTER ROLE crew NOSUPERUSER
BEGIN
CREATE ROLE brief
CREATE USER briefer
GRANT SELECT ON t TO brief
SET LOCAL ROLE brief
SELECT current_user, v FROM t
ROLLBACK
SELECT count(*) FROM pg_roles WHERE rolname LIKE 'brief%'
DROP ROLE crew
REVOKE SELECT ON t FROM crew
DROP ROLE crew, missing
DROP ROLE IF EXISTS crew, missing
DROP GROUP analysts
CREATE ROLE analysts
SELECT pg_has_role('bob', 'analysts', 'MEMBER')
