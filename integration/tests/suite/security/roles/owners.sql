CREATE ROLE team
CREATE ROLE other
CREATE USER ann PASSWORD 'a long password' IN ROLE team
CREATE USER bob PASSWORD 'a long password'
CREATE SCHEMA s AUTHORIZATION team
CREATE SCHEMA AUTHORIZATION other
CREATE SCHEMA u AUTHORIZATION missing
SELECT nspname, pg_get_userbyid(nspowner), nspacl FROM pg_namespace WHERE nspname IN ('s', 'other', 'u') ORDER BY 1
ann> CREATE TABLE s.t (k INT PRIMARY KEY, v TEXT)
ann> INSERT INTO s.t VALUES (1, 'one')
ann> CREATE VIEW s.v AS SELECT k FROM s.t
ann> CREATE MATERIALIZED VIEW s.m AS SELECT k FROM s.t
ann> CREATE FUNCTION s.f(a INT) RETURNS INT RETURN a
ann> CREATE SEQUENCE s.q
ann> CREATE TYPE s.mood AS ENUM ('ok')
bob> CREATE TABLE s.mine (k INT)
SELECT relname, pg_get_userbyid(relowner), relacl FROM pg_class WHERE relnamespace = 's'::regnamespace ORDER BY 1
ann> GRANT USAGE ON SCHEMA s TO bob
ann> GRANT SELECT ON s.v TO bob
bob> SELECT * FROM s.v
bob> SELECT * FROM s.t
bob> GRANT SELECT ON s.t TO bob
bob> ALTER VIEW s.v OWNER TO bob
SELECT relacl FROM pg_class WHERE oid = 's.v'::regclass
SELECT nspacl FROM pg_namespace WHERE nspname = 's'
SELECT grantor, grantee, privilege_type, is_grantable FROM information_schema.table_privileges WHERE table_name = 'v' ORDER BY 2, 3
bob> SELECT nextval('s.q')
bob> GRANT USAGE ON SEQUENCE s.q TO bob
ann> GRANT INSERT ON SEQUENCE s.q TO bob
ann> GRANT USAGE ON SEQUENCE s.t TO bob
ann> GRANT USAGE ON SEQUENCE s.q TO bob
bob> SELECT nextval('s.q')
bob> SELECT setval('s.q', 7)
GRANT ALL ON ALL SEQUENCES IN SCHEMA s TO bob
bob> SELECT setval('s.q', 7)
SELECT relacl FROM pg_class WHERE oid = 's.q'::regclass
SELECT grantee, privilege_type FROM information_schema.usage_privileges WHERE object_name = 'q' ORDER BY 1
REVOKE ALL ON s.q FROM bob
bob> SELECT nextval('s.q')
ann> ALTER TABLE s.t OWNER TO bob
ann> ALTER TABLE s.t OWNER TO missing
ann> ALTER TABLE s.t OWNER TO team
ann> SELECT * FROM s.t
ALTER TABLE s.missing OWNER TO team
ALTER TABLE IF EXISTS s.missing OWNER TO team
ALTER VIEW s.t OWNER TO team
ALTER MATERIALIZED VIEW s.v OWNER TO team
ALTER SCHEMA missing OWNER TO team
ALTER FUNCTION s.missing(INT) OWNER TO team
ALTER TYPE s.missing OWNER TO team
ALTER SEQUENCE s.missing OWNER TO team
BEGIN
ALTER TABLE s.t OWNER TO other
SELECT tableowner FROM pg_tables WHERE tablename = 't'
ROLLBACK
SELECT tableowner FROM pg_tables WHERE tablename = 't'
BEGIN
CREATE TABLE s.fresh (k INT)
ALTER TABLE s.fresh OWNER TO other
ALTER TABLE s.v OWNER TO other
ALTER MATERIALIZED VIEW s.m OWNER TO other
ALTER FUNCTION s.f(a integer) OWNER TO other
ALTER TABLE s.q OWNER TO other
ALTER TYPE s.mood OWNER TO other
COMMIT
SELECT relname, pg_get_userbyid(relowner) FROM pg_class WHERE relnamespace = 's'::regnamespace ORDER BY 1
SELECT pg_get_userbyid(proowner) FROM pg_proc WHERE proname = 'f'
SELECT pg_get_userbyid(typowner) FROM pg_type WHERE typname = 'mood'
bob> SELECT * FROM s.v
REFRESH MATERIALIZED VIEW s.m
GRANT USAGE ON SCHEMA s TO other
GRANT SELECT ON s.t TO other
bob> SELECT * FROM s.v
REFRESH MATERIALIZED VIEW s.m
ALTER TABLE s.fresh RENAME TO renamed
SELECT tableowner FROM pg_tables WHERE tablename = 'renamed'
DROP ROLE other
ann> REASSIGN OWNED BY other TO team
bob> DROP OWNED BY other
REASSIGN OWNED BY other TO bob
SELECT relname, pg_get_userbyid(relowner) FROM pg_class WHERE relnamespace = 's'::regnamespace ORDER BY 1
SELECT nspname, pg_get_userbyid(nspowner) FROM pg_namespace WHERE nspname IN ('s', 'other') ORDER BY 1
DROP ROLE other
DROP OWNED BY other
DROP ROLE other
DROP OWNED BY team
DROP OWNED BY bob
SELECT relname FROM pg_class WHERE relnamespace = 's'::regnamespace ORDER BY 1
SELECT count(*) FROM pg_proc WHERE proname = 'f'
SELECT count(*) FROM pg_type WHERE typname = 'mood'
DROP OWNED BY team CASCADE
SELECT count(*) FROM pg_namespace WHERE nspname IN ('s', 'other')
DROP ROLE team
