//! A session without tables, for functions that plan or decode expressions themselves.
use std::sync::{Arc, LazyLock};

use ancho_core::partition;
use datafusion::{
    execution::{SessionState, SessionStateBuilder, TaskContext},
    prelude::SessionConfig,
};

use super::{aggregates, analyzer_rules, attempt, configure, functions};

/// Has the functions and analyzer rules of every other session.
pub(super) static SESSION: LazyLock<SessionState> = LazyLock::new(|| {
    let mut config = SessionConfig::new();
    configure(config.options_mut());
    let mut builder =
        SessionStateBuilder::new().with_config(config).with_default_features().with_analyzer_rules(analyzer_rules());
    let functions = partition::functions::all().into_iter().chain(functions());
    builder.scalar_functions().get_or_insert_default().extend(functions);
    builder.aggregate_functions().get_or_insert_default().extend(aggregates());
    builder.higher_order_functions().get_or_insert_default().push(attempt::function());
    let mut session = builder.build();
    let options = Arc::clone(session.config_options());
    session.execution_props_mut().mark_start_execution(options);
    session
});

/// Finds the functions of [`SESSION`] by name.
pub(super) static CONTEXT: LazyLock<Arc<TaskContext>> = LazyLock::new(|| SESSION.task_ctx());
