//! Each short path against the ordinary one while tables, privileges, owners and leaders change.
mod full;
mod paths;

use std::time::Duration;

use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use self::paths::Paths;
use crate::faults::short_statements;

const LIMIT: Duration = Duration::from_secs(90);
const FILL: &str = "INSERT INTO t (k, n, v) SELECT value, value * 10, concat('row ', value) FROM range(0, 50)";

/// What succeeds on the table of [`create`]; see [`Paths::probe`].
const USUAL: &str = "++++ ++-+";
const NOTHING: &str = "---- ----";

#[test]
fn both_paths_agree_after_each_change() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().secure().start().await?;
        let admin = cluster.client(0)?;
        create(&admin, 1).await?;
        let paths = Paths::of_admin(&cluster, 0).await?;
        probe_short(&cluster, &paths).await?;
        let drained = drain(&admin, 0).await?;
        probe_short(&cluster, &paths).await?;
        admin.action("ancho.undrain", drained).await?;
        change_privileges(&cluster, &admin, 0).await?;
        change_table(&admin, &paths).await?;
        cluster.stop().await
    });
}

async fn create(admin: &Client, replicas: usize) -> anyhow::Result<()> {
    let options = format!("WITH (indexes = 'n', replicas = {replicas}) PARTITION BY (bucket(4, k))");
    admin.update(&format!("CREATE TABLE t (k BIGINT PRIMARY KEY, n INT, v TEXT) {options}")).await?;
    admin.update(FILL).await?;
    Ok(())
}

/// Probes the table of [`create`], on a cluster that does nothing else. One side must take the short paths, and only one.
async fn probe_short(cluster: &Processes, paths: &Paths) -> anyhow::Result<()> {
    let before = short_statements(cluster).await?;
    paths.probe(paths, USUAL).await?;
    let after = short_statements(cluster).await?;
    let (lookups, inserts) = (after.0 - before.0, after.1 - before.1);
    // Two look-ups read the written rows back. The insert that fails may count or not.
    ensure!(lookups == 6.0 && (3.0..=4.0).contains(&inserts), "{lookups} short look-ups, {inserts} short inserts");
    Ok(())
}

/// Moves all partitions off an executor, and gives the body of the action that ends the drain.
async fn drain(admin: &Client, executor: usize) -> anyhow::Result<String> {
    let ids = first_column(&admin.query("SELECT executor_id FROM system.executors ORDER BY 1").await?)?;
    let body = serde_json::json!({ "executor": ids[executor] }).to_string();
    admin.action("ancho.drain", body.clone()).await?;
    let owned = format!("SELECT partitions FROM system.executors WHERE executor_id = '{}'", ids[executor]);
    wait_until("the executor is empty", LIMIT, || async {
        Ok((single_integer(&admin.query(&owned).await?)? == 0).then_some(()))
    })
    .await?;
    Ok(body)
}

/// The statements keep their shapes, so each change meets the templates of the table as it was before.
async fn change_table(admin: &Client, paths: &Paths) -> anyhow::Result<()> {
    let recreate = "CREATE TABLE t (k BIGINT PRIMARY KEY, v TEXT, n INT) PARTITION BY (bucket(3, k))";
    let changes: [(&[&str], &str); 8] = [
        (&["ALTER TABLE t ADD COLUMN extra INT"], "++++ +?-+"),
        (&["ALTER TABLE t RENAME COLUMN v TO w"], "+--+ -?--"),
        // The old name, for a column of another type.
        (&["ALTER TABLE t RENAME COLUMN extra TO v"], "++++ -?--"),
        (&["ALTER TABLE t DROP COLUMN v", "ALTER TABLE t RENAME COLUMN w TO v"], USUAL),
        (&["ALTER TABLE t SET (indexes = DEFAULT)"], USUAL),
        (&["ALTER TABLE t ALTER COLUMN n TYPE BIGINT", "ALTER TABLE t SET (indexes = 'n')"], "++++ ++++"),
        (&["DROP TABLE t", recreate, FILL], "++++ +--+"),
        (&["DROP TABLE t"], NOTHING),
    ];
    for (statements, outcomes) in changes {
        for sql in statements {
            admin.update(sql).await?;
        }
        paths.probe(paths, outcomes).await.with_context(|| format!("after {statements:?}"))?;
    }
    Ok(())
}

/// A user's statements go to `scheduler`, whichever one `admin` talks to.
async fn change_privileges(cluster: &Processes, admin: &Client, scheduler: usize) -> anyhow::Result<()> {
    admin.update("CREATE USER app PASSWORD 'the password of app'").await?;
    let anonymous = cluster.anonymous_client(scheduler)?;
    let token = wait_until("the user logs in", LIMIT, || async {
        Ok(Some(anonymous.log_in("app", "the password of app").await?))
    })
    .await?;
    let user =
        Paths::new(anonymous.with_token(&token), cluster.anonymous_client(scheduler)?.with_token(&token)).await?;
    let auditor = Paths::of_admin(cluster, scheduler).await?;
    user.probe(&auditor, NOTHING).await.context("without a grant")?;
    for (sql, outcomes) in [
        ("GRANT SELECT, INSERT, UPDATE ON t TO app", USUAL),
        ("REVOKE UPDATE ON t FROM app", USUAL),
        ("ALTER TABLE t SET (on_conflict = 'replace')", "++++ ----"),
        ("REVOKE SELECT ON t FROM app", NOTHING),
        ("GRANT ALL ON t TO app", USUAL),
        ("DROP USER app", NOTHING),
    ] {
        admin.update(sql).await?;
        user.probe(&auditor, outcomes).await.with_context(|| format!("after {sql}"))?;
    }
    Ok(())
}
