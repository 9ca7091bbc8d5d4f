//! The distinct counts of JSON paths, which a plan has as calls at first, and as scan columns once it is finished.
use std::collections::{BTreeMap, BTreeSet};

use ancho_control::state::Table;
use ancho_core::tree::Tree;
use ancho_semantics::functions::json::ConstantPath;
use ancho_types::json_paths::{PathColumn, is_json};
use datafusion::{
    common::{Column, tree_node::TreeNodeRecursion},
    logical_expr::{Expr, LogicalPlan},
};

/// The files of a smaller table keep no statistics.
const MIN_ROWS: u64 = 32_768;

/// The position of a `JSON` column, and the keys.
pub(super) type Path = (usize, Vec<String>);

/// What the executors have answered. It is 0 for a path that they know nothing of.
#[derive(Debug, Clone, Default)]
pub(super) struct PathCounts(pub(super) BTreeMap<Path, f64>);

impl PathCounts {
    pub(super) fn distinct(&self, path: &Path) -> Option<f64> {
        self.0.get(path).copied().filter(|count| *count > 0.0)
    }

    pub(super) fn bytes(&self) -> usize {
        let keys = self.0.keys().flat_map(|(_, keys)| keys);
        self.0.len() * size_of::<(Path, f64)>() + keys.map(|key| size_of::<String>() + key.len()).sum::<usize>()
    }
}

/// The column and the keys of a `->>`.
pub(super) fn of_call(expr: &Expr) -> Option<(&Column, Vec<String>)> {
    let path = ConstantPath::of(expr).filter(|path| path.is_text && !path.keys.is_empty())?;
    Some((path.document.try_as_col()?, path.keys))
}

/// All paths that a plan reads, by the names of their columns.
pub(super) fn of_plan(plan: &LogicalPlan) -> Vec<PathColumn> {
    let (mut stack, mut found) = (vec![plan], Vec::new());
    while let Some(node) = stack.pop() {
        if let LogicalPlan::TableScan(scan) = node {
            found.extend(scan.source.schema().fields().iter().filter_map(|field| PathColumn::of(field.name())));
        }
        // The closure cannot fail.
        let _ = node.apply_expressions(|root| {
            root.apply(|expr| {
                found.extend(of_call(expr).map(|(column, keys)| PathColumn::text(&column.name, keys)));
                Ok(TreeNodeRecursion::Continue)
            })
        });
        stack.extend(node.inputs());
    }
    found
}

/// Those of them that may be counted in a table.
pub(super) fn in_table(paths: &[PathColumn], table: &Table) -> BTreeSet<Path> {
    paths.iter().filter(|_| table.rows() >= MIN_ROWS).filter_map(|path| position(path, table)).collect()
}

pub(super) fn position(path: &PathColumn, table: &Table) -> Option<Path> {
    let (column, field) = table.schema.0.column_with_name(&path.column)?;
    is_json(field).then(|| (column, path.keys.clone()))
}
