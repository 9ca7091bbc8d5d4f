//! Reads a split: runs its statement as a prepared one, and streams the rows into batches.
use std::time::Duration;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mapping::sets_null, mysql::ConnectOptions},
};
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use mysql_async::{BinaryProtocol, QueryResult, Value, prelude::Queryable};

use super::{
    column::ColumnBuilder,
    connection::{Connection, within},
};
use crate::Batches;

/// A batch ends early once its texts and blobs take this many bytes.
const BATCH_BYTES: usize = 8 << 20;
/// How long the server may take for the next row. A view may compute for long before its first.
const ROW_TIMEOUT: Duration = Duration::from_secs(30 * 60);

pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let connection = Box::pin(Connection::open(&ConnectOptions::resolve(remote)?)).await?;
    run(connection, remote, split, schema, batch_rows).await
}

pub(super) async fn run(
    mut connection: Connection,
    remote: &Remote,
    split: Bytes,
    schema: SchemaRef,
    batch_rows: usize,
) -> Result<Batches> {
    let options = ConnectOptions::resolve(remote)?;
    // The result is only a handle: its rows stay pending on the connection.
    within(ROW_TIMEOUT, connection.conn()?.exec_iter(split.to_vec(), ())).await?;
    let columns = schema
        .fields()
        .iter()
        .map(|field| ColumnBuilder::new(field.clone(), options.zero_dates).misfits_as_null(sets_null(remote)))
        .collect();
    let reader = Reader { connection: Some(connection), schema, columns, batch_rows: batch_rows.max(1) };
    let batches = stream::try_unfold(reader, |mut reader| async move {
        let batch = reader.next_batch().await?;
        Ok::<_, Error>(batch.map(|batch| (batch, reader)))
    });
    Ok(batches.boxed())
}

struct Reader {
    /// `None` after the last row.
    connection: Option<Connection>,
    schema: SchemaRef,
    columns: Vec<ColumnBuilder>,
    batch_rows: usize,
}

impl Reader {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let Some(connection) = &mut self.connection else { return Ok(None) };
        let mut result = QueryResult::<'_, 'static, BinaryProtocol>::new(connection.conn()?);
        let (mut rows, mut bytes, mut ended) = (0, 0, false);
        while rows < self.batch_rows && bytes < BATCH_BYTES {
            let Some(row) = within(ROW_TIMEOUT, result.next()).await? else {
                ended = true;
                break;
            };
            for (index, column) in self.columns.iter_mut().enumerate() {
                let value = row.as_ref(index).ok_or_else(|| Error::internal("a split lacks one of its columns"))?;
                if let Value::Bytes(value) = value {
                    bytes += value.len();
                }
                column.append(value)?;
            }
            rows += 1;
        }
        drop(result);
        if ended {
            self.connection = None;
        }
        if rows == 0 { Ok(None) } else { self.finish(rows).map(Some) }
    }

    fn finish(&mut self, rows: usize) -> Result<RecordBatch> {
        let columns = self.columns.iter_mut().map(ColumnBuilder::finish).collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)
            .map_err(|error| Error::internal(format!("the rows of a split do not match its columns: {error}")))
    }
}
