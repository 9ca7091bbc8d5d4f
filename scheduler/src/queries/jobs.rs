//! Connects this scheduler's front ends with the others, for asynchronous queries and PostgreSQL's cancel requests.
use std::{sync::Arc, time::Duration};

use ancho_core::{error::Result, node_calls::NodeCalls};
use ancho_frontend::{
    http::{QueryPeers, SharedPeers, answer_peer},
    jobs::Jobs,
    postgres::Cancels,
};
use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};

use super::Queries;
use crate::peers::Peers;

const CALL: &str = "Jobs";
const CANCEL_CALL: &str = "Cancel";

impl Queries {
    /// Answers the other schedulers from `jobs`, and returns the way to ask them.
    pub(crate) fn share_jobs(&self, calls: &NodeCalls, jobs: Jobs) -> SharedPeers {
        calls.serve(CALL, move |body| Box::pin(answer_peer(jobs.clone(), body)));
        Arc::new(PeerCall(self.peers.clone(), CALL))
    }

    /// The same for cancel requests.
    pub(crate) fn share_cancels(&self, calls: &NodeCalls) -> Cancels {
        let cancels = Cancels::with_peers(Arc::new(PeerCall(self.peers.clone(), CANCEL_CALL)));
        let here = cancels.clone();
        calls.serve(CANCEL_CALL, move |key| {
            here.cancel_here(&key);
            Box::pin(async { Ok(Bytes::new()) })
        });
        cancels
    }
}

#[derive(Debug)]
struct PeerCall(Peers, &'static str);

impl QueryPeers for PeerCall {
    fn ask(&self, body: &Bytes, timeout: Duration) -> BoxStream<'static, Result<Bytes>> {
        self.0.call_others(self.1, body, timeout).map(|(_, answer)| answer).boxed()
    }
}
