//! Converts and routes the chunks of a bulk ingestion that a scheduler forwards.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    ipc::expanded_size,
};
use ancho_exec::plan::{
    fitting::Fitting,
    forward::{reply, write_of},
    router::{RowRouter, chunks::EncodedChunk},
};
use ancho_macros::async_trait;
use ancho_proto::v1::{
    ForwardReply, ForwardRequest,
    forward_server::{Forward, ForwardServer},
};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use metrics::counter;
use tonic::{Request, Response, Status, Streaming};

use super::SchedulerAssigner;
use crate::{
    ingest::{MAX_MESSAGE, decode},
    metric,
};

/// A chunk is in memory about so many times while it is converted.
const COPIES: usize = 3;

/// See the module.
pub(crate) struct ForwardService {
    url: String,
    assigner: Arc<SchedulerAssigner>,
    pool: Arc<dyn MemoryPool>,
}

impl ForwardService {
    pub(crate) fn server(
        url: &str,
        assigner: Arc<SchedulerAssigner>,
        pool: Arc<dyn MemoryPool>,
    ) -> ForwardServer<Self> {
        ForwardServer::new(Self { url: url.to_owned(), assigner, pool }).max_decoding_message_size(MAX_MESSAGE)
    }

    async fn encode(&self, request: ForwardRequest) -> Result<EncodedChunk> {
        let (target, checks) = write_of(&request)?;
        let batches = decode::batches(request.ipc).await?;
        let first = batches.first().ok_or_else(|| Error::invalid("a forwarded chunk has no batches"))?;
        let fitting = Fitting::new(&target.table, first.schema_ref(), &checks.generated.input_schema(&target.schema))?;
        let router = RowRouter::try_new(Arc::new(target), self.assigner.clone(), self.assigner.channels.clone())?;
        EncodedChunk::new(router.called_by(self.url.clone()), &fitting, &checks, batches).await
    }
}

#[async_trait]
impl Forward for ForwardService {
    type RouteRowsStream = BoxStream<'static, Result<ForwardReply, Status>>;

    async fn route_rows(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Result<Response<Self::RouteRowsStream>, Status> {
        let withdrawn = || Error::unavailable("the scheduler withdrew a forwarded chunk");
        let mut requests = request.into_inner();
        let first = requests.message().await?.ok_or_else(withdrawn)?;
        let (bytes, memory) = (expanded_size(&first.ipc), MemoryConsumer::new("forwarded rows").register(&self.pool));
        memory.try_grow(COPIES * bytes).map_err(Error::from)?;
        let chunk = self.encode(first).await?;
        let sending = async move {
            let _memory = memory;
            // A cancelled call may end as cleanly as any other, so only a message gives the turn.
            requests.message().await?.ok_or_else(withdrawn)?;
            requests.message().await?;
            let sent = chunk.send().await?;
            counter!(metric::FORWARDED_BYTES).increment(bytes as u64);
            Ok::<_, Status>(reply(&sent))
        };
        Ok(Response::new(stream::once(sending).boxed()))
    }
}
