//! What every query session has in common, on schedulers and on executors.
//!
//! The query library starts a worker's session from default options and sends only its own settings along. Options that
//! change results or resource use at run time must therefore travel with the query: they go as one header.
use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use ancho_core::{
    compute::end_of_call,
    error::{Error, Result},
    release::Release,
};
use ancho_semantics::functions::configure;
use datafusion::{
    config::ConfigOptions,
    execution::{SessionStateBuilder, runtime_env::RuntimeEnv},
    prelude::SessionConfig,
};
use datafusion_distributed::{
    DistributedExt, Worker, WorkerPlanRewriteEvent, WorkerPlanRewriteEventResponse, WorkerQueryContext,
};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::{
    back_pressure, budget,
    calls::{NodeName, WorkerCalls},
    channels::Channels,
    codec::AnchoCodec,
    host::{HostExtension, ScanHost},
    memory_settings,
    pace::EndOfTask,
    profile::Follower,
    router::{AssignerExtension, PartitionAssigner},
    running::RunningQueries,
    source_scan::SourceReader,
    task_functions, task_root, task_span,
};
use crate::operators::{self, Switches};

/// Header that carries changed options, as a JSON object.
pub const OPTIONS_HEADER: &str = "x-ancho-options";

/// Header that carries the plan key of the scheduler.
const PLAN_KEY_HEADER: &str = "x-ancho-plan-key";

/// Largest options header; HTTP/2 peers refuse larger header blocks.
const MAX_OPTIONS_BYTES: usize = 8 * 1024;

/// The release of the distribution library, which does not tell its own.
const DISTRIBUTED_VERSION: &str = "4.0.0";

/// Processes exchange plans only if this is the same for both.
#[must_use]
pub fn plan_key() -> String {
    format!(
        "ancho-{}.{}/datafusion-{}/distributed-{DISTRIBUTED_VERSION}",
        env!("CARGO_PKG_VERSION"),
        Release::current().plan_version,
        datafusion::DATAFUSION_VERSION
    )
}

/// Settings that every session needs for right answers over distributed plans.
pub fn apply_safe_defaults(config: &mut SessionConfig) {
    let options = config.options_mut();
    // Order does not survive a shuffle between processes, so no plan may rely on an input's order there.
    options.optimizer.prefer_existing_sort = false;
    options.optimizer.enable_physical_uncorrelated_scalar_subquery = false;
    options.optimizer.preserve_file_partitions = 0;
    configure(options);
}

/// The headers for a query's tasks: the options that differ from the defaults, and the plan key.
///
/// # Errors
/// They are too many for a header.
pub fn options_header(options: &ConfigOptions) -> Result<HeaderMap> {
    static DEFAULTS: LazyLock<BTreeMap<String, Option<String>>> =
        LazyLock::new(|| ConfigOptions::default().entries().into_iter().map(|e| (e.key, e.value)).collect());
    let changed: BTreeMap<String, String> = options
        .entries()
        .into_iter()
        .filter(|e| e.key.starts_with("datafusion.") && DEFAULTS.get(&e.key).is_some_and(|d| *d != e.value))
        .filter_map(|e| e.value.map(|v| (e.key, v)))
        .collect();
    let text = serde_json::to_string(&changed).map_err(|e| Error::internal(e.to_string()))?;
    if text.len() > MAX_OPTIONS_BYTES {
        return Err(Error::invalid(format!("the session's changed options take {} bytes; reset some", text.len())));
    }
    let mut headers = HeaderMap::new();
    let value = HeaderValue::from_str(&text)
        .map_err(|_| Error::invalid("a session option has a value that is not printable ASCII"))?;
    headers.insert(HeaderName::from_static(OPTIONS_HEADER), value);
    let key = HeaderValue::from_str(&plan_key()).map_err(|e| Error::internal(format!("the plan key: {e}")))?;
    headers.insert(HeaderName::from_static(PLAN_KEY_HEADER), key);
    Ok(headers)
}

/// Refuses a plan of another key: this process may have restarted with another release since it was planned.
fn check_plan_key(headers: &HeaderMap) -> Result<()> {
    let own = plan_key();
    let sender = match headers.get(PLAN_KEY_HEADER) {
        Some(key) if key.as_bytes() != own.as_bytes() => key.to_str().unwrap_or("another release"),
        // Its schedulers send options, but no key.
        None if headers.contains_key(OPTIONS_HEADER) => "release 0.1.0",
        _ => return Ok(()),
    };
    Err(Error::unavailable(format!("a plan of {sender} reached a node that runs {own}; try again")))
}

fn apply_options(config: &mut SessionConfig, headers: &HeaderMap) -> Result<()> {
    let Some(value) = headers.get(OPTIONS_HEADER) else { return Ok(()) };
    let changed: BTreeMap<String, String> = serde_json::from_slice(value.as_bytes())
        .map_err(|e| Error::internal(format!("the options of a query cannot be read: {e}")))?;
    for (key, value) in changed {
        // An option of a newer release is not ours to apply.
        if let Err(error) = config.options_mut().set(&key, &value) {
            tracing::warn!(%key, %value, %error, "a query's option is not known here");
        }
    }
    Ok(())
}

/// What a process brings to the tasks that run in it.
#[derive(Debug, Clone)]
pub struct WorkerParts {
    /// Its partitions, on an executor.
    pub host: Option<Arc<dyn ScanHost>>,
    /// Places rows of new partitions.
    pub assigner: Arc<dyn PartitionAssigner>,
    /// Connections to other processes.
    pub channels: Channels,
    /// Memory and spill space, shared by all queries of the process.
    pub runtime: Arc<RuntimeEnv>,
    /// Queries that this process began.
    pub running: RunningQueries,
}

/// The part of a process that runs tasks of distributed plans. They read remote sources with `reader`.
#[must_use]
pub fn worker(parts: WorkerParts, reader: Option<SourceReader>) -> Worker {
    let runtime = Arc::clone(&parts.runtime);
    Worker::from_session_builder(move |context: WorkerQueryContext| {
        let parts = parts.clone();
        let in_keys = task_functions::read_header(&context.headers);
        async move { Ok(task_functions::session(worker_session(context, &parts, reader)?, in_keys)) }
    })
    .with_runtime_env(runtime)
    .with_version(plan_key())
}

fn worker_session(
    context: WorkerQueryContext,
    parts: &WorkerParts,
    reader: Option<SourceReader>,
) -> Result<SessionStateBuilder> {
    check_plan_key(&context.headers)?;
    let mut builder = context.builder;
    let config = builder.config().get_or_insert_default();
    apply_safe_defaults(config);
    apply_options(config, &context.headers)?;
    let mut runtime = Arc::clone(&parts.runtime);
    if let Some(account) = parts.running.accounts().of_call(&context.headers) {
        runtime = budget::runtime_of(&account, &parts.runtime)?;
        config.set_extension(account);
    }
    memory_settings::fit(config, runtime.memory_pool.as_ref());
    extend(config, parts)?;
    if let Some(reader) = reader {
        config.set_extension(Arc::new(reader));
    }
    if let Some(switches) = Switches::read_from(&context.headers) {
        config.set_extension(Arc::new(switches));
    }
    config.set_distributed_worker_plan_rewrite_handler(with_own_operators);
    let local = parts.running.profile_of(&context.headers);
    if let Some(follower) = Follower::of_task(&context.headers, parts.running.tasks(), local, config.get_extension()) {
        config.set_extension(Arc::new(follower));
    }
    if let Some(name) = NodeName::read_from(&context.headers) {
        config.set_extension(Arc::new(name));
    }
    if let Some(end) = end_of_call().or_else(|| parts.running.end_of(&context.headers)) {
        task_span::start(builder.config().get_or_insert_default(), &context.headers, &end);
        builder.config().get_or_insert_default().set_extension(Arc::new(EndOfTask(end)));
    }
    Ok(builder.with_runtime_env(back_pressure::runtime_of_task(&runtime)))
}

fn with_own_operators(event: WorkerPlanRewriteEvent<'_>) -> datafusion::error::Result<WorkerPlanRewriteEventResponse> {
    super::top_rows::link(&event.plan);
    let plan = operators::replace(event.plan, event.session_config, super::pace::PacedExec::allow_whole_batches)?;
    Ok(WorkerPlanRewriteEventResponse::new(task_root::wrap(plan, event.session_config)))
}

/// Puts the process's parts into a session.
///
/// # Errors
/// Never with the settings used here; the library's signature allows it.
pub fn extend(config: &mut SessionConfig, parts: &WorkerParts) -> Result<()> {
    let codec = match &parts.host {
        Some(host) => {
            config.set_extension(Arc::new(HostExtension(Arc::clone(host))));
            AnchoCodec::executor(Arc::clone(host))
        }
        None => AnchoCodec::coordinator(),
    };
    config.set_extension(Arc::new(AssignerExtension(Arc::clone(&parts.assigner))));
    config.set_extension(Arc::new(parts.channels.clone()));
    config.set_distributed_user_codec(codec);
    config.set_distributed_channel_resolver(WorkerCalls(parts.channels.clone()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use ancho_core::partition::functions;
    use ancho_semantics::functions::aggregates;
    use arrow::datatypes::{DataType, Field};
    use datafusion::logical_expr::function::StateFieldsArgs;
    use xxhash_rust::xxh64::xxh64;

    use super::*;
    use crate::plan::codec;

    const PLAN_VERSION: u32 = Release::BUILT.plan_version;

    /// What the versions were, each with a hash of [`surface`]. A new one gets a new line; those before stay.
    const VERSIONS: &[(u32, u64)] = &[
        (1, 11_120_757_863_808_566_995),
        (2, 17_333_503_445_540_219_426),
        (3, 8_202_810_894_827_206_440),
        (4, 6_657_374_136_704_965_249),
        (5, 10_125_203_670_131_357_825),
        (6, 8_369_720_279_943_010_628),
        (7, 10_577_378_721_300_562_984),
        (8, 16_835_555_672_371_277_842),
        (9, 5_545_578_232_213_339_883),
        (10, 2_112_571_268_812_506_851),
        (11, 7_695_964_305_651_585_054),
        (12, 14_777_245_064_584_724_673),
        (13, 16_416_740_486_359_157_952),
        (14, 13_332_032_369_527_081_791),
        (15, 14_512_173_317_471_484_850),
        (16, 6_591_929_837_691_221_878),
    ];

    /// What is ours in a plan, as text.
    fn surface() -> String {
        let mut lines =
            vec![format!("{:?}", codec::TAGS), include_str!("../../../../proto/proto/ancho/v1/plan.proto").to_owned()];
        for function in functions::all().into_iter().chain(ancho_semantics::functions::functions()) {
            lines.push(format!("{} {:?} {:?}", function.name(), function.signature(), function.aliases()));
        }
        let types = [
            DataType::Int64,
            DataType::UInt64,
            DataType::Float64,
            DataType::Decimal128(12, 2),
            DataType::Decimal256(50, 2),
        ];
        for aggregate in aggregates() {
            lines.push(format!("{} {:?}", aggregate.name(), aggregate.signature()));
            // It looks at the types of its weight and its percentile, too.
            let arguments = if aggregate.name().ends_with("_with_weight") { 3 } else { 1 };
            for data_type in &types {
                let Ok(returned) = aggregate.return_type(&vec![data_type.clone(); arguments]) else { continue };
                for is_distinct in [false, true] {
                    let state = aggregate.state_fields(StateFieldsArgs {
                        name: "x",
                        input_fields: &vec![Field::new("v", data_type.clone(), true).into(); arguments],
                        return_field: Arc::new(Field::new("x", returned.clone(), true)),
                        ordering_fields: &[],
                        is_distinct,
                    });
                    let state: Vec<String> = state.unwrap().iter().map(|f| f.data_type().to_string()).collect();
                    lines.push(format!("{data_type} {is_distinct} -> {returned} by {state:?}"));
                }
            }
        }
        lines.join("\n")
    }

    #[test]
    fn what_plans_are_made_of_changes_with_its_version_only() {
        let text = surface();
        let hash = xxh64(text.as_bytes(), 0);
        assert_eq!(
            VERSIONS.last(),
            Some(&(PLAN_VERSION, hash)),
            "nodes, functions or states of aggregates are others than version {PLAN_VERSION} had: raise `plan_version` and \
             add a line to VERSIONS\n{text}"
        );
        assert!(VERSIONS.windows(2).all(|pair| pair[0].0 < pair[1].0 && pair[0].1 != pair[1].1), "{VERSIONS:?}");
        assert!(plan_key().contains(&format!(".{PLAN_VERSION}/")), "{}", plan_key());
    }

    #[test]
    fn a_plan_of_another_key_is_refused_so_that_it_is_planned_again() {
        let mut headers = options_header(&ConfigOptions::default()).unwrap();
        check_plan_key(&headers).unwrap();
        headers.insert(PLAN_KEY_HEADER, HeaderValue::from_static("ancho-9"));
        let error = check_plan_key(&headers).unwrap_err();
        assert_eq!(error.kind, ancho_core::error::ErrorKind::Unavailable);
        assert!(error.message.contains("ancho-9") && error.message.contains(&plan_key()), "{error}");
        headers.remove(PLAN_KEY_HEADER);
        assert!(check_plan_key(&headers).is_err());
    }

    #[test]
    fn the_library_is_the_release_that_the_key_names() {
        let locked = format!("name = \"datafusion-distributed\"\nversion = \"{DISTRIBUTED_VERSION}\"");
        assert!(include_str!("../../../../Cargo.lock").contains(&locked));
    }
}
