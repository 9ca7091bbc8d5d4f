//! Dropping files by their statistics in the metastore, before they are opened.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ancho_types::json_paths::is_path;
use arrow::datatypes::SchemaRef;
use datafusion::common::pruning::PrunableStatistics;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_optimizer::pruning::PruningPredicateBuilder;

use crate::error::Result;
use crate::scan::blocks::prune_by_range;
use crate::scan::reader::PinnedFile;

/// For each file whether it can hold a row that satisfies all predicates.
pub(crate) fn prune(
    files: &[PinnedFile],
    predicates: &[Arc<dyn PhysicalExpr>],
    schema: &SchemaRef,
) -> Result<Vec<bool>> {
    let mut keep = vec![true; files.len()];
    if files.is_empty() || predicates.is_empty() {
        return Ok(keep);
    }
    let mut groups = None;
    // One by one: a predicate that cannot be turned into one about bounds must not keep the others from working.
    for predicate in predicates {
        // Only their zone maps have bounds.
        if collect_columns(predicate).iter().any(|column| is_path(column.name())) {
            continue;
        }
        // The usual case needs no rewritten predicate and no arrays of statistics.
        if let Some(possible) = prune_by_range(files, predicate, schema) {
            keep.iter_mut().zip(possible).for_each(|(keep, possible)| *keep &= possible);
            continue;
        }
        let Ok(pruning) =
            PruningPredicateBuilder::new().with_file_schema(Arc::clone(schema)).try_build(Arc::clone(predicate))
        else {
            continue;
        };
        for (members, statistics) in groups.get_or_insert_with(|| by_known_bounds(files, predicates, schema)).iter() {
            match pruning.prune(statistics) {
                Ok(possible) => members.iter().zip(possible).for_each(|(file, possible)| keep[*file] &= possible),
                Err(error) => tracing::debug!(%predicate, %error, "no pruning with this predicate"),
            }
        }
    }
    Ok(keep)
}

/// The positions and statistics of files that have bounds for the same tested columns. DataFusion drops the bounds of a
/// column for all files if one lacks them, as a file of NULLs does.
fn by_known_bounds(
    files: &[PinnedFile],
    predicates: &[Arc<dyn PhysicalExpr>],
    schema: &SchemaRef,
) -> Vec<(Vec<usize>, PrunableStatistics)> {
    let tested = predicates.iter().flat_map(collect_columns);
    let tested: BTreeSet<usize> = tested.filter_map(|column| schema.index_of(column.name()).ok()).collect();
    let mut groups = HashMap::<Vec<[Option<bool>; 2]>, Vec<usize>>::new();
    for (position, file) in files.iter().enumerate() {
        let columns = tested.iter().filter_map(|column| file.entry.statistics().column_statistics.get(*column));
        let known = columns.map(|column| [column.min_value.is_exact(), column.max_value.is_exact()]);
        groups.entry(known.collect()).or_default().push(position);
    }
    let with_statistics = |members: Vec<usize>| {
        let statistics = members.iter().map(|file| Arc::clone(files[*file].entry.statistics())).collect();
        (members, PrunableStatistics::new(statistics, Arc::clone(schema)))
    };
    groups.into_values().map(with_statistics).collect()
}
