//! A dashboard on the owners, beside a compute group that is idle or busy.
use std::{
    fs::File,
    process::Stdio,
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    clients::expect_integers,
    findings::{Findings, percentile},
    runner::FlightSqlEngine,
    scale_out::{CpuLimit, Limited, default_quota},
};
use anyhow::{Context, ensure};
use tokio::process::{Child, Command};

use super::{
    Setup,
    cluster::{Running, Store, check_all},
};
use crate::{
    commands::bench::{beside::beside, cores, nodes},
    local::ClusterFile,
};

const GROUP: &str = "reports";
const DASHBOARD_ROWS: i64 = 20_000;
/// The idle and the busy group take turns so often, each for at least so long.
const ROUNDS: usize = 3;
const PHASE: Duration = Duration::from_secs(4);

pub(super) async fn measure(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    // It outlives the cluster's processes.
    let mut limited = Limited::default();
    let measure = async |cluster: &mut Running| {
        let rows = setup.args.rows;
        cluster.create("history", rows).await?;
        cluster.create("recent", DASHBOARD_ROWS).await?;
        cluster.settle().await?;
        let mut member = start_member(setup, cluster).await?;
        let url = cluster.url.clone();
        // Fills the member's cache.
        report(&url, rows, true, Duration::ZERO).await?;
        let pid = member.id().context("the member has ended")?;
        limit(&mut limited, cluster, pid, findings)?;

        let dashboard = async |sql: &mut FlightSqlEngine, _: usize| check_all(sql, "recent", DASHBOARD_ROWS).await;
        let (mut idle, mut busy) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            idle.extend(beside(&url, 1, &dashboard, pause()).await?.0);
            busy.extend(beside(&url, 1, &dashboard, reports(&url, rows, true)).await?.0);
        }
        let (shared, ()) = beside(&url, 1, &dashboard, reports(&url, rows, false)).await?;
        limited.enforce(false)?;
        let calm = ("beside an idle one", percentile(&idle, 99));
        findings.cost("a dashboard beside a busy group: p99", "ms", percentile(&busy, 99), calm, Some(1.2));
        findings.cost("  with that load on the owners", "ms", percentile(&shared, 99), calm, None);
        findings.note(format!("{} queries beside the idle group, {} beside the busy one", idle.len(), busy.len()));
        Ok(member.kill().await?)
    };
    setup.with_cluster(Store::With, measure).await
}

/// Starts an executor in the group. It is killed when the result is dropped.
async fn start_member(setup: &Setup<'_>, cluster: &mut Running) -> anyhow::Result<Child> {
    let dir = cluster.options.data_dir.clone();
    let file = ClusterFile::read(&dir)?.context("the cluster has no cluster.json")?;
    let scheduler = format!("http://{}", file.schedulers.first().context("the cluster has no scheduler")?.internal);
    let mut command = Command::new(&setup.program);
    command.args(["executor", "--group", GROUP, "--port", "0", "--scheduler-address", scheduler.as_str()]);
    command.arg("--data-dir").arg(dir.join("member"));
    command.stdout(Stdio::null()).stderr(File::create(dir.join("member.log"))?).kill_on_drop(true);
    let member = command.spawn().context("start the member")?;
    let all = cluster.options.executors + 1;
    cluster.wait("the member is up", |status| status.up_executors().count() == all).await?;
    Ok(member)
}

/// Gives each node a CPU quota. Without cgroups, the member gets the last core and the other nodes the rest.
fn limit(limited: &mut Limited, cluster: &Running, member: u32, findings: &mut Findings) -> anyhow::Result<()> {
    let mut pids: Vec<u32> = nodes(&cluster.options.data_dir)?.into_iter().map(|(_, pid)| pid).collect();
    pids.push(member);
    let refusal = match CpuLimit::quota(None, default_quota(cores(), pids.len() - 1)) {
        Ok(quota) => {
            findings.note(quota.to_string());
            return limited.attach(&quota, &pids).and_then(|()| limited.enforce(true));
        }
        Err(refusal) => refusal,
    };
    findings.note(format!("CPU quotas are not available, so the member is pinned to a core of its own: {refusal:#}"));
    let mut cpus = match CpuLimit::pinned() {
        CpuLimit::Pinned { cpus } => cpus,
        CpuLimit::Quota { .. } => Vec::new(),
    };
    ensure!(cpus.len() >= 2, "this needs CPU quotas, or `taskset` and two cores");
    let last = cpus.pop();
    let cpus = cpus.into_iter().cycle().take(pids.len() - 1).chain(last).collect();
    // The first process of the list is not pinned.
    pids.insert(0, pids[0]);
    limited.attach(&CpuLimit::Pinned { cpus }, &pids)
}

/// Two clients, so that no pause leaves an executor idle.
async fn reports(url: &str, rows: i64, in_group: bool) -> anyhow::Result<()> {
    tokio::try_join!(report(url, rows, in_group, PHASE), report(url, rows, in_group, PHASE)).map(drop)
}

/// Hashes a twentieth of the large table, once and then again until `time` has passed.
async fn report(url: &str, rows: i64, in_group: bool, time: Duration) -> anyhow::Result<()> {
    let (mut sql, begun) = (FlightSqlEngine::connect("ancho", url).await?, Instant::now());
    if in_group {
        sql.update(&format!("SET compute_group = {GROUP}")).await?;
    }
    let hashed = rows / 20;
    let query = format!("SELECT count(*) FROM history WHERE k < {hashed} AND md5(token) < 'g'");
    loop {
        expect_integers(&mut sql, &query, &[hashed]).await?;
        if begun.elapsed() >= time {
            return Ok(());
        }
    }
}

async fn pause() -> anyhow::Result<()> {
    tokio::time::sleep(PHASE).await;
    Ok(())
}
