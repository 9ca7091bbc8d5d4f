//! Tables of a Flight SQL server. A scan is one statement, which an executor runs: a ticket may be secret or single-use.
mod columns;
mod connection;
mod dialect;
pub(crate) mod discovery;
mod location;
mod quoting;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Instant};

use ancho_core::{
    error::Result,
    source::remote::{Remote, flight_sql, mapping::reads_unsupported_as_text},
};
use ancho_macros::async_trait;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::{StreamExt, TryStreamExt, stream};

use self::{
    connection::Connection,
    dialect::Standard,
    quoting::{Quoting, ServerKey},
};
use crate::{
    Batches,
    sql::Translator,
    table::{ScanRequest, SourceTable, SourceTableRef, UnsupportedColumn},
};

#[derive(Debug)]
struct FlightTable {
    /// What follows `FROM`.
    name: String,
    schema: SchemaRef,
    unsupported: Vec<UnsupportedColumn>,
    dialect: Standard,
}

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    let name = flight_sql::table(remote)?;
    let connection = Connection::open(remote).await?;
    let server = ServerKey::of(remote)?;
    let kept = Quoting::kept(&server, Instant::now());
    let quoting = match kept {
        Some(quoting) => quoting,
        None => Quoting::of(&connection).await?,
    };
    let name = quoting.table(name);
    let info = connection.query(format!("SELECT * FROM {name} LIMIT 0")).await?;
    let sent = connection.schema(info).await?;
    // Only now, since a server that refuses the credentials seems not to know its quotes.
    if kept.is_none() {
        quoting.keep(server, Instant::now());
    }
    let (mut fields, mut unsupported) = (Vec::new(), Vec::new());
    for field in sent.fields() {
        match columns::stored(field) {
            Some(stored) => fields.push(stored),
            None if reads_unsupported_as_text(remote) => {
                fields.push(Field::new(field.name(), DataType::Utf8View, true))
            }
            None => unsupported
                .push(UnsupportedColumn { name: field.name().clone(), source_type: field.data_type().to_string() }),
        }
    }
    let dialect = Standard { sent, quoting };
    Ok(Arc::new(FlightTable { name, schema: Arc::new(Schema::new(fields)), unsupported, dialect }))
}

pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let connection = Connection::open(remote).await?;
    let info = connection.query(String::from_utf8_lossy(&split).into_owned()).await?;
    let batches = connection.batches(info).map(move |batch| columns::converted(&batch?, &schema));
    Ok(batches.map_ok(move |batch| stream::iter(slices(&batch, batch_rows.max(1)))).try_flatten().boxed())
}

fn slices(batch: &RecordBatch, rows: usize) -> Vec<Result<RecordBatch>> {
    (0..batch.num_rows())
        .step_by(rows)
        .map(|start| Ok(batch.slice(start, rows.min(batch.num_rows() - start))))
        .collect()
}

impl FlightTable {
    fn translator(&self) -> Translator<'_> {
        Translator { dialect: &self.dialect, schema: &self.schema }
    }
}

#[async_trait]
impl SourceTable for FlightTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        self.unsupported.clone()
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        self.translator().pushdown(filter)
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let projected = self.schema.project(request.projection)?;
        let columns: Vec<String> =
            projected.fields().iter().map(|field| self.dialect.quoting.column(field.name())).collect();
        let columns = if columns.is_empty() { "1".to_owned() } else { columns.join(", ") };
        let filter =
            self.translator().conjunction(request.filters).map(|sql| format!(" WHERE {sql}")).unwrap_or_default();
        let limit = request.limit.map(|rows| format!(" LIMIT {rows}")).unwrap_or_default();
        Ok(vec![format!("SELECT {columns} FROM {}{filter}{limit}", self.name).into()])
    }
}
