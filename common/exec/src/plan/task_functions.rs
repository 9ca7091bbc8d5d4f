//! The functions that a task's plan may call.
//!
//! Registering all of them costs more than a small task. So a plan is decoded with those of the thread. But
//! datafusion-distributed decodes the keys of a shuffle later, with the task's session: a header names the functions that
//! they call. A task without that header gets all functions.
use std::{
    cell::Cell,
    collections::{BTreeSet, HashMap},
    sync::{Arc, LazyLock},
};

use ancho_core::partition;
use ancho_semantics::{functions, sealed};
use datafusion::{
    error::Result,
    execution::{SessionState, SessionStateBuilder, TaskContext},
    logical_expr::{AggregateUDF, ScalarUDF, WindowUDF},
    physical_expr::{Partitioning, PhysicalExpr, ScalarFunctionExpr},
    physical_plan::ExecutionPlan,
    prelude::SessionConfig,
};
use datafusion_distributed::{NetworkBoundaryExt, TaskKey};
use http::{HeaderMap, HeaderValue};
use uuid::Uuid;

use super::{bucket_route, session::apply_safe_defaults};

/// Header with the functions that the keys of a stage's output call, separated by commas. The stage's plan is sealed.
const HEADER: &str = "x-ancho-key-functions";

static SCALARS: LazyLock<Vec<Arc<ScalarUDF>>> = LazyLock::new(|| {
    let mut scalars = partition::functions::all();
    scalars.push(bucket_route::function());
    scalars.extend(functions::functions());
    scalars
});

/// A session with all functions and the default options.
pub(super) static DEFAULTS: LazyLock<SessionState> = LazyLock::new(|| {
    let mut config = SessionConfig::new();
    apply_safe_defaults(&mut config);
    with_all(SessionStateBuilder::new().with_default_features().with_config(config))
});

thread_local! {
    /// A context of [`DEFAULTS`]. It owns its registries, so it is lent to each plan instead of being copied.
    static DECODER: Cell<Option<TaskContext>> = const { Cell::new(None) };
}

/// In a query's configuration: the functions in the keys of each stage, by query ID and stage number.
#[derive(Debug, Default)]
struct KeyFunctions(HashMap<(Uuid, usize), BTreeSet<String>>);

/// The context to run `plan` in, whose tasks then register only the functions of their keys. A shared context is left as it is.
#[must_use]
pub fn for_plan(plan: &Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> Arc<TaskContext> {
    let (mut stages, mut nodes) = (KeyFunctions::default(), vec![plan]);
    while let Some(node) = nodes.pop() {
        // The consumer sends the keys, which need not be those in the stage's own plan.
        if let Some(boundary) = node.as_network_boundary() {
            let stage = boundary.input_stage();
            let names = stages.0.entry((stage.query_id(), stage.num())).or_default();
            if let Partitioning::Hash(keys, _) = node.properties().output_partitioning() {
                names.extend(called_by(keys));
            }
        }
        nodes.extend(node.children());
    }
    if stages.0.is_empty() {
        return context;
    }
    match Arc::try_unwrap(context) {
        Ok(context) => {
            let config = context.session_config().clone().with_extension(Arc::new(stages));
            Arc::new(context.with_session_config(config))
        }
        Err(shared) => shared,
    }
}

fn called_by(keys: &[Arc<dyn PhysicalExpr>]) -> Vec<String> {
    let (mut names, mut exprs) = (Vec::new(), Vec::from_iter(keys));
    while let Some(expr) = exprs.pop() {
        if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
            names.push(call.name().to_owned());
        }
        exprs.extend(expr.children());
    }
    names
}

/// Names the functions of a task's keys, if [`for_plan`] has seen its stage. Only for a task whose plan is sealed.
pub(super) fn write_header(config: &SessionConfig, task: &TaskKey, headers: &mut HeaderMap) {
    let Some(stages) = config.get_extension::<KeyFunctions>() else { return };
    let Some(names) = stages.0.get(&(task.query_id, task.stage_id)) else { return };
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    if let Ok(value) = HeaderValue::from_str(&names.join(",")) {
        headers.insert(HEADER, value);
    }
}

/// The functions that a task's headers name.
pub(super) fn read_header(headers: &HeaderMap) -> Option<Vec<String>> {
    Some(headers.get(HEADER)?.to_str().ok()?.split_terminator(',').map(str::to_owned).collect())
}

/// The session of a task, from a builder with DataFusion's functions. `in_keys` is from [`read_header`].
pub(super) fn session(mut builder: SessionStateBuilder, in_keys: Option<Vec<String>>) -> SessionState {
    let Some(names) = in_keys else { return with_all(builder) };
    // Some functions take in the time zone when they are registered.
    let zone = &DEFAULTS.config().options().execution.time_zone;
    let Some(config) = builder.config().take_if(|config| config.options().execution.time_zone == *zone) else {
        return with_all(builder);
    };
    let mut bare = SessionStateBuilder::new().with_config(config.with_create_default_catalog_and_schema(false));
    *bare.runtime_env() = builder.runtime_env().take();
    // They are few.
    *bare.higher_order_functions() = builder.higher_order_functions().take();
    bare.higher_order_functions().get_or_insert_default().push(functions::attempt::function());
    if !names.is_empty() {
        let is_called = |function: &&Arc<ScalarUDF>| {
            names.iter().any(|name| function.name() == name.as_str() || function.aliases().contains(name))
        };
        // In the order of `with_all`, since a later function replaces an earlier one.
        let builtin = builder.scalar_functions().take().unwrap_or_default();
        *bare.scalar_functions() = Some(builtin.iter().chain(SCALARS.iter()).filter(is_called).cloned().collect());
    }
    bare.with_analyzer_rules(Vec::new())
        .with_optimizer_rules(Vec::new())
        .with_physical_optimizer_rules(Vec::new())
        .build()
}

fn with_all(mut builder: SessionStateBuilder) -> SessionState {
    static AGGREGATES: LazyLock<Vec<Arc<AggregateUDF>>> = LazyLock::new(functions::aggregates);
    static WINDOWS: LazyLock<Vec<Arc<WindowUDF>>> = LazyLock::new(functions::window_functions);
    builder.scalar_functions().get_or_insert_default().extend_from_slice(&SCALARS);
    builder.aggregate_functions().get_or_insert_default().extend_from_slice(&AGGREGATES);
    builder.window_functions().get_or_insert_default().extend_from_slice(&WINDOWS);
    builder.higher_order_functions().get_or_insert_default().push(functions::attempt::function());
    builder.build()
}

/// A sealed plan, decoded with the task's functions if it has all, and otherwise with those of the thread.
pub(super) fn decode_plan(bytes: &[u8], task: &TaskContext) -> Result<Arc<dyn ExecutionPlan>> {
    if !task.aggregate_functions().is_empty() {
        return sealed::decode_plan(bytes, task);
    }
    let defaults: &SessionState = &DEFAULTS;
    let decoder = DECODER.take().unwrap_or_else(|| TaskContext::from(defaults));
    let decoder = decoder.with_session_config(task.session_config().clone()).with_runtime(task.runtime_env());
    let plan = sealed::decode_plan(bytes, &decoder);
    // Otherwise the thread would keep the query's account open.
    let decoder = decoder.with_session_config(defaults.config().clone());
    DECODER.set(Some(decoder.with_runtime(Arc::clone(defaults.runtime_env()))));
    plan
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::{
        execution::runtime_env::RuntimeEnv,
        physical_expr::expressions::Column,
        physical_plan::{empty::EmptyExec, repartition::RepartitionExec},
    };
    use datafusion_distributed::{DistributedCodec, DistributedExt, MaybeEncoded, NetworkBoundary, NetworkShuffleExec};
    use datafusion_proto::bytes::physical_plan_from_bytes_with_extension_codec;

    use super::*;
    use crate::plan::codec::AnchoCodec;

    fn task(zone: Option<&str>, runtime: &Arc<RuntimeEnv>, in_keys: Option<Vec<String>>) -> SessionState {
        let mut config = SessionConfig::new().with_batch_size(7);
        apply_safe_defaults(&mut config);
        if let Some(zone) = zone {
            config.options_mut().execution.time_zone = Some(zone.to_owned());
        }
        config.set_distributed_user_codec(AnchoCodec::coordinator());
        let builder = SessionStateBuilder::new().with_default_features().with_config(config);
        session(builder.with_runtime_env(Arc::clone(runtime)), in_keys)
    }

    /// Rows partitioned by `abs(signum(k))`.
    fn repartition() -> Arc<dyn ExecutionPlan> {
        let field = Arc::new(Field::new("k", DataType::Float64, true));
        let mut key: Arc<dyn PhysicalExpr> = Arc::new(Column::new("k", 0));
        for name in ["signum", "abs"] {
            let function = Arc::clone(&DEFAULTS.scalar_functions()[name]);
            key = Arc::new(ScalarFunctionExpr::new(name, function, vec![key], Arc::clone(&field), Arc::default()));
        }
        let input = Arc::new(EmptyExec::new(Arc::new(Schema::new(vec![field]))));
        Arc::new(RepartitionExec::try_new(input, Partitioning::Hash(vec![key], 4)).unwrap())
    }

    #[test]
    fn a_task_has_its_own_options_and_runtime_and_all_functions_only_if_it_needs_them() {
        let runtime = Arc::new(RuntimeEnv::default());
        for (zone, in_keys, has_all) in
            [(None, Some(Vec::new()), false), (Some("+02:00"), Some(Vec::new()), true), (None, None, true)]
        {
            let session = task(zone, &runtime, in_keys);
            assert_eq!(session.config().batch_size(), 7);
            assert!(Arc::ptr_eq(session.runtime_env(), &runtime));
            assert_eq!(session.scalar_functions().contains_key("bucket"), has_all);
            assert_eq!(session.aggregate_functions().contains_key("sum"), has_all);
        }
    }

    #[test]
    fn each_name_stands_for_the_same_function_as_in_a_full_session() {
        let session = task(None, &Arc::default(), Some(DEFAULTS.scalar_functions().keys().cloned().collect()));
        for (name, function) in DEFAULTS.scalar_functions() {
            let own = &session.scalar_functions()[name];
            assert_eq!((own.name(), own.signature()), (function.name(), function.signature()));
        }
    }

    #[test]
    fn a_task_decodes_the_keys_that_its_consumer_sends() {
        let (head, shuffle) = (repartition(), NetworkShuffleExec::try_new(repartition(), 2).unwrap());
        let stage = shuffle.input_stage();
        let key = TaskKey { query_id: stage.query_id(), stage_id: stage.num(), task_number: 0 };
        let plan: Arc<dyn ExecutionPlan> = Arc::new(shuffle);
        let (query, mut headers) = (for_plan(&plan, Arc::default()), HeaderMap::new());
        write_header(query.session_config(), &TaskKey { stage_id: key.stage_id + 1, ..key }, &mut headers);
        assert_eq!(read_header(&headers), None);
        write_header(query.session_config(), &key, &mut headers);
        assert_eq!(read_header(&headers).unwrap(), ["abs", "signum"]);

        let keys = MaybeEncoded::Decoded(head.properties().output_partitioning().clone()).encode(&query).unwrap();
        let decode = |in_keys: Option<Vec<String>>| {
            let context = task(None, &Arc::default(), in_keys).task_ctx();
            MaybeEncoded::<Partitioning>::Encoded(keys.clone()).decode(head.schema(), &context)
        };
        assert_eq!(decode(read_header(&headers)).unwrap().partition_count(), 4);
        assert!(decode(Some(Vec::new())).is_err());
    }

    #[test]
    fn a_plan_is_decoded_without_the_functions_of_its_task_and_leaves_nothing_in_the_thread() {
        let runtime = Arc::new(RuntimeEnv::default());
        let context = task(None, &runtime, Some(Vec::new())).task_ctx();
        let sealed = sealed::encode_plan(MaybeEncoded::Decoded(repartition()), &context).unwrap();
        let bytes = sealed.encode(&context).unwrap();
        for _ in 0..2 {
            let plan = physical_plan_from_bytes_with_extension_codec(
                &bytes,
                &context,
                &DistributedCodec::new_combined_with_user(context.session_config()),
            );
            assert_eq!(plan.unwrap().name(), "RepartitionExec");
        }
        drop(context);
        assert_eq!(Arc::strong_count(&runtime), 1);
    }
}
