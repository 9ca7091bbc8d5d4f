//! Lets a database compute an aggregate of one of its tables, where that gives exactly Ancho's result.
//!
//! The database returns counts, extremes and exact totals. Quotients and the checks for overflow stay here.
use std::sync::Arc;

use ancho_core::tree::PlanTree;
use ancho_exec::plan::source_scan::provider::{Aggregation, Output, SourceProvider};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::{
    common::{
        Column,
        tree_node::{Transformed, TransformedResult},
    },
    datasource::{provider_as_source, source_as_provider},
    error::Result,
    execution::SessionState,
    logical_expr::{
        Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, Projection, TableScan, cast, expr_rewriter::unnormalize_col,
    },
};

pub(super) fn push_down(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    plan.transform_plans_up(|node| {
        let pushed = if let LogicalPlan::Aggregate(aggregate) = &node { pushed(aggregate, session) } else { None };
        Ok(pushed.map_or(Transformed::no(node), Transformed::yes))
    })
    .data()
}

fn pushed(aggregate: &Aggregate, session: &SessionState) -> Option<LogicalPlan> {
    let scan = scan_below(&aggregate.input)?;
    let provider = source_as_provider(&scan.source).ok()?;
    let SourceProvider(source) = provider.downcast_ref::<SourceProvider>()?;
    let mut request = Request { scan, outputs: Vec::new(), fields: Vec::new() };
    let mut results = Vec::new();
    for (index, expr) in aggregate.group_expr.iter().chain(&aggregate.aggr_expr).enumerate() {
        let (qualifier, field) = aggregate.schema.iter().nth(index)?;
        let value = if index < aggregate.group_expr.len() {
            let key = operand(expr, &aggregate.input)?;
            request.add(Output::Key(key.name().clone()), key.data_type().clone())
        } else {
            request.call(expr, &aggregate.input, field.data_type(), session)?
        };
        results.push(cast(value, field.data_type().clone()).alias_qualified(qualifier.cloned(), field.name()));
    }
    let groups = source.aggregated(&Aggregation {
        filters: scan.filters.iter().cloned().map(unnormalize_col).collect(),
        outputs: request.outputs,
        schema: Arc::new(Schema::new(request.fields)),
    })?;
    let groups =
        LogicalPlanBuilder::scan(scan.table_name.clone(), provider_as_source(groups), None).ok()?.build().ok()?;
    let projection = Projection::try_new_with_schema(results, Arc::new(groups), Arc::clone(&aggregate.schema));
    projection.ok().map(LogicalPlan::Projection)
}

/// The scan whose rows a plan has, one for one.
fn scan_below(plan: &LogicalPlan) -> Option<&TableScan> {
    match plan {
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => Some(scan),
        LogicalPlan::Projection(projection) => scan_below(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => scan_below(&alias.input),
        _ => None,
    }
}

/// The column of that scan whose values an expression has, possibly in a wider type.
fn operand<'a>(expr: &Expr, input: &'a LogicalPlan) -> Option<&'a Field> {
    match expr {
        Expr::Alias(alias) => operand(&alias.expr, input),
        Expr::Cast(cast) => operand(&cast.expr, input).filter(|own| widens(own.data_type(), cast.field.data_type())),
        Expr::Column(column) => column_at(input.schema().maybe_index_of_column(column)?, input),
        _ => None,
    }
}

fn column_at(index: usize, plan: &LogicalPlan) -> Option<&Field> {
    match plan {
        LogicalPlan::TableScan(scan) => scan.projected_schema.fields().get(index).map(Arc::as_ref),
        LogicalPlan::Projection(projection) => operand(projection.expr.get(index)?, &projection.input),
        LogicalPlan::SubqueryAlias(alias) => column_at(index, &alias.input),
        _ => None,
    }
}

/// Whether a cast keeps every value.
fn widens(from: &DataType, to: &DataType) -> bool {
    use DataType::{Decimal128, Decimal256, Float64, Int64, UInt64};
    match (from, to) {
        (_, Int64 | Float64) if from.is_integer() => from.primitive_width() < Some(8),
        (_, UInt64) => from.is_unsigned_integer(),
        (_, Decimal128(20.., 0) | Decimal256(20.., 0)) if from.is_integer() => true,
        (Decimal128(own, places), Decimal128(precision, scale) | Decimal256(precision, scale)) => {
            precision >= own && scale == places
        }
        _ => from.is_string() && to.is_string(),
    }
}

/// What the source is asked for.
struct Request<'a> {
    scan: &'a TableScan,
    outputs: Vec<Output>,
    fields: Vec<Field>,
}

impl Request<'_> {
    fn add(&mut self, output: Output, data_type: DataType) -> Expr {
        let (name, is_nullable) = match &output {
            Output::Key(name) => (name.clone(), self.is_nullable(name)),
            Output::CountRows => ("count(*)".to_owned(), false),
            Output::Count(name) => (format!("count({name})"), false),
            Output::Sum(name) => (format!("sum({name})"), true),
            Output::Min(name) => (format!("min({name})"), true),
            Output::Max(name) => (format!("max({name})"), true),
        };
        if !self.outputs.contains(&output) {
            self.outputs.push(output);
            self.fields.push(Field::new(&name, data_type, is_nullable));
        }
        Expr::Column(Column::new(Some(self.scan.table_name.clone()), name))
    }

    fn is_nullable(&self, name: &str) -> bool {
        self.scan.projected_schema.fields().find(name).is_none_or(|(_, field)| field.is_nullable())
    }

    /// The value of an aggregate call, in a type that casts to `result`.
    fn call(&mut self, expr: &Expr, input: &LogicalPlan, result: &DataType, session: &SessionState) -> Option<Expr> {
        let call = match expr {
            Expr::Alias(alias) => return self.call(&alias.expr, input, result, session),
            Expr::AggregateFunction(call) if !call.params.distinct && call.params.filter.is_none() => call,
            _ => return None,
        };
        let (function, [argument]) = (call.func.name(), call.params.args.as_slice()) else { return None };
        if function == "count" && argument.as_literal().is_some_and(|value| !value.is_null()) {
            return Some(self.add(Output::CountRows, DataType::Int64));
        }
        let column = operand(argument, input)?;
        let (name, own) = (column.name().clone(), column.data_type());
        let total = match own {
            DataType::Decimal128(_, scale) => Some(DataType::Decimal256(76, *scale)),
            _ => own.is_integer().then_some(DataType::Decimal128(38, 0)),
        };
        Some(match function {
            "count" => self.add(Output::Count(name), DataType::Int64),
            "min" => self.add(Output::Min(name), own.clone()),
            "max" => self.add(Output::Max(name), own.clone()),
            "sum" => self.add(Output::Sum(name), total?),
            "avg" => {
                let sum = self.add(Output::Sum(name.clone()), total?);
                let count = self.add(Output::Count(name), DataType::Int64);
                match (own, result) {
                    (_, DataType::Float64) => cast(sum, DataType::Float64) / cast(count, DataType::Float64),
                    // A quotient has four more places too, so it is rounded once.
                    (DataType::Decimal128(_, scale), DataType::Decimal128(_, places)) if *places == scale + 4 => {
                        let divide = session.scalar_functions().get("ancho_decimal_divide")?;
                        divide.call(vec![sum, cast(count, DataType::Decimal256(20, 0))])
                    }
                    _ => return None,
                }
            }
            _ => return None,
        })
    }
}
