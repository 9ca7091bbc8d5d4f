//! Small builders of plans. They neither coerce types nor resolve names, so they serve bound and optimized plans alike.
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use ancho_core::{
    alter::{VIEW_HASH, VIEW_STATE},
    tree::Tree,
};
use ancho_semantics::functions::view_state::row_hash;
use ancho_sql::logical::result_types;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema},
};
use datafusion::{
    common::{
        DFSchema, TableReference, internal_datafusion_err,
        tree_node::{Transformed, TransformedResult},
    },
    datasource::provider_as_source,
    error::Result,
    execution::SessionState,
    logical_expr::{Aggregate, Expr, Filter, LogicalPlan, LogicalPlanBuilder, Projection, Union, lit},
};

use crate::optimizer::shared::table::SharedTable;

pub(super) fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

/// The column of this name, whatever its qualifier.
pub(super) fn column(plan: &LogicalPlan, name: &str) -> Result<Expr> {
    let found = plan.schema().iter().find(|(_, field)| field.name() == name);
    found.map(|found| Expr::Column(found.into())).ok_or_else(|| internal_datafusion_err!("a plan has no column {name}"))
}

pub(super) fn project(input: LogicalPlan, values: Vec<Expr>) -> Result<LogicalPlan> {
    Projection::try_new(values, Arc::new(input)).map(LogicalPlan::Projection)
}

pub(super) fn filter(input: LogicalPlan, condition: Expr) -> Result<LogicalPlan> {
    Filter::try_new(condition, Arc::new(input)).map(LogicalPlan::Filter)
}

pub(super) fn aggregate(input: LogicalPlan, keys: Vec<Expr>, calls: Vec<Expr>) -> Result<LogicalPlan> {
    Aggregate::try_new(Arc::new(input), keys, calls).map(LogicalPlan::Aggregate)
}

/// The values under the names of the columns of `like`.
pub(super) fn named_like(values: Vec<Expr>, like: &DFSchema) -> Vec<Expr> {
    let named = values.into_iter().zip(like.columns()).map(|(value, wanted)| {
        let (table, name) = value.qualified_name();
        if table == wanted.relation && name == wanted.name {
            value
        } else {
            value.unalias().alias_qualified(wanted.relation, wanted.name)
        }
    });
    named.collect()
}

/// The rows of all plans, which have the same types, under the names of the first. `None` without any.
pub(super) fn union(mut plans: Vec<LogicalPlan>) -> Result<Option<LogicalPlan>> {
    if plans.len() < 2 {
        return Ok(plans.pop());
    }
    let like = Arc::clone(plans[0].schema());
    // A union drops qualifiers, by which alone two columns may differ.
    let numbered = plans.into_iter().map(|plan| {
        let values = columns(&plan).into_iter().enumerate().map(|(at, value)| value.alias(format!("__ancho_{at}")));
        project(plan, values.collect()).map(Arc::new)
    });
    let all = LogicalPlan::Union(Union::try_new_with_loose_types(numbered.collect::<Result<_>>()?)?);
    let values = named_like(columns(&all), &like);
    project(all, values).map(Some)
}

/// A node with one input, over another that has the same columns.
pub(super) fn with_input(node: LogicalPlan, input: LogicalPlan) -> Result<LogicalPlan> {
    with_inputs(node, vec![input])
}

/// The same for any number of inputs.
pub(super) fn with_inputs(node: LogicalPlan, inputs: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    let mut inputs = inputs.into_iter();
    node.map_children(|own| Ok(Transformed::yes(inputs.next().unwrap_or(own)))).data()
}

/// The hidden column by which the rows with these values are found.
pub(super) fn hash_of(values: Vec<Expr>) -> Expr {
    let hash = if values.is_empty() { lit(0_i64) } else { row_hash().call(values) };
    hash.alias(VIEW_HASH)
}

pub(super) fn key_name(number: usize) -> String {
    format!("key{number}{VIEW_STATE}")
}

/// The types that values over `input` will have, which a bound plan does not always know.
pub(super) fn types_of(values: &[Expr], input: &LogicalPlan, session: &SessionState) -> Result<Vec<DataType>> {
    if values.is_empty() {
        return Ok(Vec::new());
    }
    let named = values.iter().enumerate().map(|(at, value)| value.clone().alias(format!("__ancho_{at}")));
    let typed = result_types::resolve(project(input.clone(), named.collect())?, session)?;
    Ok(typed.schema().fields().iter().map(|field| field.data_type().clone()).collect())
}

/// Numbers the held rows of one refresh. Scans are compared by name, and the next refresh is to derive equal plans.
#[derive(Debug, Clone, Default)]
pub(super) struct Numbers(Arc<AtomicU64>);

/// A scan of rows that travel with the plan.
pub(super) fn held(rows: &RecordBatch, numbers: &Numbers) -> Result<LogicalPlan> {
    let name = TableReference::bare(format!("__ancho_held_{}", numbers.0.fetch_add(1, Ordering::Relaxed)));
    let fields = rows.schema_ref().fields().iter().map(|own| Field::new(own.name(), own.data_type().clone(), true));
    let table = SharedTable::filled(Arc::new(Schema::new(fields.collect::<Vec<_>>())), vec![rows.clone()]);
    LogicalPlanBuilder::scan(name, provider_as_source(Arc::new(table)), None)?.build()
}
