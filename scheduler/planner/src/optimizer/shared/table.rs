//! A shared result as a table. Its columns are named by position, since those of a subplan can differ in qualifier only.
use std::sync::Arc;

use ancho_macros::async_trait;
use arrow::{
    array::{ArrayRef, RecordBatch, RecordBatchOptions},
    datatypes::{Field, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    catalog::Session,
    common::{Column, ScalarValue, Statistics, TableReference, stats::Precision},
    datasource::{TableProvider, TableType, memory::MemorySourceConfig, provider_as_source},
    error::Result,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection, TableProviderFilterPushDown},
    physical_plan::ExecutionPlan,
};

pub(crate) fn column_name(index: usize) -> String {
    format!("c{index}")
}

pub(crate) fn column(index: usize) -> Expr {
    Expr::Column(Column::from_name(column_name(index)))
}

/// The table's schema for a subplan with these columns.
pub(crate) fn numbered(schema: &Schema) -> SchemaRef {
    let fields = schema.fields().iter().enumerate();
    let fields: Vec<Field> = fields.map(|(index, field)| Field::clone(field).with_name(column_name(index))).collect();
    Arc::new(Schema::new(fields))
}

/// A scan of the table with the columns of `subplan`.
pub(crate) fn scan(name: &str, table: Arc<SharedTable>, subplan: &LogicalPlan) -> Result<LogicalPlan> {
    let scan = LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(table), None)?.build()?;
    let pairs = scan.schema().columns().into_iter().zip(subplan.schema().columns());
    let columns = pairs.map(|(own, shown)| Expr::Column(own).alias_qualified(shown.relation, shown.name)).collect();
    Projection::try_new_with_schema(columns, Arc::new(scan), Arc::clone(subplan.schema())).map(LogicalPlan::Projection)
}

#[derive(Debug)]
pub(crate) struct SharedTable {
    /// All columns of the subplan.
    schema: SchemaRef,
    /// Only the columns that the statement's result depends on.
    batches: Vec<RecordBatch>,
    rows: usize,
}

impl SharedTable {
    /// For planning only.
    pub(crate) fn unfilled(schema: SchemaRef, estimated_rows: usize) -> Self {
        Self { schema, batches: Vec::new(), rows: estimated_rows }
    }

    pub(crate) fn filled(schema: SchemaRef, batches: Vec<RecordBatch>) -> Self {
        Self { schema, rows: batches.iter().map(RecordBatch::num_rows).sum(), batches }
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    pub(crate) fn batches(&self) -> &[RecordBatch] {
        &self.batches
    }

    pub(crate) fn has_infinite_times(&self) -> bool {
        self.batches
            .iter()
            .flat_map(RecordBatch::columns)
            .any(|column| ancho_core::calendar::infinity::occurs_in(column))
    }

    pub(crate) fn holds_no_rows(&self) -> bool {
        self.batches.is_empty()
    }

    /// Projects at once, so that only these columns are sent to a task.
    fn plan_scan(&self, projection: Option<&Vec<usize>>) -> Result<Arc<dyn ExecutionPlan>> {
        let schema = match projection {
            Some(columns) => Arc::new(self.schema.project(columns)?),
            None => Arc::clone(&self.schema),
        };
        let mut batches = Vec::new();
        for batch in &self.batches {
            let columns = schema.fields().iter().map(|field| values(batch, field)).collect::<Result<_>>()?;
            let rows = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            batches.push(RecordBatch::try_new_with_options(Arc::clone(&schema), columns, &rows)?);
        }
        Ok(MemorySourceConfig::try_new_exec(&[batches], schema, None)?)
    }
}

/// A column that was not gathered does not affect the result, so any value of its type will do.
fn values(batch: &RecordBatch, field: &FieldRef) -> Result<ArrayRef> {
    match batch.column_by_name(field.name()) {
        Some(column) => Ok(Arc::clone(column)),
        None if field.is_nullable() => ScalarValue::try_from(field.data_type())?.to_array_of_size(batch.num_rows()),
        None => ScalarValue::new_default(field.data_type())?.to_array_of_size(batch.num_rows()),
    }
}

#[async_trait]
impl TableProvider for SharedTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    fn statistics(&self) -> Option<Statistics> {
        Some(Statistics { num_rows: Precision::Inexact(self.rows), ..Statistics::new_unknown(&self.schema) })
    }

    /// It applies none of them, but `demand` reads them from the scan.
    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.plan_scan(projection)
    }
}
