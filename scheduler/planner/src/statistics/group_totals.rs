//! The share of groups whose count or sum exceeds a constant, as in `HAVING count(*) > 10`.
//!
//! Only the mean size of a group is known, so sizes are taken to be geometrically distributed.
use ancho_semantics::workarounds::logical::unaliased;
use datafusion::logical_expr::Expr;

use super::{profile::Scope, table::bounds};

/// Skewed keys have more large groups than the model gives them.
const MIN_SHARE: f64 = 0.02;

/// A count or a sum of each group.
#[derive(Debug, Clone, Copy)]
pub(super) struct GroupTotal {
    group_rows: f64,
    /// The least and the most that one row adds.
    term: (f64, f64),
}

impl GroupTotal {
    /// `None` unless `call` is a count, or the sum of a table's column without negative values.
    pub(super) fn of(call: &Expr, input: &Scope<'_>, group_rows: f64) -> Option<Self> {
        let Expr::AggregateFunction(call) = unaliased(call) else { return None };
        let term = match (call.func.name(), call.params.args.as_slice()) {
            ("count", _) => (1.0, 1.0),
            ("sum", [argument]) => {
                let argument = if let Expr::Cast(cast) = argument { cast.expr.as_ref() } else { argument };
                let (source, position) = input.expression(argument).origin?;
                bounds(&source.table, position).filter(|(min, max)| *min >= 0.0 && *max > 0.0)?
            }
            _ => return None,
        };
        Some(Self { group_rows: group_rows.max(1.0), term })
    }

    /// `None` if a single row can pass the limit: then the sizes of groups do not decide.
    pub(super) fn share_above(&self, limit: f64, inclusive: bool) -> Option<f64> {
        let (min, max) = self.term;
        let mean = min.midpoint(max);
        let limit = if inclusive { limit - mean } else { limit };
        (limit >= max).then(|| (1.0 - 1.0 / self.group_rows).powf(limit / mean).max(MIN_SHARE))
    }
}
