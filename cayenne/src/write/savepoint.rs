//! Puts the write of a savepoint back in the place of the one that absorbed it.

use std::sync::Arc;

use uuid::Uuid;

use super::staged_writer::new_write;
use crate::error::Result;
use crate::file::data_file::DataFile;
use crate::format::layout;
use crate::metastore::Metastore;
use crate::partition::Inner;
use crate::state::Staged;

/// Returns the files that only the `later` write had.
pub(super) fn revert(
    inner: &Arc<Inner>,
    metastore: &mut Metastore,
    later: Uuid,
    (write_id, write): (Uuid, Staged),
) -> Result<Vec<Arc<DataFile>>> {
    let files = inner.state.lock().staged().get(&later).map(|later| later.files.clone()).unwrap_or_default();
    let dropped: Vec<_> = files.into_iter().skip(write.files.len()).collect();
    let names: Vec<String> = dropped.iter().map(|file| layout::file_name(file.id)).collect();
    let committed = metastore.seal_without(&new_write(write_id, &write, &[], Some(later)), &names)?;
    {
        let mut state = inner.state.lock();
        state.discard(later);
        state.seal(write_id, write);
    }
    inner.make_durable(committed)?;
    Ok(dropped)
}
