//! Reads rows of one file by position, whether or not a version has deleted them.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use roaring::RoaringTreemap;

use super::facts::Pruning;
use super::reader::PinnedFile;
use super::{Mode, Predicates, ScanRequest, blocks, prune, stored};
use crate::error::Result;
use crate::partition::pin::PinnedVersion;
use crate::state::VisibleFile;

/// The rows at these positions that pass the request's predicates. Secondary indexes are not used: they may lack deleted rows.
pub(crate) fn scan_positions(
    pin: &PinnedVersion,
    entry: &VisibleFile,
    positions: RoaringTreemap,
    request: &ScanRequest,
) -> Result<Arc<dyn ExecutionPlan>> {
    let (table, predicates) = (&pin.view().schema, Predicates::split(&request.predicates));
    let whole = VisibleFile::new(&entry.file, entry.sequence, table);
    let mut files = vec![PinnedFile::rows(pin, &whole, positions)];
    let keep = prune::prune(&files, &predicates.exact, &table.logical)?;
    let stored = stored(&files, &keep);
    files.retain(|_| keep.contains(&true));
    let pruned = 1 - files.len();
    let pruning = Pruning { total: 1, pruned, rows_by_key: None, key: None, stored, lookup: None };
    blocks::plan(Mode::Encoded, pin, table, files, pruning, predicates, request)
}
