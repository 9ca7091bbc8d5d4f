//! In PostgreSQL's dialect, a merged column has the common type of both sides.
use ancho_core::dialect::folded;
use arrow::datatypes::DataType;
use datafusion::logical_expr::sqlparser::ast::{JoinConstraint, TableWithJoins};

use super::{Separate, asof_marker};

impl Separate<'_> {
    /// Whether a merged column has another type than the left side's.
    pub(super) fn widens_key(&self, left: &TableWithJoins, right: &TableWithJoins, by: &JoinConstraint) -> bool {
        if !self.is_postgresql() || asof_marker(by).is_some() {
            return false;
        }
        let Some((left, right)) = self.schema(left).zip(self.schema(right)) else { return false };
        let is_key = |name: &str| match by {
            JoinConstraint::Using(keys) => {
                keys.iter().filter_map(|key| key.0.first()?.as_ident()).any(|key| folded(key) == name)
            }
            _ => true,
        };
        left.fields().iter().filter(|own| is_key(own.name())).any(|own| {
            right.fields().iter().any(|other| other.name() == own.name() && widens(own.data_type(), other.data_type()))
        })
    }
}

fn widens(own: &DataType, other: &DataType) -> bool {
    let rank = |of: &DataType| match of {
        DataType::Timestamp(_, zone) => (1, Some(usize::from(zone.is_some()))),
        _ if of.is_decimal() => (1, None),
        _ => (if of.is_floating() { 2 } else { 0 }, of.primitive_width()),
    };
    ((own.is_numeric() && other.is_numeric()) || matches!(other, DataType::Timestamp(..))) && rank(own) < rank(other)
}
