//! What the inspection of a file says on whether the types of an existing table keep its values as they are written.
use ancho_core::{
    convert::{TextRules, can_change, find_name, parse, type_name},
    error::{Error, Result},
    storable::value_type,
};
use arrow::datatypes::{DataType, Field, TimeUnit};

use super::column::directory_guess;
use crate::Values;

/// Fails if the text of a column can be read in two ways. Single values are left to `digits`.
pub(super) fn check_column(file: &str, field: &Field, values: &Values) -> Result<()> {
    if let Values::Text(guess) = values
        && can_change(value_type(field.data_type()))
        && let Err(why) = guess.data_type()
    {
        return Err(Error::invalid(format!("file {file}, column `{}`: {why}", field.name())));
    }
    Ok(())
}

/// Checks the value of one of a file's Hive directories.
pub(super) fn check_directory(file: &str, field: &Field, value: &str) -> Result<()> {
    let to = value_type(field.data_type());
    // Unlike in a file, `1.10` is not the same as `1.1`.
    let guess = directory_guess(value);
    let is_string = to.is_numeric() && guess.data_type().is_ok_and(|guessed| guessed.is_string());
    let fits = guess.fits(to) || (!is_string && first_unkept([Some(value)].into_iter(), to).is_none());
    if fits { Ok(()) } else { Err(inexact(file, "directory column", field)) }
}

/// The first of these strings that `to` does not keep, where no option says how they are written.
pub(super) fn first_unkept<'a>(values: impl ExactSizeIterator<Item = Option<&'a str>>, to: &DataType) -> Option<usize> {
    parse(values, to, &TextRules { lossless: true, ..TextRules::default() }).err().map(|bad| bad.row)
}

/// Whether the inspection of a text file shows that `to` keeps all values. If not, only the values can tell.
pub(super) fn surely_keeps(to: &DataType, values: &Values) -> bool {
    let to = value_type(to);
    match (values, to) {
        (Values::Json, _) => !can_change(to) && !to.is_nested(),
        (Values::Nested { leaves, .. }, _) => {
            leaves.iter().all(|(path, leaf)| below(to, path).is_none_or(|to| surely_keeps(to, leaf)))
        }
        _ if !can_change(to) => true,
        (Values::Text(guess), _) => guess.fits(to),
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
    Error::invalid(format!(
        "file {file}, {kind} `{name}`: the table's type {sql} does not keep all values as they are written; {}",
        advice(field)
    ))
}

/// How to load values that the field does not keep.
pub(super) fn advice(field: &Field) -> String {
    let to = field.data_type();
    let convert = if to.is_nested() || matches!(to, DataType::Time32(_) | DataType::Time64(_)) {
        "convert the values with COPY".to_owned()
    } else {
        format!("confirm the conversion with --type '{}={}'", field.name(), sql_name(to))
    };
    format!("load all files anew with --replace, or {convert}")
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
