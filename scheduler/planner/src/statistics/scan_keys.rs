//! Keeps the selectivity of a join from counting twice, where a copy of its keys has filtered a scan below it.
use datafusion::logical_expr::{Join, LogicalPlan};

use super::profile::Profile;

/// The name of such a copy. It is the right input of a semi join, and has one column.
pub(crate) const SCAN_KEYS: &str = "__ancho_scan_keys";

/// The `output` of a semi join. If its right input is a copy, the key's values are now known to lie within those.
pub(super) fn narrowed(join: &Join, mut output: Profile, right: &Profile) -> Profile {
    if matches!(join.right.as_ref(), LogicalPlan::SubqueryAlias(copy) if copy.alias.table() == SCAN_KEYS)
        && let ([(key, _)], [copied]) = (join.on.as_slice(), right.columns.as_slice())
    {
        for position in key.column_refs().into_iter().filter_map(|key| join.left.schema().maybe_index_of_column(key)) {
            if let Some(column) = output.columns.get_mut(position) {
                column.candidates = column.candidates.min(copied.distinct);
            }
        }
    }
    output
}
