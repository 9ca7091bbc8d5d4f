//! Aggregates that MySQL computes as Ancho does.
use ancho_exec::plan::source_scan::provider::{Aggregation, Output};
use arrow::datatypes::Schema;

use super::{
    dialect::MysqlDialect,
    quote,
    types::{Charset, MysqlType},
};
use crate::sql::{Dialect, Translator};

/// The query, if there is one.
pub(super) fn query(dialect: &MysqlDialect<'_>, table: &str, schema: &Schema, wanted: &Aggregation) -> Option<String> {
    let mut query = Translator { dialect, schema }.aggregate(table, wanted, |output| operand(dialect, output))?;
    for (output, field) in wanted.outputs.iter().zip(wanted.schema.fields()) {
        // The server may compare only the first `max_sort_length` bytes of a key.
        if matches!(output, Output::Key(_)) && field.data_type().is_string() {
            query = format!("{query}, SHA2({}, 256)", operand(dialect, output)?);
        }
    }
    Some(query)
}

fn operand(dialect: &MysqlDialect<'_>, output: &Output) -> Option<String> {
    // The server must see the same NULLs.
    let name = output.column().filter(|name| dialect.column(name).is_some())?;
    let quoted = quote::identifier(name);
    match dialect.columns.iter().find(|column| column.name == name)?.mysql_type {
        _ if matches!(output, Output::Count(_)) => Some(quoted),
        MysqlType::Integer(_) | MysqlType::Decimal { .. } => Some(quoted),
        MysqlType::Date | MysqlType::DateTime(_) | MysqlType::Timestamp(_) => Some(quoted),
        MysqlType::Text(charset) | MysqlType::Label(charset) if charset != Charset::Legacy => {
            Some(quote::utf8_bytes(&quoted))
        }
        _ => None,
    }
}
