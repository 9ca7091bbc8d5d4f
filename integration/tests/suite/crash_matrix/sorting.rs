//! An executor dies while it sorts a partition for its queries. It keeps the order, and finishes the sort without more scans.
mod full {
    use std::time::{Duration, Instant};

    use ancho_integration::{cluster::processes::ProcessBuilder, run, turns};
    use anyhow::{Context, ensure};

    use crate::{
        crash_matrix::{VARIABLE, VICTIM, arm, start_unarmed, wait_dead, wait_tidy},
        faults::{
            row_order::{HOT, create_unsorted, wait_learned, wait_sorted},
            wide::{Change, PATIENCE},
        },
    };

    #[test]
    fn killed_before_and_after_the_sorted_file_is_swapped_in() {
        run(async {
            let _turn = turns::alone().await?;
            let builder = ProcessBuilder::default().executors(1).partition_wait(Duration::from_secs(2));
            let mut cluster = builder.start().await?;
            let client = cluster.client(0)?;
            let mut wide = create_unsorted(&client, "replicas = 1").await?;
            // These leave one file, so the sort is the only pass.
            wide.change(&client, &[Change::Delete(1), Change::Values]).await?;

            arm(&mut cluster, "Replace:0:kill").await?;
            let begun = Instant::now();
            while !cluster.executor_ended(VICTIM)? {
                ensure!(begun.elapsed() < 2 * PATIENCE, "Replace is never met");
                // Those at the start and the death of the executor may fail.
                let _ = client.query(HOT).await;
            }
            cluster.set_executor_env(VICTIM, VARIABLE, Some("Replaced:0:kill"));
            cluster.start_executor(VICTIM)?;
            wait_dead(&mut cluster, PATIENCE).await.context("the sort does not begin again")?;

            start_unarmed(&mut cluster)?;
            wait_learned(&client).await?;
            wait_sorted(&client).await?;
            wide.check_all(&client).await?;
            wait_tidy(&cluster).await?;
            wide.change_by_key(&cluster, &client).await?;
            wide.check_all(&client).await?;
            cluster.stop().await
        });
    }
}
