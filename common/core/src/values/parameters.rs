//! How messages name the parameters of a file source. In `ancho import`, each is followed by its flag.
use std::{fmt, sync::OnceLock};

static FLAGS: OnceLock<Flags> = OnceLock::new();

/// The flags of a command that reads files.
#[derive(Debug)]
pub struct Flags {
    /// Each parameter with its flag.
    pub parameters: Vec<(&'static str, &'static str)>,
    /// The flag that declares a column's type.
    pub column_type: &'static str,
}

impl Flags {
    /// Makes all later messages of this process show the flags. Not for a process that serves SQL.
    pub fn install(self) {
        FLAGS.get_or_init(|| self);
    }
}

/// Displays as the parameter's name, and its flag if one is installed.
#[derive(Debug, Clone, Copy)]
pub struct Parameter<'a>(pub &'a str);

impl fmt::Display for Parameter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.0, self.flag())
    }
}

impl Parameter<'_> {
    /// What follows the name: the flag in parentheses, or nothing.
    #[must_use]
    pub fn flag(self) -> String {
        let found = FLAGS.get().and_then(|flags| flags.parameters.iter().find(|(name, _)| *name == self.0));
        found.map(|(_, flag)| format!(" ({flag})")).unwrap_or_default()
    }
}

/// Follows advice to declare a type. Displays as the flag for that in parentheses, or as nothing.
#[derive(Debug, Clone, Copy)]
pub struct TypeFlag;

impl fmt::Display for TypeFlag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        FLAGS.get().map_or(Ok(()), |flags| write!(f, " ({})", flags.column_type))
    }
}

pub const CSV_COMMENT: Parameter<'static> = Parameter("csv_comment");
pub const CSV_DATE_FORMAT: Parameter<'static> = Parameter("csv_date_format");
pub const CSV_DECIMAL_SEPARATOR: Parameter<'static> = Parameter("csv_decimal_separator");
pub const CSV_DELIMITER: Parameter<'static> = Parameter("csv_delimiter");
pub const CSV_ENCODING: Parameter<'static> = Parameter("csv_encoding");
pub const CSV_ESCAPE: Parameter<'static> = Parameter("csv_escape");
pub const CSV_HAS_HEADER: Parameter<'static> = Parameter("csv_has_header");
pub const CSV_NULL: Parameter<'static> = Parameter("csv_null");
pub const CSV_NULL_PADDING: Parameter<'static> = Parameter("csv_null_padding");
pub const CSV_QUOTE: Parameter<'static> = Parameter("csv_quote");
pub const CSV_SKIP_AFTER_HEADER: Parameter<'static> = Parameter("csv_skip_after_header");
pub const CSV_SKIP_FOOTER: Parameter<'static> = Parameter("csv_skip_footer");
pub const CSV_SKIP_ROWS: Parameter<'static> = Parameter("csv_skip_rows");
pub const CSV_TIMESTAMP_FORMAT: Parameter<'static> = Parameter("csv_timestamp_format");
/// What follows "set" in advice to state that a file has a header. Its flag is not that of [`CSV_HAS_HEADER`].
pub const WITH_HEADER: Parameter<'static> = Parameter("csv_has_header to true");
pub const FILE_COMPRESSION_TYPE: Parameter<'static> = Parameter("file_compression_type");
pub const FILE_EXTENSION: Parameter<'static> = Parameter("file_extension");
pub const FILE_FORMAT: Parameter<'static> = Parameter("file_format");
pub const JSON_COLUMN: Parameter<'static> = Parameter("json_column");
pub const JSON_PATH: Parameter<'static> = Parameter("json_path");

/// Of a topic: what a number in a timestamp column counts.
pub(crate) const EPOCH_UNIT: &str = "kafka_epoch_unit";
