//! A Parquet file for callers that choose columns and row groups themselves, as table formats do.
use ancho_core::{error::Result, object_stores::SourceFile, source::Format};
use arrow::{array::RecordBatch, datatypes::Field};
use futures::{TryStreamExt, stream, stream::BoxStream};
use parquet::file::statistics::Statistics;

use super::{
    super::{
        binary::{Source, as_view, row_counts},
        format::{ReadTask, Split},
    },
    decode,
    footer::Footer,
};

/// A file whose footer has been read.
pub struct ParquetFile {
    source: Source,
    footer: Footer,
}

impl ParquetFile {
    /// Reads the footer, with or without its statistics.
    ///
    /// # Errors
    /// `Invalid` if the file is corrupt; those of its store.
    pub async fn open(file: SourceFile, statistics: bool) -> Result<Self> {
        let source = Source { file, format: Format::Parquet };
        let footer = source.catch_panics(Footer::read_with(&source, statistics, false)).await?;
        Ok(Self { source, footer })
    }

    /// The top-level columns in the types that need no conversion. Field IDs are in the metadata.
    #[must_use]
    pub fn fields(&self) -> Vec<Field> {
        let viewed = |field: Field| {
            let data_type = as_view(field.data_type());
            field.with_data_type(data_type)
        };
        self.footer.columns.iter().map(|column| viewed(column.described())).collect()
    }

    /// One split for each row group.
    #[must_use]
    pub fn row_groups(&self) -> Vec<Split> {
        self.footer.row_groups()
    }

    /// The minimum and maximum in a row group of a top-level column that is stored as signed integers.
    #[must_use]
    pub fn integer_bounds(&self, group: usize, column: usize) -> Option<(i64, i64)> {
        let leaf = self.footer.columns.get(column)?.first_leaf;
        match self.footer.metadata.row_groups().get(group)?.columns().get(leaf)?.statistics()? {
            Statistics::Int32(values) => Some((i64::from(*values.min_opt()?), i64::from(*values.max_opt()?))),
            Statistics::Int64(values) => Some((*values.min_opt()?, *values.max_opt()?)),
            _ => None,
        }
    }

    /// The rows of the task's row groups, in the file's order.
    pub fn read(self, task: ReadTask) -> BoxStream<'static, Result<RecordBatch>> {
        if let (true, Some(rows)) = (task.columns.is_empty(), task.split.rows) {
            return row_counts(&task, rows);
        }
        let Self { source, footer } = self;
        let guard = source.clone();
        guard.catch_stream_panics(stream::once(async move { decode::start(source, task, footer) }).try_flatten())
    }
}
