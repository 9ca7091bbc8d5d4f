//! PostgreSQL's catalog shows a user nothing of what is not granted.
use ancho_core::error::ErrorKind;
use anyhow::Result;

use super::{Guarded, column, on_both_ports};

const SETUP: [&str; 10] = [
    "CREATE SCHEMA secrets",
    "CREATE USER secret_agent",
    "CREATE TABLE secret (secret_id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v TEXT DEFAULT 'secret' CHECK (v <> 'secrets'))",
    "CREATE TABLE child (k BIGINT REFERENCES secret (secret_id))",
    "CREATE VIEW secret_view AS SELECT * FROM secret",
    "CREATE VIEW listing AS SELECT relname FROM pg_class",
    "COMMENT ON TABLE secret IS 'secret'",
    "COMMENT ON COLUMN secret.v IS 'secret'",
    "COMMENT ON SCHEMA secrets IS 'secret'",
    "GRANT SELECT ON child TO secret_agent",
];

const LISTINGS: [&str; 20] = [
    "relname FROM pg_class",
    "relname FROM listing",
    "array_to_string(relacl, ',') FROM pg_class WHERE relacl IS NOT NULL",
    "nspname FROM pg_namespace",
    "attname FROM pg_attribute",
    "adbin FROM pg_attrdef",
    "pg_get_constraintdef(oid) FROM pg_constraint",
    "description FROM pg_description",
    "rolname FROM pg_roles",
    "tablename FROM pg_tables",
    "viewname FROM pg_views",
    "indexdef FROM pg_indexes",
    "sequencename FROM pg_sequences",
    "relname FROM pg_stat_user_tables",
    "schema_name FROM information_schema.schemata",
    "table_name FROM information_schema.tables",
    "column_name FROM information_schema.columns",
    "table_name FROM information_schema.constraint_column_usage",
    "check_clause FROM information_schema.check_constraints",
    "grantee FROM information_schema.table_privileges",
];

/// The OID of an object, and a call that reveals something of it.
const CALLS: [(&str, &str); 11] = [
    ("'secret'::regclass", "nullif(#::regclass::text, '#')"),
    ("'secret'::regclass", "to_regclass('secret')"),
    ("'secret'::regclass", "obj_description(#)"),
    ("'secret'::regclass", "col_description(#, 2)"),
    ("'secret'::regclass", "pg_table_size(#)"),
    ("'secret'::regclass", "has_table_privilege(#, 'SELECT')"),
    ("'secret_pkey'::regclass", "pg_get_indexdef(#)"),
    ("'secret_view'::regclass", "pg_get_viewdef(#)"),
    ("'secrets'::regnamespace", "obj_description(#)"),
    ("'secret_agent'::regrole", "nullif(pg_get_userbyid(#), 'unknown (OID=#)')"),
    ("(SELECT oid FROM pg_constraint WHERE contype = 'f')", "pg_get_constraintdef(#)"),
];

on_both_ports!(tables_and_functions_hide_what_is_not_granted);
async fn tables_and_functions_hide_what_is_not_granted(cluster: &Guarded) -> Result<()> {
    for sql in SETUP {
        cluster.admin.update(sql).await?;
    }
    let (admin, ann) = (&cluster.admin, &cluster.user("ann", &["SELECT ON child", "SELECT ON listing"]).await?);
    for (client, sees) in [(admin, true), (ann, false)] {
        client.update("SET dialect = 'postgresql'").await?;
        for listing in LISTINGS {
            let found = column(client, &format!("SELECT {listing}")).await?;
            assert_eq!(found.concat().contains("secret"), sees, "{listing}: {found:?}");
        }
        for (object, call) in CALLS {
            let call = call.replace('#', &column(admin, &format!("SELECT {object}::oid::text")).await?[0]);
            let known = column(client, &format!("SELECT ({call} IS NOT NULL)::text")).await?;
            assert_eq!(known, [sees.to_string()], "{call}");
        }
        for (privilege, holds) in [("SELECT", "true"), ("INSERT", "false")] {
            let sql = format!("SELECT has_table_privilege('ann', 'child', '{privilege}')::text");
            assert_eq!(column(client, &sql).await?, [holds]);
        }
    }
    for call in ["'secret'::regclass", "pg_get_viewdef('secret_view')", "pg_get_serial_sequence('secret', 'v')"] {
        assert_eq!(ann.query(&format!("SELECT {call}")).await.unwrap_err().kind(), ErrorKind::NotFound, "{call}");
    }
    let beside = ann.query("SELECT v FROM secret, pg_class").await;
    assert_eq!(beside.unwrap_err().kind(), ErrorKind::PermissionDenied);
    admin.update("REVOKE SELECT ON child FROM ann").await?;
    assert!(!column(ann, "SELECT relname FROM pg_class").await?.contains(&"child".to_owned()));
    Ok(())
}
