//! A sequence as a table of one row, with its position.
use std::sync::Arc;

use ancho_control::state::{ClusterState, FoundSequence};
use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch};
use datafusion::{
    datasource::{MemTable, TableProvider},
    error::Result,
};

pub(super) fn table(state: &ClusterState, sequence: &FoundSequence) -> Result<Arc<dyn TableProvider>> {
    let position = state.sequence_position(&sequence.counter);
    let (last, is_called) = position.map_or((sequence.first(), false), |position| (position.last, position.is_called));
    let row = RecordBatch::try_from_iter([
        ("last_value", Arc::new(Int64Array::from(vec![last])) as ArrayRef),
        // Each draw is logged, so no value is left that needs no logging.
        ("log_cnt", Arc::new(Int64Array::from(vec![0]))),
        ("is_called", Arc::new(BooleanArray::from(vec![is_called]))),
    ])?;
    Ok(Arc::new(MemTable::try_new(row.schema(), vec![vec![row]])?))
}
