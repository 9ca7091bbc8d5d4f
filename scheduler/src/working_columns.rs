//! Which working columns a statement or a transaction uses, on any scheduler. The others are abandoned.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_common::{
    alter::{ColumnChange, working_name},
    error::Result,
    ids::{TableId, WriteId},
    node_calls::{NodeCalls, decode, encode},
};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{Command, ConstraintChange},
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

/// Drops those of these working columns that a table still has, with their defaults, as one version.
pub(crate) async fn remove(node: &RaftNode, table: TableId, names: &[String]) -> Result<()> {
    let state = node.linearizable().await?;
    let Some(table) = state.tables.get(&table) else { return Ok(()) };
    let present = names.iter().filter(|name| table.schema.0.column_with_name(name).is_some());
    let drops: Vec<ColumnChange> = present.map(|name| ColumnChange::Drop { name: name.clone() }).collect();
    if drops.is_empty() {
        return Ok(());
    }
    let mut constraints = table.constraints()?;
    constraints.defaults.retain(|column, _| !names.contains(column));
    let change = ConstraintChange {
        table: table.id,
        schema_version: table.schema_version,
        params_version: table.params_version,
        constraints,
        indexes: None,
        column: Some((ColumnChange::list(drops), WriteId::new())),
    };
    Box::pin(propose(node, Command::AlterConstraints(Box::new(change)))).await.map(drop)
}
