//! The form in which a dataset's definition stores how its files are read.
use serde::{Deserialize, Serialize};

use super::{
    data_format::Format,
    options::{CsvDialect, ReadOptions},
};

/// How files are read. [`SourceSpec::read_options`](super::SourceSpec::read_options) gives one view of all variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileFormat {
    /// Apache Parquet.
    Parquet,
    /// Text with separators.
    Csv(CsvOptions),
    /// Snapshots that another cluster publishes there.
    Snapshot,
    /// What the other variants cannot express. They are preferred, so that stored definitions stay equal to their specs.
    Files(Box<ReadOptions>),
    /// The connector of a [`Location::Remote`](super::Location::Remote) decides.
    Remote,
}

/// How CSV files are read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsvOptions {
    /// The first line of each file names the columns. Default: yes.
    pub has_header: bool,
    /// Between two values. A comma, the default, stands for detection when files are read.
    pub delimiter: char,
    /// Around values that contain separators. Default: a double quote.
    pub quote: char,
    /// Before a quote inside quotes. Default: none, a quote is doubled.
    pub escape: Option<char>,
    /// Starts a line that is skipped. Default: none.
    pub comment: Option<char>,
    /// Fewest rows from which types are inferred. It always holds, since all rows are used. Default: 1000.
    pub schema_infer_max_records: usize,
    /// `""` is NULL, as an empty field is. Default: no, it is an empty text.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub quoted_is_null: bool,
}

impl Default for CsvOptions {
    fn default() -> Self {
        Self {
            has_header: true,
            delimiter: ',',
            quote: '"',
            escape: None,
            comment: None,
            schema_infer_max_records: 1000,
            quoted_is_null: false,
        }
    }
}

impl FileFormat {
    /// The variant that stores these options.
    pub(super) fn of(options: ReadOptions, schema_infer_max_records: Option<usize>) -> Self {
        let simple = if options.format == Format::Csv {
            let (csv, default) = (&options.csv, CsvOptions::default());
            Self::Csv(CsvOptions {
                has_header: csv.has_header,
                delimiter: csv.delimiter.map_or(default.delimiter, char::from),
                quote: char::from(csv.quote),
                escape: csv.escape.map(char::from),
                comment: csv.comment.map(char::from),
                schema_infer_max_records: schema_infer_max_records.unwrap_or(default.schema_infer_max_records),
                quoted_is_null: csv.quoted_is_null,
            })
        } else {
            Self::Parquet
        };
        if simple.options().as_ref() == Some(&options) { simple } else { Self::Files(Box::new(options)) }
    }

    /// `None` for snapshots and remote sources.
    pub(super) fn options(&self) -> Option<ReadOptions> {
        match self {
            Self::Snapshot | Self::Remote => None,
            Self::Parquet => Some(ReadOptions::new(Format::Parquet)),
            Self::Files(options) => Some(ReadOptions::clone(options)),
            Self::Csv(csv) => {
                let byte = |c: char| u8::try_from(c).ok();
                let csv = CsvDialect {
                    has_header: csv.has_header,
                    delimiter: byte(csv.delimiter).filter(|delimiter| *delimiter != b','),
                    quote: byte(csv.quote).unwrap_or(b'"'),
                    escape: csv.escape.and_then(byte),
                    comment: csv.comment.and_then(byte),
                    null: None,
                    skip_rows: None,
                    quoted_is_null: csv.quoted_is_null,
                };
                Some(ReadOptions { csv, ..ReadOptions::new(Format::Csv) })
            }
        }
    }
}
