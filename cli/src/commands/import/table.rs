//! The table that an import writes: its name, its columns and its layout.
use std::{path::Path, sync::Arc};

use ancho_core::{
    calendar::precision::Precision,
    convert::find_name,
    error::{Error, ErrorKind, Result},
    source::{Format, is_geojson_name},
    sql_text::{Scanner, quoted_identifier},
    text_types::{MarkedType, TextType},
};
use ancho_frontend::{
    edge::edge_type,
    ingest_options::{SQL_TYPE, TableLayout},
};
use ancho_semantics::functions::json;
use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::{DataType, Field, FieldRef, Int64Type, Schema, SchemaRef},
};
use arrow_flight::sql::CommandGetPrimaryKeys;
use datafusion::{
    common::TableReference,
    sql::sqlparser::{ast::DataType as SqlType, dialect::GenericDialect, parser::Parser, tokenizer::Token},
};
use futures::stream::BoxStream;

use super::paths::is_pattern;
use crate::{
    connection::{Connection, error},
    shell::{
        catalog::{key_columns, sql_type},
        complete::quoted,
    },
};

/// An identifier from the name of a file or directory; for a pattern, from the directory above it.
pub(super) fn default_name(path: &Path) -> Option<String> {
    let literal = path.ancestors().find(|path| !is_pattern(path))?;
    let name = literal.file_name()?.to_str()?;
    let mut stem = name.strip_suffix(".zip").unwrap_or(name);
    // Twice for `a.csv.gz`.
    while Format::of_path(stem).is_some() || is_geojson_name(stem) {
        stem = stem.rsplit_once('.')?.0;
    }
    if stem == name && !literal.is_dir() {
        stem = Path::new(name).file_stem()?.to_str()?;
    }
    // Combining marks are not alphanumeric, and belong to their letters.
    let is_punctuation = |c: char| matches!(c, '\0'..='\u{ff}' | '\u{2000}'..='\u{206f}' | '\u{3000}'..='\u{303f}' | '\u{ff00}'..='\u{ff65}');
    let words: Vec<&str> =
        stem.split(|c: char| is_punctuation(c) && !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let prefix = if words.first()?.starts_with(|c: char| c.is_ascii_digit()) { "t_" } else { "" };
    Some(format!("{prefix}{}", words.join("_").to_lowercase()))
}

/// The columns of a table, if it exists.
pub(super) async fn columns(connection: &mut Connection, table: &TableReference) -> Result<Option<Schema>> {
    match result_columns(connection, format!("SELECT * FROM {}", in_sql(table))).await {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

pub(super) fn in_sql(table: &TableReference) -> String {
    table.to_vec().iter().map(|part| quoted_identifier(part)).collect::<Vec<_>>().join(".")
}

/// The primary key of a table that exists.
pub(super) async fn key(connection: &mut Connection, table: &TableReference) -> Result<Vec<String>> {
    let (catalog, schema) = (table.catalog().map(str::to_owned), table.schema().unwrap_or("public").to_owned());
    let request = CommandGetPrimaryKeys { catalog, db_schema: Some(schema), table: table.table().to_owned() };
    key_columns(connection, request).await
}

/// The number of its rows, if the user may count them.
pub(super) async fn rows(connection: &mut Connection, table: &TableReference) -> Option<u64> {
    let batches = connection.query_all(&format!("SELECT count(*) FROM {}", in_sql(table))).await.ok()?;
    let count = batches.iter().find_map(|batch| batch.column(0).as_primitive_opt::<Int64Type>()?.iter().next()?)?;
    count.try_into().ok()
}

/// These columns of all its rows.
pub(super) async fn scan(
    connection: &mut Connection,
    table: &TableReference,
    columns: &[String],
) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let columns = Vec::from_iter(columns.iter().map(|column| quoted_identifier(column))).join(", ");
    Ok(connection.query(&format!("SELECT {columns} FROM {}", in_sql(table))).await?.batches)
}

/// Whether a new row replaces the one with its key, or is refused. `None` if the key is not enforced.
pub(super) async fn replaces_rows(connection: &mut Connection, table: &TableReference) -> Result<Option<bool>> {
    let [schema, name] = [table.schema().unwrap_or("public"), table.table()].map(|part| part.replace('\'', "''"));
    let sql = format!("SELECT * FROM system.tables WHERE table_schema = '{schema}' AND table_name = '{name}'");
    let listed = connection.query_all(&sql).await?;
    // Release 0.3.0 lacks the second column, and always replaces rows.
    let holds = |column: &str| {
        listed.iter().find_map(|batch| batch.column_by_name(column)?.as_boolean_opt()?.iter().next()?).unwrap_or(true)
    };
    Ok(holds("has_enforced_key").then(|| holds("replaces_rows")))
}

async fn result_columns(connection: &mut Connection, sql: String) -> Result<Schema> {
    let prepared = connection.prepare(&sql).await?;
    prepared.dataset_schema().cloned().map_err(error)
}

fn parsed(sql: &str) -> Option<SqlType> {
    let mut parser = Parser::new(&GenericDialect).try_with_sql(sql).ok()?;
    parser.parse_data_type().ok().filter(|_| parser.expect_token(&Token::EOF).is_ok())
}

/// Reads `COLUMN=TYPE`.
pub(super) fn column_type(text: &str) -> Result<(String, String), String> {
    let (column, sql) = text.rsplit_once('=').filter(|(column, _)| !column.is_empty()).ok_or("write COLUMN=TYPE")?;
    let data_type = parsed(sql).ok_or_else(|| format!("`{sql}` is not a SQL type"))?;
    // The rows that are sent carry only their Arrow types, so the new table would not round.
    if let Some(precision) = Precision::from_sql(&data_type) {
        return Err(format!("{precision} is not supported here; create the table first, and import into it"));
    }
    Ok((column.to_owned(), data_type.to_string()))
}

/// The declared columns. The cluster says what each SQL type means.
pub(super) async fn declared(connection: &mut Connection, types: &[(String, String)]) -> Result<Vec<FieldRef>> {
    let mut fields: Vec<FieldRef> = Vec::new();
    for (column, sql) in types {
        if fields.iter().any(|field| field.name() == column) {
            return Err(Error::invalid(format!("--type names the column `{column}` twice")));
        }
        let cast = result_columns(connection, format!("SELECT CAST(NULL AS {sql})")).await;
        let cast = cast.map_err(|e| e.context(&format!("--type {column}={sql}")))?;
        let data_type = match cast.fields().first().map(|field| field.data_type()) {
            // Clients are told Utf8 for what tables store as views.
            Some(DataType::Utf8) => DataType::Utf8View,
            Some(other) => other.clone(),
            None => return Err(Error::internal(format!("the cluster gives no type for {sql}"))),
        };
        fields.push(Arc::new(with_written_type(Field::new(column, data_type, true), sql)));
    }
    Ok(fields)
}

/// Strings stand for many types. The readers need to know `JSON` and `UUID`, and the cluster all of them.
fn with_written_type(mut field: Field, sql: &str) -> Field {
    let plain = if let DataType::List(item) = field.data_type() { item.data_type() } else { field.data_type() };
    let Some(written) = parsed(sql).filter(|_| plain.is_string()) else { return field };
    field.metadata_mut().insert(SQL_TYPE.to_owned(), sql.to_owned());
    match (TextType::from_sql(&written), json::element_type(&written)) {
        (Some(text_type), _) => text_type.mark(field),
        (_, Some(_)) => MarkedType::JsonList.mark(field),
        _ => field,
    }
}

/// `JSON`, `JSON[]` or `UUID`, if the column has one of these types.
fn marked_type(field: &Field) -> Option<MarkedType> {
    let is_list = matches!(MarkedType::of(field), Some(MarkedType::JsonList | MarkedType::JsonbList));
    TextType::of(field).map(MarkedType::Text).or(is_list.then_some(MarkedType::JsonList))
}

/// The SQL of a column's type, where its Arrow type does not tell it.
pub(super) fn written_type(field: &Field) -> Option<String> {
    field.metadata().get(SQL_TYPE).cloned().or_else(|| Some(marked_type(field)?.to_string()))
}

/// A column's type for a message.
pub(super) fn type_of(field: &Field) -> String {
    let is_special = |sql: &String| marked_type(field).is_some() || matches!(parsed(sql), Some(SqlType::Custom(..)));
    written_type(field).filter(is_special).unwrap_or_else(|| sql_type(field.data_type()))
}

/// The columns of the rows for a new table, which tell the cluster their SQL types.
pub(super) fn announced(schema: &Schema) -> SchemaRef {
    let fields = schema.fields().iter().map(|field| {
        let mut stated = Field::clone(field);
        stated.metadata_mut().extend(written_type(field).map(|sql| (SQL_TYPE.to_owned(), sql)));
        stated
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// The column with this name, which may be in double quotes or differ in case.
pub(super) fn column<'s>(schema: &'s Schema, written: &str) -> Option<&'s FieldRef> {
    let named = |name: &str| find_name(schema.fields().iter().map(|field| field.name().as_str()), name);
    let index = named(written).or_else(|| named(&written.strip_prefix('"')?.strip_suffix('"')?.replace("\"\"", "\"")));
    schema.fields().get(index?)
}

/// The columns of an existing table that are loaded: those that are `named`, or all. Declared types must be the table's.
pub(super) fn targets(table: &str, schema: &Schema, named: &[String], declared: &[FieldRef]) -> Result<Vec<FieldRef>> {
    let find = |name: &str| {
        column(schema, name).cloned().ok_or_else(|| Error::invalid(format!("table {table} has no column `{name}`")))
    };
    for field in declared {
        let stored = find(field.name())?;
        // SQL cannot name the zone of a column.
        let both_zoned = matches!(
            (stored.data_type(), field.data_type()),
            (DataType::Timestamp(a, Some(_)), DataType::Timestamp(b, Some(_))) if a == b
        );
        // `VARCHAR` has always been accepted for a column of any of the string types.
        let is_marked_alike = marked_type(field).is_none_or(|own| marked_type(&stored) == Some(own));
        if !is_marked_alike || (!both_zoned && edge_type(stored.data_type()) != edge_type(field.data_type())) {
            return Err(Error::invalid(format!(
                "column `{}` of table {table} has the type {}; remove --type, or use --replace",
                stored.name(),
                type_of(&stored)
            )));
        }
    }
    if named.is_empty() {
        return Ok(schema.fields().to_vec());
    }
    let mut fields = Vec::new();
    for name in named {
        let field = find(name.trim())?;
        if fields.contains(&field) {
            return Err(Error::invalid(format!("--columns names the column `{name}` twice")));
        }
        fields.push(field);
    }
    Ok(fields)
}

/// The columns of an existing table that must keep the values: those whose type is not declared now.
pub(super) fn exact(schema: &Schema, declared: &[FieldRef]) -> Vec<FieldRef> {
    let confirmed: Vec<&FieldRef> = declared.iter().filter_map(|field| column(schema, field.name())).collect();
    let mut fields = schema.fields().to_vec();
    fields.retain(|field| !confirmed.contains(&field));
    fields
}

/// The note on the columns of an existing table that no file has.
pub(super) fn lacking(schema: &Schema, loaded: &Schema) -> Option<String> {
    let names = schema.fields().iter().map(|field| field.name().as_str());
    let lacking: Vec<&str> = names.filter(|name| loaded.index_of(name).is_err()).collect();
    let note = format!("the files lack {}: the new rows have NULL there, or the column's default", listed(&lacking));
    (!lacking.is_empty()).then_some(note)
}

/// The first of these names, for a message.
pub(super) fn listed(names: &[&str]) -> String {
    const MAX_NAMES: usize = 20;
    let first = names.iter().take(MAX_NAMES).map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    if names.len() > MAX_NAMES { format!("{first} and {} more", names.len() - MAX_NAMES) } else { first }
}

/// The layout that the flags state. An item that is a column's name means that column, whatever characters it has.
pub(super) fn layout(partition_by: &[String], primary_key: &[String], schema: &Schema) -> Result<TableLayout> {
    let column = |written: &str| self::column(schema, written).map(|field| field.name().as_str());
    let items = |values: &[String]| -> Vec<String> {
        let lists = values.iter().map(|value| if column(value).is_some() { vec![value.as_str()] } else { list(value) });
        lists.flatten().map(str::to_owned).collect()
    };
    let key_column = |item: String| {
        let missing = || Error::invalid(format!("--primary-key: there is no column `{item}`"));
        column(&item).map(str::to_owned).ok_or_else(missing)
    };
    Ok(TableLayout {
        partition_by: items(partition_by).into_iter().map(|item| column(&item).map_or(item, quoted)).collect(),
        primary_key: items(primary_key).into_iter().map(key_column).collect::<Result<_>>()?,
        ..TableLayout::default()
    })
}

/// The names that `--primary-key` may stand for, before the columns are known.
pub(super) fn key_names(primary_key: &[String]) -> Vec<String> {
    let items = primary_key.iter().flat_map(|value| list(value).into_iter().chain([value.as_str()]));
    items.map(|item| item.trim_matches('"').to_owned()).collect()
}

/// The items of `a, f(b, c)`, which may be in parentheses as in `CREATE TABLE`.
fn list(text: &str) -> Vec<&str> {
    let text = text.trim();
    let inner = text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
    inner.and_then(split).or_else(|| split(text)).unwrap_or_else(|| vec![text])
}

/// Splits at the commas outside of parentheses and quotes. `None` if a parenthesis closes that is not open.
fn split(text: &str) -> Option<Vec<&str>> {
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for token in Scanner::DEFAULT.tokens(text) {
        match token.text {
            "(" => depth += 1,
            ")" => depth = depth.checked_sub(1)?,
            "," if depth == 0 => {
                items.push(text[start..token.start].trim());
                start = token.start + 1;
            }
            _ => {}
        }
    }
    items.push(text[start..].trim());
    Some(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_names_are_plain_identifiers() {
        for (path, name) in [
            ("/nonexistent/Sales Report (1).CSV", Some("sales_report_1")),
            ("/nonexistent/a.b.csv.gz", Some("a_b")),
            ("/nonexistent/roads.geojson.gz", Some("roads")),
            ("/nonexistent/2024-01.parquet", Some("t_2024_01")),
            ("/nonexistent/notes.txt", Some("notes")),
            ("/nonexistent/trips/*/*.parquet", Some("trips")),
            ("/nonexistent/東京_2024.csv", Some("東京_2024")),
            ("/nonexistent/Москва – 2024.xlsx", Some("москва_2024")),
            ("/nonexistent/Umsätze.csv.zip", Some("umsätze")),
            ("/nonexistent/--.csv", None),
            ("/", None),
        ] {
            assert_eq!(default_name(Path::new(path)).as_deref(), name, "{path}");
        }
    }

    #[test]
    fn a_type_is_a_type_and_nothing_more() {
        assert!(column_type("a=timestamp(2)").is_err_and(|problem| problem.contains("create the table first")));
        assert_eq!(column_type("a=b=decimal(10, 2)"), Ok(("a=b".to_owned(), "DECIMAL(10,2)".to_owned())));
        for wrong in ["zip", "=INT", "zip=", "zip=INT), 1 AS (x"] {
            assert!(column_type(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn columns_in_a_layout_are_found_and_quoted() {
        let schema = Schema::new(["id", "Region", "a, b"].map(|name| Field::new(name, DataType::Int64, true)).to_vec());
        let of = |partition_by: &str, key: &str| layout(&[partition_by.to_owned()], &[key.to_owned()], &schema);
        let found = of("(region, bucket(4, id))", "ID,\"a, b\"").unwrap();
        assert_eq!(found.partition_by, ["\"Region\"", "bucket(4, id)"]);
        assert_eq!(found.primary_key, ["id", "a, b"]);
        assert_eq!(of("a, b", "id").unwrap().partition_by, ["\"a, b\""]);
        assert_eq!(of("(id + 1) % (2)", "id").unwrap().partition_by, ["(id + 1) % (2)"]);
        assert!(of("id", "nope").unwrap_err().message.contains("no column `nope`"));
    }
}
