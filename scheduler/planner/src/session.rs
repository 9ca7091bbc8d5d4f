//! The session that a statement is planned and run in.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_control::state::{ClusterState, Executor};
use ancho_core::{
    compute::workload::Workload,
    error::{Error, Result},
    partition::functions,
};
use ancho_exec::{
    operators::Switches,
    plan::{
        calls::NodeName,
        channels::Channels,
        pace::EndOfTask,
        running::{RunningQueries, RunningQuery},
        session::{WorkerParts, apply_safe_defaults, extend, options_header, plan_key},
    },
};
use ancho_semantics::{
    dialect::binary_names::BinaryNames,
    functions::{aggregates, functions, window_functions},
    workarounds,
};
use ancho_sql::passes::Catalog;
use arrow::ipc::CompressionType;
use datafusion::{
    catalog::{CatalogProviderList, MemoryCatalogProviderList},
    execution::{FunctionRegistry, SessionState},
    prelude::SessionConfig,
};
use datafusion_distributed::{DistributedExt, LocalWorkerContext, SessionStateBuilderExt};
use http::HeaderMap;
use parking_lot::Mutex;
use url::Url;

use super::{
    catalog::{AnchoCatalog, CATALOG, DEFAULT_SCHEMA},
    write::AnchoQueryPlanner,
};
use crate::{
    catalog::{
        aggregates::PlannedAggregates,
        federation::{DatasetSources, Federation},
        keys::Definitions,
        loads::RunningLoads,
        time_travel::{AtSnapshot, TimeTravel},
    },
    distribute::{
        compute_group::ComputeGroup,
        handlers::{self, Workers},
        partitioners::Partitioners,
        suspects::Suspects,
        topology::{StagedWrites, Topology},
    },
    optimizer::{
        rules,
        stages::{
            load::{ReducedStreams, StreamLoad},
            streams::FixedStreams,
        },
    },
    options::PlanOptions,
    reads::ReadSet,
    statistics::{AccountHeaders, Cache},
};

/// A build side up to this many bytes is sent to every executor instead of shuffling both sides.
const BROADCAST_BYTES: usize = 16 << 20;
/// The same in rows.
const BROADCAST_ROWS: usize = 1 << 20;
/// Bytes that one connection may hold for a slow consumer.
const CONNECTION_BUFFER: usize = 16 << 20;

/// Makes sessions; everything that does not change between statements is made once.
#[derive(Debug, Clone)]
pub struct Sessions {
    /// Shared, since each request clones all of this.
    base: Arc<SessionState>,
    /// The same without co-located joins.
    shuffled: Arc<SessionState>,
    suspects: Arc<Suspects>,
    partitioners: Partitioners,
    streams: Option<usize>,
    stream_load: Arc<StreamLoad>,
    /// The same for each compute group, whose queries must not narrow those of others.
    group_loads: Arc<Mutex<BTreeMap<String, Arc<StreamLoad>>>>,
    running: RunningQueries,
    loads: RunningLoads,
    channels: Channels,
    name: Option<Arc<NodeName>>,
    statistics: Option<Arc<Cache>>,
    federation: Option<Arc<Federation>>,
    /// The options header by the number of streams, the only DataFusion option in which new sessions differ.
    headers: Arc<Mutex<BTreeMap<usize, HeaderMap>>>,
}

impl Sessions {
    /// `parts` is what this scheduler brings to tasks that run in it; `local` lets single-task stages run here.
    /// `streams` overrides what executors ask for.
    ///
    /// # Errors
    /// Never with the settings used here; the library's signature allows it.
    pub fn try_new(
        parts: &WorkerParts,
        local: impl Fn() -> LocalWorkerContext,
        streams: Option<usize>,
    ) -> Result<Self> {
        let mut config = SessionConfig::new()
            .with_default_catalog_and_schema(CATALOG, DEFAULT_SCHEMA)
            .with_create_default_catalog_and_schema(false)
            .with_information_schema(true);
        apply_safe_defaults(&mut config);
        let optimizer = &mut config.options_mut().optimizer;
        // Rows that are partitioned by some of the keys are not shuffled again, however few the streams of one task.
        optimizer.subset_repartition_threshold = 2;
        optimizer.hash_join_single_partition_threshold = BROADCAST_BYTES;
        optimizer.hash_join_single_partition_threshold_rows = BROADCAST_ROWS;
        extend(&mut config, parts)?;
        let suspects = Arc::<Suspects>::default();
        config.set_extension(Arc::clone(&suspects));
        config.set_extension(Arc::new(parts.running.clone()));
        config.set_extension(Arc::<PlannedAggregates>::default());
        config.set_extension(Arc::<Box<dyn Catalog>>::new(Box::new(Definitions)));
        let base = |colocate: bool| Self::base(config.clone(), parts, local(), colocate);
        Ok(Self {
            base: Arc::new(base(true)?),
            shuffled: Arc::new(base(false)?),
            suspects,
            partitioners: Partitioners::default(),
            streams,
            stream_load: Arc::default(),
            group_loads: Arc::default(),
            running: parts.running.clone(),
            loads: RunningLoads::default(),
            channels: parts.channels.clone(),
            name: None,
            statistics: None,
            federation: None,
            headers: Arc::default(),
        })
    }

    /// The same, with what errors call this scheduler.
    #[must_use]
    pub fn named(self, name: String) -> Self {
        Self { name: Some(Arc::new(NodeName(name))), ..self }
    }

    /// The same, collecting optimizer statistics from the executors and caching them.
    #[must_use]
    pub fn collecting_statistics(self) -> Self {
        Self { statistics: Some(Arc::default()), ..self }
    }

    /// The same, whose queries read the sources of datasets where their specs say so.
    #[must_use]
    pub fn federating(self, sources: Arc<dyn DatasetSources>) -> Self {
        Self { federation: Some(Arc::new(Federation::new(sources))), ..self }
    }

    /// The executors that its sessions avoid.
    #[must_use]
    pub fn suspects(&self) -> &Suspects {
        &self.suspects
    }

    /// The loads that its sessions list in `system.loads`.
    #[must_use]
    pub fn loads(&self) -> &RunningLoads {
        &self.loads
    }

    fn base(
        config: SessionConfig,
        parts: &WorkerParts,
        local: LocalWorkerContext,
        colocate: bool,
    ) -> Result<SessionState> {
        let mut base = rules::session_builder(colocate)
            .with_config(config)
            .with_runtime_env(Arc::clone(&parts.runtime))
            .with_default_features()
            .with_type_planner(Arc::new(ancho_sql::ast::catalog_forms::CatalogTypes(BinaryNames(
                workarounds::float_precision::FloatPrecision,
            ))))
            .with_query_planner(Arc::new(AnchoQueryPlanner))
            .with_distributed_planner()
            .with_distributed_worker_resolver(Workers(Vec::new()))
            .with_distributed_desired_task_count_handler(handlers::desired_task_count)
            .with_distributed_scale_up_leaf_node_handler(handlers::scale_up)
            .with_distributed_route_tasks_handler(handlers::route_tasks)
            .with_distributed_children_isolator_unions(false)?
            // Not for `EXPLAIN ANALYZE` alone: only so does the call that sets a task up last until the statement ends,
            // which is how the task learns of the end.
            .with_distributed_metrics_collection(true)?
            .with_distributed_worker_connection_buffer_budget_bytes(CONNECTION_BUFFER)?
            .with_distributed_local_worker_context(local)
            .build();
        for function in functions::all().into_iter().chain(functions()) {
            base.register_udf(function)?;
        }
        ancho_semantics::workarounds::functions::local_series::register(&mut base);
        base.register_udtf(ancho_sql::parse::as_of::AT_SNAPSHOT, Arc::new(AtSnapshot));
        for function in [TimeTravel::Version, TimeTravel::Time] {
            base.register_udtf(function.name(), Arc::new(function));
        }
        base.register_higher_order_function(ancho_semantics::functions::attempt::function())?;
        for aggregate in aggregates() {
            base.register_udaf(aggregate)?;
        }
        for function in window_functions() {
            base.register_udwf(function)?;
        }
        Ok(ancho_sql::limits::passes::with_checkpoints(base)?)
    }

    /// A session for one attempt at a statement, seeing exactly this state, and the attempt itself: what runs in the
    /// session ends with it.
    ///
    /// # Errors
    /// The session's changed options do not fit a header.
    pub fn open(&self, state: &Arc<ClusterState>, options: PlanOptions) -> Result<(SessionState, RunningQuery)> {
        self.open_within(state, options, Arc::default())
    }

    /// The same for a statement inside a transaction, which also sees what that has `staged`.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_within(
        &self,
        state: &Arc<ClusterState>,
        options: PlanOptions,
        staged: Arc<StagedWrites>,
    ) -> Result<(SessionState, RunningQuery)> {
        self.open_as(state, options, staged, Workload::default())
    }

    /// The same, with the limits of a workload class.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_as(
        &self,
        state: &Arc<ClusterState>,
        options: PlanOptions,
        staged: Arc<StagedWrites>,
        workload: Workload,
    ) -> Result<(SessionState, RunningQuery)> {
        self.open_on(state, options, staged, workload, None)
    }

    /// As [`open_as`](Self::open_as), for a query that may run on a compute `group`. Then nothing may be `staged`.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_on(
        &self,
        state: &Arc<ClusterState>,
        options: PlanOptions,
        staged: Arc<StagedWrites>,
        workload: Workload,
        group: Option<&str>,
    ) -> Result<(SessionState, RunningQuery)> {
        if group.is_some() && !staged.is_empty() {
            return Err(Error::internal("a compute group cannot read what a transaction has written"));
        }
        let running = self.running.begin_as(workload);
        let group = group.map(|name| ComputeGroup { name: name.to_owned(), avoid: self.suspects.unreachable() });
        let executors: Vec<&Executor> =
            group.as_ref().map_or_else(|| state.live_owners().collect(), |group| group.members(state));
        let stream_load = match group.as_ref().filter(|_| !executors.is_empty()) {
            Some(group) => Arc::clone(self.group_loads.lock().entry(group.name.clone()).or_default()),
            None => Arc::clone(&self.stream_load),
        };
        let preference = self.suspects.preference(!options.any_replica);
        let urls = workers(&executors, &BTreeSet::new());
        let healthy = (!preference.avoid.is_empty()).then(|| workers(&executors, &preference.avoid));
        let healthy = healthy.filter(|healthy| !healthy.is_empty());
        // With stages of one task the library does not distribute a plan, so that it runs here.
        let runs_here = urls.is_empty() && !executors.is_empty();
        let offered = executors.iter().map(|e| e.streams as usize).min().unwrap_or(2);
        let allowed = self.streams.unwrap_or_else(|| stream_load.allows(offered));
        // The engine plans no exchange at all for a single stream, which would gather every aggregate and build every
        // join whole in each task, however many tasks there are.
        let streams = if options.gather { 1 } else { allowed.max(2) };
        let base = if options.colocate { &self.base } else { &self.shuffled };
        let catalogs = MemoryCatalogProviderList::new();
        let catalog = AnchoCatalog::new(Arc::clone(state)).with_loads(self.loads.clone());
        catalogs.register_catalog(CATALOG.into(), Arc::new(catalog.with_federation(self.federation.clone())));
        // Not through the builder, which would register every function again.
        let mut session = SessionState::clone(base);
        session.register_catalog_list(Arc::new(catalogs));
        let config = session.config_mut();
        config.options_mut().execution.target_partitions = streams;
        config.set_extension(Arc::new(Topology {
            channels: self.channels.clone(),
            state: Arc::clone(state),
            streams: streams.max(2),
            partitioners: self.partitioners.clone(),
            gather: options.gather,
            bounds: options.bounds,
            preference,
            staged,
        }));
        if let Some(group) = group {
            config.set_extension(Arc::new(group));
        }
        if self.streams.is_some() {
            config.set_extension(Arc::new(FixedStreams));
        } else {
            config.set_extension(stream_load);
            if allowed < offered {
                config.set_extension(Arc::new(ReducedStreams(allowed)));
            }
        }
        if let Some(statistics) = &self.statistics {
            config.set_extension(Arc::clone(statistics));
        }
        config.set_distributed_max_tasks_per_stage(if runs_here { 1 } else { urls.len().max(2) })?;
        config.set_distributed_compression(compression(&urls))?;
        config.set_distributed_worker_resolver(Workers(healthy.unwrap_or(urls)));
        let mut header = self.header(config)?;
        if let Some(name) = &self.name {
            config.set_extension(Arc::clone(name));
            name.write_to(&mut header);
        }
        running.name_in(&mut header);
        config.set_distributed_passthrough_headers(header)?;
        config.set_extension(Arc::new(EndOfTask(running.end())));
        // What `now()` and its kind are, the same in all parts of a statement.
        let options = Arc::clone(session.config().options());
        session.execution_props_mut().mark_start_execution(options);
        Ok((session, running))
    }

    fn header(&self, config: &SessionConfig) -> Result<HeaderMap> {
        let mut headers = self.headers.lock();
        if let Some(header) = headers.get(&config.target_partitions()) {
            return Ok(header.clone());
        }
        let header = options_header(config.options())?;
        headers.insert(config.target_partitions(), header.clone());
        Ok(header)
    }
}

/// Those of the executors that can run this scheduler's plans, in slot order.
fn workers(executors: &[&Executor], avoid: &BTreeSet<String>) -> Vec<Url> {
    let key = plan_key();
    let fit = executors.iter().filter(|e| e.plan_key == key && !avoid.contains(&e.url));
    let mut urls: Vec<Url> = fit.filter_map(|e| Url::parse(&e.url).ok()).collect();
    urls.sort();
    urls
}

/// Shuffled rows are compressed where they cross a network. Between processes of one machine that costs more than it
/// saves.
fn compression(executors: &[Url]) -> Option<CompressionType> {
    let mut hosts = executors.iter().map(Url::host);
    let first = hosts.next().flatten();
    (!hosts.all(|host| host == first)).then_some(CompressionType::LZ4_FRAME)
}

/// A session on the same state for an internal query. It ends on its own, is distributed even if the statement is not,
/// and does not see what a transaction has staged.
///
/// # Errors
/// The session was not opened by [`Sessions`], or its options do not fit a header.
pub(crate) fn detached(session: &SessionState, workload: Workload) -> Result<(SessionState, RunningQuery)> {
    let mut session = session.clone();
    let config = session.config_mut();
    let (Some(queries), Some(topology)) =
        (config.get_extension::<RunningQueries>(), config.get_extension::<Topology>())
    else {
        return Err(Error::internal("an internal query is planned outside a statement"));
    };
    let running = queries.begin_as(workload);
    config.options_mut().execution.target_partitions = topology.streams;
    config.options_mut().explain.show_statistics = false;
    config.set_extension(Arc::new(Topology { gather: false, staged: Arc::default(), ..Topology::clone(&topology) }));
    // Estimates are no reads of the transaction.
    config.set_extension(Arc::new(ReadSet::default()));
    config.set_extension(Arc::new(EndOfTask(running.end())));
    let mut headers = HeaderMap::new();
    running.name_in(&mut headers);
    config.set_extension(Arc::new(AccountHeaders(headers)));
    renew_headers(config, &running)?;
    Ok((session, running))
}

/// The session, its scans also counting what costs something to count. The option that says so travels to every task.
///
/// # Errors
/// The options do not fit a header.
pub fn with_statistics(session: &SessionState, running: &RunningQuery) -> Result<SessionState> {
    let mut session = session.clone();
    let config = session.config_mut();
    config.options_mut().explain.show_statistics = true;
    renew_headers(config, running)?;
    Ok(session)
}

/// Makes the tasks of `running` get the options as they are now.
///
/// # Errors
/// The options do not fit a header.
pub fn renew_headers(config: &mut SessionConfig, running: &RunningQuery) -> Result<()> {
    let mut header = options_header(config.options())?;
    config.get_extension::<Switches>().unwrap_or_default().write_to(&mut header)?;
    NodeName(NodeName::of(config)).write_to(&mut header);
    running.name_in(&mut header);
    config.set_distributed_passthrough_headers(header)?;
    Ok(())
}
