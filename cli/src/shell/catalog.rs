//! Names and columns of the tables that a server has.
use ancho_core::{
    convert::type_name,
    error::{Error, Result},
};
use arrow::{
    array::{Array, AsArray, RecordBatch},
    datatypes::{DataType, Schema},
};
use arrow_flight::{
    IpcMessage,
    sql::{CommandGetPrimaryKeys, CommandGetTables},
};

use crate::connection::Connection;

/// A table or view.
#[derive(Debug, Clone)]
pub struct TableEntry {
    /// Catalog, where there are catalogs.
    pub catalog: Option<String>,
    /// Schema.
    pub schema: String,
    /// Name.
    pub name: String,
    /// `TABLE`, `VIEW` and so on.
    pub kind: String,
    /// Columns.
    pub columns: Schema,
}

/// Schemas whose tables the server makes up from others.
const SYSTEM_SCHEMAS: [&str; 2] = ["information_schema", "system"];

impl TableEntry {
    /// Whether the server makes it up.
    #[must_use]
    pub fn is_system(&self) -> bool {
        SYSTEM_SCHEMAS.contains(&self.schema.as_str())
    }
}

/// All tables, or those of one name (exactly this one).
///
/// # Errors
/// The server does not answer, or in another form than Flight SQL says.
pub async fn tables(connection: &mut Connection, name: Option<&str>) -> Result<Vec<TableEntry>> {
    let request = CommandGetTables {
        table_name_filter_pattern: name.map(escape_pattern),
        include_schema: true,
        ..CommandGetTables::default()
    };
    let asked = connection.read(|mut client| {
        let request = request.clone();
        async move { client.get_tables(request).await }
    });
    let info = asked.await?;
    let mut tables = Vec::new();
    for batch in connection.fetch(info).await?.collect().await? {
        for row in 0..batch.num_rows() {
            tables.push(read_table(&batch, row)?);
        }
    }
    Ok(tables)
}

/// Columns of the primary key of a table, in the order of the key.
///
/// # Errors
/// As [`tables`].
pub async fn primary_key(connection: &mut Connection, table: &TableEntry) -> Result<Vec<String>> {
    let request = CommandGetPrimaryKeys {
        catalog: table.catalog.clone(),
        db_schema: Some(table.schema.clone()),
        table: table.name.clone(),
    };
    key_columns(connection, request).await
}

pub(crate) async fn key_columns(connection: &mut Connection, request: CommandGetPrimaryKeys) -> Result<Vec<String>> {
    let asked = connection.read(|mut client| {
        let request = request.clone();
        async move { client.get_primary_keys(request).await }
    });
    let info = asked.await?;
    let mut columns = Vec::new();
    for batch in connection.fetch(info).await?.collect().await? {
        for row in 0..batch.num_rows() {
            columns.extend(text(&batch, "column_name", row)?);
        }
    }
    Ok(columns)
}

fn read_table(batch: &RecordBatch, row: usize) -> Result<TableEntry> {
    let schema = batch
        .column_by_name("table_schema")
        .and_then(|column| column.as_binary_opt::<i32>())
        .ok_or_else(|| Error::internal("the server lists tables without their columns"))?;
    let columns = Schema::try_from(IpcMessage(schema.value(row).to_vec().into()))
        .map_err(|e| Error::internal(format!("read the columns of a table: {e}")))?;
    let required = |name| {
        text(batch, name, row)?.ok_or_else(|| Error::internal(format!("the server lists a table without its {name}")))
    };
    Ok(TableEntry {
        catalog: text(batch, "catalog_name", row)?,
        schema: text(batch, "db_schema_name", row)?.unwrap_or_default(),
        name: required("table_name")?,
        kind: required("table_type")?,
        columns,
    })
}

fn text(batch: &RecordBatch, column: &str, row: usize) -> Result<Option<String>> {
    let array = batch
        .column_by_name(column)
        .and_then(|array| array.as_string_opt::<i32>())
        .ok_or_else(|| Error::internal(format!("the server's answer has no column {column}")))?;
    Ok(array.is_valid(row).then(|| array.value(row).to_owned()))
}

/// `_` and `%` mean themselves.
fn escape_pattern(name: &str) -> String {
    let mut pattern = String::with_capacity(name.len());
    for c in name.chars() {
        if matches!(c, '_' | '%' | '\\') {
            pattern.push('\\');
        }
        pattern.push(c);
    }
    pattern
}

/// A column's type as SQL would name it, where SQL has a name.
#[must_use]
pub fn sql_type(data_type: &DataType) -> String {
    match data_type {
        DataType::Timestamp(_, None) => "TIMESTAMP".into(),
        DataType::Timestamp(_, Some(zone)) => format!("TIMESTAMP WITH TIME ZONE ({zone})"),
        DataType::Decimal32(p, s)
        | DataType::Decimal64(p, s)
        | DataType::Decimal128(p, s)
        | DataType::Decimal256(p, s) => {
            format!("DECIMAL({p}, {s})")
        }
        DataType::Dictionary(_, values) => sql_type(values),
        other => type_name(other),
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;

    use super::*;

    #[test]
    fn a_name_is_no_pattern() {
        assert_eq!(escape_pattern("a_b%c\\"), "a\\_b\\%c\\\\");
        assert_eq!(sql_type(&DataType::Decimal128(15, 2)), "DECIMAL(15, 2)");
    }

    #[test]
    fn nested_types_have_their_sql_names() {
        let point = DataType::Struct(vec![Field::new("n", DataType::Int64, true)].into());
        for (data_type, name) in [
            (DataType::new_list(point, true), "STRUCT<n BIGINT>[]"),
            (DataType::new_fixed_size_list(DataType::Float32, 3, true), "FLOAT[3]"),
            (DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8)), "VARCHAR"),
        ] {
            assert_eq!(sql_type(&data_type), name);
        }
    }
}
