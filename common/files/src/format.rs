//! What the readers of all formats take and return.
use std::{collections::HashSet, ops::Range, sync::Arc};

use ancho_core::convert::Guess;
use arrow::datatypes::{DataType, SchemaRef};
use serde::{Deserialize, Serialize};

/// What an inspection has to find out.
#[derive(Debug, Clone, Default)]
pub struct Inspect {
    /// Whether values are read to infer the types that the file does not state. `COPY` has the table's.
    pub types: bool,
    /// As for `COPY`, words such as `NA` are NULL only if an option says so.
    pub is_copy: bool,
    /// The number of columns that the caller expects, if it knows.
    pub columns: Option<usize>,
    /// The names that the caller expects. A CSV header that has them as it stands is taken literally.
    pub names: Option<Arc<HashSet<String>>>,
}

/// The columns of a file, and the parts of it that can be read independently.
#[derive(Debug, Clone)]
pub struct Inspection {
    /// In the file's order. No name is empty or occurs twice.
    pub columns: Vec<Column>,
    /// In the file's order; none if it has no rows.
    pub splits: Vec<Split>,
    /// What the reader detected and needs again, in a form of its own choice.
    pub layout: String,
}

/// A column of one file.
#[derive(Debug, Clone)]
pub struct Column {
    /// As in the file, or made up where it has none.
    pub name: String,
    /// Its type, or what is known of it.
    pub values: Values,
}

/// What a file says about the values of a column.
#[derive(Debug, Clone)]
pub enum Values {
    /// The format has types. `data_type` is the storable one; `Null` if no value tells. `unsupported` is the file's own
    /// type, if `unsupported_type_action` applies to it.
    Typed { data_type: DataType, nullable: bool, unsupported: Option<DataType> },
    /// The type is inferred from text.
    Text(Guess),
    /// Lists or structs whose type is inferred from text. Each of the `leaves` describes the plain values below a path
    /// of struct fields.
    Nested { data_type: DataType, leaves: Vec<(Vec<String>, Values)> },
    /// Values of several kinds, or objects whose keys are data.
    Json,
}

/// A part of a file that holds whole rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    /// Bytes of a text file, row groups of Parquet, rows of Vortex.
    pub range: Range<u64>,
    /// Number of the first line or row in the file, from 1.
    pub first: u64,
    /// Rows, if known.
    pub rows: Option<u64>,
    /// Stored size, by which work is distributed.
    pub bytes: u64,
}

/// One split to read.
#[derive(Debug, Clone)]
pub struct ReadTask {
    /// From the inspection.
    pub split: Split,
    /// From the inspection.
    pub layout: String,
    /// The batches to return. Without fields, they have only a row count.
    pub schema: SchemaRef,
    /// For each field of `schema`, its index in [`Inspection::columns`].
    pub columns: Vec<usize>,
    /// Most rows of a batch.
    pub batch_size: usize,
}
