//! `unnest` in expressions. The lists of one level are unnested side by side.
use ancho_core::{dialect::folded, error::Error, schema::item_of, tree::Tree};
use ancho_semantics::workarounds::correlated::{has_subquery, outer_column, outer_references, subquery_of};
use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, NullHandling, RecursionUnnestOption, UnnestOptions, tree_node::TreeNodeRecursion},
    functions::core::expr_fn::get_field,
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, cast,
        expr::Unnest,
        sqlparser::ast::{self, FunctionArg, FunctionArgExpr},
    },
};

use super::{
    Binder,
    calls::arguments_of,
    error::{Result, unsupported},
    expr::{has, is_unnest, unnested},
    scope::{Scope, project},
    select::rebase,
};
use crate::syntax::{function_name, plain};

fn check_unnested(value: &Expr, scope: &Scope<'_>) -> Result<()> {
    use DataType::{FixedSizeList, LargeList, LargeListView, List, ListView, Null, Struct};
    match value.get_type(scope.schema)? {
        List(_) | LargeList(_) | FixedSizeList(..) | ListView(_) | LargeListView(_) | Struct(_) => Ok(()),
        Null => unsupported("unnest of an untyped NULL or parameter"),
        other => Err(Error::invalid(format!("unnest takes a list or a struct, not {other}")).into()),
    }
}

/// The list below calls that directly follow each other, and their number.
fn list_of(mut call: &Expr) -> (&Expr, usize) {
    let mut depth = 0;
    while let Expr::Unnest(inner) = call {
        (call, depth) = (&inner.expr, depth + 1);
    }
    (call, depth)
}

/// How many levels of lists and structs a call takes apart, if `recursive` or `max_depth` says so, as in DuckDB.
fn stated_depth(call: &ast::Function) -> Result<Option<usize>> {
    let (mut recursive, mut most) = (None, None);
    for option in arguments_of(call).iter().skip(1) {
        let FunctionArg::Named { name, arg: FunctionArgExpr::Expr(ast::Expr::Value(value)), .. } = option else {
            return Err(Error::invalid(format!("{} takes one list", call.name)).into());
        };
        match (folded(name).as_str(), &value.value) {
            ("recursive", ast::Value::Boolean(is_recursive)) => recursive = is_recursive.then_some(usize::MAX),
            ("max_depth", ast::Value::Number(digits, _)) if digits.parse::<usize>().is_ok_and(|depth| depth > 0) => {
                most = digits.parse().ok();
            }
            _ => {
                let options = "`recursive := true` and `max_depth := n`, from 1";
                return Err(Error::invalid(format!("the options of {} are {options}", call.name)).into());
            }
        }
    }
    Ok(most.or(recursive))
}

/// The columns, with their names, that a select item with a stated depth makes of its struct. `None` for other items.
pub(super) fn flattened(written: &ast::Expr, value: &Expr, scope: &Scope<'_>) -> Result<Option<Vec<(String, Expr)>>> {
    fn add(name: String, value: Expr, own: &DataType, depth: usize, columns: &mut Vec<(String, Expr)>) {
        let (DataType::Struct(fields), 1..) = (own, depth) else { return columns.push((name, value)) };
        for field in fields {
            add(field.name().clone(), get_field(value.clone(), field.name()), field.data_type(), depth - 1, columns);
        }
    }
    let (ast::Expr::Function(call), Expr::Unnest(rows)) = (unnested(written), value) else { return Ok(None) };
    if !function_name(call).is_some_and(|name| name.starts_with("unnest")) {
        return Ok(None);
    }
    let own @ DataType::Struct(_) = rows.expr.get_type(scope.schema)? else { return Ok(None) };
    let Some(depth) = stated_depth(call)? else { return Ok(None) };
    let (whole, mut columns) = (rows.expr.clone().unalias_nested().data, Vec::new());
    let left = depth.saturating_sub(list_of(&whole).1).max(1);
    add(String::new(), whole, &own, left, &mut columns);
    Ok(Some(columns))
}

impl Binder<'_> {
    /// A call with a depth is one for each level of lists, and one more for a struct in them.
    pub(super) fn unnest_call(&mut self, name: &str, call: &ast::Function, scope: &Scope<'_>) -> Result<Expr> {
        let Some(list) = arguments_of(call).first().and_then(plain) else {
            return Err(Error::invalid(format!("{name} takes one list")).into());
        };
        let (depth, mut value) = (stated_depth(call)?.unwrap_or(1), self.expr(list, scope)?);
        check_unnested(&value, scope)?;
        let mut own = value.get_type(scope.schema)?;
        for _ in 0..depth {
            value = Expr::Unnest(Unnest { expr: Box::new(value), outer: name == "unnest_outer" });
            match item_of(&own).map(|item| item.data_type().clone()) {
                Some(item) if item_of(&item).is_some() || matches!(item, DataType::Struct(_)) => own = item,
                _ => break,
            }
        }
        Ok(self.with_registered_type(value, scope.schema))
    }

    /// Numbers the rows that the select list makes of one row, if it unnests one level of lists that can be computed twice.
    pub(super) fn position_in_lists(&self, scope: &Scope<'_>) -> Result<Option<Expr>> {
        let (mut calls, mut lengths) = (Vec::new(), Vec::new());
        for item in scope.outputs {
            item.expr.apply(|part| {
                calls.extend(is_unnest(part).then(|| part.clone()));
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        for call in calls {
            let Expr::Unnest(Unnest { expr: list, outer: false }) = call else { return Ok(None) };
            let is_list = matches!(list.get_type(scope.schema)?, DataType::List(_));
            if !is_list || has(&list, is_unnest) || list.is_volatile() || has_subquery(&list) {
                return Ok(None);
            }
            lengths.push(cast(self.function("array_length")?.call(vec![*list]), DataType::Int64));
        }
        if lengths.is_empty() {
            return Ok(None);
        }
        let positions = self.function("range")?.call(vec![self.function("greatest")?.call(lengths)]);
        Ok(Some(Expr::Unnest(Unnest { expr: Box::new(positions), outer: false })))
    }

    /// Replaces the calls by columns. The plan keeps only the columns that the expressions need.
    pub(super) fn unnest(&mut self, mut plan: LogicalPlan, mut exprs: Vec<&mut Expr>) -> Result<LogicalPlan> {
        while exprs.iter().any(|expr| has(expr, is_unnest)) {
            let (mut calls, mut values) = (Vec::<Expr>::new(), Vec::new());
            for expr in &exprs {
                expr.apply(|part| {
                    if is_unnest(part) && !has(list_of(part).0, is_unnest) {
                        calls.extend((!calls.contains(part)).then(|| part.clone()));
                        return Ok(TreeNodeRecursion::Jump);
                    }
                    let references = subquery_of(part).map(|rows| outer_references(&rows.subquery)).transpose()?;
                    for column in references.iter().flatten().filter_map(outer_column).chain(part.try_as_col()) {
                        let value = Expr::Column(column.clone());
                        values.extend((plan.schema().has_column(column) && !values.contains(&value)).then_some(value));
                    }
                    Ok(TreeNodeRecursion::Continue)
                })?;
            }
            let is_outer = |call: &Expr| matches!(call, Expr::Unnest(own) if own.outer);
            let nulls = match (calls.iter().all(is_outer), calls.iter().any(is_outer)) {
                (true, _) => NullHandling::PreserveAndExpandEmpty,
                (_, false) => NullHandling::Drop,
                _ => return Err(Error::invalid("one SELECT cannot have both unnest and unnest_outer").into()),
            };
            let (mut options, mut lists, mut computed) =
                (UnnestOptions::new().with_null_handling(nulls), Vec::new(), Vec::new());
            for call in calls {
                let (list, depth) = list_of(&call);
                if matches!(list.get_type(plan.schema())?, DataType::Struct(_)) {
                    return unsupported("unnest of a struct inside of an expression");
                }
                let [input_column, output_column] =
                    ["list", "element"].map(|kind| Column::from_name(self.hidden_name(kind)));
                values.push(list.clone().alias(&input_column.name));
                lists.push(input_column.clone());
                computed.push((call.clone(), Expr::Column(output_column.clone())));
                options = options.with_recursions(RecursionUnnestOption { input_column, output_column, depth });
            }
            plan = LogicalPlanBuilder::from(project(plan, values)?)
                .unnest_columns_with_options(lists, options)?
                .build()?;
            exprs.iter_mut().try_for_each(|expr| rebase(expr, &computed))?;
        }
        Ok(plan)
    }
}
