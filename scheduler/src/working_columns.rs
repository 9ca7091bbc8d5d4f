//! Which working columns a statement uses, on any scheduler. The others are abandoned.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_core::{
    alter::working_name,
    node_calls::{NodeCalls, decode, encode},
};
use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;

use crate::peers::Peers;

const CALL: &str = "WorkingColumns";
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

type Names = Arc<Mutex<BTreeSet<String>>>;

#[derive(Debug)]
pub(crate) struct WorkingColumns {
    own: Names,
    peers: Peers,
}

/// Keeps a working column from being removed, until it is dropped.
#[derive(Debug)]
pub(crate) struct Filling {
    pub(crate) name: String,
    all: Names,
}

impl WorkingColumns {
    pub(crate) fn new(peers: Peers) -> Self {
        Self { own: Arc::default(), peers }
    }

    /// Answers the other schedulers.
    pub(crate) fn serve(&self, calls: &NodeCalls) {
        let own = Arc::clone(&self.own);
        calls.serve(CALL, move |_| Box::pin(std::future::ready(encode(&*own.lock()))));
    }

    /// Names a working column, before it is added.
    pub(crate) fn begin(&self, column: &str) -> Filling {
        let name = working_name(column);
        self.own.lock().insert(name.clone());
        Filling { name, all: Arc::clone(&self.own) }
    }

    /// Those of the schedulers that answer. Removing that of a silent one is safe: its statement fails.
    pub(crate) async fn in_use(&self) -> BTreeSet<String> {
        let answers: Vec<_> = self.peers.call_others(CALL, &Bytes::new(), PEER_TIMEOUT).collect().await;
        let mut all = self.own.lock().clone();
        for (_, answer) in answers {
            all.extend(answer.and_then(|body| decode::<Vec<String>>(&body)).unwrap_or_default());
        }
        all
    }
}

impl Drop for Filling {
    fn drop(&mut self) {
        self.all.lock().remove(&self.name);
    }
}
