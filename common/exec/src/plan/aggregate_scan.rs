//! What makes a [scan](super::scan) return the partial states of a maintained aggregate instead of rows.
use std::sync::Arc;

use ancho_core::{
    convert::type_name,
    error::{DECIMAL_ADVICE, Error},
    schema,
    table_options::aggregates::BoundView,
};
use ancho_types::measure::Measure;
use arrow::{
    array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions, UInt64Array},
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, Int64Type, SchemaRef},
};
use datafusion::{common::internal_datafusion_err, error::Result, execution::TaskContext, physical_expr::PhysicalExpr};
use datafusion_proto::{
    physical_plan::{
        DefaultPhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalProtoConverterExtension,
        to_proto::serialize_physical_expr,
    },
    protobuf::PhysicalExprNode,
};
use prost::Message;

/// A declared view whose filter is that of a scan.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// Its declaration, for `EXPLAIN`.
    pub label: String,
    /// Its columns.
    pub view: BoundView,
    /// Whether it leaves out any rows.
    pub is_filtered: bool,
}

/// A declared view whose filter is part of a scan's, the rest of which reads only its grouping columns.
#[derive(Debug, Clone)]
pub struct RollUp {
    /// The view.
    pub candidate: Candidate,
    /// The conjuncts of its own filter, over the table's schema.
    pub filter: Vec<Arc<dyn PhysicalExpr>>,
}

/// The aggregate that a scan returns.
#[derive(Debug, Clone)]
pub struct AggregateScan {
    /// The view's declaration, for `EXPLAIN`.
    pub label: String,
    /// Schema of the whole table.
    pub schema: SchemaRef,
    /// Columns of the table.
    pub group_by: Vec<usize>,
    /// All of the view's, so that its queries share one state.
    pub measures: Vec<Measure>,
    /// Conjuncts over the table's schema.
    pub predicates: Vec<Arc<dyn PhysicalExpr>>,
    /// For each column of the scan's source, its position among `group_by` and then `measures`.
    pub outputs: Vec<usize>,
}

#[derive(Clone, PartialEq, Message)]
struct AggregateScanNode {
    #[prost(bytes = "vec", tag = "1")]
    scan: Vec<u8>,
    #[prost(string, tag = "2")]
    label: String,
    #[prost(bytes = "vec", tag = "3")]
    schema: Vec<u8>,
    #[prost(uint32, repeated, tag = "4")]
    group_by: Vec<u32>,
    /// Pairs of a kind and a column.
    #[prost(uint32, repeated, tag = "5")]
    measures: Vec<u32>,
    #[prost(message, repeated, tag = "6")]
    predicates: Vec<PhysicalExprNode>,
    #[prost(uint32, repeated, tag = "7")]
    outputs: Vec<u32>,
}

impl AggregateScan {
    /// Equal for the same conjuncts in any order. Functions may take in the session's time zone.
    pub(super) fn filter_id(&self, context: &TaskContext) -> Result<Vec<u8>> {
        let mut parts = Vec::new();
        for predicate in &self.predicates {
            let node = serialize_physical_expr(predicate, &DefaultPhysicalExtensionCodec {})?;
            parts.push(node.encode_length_delimited_to_vec());
        }
        parts.sort_unstable();
        if !parts.is_empty() {
            let zone = context.session_config().options().execution.time_zone.clone();
            parts.push(zone.unwrap_or_default().into_bytes());
        }
        Ok(parts.concat())
    }

    /// The storage engine's groups as the states that the final aggregate merges.
    pub(super) fn states(&self, groups: &RecordBatch, projection: &[usize], schema: &SchemaRef) -> Result<RecordBatch> {
        let mut columns = Vec::with_capacity(projection.len());
        for (column, field) in projection.iter().zip(schema.fields()) {
            let values = self.outputs.get(*column).and_then(|output| groups.columns().get(*output));
            let values = values.ok_or_else(|| internal_datafusion_err!("{} has no column {column}", self.label))?;
            columns.push(state(values, field.data_type())?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(groups.num_rows()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
    }

    /// Together with the encoded scan.
    pub(super) fn encode(&self, scan: Vec<u8>, converter: &dyn PhysicalProtoConverterExtension) -> Result<Vec<u8>> {
        let numbers = |columns: &[usize]| columns.iter().map(|column| *column as u32).collect::<Vec<u32>>();
        let codec = DefaultPhysicalExtensionCodec {};
        let predicates = self.predicates.iter().map(|predicate| converter.physical_expr_to_proto(predicate, &codec));
        let node = AggregateScanNode {
            scan,
            label: self.label.clone(),
            schema: schema::to_ipc(&self.schema),
            group_by: numbers(&self.group_by),
            measures: encode_measures(&self.measures),
            predicates: predicates.collect::<Result<_>>()?,
            outputs: numbers(&self.outputs),
        };
        Ok(node.encode_to_vec())
    }

    /// The inverse of [`encode`](Self::encode).
    pub(super) fn decode(
        bytes: &[u8],
        context: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<(Self, Vec<u8>)> {
        let node = AggregateScanNode::decode(bytes)
            .map_err(|e| Error::internal(format!("a plan node cannot be decoded: {e}")))?;
        let columns = |numbers: &[u32]| numbers.iter().map(|number| *number as usize).collect::<Vec<usize>>();
        let (schema, codec) = (schema::from_ipc(&node.schema)?, DefaultPhysicalExtensionCodec {});
        let decoding = PhysicalPlanDecodeContext::new(context, &codec);
        let predicates = node.predicates.iter().map(|node| converter.proto_to_physical_expr(node, &schema, &decoding));
        let predicates = predicates.collect::<Result<_>>()?;
        let aggregate = Self {
            label: node.label,
            schema,
            group_by: columns(&node.group_by),
            measures: decode_measures(&node.measures)?,
            predicates,
            outputs: columns(&node.outputs),
        };
        Ok((aggregate, node.scan))
    }
}

/// Pairs of a kind and a column.
pub(super) fn encode_measures(measures: &[Measure]) -> Vec<u32> {
    let pair = |measure: &Measure| match *measure {
        Measure::Rows => [0, 0],
        Measure::Count(column) => [1, column as u32],
        Measure::Sum(column) => [2, column as u32],
        Measure::Min(column) => [3, column as u32],
        Measure::Max(column) => [4, column as u32],
    };
    measures.iter().flat_map(pair).collect()
}

pub(super) fn decode_measures(pairs: &[u32]) -> Result<Vec<Measure>> {
    let measure = |pair: &[u32]| match *pair {
        [0, _] => Ok(Measure::Rows),
        [1, column] => Ok(Measure::Count(column as usize)),
        [2, column] => Ok(Measure::Sum(column as usize)),
        [3, column] => Ok(Measure::Min(column as usize)),
        [4, column] => Ok(Measure::Max(column as usize)),
        _ => Err(internal_datafusion_err!("{pair:?} is no measure")),
    };
    pairs.chunks(2).map(measure).collect()
}

fn state(values: &ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    if values.data_type() == data_type {
        return Ok(Arc::clone(values));
    }
    // The count of an average, which is NULL for a group without values.
    if let (Some(counts), DataType::UInt64) = (values.as_primitive_opt::<Int64Type>(), data_type) {
        let counts: UInt64Array = counts.values().iter().map(|count| (*count > 0).then_some(*count as u64)).collect();
        return Ok(Arc::new(counts));
    }
    let totals = cast_with_options(values, data_type, &CastOptions { safe: false, ..CastOptions::default() });
    totals.map_err(|_| {
        Error::out_of_range(format!("sum: the total does not fit type {}; {DECIMAL_ADVICE}", type_name(data_type)))
            .into()
    })
}
