//! Whether the number and timestamp types of an existing table keep values as they are written.
use ancho_common::{
    convert::{find_name, type_name},
    error::{Error, Result},
    files::Values,
};
use arrow::datatypes::{DataType, Field, TimeUnit};

use super::column::directory_guess;

/// Checks what the inspection found in the column of a file. Types that its schema states are left to `digits`.
pub(super) fn check_column(file: &str, field: &Field, values: &Values) -> Result<()> {
    if let Values::Nested { leaves, .. } = values {
        let changes =
            |path: &[String], leaf: &Values| below(field.data_type(), path).is_some_and(|to| !keeps(to, leaf));
        let changed = leaves.iter().any(|(path, leaf)| changes(path, leaf));
        return if changed { Err(inexact(file, "column", field)) } else { Ok(()) };
    }
    if let Values::Text(guess) = values
        && is_checked(field.data_type())
        && let Err(why) = guess.data_type()
    {
        return Err(Error::invalid(format!("file {file}, column `{}`: {why}", field.name())));
    }
    if keeps(field.data_type(), values) { Ok(()) } else { Err(inexact(file, "column", field)) }
}

/// Checks the value of one of a file's Hive directories.
pub(super) fn check_directory(file: &str, field: &Field, value: &str) -> Result<()> {
    let fits = !is_checked(field.data_type()) || directory_guess(value).fits(field.data_type());
    if fits { Ok(()) } else { Err(inexact(file, "directory column", field)) }
}

/// Whether the type may have been inferred from other text, and can change a value.
fn is_checked(to: &DataType) -> bool {
    matches!(to, DataType::Int64 | DataType::Float64 | DataType::Decimal128(..) | DataType::Timestamp(..))
}

fn keeps(to: &DataType, values: &Values) -> bool {
    match (values, to) {
        _ if !is_checked(to) => true,
        (Values::Text(guess), _) => guess.fits(to),
        (Values::Typed { inferred: false, .. } | Values::Nested { .. }, _) => true,
        (Values::Typed { data_type: DataType::Timestamp(needed, _), .. }, DataType::Timestamp(unit, _)) => {
            needed <= unit
        }
        (Values::Typed { data_type, .. }, _) => !data_type.is_string(),
    }
}

/// The type of the values below a path of struct fields, through any lists.
fn below<'t>(data_type: &'t DataType, path: &[String]) -> Option<&'t DataType> {
    match (data_type, path) {
        (DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _), _) => {
            below(item.data_type(), path)
        }
        (DataType::Struct(fields), [key, rest @ ..]) => {
            let index = find_name(fields.iter().map(|field| field.name().as_str()), key)?;
            below(fields[index].data_type(), rest)
        }
        _ => path.is_empty().then_some(data_type),
    }
}

/// `kind` is what stands between the names of the file and the column.
pub(super) fn inexact(file: &str, kind: &str, field: &Field) -> Error {
    let (name, sql) = (field.name(), sql_name(field.data_type()));
    let convert =
        if field.data_type().is_nested() || matches!(field.data_type(), DataType::Time32(_) | DataType::Time64(_)) {
            "convert the values with COPY".to_owned()
        } else {
            format!("confirm the conversion with --type '{name}={sql}'")
        };
    Error::invalid(format!(
        "file {file}, {kind} `{name}`: the table's type {sql} does not keep all values as they are written; load all \
         files anew with --replace, or {convert}"
    ))
}

/// A number or timestamp type as `--type` takes it.
fn sql_name(data_type: &DataType) -> String {
    match data_type {
        DataType::Timestamp(unit, zone) => {
            let digits = match unit {
                TimeUnit::Second => 0,
                TimeUnit::Millisecond => 3,
                TimeUnit::Microsecond => 6,
                TimeUnit::Nanosecond => 9,
            };
            format!("TIMESTAMP({digits}){}", if zone.is_some() { " WITH TIME ZONE" } else { "" })
        }
        other => type_name(other),
    }
}
