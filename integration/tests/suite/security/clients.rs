//! Real clients against one secure cluster of three schedulers: Python drivers, curl and the command line.
//! The Flight SQL JDBC driver has a cluster of its own.
mod full {
    use std::{path::Path, process::Stdio, time::Duration};

    use ancho_benchmarks::python::PythonEnv;
    use ancho_integration::{
        client::first_column,
        cluster::processes::{ProcessBuilder, Processes, binary},
        run, turns,
    };
    use anyhow::{Context, ensure};
    use serde_json::{Value, json};
    use tokio::{process::Command, time::timeout};

    const REQUIREMENTS: &str = include_str!("../../../python/driver-requirements.txt");
    const PASSWORD: &str = "p@ss:wörd /1";
    /// Java reads the environment in the locale's encoding, which may be ASCII.
    const JAVA_PASSWORD: &str = "p@ss:word /1";
    const TOTAL: &str = "SELECT sum(amount) AS total FROM sales";

    #[test]
    fn drivers_curl_and_the_shell_share_a_secure_cluster() {
        run(async {
            let _turn = turns::shared().await?;
            let python =
                tokio::task::spawn_blocking(|| PythonEnv::ensure_cached("drivers", REQUIREMENTS)).await??.python;
            let mut cluster = ProcessBuilder::default().secure().schedulers(3).executors(2).start().await?;
            let admin = cluster.client(2)?;
            admin.update(&format!("CREATE USER ann PASSWORD '{PASSWORD}' ROLE write")).await?;
            let key = first_column(&admin.query("CREATE API KEY reports FOR ann").await?)?.concat();

            let login = json!({ "user": "ann", "password": PASSWORD }).to_string();
            let login = curl(&cluster, 0, "/v1/login", &["-H", "content-type: application/json", "-d", &login]).await?;
            let token = login["token"].as_str().context("no token")?;

            let urls: Vec<String> = (0..3).map(|scheduler| cluster.flight_url(scheduler)).collect();
            let mut script = Command::new(python);
            script.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("python/secure_clients.py"));
            script.arg(cluster.ca_path()).args(&urls).env("ANCHO_PASSWORD", PASSWORD).env("ANCHO_TOKEN", token);
            output(&mut script).await?;

            for (scheduler, flag, credentials) in [
                (1, "-H", format!("authorization: Bearer {token}")),
                (2, "-H", format!("x-api-key: {key}")),
                (0, "-u", format!("ann:{PASSWORD}")),
            ] {
                let rows = curl(&cluster, scheduler, "/v1/sql", &[flag, &credentials, "-d", TOTAL]).await?;
                assert_eq!(rows, json!([{ "total": 4321 }]), "at scheduler {scheduler}");
            }
            let refused = curl(&cluster, 1, "/v1/sql", &["-d", TOTAL]).await.err().context("no login is needed")?;
            ensure!(refused.to_string().contains("error: 401"), "{refused}");

            // The first URL is dead, and the token is that scheduler's.
            cluster.kill_scheduler(0)?;
            cluster.wait_leader(Duration::from_secs(60)).await?;
            for variables in [
                vec![("ANCHO_TOKEN", token)],
                vec![("ANCHO_TOKEN", key.as_str())],
                vec![("ANCHO_USER", "ann"), ("ANCHO_PASSWORD", PASSWORD)],
            ] {
                let mut shell = Command::new(binary()?);
                shell.args(["sql", "--format", "csv", "-c", TOTAL, "--url", &urls.join(","), "--tls-ca"]);
                shell.arg(cluster.ca_path()).env_remove("ANCHO_TOKEN").envs(variables);
                assert_eq!(output(&mut shell).await?, "total\n4321\n");
            }

            for node in ["scheduler-1", "scheduler-2", "scheduler-3", "executor-1", "executor-2"] {
                let log = cluster.log(node)?;
                ensure!(![PASSWORD, token, &key].iter().any(|secret| log.contains(secret)), "{node} logs a secret");
            }
            cluster.stop().await
        });
    }

    #[test]
    fn the_flight_sql_jdbc_driver_reads_and_binds_every_type() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ProcessBuilder::default().secure().schedulers(1).executors(1).start().await?;
            let admin = cluster.client(0)?;
            admin.update(&format!("CREATE USER ann PASSWORD '{JAVA_PASSWORD}' ROLE write")).await?;
            let key = first_column(&admin.query("CREATE API KEY reports FOR ann").await?)?.concat();

            let mut script = Command::new(crate::python::interpreter());
            script.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("python")).args(["-B", "-m", "flight_jdbc"]);
            script.arg(cluster.ca_path()).arg(cluster.flight_url(0));
            script.env("ANCHO_USER", "ann").env("ANCHO_PASSWORD", JAVA_PASSWORD).env("ANCHO_TOKEN", key);
            output(&mut script).await?;
            cluster.stop().await
        });
    }

    async fn curl(cluster: &Processes, scheduler: usize, path: &str, arguments: &[&str]) -> anyhow::Result<Value> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--noproxy", "*", "--cacert"]).arg(cluster.ca_path());
        curl.args(arguments).arg(cluster.http_url(scheduler) + path);
        Ok(serde_json::from_str(&output(&mut curl).await?)?)
    }

    /// The standard output of a program that must succeed.
    async fn output(command: &mut Command) -> anyhow::Result<String> {
        let ended = command.stdin(Stdio::null()).kill_on_drop(true).output();
        let ended = timeout(Duration::from_secs(240), ended).await??;
        let text = String::from_utf8(ended.stdout)?;
        ensure!(ended.status.success(), "{text}\n{}", String::from_utf8_lossy(&ended.stderr));
        Ok(text)
    }
}
