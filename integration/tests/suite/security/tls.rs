//! TLS with real processes: queries, refusals, reloads, and the way there from plaintext.
use std::{path::Path, process::Output, time::Duration};

use ancho_core::tls::{self, CA_FILE};
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::{ProcessBuilder, Processes, binary},
    run, turns,
};
use anyhow::ensure;
use arrow_flight::{Empty, flight_service_client::FlightServiceClient};
use tempfile::TempDir;
use tokio::{process::Command, time::timeout};
use tonic::transport::Endpoint;

const LIMIT: Duration = Duration::from_secs(60);

/// Moves rows between executors, since `k` is not the partition column. Each `k` finds one row.
const JOIN: &str = "SELECT count(*) FROM t a JOIN t b ON a.k = b.k";

/// `ancho` with arguments that have no spaces.
fn ancho(arguments: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(binary()?);
    command.args(arguments.split_whitespace()).kill_on_drop(true);
    Ok(command)
}

/// Whether it succeeded, and all that it printed.
async fn outcome(mut command: Command) -> anyhow::Result<(bool, String)> {
    let Output { status, stdout, stderr } = timeout(LIMIT, command.output()).await??;
    Ok((status.success(), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned()))
}

async fn authority() -> anyhow::Result<TempDir> {
    let dir = tempfile::tempdir()?;
    let (ok, text) = outcome(ancho(&format!("tls init --dir {}", dir.path().display()))?).await?;
    ensure!(ok, "{text}");
    Ok(dir)
}

async fn curl(trusted: &Path, arguments: &[&str]) -> anyhow::Result<(bool, String)> {
    let mut command = Command::new("curl");
    command.args(["-sS", "--noproxy", "*", "--cacert"]).arg(trusted.join(CA_FILE)).args(arguments).kill_on_drop(true);
    outcome(command).await
}

/// Nodes that require mutual TLS, and accept the harness's plaintext clients.
async fn cluster(dir: &Path, executors: usize) -> anyhow::Result<Processes> {
    let flags = format!("--tls-dir {}", dir.display());
    let builder = ProcessBuilder::default().schedulers(1).executors(executors).executor_flags(&flags);
    builder.scheduler_flags(&format!("{flags} --tls-plaintext-clients")).start().await
}

async fn create_table(client: &Client) -> anyhow::Result<()> {
    let rows = "SELECT value AS id, 1001 - value AS k FROM generate_series(1, 1000)";
    client.update(&format!("CREATE TABLE t PARTITION BY (bucket(4, id)) AS {rows}")).await?;
    Ok(())
}

async fn list_actions(url: &str, trusted: &Path) -> anyhow::Result<()> {
    let endpoint = Endpoint::from_shared(url.replace("grpc://", "https://"))?;
    let channel = tls::client_endpoint(endpoint, Some(&trusted.join(CA_FILE)))?.connect().await?;
    let mut actions = FlightServiceClient::new(channel).list_actions(Empty {}).await?.into_inner();
    ensure!(actions.message().await?.is_some(), "no action is listed");
    Ok(())
}

#[test]
fn a_cluster_writes_and_joins_over_mutual_tls() {
    run(async {
        let _turn = turns::shared().await?;
        let dir = authority().await?;
        let cluster = cluster(dir.path(), 2).await?;
        let client = cluster.client(0)?;
        create_table(&client).await?;
        assert_eq!(single_integer(&client.query(JOIN).await?)?, 1000);

        list_actions(&cluster.flight_url(0), dir.path()).await?;
        let url = format!("https://127.0.0.1:{}/v1/sql", cluster.http_address(0).1);
        let (ok, text) = curl(dir.path(), &["-d", "SELECT sum(k) FROM t", &url]).await?;
        assert!(ok && text.contains("500500"), "{text}");
        assert_eq!(cluster.metric("ancho_tls_handshake_failures_total").await?, 0.0);
        cluster.stop().await
    });
}

mod full {
    use std::{fs, process::Stdio};

    use ancho_core::{
        clock::now_ms,
        tls::{CERTIFICATE_FILE, KEY_FILE, NODE_NAME},
    };
    use ancho_integration::{ports::free_port, wait_until};
    use tokio::process::Child;

    use super::*;

    async fn succeeds(arguments: &str) -> anyhow::Result<()> {
        let (ok, text) = outcome(ancho(arguments)?).await?;
        ensure!(ok, "{text}");
        Ok(())
    }

    /// Starts a node, and waits until it has printed `expected`.
    async fn node_that_prints(arguments: &str, expected: &str) -> anyhow::Result<(Child, TempDir)> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("log");
        let log = fs::File::create(&path)?;
        let mut command = ancho(&format!("{arguments} --memory 2GiB --data-dir {}/data", dir.path().display()))?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        wait_until(expected, LIMIT, || async {
            let text = fs::read_to_string(&path)?;
            ensure!(text.contains(expected), "{text}");
            Ok(Some(()))
        })
        .await?;
        Ok((child, dir))
    }

    async fn wait_for_log(cluster: &Processes, node: &str, text: &str) -> anyhow::Result<()> {
        wait_until(text, LIMIT, || async { Ok(cluster.log(node)?.contains(text).then_some(())) }).await
    }

    #[test]
    fn refusals_name_their_cause() {
        run(async {
            let _turn = turns::shared().await?;
            let (dir, foreign) = (authority().await?, authority().await?);
            let (own, other) = (dir.path().display().to_string(), foreign.path().display().to_string());
            succeeds(&format!("tls issue --dir {own} --public")).await?;
            let [flight, http, metrics, internal, postgres] =
                [free_port()?, free_port()?, free_port()?, free_port()?, free_port()?];
            let scheduler = format!(
                "scheduler --tls-dir {own} --tls-metrics --tls-cert {own}/public.crt --tls-key {own}/public.key \
                 --flight-port {flight} --http-port {http} --metrics-port {metrics} --internal-port {internal} \
                 --postgres-port {postgres}"
            );
            let _scheduler = node_that_prints(&scheduler, "Flight SQL grpc+tls://").await?;

            list_actions(&format!("grpc://127.0.0.1:{flight}"), dir.path()).await?;
            let refused = Client::new(&format!("grpc://127.0.0.1:{flight}"))?.query("SELECT 1").await.err();
            assert!(format!("{refused:?}").contains("this port requires TLS"), "{refused:?}");
            for (mode, expected) in [("verify-full", "postgresql\n"), ("disable", "this port requires TLS")] {
                let url =
                    format!("postgresql://a@localhost:{postgres}/ancho?sslmode={mode}&sslrootcert={own}/{CA_FILE}");
                let mut psql = Command::new("psql");
                psql.args(["-XAtc", "SHOW dialect"]).arg(url).kill_on_drop(true);
                let (_, text) = outcome(psql).await?;
                assert!(text.contains(expected), "{text}");
            }
            for port in [http, metrics] {
                let (_, text) = curl(dir.path(), &[&format!("http://127.0.0.1:{port}/health")]).await?;
                assert_eq!(text, "this port requires TLS: connect with https://\n");
            }
            let url = format!("https://127.0.0.1:{metrics}/metrics");
            wait_until("the expiry of the public certificate", LIMIT, || async {
                let (_, text) = curl(dir.path(), &[&url]).await?;
                Ok(text.contains("expiry_timestamp_seconds{certificate=\"public\"}").then_some(()))
            })
            .await?;
            assert!(!curl(foreign.path(), &[&url]).await?.0);

            let bundle = [fs::read(dir.path().join(CA_FILE))?, fs::read(foreign.path().join(CA_FILE))?].concat();
            let executor = format!("executor --port 0 --scheduler-address https://127.0.0.1:{internal}");
            let stranger = format!("{executor} --tls-dir {other}");
            node_that_prints(&stranger, "the certificate is signed by an unknown CA").await?;
            // Now it trusts the cluster, but the cluster does not trust it.
            fs::write(foreign.path().join(CA_FILE), bundle)?;
            node_that_prints(&stranger, "the peer rejected our certificate: unknown CA").await?;
            node_that_prints(&executor, "this port requires mutual TLS").await?;
            fs::copy(dir.path().join("public.crt"), foreign.path().join(CERTIFICATE_FILE))?;
            fs::copy(dir.path().join("public.key"), foreign.path().join(KEY_FILE))?;
            node_that_prints(&stranger, &format!("not valid for name {NODE_NAME:?}")).await?;
            node_that_prints(&format!("{executor} --tls-mode prefer"), "--tls-mode needs certificates").await?;

            let (ok, text) = outcome(ancho(&format!("tls init --dir {own}"))?).await?;
            assert!(!ok && text.contains("ca.key exists"), "{text}");
            Ok(())
        });
    }

    #[test]
    fn certificates_and_the_ca_are_replaced_without_a_restart() {
        run(async {
            let _turn = turns::shared().await?;
            let (dir, next) = (authority().await?, authority().await?);
            let mut cluster = cluster(dir.path(), 1).await?;
            let (client, url) = (cluster.client(0)?, cluster.flight_url(0));
            create_table(&client).await?;

            let certificate = fs::read(dir.path().join(CERTIFICATE_FILE))?;
            fs::write(dir.path().join(CERTIFICATE_FILE), &certificate[..200])?;
            for node in ["scheduler-1", "executor-1"] {
                wait_for_log(&cluster, node, "node.crt: the file is incomplete").await?;
            }
            list_actions(&url, dir.path()).await?;
            assert!(list_actions(&url, next.path()).await.is_err());

            fs::copy(next.path().join(CA_FILE), dir.path().join(CA_FILE))?;
            succeeds(&format!("tls issue --dir {} --out {} --days 100", next.path().display(), dir.path().display()))
                .await?;
            for node in ["scheduler-1", "executor-1"] {
                wait_for_log(&cluster, node, "reloaded the TLS files").await?;
            }
            list_actions(&url, next.path()).await?;
            wait_until("the new expiry", LIMIT, || async {
                // The sum over two nodes of a certificate with 100 days and a CA with 3650.
                let sum = cluster.metric("ancho_tls_certificate_expiry_timestamp_seconds").await?;
                let days = (sum - 4.0 * (now_ms() / 1000) as f64) / 86_400.0;
                Ok((days.round() == 7500.0).then_some(()))
            })
            .await?;

            // The new process knows only the new CA, and the scheduler is both its server and its client.
            cluster.kill_executor(0)?;
            cluster.start_executor(0)?;
            cluster.wait_executors_ready().await?;
            wait_for_count(&client, 1000).await?;
            cluster.stop().await
        });
    }

    async fn wait_for_count(client: &Client, rows: i64) -> anyhow::Result<()> {
        let count = wait_until("an answer", LIMIT, || async { Ok(Some(single_integer(&client.query(JOIN).await?)?)) });
        assert_eq!(count.await?, rows);
        Ok(())
    }

    #[test]
    fn a_plaintext_cluster_turns_on_tls_node_by_node() {
        run(async {
            let _turn = turns::shared().await?;
            let dir = authority().await?;
            let path = dir.path().display().to_string();
            let mut cluster = ProcessBuilder::default().schedulers(1).executors(1).start().await?;
            create_table(&cluster.client(0)?).await?;
            cluster.set_scheduler_flag(0, "--tls-dir", Some(&path));
            cluster.set_scheduler_flag(0, "--tls-plaintext-clients", Some(""));
            cluster.set_executor_env(0, "ANCHO_TLS_DIR", Some(&path));
            for mode in ["allow", "prefer", "require"] {
                cluster.set_scheduler_flag(0, "--tls-mode", Some(mode));
                cluster.stop_scheduler(0).await?;
                cluster.start_scheduler(0)?;
                cluster.wait_executors_ready().await?;
                wait_for_count(&cluster.client(0)?, 1000).await?;

                cluster.set_executor_env(0, "ANCHO_TLS_MODE", Some(mode));
                cluster.stop_executor(0).await?;
                cluster.start_executor(0)?;
                cluster.wait_executors_ready().await?;
                wait_for_count(&cluster.client(0)?, 1000).await?;
            }
            assert_eq!(cluster.metric("ancho_tls_handshake_failures_total").await?, 0.0);
            cluster.stop().await
        });
    }

    #[test]
    fn schedulers_replicate_over_mutual_tls() {
        run(async {
            let _turn = turns::shared().await?;
            let dir = authority().await?;
            let flags = format!("--tls-dir {}", dir.path().display());
            let builder = ProcessBuilder::default().schedulers(3).executors(1).executor_flags(&flags);
            let mut cluster = builder.scheduler_flags(&format!("{flags} --tls-plaintext-clients")).start().await?;
            let leader = cluster.wait_leader(LIMIT).await?;
            create_table(&cluster.client((leader + 1) % 3)?).await?;
            cluster.stop_scheduler(leader).await?;
            wait_for_count(&cluster.client((leader + 2) % 3)?, 1000).await?;
            cluster.stop().await
        });
    }
}
