//! Traces lists whose elements are `JSON`, such as `array_agg` of a `JSON` column.
use ancho_core::{
    dialect::Declared,
    text_types::{MarkedType, TextType},
};
use ancho_semantics::functions::json;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};

use super::{Scope, Traced};

/// A type that the elements of a list can have.
pub(super) trait Element: Traced {
    /// Whether those of a list that is declared as `list` have it.
    fn is_in(self, list: MarkedType) -> bool;
}

impl Element for TextType {
    fn is_in(self, list: MarkedType) -> bool {
        self == Self::Json && matches!(list, MarkedType::JsonList | MarkedType::JsonbList)
    }
}

impl Element for Declared {
    fn is_in(self, list: MarkedType) -> bool {
        self == Self::Jsonb && list == MarkedType::JsonbList
    }
}

/// Whether an expression of `node` is such a list.
fn is_list<T: Element>(expr: &Expr, node: &LogicalPlan, of: T) -> bool {
    let are_json = |values: &[Expr]| Scope::<T>::of(node).common(values.iter().collect()) == Some(of);
    match expr {
        Expr::Alias(alias) if alias.metadata.is_some() => {
            let field = expr.to_field(&Scope::<T>::of(node).schema).ok();
            field.and_then(|(_, field)| MarkedType::of(&field)).is_some_and(|list| of.is_in(list))
        }
        Expr::Alias(alias) => is_list(&alias.expr, node, of),
        Expr::ScalarSubquery(subquery) => is_column(&subquery.subquery, 0, of),
        Expr::AggregateFunction(call) => call.func.name() == "array_agg" && are_json(&call.params.args),
        Expr::WindowFunction(call) => call.fun.name().ends_with("array_agg") && are_json(&call.params.args),
        Expr::ScalarFunction(call) if call.name() == "make_array" => are_json(&call.args),
        Expr::ScalarFunction(call) if call.name() == json::ARRAY_CAST && of.is_in(MarkedType::JsonList) => true,
        Expr::ScalarFunction(call) if call.name() == json::JSONB_ARRAY_CAST && of.is_in(MarkedType::JsonbList) => true,
        // Such as `coalesce` and `array_slice`.
        Expr::ScalarFunction(call)
            if !["json", "string", "text"].into_iter().any(|other| call.name().contains(other)) =>
        {
            call.args.first().is_some_and(|first| is_list(first, node, of))
        }
        Expr::Column(column) => node
            .inputs()
            .into_iter()
            .any(|input| input.schema().maybe_index_of_column(column).is_some_and(|at| is_column(input, at, of))),
        _ => false,
    }
}

pub(super) fn is_column<T: Element>(plan: &LogicalPlan, at: usize, of: T) -> bool {
    let computed: &[Expr] = match plan {
        LogicalPlan::TableScan(scan) => {
            return MarkedType::of(scan.projected_schema.field(at)).is_some_and(|list| of.is_in(list));
        }
        LogicalPlan::SubqueryAlias(alias) => return is_column(&alias.input, at, of),
        LogicalPlan::Subquery(subquery) => return is_column(&subquery.subquery, at, of),
        LogicalPlan::Union(union) => return union.inputs.iter().all(|input| is_column(input, at, of)),
        LogicalPlan::Projection(projection) => &projection.expr,
        LogicalPlan::Aggregate(aggregate) => &aggregate.aggr_expr,
        LogicalPlan::Window(window) => &window.window_expr,
        _ => &[],
    };
    // The computed columns are the last ones.
    let columns = plan.schema().columns();
    match (at + computed.len()).checked_sub(columns.len()) {
        Some(at) => computed.get(at).is_some_and(|value| is_list(value, plan, of)),
        None => is_list(&Expr::Column(columns[at].clone()), plan, of),
    }
}
