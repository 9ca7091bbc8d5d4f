//! What the parts of a statement with DML in `WITH` leave in the scheduler until the last has run.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    ids::TableId,
};
use arrow::array::RecordBatch;
use datafusion::{
    execution::{SessionState, memory_pool::MemoryReservation},
    logical_expr::LogicalPlan,
};
use parking_lot::Mutex;

use super::{
    WriteKind,
    expressions::{Input, table_of},
};

#[derive(Debug, Default)]
pub(crate) struct Held {
    /// The result of each part.
    pub(crate) results: Mutex<Vec<RecordBatch>>,
    pub(crate) writes: Mutex<Vec<HeldWrite>>,
}

/// A write whose rows are computed.
#[derive(Debug)]
pub(crate) struct HeldWrite {
    pub(crate) table: TableId,
    pub(crate) kind: WriteKind<'static>,
    pub(crate) rows: LogicalPlan,
    pub(crate) _memory: MemoryReservation,
}

/// The table function that has the result of a part.
pub(crate) fn result_function(part: usize) -> String {
    format!("__ancho_with_{part}")
}

impl Held {
    pub(crate) fn register(&self, session: &mut SessionState) -> Result<()> {
        for (part, rows) in self.results.lock().iter().enumerate() {
            let names: BTreeSet<&String> = rows.schema_ref().fields().iter().map(|field| field.name()).collect();
            if names.len() < rows.num_columns() {
                return Err(Error::unsupported("with DML in WITH, the columns of a WITH query need different names"));
            }
            session.register_udtf(&result_function(part), Arc::new(Input(table_of(rows.clone())?)));
        }
        Ok(())
    }
}
