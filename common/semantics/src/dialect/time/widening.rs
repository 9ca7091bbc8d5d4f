//! Microseconds in place of nanoseconds for results that may be distant, such as 9999-12-31.
//!
//! DataFusion computes in nanoseconds wherever a date or a string meets a timestamp. Here an expression gets microseconds
//! if it may return a distant constant, or a value of a column whose statistics include one. All other expressions keep
//! their types. This changes result types, so it runs before anything relies on them. No upstream report is known.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use ancho_core::{
    calendar::instants::{resolution, zone_of},
    expressions::try_changed,
    tree::{PlanTree, Tree},
};
use arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::{
    common::{
        Column, DFSchema, Result,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    datasource::source_as_provider,
    logical_expr::{
        Cast, Expr, ExprSchemable, LogicalPlan, Operator, Projection, TableScan, TryCast, Union, Values, cast,
        utils::merge_schema,
    },
};

use super::{
    bound::{self, Rounding, bound},
    distant::is_distant,
    expressions::{branches, branches_mut},
    untyped, zones,
};

/// Functions whose result is near the date or timestamp that they are given.
const NEARBY: [&str; 13] = [
    "ancho_cast",
    "ancho_round_digits",
    "ancho_round_time",
    "arrow_cast",
    "date_bin",
    "date_trunc",
    "nvl2",
    "time_bucket",
    "to_date",
    "to_local_time",
    zones::FORMER,
    zones::NAME,
    zones::TRUNCATION,
];

/// Functions that read a date or a string after their first argument as a timestamp in nanoseconds.
const OF_TIMESTAMPS: [&str; 3] = ["date_bin", "date_part", "date_trunc"];

/// The plan with microseconds where nanoseconds would overflow, and with types for [`untyped`] literals.
///
/// # Errors
/// The plan is not well typed.
pub fn widen(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !is_concerned(&plan)? {
        return Ok(plan);
    }
    let mut pass = Pass::default();
    let plan = plan.transform_plans_up(|node| pass.node(node)).data()?;
    if pass.retyped.is_empty() {
        return Ok(plan);
    }
    // Subqueries were visited before the columns that they refer to.
    let refreshed = |expr: Expr| -> Result<Transformed<Expr>> {
        let Expr::OuterReferenceColumn(field, column) = &expr else { return Ok(Transformed::no(expr)) };
        Ok(match pass.retyped.get(&(column.clone(), field.data_type().clone())) {
            Some(new) => Transformed::yes(Expr::OuterReferenceColumn(retyped(field, new), column.clone())),
            None => Transformed::no(expr),
        })
    };
    plan.transform_plans_up(|node| try_changed(node, refreshed)?.map_data(LogicalPlan::recompute_schema)).data()
}

/// Whether the plan has a distant value or an untyped literal at all.
fn is_concerned(plan: &LogicalPlan) -> Result<bool> {
    let is_relevant = |part: &Expr| {
        Ok(matches!(part, Expr::Literal(value, _) if is_distant(value)) || untyped::literal(part).is_some())
    };
    let stop_if = |found: bool| if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue };
    let end = plan.apply_plans(|node| match node {
        LogicalPlan::TableScan(scan) => Ok(stop_if(!distant_columns(scan).is_empty())),
        other => other.apply_expressions(|expr| Ok(stop_if(expr.exists(is_relevant)?))),
    })?;
    Ok(end == TreeNodeRecursion::Stop)
}

/// Names of the date and timestamp columns whose least or greatest value is distant.
fn distant_columns(scan: &TableScan) -> Vec<String> {
    let schema = scan.source.schema();
    if !schema.fields().iter().any(|field| is_coarse(field.data_type())) {
        return Vec::new();
    }
    let statistics = source_as_provider(&scan.source).ok().and_then(|table| table.statistics());
    let columns = schema.fields().iter().zip(statistics.into_iter().flat_map(|all| all.column_statistics));
    columns
        .filter(|(field, _)| is_coarse(field.data_type()))
        .filter(|(_, of)| [&of.min_value, &of.max_value].iter().any(|end| end.get_value().is_some_and(is_distant)))
        .map(|(field, _)| field.name().clone())
        .collect()
}

/// Whether it is a date or timestamp type that can hold distant values.
fn is_coarse(data_type: &DataType) -> bool {
    resolution(data_type).is_some_and(|resolution| resolution > 1)
}

fn is_nanoseconds(data_type: &DataType) -> bool {
    resolution(data_type) == Some(1)
}

/// Microseconds, in the zone of the first type that has one.
fn microseconds<'a>(types: impl IntoIterator<Item = &'a DataType>) -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, types.into_iter().find_map(zone_of))
}

fn retyped(field: &Field, data_type: &DataType) -> Arc<Field> {
    Arc::new(field.clone().with_data_type(data_type.clone()))
}

/// The type in which all of `types` meet if one has a distant value. `None` if they are not timestamps.
fn common_type(types: &[DataType]) -> Option<DataType> {
    let known = || types.iter().filter(|data_type| !data_type.is_null());
    let first = known().find(|data_type| matches!(data_type, DataType::Timestamp(..)))?;
    if known().all(|data_type| data_type == first) {
        return Some(first.clone());
    }
    known().all(|data_type| resolution(data_type).is_some() || data_type.is_string()).then(|| microseconds(types))
}

/// A cast, except that a comparison can still get at nanoseconds that are dropped.
fn converted(expr: Expr, from: &DataType, to: &DataType) -> Result<Expr> {
    if from == to {
        Ok(expr)
    } else if is_nanoseconds(from) && zone_of(from) == zone_of(to) {
        bound(expr, Rounding::Floor, to)
    } else if is_nanoseconds(from) {
        bound(cast(expr, DataType::Timestamp(TimeUnit::Nanosecond, zone_of(to))), Rounding::Floor, to)
    } else {
        Ok(cast(expr, to.clone()))
    }
}

/// Whether the value may be a distant constant or come from one of `columns`, if its type allows.
fn may_be_distant(expr: &Expr, columns: &HashSet<String>) -> bool {
    let any = |exprs: &[Expr]| exprs.iter().any(|expr| may_be_distant(expr, columns));
    match expr {
        Expr::Literal(value, _) => is_distant(value),
        Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => columns.contains(&column.name),
        Expr::ScalarSubquery(query) => query.subquery.schema().fields().iter().any(|f| columns.contains(f.name())),
        Expr::Alias(alias) => may_be_distant(&alias.expr, columns),
        Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) => may_be_distant(expr, columns),
        Expr::BinaryExpr(b) if matches!(b.op, Operator::Plus | Operator::Minus) => {
            may_be_distant(&b.right, columns) || may_be_distant(&b.left, columns)
        }
        Expr::ScalarFunction(call) if call.name() == "nullif" => any(call.args.get(..1).unwrap_or_default()),
        Expr::ScalarFunction(call) if NEARBY.contains(&call.name()) => any(&call.args),
        Expr::AggregateFunction(call) => any(&call.params.args),
        Expr::WindowFunction(call) => any(&call.params.args),
        other => branches(other).into_iter().chain(bound::argument(other)).any(|e| may_be_distant(e, columns)),
    }
}

/// What is known about the nodes below the current one.
#[derive(Default)]
struct Pass {
    /// Names of columns that may have distant values. A namesake in another table gets microseconds too.
    distant: HashSet<String>,
    /// New types, by column and former type.
    retyped: HashMap<(Column, DataType), DataType>,
    changed: bool,
}

impl Pass {
    fn node(&mut self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let before = Arc::clone(node.schema());
        let schema = merge_schema(&node.inputs());
        let node = try_changed(node, |expr| self.expression(expr, &schema))?;
        self.changed |= node.transformed;
        let mut node = match node.data {
            LogicalPlan::Union(union) => self.union(union)?,
            LogicalPlan::Values(values) => self.values(values)?,
            LogicalPlan::RecursiveQuery(mut query) => {
                // The recursive term was planned with these types.
                let types: Vec<_> = before.fields().iter().map(|f| Some(f.data_type().clone())).collect();
                query.static_term = with_types(query.static_term, &types)?;
                LogicalPlan::RecursiveQuery(query)
            }
            other => other,
        };
        if self.changed {
            node = node.recompute_schema()?;
        }
        self.note(&node, &before)?;
        Ok(Transformed::new_transformed(node, self.changed))
    }

    fn note(&mut self, node: &LogicalPlan, before: &DFSchema) -> Result<()> {
        for (old, new) in before.iter().zip(node.schema().fields()) {
            if old.1.data_type() != new.data_type() {
                self.retyped.insert((Column::from(old), old.1.data_type().clone()), new.data_type().clone());
            }
        }
        if let LogicalPlan::TableScan(scan) = node {
            self.distant.extend(distant_columns(scan));
        }
        node.apply_expressions(|expr| {
            if may_be_distant(expr, &self.distant) {
                self.distant.insert(expr.qualified_name().1);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(())
    }

    fn is_distant(&self, expr: &Expr, data_type: &DataType) -> bool {
        (is_coarse(data_type) || data_type.is_string()) && may_be_distant(expr, &self.distant)
    }

    fn expression(&self, mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
        if let Some(literal) = untyped::literal(&expr) {
            return Ok(Transformed::yes(literal.clone()));
        }
        let changed = match &mut expr {
            // Only of constants: a cast of a column may declare the type of a new table's column.
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
                let overflows = is_nanoseconds(field.data_type()) && may_be_distant(expr, &HashSet::new());
                if overflows {
                    *field = retyped(field, &microseconds([field.data_type()]));
                }
                overflows
            }
            Expr::BinaryExpr(b) if b.op == Operator::Minus => {
                self.unify(vec![b.left.as_mut(), b.right.as_mut()], schema)?
            }
            Expr::ScalarFunction(call) => match (call.func.name(), call.args.as_mut_slice()) {
                ("nullif", [value, other]) if value.get_type(schema).is_ok_and(|t| is_nanoseconds(&t)) => {
                    self.compare_with(value, std::slice::from_mut(other), schema)?
                }
                // `ts = ANY ([…])`
                ("array_has", [Expr::ScalarFunction(list), value]) if list.name() == "make_array" => {
                    self.compare_with(value, &mut list.args, schema)?
                }
                ("make_array", items) | ("nvl2", [_, items @ ..]) => self.unify(items.iter_mut().collect(), schema)?,
                (zones::NAME | zones::FORMER, [value, _]) => {
                    self.as_timestamps(std::slice::from_mut(value), Some(zones::UTC), schema)
                }
                // It takes a date as it is.
                ("date_part", [_, value]) if value.get_type(schema).is_ok_and(|t| is_coarse(&t)) => false,
                (name, [_, values @ ..]) if OF_TIMESTAMPS.contains(&name) => self.as_timestamps(values, None, schema),
                ("coalesce" | "greatest" | "least" | "nvl", arguments) => {
                    self.unify(arguments.iter_mut().collect(), schema)? || type_literals(arguments, schema)
                }
                _ => self.unify(branches_mut(&mut expr), schema)?,
            },
            other => self.unify(branches_mut(other), schema)?,
        };
        Ok(Transformed::new_transformed(expr, changed))
    }

    /// Gives operands their [`common_type`] if one of them may be distant.
    fn unify(&self, operands: Vec<&mut Expr>, schema: &DFSchema) -> Result<bool> {
        if !operands.iter().any(|operand| may_be_distant(operand, &self.distant)) {
            return Ok(false);
        }
        let Ok(types) = operands.iter().map(|e| e.get_type(schema)).collect::<Result<Vec<_>>>() else {
            return Ok(false);
        };
        let is_distant = operands.iter().zip(&types).any(|(operand, own)| self.is_distant(operand, own));
        let Some(common) = common_type(&types).filter(|_| is_distant) else { return Ok(false) };
        for (operand, own) in operands.into_iter().zip(&types).filter(|(_, own)| !own.is_null()) {
            *operand = converted(std::mem::take(operand), own, &common)?;
        }
        Ok(true)
    }

    /// Gives what a timestamp in nanoseconds may equal its type, if one of them may be distant.
    fn compare_with(&self, value: &Expr, others: &mut [Expr], schema: &DFSchema) -> Result<bool> {
        let is_distant = |other: &Expr| other.get_type(schema).is_ok_and(|t| self.is_distant(other, &t));
        let Some(target) = value.get_type(schema).ok().filter(is_nanoseconds) else { return Ok(false) };
        if !others.iter().any(is_distant) {
            return Ok(false);
        }
        for other in others {
            let exact = bound::argument(other).cloned().unwrap_or_else(|| std::mem::take(other));
            *other = bound(exact, Rounding::Equal, &target)?;
        }
        Ok(true)
    }

    /// Casts distant dates and strings to microseconds.
    fn as_timestamps(&self, values: &mut [Expr], zone: Option<&str>, schema: &DFSchema) -> bool {
        let mut changed = false;
        for value in values {
            if value.get_type(schema).is_ok_and(|t| !matches!(t, DataType::Timestamp(..)) && self.is_distant(value, &t))
            {
                *value = cast(std::mem::take(value), DataType::Timestamp(TimeUnit::Microsecond, zone.map(Arc::from)));
                changed = true;
            }
        }
        changed
    }

    fn union(&mut self, Union { inputs, schema }: Union) -> Result<LogicalPlan> {
        let mut types = Vec::new();
        for (index, output) in schema.fields().iter().enumerate() {
            let fields: Vec<_> = inputs.iter().filter_map(|input| input.schema().fields().get(index)).collect();
            let own: Vec<DataType> = fields.iter().map(|field| field.data_type().clone()).collect();
            let is_distant = fields.iter().any(|f| !is_nanoseconds(f.data_type()) && self.distant.contains(f.name()));
            if is_distant {
                self.distant.insert(output.name().clone());
            }
            // Until type coercion a union has the types of its first input, which may have had an untyped literal.
            let first = own.first().filter(|first| *first != output.data_type() && own.iter().all(|t| t == *first));
            types.push(common_type(&own).filter(|_| is_distant).or(first.cloned()));
        }
        if types.iter().all(Option::is_none) {
            return Ok(LogicalPlan::Union(Union { inputs, schema }));
        }
        self.changed = true;
        let inputs = inputs.into_iter().map(|input| with_types(input, &types)).collect::<Result<_>>()?;
        Ok(LogicalPlan::Union(Union { inputs, schema: schema_with(&schema, &types)? }))
    }

    /// The planner has cast each value to the type of its column, and some of these casts have microseconds by now.
    fn values(&mut self, Values { schema, mut values }: Values) -> Result<LogicalPlan> {
        let mut types = Vec::new();
        for (index, field) in schema.fields().iter().enumerate() {
            let is_distant = values.iter().any(|row| may_be_distant(&row[index], &self.distant));
            if is_distant {
                self.distant.insert(field.name().clone());
            }
            let widens = is_distant && is_nanoseconds(field.data_type());
            let target = if widens { microseconds([field.data_type()]) } else { field.data_type().clone() };
            self.changed |= widens;
            for row in values.iter_mut().filter(|_| self.changed) {
                row[index] = std::mem::take(&mut row[index]).cast_to(&target, &DFSchema::empty())?;
            }
            types.push(Some(target));
        }
        Ok(LogicalPlan::Values(Values { schema: schema_with(&schema, &types)?, values }))
    }
}

/// Casts string literals to the type of the finest date or timestamp beside them.
fn type_literals(arguments: &mut [Expr], schema: &DFSchema) -> bool {
    let is_string = |expr: &Expr| matches!(expr, Expr::Literal(value, _) if value.data_type().is_string());
    if !arguments.iter().any(is_string) {
        return false;
    }
    let types = arguments.iter().filter_map(|argument| argument.get_type(schema).ok());
    let Some((_, finest)) = types.filter_map(|t| Some((resolution(&t)?, t))).min_by_key(|(resolution, _)| *resolution)
    else {
        return false;
    };
    for argument in arguments.iter_mut().filter(|argument| is_string(argument)) {
        *argument = cast(std::mem::take(argument), finest.clone());
    }
    true
}

fn schema_with(schema: &DFSchema, types: &[Option<DataType>]) -> Result<Arc<DFSchema>> {
    let fields = schema.iter().zip(types).map(|((relation, field), data_type)| {
        (relation.cloned(), data_type.as_ref().map_or_else(|| Arc::clone(field), |t| retyped(field, t)))
    });
    Ok(Arc::new(DFSchema::new_with_metadata(fields.collect(), schema.metadata().clone())?))
}

/// The plan with its columns cast to those of `types` that are given.
fn with_types(plan: Arc<LogicalPlan>, types: &[Option<DataType>]) -> Result<Arc<LogicalPlan>> {
    let mut changed = false;
    let mut columns = Vec::new();
    for ((relation, field), data_type) in plan.schema().iter().zip(types) {
        let column = Expr::Column(Column::from((relation, field)));
        columns.push(match data_type.as_ref().filter(|t| *t != field.data_type() && !t.is_null()) {
            Some(data_type) => {
                changed = true;
                cast(column, data_type.clone()).alias_qualified(relation.cloned(), field.name())
            }
            None => column,
        });
    }
    Ok(if changed { Arc::new(LogicalPlan::Projection(Projection::try_new(columns, plan)?)) } else { plan })
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn datafusion_has_no_timestamp_for_the_year_9999() {
        still_wrong(&["SELECT TRY_CAST('9999-12-31' AS TIMESTAMP)"], &["9999-12-31T00:00:00"], Rows(&["NULL"])).await;
    }
}
