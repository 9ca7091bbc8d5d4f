//! The functions that a task's plan may call.
//!
//! Registering them costs more than a small task, and only decoding needs them. So a task's session usually has none, and its plan
//! is decoded with those of the process.
use std::sync::{Arc, LazyLock};

use ancho_core::partition;
use ancho_semantics::{functions, sealed};
use datafusion::{
    error::Result,
    execution::{SessionState, SessionStateBuilder, TaskContext},
    physical_plan::ExecutionPlan,
    prelude::SessionConfig,
};

use super::{bucket_route, session::apply_safe_defaults};

/// A context with all functions and the default options.
pub(super) static DEFAULTS: LazyLock<Arc<TaskContext>> = LazyLock::new(|| {
    let mut config = SessionConfig::new();
    apply_safe_defaults(&mut config);
    with_functions(SessionStateBuilder::new().with_default_features().with_config(config)).task_ctx()
});

/// The session of a task. `is_sealed`: its plan goes through [`decode_plan`].
pub(super) fn session(mut builder: SessionStateBuilder, is_sealed: bool) -> SessionState {
    // Some functions take in the time zone when they are registered.
    let zone = &DEFAULTS.session_config().options().execution.time_zone;
    let Some(config) = builder.config().take_if(|config| is_sealed && config.options().execution.time_zone == *zone)
    else {
        return with_functions(builder);
    };
    let mut bare = SessionStateBuilder::new().with_config(config).with_analyzer_rules(Vec::new());
    *bare.runtime_env() = builder.runtime_env().take();
    bare.with_optimizer_rules(Vec::new()).with_physical_optimizer_rules(Vec::new()).build()
}

/// A sealed plan, with the task's functions, or else those of the process.
pub(super) fn decode_plan(bytes: &[u8], task: &TaskContext) -> Result<Arc<dyn ExecutionPlan>> {
    if !task.scalar_functions().is_empty() {
        return sealed::decode_plan(bytes, task);
    }
    let context = TaskContext::new(
        task.task_id(),
        task.session_id(),
        task.session_config().clone(),
        DEFAULTS.scalar_functions().clone(),
        DEFAULTS.higher_order_functions().clone(),
        DEFAULTS.aggregate_functions().clone(),
        DEFAULTS.window_functions().clone(),
        task.runtime_env(),
    );
    sealed::decode_plan(bytes, &context)
}

fn with_functions(mut builder: SessionStateBuilder) -> SessionState {
    let scalars = builder.scalar_functions().get_or_insert_default();
    scalars.extend(partition::functions::all());
    scalars.push(bucket_route::function());
    scalars.extend(functions::functions());
    builder.aggregate_functions().get_or_insert_default().extend(functions::aggregates());
    builder.window_functions().get_or_insert_default().extend(functions::window_functions());
    builder.build()
}

#[cfg(test)]
mod tests {
    use datafusion::execution::runtime_env::RuntimeEnv;

    use super::*;

    #[test]
    fn a_task_has_its_own_options_and_runtime_and_functions_only_if_it_needs_its_own() {
        assert!(["bucket", "abs"].iter().all(|name| DEFAULTS.scalar_functions().contains_key(*name)));
        for (zone, is_sealed, has_functions) in
            [("+00:00", true, false), ("+02:00", true, true), ("+00:00", false, true)]
        {
            let runtime = Arc::new(RuntimeEnv::default());
            let mut config = SessionConfig::new().with_batch_size(7);
            config.options_mut().execution.time_zone = Some(zone.to_owned());
            let builder = SessionStateBuilder::new().with_default_features().with_config(config);
            let session = session(builder.with_runtime_env(Arc::clone(&runtime)), is_sealed);
            assert_eq!(session.config().batch_size(), 7);
            assert!(Arc::ptr_eq(session.runtime_env(), &runtime));
            assert_eq!(session.scalar_functions().contains_key("bucket"), has_functions);
        }
    }
}
