//! Runs the kernel, which blocks, on the table's object store.
use std::{num::NonZeroUsize, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    object_stores::store_error,
};
use delta_kernel::{
    Engine, EngineData, EvaluationHandler, FileDataReadResultIterator, FileMeta, FileSize, JsonHandler, KernelError,
    KernelResult, KernelResultIteratorStatic, ParquetFooter, ParquetHandler, PredicateRef, StorageHandler,
    schema::SchemaRef,
};
use delta_kernel_default_engine::DefaultEngineBuilder;
use percent_encoding::percent_decode_str;
use url::{Position, Url};

use crate::lake::{blocking, storage::Storage};

/// Log files that are fetched at once.
const READ_AHEAD: NonZeroUsize = NonZeroUsize::MIN.saturating_add(31);

/// The engine has a thread of its own and joins it when dropped, so it never leaves the blocking thread.
pub(super) async fn with_engine<T: Send + 'static>(
    storage: &Storage,
    work: impl FnOnce(&dyn Engine) -> Result<T> + Send + 'static,
) -> Result<T> {
    let storage = storage.clone();
    blocking(move || {
        let engine = DefaultEngineBuilder::new(Arc::clone(&storage.store)).with_buffer_size(READ_AHEAD).build();
        work(&Confined { engine: Arc::new(engine), storage })
    })
    .await
}

/// The URL with its path decoded, as [`Storage`] takes it.
pub(super) fn location_of(url: &Url) -> Result<String> {
    let path = percent_decode_str(url.path()).decode_utf8();
    let path = path.map_err(|_| Error::invalid(format!("the path {} is not UTF-8", url.path())))?;
    Ok(format!("{}{path}", &url[..Position::BeforePath]))
}

pub(super) fn kernel_error(error: KernelError) -> Error {
    match error {
        KernelError::Backtraced { source, .. } => kernel_error(*source),
        KernelError::ObjectStore(cause) => store_error("the Delta log cannot be read", &cause),
        KernelError::EmptyLog | KernelError::InvalidTableLocation(_) | KernelError::FileNotFound(_) => {
            Error::not_found(error.to_string())
        }
        KernelError::Unsupported(cause) => Error::unsupported(format!("the table is not supported: {cause}")),
        other => {
            // The store's errors also arrive wrapped in those of Arrow and Parquet.
            let first: &(dyn std::error::Error + 'static) = match &other {
                KernelError::Arrow(cause) => cause,
                other => other,
            };
            let mut causes = std::iter::successors(Some(first), |cause| (*cause).source());
            match causes.find_map(|cause| cause.downcast_ref::<object_store::Error>()) {
                Some(cause) => store_error("the Delta log cannot be read", cause),
                None => Error::invalid(format!("the Delta log is corrupt or incomplete: {other}")),
            }
        }
    }
}

/// Keeps the sidecar files of checkpoints in the table's storage. The default engine would fetch an HTTP URL with a
/// client of its own.
#[derive(Clone)]
struct Confined {
    engine: Arc<dyn Engine>,
    storage: Storage,
}

impl Confined {
    fn check(&self, file: &FileMeta) -> KernelResult<()> {
        let key = location_of(&file.location).and_then(|location| self.storage.key(&location));
        key.map(drop).map_err(|error| KernelError::Unsupported(error.message))
    }
}

impl Engine for Confined {
    fn evaluation_handler(&self) -> Arc<dyn EvaluationHandler> {
        self.engine.evaluation_handler()
    }

    fn storage_handler(&self) -> Arc<dyn StorageHandler> {
        self.engine.storage_handler()
    }

    fn json_handler(&self) -> Arc<dyn JsonHandler> {
        self.engine.json_handler()
    }

    fn parquet_handler(&self) -> Arc<dyn ParquetHandler> {
        Arc::new(self.clone())
    }
}

impl ParquetHandler for Confined {
    fn read_parquet_files(
        &self,
        files: &[FileMeta],
        physical_schema: SchemaRef,
        predicate: Option<PredicateRef>,
    ) -> KernelResult<FileDataReadResultIterator> {
        files.iter().try_for_each(|file| self.check(file))?;
        self.engine.parquet_handler().read_parquet_files(files, physical_schema, predicate)
    }

    fn read_parquet_footer(&self, file: &FileMeta) -> KernelResult<ParquetFooter> {
        self.check(file)?;
        self.engine.parquet_handler().read_parquet_footer(file)
    }

    fn write_parquet_file(&self, _: Url, _: KernelResultIteratorStatic<Box<dyn EngineData>>) -> KernelResult<FileSize> {
        Err(KernelError::Unsupported("sources are only read".to_owned()))
    }
}
