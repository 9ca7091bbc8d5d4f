//! `system.queries`, `KILL QUERY`, statement timeouts, profiles and admission control.
use std::{sync::Arc, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{Failure, first_column, single_integer},
    cluster::in_process::ClusterBuilder,
    run, turns, wait_until,
};
use anyhow::{Context, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use futures::channel::mpsc;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

const WAIT: Duration = Duration::from_secs(60);
/// It would take days.
const ENDLESS: &str = "SELECT count(*) FROM t a, t b, t c WHERE a.k + b.k <> c.k";

async fn create_table(client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(4, k))").await?;
    client.update("INSERT INTO t SELECT value FROM range(0, 20000)").await?;
    Ok(())
}

fn named(client: &Client, id: &str) -> Result<Client, Failure> {
    client.clone().with_header("x-ancho-query-id", id)
}

fn start(client: &Client, id: &str, sql: &str) -> JoinHandle<Result<(), Failure>> {
    let (client, sql) = (named(client, id), sql.to_owned());
    tokio::spawn(async move {
        let client = client?;
        if sql.starts_with("INSERT") { client.update(&sql).await.map(drop) } else { client.query(&sql).await.map(drop) }
    })
}

async fn ask(client: &Client, action: &str, id: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&client.action(action, json!({ "id": id }).to_string()).await?)?)
}

async fn wait_for_state(client: &Client, id: &str, state: &str) -> anyhow::Result<()> {
    let sql = format!("SELECT state FROM system.queries WHERE query_id = '{id}'");
    wait_until(&format!("{id} is {state}"), WAIT, || async {
        Ok((first_column(&client.query(&sql).await?)? == [state]).then_some(()))
    })
    .await
}

/// A scheduler that is slow to answer is left out of a listing.
async fn wait_for_number(client: &Client, sql: &str, number: i64) -> anyhow::Result<()> {
    wait_until(sql, WAIT, || async { Ok((single_integer(&client.query(sql).await?)? == number).then_some(())) }).await
}

async fn kill(client: &Client, id: &str, statement: JoinHandle<Result<(), Failure>>) -> anyhow::Result<()> {
    ensure!(client.update(&format!("KILL QUERY '{id}'")).await? == 1, "{id} was not killed");
    let failure = statement.await?.err().context("a killed statement fails")?;
    ensure!(failure.kind() == ErrorKind::Cancelled && failure.error.message.contains("killed"), "{failure}");
    Ok(())
}

#[test]
fn statements_are_seen_and_stopped_from_another_scheduler() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().schedulers(3).start().await?;
        let clients = cluster.clients()?;
        let (here, there) = (&clients[0], &clients[1]);
        create_table(here).await?;

        let groups = named(here, "groups")?.query("SELECT k % 7, count(*) FROM t GROUP BY 1").await?;
        let profile = ask(there, "ancho.query_profile", "groups").await?;
        ensure!(groups.rows() == 7 && profile["rows"] == 7 && profile["progress"] == 1.0, "{profile}");
        let stages = profile["plans"][0]["stages"].as_array().context("stages")?;
        let operators: Vec<&Value> =
            stages.iter().filter_map(|stage| stage["operators"].as_array()).flatten().collect();
        let scan = operators.into_iter().find(|operator| operator["table"].is_string()).context("a scan")?;
        ensure!(scan["rows"] == 20_000 && stages[0]["rows"] == 7 && stages[0]["inputs"][0].is_u64(), "{profile}");
        let planned = "SELECT count(*) FROM system.queries WHERE query_id = 'groups' AND planning_ms > 0";
        wait_for_number(there, planned, 1).await?;
        ensure!(profile["cost"]["cpu_ms"].is_f64(), "{profile}");
        there.query("SELECT k % 5, count(*) FROM t GROUP BY 1").await?;
        let calls = "SELECT CAST(coalesce(max(calls), 0) AS BIGINT) FROM system.statement_shapes WHERE starts_with(shape, 'SELECT k %')";
        wait_for_number(&clients[2], calls, 2).await?;
        ensure!(there.update("KILL QUERY 'groups'").await? == 0);
        ensure!(there.update("KILL QUERY 'none'").await.is_err_and(|failure| failure.kind() == ErrorKind::NotFound));

        for (id, sql) in [("read", ENDLESS.to_owned()), ("write", format!("INSERT INTO t {ENDLESS}"))] {
            let statement = start(here, id, &sql);
            wait_until("progress", WAIT, || async {
                let status = ask(there, "ancho.query_status", id).await?;
                Ok(status["progress"].as_f64().filter(|share| *share > 0.0 && *share < 1.0))
            })
            .await?;
            wait_for_state(there, id, "running").await?;
            kill(there, id, statement).await?;
            wait_for_state(there, id, "cancelled").await?;
        }

        let open = here.begin().await?;
        open.update("INSERT INTO t VALUES (1)").await?;
        let waiting = "SELECT count(*) FROM system.sessions WHERE state = 'idle in transaction'";
        wait_for_number(there, waiting, 1).await?;
        open.roll_back().await?;
        wait_for_number(there, waiting, 0).await?;

        // Nobody looks at it while it runs.
        here.update("SET statement_timeout = '2500ms'").await?;
        wait_until("a statement that timed out has its tasks' numbers", 2 * WAIT, || async {
            start(here, "unseen", ENDLESS).await?.err().context("a timeout")?;
            Ok(ask(here, "ancho.query_status", "unseen").await?["progress"].as_f64().filter(|share| *share > 0.0))
        })
        .await?;

        here.update("SET statement_timeout = '100ms'").await?;
        for sql in [ENDLESS.to_owned(), format!("INSERT INTO t {ENDLESS}")] {
            let failure = start(here, "late", &sql).await?.err().context("a timeout")?;
            ensure!(failure.kind() == ErrorKind::Deadline, "{failure}");
        }
        ensure!(single_integer(&there.query("SELECT count(*) FROM t").await?)? == 20_000);
        cluster.stop().await
    });
}

async fn wait_until_listed(client: &Client, id: &str) -> anyhow::Result<()> {
    wait_for_number(client, &format!("SELECT count(*) FROM system.queries WHERE query_id = '{id}'"), 1).await
}

#[test]
fn a_transaction_commits_with_its_queued_statement_or_not_at_all() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let admin = cluster.client()?;
        admin.update("CREATE TABLE t (k BIGINT)").await?;
        let row = RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from(vec![1])) as ArrayRef)])?;
        let insert = "INSERT INTO t VALUES (2)";
        for (case, rows) in [("killed", 0), ("late", 0), ("patient", 2)] {
            let open = admin.begin().await?;
            // The ingestion has the turn until its channel is closed.
            let (mut sender, batches) = mpsc::channel(1);
            sender.try_send(row.clone())?;
            let first = named(&open, &format!("{case}-first"))?;
            let ingestion = tokio::spawn(async move { first.append_stream("t", batches).await });
            let reads = format!("SELECT count(*) FROM system.queries WHERE query_id = '{case}-first' AND \"rows\" = 1");
            wait_for_number(&admin, &reads, 1).await?;
            let mut queued = None;
            if case == "late" {
                ensure!(open.with_server_deadline(Duration::from_secs(2)).update(insert).await.is_err());
                let ended = "SELECT count(*) FROM system.queries WHERE state IN ('failed', 'cancelled')";
                wait_for_number(&admin, ended, 2).await?;
            } else {
                let statement = start(&open, case, insert);
                wait_until_listed(&admin, case).await?;
                match case {
                    "killed" => kill(&admin, case, statement).await?,
                    _ => queued = Some(statement),
                }
            }
            let commit = tokio::spawn(async move { open.commit().await });
            let waiting = "SELECT count(*) FROM system.queries WHERE sql = 'COMMIT' AND state = 'running'";
            wait_for_number(&admin, waiting, 1).await?;
            sender.close_channel();
            ingestion.await??;
            ensure!(commit.await?.is_ok() == queued.is_some(), "{case}");
            if let Some(statement) = queued {
                statement.await??;
            }
            ensure!(single_integer(&admin.query("SELECT count(*) FROM t").await?)? == rows, "{case}");
        }
        cluster.stop().await
    });
}

#[test]
fn a_workload_class_limits_only_its_own_statements() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let admin = cluster.client()?;
        // Another connection, and so another session.
        let etl = Client::new(admin.url())?;
        create_table(&admin).await?;
        let unknown = etl.update("SET workload_class = etl").await;
        ensure!(unknown.is_err_and(|failure| failure.kind() == ErrorKind::NotFound));
        admin.update("CREATE WORKLOAD CLASS etl WITH (slots = 1)").await?;
        etl.update("SET workload_class = etl").await?;
        ensure!(first_column(&etl.query("SHOW workload_class").await?)? == ["etl"]);
        let listed = first_column(&admin.query("SHOW WORKLOAD CLASSES").await?)?;
        ensure!(listed == ["background", "default", "etl", "interactive"], "{listed:?}");

        let mut statements = Vec::new();
        for (id, state) in [("first", "running"), ("second", "queued")] {
            statements.push((id, start(&etl, id, &format!("INSERT INTO t {ENDLESS}"))));
            wait_for_state(&admin, id, state).await?;
        }
        ensure!(single_integer(&admin.query("SELECT count(*) FROM t").await?)? == 20_000);
        let class = "SELECT workload_class FROM system.queries WHERE query_id = 'second'";
        ensure!(first_column(&admin.query(class).await?)? == ["etl"]);
        for (id, statement) in statements.into_iter().rev() {
            kill(&admin, id, statement).await?;
        }

        admin.update("ALTER WORKLOAD CLASS etl SET (statement_timeout = '100ms')").await?;
        etl.update("SET statement_timeout = 0").await?;
        ensure!(etl.query(ENDLESS).await.is_err_and(|failure| failure.kind() == ErrorKind::Deadline));
        admin.update("DROP WORKLOAD CLASS etl").await?;
        ensure!(first_column(&etl.query("SHOW workload_class").await?)? == ["default"]);
        cluster.stop().await
    });
}

mod full {
    use std::sync::Arc;

    use ancho_integration::cluster::processes::{ProcessBuilder, Processes};
    use arrow::array::{ArrayRef, Int64Array, RecordBatch};
    use arrow_flight::{error::FlightError, sql::client::FlightSqlServiceClient};
    use futures::{TryStreamExt, future::join_all};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };
    use tonic::transport::Channel;

    use super::*;

    async fn wait_for_metric(cluster: &Processes, name: &str, value: f64) -> anyhow::Result<()> {
        wait_until(name, WAIT, || async { Ok((cluster.metric(name).await? == value).then_some(())) }).await
    }

    async fn flight(url: String) -> anyhow::Result<FlightSqlServiceClient<Channel>> {
        let mut client =
            FlightSqlServiceClient::new(Channel::from_shared(url.replace("grpc:", "http:"))?.connect().await?);
        client.set_header(ancho_core::rpc::SESSION_HEADER, ancho_core::rpc::CONNECTION_SESSION);
        Ok(client)
    }

    /// Its slot is freed, and a kill or a timeout ends it on every node.
    async fn a_client_stops_reading(cluster: &Processes, client: &Client, other: &Client) -> anyhow::Result<()> {
        for is_killed in [true, false] {
            let mut reader = flight(client.url().to_owned()).await?;
            if !is_killed {
                reader.execute_update("SET statement_timeout = '2s'".to_owned(), None).await?;
            }
            reader.set_header("x-ancho-query-id", "unread");
            let info = reader.execute("SELECT a.k, b.k AS j FROM t a, t b".to_owned(), None).await?;
            let unread = reader.do_get(info.endpoint[0].ticket.clone().context("a ticket")?).await?;
            if is_killed {
                wait_for_metric(cluster, "ancho_admission_idle", 1.0).await?;
                wait_for_metric(cluster, "ancho_admission_running", 0.0).await?;
                ensure!(ask(other, "ancho.kill_query", "unread").await?["killed"] == true);
            }
            wait_for_metric(cluster, "ancho_plan_streams", 0.0).await?;
            let error = unread.try_collect::<Vec<_>>().await.err().context("the rows end in an error")?;
            ensure!(error.to_string().contains(if is_killed { "killed" } else { "statement timeout" }), "{error}");
        }
        Ok(())
    }

    async fn refusals_have_a_hint(cluster: &Processes, scheduler: usize) -> anyhow::Result<()> {
        let sql = "INSERT INTO t VALUES (1)";
        let refused = flight(cluster.flight_url(scheduler)).await?.execute_update(sql.to_owned(), None).await;
        let Err(FlightError::Tonic(status)) = refused else { anyhow::bail!("not refused: {refused:?}") };
        ensure!(status.code() == tonic::Code::ResourceExhausted && status.metadata().contains_key("retry-after"));

        let mut socket = TcpStream::connect(cluster.http_address(scheduler)).await?;
        let head = "POST /v1/sql HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length:";
        socket.write_all(format!("{head} {}\r\n\r\n{sql}", sql.len()).as_bytes()).await?;
        let mut response = String::new();
        socket.read_to_string(&mut response).await?;
        ensure!(response.starts_with("HTTP/1.1 429") && response.contains("retry-after: 1"), "{response}");
        Ok(())
    }

    /// A size in the status of the first scheduler's process.
    fn scheduler_mib(cluster: &Processes, field: &str) -> anyhow::Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.pids()[0]))?;
        let size = status.lines().find_map(|line| line.strip_prefix(field)).context("no such size")?;
        Ok(size.trim().trim_end_matches(" kB").parse::<u64>()? >> 10)
    }

    #[test]
    fn a_burst_of_large_statements_stays_within_its_memory() {
        run(async {
            let _turn = turns::alone().await?;
            let flags = "--memory 256MiB --max-concurrent-statements 1 --queue-timeout 10m";
            let cluster = ProcessBuilder::default().executors(1).scheduler_flags(flags).start().await?;
            let client = cluster.client(0)?;
            create_table(&client).await?;
            let mut statements = Vec::new();
            for id in ["w1", "w2"] {
                statements.push((id.to_owned(), start(&client, id, &format!("INSERT INTO t {ENDLESS}"))));
                wait_for_state(&client, id, "running").await?;
            }
            let before = scheduler_mib(&cluster, "VmHWM:")?;

            // The queue has places for all 200. Each counts as 8 MiB, of 256.
            let mut large = "INSERT INTO t VALUES (1) -- ".to_owned();
            large.push_str(&"x".repeat((2 << 20) - large.len()));
            for number in 0..32 {
                let id = format!("large{number}");
                statements.push((id.clone(), start(&client, &id, &large)));
                wait_for_state(&client, &id, "queued").await?;
            }
            for _ in 0..21 {
                for outcome in join_all((0..8).map(|_| client.update(&large))).await {
                    ensure!(outcome.as_ref().is_err_and(|failure| failure.error.sqlstate() == "53300"), "{outcome:?}");
                }
            }
            ensure!(single_integer(&client.query("SELECT 1").await?)? == 1);
            // The pool and the budget for requests.
            let growth = scheduler_mib(&cluster, "VmHWM:")? - before;
            ensure!(growth <= 256 + 256, "the scheduler grew by {growth} MiB");

            for (id, statement) in statements.into_iter().rev() {
                kill(&client, &id, statement).await?;
            }
            ensure!(client.update(&large).await? == 1);
            cluster.stop().await
        });
    }

    #[test]
    fn prepares_count_unused_parameters_and_time_out() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(1).start().await?;
            let client = cluster.client()?;
            client.update("CREATE TABLE t (k BIGINT)").await?;
            let mut connection = flight(client.url().to_owned()).await?;
            let column = |value: i64| Arc::new(Int64Array::from(vec![value])) as ArrayRef;
            let row = RecordBatch::try_from_iter([("a", column(1)), ("b", column(2))])?;
            let query = "WITH unused AS (SELECT ? AS a) SELECT CAST(? AS BIGINT) AS k";
            for sql in [query.to_owned(), format!("INSERT INTO t {query}")] {
                let mut prepared = connection.prepare(sql.clone(), None).await?;
                ensure!(prepared.parameter_schema()?.fields().len() == 2, "{sql}");
                prepared.set_parameters(row.clone())?;
                prepared.execute().await?;
            }
            ensure!(single_integer(&client.query("SELECT k FROM t").await?)? == 2);

            connection.execute_update("SET statement_timeout = '1ms'".to_owned(), None).await?;
            let late = connection.execute(["SELECT k + 1 FROM t"; 300].join(" UNION ALL "), None).await;
            let error = late.err().context("it was planned in time")?;
            ensure!(error.to_string().contains("statement timeout"), "{error}");
            cluster.stop().await
        });
    }

    #[test]
    fn an_overloaded_scheduler_answers_or_refuses() {
        run(async {
            let _turn = turns::alone().await?;
            let flags = "--max-concurrent-statements 1 --max-queued-statements 2";
            let mut cluster = ProcessBuilder::default().schedulers(3).scheduler_flags(flags).start().await?;
            let leader = cluster.wait_leader(WAIT).await?;
            let (client, other) = (cluster.client(leader)?, cluster.client((leader + 1) % 3)?);
            create_table(&client).await?;
            // All that follows works without this one.
            cluster.kill_scheduler((leader + 2) % 3)?;
            a_client_stops_reading(&cluster, &client, &other).await?;

            // The general slot, the reserved one that writes may take, and the queue.
            let mut statements = Vec::new();
            for (id, state) in [("w1", "running"), ("w2", "running"), ("w3", "queued"), ("w4", "queued")] {
                statements.push((id, start(&client, id, &format!("INSERT INTO t {ENDLESS}"))));
                wait_for_state(&client, id, state).await?;
            }
            refusals_have_a_hint(&cluster, leader).await?;
            for (id, statement) in statements.split_off(2) {
                kill(&client, id, statement).await?;
            }
            // A long query leaves the last slot to a short one.
            statements.push(("long", start(&client, "long", ENDLESS)));
            wait_for_state(&client, "long", "running").await?;
            ensure!(single_integer(&client.query("SELECT count(*) FROM t WHERE k = 5").await?)? == 1);
            for (id, statement) in statements.into_iter().rev() {
                kill(&client, id, statement).await?;
            }

            let outcomes = join_all((0..200).map(|_| client.query("SELECT sum(k) FROM t"))).await;
            ensure!(outcomes.iter().any(Result::is_ok) && outcomes.iter().any(Result::is_err));
            for outcome in outcomes {
                match outcome {
                    Ok(answer) => ensure!(single_integer(&answer)? == 199_990_000),
                    Err(failure) => ensure!(failure.error.sqlstate() == "53300", "{failure}"),
                }
            }
            for name in ["ancho_admission_running", "ancho_admission_queued", "ancho_plan_streams"] {
                wait_for_metric(&cluster, name, 0.0).await?;
            }
            cluster.stop().await
        });
    }
}
