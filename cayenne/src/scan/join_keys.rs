//! The keys of a join as a hint to a scan, so that other columns are decoded only for rows that pass.

use std::fmt::{self, Display, Formatter};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use ancho_types::key_filter::KeyFilter;
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result as DFResult;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;

/// A hint for [`ScanRequest::predicates`](super::ScanRequest::predicates): rows whose `column` is NULL or not among the
/// keys may be left out. It applies once the keys are published. The smallest and largest key skip files and zones, which
/// is cheap enough to be done without `bounds` too.
#[must_use]
pub fn join_key_hint(column: Column, filter: Arc<KeyFilter>, bounds: bool) -> Arc<dyn PhysicalExpr> {
    Arc::new(JoinKeyHint { key: Arc::new(column), filter: SharedFilter(filter), bounds })
}

/// A filter that is compared by identity.
#[derive(Debug, Clone)]
struct SharedFilter(Arc<KeyFilter>);

impl PartialEq for SharedFilter {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SharedFilter {}

impl Hash for SharedFilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

impl Display for SharedFilter {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("join keys")
    }
}

/// See [`join_key_hint`].
#[derive(Debug, Clone, Eq)]
pub(super) struct JoinKeyHint {
    key: Arc<dyn PhysicalExpr>,
    filter: SharedFilter,
    bounds: bool,
}

// Derived, this would move the key out of its reference (rust-lang/rust#78808).
impl PartialEq for JoinKeyHint {
    fn eq(&self, other: &Self) -> bool {
        self.key.eq(&other.key) && self.filter == other.filter && self.bounds == other.bounds
    }
}

impl Hash for JoinKeyHint {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
        self.filter.hash(state);
        self.bounds.hash(state);
    }
}

impl JoinKeyHint {
    /// The table's column, by index, and the keys that it is tested against.
    pub(super) fn column_and_keys(&self) -> Option<(usize, Arc<KeyFilter>)> {
        Some((self.key.downcast_ref::<Column>()?.index(), Arc::clone(&self.filter.0)))
    }
}

impl Display for JoinKeyHint {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} IN {}", self.key, self.filter)
    }
}

impl PhysicalExpr for JoinKeyHint {
    fn return_field(&self, _: &Schema) -> DFResult<FieldRef> {
        Ok(Arc::new(Field::new("in_join_keys", DataType::Boolean, false)))
    }

    /// Outside the scan the join itself is the cheaper test.
    fn evaluate(&self, _: &RecordBatch) -> DFResult<ColumnarValue> {
        Ok(ColumnarValue::Scalar(ScalarValue::Boolean(Some(true))))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.key]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> DFResult<Arc<dyn PhysicalExpr>> {
        match (children.pop(), children.is_empty()) {
            (Some(key), true) => Ok(Arc::new(Self { key, ..self.as_ref().clone() })),
            _ => internal_err!("{self} has one input"),
        }
    }

    fn fmt_sql(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}
