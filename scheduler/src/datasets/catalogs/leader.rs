//! The leader's duty: lists each catalog's tables at intervals, and applies and drops their datasets.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::state::{
    TableName,
    source_catalogs::{CatalogPhase, CatalogTable, SourceCatalog, SourceCatalogChange},
};
use ancho_core::{
    compute::Compute,
    duty::{Wakeups, fail_on_panic},
    error::{Error, ErrorKind, Result},
    spec::{CatalogSpec, DatasetSpec},
};
use ancho_sources::discovery::Obstacle;
use tokio::{task::JoinSet, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::{
    change, explained, inspect,
    plan::{Plan, not_streamed, note},
};
use crate::{
    context::StatementContext,
    datasets::{self, apply::Applier, comparisons},
};

pub(crate) const DUTY: &str = "source_catalogs";
/// Each copy opens up to 9 connections, and PostgreSQL allows 100 by default.
const CONCURRENT_LOADS: usize = 4;
const GAP: Duration = Duration::from_millis(50);
const DATABASE_INTERVAL: Duration = Duration::from_secs(5);
const LAKE_INTERVAL: Duration = Duration::from_secs(60);
/// Failures that may pass show from this one on.
const QUIET_FAILURES: u32 = 3;
const LONGEST_PAUSE: Duration = Duration::from_secs(900);

pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute) {
    let mut running: BTreeMap<String, (CatalogSpec, AbortOnDropHandle<()>)> = BTreeMap::new();
    let mut wakeups = Wakeups::new(engine.node().watch(), 2 * GAP);
    loop {
        let state = wakeups.next().await;
        let is_active = |catalog: &SourceCatalog| !catalog.is_stopped && !state.is_copy();
        running.retain(|name, (spec, task)| {
            !task.is_finished()
                && state.source_catalogs().get(name).is_some_and(|now| is_active(now) && now.spec == *spec)
        });
        for (name, catalog) in state.source_catalogs().iter().filter(|(_, catalog)| is_active(catalog)) {
            running.entry(name.clone()).or_insert_with(|| {
                let keeper = Keeper::new(Arc::clone(&engine), compute.clone(), catalog);
                (catalog.spec.clone(), AbortOnDropHandle::new(tokio::spawn(keeper.run())))
            });
        }
    }
}

/// Maintains one catalog. Its maps are by `from`.
struct Keeper {
    engine: Arc<StatementContext>,
    compute: Compute,
    spec: CatalogSpec,
    /// The apply that the plan answers.
    applied: u64,
    plan: Plan,
    error: Option<String>,
    loads: JoinSet<(String, Result<Loaded>)>,
    /// When each began.
    loading: BTreeMap<String, Instant>,
    failures: BTreeMap<String, Failure>,
}

struct Failure {
    count: u32,
    retry_at: Instant,
    /// What the listing said of the table then. If that changes, it is tried at once.
    planned: Option<String>,
}

struct Loaded {
    warnings: Vec<String>,
    /// Why its stream was refused, if it is copied at intervals instead.
    refusal: Option<Error>,
}

impl Keeper {
    fn new(engine: Arc<StatementContext>, compute: Compute, catalog: &SourceCatalog) -> Self {
        Self {
            engine,
            compute,
            spec: catalog.spec.clone(),
            applied: 0,
            plan: Plan::reported(catalog.tables.clone()),
            error: None,
            loads: JoinSet::new(),
            loading: BTreeMap::new(),
            failures: BTreeMap::new(),
        }
    }

    async fn run(mut self) {
        let is_database = |template: DatasetSpec| template.source.remote().is_some_and(|it| it.kind.is_database());
        let interval = if self.spec.template().is_ok_and(is_database) { DATABASE_INTERVAL } else { LAKE_INTERVAL };
        let (mut wakeups, mut next_listing) = (Wakeups::new(self.engine.node().watch(), GAP), Instant::now());
        loop {
            let catalog = self.engine.node().state().source_catalogs().get(&self.spec.name).cloned();
            let Some(catalog) = catalog.filter(|catalog| catalog.spec == self.spec) else { return };
            if catalog.applied != self.applied {
                (self.applied, next_listing) = (catalog.applied, Instant::now());
                self.failures.clear();
            }
            if Instant::now() >= next_listing {
                let listed = fail_on_panic(DUTY, Box::pin(self.list())).await;
                self.error = listed.err().map(|error| error.message);
                next_listing = Instant::now() + interval;
            }
            self.start_loads();
            if let Err(error) = Box::pin(self.report(&catalog)).await {
                tracing::debug!(catalog = self.spec.name, %error, "cannot store the status of a catalog");
            }
            wakeups.at(next_listing);
            tokio::select! {
                _ = wakeups.next() => {}
                Some(Ok((from, result))) = self.loads.join_next() => self.ended(&from, result),
            }
        }
    }

    async fn list(&mut self) -> Result<()> {
        self.plan.wanted.clear();
        let (findings, mut plan) = inspect(self.engine.node(), &self.spec, &self.plan).await?;
        if !findings.obstacles.is_empty() {
            let texts = findings.obstacles.iter().map(|it| explained(&it.problem, &it.remedy));
            return Err(Error::invalid(Vec::from_iter(texts).join("; ")));
        }
        self.failures.retain(|from, failure| {
            plan.wanted.contains_key(from) && plan.tables.get(from).is_some_and(|now| now.problem == failure.planned)
        });
        for (from, entry) in &mut plan.tables {
            let (failure, is_loading) = (self.failures.get(from), self.loading.contains_key(from));
            if is_loading || failure.is_some_and(|failure| Instant::now() < failure.retry_at) {
                plan.wanted.remove(from);
            }
            if let Some(shown) = self.plan.tables.get(from).filter(|_| is_loading || failure.is_some()) {
                entry.clone_from(shown);
            }
        }
        let datasets = std::mem::take(&mut plan.unwanted);
        self.plan = plan;
        if !datasets.is_empty() {
            let name = self.spec.name.clone();
            tracing::info!(catalog = name, ?datasets, "dropping datasets whose tables are gone or no longer selected");
            change(self.engine.node(), SourceCatalogChange::Prune { name, applied: self.applied, datasets }).await?;
        }
        Ok(())
    }

    fn start_loads(&mut self) {
        while self.loading.len() < CONCURRENT_LOADS
            && let Some((from, dataset)) = self.plan.wanted.pop_first()
        {
            self.loading.insert(from.clone(), Instant::now());
            let fallback = dataset.is_streamed().then(|| self.spec.fallback(dataset.clone()));
            let work = fail_on_panic(DUTY, Box::pin(load(Arc::clone(&self.engine), dataset, fallback)));
            let compute = self.compute.clone();
            self.loads.spawn(async move { (from, compute.run(work).await) });
        }
    }

    fn ended(&mut self, from: &str, result: Result<Loaded>) {
        let took = self.loading.remove(from).map(|began| began.elapsed()).unwrap_or_default();
        let Some(entry) = self.plan.tables.get_mut(from) else { return };
        let (count, planned) = match self.failures.remove(from) {
            Some(last) => (last.count + 1, last.planned),
            None => (1, entry.problem.clone()),
        };
        let mut pause = DATABASE_INTERVAL.saturating_mul(1 << (count - 1).min(16)).min(LONGEST_PAUSE);
        let problem = match result {
            Ok(Loaded { warnings, refusal }) => {
                (entry.phase, entry.warnings, entry.problem) = (CatalogPhase::Applied, warnings, planned.clone());
                let Some(error) = refusal else { return };
                not_streamed(&self.spec, &error.message)
            }
            Err(error) => {
                let may_pass = matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Deadline | ErrorKind::Conflict);
                if may_pass {
                    // The source gets as much rest as it had work.
                    pause = took.min(LONGEST_PAUSE);
                }
                if !may_pass || count >= QUIET_FAILURES {
                    entry.phase = CatalogPhase::Failed;
                }
                error.message
            }
        };
        tracing::warn!(catalog = self.spec.name, dataset = entry.dataset, problem, "a table is not followed yet");
        note(entry, Obstacle::new(problem, ""));
        self.failures.insert(from.to_owned(), Failure { count, retry_at: Instant::now() + pause, planned });
    }

    async fn report(&self, stored: &SourceCatalog) -> Result<()> {
        let mut tables: BTreeMap<String, Option<CatalogTable>> = BTreeMap::new();
        for from in stored.tables.keys().chain(self.plan.tables.keys()) {
            if stored.tables.get(from) != self.plan.tables.get(from) {
                tables.insert(from.clone(), self.plan.tables.get(from).cloned());
            }
        }
        if stored.is_stopped || (tables.is_empty() && stored.reported == self.applied && stored.error == self.error) {
            return Ok(());
        }
        let (name, error) = (self.spec.name.clone(), self.error.clone());
        if let Some(error) = error.as_deref().filter(|_| stored.error != self.error) {
            tracing::warn!(catalog = name, error, "cannot look for the tables of a catalog");
        }
        change(self.engine.node(), SourceCatalogChange::Report { name, applied: self.applied, error, tables }).await
    }
}

/// Applies a dataset, or its fallback if the stream is refused for a reason that the listing did not tell.
async fn load(engine: Arc<StatementContext>, dataset: DatasetSpec, fallback: Option<DatasetSpec>) -> Result<Loaded> {
    let (applier, name) = (Applier::new(&engine), TableName::of_dataset(&dataset.name));
    let refusal = Box::pin(applier.dataset(&dataset, false)).await.err();
    if let Some(error) = &refusal {
        let streams = engine.node().state().table(&name).is_some_and(|it| it.load.is_none() && it.is_streamed());
        let is_refused = matches!(error.kind, ErrorKind::Invalid | ErrorKind::Unsupported);
        let fallback = fallback.filter(|_| is_refused && !streams).ok_or_else(|| error.clone())?;
        Box::pin(applier.dataset(&fallback, false)).await?;
    } else {
        datasets::note(engine.node(), &dataset.name, None).await;
    }
    Ok(Loaded { warnings: Box::pin(comparisons::warnings(&engine, &dataset)).await, refusal })
}
