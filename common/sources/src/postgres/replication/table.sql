-- What logical replication depends on, as JSON for each table, or NULL. $1 has their quoted names and $2 the publication's name.
-- It runs on PostgreSQL 14, where row filters, column lists and schema publications do not exist.
-- It takes no lock on a table.
SELECT (SELECT pg_catalog.json_build_object(
    'oid', c.oid::int8,
    'last_column', c.relnatts,
    'is_partition', c.relispartition,
    'kind', c.relkind::text,
    'can_publish_generated', pg_catalog.current_setting('server_version_num')::int4 >= 180000,
    'readable', pg_catalog.has_any_column_privilege(c.oid, 'SELECT'),
    'row_security', pg_catalog.row_security_active(c.oid),
    'inherited', c.relkind = 'r' AND EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE inhparent = c.oid),
    'columns', ARRAY(
        SELECT pg_catalog.json_build_object(
            'name', attname, 'number', attnum, 'type_oid', atttypid::int8, 'type_modifier', atttypmod,
            'generated', attgenerated <> '', 'stored', attgenerated = 's', 'version', xmin::text,
            'expression', CASE WHEN attgenerated = 'v' THEN
                (SELECT oid::int8 FROM pg_catalog.pg_attrdef WHERE adrelid = attrelid AND adnum = attnum) END,
            'members', CASE WHEN atttypid < 16384 THEN '{}' ELSE (
                WITH RECURSIVE used (id) AS (
                    SELECT a.atttypid
                    UNION
                    SELECT pg_catalog.unnest(ARRAY[typelem, typbasetype]
                        || ARRAY(SELECT atttypid FROM pg_catalog.pg_attribute WHERE attrelid = typrelid AND attnum > 0)
                        || ARRAY(SELECT rngsubtype FROM pg_catalog.pg_range WHERE id IN (rngtypid, rngmultitypid)))
                    FROM used, LATERAL (SELECT * FROM pg_catalog.pg_type WHERE oid = id AND id >= 16384 LIMIT 1) t)
                SELECT ARRAY(
                    SELECT ARRAY(SELECT attnum FROM pg_catalog.pg_attribute
                        WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped ORDER BY attnum)::text
                    FROM pg_catalog.pg_type WHERE oid = ANY (ids) AND typtype = 'c' ORDER BY oid)
                    || ARRAY(SELECT xmin::text FROM pg_catalog.pg_enum WHERE enumtypid = ANY (ids) ORDER BY oid)
                FROM (SELECT pg_catalog.array_agg(id) FROM used) types (ids)) END)
        FROM pg_catalog.pg_attribute a
        WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        ORDER BY attnum),
    'unique_keys', ARRAY(
        SELECT pg_catalog.json_build_object(
            'primary', i.indisprimary, 'identity', i.indisreplident AND i.indisvalid, 'deferrable', NOT i.indimmediate,
            'columns', ARRAY(
                SELECT attname FROM pg_catalog.pg_attribute
                WHERE attrelid = c.oid AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])))
        FROM pg_catalog.pg_index i
        WHERE i.indrelid = c.oid AND i.indisunique),
    'heaps', ARRAY(
        SELECT pg_catalog.json_build_object(
            'name', h.oid::regclass::text, 'oid', h.oid::int8, 'file', h.relfilenode::int8,
            'logged', h.relkind = 'r' AND h.relpersistence = 'p',
            'filled', ARRAY(SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid = h.oid AND attnum > 0 AND atthasmissing),
            'identity', CASE WHEN h.relreplident <> 'f' THEN ARRAY(
                SELECT a.attname
                FROM pg_catalog.pg_index i
                JOIN pg_catalog.pg_attribute a
                    ON a.attrelid = h.oid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
                WHERE i.indrelid = h.oid AND i.indisvalid AND i.indimmediate
                    AND (h.relreplident = 'd' AND i.indisprimary OR h.relreplident = 'i' AND i.indisreplident)) END)
        FROM pg_catalog.pg_class h
        WHERE h.relkind <> 'p' AND h.oid = ANY (ARRAY(
            -- pg_partition_tree would wait for locks on the partitions.
            WITH RECURSIVE tree(oid) AS (
                SELECT c.oid UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tree ON inhparent = tree.oid)
            SELECT oid FROM tree))
        ORDER BY h.oid),
    'publication', (
        SELECT pg_catalog.json_build_object(
            'version', pg_catalog.concat_ws(' ', p.oid, p.xmin, r.oid, /* schema entries */ NULL),
            'all_operations', p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate,
            'has_generated', pg_catalog.to_jsonb(p) ->> 'pubgencols' IS NOT DISTINCT FROM 's',
            'has_table', (
                SELECT CASE WHEN p.pubviaroot THEN pg_catalog.bool_and(listed = (oid = c.oid))
                    ELSE c.relkind = 'r' AND pg_catalog.bool_or(listed) END
                FROM (
                    SELECT a.oid, p.puballtables OR /* in schema */ false
                        OR (SELECT true FROM pg_catalog.pg_publication_rel WHERE prpubid = p.oid AND prrelid = a.oid) IS TRUE
                    FROM pg_catalog.pg_class a
                    WHERE a.oid = ANY (c.oid || ARRAY(SELECT relid::oid FROM pg_catalog.pg_partition_ancestors(c.oid)))
                ) line (oid, listed)),
            'filtered', COALESCE(pg_catalog.to_jsonb(r) ->> 'prqual', pg_catalog.to_jsonb(r) ->> 'prattrs') IS NOT NULL)
        FROM pg_catalog.pg_publication p
        LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid
        WHERE p.pubname::text = $2::text)
)::text
FROM pg_catalog.pg_class c
WHERE c.oid = wanted.id)
FROM pg_catalog.unnest(ARRAY(SELECT pg_catalog.to_regclass(name)::oid FROM pg_catalog.unnest($1::text[]) name))
    WITH ORDINALITY wanted (id, place)
ORDER BY place
