//! Scalar functions that are made only when a statement calls them, since they are bound to that statement.
use std::sync::Arc;

use datafusion::{
    error::Result,
    execution::{FunctionRegistry, SessionState},
    logical_expr::{LogicalPlan, ScalarUDF},
    sql::parser::Statement,
};

type Factory = Box<dyn Fn(&str) -> Option<ScalarUDF> + Send + Sync>;

/// An extension of a session.
pub struct OnDemand {
    pub names: &'static [&'static str],
    /// `None` for any other name.
    pub make: Factory,
}

/// The names of the session's functions that are not in its registry.
#[must_use]
pub fn names(session: &SessionState) -> &'static [&'static str] {
    session.config().get_extension::<OnDemand>().map(|functions| functions.names).unwrap_or_default()
}

/// Whether the session has a scalar function of this name, in its registry or on demand.
#[must_use]
pub fn has_scalar_function(session: &SessionState, name: &str) -> bool {
    session.scalar_functions().contains_key(name) || names(session).contains(&name)
}

pub(crate) fn scalar_function(session: &SessionState, name: &str) -> Option<Arc<ScalarUDF>> {
    let make = || (session.config().get_extension::<OnDemand>()?.make)(name).map(Arc::new);
    session.scalar_functions().get(name).cloned().or_else(make)
}

/// Lets DataFusion plan a statement. It finds only the functions in the registry, so it gets them all.
pub(crate) async fn plan_in_datafusion(session: &SessionState, statement: Statement) -> Result<LogicalPlan> {
    let mut complete = Box::new(session.clone());
    for function in names(session).iter().filter_map(|name| scalar_function(session, name)) {
        complete.register_udf(function)?;
    }
    complete.statement_to_plan(statement).await
}
