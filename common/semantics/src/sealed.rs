//! Encodes plans and expressions of any depth.
//!
//! prost refuses messages that are nested more than 100 levels deep, which about 45 operators or 30 CASEs reach. So every
//! few levels the rest is *sealed*: encoded by itself and sent as the bytes of an extension node.
use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    sync::Arc,
};

use ancho_core::error::Error;
use arrow::datatypes::Schema;
use datafusion::{
    error::{DataFusionError, Result},
    execution::TaskContext,
    physical_expr::PhysicalExpr,
    physical_plan::ExecutionPlan,
};
use datafusion_distributed::{DistributedCodec, MaybeEncoded};
use datafusion_proto::{
    physical_plan::{
        DefaultPhysicalExtensionCodec, PhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalPlanNodeExt,
        PhysicalProtoConverterExtension, to_proto::serialize_physical_expr_with_converter,
    },
    protobuf::{
        PhysicalExprNode, PhysicalExtensionExprNode, PhysicalExtensionNode, PhysicalPlanNode,
        physical_expr_node::ExprType, physical_plan_node::PhysicalPlanType,
    },
};
use prost::Message;

/// With less stack than this left, recursion goes on in a new segment of [`STACK_SEGMENT`] bytes.
pub(crate) const STACK_RED_ZONE: usize = 2 << 20;
pub(crate) const STACK_SEGMENT: usize = 8 << 20;

/// Nodes between two seals. One takes up to six levels of messages, counting the paces around it.
const LEVELS: usize = 8;

/// Starts the bytes of a sealed node. No message starts with a zero, so those of other extensions never do.
const SEAL: u8 = 0;

/// The position of Ancho's codec among those of a session: after that of datafusion-distributed.
const CODEC_POSITION: u32 = 1;

/// How DataFusion's composed codec says which of its codecs reads a node.
#[derive(Clone, PartialEq, Message)]
struct ForCodec {
    #[prost(uint32, tag = "1")]
    position: u32,
    #[prost(bytes = "vec", tag = "2")]
    bytes: Vec<u8>,
}

/// The plan of a task as one node, which the receiver's codec hands to [`decode_plan`].
pub fn encode_plan(
    plan: MaybeEncoded<Arc<dyn ExecutionPlan>>,
    context: &TaskContext,
) -> Result<MaybeEncoded<Arc<dyn ExecutionPlan>>> {
    let MaybeEncoded::Decoded(plan) = plan else { return Ok(plan) };
    let codec = DistributedCodec::new_combined_with_user(context.session_config());
    let bytes = prefixed(SEALED, &Sealing::default().execution_plan_to_proto(&plan, &codec)?);
    let node = extension(ForCodec { position: CODEC_POSITION, bytes }.encode_to_vec());
    Ok(MaybeEncoded::Encoded(node.encode_to_vec()))
}

/// The plan whose bytes follow the codec's tag.
pub fn decode_plan(bytes: &[u8], context: &TaskContext) -> Result<Arc<dyn ExecutionPlan>> {
    let codec = DistributedCodec::new_combined_with_user(context.session_config());
    let node = PhysicalPlanNode::decode(bytes).map_err(malformed)?;
    Sealing::default().proto_to_execution_plan(&node, &PhysicalPlanDecodeContext::new(context, &codec))
}

/// An expression by itself.
pub fn encode_expr(expr: &Arc<dyn PhysicalExpr>) -> Result<Vec<u8>> {
    Ok(Sealing::default().physical_expr_to_proto(expr, &DefaultPhysicalExtensionCodec {})?.encode_to_vec())
}

/// The expression that [`encode_expr`] wrote.
pub fn decode_expr(bytes: &[u8], schema: &Schema, context: &TaskContext) -> Result<Arc<dyn PhysicalExpr>> {
    let (node, codec) = (PhysicalExprNode::decode(bytes).map_err(malformed)?, DefaultPhysicalExtensionCodec {});
    Sealing::default().proto_to_physical_expr(&node, schema, &PhysicalPlanDecodeContext::new(context, &codec))
}

fn malformed(error: prost::DecodeError) -> DataFusionError {
    Error::internal(format!("a plan cannot be decoded: {error}")).into()
}

fn prefixed(first: u8, message: &impl Message) -> Vec<u8> {
    let mut bytes = vec![first];
    bytes.extend(message.encode_to_vec());
    bytes
}

fn extension(node: Vec<u8>) -> PhysicalPlanNode {
    let extension = PhysicalExtensionNode { node, inputs: Vec::new() };
    PhysicalPlanNode { physical_plan_type: Some(PhysicalPlanType::Extension(extension)) }
}

#[derive(Default)]
struct Sealing {
    depth: Cell<usize>,
    /// Decoded expressions by id. A dynamic filter is shared by the operator that updates it and the scans that read it.
    shared: RefCell<HashMap<u64, Arc<dyn PhysicalExpr>>>,
}

impl Sealing {
    /// Runs `work` one level further down; also tells whether that level is sealed.
    fn descend<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, bool)> {
        let depth = self.depth.get() + 1;
        self.depth.set(depth);
        let outcome = stacker::maybe_grow(STACK_RED_ZONE, STACK_SEGMENT, work);
        self.depth.set(depth - 1);
        Ok((outcome?, depth.is_multiple_of(LEVELS)))
    }
}

impl PhysicalProtoConverterExtension for Sealing {
    fn execution_plan_to_proto(
        &self,
        plan: &Arc<dyn ExecutionPlan>,
        codec: &dyn PhysicalExtensionCodec,
    ) -> Result<PhysicalPlanNode> {
        let encode = || PhysicalPlanNode::try_from_physical_plan_with_converter(Arc::clone(plan), codec, self);
        let (node, seals) = self.descend(encode)?;
        Ok(if seals { extension(prefixed(SEAL, &node)) } else { node })
    }

    fn proto_to_execution_plan(
        &self,
        node: &PhysicalPlanNode,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if let Some(PhysicalPlanType::Extension(extension)) = &node.physical_plan_type
            && let Some((&SEAL, bytes)) = extension.node.split_first()
        {
            return self.proto_to_execution_plan(&PhysicalPlanNode::decode(bytes).map_err(malformed)?, context);
        }
        Ok(self.descend(|| self.default_proto_to_execution_plan(node, context))?.0)
    }

    fn physical_expr_to_proto(
        &self,
        expr: &Arc<dyn PhysicalExpr>,
        codec: &dyn PhysicalExtensionCodec,
    ) -> Result<PhysicalExprNode> {
        let (node, seals) = self.descend(|| serialize_physical_expr_with_converter(expr, codec, self))?;
        // Operators look into the nodes of their own leaves, such as columns.
        if !seals || expr.children().is_empty() {
            return Ok(node);
        }
        let extension = PhysicalExtensionExprNode { expr: prefixed(SEAL, &node), inputs: Vec::new() };
        Ok(PhysicalExprNode { expr_id: None, expr_type: Some(ExprType::Extension(extension)) })
    }

    fn proto_to_physical_expr(
        &self,
        node: &PhysicalExprNode,
        schema: &Schema,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        if let Some(ExprType::Extension(extension)) = &node.expr_type
            && let Some((&SEAL, bytes)) = extension.expr.split_first()
        {
            return self.proto_to_physical_expr(&PhysicalExprNode::decode(bytes).map_err(malformed)?, schema, context);
        }
        let (expr, _) = self.descend(|| self.default_proto_to_physical_expr(node, schema, context))?;
        let Some(id) = node.expr_id else { return Ok(expr) };
        let first = Arc::clone(self.shared.borrow_mut().entry(id).or_insert_with(|| Arc::clone(&expr)));
        if Arc::ptr_eq(&first, &expr) {
            return Ok(expr);
        }
        first.with_new_children(expr.children().into_iter().cloned().collect())
    }
}

pub const SEALED: u8 = 10;
