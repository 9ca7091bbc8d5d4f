CREATE TABLE u (id INT PRIMARY KEY, email VARCHAR(40), org INT, code TEXT, gone TIMESTAMPTZ) --+ PARTITION BY (bucket(3, id))
INSERT INTO u VALUES (1, 'Ann@x', 1, '7', NULL), (2, 'ann@x', 1, '7', '2020-01-01'), (3, NULL, NULL, 'x', NULL), (4, NULL, NULL, 'x', NULL)
CREATE UNIQUE INDEX by_email ON u (lower(email))
CREATE UNIQUE INDEX by_code ON u (code) WHERE gone IS NULL
CREATE UNIQUE INDEX by_email ON u (lower(email)) WHERE gone IS NULL
CREATE UNIQUE INDEX by_org ON u (org) WHERE gone IS NULL
CREATE UNIQUE INDEX by_number ON u ((code::int), gone) WHERE code <> 'x'
CREATE UNIQUE INDEX by_bucket ON u ((id % 100))
INSERT INTO u (id, email) VALUES (5, 'ANN@X')
INSERT INTO u (id, email) VALUES (5, 'b@x'), (6, 'B@x')
INSERT INTO u (id, org) VALUES (5, 1)
INSERT INTO u (id) VALUES (101)
INSERT INTO u (id, code, gone) VALUES (5, '07', '2020-01-01')
INSERT INTO u VALUES (5, 'ANN@X', 1, '7', '2021-01-01'), (6, 'b@x', 2, 'x', NULL)
INSERT INTO u (id, email) VALUES (7, 'B@X') ON CONFLICT (id) DO NOTHING
INSERT INTO u (id, org) VALUES (7, 1) ON CONFLICT (org) DO NOTHING
INSERT INTO u (id) VALUES (2) ON CONFLICT (id) DO UPDATE SET gone = NULL
UPDATE u SET gone = NULL WHERE id = 2
UPDATE u SET email = 'ann@X' WHERE id = 6
UPDATE u SET email = 'ANN@x' WHERE id = 1
MERGE INTO u USING (VALUES (8)) s (k) ON id = k WHEN NOT MATCHED THEN INSERT (id, org) VALUES (k, 2)
BEGIN; UPDATE u SET gone = '2022-01-01' WHERE id = 1; UPDATE u SET gone = NULL WHERE id = 2; COMMIT
BEGIN; ALTER TABLE u RENAME email TO mail; ALTER TABLE u RENAME gone TO email; INSERT INTO u (id, mail) VALUES (7, 'c@x')
INSERT INTO u (id, mail) VALUES (8, 'C@x')
ROLLBACK
ALTER TABLE u RENAME email TO "Mail"
INSERT INTO u (id, "Mail") VALUES (7, 'B@X')
ALTER TABLE u ALTER "Mail" TYPE TEXT USING 'same'
ALTER TABLE u ALTER "Mail" TYPE TEXT USING "Mail" || '.org', ALTER org TYPE SMALLINT
INSERT INTO u (id, "Mail") VALUES (7, 'B@X.ORG')
ALTER TABLE u ADD UNIQUE USING INDEX by_org
ALTER TABLE u DROP CONSTRAINT by_org
ALTER INDEX by_org RENAME TO live_org
INSERT INTO u (id, org) VALUES (7, 2)
SELECT indexrelid::regclass::text, indisunique, indpred IS NULL FROM pg_index WHERE indrelid = 'u'::regclass ORDER BY 1
SELECT conname FROM pg_constraint WHERE conrelid = 'u'::regclass
DROP INDEX live_org, by_bucket
INSERT INTO u (id, org) VALUES (101, 2)
INSERT INTO u (id, "Mail") SELECT n, 'n' || n % 1500 FROM generate_series(200, 1700) s (n)
INSERT INTO u (id, "Mail") SELECT n, 'n' || n FROM generate_series(200, 1700) s (n)
ALTER TABLE u DROP gone
INSERT INTO u (id, "Mail") VALUES (7, 'B@X.ORG')
SELECT count(*), (SELECT count(*) FROM pg_indexes WHERE tablename = 'u') FROM u
BEGIN; CREATE TABLE w (a TEXT); INSERT INTO w VALUES ('a'); CREATE UNIQUE INDEX ON w (upper(a)); INSERT INTO w VALUES ('b'); COMMIT
INSERT INTO w VALUES ('B')
