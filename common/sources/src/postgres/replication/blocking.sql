-- The tables of the publication $1 whose updates and deletes the server rejects because they are published.
WITH RECURSIVE tree (root, member, has_generated) AS (
    SELECT r.prrelid, r.prrelid, pg_catalog.to_jsonb(p) ->> 'pubgencols' = 's'
    FROM pg_catalog.pg_publication p JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid
    WHERE p.pubname::text = $1
    UNION ALL
    SELECT root, inhrelid, has_generated FROM tree JOIN pg_catalog.pg_inherits ON inhparent = member)
SELECT DISTINCT root, root::regclass::text AS name
FROM tree
JOIN pg_catalog.pg_class h ON h.oid = member AND (member = root OR h.relispartition)
LEFT JOIN pg_catalog.pg_index i ON i.indrelid = h.oid AND i.indisvalid AND i.indimmediate
    AND (h.relreplident = 'd' AND i.indisprimary OR h.relreplident = 'i' AND i.indisreplident)
WHERE h.relkind = 'r' AND h.relpersistence = 'p' AND (
    h.relreplident <> 'f' AND i.indrelid IS NULL
    -- It is NULL before PostgreSQL 18, which added this rule.
    OR has_generated IS NOT NULL AND EXISTS (
        SELECT FROM pg_catalog.pg_attribute
        WHERE attrelid = h.oid AND NOT attisdropped AND (attgenerated = 'v' OR attgenerated = 's' AND NOT has_generated)
            AND (h.relreplident = 'f' OR attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]))))
