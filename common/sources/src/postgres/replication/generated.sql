-- The generated columns of table $1 that can be computed from a row's other values: name, expression and inputs.
-- An expression runs with our privileges, so all that it uses must belong to roles that have those anyway.
WITH used AS (
    SELECT e.adnum, d.refclassid, d.refobjid, d.refobjsubid
    FROM pg_attrdef e JOIN pg_depend d
        ON (d.classid, d.objid) = ('pg_attrdef'::regclass, e.oid)
        -- As PostgreSQL 14 records them.
        OR (d.classid, d.objid, d.objsubid) = ('pg_class'::regclass, e.adrelid, e.adnum)
    WHERE e.adrelid = $1
), inputs AS (
    SELECT DISTINCT adnum, attnum, attname, atttypid, attcollation
    FROM used JOIN pg_attribute ON refclassid = 'pg_class'::regclass AND attrelid = refobjid AND attnum = refobjsubid
    WHERE attrelid = $1 AND attnum <> adnum
), owners (adnum, owner) AS (
    SELECT adnum, proowner FROM used JOIN pg_proc p ON refclassid = p.tableoid AND refobjid = p.oid
    UNION SELECT adnum, oprowner FROM used JOIN pg_operator o ON refclassid = o.tableoid AND refobjid = o.oid
    UNION SELECT adnum, typowner FROM used JOIN pg_type t ON refclassid = t.tableoid AND refobjid = t.oid
    UNION SELECT adnum, typowner FROM inputs JOIN pg_type t ON atttypid = t.oid
)
SELECT a.attname::text, pg_get_expr(e.adbin, e.adrelid),
    ARRAY(SELECT i.attname::text FROM inputs i WHERE i.adnum = e.adnum ORDER BY i.attnum),
    ARRAY(SELECT coalesce('COLLATE ' || nullif(i.attcollation, 0)::regcollation::text, '') FROM inputs i
        WHERE i.adnum = e.adnum ORDER BY i.attnum)
FROM pg_attribute a JOIN pg_attrdef e ON e.adrelid = a.attrelid AND e.adnum = a.attnum
WHERE a.attrelid = $1 AND a.attgenerated <> ''
    AND NOT EXISTS (SELECT FROM inputs i WHERE i.adnum = e.adnum AND i.attnum < 0)
    AND NOT EXISTS (SELECT FROM owners o WHERE o.adnum = e.adnum AND NOT pg_has_role(o.owner, current_user, 'MEMBER'))
