//! What the templates of look-ups and of changes by key have in common.
use std::{ops::Range, sync::Arc};

use ancho_control::state::ClusterState;
use ancho_core::{error::Result, sql_text::Shape};
use ancho_frontend::request::RequestContext;
use arrow::datatypes::SchemaRef;
use datafusion::logical_expr::LogicalPlan;

use super::{Examined, Runner};
use crate::{context::StatementContext, permit::Need, statements::prepare::parameter_schema};

/// A template that knows the privileges of its statement.
pub(super) trait Restricted: Send + Sync + 'static {
    fn needs(&self) -> &[Need];
}

/// The parameters of a parameterized text: the statement's placeholders, then its literals, then one item of a list of
/// literals.
pub(super) struct Parameters {
    pub(super) placeholders: usize,
    pub(super) count: usize,
    /// Those that stand for one item of a list.
    pub(super) listed: Range<usize>,
}

impl Parameters {
    fn of(shape: &Shape) -> Self {
        let listed = shape.list.as_ref().map_or(0..0, |list| list.parameters.clone());
        let count = listed.end.max(shape.placeholders + shape.literals.len());
        Self { placeholders: shape.placeholders, count, listed }
    }

    /// Their types in the plan of that text. `None` unless the parser saw each literal where the shape did.
    pub(super) fn types_in(&self, plan: &LogicalPlan) -> Option<SchemaRef> {
        let types = parameter_schema(plan).ok()?;
        let names = types.fields().iter().map(|field| field.name().clone());
        let are_numbered = names.eq((1..=self.count).map(|n| format!("${n}")));
        are_numbered.then_some(types)
    }
}

impl Runner {
    /// As [`template`](Self::template), if the user may run it.
    pub(super) async fn permitted_template<T, Fut>(
        &self,
        context: &RequestContext,
        shape: &Shape,
        examine: impl FnOnce(StatementContext, String, Parameters, Arc<ClusterState>) -> Fut,
    ) -> Result<Option<(Arc<T>, Arc<ClusterState>)>>
    where
        T: Restricted,
        Fut: Future<Output = Result<Option<Examined<T>>>> + Send + 'static,
    {
        let parameters = Parameters::of(shape);
        let found = self.template(context, shape, move |engine, text, state| examine(engine, text, parameters, state));
        Ok(found.await?.filter(|(found, state)| StatementContext::permits(context, found.needs(), state)))
    }
}
