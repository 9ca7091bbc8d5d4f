//! Keeps the types `regclass` and its kin where values become a list, and where they leave one.
//!
//! They are OIDs with a mark, which the engine's functions drop. The planner shows marked values by their names.
use std::sync::Arc;

use ancho_core::postgres::{Base, PgType};
use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::DFSchema,
    logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan},
};

use super::{
    Binder,
    error::Result,
    lists::{ELEMENT, keeps_elements},
    scope::project,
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

/// Where one branch of a set operation has such a type and the other has plain OIDs, both have plain OIDs.
pub(super) fn as_common_oids(left: &mut LogicalPlan, right: &mut LogicalPlan) -> Result<()> {
    let types = |plan: &LogicalPlan| Vec::from_iter(plan.schema().fields().iter().map(|field| PgType::of(field)));
    let (of_left, of_right, oid) = (types(left), types(right), PgType::from(Base::Oid));
    for (plan, own, other) in [(left, &of_left, &of_right), (right, &of_right, &of_left)] {
        let is_mixed = |at: usize| own[at].base.is_reg() && !own[at].array && other[at] == oid;
        if (0..own.len()).any(is_mixed) {
            let values = Vec::from_iter(plan.schema().iter().enumerate().map(|(at, (table, field))| {
                let (column, to) = (Expr::from((table, field)), oid.mark(Field::new("", DataType::UInt32, true)));
                match is_mixed(at) {
                    true => Expr::Cast(Cast::new_from_field(Box::new(column), Arc::new(to)))
                        .alias_qualified(table.cloned(), field.name()),
                    false => column,
                }
            }));
            *plan = project(std::mem::take(plan), values)?;
        }
    }
    Ok(())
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
