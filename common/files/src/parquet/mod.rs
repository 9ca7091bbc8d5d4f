//! Parquet files. A split is a run of row groups.
mod decode;
mod footer;
mod geometry;
mod leaves;
mod logical;
mod nesting;
mod opened;
mod statistics;
#[cfg(test)]
mod tests;
mod variant;

use std::sync::Arc;

use ancho_core::{
    error::{ErrorKind, Result},
    object_stores::SourceFile,
    source::{Format, ReadOptions},
    text_types::TextType,
};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, FieldRef},
};
use datafusion::physical_expr::PhysicalExpr;
use futures::{
    TryStreamExt,
    stream::{self, BoxStream},
};

pub use self::opened::ParquetFile;
pub use self::variant::variants_as_json;
use self::{footer::Footer, logical::Logical};
use super::{
    binary::{Source, join_parts, row_counts},
    columns::Known,
    format::{Inspect, Inspection, ReadTask, Split},
    note::Note,
};

/// The layout of a file whose statistics do not rule out an infinite date or timestamp.
pub const INFINITE_TIMES: &str = "infinite times";

/// The columns and splits of a file, from its footer. If types are wanted, INT96 values may be read for their unit.
/// Also returns for each column whether it is `JSON` or `UUID`.
///
/// # Errors
/// `Invalid` if the file is corrupt or has two columns of one name; those of its store.
pub(crate) async fn inspect_with_notes(
    file: &SourceFile,
    wanted: &Inspect,
    known: &Known,
) -> Result<(Inspection, Vec<Note>, Vec<Option<TextType>>)> {
    let source = Source { file: file.clone(), format: Format::Parquet };
    let inspection = async {
        let footer = match Footer::read(&source, true).await {
            // Malformed statistics do not keep the rows from being read.
            Err(error) if error.kind == ErrorKind::Invalid => Footer::read(&source, false).await?,
            footer => footer?,
        };
        let splits = join_parts(footer.row_groups(), file.size(), footer.bytes);
        let layout = if statistics::may_have_infinite_times(&footer) { INFINITE_TIMES } else { "" };
        let logical = Logical::of_columns(footer.metadata.file_metadata(), &footer.columns).into_iter();
        let logical = logical.zip(&footer.columns).map(|(own, column)| own.for_column(column.field.name(), known));
        let logical: Vec<Logical> = logical.collect();
        let found = if wanted.types { decode::with_int96_units(source.clone(), footer).await? } else { footer.columns };
        let fields: Vec<Field> =
            found.iter().zip(&logical).map(|(column, own)| own.described(column.described())).collect();
        let columns = source.columns(&fields)?;
        let notes = logical
            .iter()
            .enumerate()
            .filter_map(|(index, own)| own.note(index).filter(|_| known.field(&columns[index].name).is_none()));
        let notes = notes.collect();
        let text_types = logical.into_iter().map(Logical::text_type).collect();
        Ok((Inspection { columns, splits, layout: layout.to_owned() }, notes, text_types))
    };
    source.catch_panics(inspection).await
}

/// The rows of a split, in the task's types.
pub fn read(file: SourceFile, _options: Arc<ReadOptions>, task: ReadTask) -> BoxStream<'static, Result<RecordBatch>> {
    if let (true, Some(rows)) = (task.columns.is_empty(), task.split.rows) {
        return row_counts(&task, rows);
    }
    let source = Source { file, format: Format::Parquet };
    let batches = stream::once(decode::open(source.clone(), task)).try_flatten();
    source.catch_stream_panics(batches)
}

/// The splits that may hold a row for which `predicate` is true, judging by the statistics of their row groups.
///
/// `columns` has, for each column of the predicate that the file has, its index in the file and the table's field.
///
/// # Errors
/// As [`inspect`].
pub async fn prune(
    file: &SourceFile,
    mut splits: Vec<Split>,
    columns: &[(usize, FieldRef)],
    predicate: &Arc<dyn PhysicalExpr>,
) -> Result<Vec<Split>> {
    if splits.is_empty() || columns.is_empty() {
        return Ok(splits);
    }
    let source = Source { file: file.clone(), format: Format::Parquet };
    let possible = async {
        let footer = Footer::read(&source, true).await?;
        Ok(statistics::possible_row_groups(&footer, columns, predicate))
    };
    let possible = source.catch_panics(possible).await?;
    splits.retain(|split| {
        possible.get(split.range.start as usize..split.range.end as usize).is_none_or(|groups| groups.contains(&true))
    });
    Ok(splits)
}
