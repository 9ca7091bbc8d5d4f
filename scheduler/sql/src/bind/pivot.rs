//! `PIVOT`, which is an aggregate with a filter for each value, and `UNPIVOT`, which unnests lists of names and values.
use std::{collections::HashSet, ops::ControlFlow};

use ancho_core::{
    dialect::{folded, quoted},
    error::Condition,
    limits::too_complex,
    walk::walk_expressions,
};
use datafusion::logical_expr::sqlparser::ast::{
    self, BinaryOperator, ExprWithAlias, NullInclusion, PivotValueSource, SelectItem, TableFactor,
};

use super::{
    Binder,
    error::{Result, invalid, unsupported},
    expr::unnested,
    scope::{Reach, Relation, Scope},
    search::item,
    select::Clauses,
};
use crate::{
    on_demand::has_scalar_function,
    syntax::{binary, function, string},
};

/// Most columns that `PIVOT` makes.
const MAX_COLUMNS: usize = 1000;

/// A column's name, or a literal's text.
fn label(value: &ExprWithAlias) -> String {
    fn of(expr: &ast::Expr) -> String {
        match unnested(expr) {
            ast::Expr::Identifier(name) => folded(name),
            ast::Expr::Tuple(parts) => Vec::from_iter(parts.iter().map(of)).join("_"),
            ast::Expr::Value(value) => value.value.clone().into_string().unwrap_or_else(|| value.to_string()),
            other => other.to_string(),
        }
    }
    value.alias.as_ref().map_or_else(|| of(&value.expr), |alias| alias.value.clone())
}

fn parts(value: &ast::Expr) -> &[ast::Expr] {
    if let ast::Expr::Tuple(parts) = value { parts } else { std::slice::from_ref(value) }
}

/// The columns that none of these expressions names.
fn others<'e>(rows: &Relation, used: impl Iterator<Item = &'e ast::Expr>) -> Vec<ast::Expr> {
    let mut names = HashSet::new();
    for expr in used {
        let _: ControlFlow<()> = walk_expressions(expr, |part| {
            match part {
                ast::Expr::Identifier(name) => names.extend([folded(name)]),
                ast::Expr::CompoundIdentifier(parts) => names.extend(parts.last().map(folded)),
                _ => {}
            }
            ControlFlow::Continue(())
        });
    }
    let kept = rows.columns.iter().filter(|own| own.reach == Reach::Any && !names.contains(&own.name));
    kept.map(|own| ast::Expr::Identifier(quoted(&own.name))).collect()
}

impl Binder<'_> {
    pub(super) fn pivot(&mut self, pivot: &TableFactor, outer: Option<&Scope<'_>>) -> Result<Relation> {
        match pivot {
            TableFactor::Pivot { table, aggregate_functions, value_column, value_source, default_on_null, alias } => {
                let PivotValueSource::List(values) = value_source else {
                    return unsupported("PIVOT without a list of its values");
                };
                if values.len() * aggregate_functions.len() > MAX_COLUMNS {
                    return Err(too_complex(format!("PIVOT makes at most {MAX_COLUMNS} columns")).into());
                }
                let (rows, _) = self.factor(table, &[], outer)?;
                let keys = others(&rows, aggregate_functions.iter().map(|call| &call.expr).chain(value_column));
                let mut items = Vec::from_iter(keys.iter().cloned().map(SelectItem::UnnamedExpr));
                for (value, call) in
                    values.iter().flat_map(|value| aggregate_functions.iter().map(move |call| (value, call)))
                {
                    let cell = self.filtered(&call.expr, value_column, parts(&value.expr))?;
                    let cell = default_on_null
                        .iter()
                        .fold(cell, |cell, default| function("coalesce", vec![cell, default.clone()]));
                    items.push(match call.alias.is_some() || aggregate_functions.len() > 1 {
                        true => item(cell, &format!("{}_{}", label(value), label(call))),
                        false => item(cell, &label(value)),
                    });
                }
                let keys = ast::GroupByExpr::Expressions(keys, Vec::new());
                self.select_from(rows, &Clauses { group_by: Some(&keys), ..Clauses::of(&items) }, outer)?
                    .aliased(alias.as_ref())
            }
            TableFactor::Unpivot { table, value, name, columns, null_inclusion, alias } => {
                let (rows, _) = self.factor(table, &[], outer)?;
                let rows = self.unpivot(rows, parts(value), name, columns, outer)?;
                let is_null = |name: &ast::Expr| ast::Expr::IsNotNull(Box::new(name.clone()));
                let kept = parts(value).iter().map(is_null).reduce(|a, b| binary(a, BinaryOperator::And, b));
                let filter = kept.as_ref().filter(|_| *null_inclusion != Some(NullInclusion::IncludeNulls));
                let all = [SelectItem::Wildcard(ast::WildcardAdditionalOptions::default())];
                self.select_from(rows, &Clauses { filter, ..Clauses::of(&all) }, outer)?.aliased(alias.as_ref())
            }
            _ => unsupported("this kind of table"),
        }
    }

    /// An aggregate over the rows in which the columns have these values.
    fn filtered(&self, call: &ast::Expr, columns: &[ast::Expr], values: &[ast::Expr]) -> Result<ast::Expr> {
        let ast::Expr::Function(call @ ast::Function { over: None, .. }) = call else {
            return invalid(Condition::Grouping, format!("PIVOT takes calls of aggregates, not {call}"));
        };
        if has_scalar_function(self.session, &call.name.to_string().to_lowercase()) {
            return invalid(Condition::Grouping, format!("PIVOT takes calls of aggregates, not {call}"));
        } else if columns.len() != values.len() {
            return invalid(Condition::Syntax, format!("each value of PIVOT must have {} parts", columns.len()));
        }
        let equal = |(column, value): (&ast::Expr, &ast::Expr)| {
            ast::Expr::IsNotDistinctFrom(Box::new(column.clone()), Box::new(value.clone()))
        };
        let conditions = columns.iter().zip(values).map(equal).chain(call.filter.as_deref().cloned());
        let filter = conditions.reduce(|a, b| binary(a, BinaryOperator::And, b)).map(Box::new);
        Ok(ast::Expr::Function(ast::Function { filter, ..call.clone() }))
    }

    fn unpivot(
        &mut self,
        rows: Relation,
        values: &[ast::Expr],
        name: &ast::Ident,
        columns: &[ExprWithAlias],
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        let each = |elements: Vec<ast::Expr>| function("unnest", vec![function("make_array", elements)]);
        let kept = others(&rows, columns.iter().map(|column| &column.expr));
        let mut items = Vec::from_iter(kept.into_iter().map(SelectItem::UnnamedExpr));
        items.push(item(each(columns.iter().map(|column| string(&label(column))).collect()), &folded(name)));
        for (at, value) in values.iter().enumerate() {
            let (ast::Expr::Identifier(name), true) =
                (unnested(value), columns.iter().all(|own| parts(&own.expr).len() == values.len()))
            else {
                return invalid(
                    Condition::Syntax,
                    "UNPIVOT takes names for its values, and as many columns for each row",
                );
            };
            items.push(item(
                each(columns.iter().map(|column| parts(&column.expr)[at].clone()).collect()),
                &folded(name),
            ));
        }
        self.select_from(rows, &Clauses::of(&items), outer)
    }
}
