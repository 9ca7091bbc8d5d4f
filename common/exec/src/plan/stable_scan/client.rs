//! The reader's side of one stable scan call. Replies are pulled as rows are wanted; dropping the stream ends the call.
use ancho_core::{
    compute::{refresh, task},
    error::{Error, Result},
    ipc,
};
use ancho_proto::v1::{StableScanReply, StableScanRequest, stable_scan_client::StableScanClient};
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use http::HeaderMap;
use tonic::{Request, Status, Streaming, metadata::MetadataMap};

use super::wire::MAX_MESSAGE;
use crate::plan::{channels::Channels, running::name_account};

/// Who calls whom, and for which columns.
pub(super) struct Call {
    pub(super) caller: String,
    pub(super) url: String,
    pub(super) schema: SchemaRef,
}

impl Call {
    /// All rows of the request, or an error.
    pub(super) async fn open(
        self,
        channels: Channels,
        request: StableScanRequest,
    ) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let mut client = StableScanClient::new(channels.for_results(&self.url)?).max_decoding_message_size(MAX_MESSAGE);
        let replies = client
            .scan(on_account(request))
            .await
            .map_err(|status| Error::of_call(&self.caller, &self.url, status))?
            .into_inner();
        Ok(stream::try_unfold(Reading { call: self, replies, rows: 0 }, Reading::next_batch).boxed())
    }

    fn decode(&self, bytes: &[u8]) -> Result<RecordBatch> {
        let typed = ipc::read_batch(bytes).and_then(|batch| {
            let options =
                RecordBatchOptions::new().with_row_count(Some(batch.num_rows())).with_match_field_names(false);
            RecordBatch::try_new_with_options(self.schema.clone(), batch.columns().to_vec(), &options)
        });
        typed.map_err(|e| Error::internal(format!("the rows from executor {} cannot be read: {e}", self.url)))
    }
}

/// The call, for the query that this thread works for. A read for the cache of small tables belongs to none.
fn on_account(message: StableScanRequest) -> Request<StableScanRequest> {
    let mut request = Request::new(message);
    if let Some(account) = task::current() {
        let mut headers = HeaderMap::new();
        name_account(&account, &mut headers);
        refresh::mark(&mut headers);
        *request.metadata_mut() = MetadataMap::from_headers(headers);
    }
    request
}

struct Reading {
    call: Call,
    replies: Streaming<StableScanReply>,
    rows: u64,
}

impl Reading {
    async fn next_batch(mut self) -> Result<Option<(RecordBatch, Self)>> {
        let reply = self.replies.message().await;
        let Call { caller, url, .. } = &self.call;
        let Some(reply) = reply.map_err(|status| Error::of_call(caller, url, status))? else {
            return Err(Error::of_call(caller, url, Status::unavailable("the scan ended before its last row")));
        };
        match reply.total_rows {
            Some(total) if total == self.rows => Ok(None),
            Some(total) => Err(Error::internal(format!("executor {url} sent {total} rows, and {} arrived", self.rows))),
            None => {
                let batch = self.call.decode(&reply.ipc)?;
                self.rows += batch.num_rows() as u64;
                Ok(Some((batch, self)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::compute::{account::Accounts, workload::Workload};

    use super::*;

    #[test]
    fn the_owner_learns_the_query_and_its_class() {
        let at_owner =
            || Accounts::default().of_call(&on_account(StableScanRequest::default()).into_parts().0.into_headers());
        let workload = Workload { weight: 7, ..Workload::default() };
        let account = task::enter(&Accounts::default().open("q", workload), at_owner).unwrap();
        assert_eq!((account.id(), account.workload()), ("q", workload));
        assert!(at_owner().is_none());
    }
}
