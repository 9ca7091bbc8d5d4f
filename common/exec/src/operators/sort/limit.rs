//! The limit of a sort, and the row that others must precede to be within it.
use std::sync::Arc;

use ancho_semantics::functions::vectorized::Comparator;
use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch},
    buffer::BooleanBuffer,
    compute::{SortOptions, filter_record_batch},
};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::Operator,
    physical_expr::{
        LexOrdering, PhysicalExpr,
        expressions::{BinaryExpr, DynamicFilterPhysicalExpr, is_null, lit},
    },
};

#[derive(Debug, Clone)]
pub(super) struct Limit {
    pub(super) rows: usize,
    /// What scans below the sort filter by.
    filter: Option<Arc<dyn PhysicalExpr>>,
    /// The keys of the last row within the limit so far; empty until there is one.
    last: Vec<ArrayRef>,
}

fn keys(batch: &RecordBatch, order: &LexOrdering) -> Result<Vec<ArrayRef>> {
    order.iter().map(|key| key.expr.evaluate(batch)?.into_array(batch.num_rows())).collect()
}

impl Limit {
    pub(super) fn new(rows: Option<usize>, filter: Option<Arc<dyn PhysicalExpr>>) -> Self {
        Self { rows: rows.unwrap_or(usize::MAX), filter, last: Vec::new() }
    }

    /// The rows that may be within the limit.
    pub(super) fn candidates(&self, batch: RecordBatch, order: &LexOrdering) -> Result<RecordBatch> {
        if self.last.is_empty() {
            return Ok(batch);
        }
        let options: Vec<SortOptions> = order.iter().map(|key| key.options).collect();
        let comparator = Comparator::new(&keys(&batch, order)?, &self.last, &options)?;
        let precede = BooleanBuffer::collect_bool(batch.num_rows(), |row| comparator.compare(row, 0).is_lt());
        Ok(filter_record_batch(&batch, &BooleanArray::new(precede, None))?)
    }

    /// Takes the last batch of as many sorted rows as the limit allows.
    pub(super) fn tighten(&mut self, batch: &RecordBatch, order: &LexOrdering) -> Result<()> {
        self.last = keys(&batch.slice(batch.num_rows() - 1, 1), order)?;
        let (key, bound) = (order.first(), ScalarValue::try_from_array(&self.last[0], 0)?);
        let filter = self.filter.as_ref().and_then(|filter| filter.downcast_ref::<DynamicFilterPhysicalExpr>());
        let Some(filter) = filter.filter(|_| !bound.is_null() && !bound.data_type().is_nested()) else { return Ok(()) };
        let operator = if key.options.descending { Operator::GtEq } else { Operator::LtEq };
        let mut test: Arc<dyn PhysicalExpr> = Arc::new(BinaryExpr::new(Arc::clone(&key.expr), operator, lit(bound)));
        if key.options.nulls_first {
            test = Arc::new(BinaryExpr::new(is_null(Arc::clone(&key.expr))?, Operator::Or, test));
        }
        filter.update(test)
    }
}
