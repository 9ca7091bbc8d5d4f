//! Keeps the types `regclass` and its kin where values become a list, and where they leave one.
//!
//! They are OIDs with a mark, which the engine's functions drop. The planner shows marked values by their names.
use ancho_core::postgres::PgType;
use arrow::datatypes::DataType;
use datafusion::{
    common::DFSchema,
    logical_expr::{Expr, ExprSchemable},
};

use super::{
    Binder,
    lists::{ELEMENT, keeps_elements},
};
use crate::{ast::catalog_forms::cast_function, dialect::numbers::type_of};

/// The type of a value, if it is one of these or a list of them.
fn marked(value: &Expr, schema: &DFSchema) -> Option<PgType> {
    let own = PgType::of(&value.to_field(schema).ok()?.1);
    own.base.is_reg().then_some(own)
}

/// The type that a node has from its operands.
fn inherited(expr: &Expr, schema: &DFSchema) -> Option<PgType> {
    let first = |values: &[Expr]| marked(values.first()?, schema);
    let any = |values: &[Expr]| values.iter().find_map(|value| marked(value, schema));
    match expr {
        Expr::Unnest(rows) => marked(&rows.expr, schema)?.element(),
        Expr::AggregateFunction(call) if call.func.name() == "array_agg" => first(&call.params.args)?.array_type(),
        Expr::WindowFunction(call) if call.fun.name().ends_with("array_agg") => first(&call.params.args)?.array_type(),
        Expr::ScalarFunction(call) => match call.name() {
            ELEMENT => first(&call.args)?.element(),
            "make_array" => any(&call.args)?.array_type(),
            name if keeps_elements(name) || name == "coalesce" => any(&call.args).filter(|own| own.array),
            _ => None,
        },
        _ => None,
    }
}

fn has_oids(expr: &Expr, schema: &DFSchema) -> bool {
    match type_of(expr, schema) {
        DataType::List(item) => *item.data_type() == DataType::UInt32,
        other => other == DataType::UInt32,
    }
}

impl Binder<'_> {
    /// The node with the mark that it would lose.
    pub(super) fn with_registered_type(&self, expr: Expr, schema: &DFSchema) -> Expr {
        let functions = self.session.scalar_functions();
        // Only a session with PostgreSQL's catalog has these types.
        if !self.is_postgresql() || !functions.contains_key("regclass") {
            return expr;
        }
        let own = inherited(&expr, schema).filter(|_| has_oids(&expr, schema));
        match own.and_then(|own| functions.get(&cast_function(own))) {
            Some(cast) => cast.call(vec![expr]),
            None => expr,
        }
    }
}
