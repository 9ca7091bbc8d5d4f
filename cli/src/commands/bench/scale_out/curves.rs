//! The sections that compare clusters of several sizes under CPU limits.
use std::{process::Command, time::Instant};

use ancho_benchmarks::{
    findings::percentile,
    out,
    postgres::succeed,
    s3,
    scale_out::{ClusterCpu, CpuLimit, Curve, Limited, Point, ScaleOut, Trino, cpu_seconds},
    tpch::Table,
};
use anyhow::{Context, ensure};

use super::{
    Bench,
    clusters::Clusters,
    generate,
    tables::{Layout, apply, dataset},
};
use crate::{connection::Connection, tpch::check_rows};

const BUCKETED: &str = "bucketed";

/// The aims hold for this many times the executors.
const AIM_GROWTH: usize = 8;
const BUCKETED_AIM: f64 = 6.0;
const KEYED_AIM: f64 = 5.5;
const LOAD_AIM: f64 = 6.0;
const WEAK_AIM: f64 = 1.4;

impl Bench<'_> {
    pub(super) async fn bucketed(&mut self) -> anyhow::Result<()> {
        let mut points = Vec::new();
        for executors in self.args.sizes() {
            self.loaded(self.data, Layout::Bucketed, executors).await?;
            let (cpu, point) = self.time(executors).await?;
            self.cpu.clusters.push(cpu);
            points.push(point);
        }
        out!("{}", self.cpu);
        self.add(Curve { name: BUCKETED, steps: self.query_names(), points }, Some(BUCKETED_AIM));
        Ok(())
    }

    pub(super) async fn keyed(&mut self) -> anyhow::Result<()> {
        let mut points: Vec<Point> = Vec::new();
        for executors in self.args.sizes() {
            if points.last().is_none_or(|last| last.executors > executors) {
                let loaded = self.loaded(self.data, Layout::Keyed, 1).await?;
                if self.args.reuse {
                    // The kept cluster must stay at one executor.
                    let copy = self.clusters.select(None).await?;
                    succeed(Command::new("cp").arg("-aT").args([loaded, copy]))?;
                }
            }
            points.push(self.time(executors).await?.1);
        }
        self.add(Curve { name: "keyed", steps: self.query_names(), points }, Some(KEYED_AIM));
        Ok(())
    }

    pub(super) async fn weak(&mut self) -> anyhow::Result<()> {
        let (first, last) = self.args.first_and_last();
        let measured = self.curves.iter().find(|curve| curve.name == BUCKETED);
        let large = match measured.and_then(|curve| curve.points.last().cloned()) {
            Some(point) => point,
            None => {
                self.loaded(self.data, Layout::Bucketed, last).await?;
                self.time(last).await?.1
            }
        };
        self.clusters.end(false).await?;
        let data = generate(self.dir, self.args.weak_scale()).await?;
        self.loaded(&data, Layout::Bucketed, first).await?;
        let mut queries = ScaleOut::new(self.options.clone());
        let (_, small) = time(&mut self.clusters, self.limit, &mut queries, first, self.args.streams).await?;
        let name =
            format!("weak: scale {} on {last} ÷ {} on {first}{}", self.args.scale, data.scale, remark(&small, &large));
        let [ours, base] = large.beside(&small);
        self.findings.cost(&name, "s", ours, ("the first cluster", base), judged(&small, &large).then_some(WEAK_AIM));
        Ok(())
    }

    pub(super) async fn load(&mut self) -> anyhow::Result<()> {
        let (table, dir) = (Table::Lineitem, tempfile::tempdir_in(self.dir)?);
        let store = s3::Server::start(dir.path()).await?;
        let mut dataset = dataset(table, &store.upload(&self.data.table_dir(table), table.name()).await?);
        for (name, value) in store.params() {
            dataset["params"][name] = value.into();
        }
        let (datasets, mut expected) = ([dataset], self.data.dataset());
        expected.tables.retain(|expected| expected.name == table.name());
        let mut points = Vec::new();
        for executors in self.args.sizes() {
            eprintln!("loading a cluster of size {executors}");
            let (mut runs, mut model) = (Vec::new(), false);
            for _ in 0..self.args.repeat {
                self.clusters.select(None).await?;
                self.clusters.start(executors, self.args.streams).await?;
                let mut connection = Connection::open(self.clusters.url()).await?;
                for run in 0..self.args.warmup {
                    let mut warmup = datasets.clone();
                    warmup[0]["name"] = format!("warmup_{run}").into();
                    apply(&mut connection, &warmup).await?;
                }
                model = self.clusters.attach(self.limit)?;
                self.clusters.enforce(true)?;
                let (before, start) = (self.clusters.clocks()?, Instant::now());
                apply(&mut connection, &datasets).await?;
                let (elapsed, used) = (start.elapsed().as_secs_f64(), self.clusters.used_since(&before)?);
                runs.push([elapsed, used.iter().sum(), percentile(&used, 100)]);
                check_rows(&mut connection, &expected).await?;
            }
            let [elapsed, cpu_seconds, busiest_seconds] =
                [0_usize, 1, 2].map(|at| percentile(&runs.iter().map(|run| run[at]).collect::<Vec<_>>(), 50));
            points.push(Point { executors, seconds: vec![elapsed], cpu_seconds, busiest_seconds, model });
        }
        self.add(Curve { name: "load", steps: vec![table.name().to_owned()], points }, Some(LOAD_AIM));
        Ok(())
    }

    /// Trino rounds averages of decimals, so only the numbers of rows are compared with Ancho's.
    pub(super) async fn trino(&mut self) -> anyhow::Result<()> {
        let ours = self.curves.iter().find(|curve| curve.steps == self.query_names());
        let ours = ours.context("no run of Ancho to compare with")?;
        let (mut queries, mut points) = (ScaleOut::new(self.options.clone()), Vec::new());
        for base in &ours.points {
            let workers = base.executors;
            eprintln!("measuring a Trino cluster of size {workers}");
            // Declared first, so that it outlives the processes.
            let mut limited = Limited::default();
            let heap = self.clusters.total_memory / workers as u64;
            let mut trino = Trino::start(self.dir, self.data, workers, heap).await?;
            let pids = trino.pids();
            limited.attach(self.limit, &pids)?;
            let clocks = || pids.iter().copied().map(cpu_seconds).collect::<anyhow::Result<Vec<f64>>>();
            let (cpu, seconds) = queries.time(workers, &mut trino, clocks, |on| limited.enforce(on)).await?;
            let (found, expected) = (queries.row_counts(), self.queries.row_counts());
            ensure!(found == expected, "rows by query: {found:?} in Trino, {expected:?} in Ancho");
            let point = point(&cpu, seconds, limited.shared);
            let [ancho, peer] = base.beside(&point);
            let name = format!("{}: on {workers}{}", ours.name, remark(base, &point));
            self.findings.cost(&name, "s", ancho, ("trino", peer), None);
            points.push(point);
        }
        self.add(Curve { name: "trino", steps: self.query_names(), points }, None);
        Ok(())
    }

    async fn time(&mut self, executors: usize) -> anyhow::Result<(ClusterCpu, Point)> {
        time(&mut self.clusters, self.limit, &mut self.queries, executors, self.args.streams).await
    }

    fn query_names(&self) -> Vec<String> {
        self.options.queries.iter().map(|number| format!("Q{number}")).collect()
    }

    fn add(&mut self, curve: Curve, aim: Option<f64>) {
        out!("{curve}");
        if let [first, .., last] = curve.points.as_slice() {
            let name = format!("{}: on {} ÷ on {}{}", curve.name, first.executors, last.executors, remark(first, last));
            let [before, after] = first.beside(last);
            self.findings.speed_up(&name, before, ("the last cluster", after), aim.filter(|_| judged(first, last)));
        }
        self.curves.push(curve);
    }
}

/// Restarts the current cluster with so many executors, and times the queries once it has settled.
async fn time(
    clusters: &mut Clusters,
    limit: &CpuLimit,
    queries: &mut ScaleOut,
    executors: usize,
    streams: u32,
) -> anyhow::Result<(ClusterCpu, Point)> {
    eprintln!("measuring a cluster of size {executors}");
    clusters.start(executors, streams).await?;
    clusters.settle().await?;
    let (model, mut sql) = (clusters.attach(limit)?, clusters.sql().await?);
    let (cpu, seconds) = queries.time(executors, &mut sql, || clusters.clocks(), |on| clusters.enforce(on)).await?;
    let point = point(&cpu, seconds, model);
    Ok((cpu, point))
}

fn point(cpu: &ClusterCpu, seconds: Vec<f64>, model: bool) -> Point {
    Point {
        executors: cpu.executors,
        seconds,
        cpu_seconds: cpu.seconds(),
        busiest_seconds: cpu.busiest_seconds(),
        model,
    }
}

/// A model meets no aim.
fn judged(first: &Point, last: &Point) -> bool {
    last.executors == first.executors * AIM_GROWTH && !last.model
}

fn remark(a: &Point, b: &Point) -> &'static str {
    if a.model || b.model { " (model)" } else { "" }
}
