//! Users, grants, views, constraints, roles, policies and workload classes after a restore or a restart.
mod full {
    use std::{fs, path::Path, process::Command, time::Duration};

    use ancho_control::{
        raft::submit::propose,
        state::{Command as Change, TableName},
    };
    use ancho_core::error::ErrorKind;
    use ancho_integration::{
        client::{Client, first_column, single_integer, sorted_rows},
        cluster::{
            in_process::ClusterBuilder,
            processes::{ADMIN_PASSWORD, ProcessBuilder, Processes, binary},
        },
        run, turns, wait_until,
    };
    use anyhow::{Context, Result, ensure};

    use futures::future::try_join_all;

    use crate::security::roles::{all, column, denied};

    const WAIT: Duration = Duration::from_secs(90);

    const PROTECTION: [&str; 12] = [
        "CREATE TABLE papers AS SELECT * FROM (VALUES (1, 'a'), (2, 'b'), (3, 'c')) AS s (k, secret)",
        "CREATE ROLE staff",
        "CREATE ROLE clerk IN ROLE staff",
        "CREATE ROLE keeper",
        "GRANT SELECT (k) ON papers TO staff",
        "ALTER TABLE papers OWNER TO keeper",
        "ALTER TABLE papers ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY low ON papers TO staff USING (k < 3)",
        "CREATE POLICY odd ON papers AS RESTRICTIVE TO clerk USING (k % 2 = 1)",
        "CREATE SCHEMA kept AUTHORIZATION keeper",
        "ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT SELECT ON TABLES TO staff",
        "COMMENT ON POLICY low ON papers IS 'the first two'",
    ];

    /// Checks that all of [`PROTECTION`] holds.
    async fn check_protection(admin: &Client) -> Result<()> {
        let comments = "SELECT obj_description(oid, 'pg_policy') FROM pg_catalog.pg_policy WHERE polname = 'low'";
        ensure!(column(admin, comments).await? == ["the first two"]);
        all(
            admin,
            &["SET ROLE keeper", "CREATE TABLE kept.fresh AS SELECT count(*) AS n FROM papers", "SET ROLE clerk"],
        )
        .await?;
        ensure!(column(admin, "SELECT n FROM kept.fresh").await? == ["3"]);
        ensure!(column(admin, "SELECT k FROM papers").await? == ["1"]);
        denied(admin, "SELECT secret FROM papers").await?;
        all(admin, &["RESET ROLE"]).await
    }

    /// Whether a snapshot has replaced the start of a scheduler's log. Its database is locked, so a copy is read.
    fn is_purged(scheduler: &Path) -> Result<bool> {
        let copy = tempfile::tempdir()?;
        for file in ["raft.db", "raft.db-wal"] {
            fs::copy(scheduler.join(file), copy.path().join(file))?;
        }
        let database = rusqlite::Connection::open(copy.path().join("raft.db"))?;
        Ok(database.query_row("SELECT count(*) > 0 FROM meta WHERE key = 'purged'", [], |row| row.get(0))?)
    }

    #[test]
    fn roles_owners_and_policies_survive_a_restart_from_a_raft_snapshot() {
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = ClusterBuilder::default().executors(1).start().await?;
            all(&cluster.client()?, &PROTECTION).await?;
            for round in 0.. {
                if is_purged(&cluster.dir().join("scheduler-1")).unwrap_or(false) {
                    break;
                }
                ensure!(round < 200, "the log is never purged");
                let nothing = Change::DropTable { name: TableName::public("missing"), if_exists: true };
                try_join_all((0..100).map(|_| propose(cluster.schedulers()[0].node(), nothing.clone()))).await?;
            }
            cluster.restart_schedulers(2).await?;
            check_protection(&cluster.client()?).await?;
            cluster.stop().await
        });
    }

    /// Whether a command succeeded, and all that it printed.
    async fn output(mut command: Command) -> Result<(bool, String)> {
        let done = tokio::task::spawn_blocking(move || command.output()).await??;
        Ok((done.status.success(), String::from_utf8([done.stdout, done.stderr].concat())?))
    }

    async fn restore(cluster: &Processes, flags: &[&str]) -> Result<(bool, String)> {
        let mut command = Command::new(binary()?);
        command.args(["cluster", "restore", "--url", &cluster.flight_url(0)]).args(flags);
        command.env("ANCHO_TLS_CA", cluster.ca_path()).env("ANCHO_TOKEN", cluster.admin_token().context("no token")?);
        output(command).await
    }

    #[test]
    fn users_keys_grants_views_and_constraints_survive_a_restore() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            let location = format!("file://{}", store.path().display());
            let mut cluster = ProcessBuilder::default().executors(2).secure().partition_wait(WAIT).start().await?;
            let admin = cluster.client(0)?;
            admin.apply(&format!("runtime:\n  state:\n    location: {location}\ndatasets: []\n")).await?;
            for sql in [
                "CREATE TABLE t (k BIGINT UNIQUE, v BIGINT DEFAULT 7 CHECK (v > 0))",
                "CREATE VIEW total AS SELECT sum(v) AS v FROM t",
                "CREATE USER ann PASSWORD 'first' ROLE none",
                "GRANT SELECT ON total TO ann",
                "CREATE WORKLOAD CLASS reports WITH (weight = 50, slots = 4)",
                "ALTER WORKLOAD CLASS background SET (memory_percent = 20)",
                "ALTER USER ann SET workload_class = reports",
                "GRANT WORKLOAD CLASS interactive TO ann",
            ] {
                admin.update(sql).await.context(sql)?;
            }
            all(&admin, &PROTECTION).await?;
            let classes = sorted_rows(&admin.query("SHOW WORKLOAD CLASSES").await?)?;
            let key = first_column(&admin.query("CREATE API KEY etl FOR ann").await?)?.remove(0);
            let by_value = admin.update(&format!("DROP API KEY IF EXISTS '{key}'")).await;
            let refusal = by_value.err().context("a key is accepted in place of its name")?.to_string();
            ensure!(refusal.contains("not the key itself") && !refusal.contains(&key), "{refusal}");
            // It is acknowledged only when the store has the catalog, and so all of the above.
            admin.update("INSERT INTO t VALUES (1, 10)").await?;

            cluster.kill_scheduler(0)?;
            fs::remove_dir_all(cluster.scheduler_dir(0))?;
            cluster.start_scheduler(0)?;
            wait_until("a new scheduler", WAIT, || async {
                let admin = cluster.anonymous_client(0)?.with_password("admin", ADMIN_PASSWORD);
                let status = admin.action("ancho.upgrade_status", "").await?;
                let status: serde_json::Value = serde_json::from_slice(&status)?;
                Ok((status["cluster_version"].as_u64() >= Some(4)).then_some(()))
            })
            .await?;
            cluster.log_in().await?;
            let by_key = cluster.anonymous_client(0)?.with_token(&key);
            ensure!(by_key.query("SELECT 1").await.is_err_and(|failure| failure.kind() == ErrorKind::Unauthenticated));
            wait_until("a dry run with both executors", WAIT, || async {
                let (_, report) = restore(&cluster, &["--dry-run", "--from", &location]).await?;
                ensure!(report.contains("would restore") && report.contains("and 2 executors"), "{report}");
                Ok(Some(()))
            })
            .await?;
            let (is_restored, report) = restore(&cluster, &["--from", &location]).await?;
            ensure!(is_restored, "{report}");

            cluster.log_in().await?;
            let admin = cluster.client(0)?;
            let restored = sorted_rows(&admin.query("SHOW WORKLOAD CLASSES").await?)?;
            ensure!(restored.len() == 4 && restored == classes, "{restored:?} instead of {classes:?}");
            check_protection(&admin).await?;
            admin.update("INSERT INTO t (k) VALUES (2)").await?;
            for (row, sqlstate) in [("(1, 1)", "23505"), ("(3, 0)", "23514")] {
                let outcome = admin.update(&format!("INSERT INTO t VALUES {row}")).await;
                ensure!(outcome.as_ref().is_err_and(|failure| failure.error.sqlstate() == sqlstate), "{outcome:?}");
            }
            for ann in [by_key, cluster.anonymous_client(0)?.with_password("ann", "first")] {
                ensure!(single_integer(&ann.query("SELECT v FROM total").await?)? == 17);
                let refused = ann.query("SELECT * FROM t").await;
                ensure!(refused.is_err_and(|failure| failure.kind() == ErrorKind::PermissionDenied));
            }
            cluster.stop().await
        });
    }
}
