//! Of which kind an error is: what it means to whoever asked.

use std::path::PathBuf;

use datafusion::error::DataFusionError;
use rustix::io::Errno;

use super::Error;

impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        match error {
            Error::DataFusion(inner) => inner,
            other => DataFusionError::External(Box::new(other)),
        }
    }
}

/// Whether an error or one of its causes says that the process or the system may open no more files.
pub fn is_out_of_descriptors(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source())
        .filter_map(|error| error.downcast_ref::<std::io::Error>())
        .any(|error| Errno::from_io_error(error).is_some_and(|errno| errno == Errno::MFILE || errno == Errno::NFILE))
}

/// Whether an error or one of its causes is [`Error::ColdUnavailable`].
pub fn is_cold_unavailable(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source()).any(|error| {
        // An I/O error skips what it wraps when asked for its source.
        let wrapped = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        let own = error.downcast_ref::<Error>().or_else(|| wrapped?.downcast_ref::<Error>());
        matches!(own, Some(Error::ColdUnavailable { .. }))
    })
}

impl Error {
    /// Whether the same request can succeed later without anybody repairing something.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Error::VersionExpired { .. }
                | Error::VersionNotYetHere { .. }
                | Error::VersionConflict { .. }
                | Error::WriteConflict { .. }
                | Error::FilesChanged { .. }
                | Error::WriteInProgress { .. }
                | Error::InUse { .. }
                | Error::SchemaChanged { .. }
                | Error::DiskAlmostFull { .. }
                | Error::NoRoomForCopy { .. }
                | Error::CopyFailed { .. }
                | Error::OutOfMemory { .. }
        ) || self.is_out_of_descriptors()
            || is_cold_unavailable(self)
    }

    /// Whether the process or the system may open no more files, whichever layer noticed.
    pub fn is_out_of_descriptors(&self) -> bool {
        is_out_of_descriptors(self)
    }

    /// Whether the disk is full, whichever layer noticed.
    pub fn is_disk_full(&self) -> bool {
        if matches!(self, Error::DiskAlmostFull { .. } | Error::NoRoomForCopy { .. }) {
            return true;
        }
        let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(self);
        while let Some(error) = cause {
            if error.downcast_ref::<std::io::Error>().is_some_and(|io| io.kind() == std::io::ErrorKind::StorageFull) {
                return true;
            }
            if let Some(rusqlite::Error::SqliteFailure(failure, _)) = error.downcast_ref()
                && failure.code == rusqlite::ErrorCode::DiskFull
            {
                return true;
            }
            cause = error.source();
        }
        false
    }

    /// Whether the data is in a format of another build. It may be intact, so it must not be repaired or replaced.
    pub fn is_unsupported_format(&self) -> bool {
        // No format has the number 0, which stands for a missing one.
        matches!(
            self,
            Error::Format { found: 1.., .. }
                | Error::ManifestFormat { found: 1.., .. }
                | Error::KeyEncoding { found: 1.., .. }
        )
    }

    /// Whether data that was acknowledged is gone or wrong.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Error::FileMissing { .. }
                | Error::FileLength { .. }
                | Error::FileDamaged { .. }
                | Error::VectorDamaged { .. }
                | Error::MetastoreDamaged { .. }
                | Error::ManifestDamaged { .. }
                | Error::CopyDamaged { .. }
        )
    }

    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>, source: std::io::Error) -> Self {
        Error::Io { action, path: path.into(), source }
    }
}
