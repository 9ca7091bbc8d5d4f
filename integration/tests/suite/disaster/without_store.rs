//! Without an object store, the executors' disks are all that knows what came after a backup.
use ancho_integration::{run, turns};
use anyhow::ensure;

use super::{back_up, check_rows, cluster_of, create, entries, insert, lose_schedulers, restore, wait_for_advice};

#[test]
fn o2_disks_are_kept_and_adopted_although_the_backup_has_caught_up_and_reused_ids() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = cluster_of(1, 1).start().await?;
        let client = cluster.client(0)?;
        create(&client, "a", "").await?;
        insert(&client, "a", 1, 100).await?;
        client.update("CREATE USER former ROLE admin").await?;
        back_up(&mut cluster).await?;
        let client = cluster.client(0)?;
        client.update("DROP USER former").await?;
        client.update("ALTER TABLE a ADD CONSTRAINT positive CHECK (k > 0)").await?;
        insert(&client, "a", 101, 150).await?;
        create(&client, "c", "").await?;
        insert(&client, "c", 1, 100).await?;
        client.update("CREATE TABLE e (k BIGINT PRIMARY KEY, v BIGINT)").await?;
        insert(&client, "e", 1, 100).await?;
        cluster.kill_executor(0)?;
        let dir = cluster.executor_dir(0).to_owned();
        let before = entries(&dir.join("partitions"))?;

        lose_schedulers(&mut cluster, true).await?;
        let client = cluster.client(0)?;
        // It gets the table and partition IDs of `c`.
        create(&client, "d", "").await?;
        for _ in 0..60 {
            client.update("DROP TABLE IF EXISTS nothing").await?;
        }
        cluster.start_executor(0)?;
        wait_for_advice(&client).await?;
        let refused = create(&client, "f", "").await;
        ensure!(refused.as_ref().is_err_and(|e| e.to_string().contains("ancho cluster restore")), "{refused:?}");
        ensure!(cluster.log("executor-1")?.contains("nothing is served or deleted"));
        let given_up = client.action("ancho.recover", r#"{"partition": 1, "accept_loss": true}"#).await;
        ensure!(given_up.as_ref().is_err_and(|f| f.error.message.contains("is not lost")), "{given_up:?}");

        let (restored, report) = restore(&cluster, "").await?;
        ensure!(!restored && report.contains("of table c") && report.contains("--accept-loss"), "{report}");
        ensure!(before.len() == 9 && entries(&dir.join("partitions"))? == before);
        let (restored, report) = restore(&cluster, "--accept-loss").await?;
        ensure!(restored, "{report}");
        for note in ["as old as the backup of the schedulers", "admins: former", "constraints of table a were changed"]
        {
            ensure!(report.contains(note), "{report}");
        }
        insert(&client, "a", 151, 160).await?;
        check_rows(&client, "a", 160).await?;
        insert(&client, "d", 1, 5).await?;
        check_rows(&client, "d", 5).await?;
        // Its definition was on the executor alone.
        insert(&client, "e", 101, 110).await?;
        check_rows(&client, "e", 110).await?;
        let kept = entries(&dir.join("aside"))?;
        ensure!(kept.len() == 4, "the partitions of c are kept: {kept:?}");
        cluster.stop().await
    });
}
