CREATE USER app PASSWORD 'a long password'
CREATE SCHEMA s
CREATE TABLE t (k INT, v INT)
CREATE TABLE s.listed (k INT, v INT)
GRANT ALL ON t TO app
GRANT ALL ON ALL TABLES IN SCHEMA s TO app
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app
CREATE TABLE later (k INT, v INT)
app> INSERT INTO t VALUES (1, 1)
app> UPDATE t SET v = 2
app> SELECT * FROM t
app> DELETE FROM later
app> DROP TABLE t
app> ALTER TABLE t DROP COLUMN v
app> DROP TABLE later
app> ALTER TABLE later ADD COLUMN w INT
GRANT ALL ON SCHEMA s TO app
app> SELECT * FROM s.listed
app> DROP TABLE s.listed
app> ALTER TABLE s.listed DROP COLUMN v
SELECT substring(relacl::text from 'app=\w+') FROM pg_class WHERE relname = 't'
REVOKE TRUNCATE ON t FROM app
app> DELETE FROM t
app> TRUNCATE t
REVOKE ALL ON t FROM app
GRANT TRUNCATE ON t TO app
SELECT substring(relacl::text from 'app=\w+') FROM pg_class WHERE relname = 't'
app> DELETE FROM t
app> TRUNCATE t
REVOKE ALL ON t FROM app
app> TRUNCATE t
CREATE TABLE jobs (id INT PRIMARY KEY, worker TEXT)
INSERT INTO jobs VALUES (1, 'app'), (2, 'bob')
GRANT SELECT ON t TO app
app> SELECT id FROM jobs WHERE id = 2 FOR UPDATE
app> SELECT id FROM jobs ORDER BY id FOR UPDATE
REVOKE UPDATE ON jobs FROM app
app> SELECT id FROM jobs WHERE id = 2 FOR UPDATE
app> SELECT id FROM jobs ORDER BY id FOR UPDATE
app> SELECT id FROM (SELECT * FROM jobs) j FOR SHARE
GRANT UPDATE (worker) ON jobs TO app
app> SELECT id FROM jobs LEFT JOIN t ON k = id ORDER BY id FOR UPDATE OF jobs
app> SELECT id FROM jobs JOIN t ON k = id FOR UPDATE
ALTER TABLE jobs ENABLE ROW LEVEL SECURITY
CREATE POLICY shown ON jobs FOR SELECT USING (true)
CREATE POLICY own ON jobs FOR UPDATE USING (worker = current_user)
app> SELECT id FROM jobs ORDER BY id
app> SELECT id FROM jobs ORDER BY id FOR UPDATE
app> SELECT id FROM jobs WHERE id = 2
app> SELECT id FROM jobs WHERE id = 2 FOR UPDATE
app> SELECT id FROM (SELECT * FROM jobs) j FOR SHARE
app> SELECT id, (SELECT count(*) FROM jobs) FROM jobs FOR UPDATE
app> SELECT a.id, b.id FROM jobs a, jobs b ORDER BY 1, 2 FOR UPDATE OF b
app> WITH j AS (SELECT * FROM jobs) SELECT id FROM j ORDER BY id FOR UPDATE
