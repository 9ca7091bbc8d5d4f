//! Who may bring back and read what was dropped, in a cluster without a store.
use ancho_core::error::ErrorKind;
use anyhow::Result;

use super::{Guarded, column, expect, on_both_ports};

on_both_ports!(grants_on_a_name_do_not_reach_the_table_that_had_it);
async fn grants_on_a_name_do_not_reach_the_table_that_had_it(cluster: &Guarded) -> Result<()> {
    let admin = &cluster.admin;
    admin.update("DROP TABLE notes").await?;
    assert_eq!(admin.update("UNDROP TABLE notes").await.unwrap_err().kind(), ErrorKind::NotFound);
    admin.update("ALTER SYSTEM SET undo_retention = '1h'").await?;

    let at = column(admin, "SELECT CAST(now() AS VARCHAR)").await?.remove(0);
    let ann = cluster.user("ann", &["CREATE ON SCHEMA public", "SELECT, DROP ON private"]).await?;
    let bob = cluster.user("bob", &["CREATE ON SCHEMA public"]).await?;
    expect(&ann, &["RESTORE TABLE private TO VERSION 1 AS mine"], &["RESTORE TABLE private TO VERSION 1"]).await?;
    ann.update("DROP TABLE private").await?;
    let former = format!("SELECT v FROM private FOR TIMESTAMP AS OF '{at}'");
    let denied = [
        former.as_str(),
        "UNDROP TABLE private AS taken",
        "PURGE DROPPED TABLE private",
        &format!("CREATE VIEW taken AS {former}"),
        &format!("RESTORE TABLE private TO TIMESTAMP '{at}'"),
        &format!("RESTORE TABLE private TO TIMESTAMP '{at}' AS taken"),
    ];
    expect(&bob, &["CREATE TABLE private (k BIGINT, v TEXT)"], &denied).await?;
    assert_eq!(column(admin, &former).await?, ["hidden"]);

    let listing = "SELECT kept_in FROM system.dropped_tables";
    assert!(column(&bob, listing).await?.is_empty());
    assert_eq!(column(&ann, listing).await?, ["executors"]);
    expect(&ann, &["UNDROP TABLE private AS back"], &["DELETE FROM back"]).await?;
    assert_eq!(column(&ann, "SELECT v FROM back").await?, ["hidden"]);
    Ok(())
}

on_both_ports!(grants_reach_the_history_from_before_a_key);
async fn grants_reach_the_history_from_before_a_key(cluster: &Guarded) -> Result<()> {
    let admin = &cluster.admin;
    admin.update("ALTER SYSTEM SET undo_retention = '1h'").await?;
    admin.update("CREATE TABLE k AS SELECT 1 AS id, 'first' AS v").await?;
    let at = column(admin, "SELECT CAST(now() AS VARCHAR)").await?.remove(0);
    let ann = cluster.user("ann", &["ALL ON k"]).await?;
    admin.update("ALTER TABLE k ADD PRIMARY KEY (id)").await?;
    admin.update("DELETE FROM k").await?;
    assert_eq!(column(&ann, &format!("SELECT v FROM k FOR TIMESTAMP AS OF '{at}'")).await?, ["first"]);
    ann.update(&format!("RESTORE TABLE k TO TIMESTAMP '{at}'")).await?;
    assert_eq!(column(&ann, "SELECT v FROM k").await?, ["first"]);
    Ok(())
}

on_both_ports!(a_revocation_reaches_dropped_tables);
async fn a_revocation_reaches_dropped_tables(cluster: &Guarded) -> Result<()> {
    let admin = &cluster.admin;
    admin.update("ALTER SYSTEM SET undo_retention = '1h'").await?;
    let ann = cluster.user("ann", &["CREATE ON SCHEMA public", "ALL ON private", "DROP ON private"]).await?;
    cluster.user("bob", &["SELECT, INSERT ON private"]).await?;
    let rita = cluster.user("rita", &["read"]).await?;
    admin.update("DROP TABLE private").await?;
    let remembered = "SELECT privilege_type FROM system.grants WHERE object_type = 'dropped table'";
    assert_eq!(column(&ann, remembered).await?.len(), 6);
    assert!(column(&rita, remembered).await?.is_empty());

    admin.update("REVOKE ALL ON ALL TABLES IN SCHEMA public FROM ann").await?;
    admin.update("REVOKE SELECT ON private FROM bob").await?;
    assert_eq!(column(admin, remembered).await?, ["INSERT"]);
    expect(&ann, &[], &["UNDROP TABLE private"]).await?;
    admin.update("UNDROP TABLE private").await?;
    assert_eq!(
        column(admin, "SELECT privilege_type FROM system.grants WHERE table_name = 'private'").await?,
        ["INSERT"]
    );

    for sql in [
        "CREATE SCHEMA s",
        "CREATE TABLE s.t (k INT)",
        "GRANT SELECT ON s.t TO bob",
        "DROP SCHEMA s CASCADE",
        "REVOKE ALL ON ALL TABLES IN SCHEMA s FROM bob",
    ] {
        admin.update(sql).await?;
    }
    assert!(column(admin, remembered).await?.is_empty());
    Ok(())
}
