//! Files read by the calling process, split by split: for clients that send the rows themselves.
use std::sync::Arc;

use ancho_core::{
    error::{Condition, Error, Result},
    source::{Location, SourceSpec},
};
use ancho_exec::plan::file_scan::FileScanExec;
use ancho_files::{Columns, NULL_REFUSED, is_text, refused_null, scan::ScanFile};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema, SchemaRef},
};
use datafusion::{catalog::TableProvider, execution::TaskContext, physical_plan::ExecutionPlan};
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
        Ok(Self::of(open_all(source, locations, columns, &[]).await?))
    }

    /// The same for a table with this primary key, with sentences on what was decided about the files without being stated.
    pub async fn open_with_notes(
        source: &SourceSpec,
        locations: &[Location],
        columns: Columns,
        key: &[String],
    ) -> Result<(Self, Vec<String>)> {
        let mut table = open_all(source, locations, columns, key).await?;
        let notes = std::mem::take(&mut table.notes);
        Ok((Self::of(table), notes))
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

    /// Another reader of the same rows.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        Self { table: Arc::clone(&self.table), context: Arc::clone(&self.context), file: self.file.clone() }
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

    /// As [`read`](Self::read), but a NULL in one of these columns is an error that names its place.
    pub fn read_without_nulls(mut self, required: &[String]) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        if required.is_empty() {
            return self.read();
        }
        let fields = self
            .table
            .schema
            .fields()
            .iter()
            .map(|field| field.as_ref().clone().with_nullable(!required.contains(field.name())));
        let (fields, (file, mut first)): (Vec<Field>, _) = (fields.collect(), self.start());
        let schema = Arc::clone(&self.table.schema);
        // Only the readers of text know lines.
        if is_text(&self.table.origin.options) {
            self.table =
                Arc::new(FileTable { schema: Arc::new(Schema::new(fields.clone())), ..FileTable::clone(&self.table) });
        }
        let checked = move |batch: Result<RecordBatch>| {
            let batch = batch?;
            for (field, values) in fields.iter().zip(batch.columns()) {
                if let Some(row) = refused_null(field, values.as_ref()) {
                    let (row, column) = (first + row as u64, field.name());
                    return Err(Error::invalid(format!("file {file} at row {row}, column {column}: {NULL_REFUSED}"))
                        .with(Condition::NotNull));
                }
            }
            first += batch.num_rows() as u64;
            Ok(RecordBatch::try_new(Arc::clone(&schema), batch.columns().to_vec())?)
        };
        Ok(self.read()?.map(checked).boxed())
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

/// After a write has refused a NULL: an error with the place of the first one in these columns of the files.
pub async fn first_null(files: &dyn TableProvider, required: &[String]) -> Option<Error> {
    for split in Splits::of(FileTable::of(files)?.clone()).splits {
        let mut batches = split.read_without_nulls(required).ok()?;
        while let Some(batch) = batches.next().await {
            if let Err(error) = batch {
                return Some(error).filter(|error| error.has_condition(Condition::NotNull));
            }
        }
    }
    None
}
