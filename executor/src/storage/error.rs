//! The storage engine's errors in Ancho's kinds.
use ancho_core::{
    error::{Condition, Error, ErrorKind},
    limits::too_large,
};
use datafusion::error::DataFusionError;

/// The error of a request that found no descriptor for a file. Nothing is damaged, and others close theirs soon.
pub(crate) fn out_of_descriptors(doing: &str, error: &dyn std::fmt::Display) -> Error {
    Error::unavailable(format!(
        "{doing}: {error}; the executor may have {} files open: try again, or raise that limit (`ulimit -n`, LimitNOFILE)",
        cayenne::descriptor_limit()
    ))
}

/// Kind and text of an engine error; `doing` says which request met it.
pub(crate) fn from_storage(doing: &str, error: cayenne::Error) -> Error {
    use cayenne::Error as E;
    if let Some(refused) = refused_rows(&error) {
        return refused;
    }
    if error.is_out_of_descriptors() {
        return out_of_descriptors(doing, &error);
    }
    let kind = match &error {
        full if full.is_disk_full() => ErrorKind::Exhausted,
        outage if cayenne::is_cold_unavailable(outage) => ErrorKind::Unavailable,
        E::ColdFileCorrupt { .. } => ErrorKind::Corrupt,
        E::MemoryBound { .. } => {
            let help = "raise cayenne_memory_limit_mb, or use `mode: file`; rows that are deleted give their room back \
                        when the versions that have them expire";
            return Error::new(ErrorKind::Exhausted, format!("{error}: {help}"));
        }
        E::PoolTooSmall { .. } => {
            return too_large(format!("{doing}: {error}; use fewer columns, or raise the executors' --memory"));
        }
        E::OutOfMemory { .. } => ErrorKind::Exhausted,
        E::VersionExpired { .. } | E::VersionNotYetHere { .. } | E::SchemaChanged { .. } => ErrorKind::StaleRoute,
        E::UnsupportedType { .. }
        | E::BadSchema { .. }
        | E::BadOption { .. }
        | E::SchemaChangeRefused { .. }
        | E::SchemaMismatch { .. }
        | E::BadKey { .. }
        | E::NoKey { .. }
        | E::ValueOutOfRange { .. } => ErrorKind::Invalid,
        E::Format { .. } | E::ManifestFormat { .. } | E::KeyEncoding { .. } => ErrorKind::Unsupported,
        E::WriteConflict { is_key_taken: true, .. } => {
            return Error::conflict(format!("{doing}: {error}")).with_taken_key();
        }
        E::WriteInProgress { .. }
        | E::WriteSealed { .. }
        | E::VersionConflict { .. }
        | E::WriteConflict { .. }
        | E::FilesChanged { .. } => ErrorKind::Conflict,
        E::NoVersionAt { .. } => ErrorKind::NotFound,
        // Nothing of a broken write becomes visible: it can be started again.
        E::InUse { .. } | E::Closed { .. } | E::WriterBroken { .. } | E::CopyFailed { .. } => ErrorKind::Unavailable,
        E::DataFusion(_) => {
            let E::DataFusion(inner) = error else { return Error::internal(doing) };
            return Error::from(inner).context(doing);
        }
        damaged if damaged.is_damage() => ErrorKind::Corrupt,
        _ => ErrorKind::Internal,
    };
    Error::new(kind, format!("{doing}: {error}"))
}

/// What went wrong while stored rows were read, in Ancho's kinds.
pub(crate) fn failure(table: &str, error: DataFusionError) -> DataFusionError {
    failure_as(table, error, |error| error)
}

pub(crate) fn failure_as(table: &str, error: DataFusionError, told: impl FnOnce(Error) -> Error) -> DataFusionError {
    if cayenne::is_out_of_descriptors(&error) {
        return out_of_descriptors(&format!("reading table {table}"), &error).into();
    }
    if cayenne::is_cold_unavailable(&error) {
        return Error::unavailable(format!("reading table {table}: {}", error.find_root())).into();
    }
    match error {
        DataFusionError::External(source) => match source.downcast::<cayenne::Error>() {
            Ok(storage) => told(from_storage(&format!("reading table {table}"), *storage)).into(),
            // The file was valid when it was verified after the read, so it may have been repaired in between.
            Err(source) if is_io(&*source) => told(Error::internal(format!("reading table {table}: {source}"))).into(),
            Err(source) => DataFusionError::External(source),
        },
        other => other,
    }
}

fn is_io(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source()).any(|cause| cause.is::<std::io::Error>())
}

/// What the rows of a statement break, told without where they were to be stored.
fn refused_rows(error: &cayenne::Error) -> Option<Error> {
    use cayenne::Error as E;
    let (condition, text) = match error {
        E::DuplicateKey { place, key, within } => {
            let who = if *within { "two rows would get the key" } else { "another row has the key" };
            let text = format!("table {}: {who} {key}; nothing was changed", place.table);
            return Some(Error::invalid(text).with(Condition::DuplicateKey).with_taken_key());
        }
        E::NullInKey { place, column, .. } => {
            let text = format!(
                "column {column} of table {} is in the primary key, and a row has NULL there; give it a value",
                place.table
            );
            (Condition::NotNull, text)
        }
        E::NullInColumn { place, column, .. } => {
            let text = format!(
                "column {column} of table {} is declared NOT NULL, and a row has NULL there; give it a value",
                place.table
            );
            (Condition::NotNull, text)
        }
        _ => return None,
    };
    Some(Error::invalid(text).with(condition))
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Arc};

    use super::*;

    #[test]
    fn a_failed_read_of_a_repaired_file_can_be_made_retryable() {
        let kind = |cause: DataFusionError| {
            let error = DataFusionError::External(Box::new(cause));
            Error::from(failure_as("t", error, |error| Error::unavailable(error.message))).kind
        };
        assert_eq!(kind(DataFusionError::IoError(io::ErrorKind::InvalidData.into())), ErrorKind::Unavailable);
        assert_ne!(kind(DataFusionError::Execution("a bad value".into())), ErrorKind::Unavailable);
    }

    #[test]
    fn a_lack_of_descriptors_is_retryable_and_names_the_limit() {
        let lack = || io::Error::from(nix::errno::Errno::EMFILE);
        let opening = from_storage("staging", cayenne::Error::Io { action: "open", path: "f".into(), source: lack() });
        for told in [opening, Error::from(failure("t", DataFusionError::IoError(lack())))] {
            assert_eq!(told.kind, ErrorKind::Unavailable, "{told}");
            assert!(told.message.contains(&format!("may have {} files open", cayenne::descriptor_limit())), "{told}");
        }
    }

    #[test]
    fn kinds_tell_callers_what_to_do() {
        let place = Arc::new(cayenne::Place { table: "t".into(), partition: "3".into() });
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        let kind = |error| from_storage("staging", error).kind;
        let range = cayenne::Error::ValueOutOfRange { place: place.clone(), column: "c".into(), detail: "x".into() };
        assert_eq!(kind(range), ErrorKind::Invalid);
        let twice = cayenne::Error::DuplicateKey { place: place.clone(), key: "(7)".into(), within: false };
        let null = cayenne::Error::NullInKey { place: place.clone(), column: "k".into(), nulls: 2 };
        for (error, state, text) in [(twice, "23505", "key (7)"), (null, "23502", "column k of table t")] {
            let told = from_storage("staging", error);
            assert!(told.sqlstate() == state && told.message.contains(text), "{told}");
            assert!(!told.message.contains("staging") && !told.message.contains("partition"), "{told}");
        }
        let broken = cayenne::Error::WriterBroken { place, write_id: uuid::Uuid::new_v4() };
        assert!(kind(broken).retryable());
        let io = cayenne::Error::Io { action: "write", path: "f".into(), source: full() };
        assert_eq!(kind(io), ErrorKind::Exhausted);
        let deep = DataFusionError::IoError(full());
        assert_eq!(kind(cayenne::Error::DataFusion(deep)), ErrorKind::Exhausted);
    }
}
