//! Reads a range of a data file, checked, from wherever the file is.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::Partition;
use super::remote::RemoteReader;
use super::tail::TailReader;
use super::verify::verify_file;
use crate::file::checked::CheckedFile;
use crate::file::data_file::DataFile;

/// Bytes of a data file of a partition.
pub(crate) async fn read_file(partition: Partition, file: Arc<DataFile>, range: Range<u64>) -> io::Result<Bytes> {
    let mut remote = file.remote();
    let mut local = Err(io::ErrorKind::NotFound.into());
    if remote.is_none() {
        // It may go cold or be evicted at any time.
        local = read_local(partition.clone(), Arc::clone(&file), range.clone()).await;
        remote = file.remote().filter(|_| local.is_err());
    }
    if let Some(remote) = remote {
        let reader = RemoteReader::open(&partition.inner, &file, remote).await.map_err(io::Error::other)?;
        return Box::pin(reader.read(range)).await.map(|(bytes, _)| bytes).map_err(io::Error::other);
    }
    let Some(cold) = file.cold().filter(|_| local.is_err()) else { return local };
    let read = super::cold::read(&partition.inner, &file, cold, range).await;
    read.map_err(|failure| io::Error::other(failure.into_error(&partition.inner, &file)))
}

async fn read_local(partition: Partition, file: Arc<DataFile>, range: Range<u64>) -> io::Result<Bytes> {
    if file.in_tail {
        let length = length(&range)?;
        let whole = TailReader { partition, file }.bytes().await?;
        let start = usize::try_from(range.start).map_err(io::Error::other)?;
        let wanted = whole.as_slice().get(start..).and_then(|rest| rest.get(..length));
        return wanted.map(Bytes::copy_from_slice).ok_or_else(|| io::ErrorKind::UnexpectedEof.into());
    }
    let read = move || {
        let read = CheckedFile::open(&file).and_then(|checked| checked.read(range.start, length(&range)?));
        // The partition is to know of its damage, and not only whoever copies it.
        read.map_err(|error| match verify_file(&partition.inner, &file) {
            Err(damage) => io::Error::new(error.kind(), damage),
            Ok(_) => error,
        })
    };
    tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
}

pub(crate) fn length(range: &Range<u64>) -> io::Result<usize> {
    usize::try_from(range.end.saturating_sub(range.start)).map_err(io::Error::other)
}
