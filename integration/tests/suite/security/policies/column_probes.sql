SELECT id, name FROM people
SELECT * FROM people
SELECT nope FROM (SELECT * FROM people) s
UPDATE people SET id = nope
UPDATE people SET id = 9 RETURNING id
INSERT INTO people (id) VALUES (2) RETURNING id
EXPLAIN UPDATE people SET id = 2
DESCRIBE people
SELECT partition_by FROM system.tables WHERE table_name = 'people'
SELECT column_name FROM information_schema.columns WHERE table_name = 'people' ORDER BY 1
SELECT conname FROM pg_catalog.pg_constraint UNION ALL SELECT relname FROM pg_catalog.pg_class WHERE relname LIKE 'people%' ORDER BY 1
