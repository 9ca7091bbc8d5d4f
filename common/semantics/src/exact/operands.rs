//! Casts operands where numbers of several types meet, before DataFusion picks a common type that loses values.
//!
//! It also keeps the declared types of numbers and dates true. Until type coercion DataFusion gives a `CASE` or a `UNION` the type of
//! its first branch, and a subquery's reference to such a column keeps that type even then.
use std::sync::Arc;

use ancho_core::{
    expressions::{changed, compares},
    tree::PlanTree,
};
use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::{
        Column, DFSchema, DFSchemaRef, JoinConstraint,
        tree_node::{self, Transformed, TransformedResult, TreeNodeRewriter},
    },
    error::Result,
    logical_expr::{
        Case, Expr, ExprSchemable, Join, LogicalPlan, Projection, Subquery, Union, WindowFunctionDefinition, cast,
        expr::{InSubquery, SetComparison},
        type_coercion::{binary::type_union_coercion, other::get_coerce_type_for_case_expression},
        utils::merge_schema,
    },
};

/// Functions whose arguments, or the elements of these, get one type.
const UNIFYING: &[&str] = &[
    "array_append",
    "array_concat",
    "array_except",
    "array_intersect",
    "array_position",
    "array_positions",
    "array_prepend",
    "array_remove",
    "array_remove_all",
    "array_remove_n",
    "array_replace",
    "array_replace_all",
    "array_replace_n",
    "array_union",
    "coalesce",
    "greatest",
    "ifnull",
    "least",
    "make_array",
    "nullif",
    "nvl",
    "nvl2",
];

/// What is done with operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// They are only compared, so no result has their type.
    Comparison,
    /// They are chosen from.
    Common,
    /// Arithmetic, `sum` or `avg`.
    Arithmetic,
}

/// The type to cast an operand to, given its own and those of all operands. Lists count as their elements.
pub(super) type Target = fn(own: &DataType, all: &[DataType], usage: Usage) -> Option<DataType>;

/// Casts operands that meet, and tells whether it changed one.
type Conversion = fn(&mut [Operand<'_>], Usage) -> bool;

type InJoin<'a> = &'a dyn Fn(&mut Join) -> Result<bool>;

/// The plan with operands cast as `target` says.
pub(super) fn convert(plan: LogicalPlan, target: Conversion) -> Result<LogicalPlan> {
    convert_with(plan, target, &|_| Ok(false))
}

/// The same, but `in_join` may change the inputs of each join first. It returns whether it did.
pub(super) fn convert_with(plan: LogicalPlan, target: Conversion, in_join: InJoin<'_>) -> Result<LogicalPlan> {
    let (previous, outer) = (Vec::new(), Vec::new());
    let mut converter = Converter { target, in_join, types_changed: false, has_parameters: false, previous, outer };
    tree_node::TreeNode::rewrite(plan, &mut converter).data()
}

/// Visits a node's inputs, then its subqueries, then the node: each after all that its types depend on.
struct Converter<'a> {
    target: Conversion,
    in_join: InJoin<'a>,
    types_changed: bool,
    /// Whether types may still change with the values of parameters.
    has_parameters: bool,
    /// What a subquery that begins here can refer to. For a lateral one that is the input before it.
    previous: Vec<DFSchemaRef>,
    /// The same for each subquery around the node, outermost first.
    outer: Vec<Vec<DFSchemaRef>>,
}

impl TreeNodeRewriter for Converter<'_> {
    type Node = LogicalPlan;

    fn f_down(&mut self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        if let LogicalPlan::Subquery(_) = &node {
            self.outer.push(std::mem::take(&mut self.previous));
        }
        Ok(Transformed::no(node))
    }

    fn f_up(&mut self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        if let LogicalPlan::Subquery(_) = &node {
            self.outer.pop();
        }
        let inputs: Vec<DFSchemaRef> = node.inputs().into_iter().map(|input| Arc::clone(input.schema())).collect();
        let node = node.map_subquery_plans(|subquery| {
            self.previous.clone_from(&inputs);
            tree_node::TreeNode::rewrite(subquery, &mut *self)
        })?;
        let node = match node.data {
            LogicalPlan::Union(union) => in_union(union, self.target)?,
            other => self.in_node(other)?,
        };
        self.types_changed |= node.transformed;
        let node = if self.types_changed { node.data.recompute_schema()? } else { node.data };
        self.previous = vec![Arc::clone(node.schema())];
        Ok(Transformed::new_transformed(node, self.types_changed))
    }
}

impl Converter<'_> {
    fn in_node(&mut self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let schema = merge_schema(&node.inputs());
        let mut node = changed(node, |mut expr| {
            let converted = in_expr(&mut expr, &schema, self.target);
            let retyped = self.retype(&mut expr, &schema);
            Transformed::new_transformed(expr, converted || retyped)
        })?;
        if let LogicalPlan::Join(join) = &mut node.data {
            node.transformed |= (self.in_join)(join)?;
            for (left, right) in &mut join.on {
                let mut operands = [typed(left, join.left.schema()), typed(right, join.right.schema())];
                if (self.target)(&mut operands, Usage::Comparison) {
                    // The keys of `USING` must be plain columns.
                    join.join_constraint = JoinConstraint::On;
                    node.transformed = true;
                }
            }
        }
        Ok(node)
    }

    /// Makes an expression declare the type that its values will have.
    fn retype(&mut self, expr: &mut Expr, schema: &DFSchema) -> bool {
        match expr {
            Expr::Placeholder(_) => {
                self.has_parameters = true;
                false
            }
            Expr::Case(case) if !self.has_parameters => widen_first_branch(case, schema).is_some(),
            Expr::OuterReferenceColumn(field, column) if self.types_changed => {
                let mut scopes = self.outer.iter().rev().flatten();
                let now = scopes.find_map(|scope| Some(scope.field(scope.maybe_index_of_column(column)?).data_type()));
                let Some(now) = now.filter(|now| *now != field.data_type()) else { return false };
                *field = Arc::new(field.as_ref().clone().with_data_type(now.clone()));
                true
            }
            _ => false,
        }
    }
}

/// Whether type coercion may replace it by a type with more values.
pub(super) fn widens(data_type: &DataType) -> bool {
    data_type.is_numeric() || matches!(data_type, DataType::Date32 | DataType::Date64 | DataType::Timestamp(..))
}

/// Casts a number or a date in the first branch as type coercion will, if that changes its type.
fn widen_first_branch(case: &mut Case, schema: &DFSchema) -> Option<()> {
    let types: Vec<DataType> =
        case.when_then_expr.iter().map(|(_, then)| then.get_type(schema).ok()).collect::<Option<_>>()?;
    let first = types.iter().position(|own| !own.is_null()).filter(|first| widens(&types[*first]))?;
    let otherwise = case.else_expr.as_ref().map(|otherwise| otherwise.get_type(schema)).transpose().ok()?;
    // Their common type is not known before they are widened.
    if types.iter().chain(&otherwise).any(|own| matches!(own, DataType::Decimal32(..) | DataType::Decimal64(..))) {
        return None;
    }
    let common =
        get_coerce_type_for_case_expression(&types, otherwise.as_ref()).filter(|common| *common != types[first])?;
    let then = case.when_then_expr[first].1.as_mut();
    *then = cast(std::mem::take(then), common);
    Some(())
}

/// An operand and its type. One whose type is not known yet is left to DataFusion.
pub(super) type Operand<'a> = Option<(&'a mut Expr, DataType)>;

fn typed<'a>(expr: &'a mut Expr, schema: &DFSchema) -> Operand<'a> {
    let data_type = expr.get_type(schema).ok()?;
    Some((expr, data_type))
}

fn in_expr(expr: &mut Expr, schema: &DFSchema, target: Conversion) -> bool {
    let convert = |operands: Vec<&mut Expr>, usage: Usage| {
        target(&mut operands.into_iter().map(|operand| typed(operand, schema)).collect::<Vec<_>>(), usage)
    };
    // Where DataFusion would make strings of numbers that meet one.
    let choose = |operands: Vec<&mut Expr>| {
        let mut operands: Vec<_> = operands.into_iter().map(|operand| typed(operand, schema)).collect();
        let quoted = type_quoted_numbers(&mut operands);
        target(&mut operands, Usage::Common) || quoted
    };
    let is_list = |operand: &Expr| operand.get_type(schema).is_ok_and(|own| own.is_list() || own.is_null());
    let adds = |function: &str| matches!(function, "sum" | "avg");
    match expr {
        Expr::BinaryExpr(binary) if compares(binary.op) => {
            convert(vec![&mut *binary.left, &mut *binary.right], Usage::Comparison)
        }
        Expr::BinaryExpr(binary) if binary.op.is_numerical_operators() => {
            // The type of an operand that is itself arithmetic is costly to find, and its operands are converted.
            let operands = [&mut *binary.left, &mut *binary.right].into_iter();
            convert(operands.filter(|operand| !matches!(operand, Expr::BinaryExpr(_))).collect(), Usage::Arithmetic)
        }
        Expr::Between(between) => {
            convert(vec![&mut *between.expr, &mut *between.low, &mut *between.high], Usage::Comparison)
        }
        Expr::InList(list) => {
            convert(std::iter::once(&mut *list.expr).chain(&mut list.list).collect(), Usage::Comparison)
        }
        Expr::Case(case) => {
            let (whens, thens): (Vec<_>, Vec<_>) =
                case.when_then_expr.iter_mut().map(|(when, then)| (&mut **when, &mut **then)).unzip();
            let results = choose(thens.into_iter().chain(case.else_expr.as_deref_mut()).collect());
            let operand = case.expr.as_deref_mut();
            operand.is_some_and(|operand| convert(std::iter::once(operand).chain(whens).collect(), Usage::Comparison))
                || results
        }
        Expr::ScalarFunction(call) if call.func.name() == "nvl" => choose(call.args.iter_mut().collect()),
        Expr::ScalarFunction(call)
            if matches!(call.func.name(), "array_has" | "array_has_all" | "array_has_any" | "contains") =>
        {
            convert(call.args.iter_mut().collect(), Usage::Comparison)
        }
        Expr::ScalarFunction(call) if UNIFYING.contains(&call.func.name()) => {
            convert(call.args.iter_mut().collect(), Usage::Common)
        }
        // Of lists it is `array_concat`.
        Expr::ScalarFunction(call) if call.func.name() == "concat" && call.args.iter().all(is_list) => {
            convert(call.args.iter_mut().collect(), Usage::Common)
        }
        Expr::AggregateFunction(call) if adds(call.func.name()) => {
            convert(call.params.args.iter_mut().collect(), Usage::Arithmetic)
        }
        Expr::WindowFunction(call) => {
            matches!(&call.fun, WindowFunctionDefinition::AggregateUDF(function) if adds(function.name()))
                && convert(call.params.args.iter_mut().collect(), Usage::Arithmetic)
        }
        Expr::InSubquery(InSubquery { expr, subquery, .. })
        | Expr::SetComparison(SetComparison { expr, subquery, .. }) => in_subquery(expr, subquery, schema, target),
        _ => false,
    }
}

fn in_subquery(value: &mut Expr, subquery: &mut Subquery, schema: &DFSchema, target: Conversion) -> bool {
    let inner = Arc::clone(&subquery.subquery);
    if inner.schema().fields().len() != 1 {
        return false;
    }
    let mut column = Expr::Column(Column::from(inner.schema().qualified_field(0)));
    let changed = target(&mut [typed(value, schema), typed(&mut column, inner.schema())], Usage::Comparison);
    if !matches!(column, Expr::Column(_))
        && let Ok(projection) = Projection::try_new(vec![column.alias("__ancho_operand")], inner)
    {
        subquery.subquery = Arc::new(LogicalPlan::Projection(projection));
    }
    changed
}

fn in_union(Union { inputs, schema }: Union, target: Conversion) -> Result<Transformed<LogicalPlan>> {
    let columns = |input: &Arc<LogicalPlan>| Vec::from_iter(input.schema().columns().into_iter().map(Expr::Column));
    let mut branches: Vec<Vec<Expr>> = inputs.iter().map(columns).collect();
    let mut fields: Vec<_> = schema.iter().map(|(table, field)| (table.cloned(), Arc::clone(field))).collect();
    let mut changed = false;
    for (index, (_, field)) in fields.iter_mut().enumerate() {
        let operands = branches.iter_mut().zip(&inputs).map(|(row, input)| typed(row.get_mut(index)?, input.schema()));
        let converted = target(&mut operands.collect::<Vec<_>>(), Usage::Common);
        // Until type coercion a union has the types of its first branch, which would mislead the operators above it.
        let types = branches.iter().zip(&inputs).map(|(row, input)| row.get(index)?.get_type(input.schema()).ok());
        let common = types.reduce(|a, b| type_union_coercion(&a?, &b?)).flatten();
        let may_widen = converted || widens(field.data_type()) || matches!(common, Some(DataType::Interval(_)));
        if let Some(common) = common.filter(|common| (may_widen || widens(common)) && common != field.data_type()) {
            *field = Arc::new(field.as_ref().clone().with_data_type(common));
            changed = true;
        }
        changed |= converted;
    }
    if !changed {
        return Ok(Transformed::no(LogicalPlan::Union(Union { inputs, schema })));
    }
    let inputs = inputs.into_iter().zip(branches).map(|(input, row)| projected(input, row)).collect::<Result<_>>()?;
    let schema = Arc::new(DFSchema::new_with_metadata(fields, schema.metadata().clone())?);
    Ok(Transformed::yes(LogicalPlan::Union(Union { inputs, schema })))
}

/// The plan with these expressions in place of its columns, under the same names.
pub(super) fn projected(input: Arc<LogicalPlan>, row: Vec<Expr>) -> Result<Arc<LogicalPlan>> {
    if row.iter().all(|expr| matches!(expr, Expr::Column(_))) {
        return Ok(input);
    }
    let named = row.into_iter().zip(input.schema().columns()).map(|(expr, column)| match expr {
        Expr::Column(_) => expr,
        cast => cast.alias_qualified(column.relation, column.name),
    });
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(named.collect(), input)?)))
}

pub(super) fn cast_all(operands: &mut [Operand<'_>], usage: Usage, target: Target) -> bool {
    let mut types: Vec<DataType> = operands.iter().flatten().map(|(_, own)| element_type(own).clone()).collect();
    // Keeps long lists linear.
    types.sort_unstable();
    types.dedup();
    cast_each(operands, |own| target(own, &types, usage))
}

pub(super) fn cast_each(operands: &mut [Operand<'_>], target: impl Fn(&DataType) -> Option<DataType>) -> bool {
    let mut changed = false;
    for (operand, own) in operands.iter_mut().flatten() {
        if let Some(element) = target(element_type(own)) {
            *own = with_element_type(own, element);
            **operand = cast_to(std::mem::take(&mut **operand), own.clone());
            changed = true;
        }
    }
    changed
}

/// Gives literals such as `'0'` the type of the numbers beside them, unless there are other strings.
fn type_quoted_numbers(operands: &mut [Operand<'_>]) -> bool {
    let others = operands.iter().flatten().map(|(_, own)| own.clone()).filter(|own| !own.is_string() && !own.is_null());
    let common = others.map(Some).reduce(|a, b| type_union_coercion(&a?, &b?)).flatten();
    let Some(common) = common.filter(DataType::is_numeric) else { return false };
    let mut strings: Vec<_> = operands.iter_mut().flatten().filter(|(_, own)| own.is_string()).collect();
    let is_number = |expr: &Expr| expr.as_literal().is_some_and(|text| text.cast_to(&common).is_ok());
    if strings.is_empty() || !strings.iter().all(|(expr, _)| is_number(expr)) {
        return false;
    }
    for (operand, own) in &mut strings {
        **operand = cast(std::mem::take(&mut **operand), common.clone());
        *own = common.clone();
    }
    true
}

pub(super) fn element_type(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            element_type(item.data_type())
        }
        DataType::Dictionary(_, values) => element_type(values),
        other => other,
    }
}

pub(super) fn with_element_type(data_type: &DataType, element: DataType) -> DataType {
    let retyped =
        |item: &Field, element| Arc::new(item.clone().with_data_type(with_element_type(item.data_type(), element)));
    match data_type {
        DataType::List(item) => DataType::List(retyped(item, element)),
        DataType::LargeList(item) => DataType::LargeList(retyped(item, element)),
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(retyped(item, element), *size),
        _ => element,
    }
}

/// A decimal literal becomes the nearest double to its digits, which a cast of its scaled integer may miss. Casts leave
/// the names of expressions as they are.
fn cast_to(expr: Expr, data_type: DataType) -> Expr {
    let by_digits = data_type == DataType::Float64 && matches!(expr, Expr::Literal(..));
    cast(if by_digits { cast(expr, DataType::Utf8) } else { expr }, data_type)
}
