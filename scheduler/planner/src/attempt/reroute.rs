//! Ends a plan that waits for a suspect, if the next attempt can do without that executor.
use std::{sync::Arc, task::Poll};

use ancho_control::state::{ClusterState, Executor, Liveness};
use ancho_core::error::Error;
use datafusion::{
    error::DataFusionError, execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{FutureExt, StreamExt, future::BoxFuture, stream};

use super::{Attempt, Read};
use crate::distribute::{suspects::Suspects, topology::Topology};

impl Attempt {
    /// The same rows, which end with `StaleRoute` in that case.
    pub(super) fn unless_suspected(&self, mut rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let config = self.session.config();
        let (Some(suspects), Some(topology)) = (config.get_extension::<Suspects>(), config.get_extension::<Topology>())
        else {
            return rows;
        };
        let (schema, reads) = (rows.schema(), Arc::clone(&self.read));
        let suspected: BoxFuture<'static, Error> = Box::pin(async move {
            suspects
                .until(|now, all| all.iter().find_map(|suspect| reason(&reads.lock(), &topology, now, suspect, all)))
                .await
        });
        let mut suspected = Some(suspected);
        let rows = stream::poll_fn(move |context| {
            let Some(pending) = &mut suspected else { return Poll::Ready(None) };
            let next = rows.poll_next_unpin(context);
            if next.is_ready() {
                return next;
            }
            let error = std::task::ready!(pending.poll_unpin(context));
            suspected = None;
            Poll::Ready(Some(Err(DataFusionError::from(error))))
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, rows))
    }
}

fn reason(
    reads: &[Read],
    planned: &Topology,
    now: &ClusterState,
    suspect: &Executor,
    all: &[&Executor],
) -> Option<Error> {
    planned.state.executors.get(&suspect.id).filter(|then| then.liveness == Liveness::Up)?;
    let url = &suspect.url;
    // If it was avoided and is read all the same, only new owners would change the plan.
    let is_news = !planned.preference.avoid.contains(url);
    let is_replicated =
        |read: &Read| planned.state.find_partition(read.partition).is_some_and(|(_, p)| p.owners.len() > 1);
    let has_other = |read: &Read| {
        now.find_partition(read.partition).is_some_and(|(_, partition)| {
            partition.owners.iter().any(|id| all.iter().all(|other| other.id != *id))
                && (is_news || !partition.owners.contains(&suspect.id))
        })
    };
    let mut there = reads.iter().filter(|read| read.url == *url).peekable();
    let is_useful = if there.peek().is_some() {
        there.all(|read| is_replicated(read) && has_other(read))
    } else {
        // It may run a later stage. A member of a compute group must not end the plans of others.
        is_news && suspect.group().is_none() && reads.iter().any(is_replicated)
    };
    is_useful.then(|| Error::stale_route(format!("probes of executor {url} fail")))
}
