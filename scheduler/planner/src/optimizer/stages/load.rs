//! Gives new queries fewer streams while those of this scheduler keep many busy. More would only add buffers and messages.
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use datafusion::{
    execution::SendableRecordBatchStream,
    physical_plan::{ExecutionPlan, ExecutionPlanProperties, stream::RecordBatchStreamAdapter},
};
use futures::{StreamExt, stream};

use super::streams::MIN_STREAMS;

/// The streams of a new query halve for each so many busy ones per core. A query keeps its streams when the others end, so
/// a few neighbours take none from it.
const BUSY_PER_CORE: usize = 4;

/// The busy streams in one task of each running plan. In the sessions whose streams follow it.
#[derive(Debug, Default)]
pub(crate) struct StreamLoad(AtomicUsize);

/// In a session that got only so many streams, because of the load.
pub(crate) struct ReducedStreams(pub(crate) usize);

impl StreamLoad {
    pub(crate) fn busy(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// The streams of a new query on executors of so many cores. Halving leaves few numbers to cache plans for.
    pub(crate) fn allows(&self, cores: usize) -> usize {
        if cores <= MIN_STREAMS {
            return cores;
        }
        let halvings = self.busy().saturating_sub(1) / (BUSY_PER_CORE * cores);
        (cores >> halvings.min(cores.ilog2() as usize)).max(MIN_STREAMS)
    }

    /// The same rows, whose `streams` are busy while a batch is awaited. So those of an idle cursor are not.
    pub(crate) fn count(
        self: Arc<Self>,
        streams: usize,
        mut rows: SendableRecordBatchStream,
    ) -> SendableRecordBatchStream {
        let (schema, mut busy) = (rows.schema(), None::<Busy>);
        let counted = stream::poll_fn(move |context| {
            let polled = rows.poll_next_unpin(context);
            if polled.is_pending() != busy.is_some() {
                busy = polled.is_pending().then(|| Busy::new(&self, streams));
            }
            polled
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, counted))
    }
}

/// Streams that count until this is dropped.
struct Busy {
    load: Arc<StreamLoad>,
    streams: usize,
}

impl Busy {
    fn new(load: &Arc<StreamLoad>, streams: usize) -> Self {
        load.0.fetch_add(streams, Ordering::Relaxed);
        Self { load: Arc::clone(load), streams }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.load.0.fetch_sub(self.streams, Ordering::Relaxed);
    }
}

/// The streams of a plan's widest scan, in one task.
pub(crate) fn streams_of(plan: &Arc<dyn ExecutionPlan>) -> usize {
    let (mut most, mut open) = (0_usize, vec![plan]);
    while let Some(node) = open.pop() {
        let children = node.children();
        if children.is_empty() {
            most = most.max(node.output_partitioning().partition_count());
        }
        open.extend(children);
    }
    most
}

#[cfg(test)]
mod tests {
    use arrow::{array::RecordBatch, datatypes::Schema};
    use datafusion::error::Result;
    use futures::{FutureExt, channel::mpsc};

    use super::*;

    #[test]
    fn forty_queries_on_64_cores_open_under_a_thousand_streams() {
        let load = Arc::<StreamLoad>::default();
        let running: Vec<Busy> = (0..40).map(|_| Busy::new(&load, load.allows(64))).collect();
        let given = |streams: usize| running.iter().filter(|query| query.streams == streams).count();
        assert_eq!(([64, 32, 16, 8].map(given), load.busy()), ([5, 7, 15, 13], 888));

        let flood = Busy::new(&load, 1 << 20);
        assert_eq!([1, 4, 6, 48, 64].map(|cores| load.allows(cores)), [1, 4, 4, 4, 4]);
        drop((running, flood));
        assert_eq!((load.busy(), load.allows(64)), (0, 64));
    }

    #[test]
    fn streams_are_busy_only_while_a_batch_is_awaited() {
        let (load, schema) = (Arc::<StreamLoad>::default(), Arc::new(Schema::empty()));
        let (mut sender, batches) = mpsc::channel::<Result<RecordBatch>>(1);
        let mut rows =
            Arc::clone(&load).count(8, Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&schema), batches)));
        let mut poll = || (rows.next().now_or_never().is_some(), load.busy());
        assert_eq!([poll(), poll()], [(false, 8); 2]);
        sender.try_send(Ok(RecordBatch::new_empty(schema))).unwrap();
        assert_eq!([poll(), poll()], [(true, 0), (false, 8)]);
        drop(rows);
        assert_eq!(load.busy(), 0);
    }
}
