//! `refresh_mode: caching`: each scheduler keeps the responses of HTTP sources in its memory.
//!
//! Entries belong to a table and its definition. A refresh or a changed declaration replaces the table, and so empties the
//! cache on all schedulers.
mod api;
mod cache;

use std::{sync::Arc, time::Instant};

use ancho_control::state::Table;
use ancho_core::{
    error::{Error, Result},
    source::remote::http::Request,
    spec::Caching,
};
use ancho_sources::http::Api;
use datafusion::{
    catalog::TableProvider, datasource::MemTable, execution::SessionState, physical_plan::execute_stream,
};
use futures::{TryStreamExt, future::BoxFuture};

use self::{
    api::CachedApi,
    cache::{Cache, Fetch, Key, Rows},
};
use super::origin::digest;

/// Of all datasets together.
const CAPACITY: usize = 256 << 20;

/// Most rows that one scan takes from the cache, in bytes. They are part of its plan.
const MAX_SCAN_BYTES: usize = 64 << 20;

/// The cache of a scheduler.
#[derive(Debug)]
pub(super) struct Responses(Cache);

impl Default for Responses {
    fn default() -> Self {
        Self(Cache::new(CAPACITY))
    }
}

impl Responses {
    pub(super) fn of(&self, table: &Table, policy: Caching) -> DatasetCache {
        let definition = table.dataset.as_ref().map_or("", |dataset| dataset.definition.as_str());
        let generation: Arc<str> = digest([table.id.to_string().as_str(), definition]).into();
        self.0.advance(&table.name.to_string(), &generation);
        DatasetCache { cache: self.0.clone(), generation, policy }
    }
}

/// The part of the cache that belongs to one dataset.
#[derive(Debug)]
pub(super) struct DatasetCache {
    cache: Cache,
    generation: Arc<str>,
    policy: Caching,
}

impl DatasetCache {
    /// An entry is the response to one request.
    pub(super) fn api(self, api: Api) -> Arc<dyn TableProvider> {
        Arc::new(CachedApi::new(api, self))
    }

    /// The only entry is the rows of the file, which `open` inspects.
    pub(super) async fn file(
        self,
        session: Arc<SessionState>,
        open: BoxFuture<'static, Result<Arc<dyn TableProvider>>>,
    ) -> Result<Arc<dyn TableProvider>> {
        let rows = self.get(Request::default(), Box::pin(read_file(session, open))).await?;
        Ok(Arc::new(MemTable::try_new(Arc::clone(&rows.schema), vec![rows.batches.clone()])?))
    }

    async fn get(&self, request: Request, fetch: Fetch) -> Result<Arc<Rows>> {
        let key = Key { generation: Arc::clone(&self.generation), request };
        self.cache.get(key, self.policy, Instant::now(), fetch).await
    }
}

async fn read_file(
    session: Arc<SessionState>,
    open: BoxFuture<'static, Result<Arc<dyn TableProvider>>>,
) -> Result<Rows> {
    let file = open.await?;
    let scan = file.scan(session.as_ref(), None, &[], None).await?;
    let mut stream = execute_stream(scan, session.task_ctx())?;
    let (mut batches, mut bytes) = (Vec::new(), 0);
    while let Some(batch) = stream.try_next().await? {
        bytes += batch.get_array_memory_size();
        check_size(bytes)?;
        batches.push(batch);
    }
    Ok(Rows { schema: file.schema(), batches })
}

fn check_size(bytes: usize) -> Result<()> {
    if bytes <= MAX_SCAN_BYTES {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "a scan with `refresh_mode: caching` can read at most {} MiB of rows; ask for less, or use `refresh_mode: full`",
        MAX_SCAN_BYTES >> 20
    )))
}
