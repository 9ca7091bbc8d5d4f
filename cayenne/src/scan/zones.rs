//! Counts the zones that a scan's conditions exclude. The file format skips them without telling, so its zone maps are asked a
//! second time, and only for those who want to know.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileOpenFuture, FileOpener, FileSource};
use datafusion::error::Result as DFResult;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::metrics::{Count, MetricBuilder};
use futures::FutureExt;
use vortex::error::VortexResult;
use vortex::expr::Expression;
use vortex::file::OpenOptionsSessionExt;
use vortex::mask::Mask;
use vortex_datafusion::convert::ExpressionConverter;

use super::convert::ExactConverter;
use super::reader::PinnedFile;
use crate::cache::column_block::ZONE_ROWS;
use crate::format::session::read_session;

/// Opens files as another opener does, and counts their zones.
pub(super) struct ZoneCounter {
    opener: Arc<dyn FileOpener>,
    predicate: Option<Arc<dyn PhysicalExpr>>,
    schema: SchemaRef,
    /// Zones, those that are excluded, and their rows.
    counts: [Count; 3],
}

impl ZoneCounter {
    pub(super) fn new(opener: Arc<dyn FileOpener>, source: &dyn FileSource, stream: usize) -> Self {
        let counts = ["zones_total", "zones_pruned", "zone_rows_pruned"]
            .map(|name| MetricBuilder::new(source.metrics()).counter(name, stream));
        Self { opener, predicate: source.filter(), schema: Arc::clone(source.table_schema().file_schema()), counts }
    }
}

impl FileOpener for ZoneCounter {
    fn open(&self, file: PartitionedFile) -> DFResult<FileOpenFuture> {
        // A file that is cut over several streams is counted with its first piece.
        let first = file.range.as_ref().is_none_or(|range| range.start == 0);
        let pinned = file.extension::<PinnedFile>().filter(|_| first).cloned();
        let opening = self.opener.open(file)?;
        let Some(pinned) = pinned else { return Ok(opening) };
        let converter = ExactConverter::new(read_session());
        let parts = self.predicate.iter().flat_map(split_conjunction);
        let conditions: Vec<_> =
            parts.filter_map(|part| converter.try_convert(part, &self.schema).ok().flatten()).collect();
        let [total, pruned, rows] = self.counts.clone();
        Ok(async move {
            // Of a file that cannot be read the scan itself tells.
            if let Ok(kept) = kept_rows(&pinned, conditions).await {
                total.add(kept.len().div_ceil(ZONE_ROWS));
                pruned.add(kept.false_count().div_ceil(ZONE_ROWS));
                rows.add(kept.false_count());
            }
            opening.await
        }
        .boxed())
    }
}

async fn kept_rows(pinned: &PinnedFile, conditions: Vec<Expression>) -> VortexResult<Mask> {
    let bytes = pinned.reader(read_session()).map_err(std::io::Error::other)?;
    let file = read_session().open_options().open(bytes).await?;
    let (reader, rows) = (file.layout_reader()?, 0..file.row_count());
    let mut kept = Mask::new_true(usize::try_from(rows.end)?);
    for condition in conditions {
        // It may be about a column that this file has in another form, or not at all.
        let Ok(bound) = condition.bind(file.dtype()) else { continue };
        let passed = reader.pruning_evaluation(&rows, &bound.optimize_recursive()?, kept.clone())?.await?;
        kept = &kept & &passed;
    }
    Ok(kept)
}
