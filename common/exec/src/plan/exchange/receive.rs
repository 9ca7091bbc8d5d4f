//! The consumer's end of an exchange: reads the streams of each `SendExec` as they are, and unpacks their batches.
use std::{
    fmt,
    sync::{Arc, LazyLock},
};

use ancho_core::schema;
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{internal_err, tree_node::TreeNodeRecursion},
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput},
        stream::RecordBatchStreamAdapter,
    },
};
use datafusion_distributed::{NetworkShuffleExec, Worker};
use datafusion_proto::{
    physical_plan::{DefaultPhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalProtoConverterExtension},
    protobuf::PhysicalExprNode,
};
use futures::{TryStreamExt, stream};
use prost::Message;
use url::Url;

use super::{Plan, convert, is_packed, only_input, packing};
use crate::operators::with_config;

/// In the configuration that a shuffle is executed with: its producers have partitioned their rows already.
///
/// The library would put a `RepartitionExec` on top of each, and send its timer for every pair of streams.
#[derive(Debug)]
pub(in crate::plan) struct Prepartitioned;

/// See the module.
#[derive(Debug)]
pub struct ReceiveExec {
    input: Plan,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

#[derive(Clone, PartialEq, Message)]
struct Wire {
    #[prost(bytes = "vec", tag = "1")]
    schema: Vec<u8>,
    /// Empty unless its streams are hash partitions.
    #[prost(message, repeated, tag = "2")]
    keys: Vec<PhysicalExprNode>,
}

impl ReceiveExec {
    /// Over a network boundary. `properties` are those of the unpacked rows, in as many streams.
    #[must_use]
    pub fn new(input: Plan, properties: Arc<PlanProperties>) -> Self {
        Self { input, properties, metrics: ExecutionPlanMetricsSet::new() }
    }

    pub(in crate::plan) fn encode(&self, converter: &dyn PhysicalProtoConverterExtension) -> Result<Vec<u8>> {
        let mut wire = Wire { schema: schema::to_ipc(&self.schema()), keys: Vec::new() };
        if let Partitioning::Hash(keys, _) = &self.properties.partitioning {
            for key in keys {
                wire.keys.push(converter.physical_expr_to_proto(key, &DefaultPhysicalExtensionCodec {})?);
            }
        }
        Ok(wire.encode_to_vec())
    }

    pub(in crate::plan) fn decode(
        bytes: &[u8],
        inputs: &[Plan],
        context: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Self> {
        let Ok(wire) = Wire::decode(bytes) else { return internal_err!("ReceiveExec cannot be decoded") };
        let (input, schema) = (only_input(inputs)?, schema::from_ipc(&wire.schema)?);
        let codec = DefaultPhysicalExtensionCodec {};
        let context = PhysicalPlanDecodeContext::new(context, &codec);
        let keys = wire.keys.iter().map(|key| converter.proto_to_physical_expr(key, &schema, &context));
        let (keys, streams) = (keys.collect::<Result<Vec<_>>>()?, input.output_partitioning().partition_count());
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            if keys.is_empty() {
                Partitioning::UnknownPartitioning(streams)
            } else {
                Partitioning::Hash(keys, streams)
            },
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Ok(Self::new(input, Arc::new(properties)))
    }
}

/// The context in which all calls of a shuffle pass through `calls`. The library's own path to a task in this process would
/// bypass them, so it gets a local worker that no task has the URL of.
fn prepartitioned(context: &TaskContext) -> Result<Arc<TaskContext>> {
    static IDLE: LazyLock<Worker> = LazyLock::new(Worker::default);
    let nowhere = Url::parse("about:blank").map_err(|error| DataFusionError::External(Box::new(error)))?;
    let config = context.session_config().clone().with_extension(Arc::new(IDLE.to_local_worker_context(nowhere)));
    Ok(with_config(context, config.with_extension(Arc::new(Prepartitioned))))
}

/// One packed batch of rows of this schema at a time, however many a message has.
fn separated(messages: SendableRecordBatchStream, schema: SchemaRef) -> SendableRecordBatchStream {
    let packed = messages.schema();
    let batches = messages.map_ok(move |message| {
        stream::iter(packing::split(&message, &schema).into_iter().map(Ok::<_, DataFusionError>))
    });
    Box::pin(RecordBatchStreamAdapter::new(packed, batches.try_flatten()))
}

impl DisplayAs for ReceiveExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReceiveExec")
    }
}

impl ExecutionPlan for ReceiveExec {
    fn name(&self) -> &'static str {
        "ReceiveExec"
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
        let (input, mut properties) = (only_input(&children)?, Arc::clone(&self.properties));
        // A gather loses streams with the tasks that it reads.
        let streams = input.output_partitioning().partition_count();
        if streams != properties.partitioning.partition_count() {
            let partitioning = Partitioning::UnknownPartitioning(streams);
            properties = Arc::new(PlanProperties::clone(&properties).with_partitioning(partitioning));
        }
        Ok(Arc::new(Self::new(input, properties)))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (schema, metrics) = (self.schema(), BaselineMetrics::new(&self.metrics, stream));
        // A user's column may look like packed rows.
        let unpacks = is_packed(&self.input.schema()) && !is_packed(&schema);
        let cores = context.session_config().target_partitions() / self.properties.partitioning.partition_count();
        let context = if self.input.is::<NetworkShuffleExec>() { prepartitioned(&context)? } else { context };
        let receive = move |batch: RecordBatch| -> Result<RecordBatch> {
            let _timer = metrics.elapsed_compute().timer();
            let batch = if unpacks { packing::unpack(&batch, &schema)? } else { batch };
            Ok(batch.record_output(&metrics))
        };
        let rows = self.input.execute(stream, context)?;
        let rows = if unpacks { separated(rows, self.schema()) } else { rows };
        Ok(convert(rows, self.schema(), if unpacks { cores } else { 1 }, Arc::new(receive)))
    }
}
