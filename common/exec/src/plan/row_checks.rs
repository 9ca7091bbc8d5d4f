//! What the sender of a write does for a table's constraints: it computes generated columns, evaluates `CHECK`, and lists
//! the values of `UNIQUE` columns.
mod generated;

use std::sync::{Arc, LazyLock};

use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    ipc::read_batch,
};
use ancho_proto::v1::WriteNode;
use ancho_semantics::sealed::{decode_expr, encode_expr};
use arrow::{
    array::{AsArray, RecordBatch},
    compute::concat_batches,
    datatypes::Schema,
    error::ArrowError,
};
use datafusion::{execution::TaskContext, physical_expr::PhysicalExpr};

pub use self::generated::GeneratedColumns;
use super::stable_scan::wire::to_ipc;

/// Most rows whose values are listed in a filter.
pub const MAX_LISTED_ROWS: usize = 1000;

/// Not the task's own context: the time zone of a statement must not change what a constraint means.
static DEFAULTS: LazyLock<Arc<TaskContext>> = LazyLock::new(|| super::task_functions::DEFAULTS.task_ctx());

/// For rows in the columns of their table.
#[derive(Debug, Clone, Default)]
pub struct RowChecks {
    /// Computed before the conditions are evaluated.
    pub generated: GeneratedColumns,
    /// Each `CHECK` with the message of its violation.
    pub conditions: Vec<(Arc<dyn PhysicalExpr>, String)>,
    /// The columns whose values are listed.
    pub key_columns: Vec<usize>,
}

impl RowChecks {
    /// Fails if a condition is false for a row. NULL passes.
    pub fn verify(&self, rows: &RecordBatch) -> Result<()> {
        for (condition, violation) in &self.conditions {
            let holds = condition.evaluate(rows)?.into_array(rows.num_rows())?;
            let holds = holds.as_boolean_opt().ok_or_else(|| Error::internal("a CHECK condition is not Boolean"))?;
            if holds.false_count() > 0 {
                let error = Error::from_text(violation, ErrorKind::Invalid);
                return Err(if error.condition.is_some() { error } else { error.with(Condition::CheckViolation) });
            }
        }
        Ok(())
    }

    /// The listed columns of these rows.
    pub fn keys(&self, rows: &RecordBatch) -> Result<KeyList> {
        if self.key_columns.is_empty() || rows.num_rows() == 0 {
            return Ok(KeyList::default());
        }
        Ok(KeyList::of(vec![rows.project(&self.key_columns).map_err(malformed)?]))
    }

    /// Whether a plan can carry all expressions.
    #[must_use]
    pub fn can_be_sent(&self, table: &Schema) -> bool {
        self.encode(table).and_then(|node| Self::decode(&node, table)).is_ok()
    }

    /// A node that has only the fields of the checks.
    pub(super) fn encode(&self, table: &Schema) -> Result<WriteNode> {
        let key_columns = self.key_columns.iter().map(|column| table.field(*column).name().clone()).collect();
        let mut node = WriteNode { key_columns, ..WriteNode::default() };
        for (condition, violation) in &self.conditions {
            node.conditions.push(encode_expr(condition)?.into());
            node.violations.push(violation.clone());
        }
        for (column, value) in &self.generated.0 {
            node.generated_columns.push(table.field(*column).name().clone());
            node.generated_values.push(encode_expr(value)?.into());
        }
        Ok(node)
    }

    pub(super) fn decode(node: &WriteNode, table: &Schema) -> Result<Self> {
        let mut conditions = Vec::new();
        for (condition, violation) in node.conditions.iter().zip(&node.violations) {
            conditions.push((decode_expr(condition, table, &DEFAULTS)?, violation.clone()));
        }
        let mut generated = GeneratedColumns::default();
        for (name, value) in node.generated_columns.iter().zip(&node.generated_values) {
            generated.0.push((table.index_of(name).map_err(malformed)?, decode_expr(value, table, &DEFAULTS)?));
        }
        let key_columns = node.key_columns.iter().map(|name| table.index_of(name).map_err(malformed));
        Ok(Self { generated, conditions, key_columns: key_columns.collect::<Result<_>>()? })
    }
}

/// The values that written rows have in the unique columns.
#[derive(Debug, Clone)]
pub enum KeyList {
    Listed(Vec<RecordBatch>),
    /// More than [`MAX_LISTED_ROWS`].
    TooMany,
}

impl Default for KeyList {
    fn default() -> Self {
        Self::Listed(Vec::new())
    }
}

impl KeyList {
    fn of(batches: Vec<RecordBatch>) -> Self {
        let listed = Self::Listed(batches);
        if listed.rows() <= Some(MAX_LISTED_ROWS) { listed } else { Self::TooMany }
    }

    /// How many rows are listed.
    #[must_use]
    pub fn rows(&self) -> Option<usize> {
        match self {
            Self::Listed(batches) => Some(batches.iter().map(RecordBatch::num_rows).sum()),
            Self::TooMany => None,
        }
    }

    pub fn append(&mut self, more: Self) {
        *self = match (std::mem::take(self), more) {
            (Self::Listed(mut batches), Self::Listed(more)) => {
                batches.extend(more);
                Self::of(batches)
            }
            _ => Self::TooMany,
        };
    }

    /// `None` if nothing is listed.
    pub(super) fn encode(&self) -> Result<Option<Vec<u8>>> {
        let Self::Listed(batches) = self else { return Ok(None) };
        let Some(first) = batches.first() else { return Ok(None) };
        concat_batches(first.schema_ref(), batches).and_then(|rows| to_ipc(&rows)).map(Some).map_err(malformed)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        Ok(Self::of(vec![read_batch(bytes)?]))
    }
}

fn malformed(error: ArrowError) -> Error {
    Error::internal(format!("the unique values of a write: {error}"))
}
