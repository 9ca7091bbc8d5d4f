-- Each row starts with a schema and the name of a relation or type. Expressions are left out: PostgreSQL prints them with added casts.
SELECT n.nspname, c.relname, 'kind', c.relkind::text, obj_description(c.oid, 'pg_class')
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'v', 'm', 'S');

SELECT n.nspname, c.relname, 'column', row_number() OVER (PARTITION BY c.oid ORDER BY a.attnum), a.attname,
       format_type(a.atttypid, a.atttypmod), a.attnotnull, a.atthasdef, a.attidentity::text, col_description(c.oid, a.attnum)
FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'v', 'm') AND a.attnum > 0 AND NOT a.attisdropped;

SELECT n.nspname, c.relname, 'constraint', k.conname, k.contype::text, k.condeferrable, k.condeferred, k.confdeltype::text, f.relname, a.attname
FROM pg_constraint k JOIN pg_class c ON c.oid = k.conrelid JOIN pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN pg_class f ON f.oid = k.confrelid
LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = ANY (k.conkey);

SELECT n.nspname, c.relname, 'index', x.relname, i.indisunique, i.indisprimary, i.indpred IS NOT NULL, a.attname
FROM pg_index i JOIN pg_class c ON c.oid = i.indrelid JOIN pg_class x ON x.oid = i.indexrelid
JOIN pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = ANY (i.indkey);

SELECT schemaname, sequencename, 'sequence', data_type::text, start_value, increment_by FROM pg_sequences;

SELECT n.nspname, t.typname, 'label', row_number() OVER (PARTITION BY t.oid ORDER BY e.enumsortorder), e.enumlabel
FROM pg_enum e JOIN pg_type t ON t.oid = e.enumtypid JOIN pg_namespace n ON n.oid = t.typnamespace;
