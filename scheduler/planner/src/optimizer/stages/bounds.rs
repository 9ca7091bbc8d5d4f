//! Leaves out the partitions that are empty, or whose committed column bounds exclude a scan's filter.
//!
//! Bounds enclose the rows of one version of a partition, and the filter has the values of one run. So this is done to the
//! finished plan of each run, and never to a cached one. By then a transaction has recorded its reads of all partitions, and
//! the guard has seen each of them on its owner.
use std::{cmp::Ordering, sync::Arc};

use ancho_control::state::{ClusterState, ColumnSummary};
use ancho_core::partition::key;
use ancho_exec::plan::{host::ScanPartition, scan::CayenneScanExec};
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    error::Result,
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr,
        expressions::{BinaryExpr, Column, InListExpr, Literal},
    },
};
use datafusion_distributed::DistributedLeafExec;

use super::{Plan, map_children};

/// Most levels of `AND` and `OR`, and most items of a list. Each comparison is made for each partition.
const MAX_DEPTH: usize = 16;
const MAX_LIST: usize = 32;

type Predicate = Arc<dyn PhysicalExpr>;

/// The plan without those partitions; the same plan if there are none. `state` is the one that the run reads.
pub(super) fn rewrite(node: &Plan, state: &ClusterState) -> Result<Plan> {
    let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() else {
        return map_children(node, &|child| rewrite(child, state));
    };
    // Removed rows are not within the bounds.
    let scan = leaf.original().downcast_ref::<CayenneScanExec>().filter(|scan| scan.changes().is_none());
    let Some((scan, table)) = scan.and_then(|scan| Some((scan, state.tables.get(&scan.source().table_id)?))) else {
        return Ok(Arc::clone(node));
    };
    // A scan of a former version may have other columns.
    let is_current = table.schema.0.fields().iter().zip(scan.source().schema.fields().iter()).all(|(a, b)| a == b);
    let predicates = scan.predicates().iter().filter(|_| is_current);
    let condition = Condition::All(predicates.map(|one| Condition::of(one, &table.schema.0, MAX_DEPTH)).collect());
    let has_key = !table.primary_key.is_empty();
    let is_needless = |read: &ScanPartition| {
        table.partitions.get(&read.partition).is_some_and(|partition| {
            // The state knows nothing of a former version's rows, or of those that a transaction has staged.
            partition.version == read.version
                && read.staged.is_none()
                && (partition.rows == 0 || condition.excludes(&partition.columns, has_key))
        })
    };
    let (mut variants, mut is_changed) = (leaf.variants().to_vec(), false);
    for variant in &mut variants {
        let fewer = variant.downcast_ref::<CayenneScanExec>().and_then(|scan| scan.without_partitions(&is_needless));
        if let Some(fewer) = fewer {
            *variant = Arc::new(fewer);
            is_changed = true;
        }
    }
    if !is_changed {
        return Ok(Arc::clone(node));
    }
    Ok(Arc::new(DistributedLeafExec::try_new(Arc::clone(leaf.original()), variants)?))
}

/// What holds for each row that passes a filter.
enum Condition<'a> {
    /// `column op value`, with the value as its canonical string.
    Compare {
        column: usize,
        data_type: &'a DataType,
        op: Operator,
        value: String,
    },
    /// Without parts, it stands for a filter of which bounds say nothing.
    All(Vec<Self>),
    Any(Vec<Self>),
}

impl<'a> Condition<'a> {
    fn of(filter: &Predicate, schema: &'a Schema, depth: usize) -> Self {
        let known = if let Some(binary) = filter.downcast_ref::<BinaryExpr>().filter(|_| depth > 0) {
            let (left, right) = (binary.left(), binary.right());
            let parts = || vec![Self::of(left, schema, depth - 1), Self::of(right, schema, depth - 1)];
            match *binary.op() {
                Operator::And => Some(Self::All(parts())),
                Operator::Or => Some(Self::Any(parts())),
                op => Self::compare(left, op, right, schema).or_else(|| Self::compare(right, op.swap()?, left, schema)),
            }
        } else if let Some(list) = filter.downcast_ref::<InListExpr>()
            && !list.negated()
            && (1..=MAX_LIST).contains(&list.list().len())
        {
            let items = list.list().iter().map(|item| Self::compare(list.expr(), Operator::Eq, item, schema));
            items.collect::<Option<Vec<_>>>().map(Self::Any)
        } else {
            None
        };
        known.unwrap_or(Self::All(Vec::new()))
    }

    fn compare(column: &Predicate, op: Operator, value: &Predicate, schema: &'a Schema) -> Option<Self> {
        let (column, value) = (column.downcast_ref::<Column>()?.index(), value.downcast_ref::<Literal>()?.value());
        let data_type = schema.fields().get(column)?.data_type();
        // Canonical strings have no unit or scale.
        if value.data_type() != *data_type {
            return None;
        }
        Some(Self::Compare { column, data_type, op, value: key::canonical_scalar(value).ok().flatten()? })
    }

    /// Whether no row within these bounds passes. A missing bound is unknown.
    fn excludes(&self, columns: &[ColumnSummary], has_key: bool) -> bool {
        match self {
            Self::All(parts) => parts.iter().any(|part| part.excludes(columns, has_key)),
            Self::Any(parts) => parts.iter().all(|part| part.excludes(columns, has_key)),
            Self::Compare { column, data_type, op, value } => columns.get(*column).is_some_and(|summary| {
                let is = |bound: Option<&str>, wanted: fn(Ordering) -> bool| {
                    bound.and_then(|bound| key::compare(bound, value, data_type)).is_some_and(wanted)
                };
                let (min, max) = trusted_bounds(summary, has_key);
                match op {
                    Operator::Eq => is(min, Ordering::is_gt) || is(max, Ordering::is_lt),
                    Operator::Lt => is(min, Ordering::is_ge),
                    Operator::LtEq => is(min, Ordering::is_gt),
                    Operator::Gt => is(max, Ordering::is_le),
                    Operator::GtEq => is(max, Ordering::is_lt),
                    _ => false,
                }
            }),
        }
    }
}

/// The smallest and largest value, if they are sure to enclose all values.
///
/// In a table with a primary key, cluster version 1 also counted the NULLs of rows that lost to stored ones. Rows with values
/// could then pass for all NULL, and be left out of the bounds. A count returns to zero only when its partition is emptied.
fn trusted_bounds(summary: &ColumnSummary, has_key: bool) -> (Option<&str>, Option<&str>) {
    if has_key && summary.nulls != Some(0) { (None, None) } else { (summary.min.as_deref(), summary.max.as_deref()) }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;
    use datafusion::{common::DFSchema, prelude::SessionContext};

    use super::*;

    #[test]
    fn only_known_bounds_exclude_a_filter() {
        let columns = [
            ("k", DataType::Int64, Some("9"), Some("20")),
            ("s", DataType::Utf8, Some("b"), Some("d")),
            ("from_five", DataType::Int64, Some("5"), None),
            ("adopted", DataType::Int64, None, None),
        ];
        let schema = Schema::new(columns.iter().map(|c| Field::new(c.0, c.1.clone(), true)).collect::<Vec<_>>());
        let bounds = columns.map(|(_, _, min, max)| ColumnSummary {
            nulls: Some(0),
            min: min.map(str::to_owned),
            max: max.map(str::to_owned),
        });
        let (context, logical) = (SessionContext::new(), DFSchema::try_from(schema.clone()).unwrap());
        let excludes = |sql: &str| {
            let filter = context.create_physical_expr(context.parse_sql_expr(sql, &logical).unwrap(), &logical);
            Condition::of(&filter.unwrap(), &schema, MAX_DEPTH).excludes(&bounds, false)
        };
        for (excluded, kept) in [
            ("k = 8", "k = 9"),
            ("k = 100", "k = 20"),
            ("k < 9", "k < 10"),
            ("k <= 8", "k <= 9"),
            ("k > 20", "k > 19"),
            ("k >= 21", "k >= 20"),
            ("9 > k", "9 < k"),
            ("k IN (1, 2, 30, 40)", "k IN (1, 2, 10, 40)"),
            ("k < 5 OR s > 'd'", "k < 5 OR s > 'c'"),
            ("k % 2 = 0 AND s = 'a'", "k % 2 = 0 OR s = 'a'"),
            ("from_five < 5", "from_five > 100"),
        ] {
            assert!(excludes(excluded) && !excludes(kept), "{excluded}; {kept}");
        }
        for kept in ["adopted = 1", "k <> 8", "k NOT IN (1, 2, 30, 40)", "NOT (k > 25)", "k IS DISTINCT FROM 8"] {
            assert!(!excludes(kept), "{kept}");
        }
    }

    #[test]
    fn with_a_primary_key_only_columns_without_nulls_have_bounds() {
        let data_type = DataType::Int64;
        let above = Condition::Compare { column: 0, data_type: &data_type, op: Operator::Gt, value: "5".to_owned() };
        let filter = Condition::All(vec![Condition::Any(vec![above])]);
        for (nulls, is_trusted) in [(Some(0), true), (Some(1), false), (None, false)] {
            let bounds = [ColumnSummary { nulls, min: Some("1".to_owned()), max: Some("5".to_owned()) }];
            assert_eq!(filter.excludes(&bounds, true), is_trusted, "{nulls:?}");
            assert!(filter.excludes(&bounds, false), "{nulls:?}");
        }
    }
}
