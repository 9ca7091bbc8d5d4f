//! The bounds of a file's zones, for judging the order of its rows without reading them.

use datafusion::common::ScalarValue;

use super::file::BlockFile;
use crate::error::Result;
use crate::partition::pin::PinnedVersion;
use crate::scan::reader::PinnedFile;
use crate::state::VisibleFile;

/// For each column, the minimum and maximum of those of the `zones` that have both. Without a zone map they are the file's.
pub(crate) async fn zone_bounds(
    pin: &PinnedVersion,
    entry: &VisibleFile,
    columns: &[usize],
    zones: &[usize],
) -> Result<Vec<Vec<(ScalarValue, ScalarValue)>>> {
    let mut file = BlockFile::alone(PinnedFile::new(pin, entry), columns).await?;
    file.load_zone_maps(columns).await?;
    let bounds = |column: usize, zone: usize| match file.zone_map(column) {
        Some(map) => map.values_of(zone).filter(|(min, max)| !min.is_null() && !max.is_null()),
        None => entry.summary().columns.get(column).and_then(|known| known.min.clone().zip(known.max.clone())),
    };
    Ok(columns.iter().map(|column| zones.iter().filter_map(|zone| bounds(*column, *zone)).collect()).collect())
}
