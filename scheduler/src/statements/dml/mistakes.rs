//! Binds a change's query, and restates its errors in terms of the statement that the client wrote.
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
};
use ancho_planner::attempt::Attempt;
use ancho_sql::passes::of_query;
use arrow::array::RecordBatch;
use datafusion::logical_expr::{LogicalPlan, sqlparser::ast::Query};

use super::{Change, Form, merge_scope::name_of};

impl Change {
    /// The logical plan of the query of [`Self::plan`].
    pub(crate) async fn bind(
        &self,
        attempt: &Attempt,
        query: Box<Query>,
        parameters: Option<&RecordBatch>,
    ) -> Result<LogicalPlan> {
        attempt.logical(of_query(query)?, parameters).await.map_err(|error| self.restated(error))
    }

    fn restated(&self, error: Error) -> Error {
        if let Form::Merge(merge) = &self.form
            && error.has_condition(Condition::DuplicateAlias)
            && let Some(source) = name_of(&merge.source)
            && name_of(&merge.table).is_some_and(|target| folded(target) == folded(source))
        {
            return error.at_position(None).at(source.span);
        }
        error
    }
}
