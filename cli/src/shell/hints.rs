//! What the shell adds to an error: a table of nearly that name, and the place in the statement.
use ancho_common::error::{Error, is_misspelling};
use ancho_sql::redact::redacted;

use super::{catalog, complete::quoted};
use crate::{connection::Connection, output::escaped};

/// Characters of a line that are shown on each side of the place.
const CONTEXT: usize = 50;

/// The server lists only the tables that the user may know of.
pub(super) async fn with_near_table(mut connection: Connection, mut error: Error) -> Error {
    let missing = error.message.strip_prefix("table ").and_then(|rest| rest.strip_suffix(" does not exist"));
    let Some(missing) = missing.and_then(|name| name.rsplit('.').next()) else { return error };
    let tables = catalog::tables(&mut connection, None).await.unwrap_or_default();
    let near = tables.iter().filter(|table| is_misspelling(missing, &table.name));
    if let Some(table) = near.min_by_key(|table| (table.is_system(), table.name != missing)) {
        let is_clear = table.schema == "public" && table.name != missing;
        let schema = if is_clear { String::new() } else { format!("{}.", quoted(&table.schema)) };
        error.message = format!("{}; did you mean {schema}{}?", error.message, quoted(&table.name));
    }
    error
}

/// The line that an error names, with a caret below the place.
pub(crate) fn caret(sql: &str, error: &anyhow::Error) -> Option<String> {
    let (_, place) = error.downcast_ref::<Error>()?.message.rsplit_once(" at Line: ")?;
    let mut numbers = place.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse::<usize>().ok());
    let (number, column) = (numbers.next()?, numbers.next()?.checked_sub(1)?);
    let line = sql.lines().nth(number.checked_sub(1)?).filter(|_| redacted(sql) == sql)?.replace('\t', " ");
    let before: String = line.chars().take(column).skip(column.saturating_sub(CONTEXT)).collect();
    let after: String = line.chars().skip(column).take(CONTEXT).collect();
    let before = format!("line {number}: {}{}", if column > CONTEXT { "…" } else { "" }, escaped(&before));
    Some(format!("{before}{}\n{}^", escaped(&after), " ".repeat(before.chars().count())))
}
