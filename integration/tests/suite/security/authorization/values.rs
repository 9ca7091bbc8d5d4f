//! A user without `SELECT` finds no value of a table in system tables, statuses and errors.
use ancho_core::error::ErrorKind;
use anyhow::Result;

use super::{Guarded, column, on_both_ports};

on_both_ports!(keys_and_causes_are_shown_only_with_select);
async fn keys_and_causes_are_shown_only_with_select(cluster: &Guarded) -> Result<()> {
    let admin = &cluster.admin;
    for sql in [
        "CREATE TABLE pay (name VARCHAR, amount INT) PARTITION BY (name)",
        "CREATE MATERIALIZED VIEW numbers AS SELECT CAST(name AS INT) AS n FROM pay",
        "INSERT INTO pay VALUES ('hidden', 1)",
    ] {
        admin.update(sql).await?;
    }
    let ann = cluster.user("ann", &["INSERT, UPDATE, DELETE ON pay", "ALTER ON numbers"]).await?;
    let keys = "SELECT coalesce(partition_key, 'withheld') FROM system.partitions WHERE table_name = 'pay'";
    let causes = "SELECT error_message FROM system.refreshes WHERE status = 'failed'";
    for may_read in [false, true] {
        assert_eq!(column(&ann, keys).await?, [if may_read { "name=hidden" } else { "withheld" }]);
        let refusal = ann.update("REFRESH MATERIALIZED VIEW numbers").await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::Invalid);
        let datasets = String::from_utf8(ann.flight.action("ancho.datasets", "").await?.to_vec())?;
        for shown in [refusal.to_string(), column(&ann, causes).await?.concat(), datasets] {
            assert_eq!(
                (shown.contains("hidden"), shown.contains("only with SELECT")),
                (may_read, !may_read),
                "{shown}"
            );
        }
        if !may_read {
            admin.update("GRANT SELECT ON pay, numbers TO ann").await?;
        }
    }
    Ok(())
}
