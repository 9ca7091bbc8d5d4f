//! Whether the number and timestamp types of an existing table keep values as they are written.
use ancho_common::{
    error::{Error, Result},
    files::Values,
};
use arrow::datatypes::{DataType, Field, TimeUnit};

use super::column::directory_guess;

/// Checks the column of a file. Types that its schema states are converted as by `COPY`.
pub(super) fn check_column(file: &str, field: &Field, values: &Values) -> Result<()> {
    let fits = match (values, field.data_type()) {
        (Values::Text(guess), to) => {
            if let Err(why) = guess.data_type() {
                return Err(Error::invalid(format!("file {file}, column `{}`: {why}", field.name())));
            }
            guess.fits(to)
        }
        (Values::Typed { inferred: false, .. }, _) => true,
        (Values::Typed { data_type: DataType::Timestamp(needed, _), .. }, DataType::Timestamp(unit, _)) => {
            needed <= unit
        }
        (Values::Typed { data_type, .. }, _) => !data_type.is_string(),
    };
    if fits { Ok(()) } else { Err(inexact(file, "column", field)) }
}

/// Checks the value of one of a file's Hive directories.
pub(super) fn check_directory(file: &str, field: &Field, value: &str) -> Result<()> {
    if directory_guess(value).fits(field.data_type()) { Ok(()) } else { Err(inexact(file, "directory column", field)) }
}

fn inexact(file: &str, kind: &str, field: &Field) -> Error {
    let (name, sql) = (field.name(), sql_name(field.data_type()));
    Error::invalid(format!(
        "file {file}, {kind} `{name}`: the table's type {sql} does not keep all values as they are written; load all \
         files anew with --replace, or confirm the conversion with --type '{name}={sql}'"
    ))
}

/// A number or timestamp type as `--type` takes it.
fn sql_name(data_type: &DataType) -> String {
    match data_type {
        DataType::Int64 => "BIGINT".to_owned(),
        DataType::Float64 => "DOUBLE".to_owned(),
        DataType::Timestamp(unit, zone) => {
            let digits = match unit {
                TimeUnit::Second => 0,
                TimeUnit::Millisecond => 3,
                TimeUnit::Microsecond => 6,
                TimeUnit::Nanosecond => 9,
            };
            format!("TIMESTAMP({digits}){}", if zone.is_some() { " WITH TIME ZONE" } else { "" })
        }
        other => other.to_string(),
    }
}
