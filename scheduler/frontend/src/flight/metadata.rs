//! Answers to Flight SQL's metadata commands: catalogs, schemas, tables, keys, and what the server can do.
use std::{sync::Arc, time::Duration};

use ancho_core::error::{Error, Result};
use arrow::{
    array::{ArrayRef, Int32Array, RecordBatch, StringArray, UInt8Array},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use arrow_flight::{
    error::FlightError,
    sql::{Command, CommandGetCatalogs, CommandGetDbSchemas, CommandGetPrimaryKeys, CommandGetTables},
};

use super::{columns::described_columns, sql_info::sql_info, type_info::type_info};
use crate::{
    request::RequestContext,
    service::{CatalogListing, Service, TableInfo, TableType},
};

/// The whole answer to a metadata command; `None` if the command is none.
///
/// The answers are small and made at once, so their schema is announced from the answer itself.
///
/// # Errors
/// The catalog cannot be read.
pub fn metadata_batch(
    command: &Command,
    service: &dyn Service,
    context: &RequestContext,
    transaction_idle: Duration,
    is_java: bool,
) -> Result<Option<RecordBatch>> {
    let batch = match command {
        Command::CommandGetCatalogs(command) => catalogs(*command, &service.catalog(context)?)?,
        Command::CommandGetDbSchemas(command) => schemas(command.clone(), &service.catalog(context)?)?,
        Command::CommandGetTables(command) => tables(command.clone(), &service.catalog(context)?)?,
        Command::CommandGetTableTypes(_) => table_types()?,
        Command::CommandGetSqlInfo(command) => sql_info(command.clone(), transaction_idle, is_java)?,
        Command::CommandGetXdbcTypeInfo(command) => type_info(*command)?,
        Command::CommandGetPrimaryKeys(command) => primary_keys(command, &service.catalog(context)?)?,
        Command::CommandGetImportedKeys(of) => {
            foreign_keys(None, Some((&of.catalog, &of.db_schema, &of.table)), &service.catalog(context)?)?
        }
        Command::CommandGetExportedKeys(of) => {
            foreign_keys(Some((&of.catalog, &of.db_schema, &of.table)), None, &service.catalog(context)?)?
        }
        Command::CommandGetCrossReference(of) => {
            let parent = (&of.pk_catalog, &of.pk_db_schema, &of.pk_table);
            foreign_keys(
                Some(parent),
                Some((&of.fk_catalog, &of.fk_db_schema, &of.fk_table)),
                &service.catalog(context)?,
            )?
        }
        _ => return Ok(None),
    };
    Ok(Some(batch))
}

pub(super) fn metadata_error(error: FlightError) -> Error {
    Error::internal(format!("metadata answer: {error}"))
}

fn catalogs(command: CommandGetCatalogs, listing: &CatalogListing) -> Result<RecordBatch> {
    let mut names: Vec<&str> = listing.schemas.iter().map(|(catalog, _)| catalog.as_str()).collect();
    names.extend(listing.tables.iter().map(|table| table.catalog.as_str()));
    names.sort_unstable();
    names.dedup();
    let mut builder = command.into_builder();
    for name in names {
        builder.append(name);
    }
    builder.build().map_err(metadata_error)
}

fn schemas(command: CommandGetDbSchemas, listing: &CatalogListing) -> Result<RecordBatch> {
    let mut names: Vec<(&str, &str)> = listing.schemas.iter().map(|(c, s)| (c.as_str(), s.as_str())).collect();
    names.extend(listing.tables.iter().map(|table| (table.catalog.as_str(), table.schema.as_str())));
    names.sort_unstable();
    names.dedup();
    let mut builder = command.into_builder();
    for (catalog, schema) in names {
        builder.append(catalog, schema);
    }
    builder.build().map_err(metadata_error)
}

fn tables(command: CommandGetTables, listing: &CatalogListing) -> Result<RecordBatch> {
    let mut builder = command.into_builder();
    for table in &listing.tables {
        builder
            .append(&table.catalog, &table.schema, &table.name, table.table_type.name(), &described_columns(table))
            .map_err(metadata_error)?;
    }
    builder.build().map_err(metadata_error)
}

fn table_types() -> Result<RecordBatch> {
    let names = [TableType::Table.name(), TableType::View.name()];
    let schema = Arc::new(Schema::new(vec![Field::new("table_type", DataType::Utf8, false)]));
    batch(schema, vec![Arc::new(StringArray::from_iter_values(names))])
}

fn primary_keys(command: &CommandGetPrimaryKeys, listing: &CatalogListing) -> Result<RecordBatch> {
    let mut tables: Vec<&TableInfo> = listing
        .tables
        .iter()
        .filter(|table| {
            table.name == command.table
                && command.catalog.as_ref().is_none_or(|catalog| *catalog == table.catalog)
                && command.db_schema.as_ref().is_none_or(|schema| *schema == table.schema)
        })
        .collect();
    tables.sort_by_key(|table| (&table.catalog, &table.schema));
    let columns: Vec<(&TableInfo, &str, i32)> = tables
        .into_iter()
        .flat_map(|table| {
            (1..).zip(&table.primary_key).map(move |(position, column)| (table, column.as_str(), position))
        })
        .collect();
    let schema = Arc::new(Schema::new(vec![
        Field::new("catalog_name", DataType::Utf8, true),
        Field::new("db_schema_name", DataType::Utf8, true),
        Field::new("table_name", DataType::Utf8, false),
        Field::new("column_name", DataType::Utf8, false),
        Field::new("key_name", DataType::Utf8, true),
        Field::new("key_sequence", DataType::Int32, false),
    ]));
    let text = |get: fn(&(&TableInfo, &str, i32)) -> String| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(columns.iter().map(get)))
    };
    batch(
        schema,
        vec![
            text(|(table, ..)| table.catalog.clone()),
            text(|(table, ..)| table.schema.clone()),
            text(|(table, ..)| table.name.clone()),
            text(|(_, column, _)| (*column).to_string()),
            text(|(table, ..)| format!("{}_pkey", table.name)),
            Arc::new(Int32Array::from_iter_values(columns.iter().map(|(_, _, position)| *position))),
        ],
    )
}

/// A table as a command names it: catalog, schema and name.
type Named<'a> = (&'a Option<String>, &'a Option<String>, &'a String);

/// A row for each column of the keys between these tables, in the order of the table that the command does not name.
fn foreign_keys(parent: Option<Named<'_>>, child: Option<Named<'_>>, listing: &CatalogListing) -> Result<RecordBatch> {
    let is = |wanted: Option<Named<'_>>, [catalog, schema, table]: [&String; 3]| {
        wanted.is_none_or(|(in_catalog, in_schema, name)| {
            name == table
                && in_catalog.as_ref().is_none_or(|own| own == catalog)
                && in_schema.as_ref().is_none_or(|own| own == schema)
        })
    };
    let mut rows = Vec::new();
    for table in listing.tables.iter().filter(|table| is(child, [&table.catalog, &table.schema, &table.name])) {
        for key in table.foreign_keys.iter().filter(|key| is(parent, [&table.catalog, &key.parent.0, &key.parent.1])) {
            for (position, (column, referenced)) in (1..).zip(&key.columns) {
                let TableInfo { catalog, schema, name, .. } = table;
                rows.push((
                    [catalog, &key.parent.0, &key.parent.1, referenced, catalog, schema, name, column],
                    position,
                    key,
                ));
            }
        }
    }
    rows.sort_by_key(|&(names, position, key)| (names[1], names[2], names[5], names[6], &key.name, position));
    let name = |at: usize| Arc::new(StringArray::from_iter_values(rows.iter().map(|row| row.0[at]))) as ArrayRef;
    let mut columns: Vec<ArrayRef> = (0..8).map(name).collect();
    columns.push(Arc::new(Int32Array::from_iter_values(rows.iter().map(|row| row.1))));
    columns.push(Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row.2.name))));
    columns.push(Arc::new(StringArray::new_null(rows.len())));
    columns.push(Arc::new(UInt8Array::from_iter_values(rows.iter().map(|row| row.2.on_update as u8))));
    columns.push(Arc::new(UInt8Array::from_iter_values(rows.iter().map(|row| row.2.on_delete as u8))));
    batch(foreign_keys_schema(), columns)
}

fn foreign_keys_schema() -> SchemaRef {
    Arc::new(Schema::new(vec![
        Field::new("pk_catalog_name", DataType::Utf8, true),
        Field::new("pk_db_schema_name", DataType::Utf8, true),
        Field::new("pk_table_name", DataType::Utf8, false),
        Field::new("pk_column_name", DataType::Utf8, false),
        Field::new("fk_catalog_name", DataType::Utf8, true),
        Field::new("fk_db_schema_name", DataType::Utf8, true),
        Field::new("fk_table_name", DataType::Utf8, false),
        Field::new("fk_column_name", DataType::Utf8, false),
        Field::new("key_sequence", DataType::Int32, false),
        Field::new("fk_key_name", DataType::Utf8, true),
        Field::new("pk_key_name", DataType::Utf8, true),
        Field::new("update_rule", DataType::UInt8, false),
        Field::new("delete_rule", DataType::UInt8, false),
    ]))
}

fn batch(schema: SchemaRef, columns: Vec<ArrayRef>) -> Result<RecordBatch> {
    RecordBatch::try_new(schema, columns).map_err(|e| Error::internal(format!("metadata answer: {e}")))
}
