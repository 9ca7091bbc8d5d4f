//! Computes generated columns, wherever the rows of a write are.
use std::sync::Arc;

use ancho_core::error::Result;
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema, SchemaRef},
};
use datafusion::physical_expr::PhysicalExpr;

use crate::plan::write::{WriteTarget, conformed};

/// The position and the expression of each. No expression reads another generated column.
#[derive(Debug, Clone, Default)]
pub struct GeneratedColumns(pub Vec<(usize, Arc<dyn PhysicalExpr>)>);

impl GeneratedColumns {
    #[must_use]
    pub fn contains(&self, column: usize) -> bool {
        self.0.iter().any(|(generated, _)| *generated == column)
    }

    /// The table's columns, of which the generated ones allow NULL.
    #[must_use]
    pub fn input_schema(&self, table: &SchemaRef) -> SchemaRef {
        if self.0.is_empty() {
            return Arc::clone(table);
        }
        let fields = table.fields().iter().enumerate();
        let fields =
            fields.map(|(n, field)| Field::clone(field).with_nullable(field.is_nullable() || self.contains(n)));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// Replaces whatever the rows have in these columns, which must allow NULL.
    pub fn compute(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let mut columns = rows.columns().to_vec();
        for (column, value) in &self.0 {
            columns[*column] = value.evaluate(rows)?.into_array(rows.num_rows())?;
        }
        Ok(RecordBatch::try_new(rows.schema(), columns)?)
    }

    /// Turns normalized rows in the [`input_schema`](Self::input_schema) into rows of the table.
    pub(crate) fn complete(&self, rows: RecordBatch, target: &WriteTarget) -> Result<RecordBatch> {
        if self.0.is_empty() {
            return Ok(rows);
        }
        Ok(conformed(&self.compute(&rows)?, &target.schema, &target.table)?)
    }
}
