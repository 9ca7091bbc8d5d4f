//! Changes of a large source transaction, kept in a temporary file until they are committed.
use std::{fmt::Display, ops::Range, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    spool::SpoolFile,
};
use ancho_sources::changes::{Cascade, Changes, Operation, Unchanged};
use arrow::ipc::{reader::StreamReader, writer::StreamWriter};

/// Which rows are deletes, and the fields of each [`Unchanged`] and each [`Cascade`].
type Header = (Vec<bool>, Vec<(usize, Vec<usize>, Option<usize>)>, Vec<(usize, usize)>);

#[derive(Debug)]
pub(super) struct SpillFile(Arc<SpoolFile>);

/// Changes in a [`SpillFile`], which they keep alive.
#[derive(Debug, Clone)]
pub(super) struct Spilled {
    file: Arc<SpoolFile>,
    range: Range<u64>,
    header_length: usize,
}

impl SpillFile {
    pub(super) fn create() -> Result<Self> {
        Ok(Self(Arc::new(SpoolFile::create(None).map_err(failed)?)))
    }

    pub(super) fn append(&mut self, changes: &Changes) -> Result<Spilled> {
        let header: Header = (
            changes.operations.iter().map(|operation| *operation == Operation::Delete).collect(),
            changes.unchanged.iter().map(|u| (u.row, u.columns.clone(), u.old_key_row)).collect(),
            changes.cascades.iter().map(|cascade| (cascade.row, cascade.column)).collect(),
        );
        let mut bytes = serde_json::to_vec(&header).map_err(failed)?;
        let header_length = bytes.len();
        let mut writer = StreamWriter::try_new(&mut bytes, changes.rows.schema_ref()).map_err(failed)?;
        writer.write(&changes.rows).and_then(|()| writer.finish()).map_err(failed)?;
        drop(writer);
        Ok(Spilled { file: Arc::clone(&self.0), range: self.0.append(&bytes).map_err(failed)?, header_length })
    }
}

impl Spilled {
    pub(super) fn read(&self) -> Result<Changes> {
        let bytes = self.file.read(self.range.clone()).map_err(failed)?;
        let (header, rows) = bytes.split_at(self.header_length);
        let (deletes, unchanged, cascades): Header = serde_json::from_slice(header).map_err(failed)?;
        let rows =
            StreamReader::try_new(rows, None).map_err(failed)?.next().ok_or_else(|| failed("rows are missing"))?;
        let operation = |deletes: bool| if deletes { Operation::Delete } else { Operation::Upsert };
        Ok(Changes {
            rows: rows.map_err(failed)?,
            operations: deletes.into_iter().map(operation).collect(),
            unchanged: unchanged
                .into_iter()
                .map(|(row, columns, old_key_row)| Unchanged { row, columns, old_key_row })
                .collect(),
            cascades: cascades.into_iter().map(|(row, column)| Cascade { row, column }).collect(),
        })
    }
}

fn failed(cause: impl Display) -> Error {
    let directory = std::env::temp_dir();
    Error::exhausted(format!("a large source transaction cannot be buffered in {}: {cause}", directory.display()))
}
