//! [`GroupTopNExec`] as bytes.
use std::sync::Arc;

use arrow::compute::SortOptions;
use datafusion::{
    common::internal_datafusion_err, error::Result, execution::TaskContext, physical_expr::PhysicalSortExpr,
    physical_plan::ExecutionPlan,
};
use datafusion_proto::{
    physical_plan::{DefaultPhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalProtoConverterExtension},
    protobuf::PhysicalExprNode,
};
use prost::Message;

use super::{GroupTopN, GroupTopNExec};

#[derive(Message)]
struct Node {
    #[prost(message, repeated, tag = "1")]
    partition_by: Vec<PhysicalExprNode>,
    #[prost(message, repeated, tag = "2")]
    order_by: Vec<SortKey>,
    #[prost(uint64, tag = "3")]
    n: u64,
    #[prost(bool, tag = "4")]
    with_ties: bool,
}

#[derive(Message)]
struct SortKey {
    #[prost(message, optional, tag = "1")]
    expr: Option<PhysicalExprNode>,
    #[prost(bool, tag = "2")]
    descending: bool,
    #[prost(bool, tag = "3")]
    nulls_first: bool,
}

impl GroupTopNExec {
    pub(in crate::plan) fn encode(&self, converter: &dyn PhysicalProtoConverterExtension) -> Result<Vec<u8>> {
        let codec = DefaultPhysicalExtensionCodec {};
        let mut node = Node { n: self.top.n as u64, with_ties: self.top.with_ties, ..Node::default() };
        for key in &self.top.partition_by {
            node.partition_by.push(converter.physical_expr_to_proto(key, &codec)?);
        }
        for key in &self.top.order_by {
            let SortOptions { descending, nulls_first } = key.options;
            let expr = Some(converter.physical_expr_to_proto(&key.expr, &codec)?);
            node.order_by.push(SortKey { expr, descending, nulls_first });
        }
        Ok(node.encode_to_vec())
    }

    pub(in crate::plan) fn decode(
        bytes: &[u8],
        inputs: &[Arc<dyn ExecutionPlan>],
        context: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let malformed = || internal_datafusion_err!("GroupTopNExec cannot be decoded");
        let (Ok(node), [input]) = (Node::decode(bytes), inputs) else { return Err(malformed()) };
        let (codec, schema) = (DefaultPhysicalExtensionCodec {}, input.schema());
        let decode = PhysicalPlanDecodeContext::new(context, &codec);
        let n = usize::try_from(node.n).ok().filter(|n| *n > 0).ok_or_else(malformed)?;
        let mut top = GroupTopN { partition_by: Vec::new(), order_by: Vec::new(), n, with_ties: node.with_ties };
        for key in &node.partition_by {
            top.partition_by.push(converter.proto_to_physical_expr(key, &schema, &decode)?);
        }
        for key in &node.order_by {
            let expr = converter.proto_to_physical_expr(key.expr.as_ref().ok_or_else(malformed)?, &schema, &decode)?;
            let options = SortOptions { descending: key.descending, nulls_first: key.nulls_first };
            top.order_by.push(PhysicalSortExpr::new(expr, options));
        }
        Ok(Arc::new(Self::new(Arc::clone(input), top)))
    }
}
