//! Expressions that a join derives from its filter. They never appear in a plan.
use std::{fmt, sync::Arc};

use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Schema},
};
use datafusion::{error::Result, logical_expr::ColumnarValue, physical_expr::PhysicalExpr};

use super::{conditions::Expr, linear::Estimate, patterns};

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Function {
    Estimate(Estimate),
    /// The least byte string that begins with a string or can match a pattern, or else one that exceeds all these.
    Edge {
        is_pattern: bool,
        is_end: bool,
    },
}

impl Function {
    pub(super) fn of(self, arguments: Vec<Expr>) -> Expr {
        Arc::new(Derived { function: self, arguments })
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Derived {
    function: Function,
    arguments: Vec<Expr>,
}

impl fmt::Display for Derived {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl PhysicalExpr for Derived {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(match self.function {
            Function::Estimate(_) => DataType::Float64,
            Function::Edge { .. } => DataType::LargeBinary,
        })
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let mut values = Vec::with_capacity(self.arguments.len());
        for argument in &self.arguments {
            values.push(argument.evaluate(batch)?.into_array(batch.num_rows())?);
        }
        Ok(ColumnarValue::Array(match &self.function {
            Function::Estimate(estimate) => estimate.evaluate(&values, batch.num_rows())?,
            Function::Edge { is_pattern, is_end } => patterns::edges(&values[0], *is_pattern, *is_end)?,
        }))
    }

    fn children(&self) -> Vec<&Expr> {
        self.arguments.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expr>) -> Result<Expr> {
        Ok(self.function.clone().of(children))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
