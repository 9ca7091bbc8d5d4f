-- For each of the tables $1, a number that changes with the DDL that can change its rows or end its changes unlogged.
-- Then the snapshot, and the microseconds that this took. $2 is the publication's name.
SELECT ARRAY(
    SELECT hashtextextended(concat_ws(' ',
        (SELECT xmin FROM pg_publication WHERE pubname::text = $2),
        (SELECT sum(xmin::text::int8) FROM pg_enum),
        ARRAY(SELECT oid FROM pg_publication_rel WHERE prrelid = id),
        (SELECT (c.xmin, (SELECT xmin FROM pg_namespace n WHERE n.oid = c.relnamespace), CASE WHEN c.relhassubclass THEN ARRAY(
            WITH RECURSIVE tree (member) AS (SELECT id UNION ALL SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = member)
            SELECT (SELECT xmin FROM pg_class WHERE oid = member) FROM tree) END)
        FROM pg_class c WHERE c.oid = id)), 0)
    FROM unnest($1) id),
    pg_current_snapshot()::text,
    (extract(epoch FROM clock_timestamp() - statement_timestamp()) * 1e6)::int8
