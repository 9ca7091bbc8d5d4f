//! Transactions that write columns which they have added and widened, beside moves, relayouts, a lagging replica and the cold tier.
mod full {
    use std::{
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    };

    use ancho_integration::{Client, client::single_integer, run, turns, wait_until};
    use anyhow::{Result, ensure};

    use crate::faults::{cluster_of, cold::Lake, drain_primary, primary_number, wait_drained, wait_whole};

    const ROWS: i64 = 20_000;
    const LARGE: i64 = 5_000_000_000;
    const PATIENCE: Duration = Duration::from_secs(120);

    async fn try_migration(client: &Client, number: i64) -> Result<()> {
        let open = client.begin().await?;
        for sql in [
            format!("ALTER TABLE t ADD c{number} INT DEFAULT {number}"),
            format!("UPDATE t SET c{number} = k WHERE k % 3 = 0"),
            format!("ALTER TABLE t ALTER c{number} TYPE BIGINT"),
            format!("UPDATE t SET c{number} = c{number} + {LARGE} WHERE k % 5 = 0"),
        ] {
            if let Err(error) = open.update(&sql).await {
                let _ = open.roll_back().await;
                return Err(error.into());
            }
        }
        Ok(open.commit().await?)
    }

    /// A failed commit may have been applied, so the table decides whether to try again.
    async fn migrate(client: &Client, number: i64) -> Result<()> {
        let exists = &format!(
            "SELECT count(*) FROM information_schema.columns WHERE table_name = 't' AND column_name = 'c{number}'"
        );
        wait_until("a migration commits", PATIENCE, || async move {
            if single_integer(&client.query(exists).await?)? == 0 {
                try_migration(client, number).await?;
            }
            Ok(Some(()))
        })
        .await
    }

    async fn check(client: &Client, migrations: i64) -> Result<()> {
        for number in 0..migrations {
            let expected =
                format!("CASE WHEN k % 3 = 0 THEN k ELSE {number} END + CASE WHEN k % 5 = 0 THEN {LARGE} ELSE 0 END");
            let sql = format!("SELECT count(*) FILTER (WHERE c{number} = {expected}) * 2 - count(*) FROM t");
            let right = single_integer(&client.query(&sql).await?)?;
            ensure!(right == ROWS, "column c{number} of {migrations}: {right} instead of {ROWS}");
        }
        Ok(())
    }

    /// Migrates until `work` has ended, and once more.
    async fn beside(client: &Client, migrations: &mut i64, work: impl Future<Output = Result<()>>) -> Result<()> {
        let done = &AtomicBool::new(false);
        let working = async {
            work.await?;
            done.store(true, Ordering::Relaxed);
            anyhow::Ok(())
        };
        let migrating = async {
            loop {
                let is_last = done.load(Ordering::Relaxed);
                migrate(client, *migrations).await?;
                *migrations += 1;
                if is_last {
                    return anyhow::Ok(());
                }
                // A change of columns makes a relayout start over.
                tokio::time::sleep(Duration::from_millis(250) * u32::try_from(*migrations)?).await;
            }
        };
        tokio::try_join!(working, migrating)?;
        check(client, *migrations).await
    }

    #[test]
    fn no_value_of_an_uncommitted_column_is_lost() {
        run(async {
            let _turn = turns::shared().await?;
            let mut lake = Lake::start(cluster_of(3)).await?;
            let (client, mut migrations) = (&lake.cluster.client(0)?, 0);
            let options = lake.options(1);
            let table = "CREATE TABLE t (k INT PRIMARY KEY, s TEXT)";
            client.update(&format!("{table} WITH (replicas = 2, {options}) PARTITION BY (bucket(2, k))")).await?;
            client.update(&format!("INSERT INTO t SELECT value, md5(value::TEXT) FROM range({ROWS})")).await?;
            client.update("SET dialect = 'postgresql'").await?;
            beside(client, &mut migrations, async {
                wait_until("cold files", PATIENCE, || async { Ok(lake.objects().await?.first().map(drop)) }).await
            })
            .await?;

            let mut drained = String::new();
            beside(client, &mut migrations, async {
                drained = drain_primary(client).await?;
                wait_drained(client, &drained).await
            })
            .await?;
            client.action("ancho.undrain", format!(r#"{{"executor":"{drained}"}}"#)).await?;

            let repartition =
                || async { Ok(Some(client.update("ALTER TABLE t PARTITION BY (bucket(3, k))").await.map(drop)?)) };
            beside(client, &mut migrations, wait_until("the relayout", PATIENCE, repartition)).await?;

            // It misses commits and catches up. Then each replica in turn must serve alone.
            let lagging = primary_number(&lake.cluster, client, 3).await?;
            lake.cluster.kill_executor(lagging)?;
            beside(client, &mut migrations, async { Ok(()) }).await?;
            lake.cluster.start_executor(lagging)?;
            beside(client, &mut migrations, wait_whole(client)).await?;
            for executor in 0..3 {
                lake.cluster.wait_ready().await?;
                wait_whole(client).await?;
                lake.cluster.kill_executor(executor)?;
                check(client, migrations).await?;
                lake.cluster.start_executor(executor)?;
            }
            lake.cluster.stop().await
        });
    }
}
