//! The warnings of `apply` for writes that stay in Ancho.
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::ensure;

use crate::refresh::writes::{BACK, ROWS, changes, here, spec, warnings};

const INSERT: &str = "INSERT INTO t VALUES (7, 70)";
const DISCARDED: &str = "this apply replaced its rows";
const FULL: &str = "refresh_mode: full";
const APPEND: &str = "refresh_mode: append";
const DISABLED: &str = "refresh_mode: disabled";

/// Applies a spec, which must keep the written row and warn with these words, or not of writes at all.
async fn keeps(client: &Client, spec: &str, words: Option<&str>) -> anyhow::Result<()> {
    let found = warnings(client, spec).await?;
    ensure!(words.map_or(!found.contains("written to"), |words| found.contains(words)), "{spec}: {found}");
    ensure!(!found.contains(DISCARDED), "{spec}: {found}");
    ensure!(here(client, ROWS).await?.contains(&"7:70".to_owned()), "{spec}");
    Ok(())
}

/// Applies a spec, which must discard the written row and say so.
async fn discards(client: &Client, spec: &str) -> anyhow::Result<()> {
    let found = warnings(client, spec).await?;
    ensure!(found.contains(DISCARDED), "{spec}: {found}");
    ensure!(!here(client, ROWS).await?.contains(&"7:70".to_owned()), "{spec}");
    Ok(())
}

#[test]
fn apply_warns_whenever_it_or_a_refresh_discards_writes_to_files() {
    run(async {
        let _turn = turns::shared().await?;
        let (dir, cluster) = (tempfile::tempdir()?, ClusterBuilder::default().executors(1).start().await?);
        let (client, file) = (cluster.client()?, dir.path().join("t.csv"));
        std::fs::write(&file, "id,v\n1,10\n")?;
        let spec = |acceleration: &str| {
            let from = file.display();
            let keys = format!("write_mode: acceleration, {acceleration}");
            format!("datasets: [{{name: t, from: 'file://{from}', time_column: id, acceleration: {{{keys}}}}}]")
        };
        for changed in [
            "partition_by: ['bucket(2, id)']",
            "primary_key: id",
            "refresh_sql: 'SELECT * FROM t WHERE v > 0'",
            "mode: file_create",
        ] {
            let unwritten = warnings(&client, &spec(FULL)).await?;
            ensure!(!unwritten.contains("written to"), "before {changed}: {unwritten}");
            changes(&client, INSERT, 1).await?;
            discards(&client, &spec(changed)).await?;
        }

        client.apply(&spec(FULL)).await?;
        changes(&client, INSERT, 1).await?;
        keeps(&client, &spec(DISABLED), None).await?;
        discards(&client, &spec(FULL)).await?;

        // An append hides that a statement came before it.
        changes(&client, INSERT, 1).await?;
        std::fs::write(&file, "id,v\n1,10\n8,80\n")?;
        keeps(&client, &spec(APPEND), Some("a refresh can undo")).await?;
        keeps(&client, &spec(APPEND), None).await?;
        discards(&client, &spec(FULL)).await?;
        cluster.stop().await
    });
}

#[test]
fn apply_warns_whenever_a_change_stream_discards_writes() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres.execute("CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t VALUES (1, 10)").await?;
        let spec = |mode: (&str, &str)| spec(&postgres, "t", mode, "");
        let local = spec(("", "refresh_mode: changes, write_mode: acceleration"));
        client.apply(&spec(("", "refresh_mode: full, write_mode: acceleration"))).await?;
        for next in [local.clone(), spec(BACK)] {
            changes(&client, INSERT, 1).await?;
            discards(&client, &next).await?;
        }
        client.apply(&local).await?;
        changes(&client, INSERT, 1).await?;
        keeps(&client, &spec(("", "refresh_mode: changes")), Some("a new copy of the table discards it")).await?;
        cluster.stop().await
    });
}
