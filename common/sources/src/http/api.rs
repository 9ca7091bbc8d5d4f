//! An API as a table: filters on the request columns choose the requests, and their responses are the rows.
use std::{collections::HashSet, sync::Arc};

use ancho_core::{
    clock::now_ms,
    error::{Error, Result},
    source::remote::{
        Remote,
        http::{Options, Request, pagination::Pagination},
    },
};
use ancho_exec::plan::source_scan::source_error;
use ancho_macros::async_trait;
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use reqwest::StatusCode;
use url::Url;

use super::{
    Split,
    body::Limits,
    client::{CHECK_CREDENTIALS, Call, Client, Response},
    filters, links, rows,
};
use crate::{
    Batches,
    table::{ScanRequest, SourceTable},
};

const DEFAULT_MAX_BYTES: u64 = 16 << 20;

/// A response is held in memory with all its pages, whatever `max_response_bytes` says.
const MAX_BYTES: u64 = 256 << 20;

/// See the module.
#[derive(Debug, Clone)]
pub struct Api(Arc<Options>);

impl Api {
    /// It does not contact the server.
    ///
    /// # Errors
    /// `Invalid` if the parameters are wrong.
    pub fn of(remote: &Remote) -> Result<Self> {
        Ok(Self(Arc::new(Options::of(remote)?)))
    }

    /// How many requests of one scan may run at once.
    #[must_use]
    pub fn concurrency(&self) -> usize {
        self.0.max_concurrent_requests
    }

    /// The requests that the filters of a scan choose, each once.
    ///
    /// # Errors
    /// `Invalid` if the dataset does not allow one of them, or so many.
    pub fn requests(&self, filters: &[Expr]) -> Result<Vec<Request>> {
        let requests = filters::requests(filters)?;
        self.0.requests.check(&requests)?;
        Ok(requests)
    }

    /// The rows for one of [`requests`](Self::requests), with all columns, from all pages of the response.
    pub fn fetch(&self, request: Request, batch_rows: usize) -> BoxFuture<'static, Result<Vec<RecordBatch>>> {
        let api = self.clone();
        Box::pin(async move { api.pages(&request, batch_rows).await.map_err(|error| api.failed(&request, error)) })
    }

    async fn pages(&self, request: &Request, batch_rows: usize) -> Result<Vec<RecordBatch>> {
        let mut client = Client::new(&self.0)?;
        let (mut url, mut body) = (request.url(&client.base)?, request.body.as_str());
        let (mut batches, mut seen, mut bytes, mut count) = (Vec::new(), HashSet::new(), 0, 0);
        loop {
            let response = self.send(&client, &url, body).await?;
            let next = match self.0.pagination {
                Pagination::UpTo(_) => client.next_page(&response)?,
                Pagination::Disabled => None,
            };
            bytes += response.body.size();
            let (status, content, now) = (response.status, response.body.into_bytes()?, now_ms());
            let is_past_end = !seen.is_empty() && content.is_empty();
            let contents = match &self.0.json_path {
                _ if is_past_end => Vec::new(),
                Some(path) => rows::contents_at(&content, path)?,
                None => rows::contents(&content, self.0.is_text)?,
            };
            count += contents.len();
            if bytes > MAX_BYTES || count > rows::MAX_ROWS {
                let (mib, most) = (MAX_BYTES >> 20, rows::MAX_ROWS);
                return Err(Error::invalid(format!("the pages have more than {mib} MiB or {most} rows together")));
            }
            for contents in contents.chunks(batch_rows.max(1)) {
                batches.push(rows::batch(request, contents, status.as_u16(), now)?);
            }
            let Some(next) = next.filter(|next| !seen.is_empty() || !links::overrides(next, &request.query)) else {
                return Ok(batches);
            };
            seen.insert(url);
            if seen.contains(&next) {
                return Err(Error::invalid("the link to the next page leads back to an earlier page"));
            }
            if Pagination::UpTo(seen.len()) == self.0.pagination {
                return Err(Error::invalid(format!(
                    "the response has more than {} pages; raise `pagination_max_pages`, or set `pagination: disabled`",
                    seen.len()
                )));
            }
            if next.origin() != client.base.origin() {
                body = "";
            }
            url = next;
        }
    }

    /// The status and the body of a success, or of an error that `passes` lists. `advice` follows the status if the
    /// server refuses the credentials.
    pub(crate) async fn get(
        &self,
        request: &Request,
        advice: &'static str,
        passes: &'static [u16],
    ) -> Result<(StatusCode, Bytes)> {
        let mut client = Client::new(&self.0)?;
        client.advice = advice;
        client.passes = passes;
        let response = self.send(&client, &request.url(&client.base)?, "").await;
        let response = response.map_err(|error| self.failed(request, error))?;
        Ok((response.status, response.body.into_bytes()?))
    }

    /// The error of a request, with its URL.
    pub(crate) fn failed(&self, request: &Request, error: Error) -> Error {
        source_error(error.context(&self.name(request)))
    }

    pub(super) async fn probe(&self) -> Result<()> {
        let Some(path) = &self.0.health_probe else { return Ok(()) };
        let request = Request { path: path.clone(), ..Request::default() };
        self.get(&request, CHECK_CREDENTIALS, &[]).await.map(drop).map_err(|error| error.context("health_probe"))
    }

    /// The rows in the order of the requests.
    pub(super) fn read(self, requests: Vec<Request>, at_once: usize, schema: SchemaRef, batch_rows: usize) -> Batches {
        let responses = stream::iter(requests).map(move |request| self.fetch(request, batch_rows));
        let responses = responses.buffered(at_once.max(1));
        let batches = responses.map_ok(|batches| stream::iter(batches.into_iter().map(Result::<RecordBatch>::Ok)));
        batches.try_flatten().map(move |batch: Result<RecordBatch>| projected(&batch?, &schema)).boxed()
    }

    async fn send(&self, client: &Client, url: &Url, body: &str) -> Result<Response> {
        let total = self.0.max_response_bytes.unwrap_or(DEFAULT_MAX_BYTES).min(MAX_BYTES);
        let limits = Limits { in_memory: total, total };
        client.fetch(&Call { url, body, range: None, version: None, limits }).await
    }

    /// The URL without its query.
    fn name(&self, request: &Request) -> String {
        format!("{}{}", self.0.url.as_str().trim_end_matches('/'), request.path)
    }
}

fn projected(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let mut columns = Vec::new();
    for field in schema.fields() {
        columns.push(Arc::clone(batch.column(batch.schema_ref().index_of(field.name())?)));
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

#[async_trait]
impl SourceTable for Api {
    fn schema(&self) -> SchemaRef {
        rows::schema()
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        if filters::uses_request_column(filter) {
            TableProviderFilterPushDown::Inexact
        } else {
            TableProviderFilterPushDown::Unsupported
        }
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let requests = self.requests(request.filters)?;
        let splits = self.concurrency().min(request.parallelism).max(1);
        let groups = requests.chunks(requests.len().div_ceil(splits).max(1));
        let at_once = self.concurrency() / groups.len().max(1);
        groups.map(|group| Split::Requests(group.to_vec(), at_once).encode(&[])).collect()
    }
}
