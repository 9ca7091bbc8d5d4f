-- The tables and views of a database, each as JSON. $1 is the user's publication, or ''.
WITH RECURSIVE tree(root, oid) AS (
    SELECT c.oid, c.oid
    FROM pg_catalog.pg_class c
    JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND NOT c.relispartition
        AND n.nspname !~ '^(pg_|information_schema$|ancho_[0-9a-z]+_s[0-9a-f]{12}$)' AND c.relname <> 'ancho_writes'
        AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend
            WHERE classid = 'pg_catalog.pg_class'::regclass AND objid = c.oid AND deptype = 'e')
    UNION
    SELECT root, inhrelid FROM pg_catalog.pg_inherits JOIN tree ON inhparent = tree.oid
), heaps AS (
    SELECT root, pg_catalog.count(*) AS members,
        pg_catalog.array_agg(q.name ORDER BY h.oid) FILTER (WHERE h.relkind = 'r' AND h.relpersistence = 'u') AS unlogged,
        pg_catalog.array_agg(q.name ORDER BY h.oid) FILTER (WHERE h.relkind = 'r' AND h.relreplident <> 'f' AND NOT EXISTS (
            SELECT FROM pg_catalog.pg_index i
            WHERE i.indrelid = h.oid AND i.indisvalid AND i.indimmediate
                AND (h.relreplident = 'd' AND i.indisprimary OR h.relreplident = 'i' AND i.indisreplident)
                AND EXISTS (SELECT FROM pg_catalog.pg_index k
                    WHERE k.indrelid = root AND (k.indisprimary OR k.indisreplident AND k.indisvalid)))) AS unidentified
    FROM tree
    JOIN pg_catalog.pg_class h USING (oid),
    LATERAL (SELECT pg_catalog.format('%s.%I', h.relnamespace::regnamespace, h.relname) AS name) q
    GROUP BY root
)
SELECT pg_catalog.json_build_object(
    'schema', n.nspname,
    'name', c.relname,
    -- With the transaction that created it, since another table may get its OID when a dump is restored.
    'identity', (SELECT attrelid::text || ':' || xmin::text FROM pg_catalog.pg_attribute WHERE attrelid = c.oid AND attnum = -1),
    'user', pg_catalog.quote_ident(current_user),
    'is_view', c.relkind NOT IN ('r', 'p'),
    'has_columns', (SELECT true FROM pg_catalog.pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped LIMIT 1) IS TRUE,
    'has_deferrable_key', c.oid IN (SELECT indrelid FROM pg_catalog.pg_index WHERE indisprimary AND NOT indimmediate),
    'has_usage', pg_catalog.has_schema_privilege(n.oid, 'USAGE') IS TRUE,
    'has_select', pg_catalog.has_table_privilege(c.oid, 'SELECT') IS TRUE,
    'is_owned', pg_catalog.pg_has_role(c.relowner, 'USAGE') IS TRUE,
    'is_published', $1::text <> '' AND (n.nspname, c.relname) IN (
        SELECT schemaname, tablename FROM pg_catalog.pg_publication_tables WHERE pubname::text = $1::text),
    'lacks_root', c.relkind = 'p' AND EXISTS (SELECT FROM pg_catalog.pg_publication p
        WHERE pubname::text = $1::text AND pg_catalog.to_jsonb(p) ->> 'pubviaroot' = 'false'),
    'row_security', c.relrowsecurity AND pg_catalog.row_security_active(c.oid),
    'inherited', c.relkind = 'r' AND members > 1,
    'unlogged', COALESCE(unlogged, '{}'),
    'unidentified', COALESCE(unidentified, '{}'),
    'quoted_schema', pg_catalog.quote_ident(n.nspname),
    'quoted_name', pg_catalog.quote_ident(c.relname)
)::text
FROM heaps
JOIN pg_catalog.pg_class c ON c.oid = root
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
