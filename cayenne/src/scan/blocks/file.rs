//! The column blocks of one data file: from the cache, or decoded from the file and cached.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field};
use datafusion::error::{DataFusionError, Result};
use vortex::array::VortexSessionExecute;
use vortex::array::stream::ArrayStreamExt;
use vortex::arrow::ArrowSessionExt;
use vortex::dtype::DType;
use vortex::error::VortexResult;
use vortex::expr::{get_item, root};
use vortex::file::{OpenOptionsSessionExt, VortexFile};
use vortex::io::VortexReadAt;

use super::condition::{Summary, stored_integer};
use crate::cache::column_block::{BLOCK_ROWS, Bounds, ColumnBlock, ZONE_ROWS};
use crate::cache::segments::{Key, Piece};
use crate::format::session::read_session;
use crate::scan::evolve::adapt;
use crate::scan::reader::{LocalReaderFactory, PinnedFile};
use crate::scan::source::named;

/// The bounds of a column in a file's statistics, deleted rows included.
pub(super) fn file_bounds(file: &PinnedFile, column: usize) -> Option<Bounds> {
    let statistics = file.entry.statistics().column_statistics.get(column)?;
    let min = i64::try_from(stored_integer(statistics.min_value.get_value()?)?).ok()?;
    let max = i64::try_from(stored_integer(statistics.max_value.get_value()?)?).ok()?;
    Some(Bounds { min, max, has_nulls: statistics.null_count.get_value() != Some(&0) })
}

impl Summary for PinnedFile {
    fn bounds(&self, column: usize) -> Option<Bounds> {
        file_bounds(self, column)
    }
}

/// See the module. The file is opened at the first miss.
pub(super) struct BlockFile {
    pub(super) pinned: PinnedFile,
    modified: Option<SystemTime>,
    readers: Arc<LocalReaderFactory>,
    opened: Option<VortexFile>,
}

impl BlockFile {
    /// Fails if the file is missing or has another length, also where its blocks are cached.
    pub(super) async fn new(pinned: PinnedFile, readers: Arc<LocalReaderFactory>) -> Result<Self> {
        let file = &pinned.entry.file;
        match if file.in_tail { Ok(None) } else { pinned.pin.inner().check_length(file) } {
            Ok(modified) => Ok(Self { pinned, modified, readers, opened: None }),
            // This also marks the partition as corrupt, which gets it replaced.
            Err(error) => Err(named(error.into(), pinned).await),
        }
    }

    /// The rows of a zone, by their position in the file.
    pub(super) fn zone_rows(&self, zone: u64) -> Range<u64> {
        zone * ZONE_ROWS as u64..((zone + 1) * ZONE_ROWS as u64).min(self.pinned.entry.file.summary.rows)
    }

    /// A block of the column that the file stores as `field`, and whether it was cached.
    pub(super) async fn block(&mut self, field: &Field, block: u64) -> Result<(Arc<ColumnBlock>, bool)> {
        let file = Arc::clone(&self.pinned.entry.file);
        let column = file.schema.stored.index_of(field.name())?;
        let key = Key::Column { file: file.id, modified: self.modified, column, block };
        let cache = Arc::clone(self.pinned.pin.inner().options.cache.segments());
        if let Some(Piece::Column(values)) = cache.get(key).await {
            return Ok((values, true));
        }
        let rows = block * BLOCK_ROWS as u64..((block + 1) * BLOCK_ROWS as u64).min(file.summary.rows);
        let values = match self.decode(field, rows).await {
            Ok(zones) => Arc::new(ColumnBlock::new(zones)?),
            Err(error) => return Err(named(error, self.pinned.clone()).await),
        };
        cache.put(key, Piece::Column(Arc::clone(&values))).await;
        Ok((values, false))
    }

    async fn decode(&mut self, field: &Field, rows: Range<u64>) -> Result<Vec<ArrayRef>> {
        let name = self.pinned.entry.file.name.clone();
        let failed = |error: vortex::error::VortexError| {
            DataFusionError::External(Box::new(error.with_context(format!("Failed to read Vortex file: {name}"))))
        };
        let file = match self.opened.take() {
            Some(file) => file,
            None => {
                let bytes = self.readers.counted(&self.pinned, read_session())?;
                open(bytes, self.pinned.entry.file.summary.bytes).await.map_err(failed)?
            }
        };
        let zones = decode_zones(self.opened.insert(file), field, rows).await.map_err(failed)?;
        Ok(zones.iter().map(|zone| adapt(zone, field)).collect::<Result<_, _>>()?)
    }
}

async fn open(bytes: Arc<dyn VortexReadAt>, size: u64) -> VortexResult<VortexFile> {
    Ok(read_session().open_options().with_file_size(size).open(bytes).await?.with_caching())
}

async fn decode_zones(file: &VortexFile, field: &Field, rows: Range<u64>) -> VortexResult<Vec<ArrayRef>> {
    let expected = usize::try_from(rows.end - rows.start)?;
    let column = get_item(field.name().as_str(), root()).bind(file.dtype())?.optimize_recursive()?;
    let values = file.scan()?.with_projection(column).with_row_range(rows).into_array_stream()?.read_all().await?;
    vortex::error::vortex_ensure!(values.len() == expected, "a block has {} rows, not {expected}", values.len());
    let target = match (values.dtype(), field.data_type()) {
        // See `late_timestamps`.
        (DType::Primitive(..), DataType::Timestamp(..)) => field.clone().with_data_type(DataType::Int64),
        _ => field.clone(),
    };
    let (session, target) = (read_session(), target.with_nullable(true));
    let mut context = session.create_execution_ctx();
    let zone = |start: usize| {
        session.arrow().execute_arrow(
            values.slice(start..expected.min(start + ZONE_ROWS))?,
            Some(&target),
            &mut context,
        )
    };
    (0..expected).step_by(ZONE_ROWS).map(zone).collect()
}
