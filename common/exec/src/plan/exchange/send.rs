//! The producer's end of an exchange: merges streams, and packs their batches.
use std::{fmt, sync::Arc};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{internal_err, tree_node::TreeNodeRecursion},
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput},
        stream::{RecordBatchReceiverStream, RecordBatchStreamAdapter},
    },
};
use futures::{StreamExt, stream};
use prost::Message;

use super::{Plan, convert, only_input, packing};
use crate::plan::small_batches::always_concatenated;

/// How a stage sends its rows.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Sending {
    /// Input stream `i` goes to output stream `i % streams`, which keeps hash partitions together.
    #[prost(uint64, tag = "1")]
    pub streams: u64,
    /// Small batches wait for more rows.
    #[prost(bool, tag = "2")]
    pub concatenates: bool,
    #[prost(bool, tag = "3")]
    pub packs: bool,
}

/// See the module.
#[derive(Debug)]
pub struct SendExec {
    input: Plan,
    sending: Sending,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SendExec {
    #[must_use]
    pub fn new(input: Plan, sending: Sending) -> Self {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(if sending.packs { Arc::clone(&packing::SCHEMA) } else { input.schema() }),
            Partitioning::UnknownPartitioning(sending.streams as usize),
            input.pipeline_behavior(),
            input.boundedness(),
        ));
        Self { input, sending, properties, metrics: ExecutionPlanMetricsSet::new() }
    }

    pub(in crate::plan) fn encode(&self) -> Vec<u8> {
        self.sending.encode_to_vec()
    }

    pub(in crate::plan) fn decode(bytes: &[u8], inputs: &[Plan]) -> Result<Self> {
        let Ok(sending) = Sending::decode(bytes) else { return internal_err!("SendExec cannot be decoded") };
        Ok(Self::new(only_input(inputs)?, sending))
    }
}

/// Reads the streams in parallel, from the first poll on.
fn merge(mut inputs: Vec<SendableRecordBatchStream>, schema: SchemaRef) -> SendableRecordBatchStream {
    if inputs.len() == 1 {
        return inputs.remove(0);
    }
    let mut builder = RecordBatchReceiverStream::builder(Arc::clone(&schema), 2);
    let started = stream::once(async move {
        for mut input in inputs {
            let sender = builder.tx();
            builder.spawn(async move {
                while let Some(batch) = input.next().await {
                    let has_failed = batch.is_err();
                    if sender.send(batch).await.is_err() || has_failed {
                        break;
                    }
                }
                Ok(())
            });
        }
        builder.build()
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, started.flatten()))
}

impl DisplayAs for SendExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SendExec: streams={}, packed={}", self.sending.streams, self.sending.packs)
    }
}

impl ExecutionPlan for SendExec {
    fn name(&self) -> &'static str {
        "SendExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self::new(only_input(&children)?, self.sending)))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Sending { streams, concatenates, packs } = self.sending;
        let inputs = (stream..self.input.output_partitioning().partition_count()).step_by(streams as usize);
        let inputs = inputs.map(|input| self.input.execute(input, Arc::clone(&context))).collect::<Result<Vec<_>>>()?;
        let cores = if packs { inputs.len() } else { 1 };
        let rows = merge(inputs, self.input.schema());
        let rows = if concatenates { always_concatenated(rows) } else { rows };
        let metrics = BaselineMetrics::new(&self.metrics, stream);
        let send = move |batch: RecordBatch| {
            let _timer = metrics.elapsed_compute().timer();
            let batch = batch.record_output(&metrics);
            if packs { packing::pack(&batch) } else { Ok(batch) }
        };
        let sent = convert(rows, self.schema(), cores, Arc::new(send));
        // Only a broadcast waits for rows without merging or partitioning streams. Its consumers need all rows before they
        // start, and each pays for every message, of which a packed batch fills little.
        let is_broadcast = concatenates && self.input.output_partitioning().partition_count() == 1;
        Ok(if packs && is_broadcast { always_concatenated(sent) } else { sent })
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Int64Array};
    use datafusion::{datasource::memory::MemorySourceConfig, physical_plan::collect};

    use super::*;
    use crate::plan::exchange::ReceiveExec;

    #[tokio::test]
    async fn a_packed_broadcast_sends_many_batches_in_a_message() {
        let batch = |number: i64| {
            let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(number * 8192..(number + 1) * 8192));
            RecordBatch::try_from_iter([("k", keys)]).unwrap()
        };
        // Each is packed into a little over 16 KiB.
        let batches: Vec<RecordBatch> = (0..40_i64).map(batch).collect();
        let rows: Plan =
            MemorySourceConfig::try_new_exec(std::slice::from_ref(&batches), batches[0].schema(), None).unwrap();
        for (concatenates, messages) in [(true, 3_usize), (false, 40)] {
            let sending = Sending { streams: 1, concatenates, packs: true };
            let send: Plan = Arc::new(SendExec::new(Arc::clone(&rows), sending));
            assert_eq!(collect(Arc::clone(&send), Arc::default()).await.unwrap().len(), messages);
            let receive: Plan = Arc::new(ReceiveExec::new(send, Arc::clone(rows.properties())));
            assert_eq!(collect(receive, Arc::default()).await.unwrap(), batches);
        }
    }
}
