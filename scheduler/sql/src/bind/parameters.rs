//! Parameters inside `VALUES`, which have the types of their values.
//!
//! Otherwise the other rows would type the column: `VALUES ($1), (2)` would turn 2.5 into 2.
use std::{ops::ControlFlow, sync::Arc};

use ancho_core::walk::Walk;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, SchemaRef},
};
use datafusion::{
    execution::SessionState,
    logical_expr::{
        Expr, lit,
        sqlparser::ast::{self, SetExpr, Statement as Sql, Value, Visitor},
    },
    sql::parser::Statement,
};

use super::{Binder, error::Result, scope::Scope};
use crate::syntax::{contains, is_parameter};

/// The types of the values of `$1`, `$2`, …, as an extension of a session.
pub(super) struct GivenTypes(SchemaRef);

/// The session in which to bind a statement for these values, if their types matter.
#[must_use]
pub fn with_parameter_types(
    session: &SessionState,
    statement: &Statement,
    parameters: Option<&RecordBatch>,
) -> Option<Box<SessionState>> {
    let given = parameters.filter(|given| given.num_columns() > 0 && has_parameter_in_values(statement))?;
    let mut session = Box::new(session.clone());
    session.config_mut().set_extension(Arc::new(GivenTypes(given.schema())));
    Some(session)
}

/// Whether the plan of a statement depends on the types of its parameters' values.
#[must_use]
pub fn has_parameter_in_values(statement: &Statement) -> bool {
    let Statement::Statement(sql) = statement else { return false };
    if let Sql::Insert(insert) = sql.as_ref()
        && let Some(SetExpr::Values(rows)) = insert.source.as_ref().map(|source| source.body.as_ref())
    {
        // The rows themselves have the types of the table; the lists in their subqueries do not.
        return rows.walk(&mut FindParameter).is_break();
    }
    sql.walk(&mut FindParameter).is_break()
}

struct FindParameter;

impl Visitor for FindParameter {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        let mut bodies = vec![query.body.as_ref()];
        while let Some(body) = bodies.pop() {
            match body {
                SetExpr::Values(list) if contains(list, is_parameter) => return ControlFlow::Break(()),
                SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_ref(), right.as_ref()]),
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }
}

fn name_of(written: &ast::Expr) -> Option<&str> {
    let ast::Expr::Value(value) = written else { return None };
    if let Value::Placeholder(name) = &value.value { Some(name) } else { None }
}

impl Binder<'_> {
    /// Strings and NULLs have none: they take the type of the other rows.
    fn given_type(&self, name: &str) -> Option<DataType> {
        let given = self.given_types.as_ref().filter(|_| self.is_in_values)?;
        let index = name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?;
        let own = given.0.fields().get(index)?.data_type();
        (own.is_numeric() || own.is_temporal()).then(|| own.clone())
    }

    pub(super) fn is_float_parameter(&self, written: &ast::Expr) -> bool {
        match written {
            ast::Expr::Nested(inner) | ast::Expr::UnaryOp { expr: inner, .. } => self.is_float_parameter(inner),
            _ => name_of(written).and_then(|name| self.given_type(name)).is_some_and(|own| own.is_floating()),
        }
    }

    pub(super) fn with_given_type(&mut self, parameter: Expr, name: &str, scope: &Scope<'_>) -> Result<Expr> {
        match self.given_type(name) {
            Some(own) if own.is_floating() => self.cast_to(parameter, &ast::DataType::DoublePrecision, scope),
            Some(own) => self.adapted(self.function("arrow_cast")?.call(vec![parameter, lit(own.to_string())]), scope),
            None => Ok(parameter),
        }
    }
}
