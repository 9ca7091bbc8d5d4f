//! The column type `ARROW('…')` of `CREATE TABLE`, for the Arrow types of loaded tables that SQL has no name for.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::logical_expr::sqlparser::ast::{CreateTable, DataType as SqlType};

/// Bounds the recursion of the type parser.
const MAX_PARENTHESES: usize = 100;

/// Takes these types out of a statement, by column position, and leaves a type that the planner knows.
pub(super) fn take(create: &mut CreateTable) -> Result<Vec<(usize, DataType)>> {
    let mut taken = Vec::new();
    for (position, column) in create.columns.iter_mut().enumerate() {
        let SqlType::Custom(name, arguments) = &column.data_type else { continue };
        if !name.to_string().eq_ignore_ascii_case("arrow") {
            continue;
        }
        let invalid = |problem: String| Error::invalid(format!("column {}: {problem}", column.name));
        let [text] = arguments.as_slice() else {
            return Err(invalid("ARROW takes one type name, as in ARROW('LargeUtf8')".to_owned()));
        };
        if create.query.is_some() {
            return Err(invalid("ARROW(…) is not supported with AS; use arrow_cast in the query".to_owned()));
        }
        if text.matches('(').count() > MAX_PARENTHESES {
            return Err(invalid(format!("an Arrow type may have at most {MAX_PARENTHESES} pairs of parentheses")));
        }
        taken.push((position, text.parse::<DataType>().map_err(|error| invalid(error.to_string()))?));
        column.data_type = SqlType::Boolean;
    }
    Ok(taken)
}

/// The planned columns with the types that were taken out.
pub(super) fn put_back(planned: &Schema, taken: Vec<(usize, DataType)>) -> Schema {
    let mut fields: Vec<Arc<Field>> = planned.fields().iter().cloned().collect();
    for (position, data_type) in taken {
        if let Some(field) = fields.get_mut(position) {
            *field = Arc::new(Field::new(field.name(), data_type, field.is_nullable()));
        }
    }
    Schema::new(fields)
}
