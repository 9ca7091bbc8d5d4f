//! The options by which files are read.
use serde::{Deserialize, Serialize};

use super::{
    data_format::{Format, GEOJSON},
    json_path::{JSON_PATH, JsonPath},
};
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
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
        }
    }
}

pub(super) const AUTO_HEADER: &str = "csv_has_header";
pub(super) const NULL_PADDING: &str = "csv_null_padding";
pub(super) const SKIP_FOOTER: &str = "csv_skip_footer";
pub(super) const SKIP_AFTER_HEADER: &str = "csv_skip_after_header";
pub(super) const JSON_COLUMN: &str = "json_column";
const SHEET: &str = "sheet";
const ALL_STRINGS: &str = "all_varchar";
const NULL_ENTRY: &str = "more_null=";

/// Released programs build the struct, so newer options are entries of `column_types` with an empty name.
impl ReadOptions {
    /// `csv_has_header: auto`
    #[must_use]
    pub fn detects_header(&self) -> bool {
        self.newer(AUTO_HEADER) > 0
    }

    #[must_use]
    pub fn pads_rows(&self) -> bool {
        self.newer(NULL_PADDING) > 0
    }

    #[must_use]
    pub fn footer_lines(&self) -> usize {
        self.newer(SKIP_FOOTER)
    }

    #[must_use]
    pub fn rows_after_header(&self) -> usize {
        self.newer(SKIP_AFTER_HEADER)
    }

    /// The strings of `csv_null` besides [`CsvDialect::null`].
    pub fn more_nulls(&self) -> impl Iterator<Item = &str> {
        self.entries().filter_map(|entry| entry.strip_prefix(NULL_ENTRY))
    }

    /// An empty field is NULL by default, so the empty string counts only beside another.
    pub(super) fn set_nulls(&mut self, nulls: &[String]) {
        let Some(first) = nulls.iter().find(|null| !null.is_empty()) else { return };
        let others = nulls.iter().filter(|null| *null != first);
        self.column_types.extend(others.map(|null| (String::new(), format!("{NULL_ENTRY}{null}"))));
        self.csv.null = Some(first.clone());
    }

    /// `json_path`
    #[must_use]
    pub fn json_path(&self) -> Option<JsonPath> {
        JsonPath::parse(self.newer_text(JSON_PATH)?).ok()
    }

    /// `json_column`: the name of the only column, which has each row as JSON.
    #[must_use]
    pub fn json_column(&self) -> Option<&str> {
        self.newer_text(JSON_COLUMN)
    }

    #[must_use]
    pub fn is_geojson(&self) -> bool {
        self.newer(GEOJSON) > 0
    }

    /// The text is a workbook's sheet, whose rows count as one line each, whatever line breaks their cells have.
    #[must_use]
    pub fn is_sheet(&self) -> bool {
        self.newer(SHEET) > 0
    }

    #[must_use]
    pub fn for_sheet(mut self) -> Self {
        self.set_newer(SHEET, 1);
        self
    }

    /// The columns of a CSV file are strings, unless they are declared. Only an inspection heeds it.
    #[must_use]
    pub fn infers_only_strings(&self) -> bool {
        self.newer(ALL_STRINGS) > 0
    }

    #[must_use]
    pub fn with_only_strings(mut self) -> Self {
        self.set_newer(ALL_STRINGS, 1);
        self
    }

    #[must_use]
    pub fn declared_types(&self) -> Vec<(String, String)> {
        self.column_types.iter().filter(|(name, _)| !name.is_empty()).cloned().collect()
    }

    pub(super) fn set_newer(&mut self, key: &str, value: usize) {
        if value > 0 {
            self.column_types.push((String::new(), format!("{key}={value}")));
        }
    }

    pub(super) fn set_newer_text(&mut self, key: &str, value: Option<String>) {
        self.column_types.extend(value.map(|value| (String::new(), format!("{key}={value}"))));
    }

    fn newer(&self, key: &str) -> usize {
        self.newer_text(key).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    fn newer_text(&self, key: &str) -> Option<&str> {
        self.entries().find_map(|entry| entry.strip_prefix(key)?.strip_prefix('='))
    }

    fn entries(&self) -> impl Iterator<Item = &str> {
        self.column_types.iter().filter(|(name, _)| name.is_empty()).map(|(_, entry)| entry.as_str())
    }
}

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
        "header" => "csv_has_header",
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
