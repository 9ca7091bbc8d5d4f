//! Brings the values of files and data frames into the types of a table. A value is kept, rounded as `INSERT` rounds
//! it, or reported with its row.
mod arrays;
mod epoch;
mod guess;
mod lossless;
mod message;
mod names;
mod number;
mod range;
mod scalars;
pub mod spelling;
#[cfg(test)]
mod tests;
mod text;
pub mod time;
mod types;

use serde::{Deserialize, Serialize};

pub use self::{
    arrays::convert,
    guess::Guess,
    lossless::can_change,
    message::{quoted, type_name},
    names::{find_name, match_names},
    text::{parse, parse_doubting_points},
    types::{common_type, storable_type, without_null_types},
};
pub use self::{epoch::EpochUnit, range::timestamp_range, text::parse_message_fields};
pub(crate) use self::{number::decimal_extent, text::parse_strings};

/// How dates and numbers are written in a text file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TextRules {
    /// `csv_date_format`, in chrono's strftime syntax. ISO 8601 is read too.
    pub date_format: Option<String>,
    /// `csv_timestamp_format`, likewise.
    pub timestamp_format: Option<String>,
    /// Whether `csv_decimal_separator` is a comma; `None` if it is not stated.
    pub decimal_comma: Option<bool>,
    /// A value that its type would not keep as it is written is an error. Set only for checks within one process.
    #[serde(skip)]
    pub lossless: bool,
}

/// A value that its column cannot hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BadValue {
    /// Index in the array.
    pub row: usize,
    /// Such as "`n/a` is not a DECIMAL(10,2)". The caller adds file, column and line.
    pub message: String,
}
