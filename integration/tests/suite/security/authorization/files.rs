//! The privilege `READ FILES`, and Ancho's own files, which all lie inside `--local-files` here.
use std::{fs, os::unix::fs::symlink};

use ancho_core::error::ErrorKind;
use anyhow::{Context, Result};

use super::{Guarded, column, expect, on_both_ports};

on_both_ports!(reading_files_needs_a_privilege_which_does_not_open_what_ancho_stores);
async fn reading_files_needs_a_privilege_which_does_not_open_what_ancho_stores(cluster: &Guarded) -> Result<()> {
    let root = cluster.path("files").display().to_string();
    fs::write(cluster.path("files/in.csv"), "k,v\n2,read\n")?;
    the_privilege_is_granted_and_revoked(cluster, &root).await?;
    stored_files_are_for_admins(cluster, &root).await?;
    Ok(())
}

async fn the_privilege_is_granted_and_revoked(cluster: &Guarded, root: &str) -> Result<()> {
    let (admin, read) = (&cluster.admin, format!("SELECT * FROM read_csv('{root}/in.csv')"));
    admin.update(&format!("CREATE VIEW of_file AS {read}")).await?;
    let readers = [
        &*read,
        &format!("EXPLAIN {read}"),
        &format!("INSERT INTO notes {read}"),
        &format!("CREATE OR REPLACE TABLE loaded AS {read}"),
        &format!("COPY notes FROM '{root}/in.csv'"),
        "SELECT * FROM of_file",
    ];
    let ann = cluster.user("ann", &["write"]).await?;
    expect(&ann, &[], &readers).await?;
    for grantee in ["ann", "public"] {
        admin.update(&format!("GRANT READ FILES TO {grantee}")).await?;
        assert_eq!(column(&ann, "SELECT grantee FROM system.grants WHERE object_type = 'files'").await?, [grantee]);
        expect(&ann, &readers, &[]).await?;
        let open = ann.begin().await?;
        open.query(&read).await?;
        admin.update(&format!("REVOKE READ FILES FROM {grantee}")).await?;
        expect(&ann, &[], &readers).await?;
        expect(&open, &[], &[&read]).await?;
        open.roll_back().await?;
    }
    admin.update("GRANT READ FILES TO ann").await?;
    admin.update("DROP USER ann").await?;
    expect(&cluster.user("ann", &[]).await?, &[], &[&read]).await
}

async fn stored_files_are_for_admins(cluster: &Guarded, root: &str) -> Result<()> {
    let admin = &cluster.admin;
    admin.flight.apply(&format!("runtime:\n  state:\n    location: file://{root}/backup\ndatasets: []\n")).await?;
    for (table, place) in [("pay", String::new()), ("former", format!(", snapshots_location = 'file://{root}/own'"))] {
        admin.update(&format!("CREATE TABLE {table} (k BIGINT) WITH (cayenne_tail_max_bytes = 0{place})")).await?;
        admin.update(&format!("INSERT INTO {table} VALUES (7)")).await?;
        admin.update(&format!("CREATE SNAPSHOT OF {table}")).await?;
    }
    admin.update("DROP TABLE former").await?;
    symlink(cluster.path("files/backup/snapshots/v1/dataset=pay/files"), cluster.path("files/link"))?;
    let through_link = format!("SELECT k FROM read_vortex('{root}/link/')");
    admin.update(&format!("CREATE VIEW of_store AS {through_link}")).await?;
    assert_eq!(column(admin, &through_link).await?, ["7"]);

    let mut denied = vec![through_link, "SELECT * FROM of_store".to_owned()];
    for path in [
        "backup/**/*.vortex",
        "**/*.vortex",
        "",
        "backup/",
        "b?ck[u]p/*/*/*/files/*",
        "*/*/*/dataset=none/files/*",
        "backup//snapshots/./v1/dataset=pay/files/",
        "own/../backup/**",
        "l*/*.vortex",
        "own/**/*.vortex",
        "executor/partitions/**/*.vortex",
    ] {
        denied.push(format!("SELECT * FROM read_vortex('file://{root}/{path}')"));
    }
    for path in ["backup/snapshots/v1/catalog/*/*.json", "scheduler/raft.db", "executor/assigned.json"] {
        denied.push(format!("SELECT * FROM read_csv('{root}/{path}')"));
        denied.push(format!("COPY notes FROM '{root}/{path}' (format 'csv')"));
    }
    for path in ["backup/snapshots/v1/a.csv", "link/a.csv", "executor/a.csv", "scheduler/a.csv", "raft.db"] {
        denied.push(format!("COPY notes TO '{root}/{path}' (format 'csv')"));
    }
    let denied: Vec<&str> = denied.iter().map(String::as_str).collect();
    let will = cluster.user("will", &["write", "READ FILES"]).await?;
    let beside =
        [format!("COPY notes TO '{root}/backup/out.csv'"), format!("SELECT * FROM read_csv('{root}/*/out.csv')")];
    expect(&will, &[&beside[0], &beside[1]], &denied).await?;

    // A path is not decoded, so this names nothing.
    let encoded = will.query(&format!("SELECT * FROM read_vortex('file://{root}/%62ackup/**/*.vortex')")).await;
    assert_eq!(encoded.err().context("it was read")?.kind(), ErrorKind::NotFound);
    Ok(())
}
