//! Plans that are too deep for one message cross the wire whole.
use std::sync::Arc;

use ancho_semantics::sealed::encode_plan;
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::{
    physical_expr::expressions::{col, not},
    physical_plan::{ExecutionPlan, empty::EmptyExec, filter::FilterExec, limit::LocalLimitExec},
    prelude::{SessionConfig, SessionContext},
};
use datafusion_distributed::{DistributedCodec, DistributedExt, MaybeEncoded};

use crate::plan::codec::AnchoCodec;

#[test]
fn a_plan_too_deep_for_prost_arrives_whole() {
    let schema = Arc::new(Schema::new(vec![Field::new("b", DataType::Boolean, true)]));
    let condition = (0..60).fold(col("b", &schema).unwrap(), |inner, _| not(inner).unwrap());
    let filter: Arc<dyn ExecutionPlan> =
        Arc::new(FilterExec::try_new(condition, Arc::new(EmptyExec::new(schema))).unwrap());
    let plan = (0..60).fold(filter, |input, fetch| Arc::new(LocalLimitExec::new(input, fetch)));
    let mut config = SessionConfig::new();
    config.set_distributed_user_codec(AnchoCodec::coordinator());
    let context = SessionContext::new_with_config(config).task_ctx();
    let MaybeEncoded::Encoded(bytes) = encode_plan(MaybeEncoded::Decoded(Arc::clone(&plan)), &context).unwrap() else {
        panic!("not encoded");
    };
    // As datafusion-distributed decodes it.
    let codec = DistributedCodec::new_combined_with_user(context.session_config());
    let decoded =
        datafusion_proto::bytes::physical_plan_from_bytes_with_extension_codec(&bytes, &context, &codec).unwrap();
    let shown = |plan: &dyn ExecutionPlan| datafusion::physical_plan::displayable(plan).indent(true).to_string();
    assert_eq!(shown(decoded.as_ref()), shown(plan.as_ref()));
}
