//! The options by which files are read.
use serde::{Deserialize, Serialize};

use super::{data_format::Format, json_path::JsonPath};
use crate::values::convert::TextRules;

/// The compression of a whole text file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Compression {
    /// Plain text.
    None,
    /// gzip.
    Gzip,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// By the extension, in any case.
    #[must_use]
    pub fn of_path(path: &str) -> Self {
        match path.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase()).as_deref() {
            Some("gz" | "gzip") => Self::Gzip,
            Some("zst" | "zstd") => Self::Zstd,
            _ => Self::None,
        }
    }
}

/// Everything that a source says about reading its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadOptions {
    /// `file_format`.
    pub format: Format,
    /// `file_compression_type`. `None`: detected by the first bytes.
    pub compression: Option<Compression>,
    /// `file_extension`, with its leading dot: only files that have it are read.
    pub extension: Option<String>,
    /// `hive_partitioning_enabled`: directories named `key=value` are columns.
    pub hive_partitioning: bool,
    /// `csv_encoding`, a label that `encoding_rs` knows. `None`: by the byte order mark, otherwise UTF-8.
    pub encoding: Option<String>,
    /// The syntax of CSV files.
    pub csv: CsvDialect,
    /// `csv_date_format`, `csv_timestamp_format` and `csv_decimal_separator`.
    pub text: TextRules,
    /// The columns whose SQL type a dataset declares, each with that type as written.
    pub column_types: Vec<(String, String)>,
    /// `csv_has_header: auto`: the lines of a CSV file tell which of them are a header.
    pub detects_header: bool,
    /// `csv_null_padding`.
    pub pads_rows: bool,
    /// `csv_skip_footer`.
    pub footer_lines: usize,
    /// `csv_skip_after_header`.
    pub rows_after_header: usize,
    /// The strings of `csv_null` besides [`CsvDialect::null`].
    pub more_nulls: Vec<String>,
    /// `json_path`.
    pub json_path: Option<JsonPath>,
    /// `json_column`: the name of the only column, which has each row as JSON.
    pub json_column: Option<String>,
    /// `file_format: geojson`.
    pub is_geojson: bool,
    /// The text is a workbook's sheet, whose rows count as one line each, whatever line breaks their cells have.
    pub is_sheet: bool,
    /// `all_varchar`: the columns of a CSV file are strings, unless they are declared.
    pub infers_only_strings: bool,
}

impl ReadOptions {
    /// The defaults.
    #[must_use]
    pub fn new(format: Format) -> Self {
        Self {
            format,
            compression: None,
            extension: None,
            hive_partitioning: true,
            encoding: None,
            csv: CsvDialect::default(),
            text: TextRules::default(),
            column_types: Vec::new(),
            detects_header: false,
            pads_rows: false,
            footer_lines: 0,
            rows_after_header: 0,
            more_nulls: Vec::new(),
            json_path: None,
            json_column: None,
            is_geojson: false,
            is_sheet: false,
            infers_only_strings: false,
        }
    }
}

pub(super) const HAS_HEADER: &str = "csv_has_header";
pub(super) const NULL_PADDING: &str = "csv_null_padding";
pub(super) const SKIP_FOOTER: &str = "csv_skip_footer";
pub(super) const SKIP_AFTER_HEADER: &str = "csv_skip_after_header";
pub(super) const JSON_COLUMN: &str = "json_column";

impl Default for ReadOptions {
    fn default() -> Self {
        Self::new(Format::Parquet)
    }
}

/// The syntax of a CSV file. All characters are ASCII.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CsvDialect {
    /// `csv_has_header`.
    pub has_header: bool,
    /// `csv_delimiter`. `None`: detected.
    pub delimiter: Option<u8>,
    /// `csv_quote`.
    pub quote: u8,
    /// `csv_escape`. `None`: a quote inside quotes is doubled.
    pub escape: Option<u8>,
    /// `csv_comment`: starts a line that is skipped.
    pub comment: Option<u8>,
    /// `csv_null`: the string that stands for NULL. Never empty.
    pub null: Option<String>,
    /// `csv_skip_rows`: lines before the header. `None`: a title is detected.
    pub skip_rows: Option<usize>,
    /// `csv_allow_quoted_nulls`: `""` is NULL, not an empty string.
    pub quoted_is_null: bool,
}

impl CsvDialect {
    /// The quote of `csv_quote: ''`. Text has no such byte.
    pub const NO_QUOTE: u8 = 0;
}

impl Default for CsvDialect {
    fn default() -> Self {
        Self {
            has_header: true,
            delimiter: None,
            quote: b'"',
            escape: None,
            comment: None,
            null: None,
            skip_rows: None,
            quoted_is_null: false,
        }
    }
}

/// The name that a dataset has for an option of `COPY` or a `read_*` function. Any other name is returned as it is.
#[must_use]
pub fn long_option_name(name: &str) -> &str {
    match name {
        "format" => "file_format",
        "header" => HAS_HEADER,
        "delimiter" | "delim" | "sep" => "csv_delimiter",
        "quote" => "csv_quote",
        "escape" => "csv_escape",
        "comment" => "csv_comment",
        "null" | "nullstr" => "csv_null",
        "encoding" => "csv_encoding",
        "skip_footer" => SKIP_FOOTER,
        "skip_after_header" => SKIP_AFTER_HEADER,
        "null_padding" => NULL_PADDING,
        "skip" => "csv_skip_rows",
        "date_format" | "dateformat" => "csv_date_format",
        "timestamp_format" | "timestampformat" => "csv_timestamp_format",
        "decimal_separator" => "csv_decimal_separator",
        "compression" => "file_compression_type",
        "hive_partitioning" => "hive_partitioning_enabled",
        other => other,
    }
}
