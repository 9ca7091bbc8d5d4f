//! Lets a timestamp literal leave out its seconds, which Arrow's parser requires. No report is known.
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    error::Result,
    logical_expr::{Cast, Expr, LogicalPlan, TryCast},
    optimizer::AnalyzerRule,
};

use crate::exact::expressions::changed;

/// The rule. It runs once strings are cast to the types that they meet.
#[derive(Debug)]
pub(super) struct CompleteSeconds;

impl AnalyzerRule for CompleteSeconds {
    fn name(&self) -> &'static str {
        "ancho_complete_seconds"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_with_subqueries(|node| changed(node, complete)).data()
    }
}

fn complete(mut expr: Expr) -> Transformed<Expr> {
    if let Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field }) = &mut expr
        && matches!(field.data_type(), DataType::Timestamp(..))
        && let Expr::Literal(value, _) = operand.as_mut()
        && let Some(text) = value.try_as_str().flatten().and_then(with_seconds)
    {
        *value = ScalarValue::from(text);
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

/// `2024-01-01 09:00`, with or without a zone, with seconds; `None` for any other string.
pub(super) fn with_seconds(text: &str) -> Option<String> {
    let (minutes, zone) = text.split_at_checked("2024-01-01 09:00".len())?;
    (minutes.as_bytes()[13] == b':' && !zone.starts_with(':')).then(|| format!("{minutes}:00{zone}"))
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::still_wrong;

    #[tokio::test]
    async fn canary_seconds_are_required() {
        still_wrong(&["SELECT TIMESTAMP '2024-01-01 09:00'"], &["2024-01-01T09:00:00"]).await;
    }
}
