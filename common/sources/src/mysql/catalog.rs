//! The columns, key and size of a table or view.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mysql::table_name},
};
use arrow::datatypes::{Field, Schema, SchemaRef};

use super::{
    connection::{Connection, text_at},
    quote,
    types::{self, MysqlType},
    virtual_columns::{Declared, depending_on_time_zone},
};
use crate::{comparison::Difference, table::UnsupportedColumn};

/// The `Extra` of a column that is computed when it is read.
const VIRTUAL: &str = "VIRTUAL GENERATED";

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) mysql_type: MysqlType,
    pub(super) nullable: bool,
}

#[derive(Debug)]
pub(super) struct Description {
    /// Quoted, and with the database if `from` names one.
    pub(super) name: String,
    /// Those that can be read.
    pub(super) columns: Vec<Column>,
    pub(super) unsupported: Vec<UnsupportedColumn>,
    pub(super) differences: Vec<(String, Difference)>,
    /// The virtual columns that depend on the session's time zone.
    pub(super) zone_dependent: Vec<String>,
    pub(super) primary_key: Vec<String>,
    pub(super) estimated_rows: Option<u64>,
}

impl Description {
    /// All columns are nullable: zero dates may become NULL.
    pub(super) fn schema(&self) -> SchemaRef {
        let fields = self.columns.iter().map(|column| Field::new(&column.name, column.mysql_type.data_type(), true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }
}

pub(super) async fn describe(connection: &mut Connection, remote: &Remote) -> Result<Description> {
    let (database, table) = table_name(remote)?;
    let name = match &database {
        Some(database) => format!("{}.{}", quote::identifier(database), quote::identifier(&table)),
        None => quote::identifier(&table),
    };

    // Unlike `information_schema`, this tells a missing table from missing privileges.
    let (mut columns, mut unsupported, mut differences) = (Vec::new(), Vec::new(), Vec::new());
    let mut has_virtual = false;
    for row in connection.rows(format!("SHOW FULL COLUMNS FROM {name}")).await? {
        let (Some(column), Some(declared)) = (text_at(&row, 0), text_at(&row, 1)) else {
            return Err(Error::invalid(format!("MySQL described a column of {name} without a name or type")));
        };
        differences.extend(types::differences(declared, text_at(&row, 2)).into_iter().map(|d| (column.to_owned(), d)));
        has_virtual |= text_at(&row, 6).is_some_and(|extra| extra.contains(VIRTUAL));
        let nullable = text_at(&row, 3) != Some("NO");
        match MysqlType::parse(declared, text_at(&row, 2)).or_else(|| MysqlType::fallback(remote)) {
            Some(mysql_type) => columns.push(Column { name: column.to_owned(), mysql_type, nullable }),
            None => unsupported.push(UnsupportedColumn { name: column.to_owned(), source_type: declared.to_owned() }),
        }
    }

    let key = connection.rows(format!("SHOW KEYS FROM {name} WHERE Key_name = 'PRIMARY'")).await?;
    let primary_key = key.iter().filter_map(|row| text_at(row, 4)).map(str::to_owned).collect();

    let of_table = format!(
        "TABLE_SCHEMA = {} AND TABLE_NAME = {}",
        database.as_deref().map_or_else(|| "DATABASE()".to_owned(), quote::text),
        quote::text(&table)
    );
    let zone_dependent = if has_virtual { zone_dependent(connection, &of_table).await? } else { Vec::new() };
    let size = connection.rows(format!("SELECT TABLE_ROWS FROM information_schema.TABLES WHERE {of_table}")).await?;
    let estimated_rows = size.first().and_then(|row| text_at(row, 0)?.parse::<u64>().ok()).filter(|rows| *rows > 0);
    Ok(Description { name, columns, unsupported, differences, zone_dependent, primary_key, estimated_rows })
}

async fn zone_dependent(connection: &mut Connection, of_table: &str) -> Result<Vec<String>> {
    let sql = format!(
        "SELECT COLUMN_NAME, DATA_TYPE, EXTRA, GENERATION_EXPRESSION FROM information_schema.COLUMNS \
         WHERE {of_table} ORDER BY ORDINAL_POSITION"
    );
    let rows = connection.rows(sql).await?;
    let columns = rows.iter().map(|row| Declared {
        name: text_at(row, 0).unwrap_or_default(),
        is_timestamp: text_at(row, 1) == Some("timestamp"),
        expression: text_at(row, 3).filter(|_| text_at(row, 2).is_some_and(|extra| extra.contains(VIRTUAL))),
    });
    Ok(depending_on_time_zone(&columns.collect::<Vec<_>>()))
}

/// The columns of each B-tree or hash index other than the primary key.
pub(super) async fn indexes(connection: &mut Connection, table: &Description) -> Result<Vec<Vec<String>>> {
    let sql = format!("SHOW KEYS FROM {} WHERE Key_name <> 'PRIMARY' AND Index_type IN ('BTREE', 'HASH')", table.name);
    let rows = connection.rows(sql).await?;
    // The parts of an index come in their order. One that is an expression has no column.
    let mut parts: BTreeMap<Option<&str>, Vec<Option<String>>> = BTreeMap::new();
    for row in &rows {
        parts.entry(text_at(row, 2)).or_default().push(text_at(row, 4).map(str::to_owned));
    }
    Ok(parts.into_values().filter_map(|columns| columns.into_iter().collect::<Option<Vec<_>>>()).collect())
}
