//! The cast of a timestamp to its time of day.
//!
//! It wraps at midnight, but DataFusion takes it for monotonic: it prunes files by the cast bounds
//! (apache/datafusion#26452) and drops sorts (#25526). It also prunes by the cast of a number to a Boolean.
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, tree_node::Transformed},
    logical_expr::{Cast, Expr, ExprSchemable, TryCast},
};

use super::identity::Identity;

pub(super) fn hide_cast(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match &expr {
        Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field })
            if loses_order(operand, field.data_type(), schema) =>
        {
            Transformed::yes(Identity::Opaque.around(expr))
        }
        _ => Transformed::no(expr),
    }
}

fn loses_order(operand: &Expr, to: &DataType, schema: &DFSchema) -> bool {
    match to {
        DataType::Time32(_) | DataType::Time64(_) => matches!(operand.get_type(schema), Ok(DataType::Timestamp(..))),
        DataType::Boolean => operand.any_column_refs() && operand.get_type(schema).is_ok_and(|from| from.is_numeric()),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_the_time_of_day_counts_as_sorted() {
        let table = "CREATE TABLE e (ts TIMESTAMP) AS VALUES ('2024-01-01 23:00:00'), ('2024-01-02 01:00:00')";
        let sql = "SELECT ts::TIME AS t FROM (SELECT ts FROM e ORDER BY ts LIMIT 2) ORDER BY t";
        still_wrong(&[table, sql], &["01:00:00", "23:00:00"], Rows(&["23:00:00", "01:00:00"])).await;
    }
}
