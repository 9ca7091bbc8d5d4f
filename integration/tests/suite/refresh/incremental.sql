-- One statement on each line; `incremental.rs` explains the lines that begin with `-- !`.
CREATE TABLE sales (id BIGINT PRIMARY KEY, shop INT, item INT, pieces INT, price DECIMAL(9, 2), weight DOUBLE) PARTITION BY (bucket(3, id))
CREATE TABLE shops (id INT PRIMARY KEY, city TEXT)
CREATE TABLE items (id INT, kind TEXT, tags INT[])
INSERT INTO sales SELECT value, nullif(value % 5, 0), nullif(value % 7, 0), nullif(value % 4, 0), value * 1.25, value * 0.5 FROM range(60)
INSERT INTO shops VALUES (1, 'Lyon'), (2, 'Lyon'), (3, NULL), (9, 'Oslo')
INSERT INTO items VALUES (1, 'tool', [1, 2]), (1, 'tool', [1, 2]), (2, 'toy', []), (3, NULL, NULL), (NULL, 'none', [3])
CREATE VIEW cheap AS SELECT * FROM sales WHERE price < 50
CREATE MATERIALIZED VIEW filtered AS SELECT shop, pieces + 1 AS more, -weight AS lift FROM cheap ORDER BY shop
CREATE MATERIALIZED VIEW joined AS SELECT s.id, city, kind, price FROM sales s, shops h, items i WHERE s.shop = h.id AND s.item = i.id
CREATE MATERIALIZED VIEW totals AS SELECT city, kind, count(*) AS n, count(pieces) AS c, sum(pieces) AS s, avg(pieces) AS a, avg(price) AS p, sum(price) FILTER (WHERE pieces > 1) * 2 AS f FROM sales s JOIN shops h ON shop = h.id JOIN items i ON item = i.id GROUP BY 1, 2
CREATE MATERIALIZED VIEW overall AS SELECT count(*) AS n, sum(price) AS total FROM sales
CREATE MATERIALIZED VIEW extremes AS SELECT min(price) AS low, max(weight) AS high FROM sales GROUP BY shop % 3
CREATE MATERIALIZED VIEW busy AS SELECT item, sum(pieces) AS s FROM sales GROUP BY item HAVING count(*) > 8
CREATE MATERIALIZED VIEW recomputed AS SELECT shop, sum(weight) AS w, count(DISTINCT item) AS items FROM sales GROUP BY shop
CREATE MATERIALIZED VIEW pairs AS SELECT DISTINCT shop, pieces FROM sales
CREATE MATERIALIZED VIEW stacked AS SELECT id, city AS name FROM shops UNION ALL SELECT id, kind FROM items
CREATE MATERIALIZED VIEW padded AS SELECT s.id, city, kind FROM sales s LEFT JOIN shops h ON shop = h.id LEFT JOIN items i ON item = i.id AND pieces > 1
CREATE MATERIALIZED VIEW outers AS SELECT h.id AS shop, i.id AS item, kind FROM shops h FULL JOIN items i ON h.id = i.id
CREATE MATERIALIZED VIEW selling AS SELECT id, city FROM shops WHERE id IN (SELECT shop FROM sales WHERE price > 70)
CREATE MATERIALIZED VIEW unsold AS SELECT kind FROM items i WHERE NOT EXISTS (SELECT 1 FROM sales WHERE item = i.id AND price > 70)
CREATE MATERIALIZED VIEW nested AS SELECT city, n, (SELECT max(price) FROM sales WHERE shop = h.id) AS top FROM shops h JOIN (SELECT shop, count(*) AS n FROM sales GROUP BY shop) g ON g.shop = h.id
CREATE MATERIALIZED VIEW latest AS SELECT id, shop, place FROM (SELECT *, row_number() OVER (PARTITION BY shop ORDER BY id DESC) AS place FROM sales) WHERE place <= 2
CREATE MATERIALIZED VIEW firsts AS SELECT DISTINCT ON (item) item, price FROM sales ORDER BY item, id
CREATE MATERIALIZED VIEW ranked AS SELECT city, r.id FROM shops h JOIN (SELECT id, shop, row_number() OVER (PARTITION BY shop ORDER BY price, id) AS place FROM sales) r ON shop = h.id AND place = 1
CREATE MATERIALIZED VIEW looked_up AS SELECT id, (SELECT city FROM shops WHERE id = shop) AS city, INTERVAL '1 day' * pieces AS days FROM sales
CREATE MATERIALIZED VIEW tagged AS SELECT kind, tags, unnest(tags) AS tag FROM items
CREATE MATERIALIZED VIEW mirrored AS SELECT a.id AS one, b.id AS other FROM shops a JOIN shops b USING (city)
CREATE MATERIALIZED VIEW above AS SELECT city, sum(n) AS n FROM totals GROUP BY city
CREATE UNIQUE INDEX ON latest (id)
-- !refresh
INSERT INTO sales VALUES (100, 9, 1, 3, 99.99, 0.0), (101, NULL, NULL, NULL, NULL, NULL), (102, 9, 3, NULL, 1, -1)
-- !refresh
UPDATE sales SET shop = 2, price = price + 30 WHERE id % 10 = 1
UPDATE shops SET city = 'Oslo' WHERE id = 2
DELETE FROM items WHERE id = 1
INSERT INTO items VALUES (4, 'toy', [4]), (4, 'toy', [4]), (NULL, 'none', [3])
-- !refresh
OPTIMIZE TABLE sales
OPTIMIZE TABLE joined
DELETE FROM sales WHERE shop = 9 OR id > 55 OR id < 3
DELETE FROM shops WHERE id = 1
-- !refresh
DELETE FROM sales
-- !refresh
INSERT INTO sales VALUES (1, 2, 4, 2, 80, 1), (2, 2, 4, 3, 0.01, 2)
-- !refresh
-- !is 4100525: SELECT CAST(n * 1000000 + s * 10000 + a * 210 AS BIGINT) FROM totals
-- !is 0: SELECT count(*) FROM information_schema.columns WHERE column_name LIKE '%view_state'
-- !is 0: SELECT count(*) FROM pg_catalog.pg_attribute WHERE attname LIKE '%view_state'
-- !fails hash__ancho_view_state: SELECT hash__ancho_view_state FROM totals
-- !hides view_state: UPDATE totals SET n = missing
-- !hides view_state: DELETE FROM totals WHERE missing = 1
-- !hides view_state: MERGE INTO totals t USING shops s ON t.missing = s.id WHEN MATCHED THEN DELETE
-- !fails does not exist: CREATE INDEX ON totals (hash__ancho_view_state)
-- !fails has no column: COMMENT ON COLUMN totals.hash__ancho_view_state IS 'hidden'
-- !fails does not exist: GRANT SELECT (hash__ancho_view_state) ON totals TO PUBLIC
-- !fails reserved: CREATE TABLE named (k INT, own__ancho_view_state INT)
-- !fails reserved: CREATE MATERIALIZED VIEW named AS SELECT id, city AS own__ancho_view_state FROM shops
-- !fails reserved: ALTER TABLE shops ADD COLUMN own__ancho_view_state INT
-- !fails reserved: ALTER TABLE items RENAME COLUMN kind TO own__ancho_view_state
-- !forget

-- What makes a refresh full once.
CREATE MATERIALIZED VIEW once AS SELECT sum(pieces) AS n FROM cheap
CREATE OR REPLACE VIEW cheap AS SELECT * FROM sales WHERE price < 500
-- !refresh once: that the query uses changed
-- !refresh
ALTER TABLE sales ADD COLUMN note TEXT
CREATE OR REPLACE MATERIALIZED VIEW once AS SELECT sum(pieces) AS n FROM sales
ALTER TABLE sales ALTER COLUMN pieces TYPE BIGINT
-- !refresh once: changed
INSERT INTO sales (id, pieces) SELECT value, 1 FROM range(1000, 12000)
-- !refresh once: over a tenth
UPDATE sales SET pieces = 2 WHERE id = 1000
-- !refresh
-- !is 3: SELECT rows_read FROM system.refreshes WHERE table_name = 'once' AND rows_changed = 2
-- !forget

-- Only parentheses change.
CREATE VIEW shifted AS SELECT id - (2 - 1) AS n FROM shops
CREATE MATERIALIZED VIEW shifts AS SELECT n FROM shifted
CREATE OR REPLACE VIEW shifted AS SELECT id - 2 - 1 AS n FROM shops
-- !refresh shifts: that the query uses changed
-- !refresh
-- !forget

-- A removed row meets a new one, with which it never coexisted.
CREATE TABLE dividends AS SELECT 1 AS k, 6 AS v
CREATE TABLE divisors AS SELECT 1 AS k, 2 AS v
CREATE MATERIALIZED VIEW rests AS SELECT a.v % b.v AS rest FROM dividends a JOIN divisors b USING (k)
DELETE FROM dividends
UPDATE divisors SET v = 0
-- !refresh rests: could not be computed
-- !forget

-- Two inputs change places.
CREATE TABLE minuends AS SELECT 1 AS k, 5 AS v
CREATE TABLE subtrahends AS SELECT 1 AS k, 3 AS v
CREATE MATERIALIZED VIEW differences AS SELECT a.v - b.v AS d FROM minuends a JOIN subtrahends b USING (k)
EXCHANGE TABLES minuends AND subtrahends
-- !refresh differences: changed
-- !forget

-- Expressions that would fail for rows that the query removes, or in columns that it does not use.
CREATE TABLE entries AS SELECT * FROM (VALUES (0, 'x'), (1, '1'), (1, '2')) AS v(k, v)
CREATE TABLE wordy AS SELECT 0 AS k
CREATE VIEW numeric_entries AS SELECT k, CAST(v AS INT) AS n FROM entries e WHERE NOT EXISTS (SELECT 1 FROM wordy w WHERE w.k = e.k)
CREATE MATERIALIZED VIEW parsed AS SELECT d.k, n FROM divisors d LEFT JOIN numeric_entries ON n = d.k
CREATE MATERIALIZED VIEW unused AS SELECT n FROM (SELECT count(DISTINCT v) AS d, sum(CAST(v AS INT)) AS s, count(*) AS n FROM entries)
UPDATE entries SET v = '1' WHERE v = '2'
INSERT INTO entries VALUES (0, 'y')
-- !refresh
-- !forget

-- Queries that are never incremental.
CREATE MATERIALIZED VIEW limited AS SELECT id FROM shops ORDER BY id LIMIT 2
CREATE MATERIALIZED VIEW timed AS SELECT id FROM shops WHERE now() > '2020-01-01'
CREATE MATERIALIZED VIEW tied AS SELECT count(*) AS n FROM shops h JOIN (SELECT shop, sum(weight) AS w FROM sales GROUP BY shop) g ON shop = h.id AND w > 0
CREATE MATERIALIZED VIEW whole WITH (refresh_method = 'full') AS SELECT id FROM shops
INSERT INTO shops VALUES (0, 'Bern')
-- !refresh limited: LIMIT; timed: calls now; tied: order of the rows; whole: refresh_method is full
-- !fails cannot be refreshed incrementally: CREATE MATERIALIZED VIEW strict WITH (refresh_method = 'incremental') AS SELECT id FROM shops LIMIT 1
-- !fails refresh_method: CREATE MATERIALIZED VIEW strict WITH (refresh_method = 'fast') AS SELECT id FROM shops
