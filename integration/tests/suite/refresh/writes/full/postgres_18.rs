//! Following a table of PostgreSQL 18 does not make the application's own writes fail.
use ancho_core::error::ErrorKind;
use ancho_integration::{cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns, wait_until};
use anyhow::ensure;
use serde_json::Value;

use crate::refresh::writes::{DEADLINE, spec, there, wait_for};

const STORED: &str = "b int NOT NULL GENERATED ALWAYS AS (a * 2) STORED";
const VIRTUAL: &str = "b int GENERATED ALWAYS AS (a * 2) VIRTUAL";
const FULL: &str = "ALTER TABLE @ REPLICA IDENTITY FULL";
const WRITES: &str = "INSERT INTO @ VALUES (9, 9); UPDATE @ SET a = a + 1; DELETE FROM @ WHERE a = 10";

fn followed(postgres: &Postgres, table: &str) -> String {
    spec(postgres, table, ("", "refresh_mode: changes"), &format!("refresh_sql: 'SELECT id, a FROM {table}',"))
}

/// Creates a table whose name is `@` in `ddl`, with one row.
async fn create(postgres: &Postgres, table: &str, ddl: &str) -> anyhow::Result<()> {
    let sql = format!("CREATE TABLE @ (id int PRIMARY KEY, a int) {ddl}; INSERT INTO @ VALUES (1, 1)");
    postgres.execute(&sql.replace('@', table)).await
}

async fn wait_for_writes(postgres: &Postgres, table: &str) -> anyhow::Result<()> {
    wait_until(table, DEADLINE, || async { postgres.execute(&WRITES.replace('@', table)).await.map(Some) }).await
}

#[test]
fn generated_columns_are_published_or_the_table_is_refused() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) =
            tokio::try_join!(Postgres::start_18(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        let index = "CREATE UNIQUE INDEX i ON @ (id, b); ALTER TABLE @ REPLICA IDENTITY USING INDEX i";
        let leaf =
            "PARTITION BY LIST (id); CREATE TABLE @_1 PARTITION OF @ DEFAULT; ALTER TABLE @_1 REPLICA IDENTITY FULL";
        for (table, ddl, is_followed) in [
            ("stored_full", format!("; ALTER TABLE @ ADD {STORED}; {FULL}"), true),
            ("stored_index", format!("; ALTER TABLE @ ADD {STORED}; {index}"), true),
            ("stored_leaf", format!("{leaf}; ALTER TABLE @ ADD {STORED}"), true),
            ("virtual_key", format!("; ALTER TABLE @ ADD {VIRTUAL}"), true),
            ("virtual_full", format!("; ALTER TABLE @ ADD {VIRTUAL}; {FULL}"), false),
            ("virtual_leaf", format!("{leaf}; ALTER TABLE @ ADD {VIRTUAL}"), false),
        ] {
            create(&postgres, table, &ddl).await?;
            let reply: Value =
                serde_json::from_slice(&client.action("ancho.apply", followed(&postgres, table)).await?)?;
            postgres.execute(&WRITES.replace('@', table)).await?;
            let change = &reply["changes"][0];
            if is_followed {
                ensure!(change["action"] == "created", "{reply}");
                wait_for(&client, &format!("SELECT concat(id, ':', a) FROM {table}"), &["1:2"]).await?;
            } else {
                ensure!(change["error"] == serde_json::json!(ErrorKind::Unsupported), "{reply}");
                ensure!(change["detail"].to_string().contains("virtual generated column `b`"), "{reply}");
            }
        }

        create(&postgres, "later", &format!("; {FULL}")).await?;
        client.apply(&followed(&postgres, "later")).await?;
        postgres.execute(&format!("ALTER TABLE @ ADD {STORED}; {WRITES}").replace('@', "later")).await?;
        wait_for(&client, "SELECT a FROM later", &["2"]).await?;
        cluster.stop().await
    });
}

#[test]
fn a_publication_that_comes_to_block_writes_is_dropped() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) =
            tokio::try_join!(Postgres::start_18(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;

        // As earlier releases created it.
        create(&postgres, "old", &format!("; ALTER TABLE @ ADD {STORED}; {FULL}")).await?;
        client.apply(&followed(&postgres, "old")).await?;
        let name = there(&postgres, "SELECT pubname FROM pg_publication").await?.concat();
        postgres.execute(&format!("ALTER PUBLICATION {name} SET (publish_generated_columns = none)")).await?;

        let cases = [
            ("keyless", "ALTER TABLE @ DROP CONSTRAINT @_pkey".to_owned()),
            ("anonymous", "ALTER TABLE @ REPLICA IDENTITY NOTHING; INSERT INTO @ VALUES (2, 1)".to_owned()),
            ("computed", format!("ALTER TABLE @ ADD {VIRTUAL}; {FULL}")),
            // Its stream halts, or cannot be opened, before the publication does harm.
            ("gone", "ALTER TABLE @ RENAME TO renamed; ALTER TABLE renamed REPLICA IDENTITY NOTHING".to_owned()),
        ];
        for (table, ddl) in &cases {
            create(&postgres, table, "").await?;
            client.apply(&followed(&postgres, table)).await?;
            postgres.execute(&ddl.replace('@', table)).await?;
        }
        for table in ["old", "keyless", "anonymous", "computed", "renamed"] {
            wait_for_writes(&postgres, table).await?;
        }
        wait_for(&client, "SELECT a FROM old", &["2"]).await?;
        postgres.execute("ALTER TABLE computed REPLICA IDENTITY DEFAULT").await?;
        wait_for(&client, "SELECT a FROM computed", &["2"]).await?;
        cluster.stop().await
    });
}
