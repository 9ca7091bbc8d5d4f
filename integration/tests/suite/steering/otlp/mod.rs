//! Real nodes export traces and metrics to a receiver that decodes them.
mod receiver;

use std::{collections::BTreeSet, time::Duration};

use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use self::receiver::{Exported, Receiver};

const LIMIT: Duration = Duration::from_secs(60);
const CLIENT_SPAN: &str = "00000000000000c1";
const PASSWORD: &str = "password-of-ann";
const TOKEN: &str = "token-of-the-collector";

const CREATE: &str = "CREATE TABLE t PARTITION BY (bucket(4, k)) AS SELECT value AS k FROM generate_series(1, 1000)";
const SUM: &str = "SELECT sum(k) FROM t";

fn builder(executors: usize, url: &str, protocol: &str) -> ProcessBuilder {
    let flags = format!("--otlp-endpoint {url} --otlp-protocol {protocol}");
    let builder = ProcessBuilder::default().schedulers(1).executors(executors);
    let builder = builder.scheduler_flags(&flags).executor_flags(&flags);
    builder.env("OTEL_EXPORTER_OTLP_HEADERS", &format!("authorization=Bearer%20{TOKEN}"))
}

fn traceparent(trace: u8) -> String {
    format!("00-{trace:032x}-{CLIENT_SPAN}-01")
}

fn client_in(cluster: &Processes, trace: u8) -> anyhow::Result<Client> {
    Ok(cluster.client(0)?.with_header("traceparent", &traceparent(trace))?)
}

/// The names from the client's span down to this one, or `None` if one of them is missing.
fn path(span: &Exported, all: &[Exported]) -> Option<String> {
    if span.parent == CLIENT_SPAN {
        return Some(span.name.clone());
    }
    let parent = all.iter().find(|other| other.id == span.parent)?;
    Some(format!("{} > {}", path(parent, all)?, span.name))
}

/// Waits until a trace has spans at this path from so many nodes, and returns them.
async fn spans_at(receiver: &Receiver, trace: u8, wanted: &str, nodes: usize) -> anyhow::Result<Vec<Exported>> {
    let id = format!("{trace:032x}");
    let look = || -> anyhow::Result<Option<Vec<Exported>>> {
        let all: Vec<Exported> = receiver.received().spans.iter().filter(|span| span.trace == id).cloned().collect();
        let found: Vec<Exported> = all.iter().filter(|s| path(s, &all).as_deref() == Some(wanted)).cloned().collect();
        let count = found.iter().map(|span| &span.node["service.instance.id"]).collect::<BTreeSet<_>>().len();
        let paths: Vec<String> =
            all.iter().map(|s| path(s, &all).unwrap_or_else(|| format!("? > {}", s.name))).collect();
        ensure!(count == nodes, "{count} nodes have it; the trace has {paths:#?}");
        Ok(Some(found))
    };
    wait_until(wanted, LIMIT, || std::future::ready(look())).await
}

async fn span_at(receiver: &Receiver, trace: u8, wanted: &str) -> anyhow::Result<Exported> {
    spans_at(receiver, trace, wanted, 1).await?.pop().context("no span")
}

fn check_requests(receiver: &Receiver, content_type: &str) {
    let received = receiver.received();
    assert!(!received.headers.is_empty());
    for headers in &received.headers {
        assert_eq!(headers["authorization"], format!("Bearer {TOKEN}").as_str());
        assert_eq!(headers["content-type"], content_type);
    }
    assert!(!received.text.contains(PASSWORD) && !received.text.contains(TOKEN));
}

#[test]
fn a_trace_spans_the_client_the_scheduler_and_the_executors() {
    run(async {
        let _turn = turns::shared().await?;
        let receiver = Receiver::start(None).await?;
        let builder = builder(2, &receiver.url, "grpc").env("OTEL_RESOURCE_ATTRIBUTES", "team=a%20b");
        let builder = builder.env("OTEL_BSP_SCHEDULE_DELAY", "50").env("OTEL_METRIC_EXPORT_INTERVAL", "200");
        let cluster = builder.start().await?;

        client_in(&cluster, 1)?.update(CREATE).await?;
        assert_eq!(single_integer(&client_in(&cluster, 2)?.query(SUM).await?)?, 500_500);
        let failing = "SELECT 1 / (k - 5) FROM t";
        let url = format!("http://127.0.0.1:{}/v1/sql", cluster.http_address(0).1);
        let request = reqwest::Client::builder().no_proxy().build()?.post(url).body(failing);
        assert!(!request.header("traceparent", traceparent(3)).send().await?.status().is_success());
        client_in(&cluster, 4)?.update(&format!("CREATE USER ann PASSWORD '{PASSWORD}'")).await?;
        client_in(&cluster, 5)?.update("INSERT INTO t VALUES (1001)").await?;

        for step in ["commit > ancho.v1.Executor/Prepare", "commit > ancho.v1.Executor/Publish"] {
            spans_at(&receiver, 1, &format!("CREATE > {step}"), 2).await?;
        }
        span_at(&receiver, 5, "INSERT > commit > ancho.v1.Executor/Prepare").await?;
        for step in ["queue", "plan", "execute"] {
            span_at(&receiver, 2, &format!("SELECT > {step}")).await?;
        }
        for task in spans_at(&receiver, 2, "SELECT > execute > task", 2).await? {
            assert_eq!(task.node["service.name"], "ancho-executor");
            assert!(task.attributes.contains_key("ancho.stage") && !task.has_failed, "{task:?}");
        }
        let query = span_at(&receiver, 2, "SELECT").await?;
        let values = ["db.system.name", "db.query.text", "ancho.rows"].map(|key| query.attributes[key].clone());
        assert_eq!(values, ["ancho", SUM, "1"]);
        assert_eq!(["service.name", "team"].map(|key| query.node[key].clone()), ["ancho-scheduler", "a b"]);
        let failed = span_at(&receiver, 3, "SELECT").await?;
        assert!(failed.has_failed && !query.has_failed);
        assert_eq!(failed.attributes["db.response.status_code"], "22012");
        let user = span_at(&receiver, 4, "CREATE").await?;
        assert_eq!(user.attributes["db.query.text"], "CREATE USER ann PASSWORD '***'");

        for (name, suffix) in [
            ("ancho_query_total", ""),
            ("ancho_executor_staged_rows_total", ""),
            ("ancho_executor_session_held", ""),
            ("ancho_query_seconds", "_count"),
        ] {
            wait_until(name, LIMIT, || async {
                let scraped = cluster.metric(&format!("{name}{suffix}")).await?;
                let exported = receiver.received().total(name);
                ensure!(scraped > 0.0 && scraped == exported, "{exported} is exported, {scraped} is scraped");
                Ok(Some(()))
            })
            .await?;
        }
        check_requests(&receiver, "application/grpc");
        cluster.stop().await
    });
}

mod full {
    use std::fs;

    use ancho_core::tls::{CA_FILE, authority};

    use super::*;

    #[test]
    fn a_stopping_node_flushes_over_tls() {
        run(async {
            let _turn = turns::shared().await?;
            for (protocol, content_type) in [("http/protobuf", "application/x-protobuf"), ("grpc", "application/grpc")]
            {
                let (tls, data, store) = (tempfile::tempdir()?, tempfile::tempdir()?, tempfile::tempdir()?);
                authority::init(tls.path(), &[])?;
                let receiver = Receiver::start(Some(tls.path())).await?;
                let cluster = builder(1, &receiver.url, protocol)
                    .env("OTEL_EXPORTER_OTLP_CERTIFICATE", &tls.path().join(CA_FILE).display().to_string())
                    .env("OTEL_TRACES_SAMPLER", "parentbased_always_off")
                    .env("OTEL_SERVICE_NAME", "warehouse")
                    .env("OTEL_BSP_SCHEDULE_DELAY", "3600000")
                    .env("OTEL_METRIC_EXPORT_INTERVAL", "3600000")
                    .start()
                    .await?;

                let location = format!("snapshots_location = 'file://{}/'", store.path().display());
                let unsampled = cluster.client(0)?;
                unsampled
                    .update(&format!("CREATE TABLE s (k INT) WITH ({location}) PARTITION BY (bucket(1, k))"))
                    .await?;
                let transaction = client_in(&cluster, 1)?.begin().await?;
                transaction.update("INSERT INTO s VALUES (1), (2)").await?;
                transaction.commit().await?;
                client_in(&cluster, 2)?.update("CREATE SNAPSHOT OF s").await?;
                fs::write(data.path().join("d.csv"), "k\n1\n2\n3\n")?;
                let source = format!("from: 'file://{}/', params: {{file_format: csv}}", data.path().display());
                let spec = format!("datasets: [{{{source}, name: d, acceleration: {{engine: cayenne, mode: file}}}}]");
                client_in(&cluster, 3)?.apply(&spec).await?;
                assert_eq!(single_integer(&unsampled.query("SELECT sum(k) FROM d").await?)?, 6);
                let staged = cluster.metric("ancho_executor_staged_rows_total").await?;
                assert!(receiver.received().headers.is_empty());
                cluster.stop().await?;

                span_at(&receiver, 1, "COMMIT > ancho.v1.Executor/Publish").await?;
                span_at(&receiver, 2, "CREATE > snapshot > ancho.v1.Executor/UploadSnapshot").await?;
                span_at(&receiver, 3, "refresh > commit > ancho.v1.Executor/Prepare").await?;
                let refresh = span_at(&receiver, 3, "refresh").await?;
                assert_eq!(refresh.attributes["db.collection.name"], "d");
                assert_eq!(refresh.node["service.name"], "warehouse");
                check_requests(&receiver, content_type);
                let received = receiver.received();
                assert_eq!(received.total("ancho_executor_staged_rows_total"), staged);
                assert!(staged > 0.0 && !received.text.contains("sum(k)"));
            }
            Ok(())
        });
    }

    #[test]
    fn a_collector_that_never_answers_holds_up_nothing() {
        run(async {
            let _turn = turns::shared().await?;
            let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
            let mut cluster = builder(1, &format!("http://{}", silent.local_addr()?), "grpc")
                .env("OTEL_METRICS_EXPORTER", "none")
                .env("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000")
                .env("OTEL_BSP_MAX_QUEUE_SIZE", "4")
                .start()
                .await?;
            let client = cluster.client(0)?;
            client.update(CREATE).await?;
            for _ in 0..10 {
                assert_eq!(single_integer(&client.query(SUM).await?)?, 500_500);
            }
            assert!(cluster.metric("ancho_otlp_dropped_spans_total").await? >= 20.0);
            cluster.stop_executor(0).await?;
            cluster.stop_scheduler(0).await?;
            let log = cluster.log("scheduler-1")?;
            assert_eq!(log.matches("cannot export traces").count(), 1, "{log}");
            assert!(!log.contains(TOKEN), "{log}");
            cluster.stop().await
        });
    }
}
