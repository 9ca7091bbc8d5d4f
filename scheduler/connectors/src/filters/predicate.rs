//! A predicate from a spec, bound like a `WHERE` clause.
use std::sync::Arc;

use ancho_core::{
    convert::type_name,
    dialect::SqlDialect,
    error::{Error, Result},
    tree::Tree,
};
use ancho_sql::passes;
use arrow::datatypes::{DataType, Schema};
use chrono::{DateTime, Utc};
use datafusion::{
    common::{DFSchema, tree_node::Transformed},
    execution::SessionState,
    logical_expr::{
        EmptyRelation, Expr, ExprSchemable, Filter, LogicalPlan, Volatility,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
};

/// A condition on rows.
#[derive(Debug, Clone)]
pub struct Predicate {
    /// With literals in place of `now()` and the like.
    pub expr: Expr,
    /// Whether it accepts the same rows whenever it is planned.
    pub is_immutable: bool,
}

impl Predicate {
    /// Plans `sql`, which the spec has checked to be one expression without subqueries.
    ///
    /// # Errors
    /// `Invalid`: it names an unknown column or function, or is not well typed.
    pub fn plan(session: &SessionState, sql: &str, schema: &Schema, now: DateTime<Utc>) -> Result<Self> {
        let (stored, sql) = SqlDialect::of_stored(sql);
        let no_condition = || Error::invalid(format!("`{sql}` is not a condition on rows"));
        let schema = Arc::new(DFSchema::try_from(schema.clone())?);
        let rows = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema: Arc::clone(&schema) });
        let own = SqlDialect::of(session.config());
        let expr =
            passes::condition(session, if stored.is_former() { own.former() } else { own.current() }, sql, &rows)?;
        let data_type = expr.get_type(schema.as_ref())?;
        if !matches!(data_type, DataType::Boolean | DataType::Null) {
            return Err(Error::invalid(format!("`{sql}` is {}, and must be BOOLEAN", type_name(&data_type))));
        }

        let plan = passes::run_on_plan(LogicalPlan::Filter(Filter::try_new(expr, Arc::new(rows))?))?;
        // Coercion and constant folding find the remaining type errors.
        session.optimize(&plan)?;
        let LogicalPlan::Filter(filter) = plan else { return Err(no_condition()) };

        let context = SimplifyContext::builder()
            .with_schema(schema)
            .with_config_options(Arc::clone(session.config_options()))
            .with_query_execution_start_time(Some(now))
            .build();
        let mut is_immutable = true;
        let folded = filter.predicate.transform_up(|expr| {
            if let Expr::ScalarFunction(call) = &expr
                && call.func.signature().volatility != Volatility::Immutable
            {
                is_immutable = false;
                if call.args.is_empty()
                    && let ExprSimplifyResult::Simplified(value) = call.func.simplify(Vec::new(), &context)?
                {
                    return Ok(Transformed::yes(value));
                }
            }
            Ok(Transformed::no(expr))
        })?;
        Ok(Self { expr: folded.data, is_immutable })
    }
}
