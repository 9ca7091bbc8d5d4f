//! The call by which a scheduler has an executor convert and route one chunk of a client's rows.
use ancho_core::{
    compute::task,
    error::{Error, Result},
    partition::route::Route,
};
use ancho_proto::v1::{ForwardReply, ForwardRequest, ForwardedRows, forward_client::ForwardClient};
use arrow::array::RecordBatch;
use http::HeaderMap;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming, metadata::MetadataMap};

use super::{
    channels::Channels,
    codec::{decode_target, encode_target},
    router::{
        SentRows,
        encoding::{ipc_stream, is_on_other_host},
    },
    row_checks::RowChecks,
    session::plan_key,
    write::WriteTarget,
};

/// The first message of a call from `caller` to the executor at `url`.
pub fn request(
    target: &WriteTarget,
    checks: &RowChecks,
    batches: &[RecordBatch],
    (caller, url): (&str, &str),
) -> Result<ForwardRequest> {
    let ipc = ipc_stream(batches, is_on_other_host(caller, url))?;
    let write = encode_target(target, checks)?;
    Ok(ForwardRequest { plan_key: plan_key(), write: write.into(), ipc: ipc.into() })
}

/// The write that a first message belongs to.
pub fn write_of(request: &ForwardRequest) -> Result<(WriteTarget, RowChecks)> {
    if request.plan_key != plan_key() {
        return Err(Error::unsupported("rows were forwarded by another release"));
    }
    Ok(decode_target(&request.write)?)
}

/// The executor's report.
#[must_use]
pub fn reply(sent: &[SentRows]) -> ForwardReply {
    ForwardReply {
        partitions: sent
            .iter()
            .map(|part| ForwardedRows { route: Some(part.route.to_proto()), rows: part.rows })
            .collect(),
    }
}

/// A chunk that an executor has encoded. Until it is started, dropping it has no effect on the write.
pub struct ForwardedChunk {
    caller: String,
    url: String,
    requests: mpsc::Sender<ForwardRequest>,
    replies: Streaming<ForwardReply>,
}

impl ForwardedChunk {
    /// Hands a chunk to the executor at `url`. After an error, none of its rows has reached an owner.
    pub async fn new(channels: Channels, caller: String, url: String, request: ForwardRequest) -> Result<Self> {
        let (requests, receiver) = mpsc::channel(1);
        requests.try_send(request).map_err(|_| Error::internal("a new channel is closed"))?;
        let mut client = ForwardClient::new(channels.get(&url)?).max_decoding_message_size(usize::MAX);
        let (mut call, mut headers) = (Request::new(ReceiverStream::new(receiver)), HeaderMap::new());
        task::mark_large(&mut headers);
        *call.metadata_mut() = MetadataMap::from_headers(headers);
        let replies = client.route_rows(call).await;
        let replies = replies.map_err(|status| Error::of_call(&caller, &url, status))?.into_inner();
        Ok(Self { caller, url, requests, replies })
    }

    /// Has the rows sent to their owners. `false` if the executor went away before it could be told.
    pub async fn start(&mut self) -> bool {
        self.requests.send(ForwardRequest::default()).await.is_ok()
    }

    /// Waits until the owners have the rows of a started chunk.
    pub async fn finish(mut self) -> Result<Vec<SentRows>> {
        drop(self.requests);
        let mut sent = Vec::new();
        // To the end: many reset streams would make the server close the connection.
        while let Some(reply) =
            self.replies.message().await.map_err(|status| Error::of_call(&self.caller, &self.url, status))?
        {
            for part in reply.partitions {
                sent.push(SentRows {
                    rows: part.rows,
                    ..SentRows::none(Route::from_proto(&part.route.unwrap_or_default())?)
                });
            }
        }
        Ok(sent)
    }
}
