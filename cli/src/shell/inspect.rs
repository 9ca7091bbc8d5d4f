//! `DESCRIBE query` and `SUMMARIZE`, which the shell answers from the columns of a prepared query.
use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    sql_text::{Verb, after_word},
};
use arrow::{
    array::{Array, ArrayRef, RecordBatch, StringArray},
    compute::{concat, concat_batches},
    datatypes::{Field, Schema},
};
use futures::{StreamExt, stream};

use super::catalog::sql_type;
use crate::connection::{Connection, Outcome, Rows};

/// Each statistic with its SQL, in which `?` is the column.
const STATISTICS: [(&str, &str); 7] = [
    ("min", "CAST(min(?) AS VARCHAR)"),
    ("max", "CAST(max(?) AS VARCHAR)"),
    ("approx_unique", "CAST(approx_distinct(CAST(? AS VARCHAR)) AS BIGINT)"),
    ("avg", "avg(CAST(? AS DOUBLE))"),
    ("std", "stddev(CAST(? AS DOUBLE))"),
    ("count", "count(*)"),
    ("null_percentage", "round(CAST(count(*) - count(?) AS DOUBLE) * 100 / nullif(count(*), 0), 2)"),
];

/// `None` for other statements.
pub(super) async fn run(connection: &mut Connection, sql: &str, id: &str) -> Result<Option<Rows>> {
    let is_query = |sql: &str| matches!(Verb::of(sql), Verb::Select | Verb::With | Verb::Values | Verb::From);
    let described = after_word(sql, "DESCRIBE").or_else(|| after_word(sql, "DESC"));
    let query = match (described, after_word(sql, "SUMMARIZE")) {
        // The blanks keep the places that errors name.
        (Some(query), _) | (_, Some(query)) if is_query(query) => " ".repeat(sql.len() - query.len()) + query,
        (_, Some(table)) => format!("SELECT * FROM {}", after_word(table, "TABLE").unwrap_or(table)),
        _ => return Ok(None),
    };
    let prepared = connection.prepare(&query, None).await?;
    let schema = prepared.dataset_schema().map_err(|error| Error::internal(error.to_string()))?.clone();
    let texts = |text: fn(&Field) -> String| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(schema.fields().iter().map(|field| text(field))))
    };
    let mut columns = vec![
        ("column_name", texts(|field| field.name().clone())),
        ("data_type", texts(|field| sql_type(field.data_type()))),
    ];
    if described.is_some() {
        columns.push(("is_nullable", texts(|field| if field.is_nullable() { "YES" } else { "NO" }.to_owned())));
    } else if let Outcome::Rows(rows) = connection.run_as(&summary(&query, &schema), Some(id)).await? {
        let announced = Arc::clone(&rows.schema);
        let batches = rows.collect().await?;
        let row = concat_batches(&batches.first().map_or(announced, RecordBatch::schema), &batches)?;
        for ((name, _), values) in STATISTICS.into_iter().zip(row.columns().chunks(schema.fields().len().max(1))) {
            columns.push((name, concat(&values.iter().map(|value| value.as_ref()).collect::<Vec<&dyn Array>>())?));
        }
    }
    let batch = RecordBatch::try_from_iter(columns)?;
    Ok(Some(Rows { schema: batch.schema(), batches: stream::iter([Ok(batch)]).boxed() }))
}

/// One row with each statistic of each column, so that the query runs once.
fn summary(query: &str, schema: &Schema) -> String {
    // The columns of a join may share a name.
    let aliases: Vec<String> = (0..schema.fields().len()).map(|at| format!("column_{at}")).collect();
    let mut list = Vec::new();
    for (name, sql) in STATISTICS {
        for (field, alias) in schema.fields().iter().zip(&aliases) {
            let is_opaque =
                field.data_type().is_nested() || field.data_type().is_binary() || field.data_type().is_null();
            let sql = match name {
                "min" | "max" if is_opaque => "CAST(NULL AS VARCHAR)",
                "approx_unique" if is_opaque => "CAST(NULL AS BIGINT)",
                "avg" | "std" if !field.data_type().is_numeric() => "CAST(NULL AS DOUBLE)",
                _ => sql,
            };
            list.push(format!("{} AS statistic_{}", sql.replace('?', alias), list.len()));
        }
    }
    format!("SELECT {} FROM ({query}\n) AS summarized ({})", list.join(", "), aliases.join(", "))
}
