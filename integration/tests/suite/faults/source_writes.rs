//! Writes to PostgreSQL while it, the leader or an executor is killed: both sides converge, and each write applies once.
use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::Duration,
};

use ancho_integration::{Client, cluster::processes::Processes, postgres::Postgres, run, turns, wait_until};
use anyhow::{Context, ensure};
use futures::future::{join, try_join_all};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::time::{sleep, timeout};

use super::{
    cluster_of,
    evicted::{Files, PADDED_ROWS, check_padding, store_in, wait_evicted},
    lose, wait_whole,
};
use crate::refresh::writes::{AUDIT, BACK, DEADLINE, THROUGH, converged, spec, there};

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t VALUES (1, 0), (2, 0)";
const ADD: &str = "UPDATE t SET v = v + 1 WHERE id = 1";

/// Where a write to the source is held up when a process is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Its transaction has begun, and waits for the row.
    Open,
    /// It is committed, and the source has not answered.
    Unanswered,
    /// It is committed, and the change stream has not delivered it.
    Unechoed,
}

async fn wait_in_source(postgres: &Postgres, sql: &str) -> anyhow::Result<String> {
    wait_until(sql, DEADLINE, || async move { Ok(there(postgres, sql).await?.pop()) }).await
}

/// Sends a request until it is acknowledged, to one scheduler after the other.
async fn send(clients: &[Client], request: &str, sql: &str) -> anyhow::Result<()> {
    let turn = &AtomicUsize::new(0);
    wait_until(request, DEADLINE * 2, || async move {
        let client = clients[turn.fetch_add(1, Ordering::Relaxed) % clients.len()].clone();
        let client = client.with_header("x-ancho-request-id", request)?;
        let rows = timeout(Duration::from_secs(40), client.update(sql)).await??;
        Ok(Some(rows))
    })
    .await
    .and_then(|rows| (rows == 1).then_some(()).with_context(|| format!("{request} changed {rows} rows")))
}

async fn set_standby(postgres: &Postgres, name: &str) -> anyhow::Result<()> {
    postgres.execute(&format!("ALTER SYSTEM SET synchronous_standby_names = '{name}'")).await?;
    postgres.execute("SELECT pg_reload_conf()").await?;
    wait_in_source(postgres, &format!("SELECT 1 WHERE current_setting('synchronous_standby_names') = '{name}'"))
        .await
        .map(drop)
}

/// Lets the write that waits for `lock` go on to a step, and kills the leader or the source there.
async fn kill_at(
    (cluster, postgres): (&mut Processes, &mut Postgres),
    lock: tokio_postgres::Client,
    (step, kills_source): (Step, bool),
    value: usize,
) -> anyhow::Result<()> {
    wait_in_source(postgres, "SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock'").await?;
    let mut sender = None;
    match step {
        Step::Open => {}
        Step::Unanswered => {
            set_standby(postgres, "absent").await?;
            lock.batch_execute("ROLLBACK").await?;
            wait_in_source(postgres, "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'").await?;
        }
        Step::Unechoed => {
            let pid = wait_in_source(postgres, "SELECT active_pid FROM pg_replication_slots WHERE active").await?;
            kill(*sender.insert(Pid::from_raw(pid.parse()?)), Signal::SIGSTOP)?;
            lock.batch_execute("ROLLBACK").await?;
            wait_in_source(postgres, &format!("SELECT 1 FROM t WHERE id = 1 AND v = {value}")).await?;
        }
    }
    if kills_source {
        postgres.restart().await?;
    } else {
        let leader = cluster.wait_leader(DEADLINE).await?;
        cluster.kill_scheduler(leader)?;
        sender.map_or(Ok(()), |pid| kill(pid, Signal::SIGCONT))?;
        cluster.start_scheduler(leader)?;
    }
    drop(lock);
    set_standby(postgres, "").await?;
    cluster.wait_ready().await
}

async fn kill_at_each_step(mode: (&str, &str)) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (mut postgres, mut cluster) = tokio::try_join!(Postgres::start(), cluster_of(1).start())?;
    let clients = [cluster.client(0)?];
    postgres.execute(&format!("{TABLE}; {AUDIT}")).await?;
    clients[0].apply(&spec(&postgres, "t", mode, "partition_by: ['bucket(2, id)'],")).await?;
    let cases = [Step::Open, Step::Unanswered, Step::Unechoed].map(|step| [(step, false), (step, true)]).concat();
    for (case, value) in cases.into_iter().zip(1..) {
        let (lock, request) = (postgres.connect().await?, format!("add-{value}"));
        lock.batch_execute("BEGIN; SELECT FROM t FOR UPDATE").await?;
        let killing = kill_at((&mut cluster, &mut postgres), lock, case, value);
        tokio::try_join!(send(&clients, &request, ADD), killing).with_context(|| format!("{case:?}"))?;
        let rows = converged(&clients[0], &postgres, "SELECT v FROM t WHERE id = 1")
            .await
            .with_context(|| format!("{case:?}"))?;
        let applied = there(&postgres, "SELECT v FROM audit").await?;
        ensure!(
            rows == [value.to_string()] && applied.len() == value,
            "{case:?}: {rows:?} after the updates {applied:?}"
        );
    }
    cluster.stop().await
}

#[test]
fn a_write_back_applies_once_whichever_side_is_killed_at_whichever_step() {
    run(kill_at_each_step(BACK));
}

#[test]
fn a_write_through_applies_once_whichever_side_is_killed_at_whichever_step() {
    run(kill_at_each_step(THROUGH));
}

#[derive(Default)]
struct Load {
    acknowledged: AtomicUsize,
    stop: AtomicBool,
}

impl Load {
    /// Counts up the row of a writer, and adds a row each time. Returns how often.
    async fn write(&self, clients: &[Client], writer: usize) -> anyhow::Result<usize> {
        let mut count = 0;
        while !self.stop.load(Ordering::Relaxed) {
            count += 1;
            let id = writer * 1_000_000 + count;
            send(clients, &format!("add-{id}"), &format!("UPDATE t SET v = v + 1 WHERE id = {writer}")).await?;
            send(clients, &format!("new-{id}"), &format!("INSERT INTO t (id, v) VALUES ({id}, 1)")).await?;
            self.acknowledged.fetch_add(1, Ordering::Relaxed);
            sleep(Duration::from_millis(20)).await;
        }
        Ok(count)
    }

    async fn advance(&self) -> anyhow::Result<()> {
        let wanted = self.acknowledged.load(Ordering::Relaxed) + 6;
        wait_until("writes are acknowledged", DEADLINE * 2, || async {
            Ok((self.acknowledged.load(Ordering::Relaxed) >= wanted).then_some(()))
        })
        .await
    }

    async fn trouble(&self, cluster: &mut Processes, postgres: &mut Postgres) -> anyhow::Result<()> {
        self.advance().await?;
        // Until the source is back, the writes are only in the cluster.
        postgres.kill();
        for executor in 0..2 {
            self.advance().await?;
            if executor == 0 {
                lose(cluster, executor)?
            } else {
                cluster.kill_executor(executor)?
            }
            self.advance().await?;
            cluster.start_executor(executor)?;
            cluster.wait_ready().await?;
            wait_whole(&cluster.client(0)?).await?;
        }
        postgres.restart().await?;
        self.advance().await?;
        // A leader that wakes up must not deliver what it read before.
        let leader = cluster.wait_leader(DEADLINE).await?;
        cluster.pause_scheduler(leader, true)?;
        let other = cluster.client((leader + 1) % 3)?;
        send(&[other], "while-paused", "INSERT INTO t (id, v) VALUES (0, 0)").await?;
        cluster.pause_scheduler(leader, false)?;
        self.advance().await
    }
}

#[test]
fn no_acknowledged_write_back_is_lost_with_disks_leaders_or_the_source() {
    run(write_back_under_faults(Files::Local));
}

async fn write_back_under_faults(files: Files) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (store, builder) = (tempfile::tempdir()?, files.configure(cluster_of(3).schedulers(3)));
    let (mut postgres, mut cluster) = tokio::try_join!(Postgres::start(), builder.start())?;
    let clients = [cluster.client(0)?, cluster.client(1)?, cluster.client(2)?];
    postgres.execute(&format!("{TABLE}; {AUDIT}; ALTER TABLE audit ADD COLUMN n serial")).await?;
    let datasets = spec(&postgres, "t", BACK, "partition_by: ['bucket(3, id)'], replicas: 2,");
    if files == Files::Evicted {
        let pad = format!(
            "ALTER TABLE t ADD COLUMN padding text; INSERT INTO t SELECT -1 - n, 0, md5(s) || s FROM \
             (SELECT g / 512 AS n, string_agg(md5(g::text), '') AS s FROM generate_series(0, {}) g GROUP BY 1) noise",
            PADDED_ROWS * 512 - 1
        );
        postgres.execute(&pad).await?;
        store_in(&clients[0], store.path()).await?;
        clients[0].apply(&datasets).await?;
        wait_evicted(&clients[0], "t").await?;
    } else {
        clients[0].apply(&datasets).await?;
    }
    let load = Load::default();
    let trouble = async {
        let outcome = load.trouble(&mut cluster, &mut postgres).await;
        load.stop.store(true, Ordering::Relaxed);
        outcome
    };
    let (counts, trouble) = join(try_join_all([load.write(&clients, 1), load.write(&clients, 2)]), trouble).await;
    let counts = counts?;
    trouble?;
    converged(&clients[0], &postgres, "SELECT concat(id, ':', v) FROM t").await?;
    let sum = there(&postgres, "SELECT sum(v) FROM t").await?;
    ensure!(sum == [(2 * (counts[0] + counts[1])).to_string()], "{sum:?} after {counts:?} rounds");
    let repeated = "SELECT concat(id, ':', v) FROM (SELECT id, v, lag(v) OVER (PARTITION BY id ORDER BY n) AS before \
                        FROM audit) a WHERE v <= before";
    let repeated = there(&postgres, repeated).await?;
    ensure!(repeated.is_empty(), "the source got these again, or after newer ones: {repeated:?}");
    if files == Files::Evicted {
        check_padding(&cluster, &clients[0], "t", PADDED_ROWS).await?;
    }
    cluster.stop().await
}

mod full {
    use super::*;

    #[test]
    fn no_write_back_to_evicted_files_is_lost_with_disks_leaders_or_the_source() {
        run(write_back_under_faults(Files::Evicted));
    }
}
