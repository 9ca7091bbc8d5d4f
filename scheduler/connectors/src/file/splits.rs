//! Files read by the calling process, split by split: for clients that send the rows themselves.
use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    plan::file_scan::{FileScanExec, ScanFile},
    source::{Location, SourceSpec},
};
use ancho_files::Columns;
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{execution::TaskContext, physical_plan::ExecutionPlan};
use futures::{StreamExt, TryStreamExt, stream::BoxStream};

use super::{FileTable, open_all};

/// Inspected files with one schema.
#[derive(Debug)]
pub struct Splits {
    /// The columns of all batches.
    pub schema: SchemaRef,
    /// Files that are not empty.
    pub files: usize,
    /// In the order of the locations, of the paths in each, and of the rows in each file.
    pub splits: Vec<SplitReader>,
}

/// A part of a file that can be read independently.
#[derive(Debug)]
pub struct SplitReader {
    table: Arc<FileTable>,
    context: Arc<TaskContext>,
    /// With this split only.
    file: ScanFile,
}

impl Splits {
    /// The files at `locations`, each once. They are in the store of `source` and are read with its options.
    ///
    /// # Errors
    /// As [`Connector::open`](crate::Connector::open).
    pub async fn open(source: &SourceSpec, locations: &[Location], columns: Columns) -> Result<Self> {
        Ok(Self::of(open_all(source, locations, columns).await?))
    }

    pub(super) fn of(mut table: FileTable) -> Self {
        let files = std::mem::take(&mut table.files);
        let (table, context) = (Arc::new(table), Arc::new(TaskContext::default()));
        let mut all = Self { schema: Arc::clone(&table.schema), files: files.len(), splits: Vec::new() };
        for mut file in files {
            for split in std::mem::take(&mut file.splits) {
                let file = ScanFile { splits: vec![split], ..file.clone() };
                all.splits.push(SplitReader { table: Arc::clone(&table), context: Arc::clone(&context), file });
            }
        }
        all
    }

    /// Reads all rows for the sake of their errors.
    pub(super) async fn check(self) -> Result<()> {
        for split in self.splits {
            let mut batches = split.read()?;
            while batches.try_next().await?.is_some() {}
        }
        Ok(())
    }
}

impl SplitReader {
    /// The name of its file and, in a binary format, the number of its first row.
    pub(super) fn start(&self) -> (String, u64) {
        (self.table.origin.name_of(&self.file.file.path), self.file.splits.first().map_or(1, |split| split.first))
    }

    /// Stored size.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.file.bytes()
    }

    /// Rows, if known.
    #[must_use]
    pub fn rows(&self) -> Option<u64> {
        self.file.rows()
    }

    /// Its rows, through the scan that executors run.
    ///
    /// # Errors
    /// The store cannot be opened.
    pub fn read(self) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let FileTable { origin, schema, mappings, .. } = self.table.as_ref();
        let scan = FileScanExec::new(origin.clone(), Arc::clone(schema), mappings.clone(), &[self.file], 1, None);
        Ok(scan.execute(0, self.context)?.map_err(Error::from).boxed())
    }
}
