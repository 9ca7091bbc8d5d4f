//! Connects the asynchronous queries of this scheduler's HTTP front end with those of the others.
use std::{sync::Arc, time::Duration};

use ancho_common::{error::Result, node_calls::NodeCalls};
use ancho_frontend::{
    http::{QueryPeers, SharedPeers, answer_peer},
    jobs::Jobs,
};
use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};

use super::Queries;
use crate::peers::Peers;

const CALL: &str = "Jobs";

impl Queries {
    /// Answers the other schedulers from `jobs`, and returns the way to ask them.
    pub(crate) fn share_jobs(&self, calls: &NodeCalls, jobs: Jobs) -> SharedPeers {
        calls.serve(CALL, move |body| Box::pin(answer_peer(jobs.clone(), body)));
        Arc::new(self.peers.clone())
    }
}

impl QueryPeers for Peers {
    fn ask(&self, body: &Bytes, timeout: Duration) -> BoxStream<'static, Result<Bytes>> {
        self.call_others(CALL, body, timeout).map(|(_, answer)| answer).boxed()
    }
}
