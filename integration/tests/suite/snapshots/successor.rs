//! A cluster that is set up anew where another one has published.
use std::fs;

use ancho_integration::{client::first_column, cluster::processes::ProcessBuilder, run, turns};
use anyhow::ensure;

use super::{
    PATIENCE, ancho,
    datasets::{rows, source, spec, standing},
    fails, wait_for_rows, wipe,
};

#[test]
fn it_lives_on_the_snapshots_of_its_predecessor_and_takes_them_over() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let dir = folder.path();
        let start = || ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start();
        let (former, mut cluster, third) = tokio::try_join!(start(), start(), start())?;
        let (old, new, reader) = (former.client(0)?, cluster.client(0)?, third.client(0)?);
        let declared = spec(dir, "t", "snapshots: enabled, snapshots_trigger: time_interval");
        source(dir, "t", 1)?;
        old.apply(&declared).await?;
        for count in [90, 100, 110] {
            source(dir, "t", count)?;
            ancho(&former, "refresh t").await?;
            ancho(&former, "snapshot create t").await?;
        }
        let ids = first_column(&old.query("SELECT snapshot_id FROM system.snapshots ORDER BY epoch").await?)?;
        fails(ancho(&former, "snapshot pin t 00000000-0000-0000-0000-000000000000").await, "is not listed")?;
        ensure!(ancho(&former, &format!("snapshot pin t {}", ids[1])).await?.contains("100 rows"));
        reader
            .apply(&spec(dir, "t", "refresh_mode: snapshot, snapshots: bootstrap_only, refresh_check_interval: 1s"))
            .await?;

        // A log of changes is followed from where its snapshot ends.
        let following = spec(dir, "log", "snapshots: enabled, refresh_mode: changes, primary_key: k");
        fs::write(dir.join("log.csv"), "_position,_op,k\n1,c,1\n2,c,2\n3,c,3\n")?;
        old.apply(&following).await?;
        old.update("CREATE SNAPSHOT OF log").await?;
        fs::write(dir.join("log.csv"), "_position,_op,k\n4,d,1\n")?;
        new.apply(&following).await?;
        ensure!(rows(&new, "log").await? == 2);

        // The same name with another source is another dataset.
        source(dir, "other", 7)?;
        new.apply(&declared.replace("t.csv", "other.csv")).await?;
        ensure!(rows(&new, "t").await? == 7);
        new.update("DROP TABLE t").await?;

        fs::remove_file(dir.join("t.csv"))?;
        new.apply(&declared).await?;
        wipe(&mut cluster, 0).await?;
        ensure!(rows(&new, "t").await? == 100);
        fails(ancho(&cluster, "refresh t").await, "t.csv")?;

        fails(ancho(&cluster, "snapshot create t").await, "take-over")?;
        ancho(&cluster, "snapshot take-over t").await?;
        source(dir, "t", 120)?;
        ancho(&former, "refresh t").await?;
        fails(ancho(&former, "snapshot create t").await, "take-over")?;
        ancho(&cluster, "refresh t").await?;
        ensure!(rows(&new, "t").await? == 100 && standing(&new, "pinned.t").await.is_err());
        for _ in 0..2 {
            let told = ancho(&cluster, "snapshot unpin t").await?;
            ensure!(told.contains(&ids[2]) && told.contains("110 rows, published"), "{told}");
        }
        wait_for_rows(&reader, 110, "t").await?;
        // Its epoch is lower than the one that this had.
        ancho(&cluster, "snapshot create t").await?;
        wait_for_rows(&reader, 120, "t").await?;
        tokio::try_join!(former.stop(), cluster.stop(), third.stop()).map(drop)
    });
}
