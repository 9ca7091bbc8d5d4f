//! Column types that are declared as SQL, resolved as `CREATE TABLE` resolves them.
use std::sync::Arc;

use ancho_core::{
    dialect::with_dialect,
    error::{Error, Result},
    storable,
    text_types::{MarkedType, TextType},
};
use ancho_planner::catalog::definition::stored_type;
use ancho_semantics::functions::json;
use ancho_sql::passes::check_decimals;
use arrow::datatypes::{DataType, Field, FieldRef, SchemaRef};
use datafusion::{
    execution::SessionState,
    logical_expr::{
        DdlStatement, LogicalPlan,
        sqlparser::{
            ast::{
                ColumnDef, DataType as SqlType, Ident, ObjectName, Statement as Sql,
                helpers::stmt_create_table::CreateTableBuilder,
            },
            parser::{Parser, ParserError},
            tokenizer::Token,
        },
    },
    sql::parser::Statement,
};
use futures::FutureExt;

/// Most opening brackets in a type. Parsing recurses over them without a limit of its own.
const MAX_BRACKETS: usize = 64;

/// The columns of files with these names and SQL types.
///
/// # Errors
/// `Invalid`, naming the column whose type is unknown or cannot be stored.
pub(crate) async fn declared_fields(session: &SessionState, types: &[(String, String)]) -> Result<Vec<FieldRef>> {
    let mut fields = Vec::new();
    for (name, sql) in types {
        let field = match parse(sql).ok().and_then(|written| marked_field(name, &written)) {
            Some(field) => field,
            None => declared_field(session, name, sql).await.map_err(|error| invalid_type(name, sql, &error))?,
        };
        fields.push(Arc::new(field));
    }
    Ok(fields)
}

/// The column, if its type is `JSON`, `JSON[]` or `UUID`. As in the dialect `ancho`, `JSONB` is another name for `JSON`.
fn marked_field(name: &str, written: &SqlType) -> Option<Field> {
    let (own, data_type) = match TextType::from_sql(written) {
        Some(text_type) => (MarkedType::Text(text_type), DataType::Utf8View),
        None => {
            json::element_type(written).map(|_| (MarkedType::JsonList, DataType::new_list(DataType::Utf8View, true)))?
        }
    };
    Some(own.mark(Field::new(name, data_type, true)))
}

pub(crate) fn invalid_type(name: &str, sql: &str, error: &Error) -> Error {
    Error::invalid(format!("column {name}: the declared type `{sql}` is not valid: {}", error.message))
        .with_parser_position()
}

pub(crate) async fn declared_field(session: &SessionState, name: &str, sql: &str) -> Result<Field> {
    let data_type = parse(sql)?;
    if matches!(data_type, SqlType::Uuid | SqlType::JSON | SqlType::JSONB) {
        return Err(Error::unsupported(format!("{data_type} is not supported for a source's column; declare VARCHAR")));
    }
    let column = ColumnDef { name: Ident::new("c"), data_type, options: Vec::new() };
    let planned = planned_column(session, column).await?;
    let field = Field::new(name, stored_type(planned.field(0).data_type()), true);
    storable::check_column(&field)?;
    Ok(field)
}

/// The schema that DataFusion gives a table of this one column.
pub(crate) async fn planned_column(session: &SessionState, column: ColumnDef) -> Result<SchemaRef> {
    check_decimals(&column.data_type)?;
    // The planner looks the name up, and the user may lack the privileges for a table that has it.
    let table =
        CreateTableBuilder::new(ObjectName::from(vec![Ident::new("__ancho_column")])).columns(vec![column]).build();
    match session.statement_to_plan(Statement::Statement(Box::new(Sql::CreateTable(table)))).boxed().await? {
        LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(create)) => Ok(Arc::clone(create.input.schema().inner())),
        _ => Err(Error::internal("a column was planned as something else")),
    }
}

pub(crate) fn parse(sql: &str) -> Result<SqlType> {
    if sql.matches(['(', '<', '[']).count() > MAX_BRACKETS {
        return Err(Error::invalid(format!("a type can have at most {MAX_BRACKETS} pairs of brackets")));
    }
    let wrong = |error: ParserError| Error::invalid(error.to_string()).with_parser_position();
    with_dialect(sql.len(), |dialect| {
        let mut parser = Parser::new(dialect).try_with_sql(sql).map_err(wrong)?;
        let data_type = parser.parse_data_type().map_err(wrong)?;
        parser.expect_token(&Token::EOF).map_err(wrong)?;
        Ok(data_type)
    })
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    use super::*;

    #[tokio::test]
    async fn a_type_is_one_sql_type_that_can_be_stored() {
        let session = SessionContext::new().state();
        for (sql, expected) in [
            ("int", Some(DataType::Int32)),
            ("DECIMAL(10, 2)", Some(DataType::Decimal128(10, 2))),
            ("VARCHAR", Some(DataType::Utf8View)),
            ("", None),
            ("zipcode", None),
            ("INTERVAL", None),
            ("INT NOT NULL", None),
            ("INT, d INT", None),
        ] {
            let found = declared_field(&session, "Zip", sql).await.ok();
            assert_eq!(found, expected.map(|data_type| Field::new("Zip", data_type, true)), "{sql}");
        }
        for sql in ["uuid", "JSON", "jsonb"] {
            let error = declared_field(&session, "c", sql).await.unwrap_err();
            assert!(error.message.ends_with("is not supported for a source's column; declare VARCHAR"), "{error}");
        }
        assert!(parse(&"ARRAY<".repeat(10_000)).unwrap_err().message.contains("at most 64"));
    }
}
