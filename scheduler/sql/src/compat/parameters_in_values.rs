//! Gives the parameters inside `VALUES` the types of their values before the list is planned.
//!
//! DataFusion types a column by its other rows and casts the parameter to that: `VALUES ($1), (2)` would turn 2.5 into 2.
//! No upstream report is known.
use std::ops::ControlFlow;

use ancho_core::walk::{Walk, walk_expressions_mut};
use arrow::{array::RecordBatch, datatypes::DataType};
use datafusion::{
    logical_expr::sqlparser::ast::{
        DataType as SqlType, Expr, Query, SetExpr, Statement as Sql, Value, Values, VisitorMut,
    },
    sql::parser::Statement,
};

use crate::{ast::shorthands, syntax::function};

/// Casts each such parameter to the type of its value, and tells whether there was one. Strings and NULLs stay: they take
/// the type of the other rows.
pub fn rewrite(statement: &mut Statement, parameters: Option<&RecordBatch>) -> bool {
    let (Statement::Statement(sql), Some(parameters)) = (statement, parameters) else { return false };
    if let Sql::Insert(insert) = sql.as_mut()
        && let Some(SetExpr::Values(rows)) = insert.source.as_mut().map(|source| source.body.as_mut())
    {
        // The rows themselves have the types of the table; the lists in their subqueries do not.
        return cast_in_lists(rows, parameters);
    }
    cast_in_lists(sql, parameters)
}

fn cast_in_lists(sql: &mut impl Walk, parameters: &RecordBatch) -> bool {
    let mut changed = false;
    each_list(sql, |list| {
        let _ = walk_expressions_mut(list, |expr| {
            if let Some(data_type) = type_of(expr, parameters) {
                *expr = cast(expr.clone(), data_type);
                changed = true;
            }
            ControlFlow::<()>::Continue(())
        });
    });
    changed
}

/// Calls `visit` with each `VALUES` of a statement, outer ones last.
pub(crate) fn each_list(statement: &mut impl Walk, visit: impl FnMut(&mut Values)) {
    let _ = statement.walk_mut(&mut Lists(visit));
}

struct Lists<F>(F);

impl<F: FnMut(&mut Values)> VisitorMut for Lists<F> {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut bodies = vec![query.body.as_mut()];
        while let Some(body) = bodies.pop() {
            match body {
                SetExpr::Values(values) => self.0(values),
                SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_mut(), right.as_mut()]),
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }
}

fn cast(parameter: Expr, to: &DataType) -> Expr {
    if !to.is_floating() {
        return function("arrow_cast", vec![parameter, Expr::value(Value::SingleQuotedString(to.to_string()))]);
    }
    shorthands::cast(parameter, SqlType::DoublePrecision)
}

fn type_of<'a>(expr: &Expr, parameters: &'a RecordBatch) -> Option<&'a DataType> {
    let Expr::Value(value) = expr else { return None };
    let Value::Placeholder(name) = &value.value else { return None };
    let index = name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?;
    let data_type = parameters.columns().get(index)?.data_type();
    (data_type.is_numeric() || data_type.is_temporal()).then_some(data_type)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::Float64Array;
    use datafusion::{prelude::SessionContext, sql::parser::DFParser};

    use super::*;

    #[tokio::test]
    async fn canary_the_other_rows_type_a_parameter() {
        let session = SessionContext::new().state();
        let column = async |statement: &Statement| {
            session.statement_to_plan(statement.clone()).await.unwrap().schema().field(0).data_type().clone()
        };
        let mut statement = DFParser::parse_sql("VALUES ($1), (2)").unwrap().remove(0).unwrap();
        assert_eq!(column(&statement).await, DataType::Int64, "remove the workaround");
        let parameters = RecordBatch::try_from_iter([("$1", Arc::new(Float64Array::from(vec![2.5])) as _)]).unwrap();
        assert!(rewrite(&mut statement, Some(&parameters)));
        assert_eq!(column(&statement).await, DataType::Float64);
    }
}
