//! One try at planning and running a query, on one view of the cluster.
mod analyzed;
mod datasets;
pub(crate) mod divisible;
mod fitted_session;
mod generic;
mod recursive;
mod reroute;
mod shared_rows;
pub(crate) mod sharing;
pub mod used_tables;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{
    compute::{task, workload::Workload},
    error::{Condition, Error, ErrorKind, Result},
    ids::PartitionId,
    trace::Span,
};
use ancho_exec::plan::{
    budget, one_call::OneCallTasks, running::RunningQuery, scan::PlacedPartition, task_functions,
    teardown::BackgroundTeardown,
};
use ancho_sql::{
    ast::duplicate_columns,
    logical::{client_types, parameters::bind},
    passes::with_parameter_types,
};
use arrow::{datatypes::SchemaRef, record_batch::RecordBatch};
use datafusion::{
    common::ScalarValue,
    execution::{SendableRecordBatchStream, SessionState, TaskContext},
    logical_expr::{LogicalPlan, LogicalPlanBuilder, execution_props::ExecutionProps},
    physical_plan::{ExecutionPlan, execute_stream, stream::RecordBatchStreamAdapter},
    prelude::SessionConfig,
    sql::parser::Statement as DfStatement,
};
use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use url::Url;

use self::{
    datasets::OpenSources,
    sharing::{Purpose, Shared, share_with},
};
use crate::{
    catalog::{files, guard::Guard, loads::LoadProgress},
    clustering::{self, counts::FilterCounts},
    distribute::{gather, guard, suspects::Suspects, topology::Topology},
    optimizer::{cost_phase::CostPhase, rules, shared::Results, stages, windows},
    refusal::{PlanError, PlanResult, Replan},
    reuse::{
        self, ReusablePlan,
        memo::{Memo, Prepared},
    },
    session,
    statistics::{self, Estimator, Generations},
    subqueries,
};

/// A session that sees one state of the cluster.
pub struct Attempt {
    session: SessionState,
    /// What runs in the session ends when this and all streams are gone.
    pub(crate) running: RunningQuery,
    /// What the plans of this attempt read, and where: to say whose loss a failure was.
    read: Arc<Mutex<Vec<Read>>>,
    /// How long the scalar subqueries took that were run before the rest was planned.
    subqueries: Mutex<Duration>,
    /// The load that its write belongs to.
    progress: Option<LoadProgress>,
    sources: OpenSources,
    /// Where the filters of the plans that it runs are counted.
    filter_counts: Option<Arc<FilterCounts>>,
}

/// A distributed plan, and what it was made from.
pub(crate) struct Planned {
    pub physical: Arc<dyn ExecutionPlan>,
    /// The logical plan after the cost-based phase and its estimator, if that phase ran.
    pub costed: Option<(LogicalPlan, Estimator)>,
}

/// The cost-based phase with its plan and estimator, if it ran.
type Costs<'a> = Option<(&'a CostPhase, &'a (LogicalPlan, Estimator))>;

/// A partition that is read, and its owner.
#[derive(Debug, Clone)]
struct Read {
    table: String,
    partition: PartitionId,
    url: String,
}

/// How long an owner may take to accept a connection before it is said not to answer.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Scalar subqueries that run at once, if none of them needs much memory.
const CONCURRENT_SUBQUERIES: usize = 4;

impl Attempt {
    /// In this session.
    #[must_use]
    pub fn new(session: SessionState, running: RunningQuery) -> Self {
        let sources = OpenSources::default();
        Self {
            session,
            running,
            read: Arc::default(),
            subqueries: Mutex::default(),
            progress: None,
            sources,
            filter_counts: None,
        }
    }

    /// The same attempt, counting the filters of the plans that it runs.
    #[must_use]
    pub fn counting_filters(self, counts: Arc<FilterCounts>) -> Self {
        Self { filter_counts: Some(counts), ..self }
    }

    /// The same attempt, whose write is that of a load.
    #[must_use]
    pub fn reporting_to(self, progress: &LoadProgress) -> Self {
        Self { progress: Some(progress.clone()), ..self }
    }

    /// The same attempt, whose session has this extension.
    #[must_use]
    pub fn with_extension<T: Send + Sync + 'static>(mut self, extension: Arc<T>) -> Self {
        self.session.config_mut().set_extension(extension);
        self
    }

    /// The same attempt, with the `now()` of an earlier one.
    #[must_use]
    pub fn with_time_of(mut self, earlier: &ExecutionProps) -> Self {
        self.session.execution_props_mut().query_execution_start_time = earlier.query_execution_start_time;
        self
    }

    /// Where its write reports how far it has come.
    #[must_use]
    pub fn progress(&self) -> Option<&LoadProgress> {
        self.progress.as_ref()
    }

    /// The same attempt, for `EXPLAIN ANALYZE`.
    ///
    /// # Errors
    /// The options do not fit a header.
    pub fn analyzing(&self) -> Result<Self> {
        Ok(Self::new(session::with_statistics(&self.session, &self.running)?, self.running.clone()))
    }

    /// Makes sure that its plans run in one stream, in which files are read in order.
    ///
    /// # Errors
    /// They do not; the statement is then planned again so that they do.
    pub fn require_one_stream(&self, why: &str) -> PlanResult<()> {
        match self.session.config().get_extension::<Topology>().is_some_and(|topology| topology.gather) {
            true => Ok(()),
            false => Err(PlanError::refused(Replan::InOnePiece, why)),
        }
    }

    /// The session.
    #[must_use]
    pub fn session(&self) -> &SessionState {
        &self.session
    }

    /// How long the scalar subqueries took that were run before the rest was planned.
    #[must_use]
    pub fn subqueries_took(&self) -> Duration {
        *self.subqueries.lock()
    }

    /// The logical plan of a statement with its parameters bound.
    ///
    /// # Errors
    /// The statement is wrong or does not fit the parameters.
    pub async fn logical(&self, statement: DfStatement, parameters: Option<&RecordBatch>) -> Result<LogicalPlan> {
        // Its type is erased, since callers nest futures up to the compiler's limit.
        futures::FutureExt::boxed(self.logical_for(statement, parameters, false)).await
    }

    /// The same. Only a result that `is_for_client` has the text of PostgreSQL's rows in place of structs.
    ///
    /// # Errors
    /// As [`Self::logical`].
    pub async fn logical_for(
        &self,
        statement: DfStatement,
        parameters: Option<&RecordBatch>,
        is_for_client: bool,
    ) -> Result<LogicalPlan> {
        let _span = Span::child("analyze");
        let typed = with_parameter_types(&self.session, &statement, parameters);
        let plan = files::plan_for(typed.as_deref().unwrap_or(&self.session), statement, is_for_client).await?;
        bind(rules::rewrite(plan, &self.session)?, parameters)
    }

    /// Columns of the plan's rows: those after type coercion, which decides for instance what a `UNION` of two integer
    /// types is, and after folding constants, which decides the scale of `round(x, 1)`.
    ///
    /// # Errors
    /// The plan is not well typed.
    pub fn announced(&self, plan: &LogicalPlan) -> Result<SchemaRef> {
        let folded = rules::logical::fold(rules::logical::analyze(plan.clone(), &self.session)?, &self.session)?;
        let columns = duplicate_columns::shown(folded.schema().as_arrow());
        Ok(client_types::of_result(columns, plan, &self.session))
    }

    /// The distributed plan, checked by the guard. Runs what has to be run first: scalar subqueries and the tables of
    /// recursive queries.
    ///
    /// # Errors
    /// The plan cannot be made, a partition it reads has no serving owner, or it would be unsafe.
    pub async fn physical(&self, plan: LogicalPlan) -> PlanResult<Arc<dyn ExecutionPlan>> {
        Ok(self.planned(plan).await?.physical)
    }

    /// The same, with what `EXPLAIN` shows of it.
    pub(crate) async fn planned(&self, plan: LogicalPlan) -> PlanResult<Planned> {
        self.planned_with(plan, &Memo::default()).await
    }

    async fn planned_with(&self, plan: LogicalPlan, memo: &Memo) -> PlanResult<Planned> {
        let _span = Span::child("plan");
        Guard::check_plan(&self.session, &plan)?;
        if let Some(used) = self.session.config().get_extension::<used_tables::UsedTables>() {
            used.add(&plan)?;
        }
        let datasets = datasets::find(&plan)?;
        let reads_datasets = !datasets.is_empty();
        let plan = if reads_datasets { self.route_datasets(plan, datasets).await? } else { plan };
        let started = Instant::now();
        let (Shared { plan, .. }, memo) = share_with(self, plan, Purpose::Run, memo.clone()).await;
        let results = Results::of(&plan)?;
        let found = subqueries::find(&plan)?;
        let values = self.run_subqueries(&found, &memo).await?;
        *self.subqueries.lock() += started.elapsed();
        // Later runs skip this closure and that of the costs, so neither may read rows.
        let optimize = |plan: &LogicalPlan, literals: &[ScalarValue]| -> datafusion::error::Result<LogicalPlan> {
            let known = memo.take_prepared(&self.session)?.filter(|_| values.is_empty() && !reads_datasets);
            let analyzed = match known {
                Some(Prepared::Optimized(optimized)) => return Ok(optimized),
                Some(Prepared::Analyzed(analyzed)) => analyzed,
                None => {
                    let replaced = found.iter().cloned().zip(values.iter().cloned()).collect();
                    let plan = results.detach(subqueries::replace(plan.clone(), &replaced)?)?;
                    rules::logical::analyze(reuse::bind::values(plan, literals)?, &self.session)?
                }
            };
            rules::logical::optimize(analyzed, &self.session)
        };
        let ran = (found.as_slice(), values.as_slice());
        let (memo, mut plan, costs) = match memo.optimized_around(&self.session, &plan, ran, |own| optimize(own, &[])) {
            Some(around) => around,
            None => {
                let (own, costs) = memo.optimized_with(&self.session, &values, |literals| optimize(&plan, literals))?;
                (memo, own, costs)
            }
        };
        if let Some((variants, parameters)) = memo.variants(&costs) {
            return self.planned_generic(plan, variants, parameters).await;
        }
        if reads_datasets {
            plan = self.fall_back(plan).await?;
        } else if let Some(physical) = costs.physical(&self.session)? {
            self.note_reads(&physical);
            return Ok(Planned { physical, costed: None });
        }
        let optimized = plan.clone();
        let phase = CostPhase::of(&self.session, &plan)?;
        let mut costed = None;
        if let Some(phase) = &phase {
            let mut estimator = statistics::collect(self, &plan).await;
            plan = costs.costed(&self.session, &mut estimator, |known| phase.rewrite(plan, known, &self.session))?;
            costed = Some((plan.clone(), estimator));
        }
        let (kept, costs) = (costs, phase.as_ref().zip(costed.as_ref()));
        let plan = Box::pin(self.gather_recursive(results.attach(plan)?, costs)).await?;
        let physical = self.distributed(plan, costs).await?;
        let statistics = match phase.is_some() || stages::needs_statistics(&optimized, &self.session) {
            true => Generations::of(&self.session, &optimized),
            false => Some(Generations::default()),
        };
        let physical = memo.keep_physical(&kept, &self.session, (&optimized, statistics), physical)?;
        Ok(Planned { physical, costed })
    }

    /// The distributed plan of an optimized plan, or of a part of one.
    async fn distributed(&self, plan: LogicalPlan, costs: Costs<'_>) -> PlanResult<Arc<dyn ExecutionPlan>> {
        let plan = rules::finish_logical(plan, &self.session)?;
        gather::check_with(&plan, &self.session, crate::catalog::postgres::has_call)?;
        let estimator = match costs {
            Some((_, (_, estimator))) => Some(estimator.clone()),
            None if stages::needs_statistics(&plan, &self.session) => Some(statistics::collect(self, &plan).await),
            None => None,
        };
        let fitted = fitted_session::fit(&self.session, &plan, estimator.as_ref())?;
        let session = fitted.as_deref().unwrap_or(&self.session);
        let selected = match costs {
            Some((phase, (_, estimator))) => phase.select_joins(&plan, estimator, session)?.map(Box::new),
            None => None,
        };
        let plain = &plan;
        let (plan, session) = match selected.as_deref() {
            Some((plan, session)) => (plan, session),
            None => (plain, session),
        };
        let rewritten = windows::rewrite(plan, plain, estimator.as_ref(), session)?.map(Box::new);
        let physical =
            session.query_planner().create_physical_plan(rewritten.as_deref().unwrap_or(plan), session).await;
        let physical = physical.map_err(PlanError::of_physical_planning)?;
        let logical = costs.map_or(plan, |(_, (logical, _))| logical);
        let origin = rules::Origin { logical, estimator: estimator.unwrap_or_default(), session: &self.session };
        let physical = rules::finish_distributed(physical, &origin)?;
        self.note_reads(&physical);
        Ok(physical)
    }

    fn note_reads(&self, physical: &Arc<dyn ExecutionPlan>) {
        let reads = guard::scans(physical).into_iter().flat_map(|source| {
            let table = source.table.clone();
            let read = move |p: &PlacedPartition| Read {
                table: table.clone(),
                partition: p.scan.partition,
                url: p.owner.url.clone(),
            };
            source.partitions.iter().map(read).collect::<Vec<_>>()
        });
        self.read.lock().extend(reads);
    }

    /// Says which table and partition an executor's loss concerns, if it is one that this attempt reads.
    pub async fn blame(&self, mut failure: PlanError) -> PlanError {
        let Error { kind, condition, .. } = failure.error;
        if kind != ErrorKind::Unavailable || condition == Some(Condition::SourceUnavailable) {
            return failure;
        }
        let mut reads = self.read.lock().clone();
        reads.sort_by(|a, b| a.url.cmp(&b.url));
        reads.dedup_by(|a, b| a.url == b.url);
        let suspects = self.session.config().get_extension::<Suspects>();
        for read in &reads {
            if suspects.as_ref().is_some_and(|suspects| suspects.is_silent(&read.url)) || !answers(&read.url).await {
                if let Some(suspects) = &suspects {
                    suspects.add(&read.url);
                }
                return Error::unavailable(format!(
                    "table {}: partition {} cannot be served now: executor {} does not answer: {}",
                    read.table, read.partition, read.url, failure.error.message
                ))
                .into();
            }
        }
        // A killed process can still accept the probe after its connections have closed.
        let callee = failure.error.failed_call().map(|(_, url)| url);
        if let Some(read) = reads.iter().find(|read| Some(read.url.as_str()) == callee) {
            failure.error = failure.error.context(&format!("table {}: partition {}", read.table, read.partition));
        }
        failure
    }

    /// The rows of a logical plan, as they come.
    ///
    /// # Errors
    /// See [`Attempt::physical`]; later errors come with the stream.
    pub async fn stream(&self, plan: LogicalPlan) -> PlanResult<SendableRecordBatchStream> {
        self.stream_with(plan, &Memo::default()).await
    }

    /// The same, without optimizing what an earlier run has. The plan must be valid on this attempt's state.
    ///
    /// # Errors
    /// As [`Attempt::stream`].
    pub async fn stream_cached(
        &mut self,
        cached: &ReusablePlan,
        parameters: Option<&RecordBatch>,
    ) -> PlanResult<SendableRecordBatchStream> {
        self.session.config_mut().set_extension(Arc::new(BackgroundTeardown));
        self.session.config_mut().set_extension(Arc::<OneCallTasks>::default());
        let (plan, memo) = cached.begin(&mut self.session, parameters).await?;
        let rows = self.stream_with(plan, &memo).await?;
        Ok(memo.page().cut(rows))
    }

    pub(crate) async fn stream_with(&self, plan: LogicalPlan, memo: &Memo) -> PlanResult<SendableRecordBatchStream> {
        self.execute(self.planned_with(plan, memo).await?.physical)
    }

    /// The limits of its workload class.
    pub(crate) fn workload(&self) -> Workload {
        self.running.account().workload()
    }

    /// The context to run a plan in, with this query's part of the scheduler's memory and spill space.
    pub(crate) fn task_context(&self, config: SessionConfig) -> Result<Arc<TaskContext>> {
        Ok(budget::context_of(self.running.account(), self.session.runtime_env(), config)?)
    }

    fn execute(&self, physical: Arc<dyn ExecutionPlan>) -> PlanResult<SendableRecordBatchStream> {
        if let (Some(counts), Some(topology)) = (&self.filter_counts, self.session.config().get_extension::<Topology>())
        {
            clustering::observe(&physical, &topology.state, counts);
        }
        let physical = stages::prune_for_run(physical, &self.session)?;
        let mut config = crate::batch_size::config_for(&self.session, &physical);
        let span = Span::child("execute");
        if span.is_recording() {
            config.set_extension(Arc::new(span.context().clone()));
        }
        let context = self.task_context(config)?;
        OneCallTasks::choose(context.session_config(), &physical);
        let mut followed = self.running.profile().map(|profile| profile.follow(&physical));
        let streams = stages::load::streams_of(&physical).min(self.session.config().target_partitions());
        let mut rows = self.unless_suspected(self.start(physical, context)?);
        if let Some(load) = self.session.config().get_extension::<stages::load::StreamLoad>() {
            rows = load.count(streams, rows);
        }
        let (running, sources) = (self.running.clone(), Arc::clone(&self.sources));
        let held = move |rows: &datafusion::error::Result<RecordBatch>| {
            let _ = (&running, &sources, &span);
            if let (Some(followed), Ok(rows)) = (&mut followed, rows) {
                followed.returned(rows.num_rows());
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(rows.schema(), rows.inspect(held))))
    }

    /// Starts a plan on the query's account, which the tasks that it spawns inherit.
    pub(crate) fn start(
        &self,
        physical: Arc<dyn ExecutionPlan>,
        context: Arc<TaskContext>,
    ) -> datafusion::error::Result<SendableRecordBatchStream> {
        let account = Arc::clone(self.running.account());
        let context = task_functions::for_plan(&physical, context);
        let mut rows = task::enter(&account, || execute_stream(physical, context))?;
        let schema = rows.schema();
        let counted = stream::poll_fn(move |context| task::enter(&account, || rows.poll_next_unpin(context)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, counted)))
    }

    /// All rows of a logical plan.
    ///
    /// # Errors
    /// Whatever planning or running it raises.
    pub fn collect(&self, plan: LogicalPlan) -> BoxFuture<'_, PlanResult<Vec<RecordBatch>>> {
        // Boxed: planning a query runs its subqueries, which are queries.
        Box::pin(async move { Ok(self.stream(plan).await?.try_collect().await?) })
    }

    /// The values of scalar subqueries, or the error of the first that fails.
    fn run_subqueries<'a>(
        &'a self,
        found: &'a [LogicalPlan],
        memo: &Memo,
    ) -> BoxFuture<'a, PlanResult<Vec<ScalarValue>>> {
        let at_once = if found.iter().all(subqueries::is_streaming) { CONCURRENT_SUBQUERIES } else { 1 };
        let runs: Vec<_> = found.iter().enumerate().map(|(n, plan)| self.scalar(plan, memo.subquery(n))).collect();
        // An error does not wait for the subqueries after it.
        Box::pin(stream::iter(runs).buffered(at_once).try_collect::<Vec<_>>())
    }

    fn scalar<'a>(&'a self, subquery: &'a LogicalPlan, memo: Memo) -> BoxFuture<'a, PlanResult<ScalarValue>> {
        Box::pin(async move {
            // Two rows are enough to know that there are too many.
            let limited = LogicalPlanBuilder::from(subquery.clone()).limit(0, Some(2))?.build()?;
            let rows: Vec<RecordBatch> = self.stream_with(limited, &memo).await?.try_collect().await?;
            Ok(subqueries::value_of(subquery, &rows)?)
        })
    }
}

async fn answers(url: &str) -> bool {
    let Some(address) =
        Url::parse(url).ok().and_then(|u| u.socket_addrs(|| None).ok()).and_then(|a| a.first().copied())
    else {
        return false;
    };
    let connecting = tokio::net::TcpStream::connect(address);
    matches!(tokio::time::timeout(PROBE_TIMEOUT, connecting).await, Ok(Ok(_)))
}
