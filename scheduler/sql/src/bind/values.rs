//! `VALUES`.
use std::{
    collections::HashMap,
    mem::{replace, take},
};

use ancho_core::{
    error::{Condition, Error},
    tree::Tree,
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, tree_node::Transformed},
    logical_expr::{
        Expr, ExprSchemable, LogicalPlanBuilder, cast, sqlparser::ast, type_coercion::binary::type_union_coercion,
    },
};

use super::{
    Binder,
    error::{At, Result, invalid},
    expr::has,
    literals::{Numbers, is_float, quoted_long_number},
    query::Role,
    scope::{Relation, Scope},
};
use crate::dialect::{
    is_cast_to,
    numbers::{text_of, type_of, unconstrained},
    time_casts::check_assignment,
};

impl Binder<'_> {
    pub(super) fn values(&mut self, list: &ast::Values, role: Role<'_>, outer: Option<&Scope<'_>>) -> Result<Relation> {
        let has_table_types = matches!(role, Role::Rows(_)) && self.insertion.is_list;
        let outside = replace(&mut self.is_in_values, !has_table_types);
        let rows = self.listed_rows(list, role, outer);
        self.is_in_values = outside;
        rows
    }

    fn listed_rows(&mut self, list: &ast::Values, role: Role<'_>, outer: Option<&Scope<'_>>) -> Result<Relation> {
        if list.value_keyword {
            let error = Error::unsupported("VALUE is not supported; write VALUES");
            return Err(error.with(Condition::Syntax).into());
        }
        let written = list.rows.first().map_or(0, |row| row.content.len());
        let targets = if let Role::Rows(all) = role { Some(self.insertion.given(all, written)) } else { None };
        let width = targets.map_or(written, <[_]>::len);
        // Beside a float, a decimal would decide on the column's type.
        let has_float = |at: usize| {
            let mut cells = list.rows.iter().filter_map(|row| row.content.get(at));
            cells.any(|cell| is_float(cell) || self.is_float_parameter(cell))
        };
        let numbers =
            (0..width).map(|at| if targets.is_none() && has_float(at) { Numbers::Terms } else { Numbers::Exact });
        let (numbers, none) = (Vec::from_iter(numbers), DFSchema::empty());
        let scope = &Scope::new(&[], &none, outer);
        let mut rows = Vec::with_capacity(list.rows.len());
        for (number, row) in list.rows.iter().enumerate() {
            if row.content.len() != width {
                let message =
                    format!("row {} of VALUES has {} values; expected {width}", number + 1, row.content.len());
                return invalid(Condition::Syntax, message);
            }
            let cells = row.content.iter().zip(&numbers).enumerate().map(|(at, (cell, numbers))| {
                let is_decimal = targets.is_some_and(|all| all[at].data_type().is_decimal());
                let quoted = if is_decimal && self.is_postgresql() { quoted_long_number(cell) } else { None };
                let cell = quoted.as_ref().unwrap_or(cell);
                let value = self.with_doubles(*numbers, |binder| binder.output_value(cell, scope))?;
                let value = self.finish(value, cell, scope)?;
                if let Some(targets) = targets {
                    check_assignment(&type_of(&value.expr, &none), targets[at].data_type()).at(|| value.span)?;
                    self.seek_in_assignment(&value.expr, &targets[at], scope, value.span)?;
                }
                let value = self.with_typed_cases(value.of_row("VALUES")?)?;
                if let Some(targets) = targets {
                    return Ok(below_own_cast(value, targets[at].data_type()));
                }
                Ok(if role == Role::Start && self.is_postgresql() { unconstrained(value, &none) } else { value })
            });
            rows.push(cells.collect::<Result<Vec<_>>>()?);
        }
        if self.has_text_types && targets.is_none() {
            for at in 0..width {
                self.read_literals(rows.iter_mut().map(|row| &mut row[at]).collect(), scope);
            }
        }
        for at in (0..width).filter(|_| targets.is_none()) {
            self.unify_times(rows.iter_mut().map(|row| &mut row[at]).collect(), &none);
        }
        if self.is_postgresql() && targets.is_none() {
            for at in 0..width {
                self.read_times_and_booleans(rows.iter_mut().map(|row| &mut row[at]).collect(), scope)?;
            }
        }
        for at in (0..width).filter(|_| targets.is_none()) {
            self.check_meeting(rows.iter().map(|row| type_of(&row[at], &none)), Condition::TypeMismatch)?;
        }
        let types =
            Vec::from_iter((0..width).map(|at| self.common_type(rows.iter().map(|row| &row[at]).collect(), scope)));
        let plan = match targets {
            Some(fields) => {
                let schema = DFSchema::from_unqualified_fields(fields.into(), HashMap::new())?;
                LogicalPlanBuilder::values_with_schema(rows, &schema.into())?
            }
            None => LogicalPlanBuilder::values(rows)?,
        };
        let mut list = Relation::new(plan.build()?);
        list.columns.iter_mut().zip(types).for_each(|(own, sql_type)| own.sql_type = sql_type);
        Ok(list)
    }

    /// Gives the string literals of a column the type of its other values, where DataFusion does not.
    fn read_times_and_booleans(&self, cells: Vec<&mut Expr>, scope: &Scope<'_>) -> Result<()> {
        let (literals, others): (Vec<_>, Vec<_>) = cells.into_iter().partition(|cell| text_of(cell).is_some());
        if literals.is_empty() {
            return Ok(());
        }
        let types = others.iter().map(|cell| type_of(cell, scope.schema)).filter(|own| !own.is_null());
        let common = types.map(Some).reduce(|all, own| type_union_coercion(&all?, &own?)).flatten();
        if let Some(common) = common.filter(|own| own.is_temporal() || *own == DataType::Boolean) {
            for cell in literals {
                *cell = self.adapted(cast(take(cell), common.clone()), scope)?;
            }
        }
        Ok(())
    }

    /// The columns are typed before coercion, when a `CASE` would still have the type of its first branch.
    fn with_typed_cases(&self, value: Expr) -> Result<Expr> {
        if !has(&value, |part| matches!(part, Expr::Case(_))) {
            return Ok(value);
        }
        let (none, coalesce) = (DFSchema::empty(), self.function("coalesce")?);
        let typed = value.transform_up(|mut part| {
            if let Expr::Case(case) = &mut part {
                let thens = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
                let results = Vec::from_iter(thens.chain(case.else_expr.as_deref_mut()));
                let known = results.iter().filter(|result| text_of(result).is_none());
                let known = known.map(|result| type_of(result, &none)).filter(|own| !own.is_null());
                let nulls = Vec::from_iter(known.map(|own| cast(Expr::default(), own)));
                if nulls.len() > 1 {
                    let common = coalesce.call(nulls).get_type(&none)?;
                    for result in results.into_iter().filter(|result| type_of(result, &none) != common) {
                        *result = cast(take(result), common.clone());
                    }
                }
            }
            Ok(Transformed::yes(part))
        });
        Ok(typed?.data)
    }
}

/// [`assign_inserted`](crate::dialect::assign_inserted) converts in the topmost cast of a cell by the session's dialect, so
/// that must not be a written one, which may have another dialect. A parameter does need it, once it has a value.
fn below_own_cast(cell: Expr, to: &DataType) -> Expr {
    let is_settled = is_cast_to(&cell, to) && !has(&cell, |part| matches!(part, Expr::Placeholder(_)));
    if is_settled { cast(cell, to.clone()) } else { cell }
}
