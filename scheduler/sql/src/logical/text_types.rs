//! What the types `JSON` and `UUID` mean in a plan. To DataFusion both are strings, so they are traced here.
//!
//! * A string that is compared with a `UUID` is cast to one.
//! * `JSON` in an argument of `json_object` and its kin is embedded, not quoted.
//! * `||` of `JSON` merges objects and appends arrays.
//! * `DESCRIBE` names both types.
#[doc(hidden)]
pub mod declared;
mod json_lists;

use std::sync::Arc;

use ancho_core::{
    error::Error,
    expressions::{compares, try_changed},
    text_types::TextType,
    tree::{PlanTree, Tree},
};
use ancho_semantics::functions::{json, ordered::is_ordered, uuids};
use arrow::datatypes::{Field, Schema};
use datafusion::{
    common::{
        Column, DFSchema,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{
        Distinct, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, col, expr::ScalarFunction,
        lit,
    },
};

/// Aggregate and window functions that return a value of their first argument.
const CHOOSERS: [&str; 8] = ["any_value", "first_value", "lag", "last_value", "lead", "max", "min", "nth_value"];

/// Applies these meanings.
///
/// # Errors
/// `Unsupported` if a `UUID` is compared with the elements of an array that is not written out.
pub(crate) fn resolve(plan: LogicalPlan) -> Result<LogicalPlan> {
    if let LogicalPlan::DescribeTable(describe) = &plan
        && describe.schema.fields().iter().any(|field| TextType::of(field).is_some())
    {
        return description(&describe.schema);
    }
    if !has_text_types(&plan)? {
        return Ok(plan);
    }
    plan.transform_plans_up(|node| {
        let scope = Scope::<TextType>::of(&node);
        let original = node.clone();
        try_changed(node, |mut expr| {
            let has_new_members = scope.adapt_members(&mut expr)?;
            let is_changed = scope.adapt(&mut expr, &original);
            Ok(Transformed::new_transformed(expr, has_new_members || is_changed))
        })
    })
    .data()
}

/// For each column of a plan, which of the two types it has.
#[must_use]
pub fn of_columns(plan: &LogicalPlan) -> Vec<Option<TextType>> {
    traced_columns(plan)
}

/// Types that DataFusion takes for plain strings.
trait Traced: Copy + PartialEq {
    /// Whether a branch of a union that gives NULL leaves the type to the others.
    const SKIPS_NULL: bool = false;

    fn of_field(field: &Field) -> Option<Self>;

    fn of_call(call: &ScalarFunction, scope: &Scope<Self>) -> Option<Self>;

    /// Whether the function is a cast to a list of this type.
    fn is_listed_by(self, function: &str) -> bool;

    /// Whether a choice between a value of this type and the literal has this type.
    fn admits(self, literal: &str) -> bool;

    fn is_kept_by(self, _function: &str) -> bool {
        true
    }
}

impl Traced for TextType {
    fn of_field(field: &Field) -> Option<Self> {
        Self::of(field)
    }

    fn of_call(call: &ScalarFunction, _: &Scope<Self>) -> Option<Self> {
        of_function(call.name())
    }

    fn is_listed_by(self, function: &str) -> bool {
        self == Self::Json && [json::ARRAY_CAST, json::JSONB_ARRAY_CAST].contains(&function)
    }

    fn admits(self, literal: &str) -> bool {
        self.parse(literal).is_ok_and(|stored| stored == literal)
    }
}

fn traced_columns<T: Traced>(plan: &LogicalPlan) -> Vec<Option<T>> {
    let count = plan.schema().fields().len();
    match plan {
        LogicalPlan::TableScan(scan) => {
            return scan.projected_schema.fields().iter().map(|f| T::of_field(f)).collect();
        }
        LogicalPlan::SubqueryAlias(alias) => return traced_columns(&alias.input),
        LogicalPlan::Subquery(subquery) => return traced_columns(&subquery.subquery),
        LogicalPlan::RecursiveQuery(_) => return vec![None; count],
        LogicalPlan::Union(union) => {
            let branches =
                Vec::from_iter(union.inputs.iter().map(|input| (input.schema(), traced_columns::<T>(input))));
            let common = |at: usize| {
                let is_null = |schema: &DFSchema| T::SKIPS_NULL && schema.field(at).data_type().is_null();
                let typed = branches.iter().filter(|(schema, _)| !is_null(schema));
                typed.map(|(_, own)| own.get(at).copied().flatten()).reduce(|a, b| a.filter(|_| a == b)).flatten()
            };
            return (0..count).map(common).collect();
        }
        _ => {}
    }
    let scope = Scope::<T>::of(plan);
    let computed: Vec<&Expr> = match plan {
        LogicalPlan::Projection(projection) => return projection.expr.iter().map(|e| scope.type_of(e)).collect(),
        LogicalPlan::Distinct(Distinct::On(on)) => return on.select_expr.iter().map(|e| scope.type_of(e)).collect(),
        LogicalPlan::Values(list) => {
            return (0..count).map(|at| scope.common(list.values.iter().map(|row| &row[at]).collect())).collect();
        }
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.iter().chain(&aggregate.aggr_expr).collect(),
        LogicalPlan::Window(window) => window.window_expr.iter().collect(),
        _ => Vec::new(),
    };
    let typed = |expr: &Expr| Some((scope.type_of(expr)?, expr.schema_name().to_string()));
    let computed: Vec<(T, String)> = computed.into_iter().filter_map(typed).collect();
    let of_column = |column: &Column| {
        let own = computed.iter().find(|(_, name)| column.relation.is_none() && *name == column.name);
        own.map(|(text_type, _)| *text_type).or_else(|| scope.of_column(column))
    };
    plan.schema().columns().iter().map(of_column).collect()
}

fn of_function(name: &str) -> Option<TextType> {
    json::returns_json(name).then_some(TextType::Json).or_else(|| uuids::returns_uuid(name).then_some(TextType::Uuid))
}

fn has_text_types(plan: &LogicalPlan) -> Result<bool> {
    let stop_if = |found: bool| if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue };
    let is_typed = |part: &Expr| Ok(matches!(part, Expr::ScalarFunction(call) if of_function(call.name()).is_some()));
    let search = plan.apply_plans(|node| match node {
        LogicalPlan::TableScan(scan) => {
            Ok(stop_if(scan.projected_schema.fields().iter().any(|field| TextType::of(field).is_some())))
        }
        _ => node.apply_expressions(|expr| expr.exists(is_typed).map(stop_if)),
    })?;
    Ok(search == TreeNodeRecursion::Stop)
}

/// DataFusion's rows of `DESCRIBE`, which would show `Utf8View`.
fn description(schema: &Schema) -> Result<LogicalPlan> {
    let row = |field: &Field| {
        let data_type = TextType::of(field).map_or_else(|| field.data_type().to_string(), |t| t.name().to_owned());
        vec![lit(field.name().as_str()), lit(data_type), lit(if field.is_nullable() { "YES" } else { "NO" })]
    };
    let names = [("column1", "column_name"), ("column2", "data_type"), ("column3", "is_nullable")];
    let rows = LogicalPlanBuilder::values(schema.fields().iter().map(|field| row(field)).collect())?;
    rows.project(names.map(|(column, name)| col(column).alias(name)))?.build()
}

/// The columns that the expressions of a node refer to.
struct Scope<T> {
    schema: DFSchema,
    typed: Vec<(Column, T)>,
}

impl<T: Traced> Scope<T> {
    fn of(node: &LogicalPlan) -> Self {
        let mut scope = Self { schema: DFSchema::empty(), typed: Vec::new() };
        for input in node.inputs() {
            scope.schema.merge(input.schema());
            let columns = input.schema().columns().into_iter().zip(traced_columns::<T>(input));
            scope.typed.extend(columns.filter_map(|(column, text_type)| Some((column, text_type?))));
        }
        scope
    }

    fn of_column(&self, column: &Column) -> Option<T> {
        let (relation, field) = self.schema.qualified_field(self.schema.maybe_index_of_column(column)?);
        let found = self.typed.iter().find(|(c, _)| c.relation.as_ref() == relation && c.name == *field.name());
        found.map(|(_, text_type)| *text_type)
    }

    fn type_of(&self, expr: &Expr) -> Option<T> {
        let chosen = |name: &str, arguments: &[Expr]| {
            self.type_of(arguments.first().filter(|_| CHOOSERS.contains(&name) || is_ordered(name))?)
                .filter(|own| own.is_kept_by(name))
        };
        match expr {
            Expr::Column(column) => self.of_column(column),
            Expr::OuterReferenceColumn(field, _) => T::of_field(field),
            Expr::Alias(alias) => self.type_of(&alias.expr),
            Expr::ScalarSubquery(subquery) => *traced_columns::<T>(&subquery.subquery).first()?,
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, then)| then.as_ref());
                self.common(results.chain(case.else_expr.as_deref()).collect())
            }
            Expr::ScalarFunction(call) => match call.name() {
                "coalesce" | "greatest" | "least" | "nullif" | "nvl" => self.common(call.args.iter().collect()),
                _ => T::of_call(call, self),
            },
            Expr::AggregateFunction(call) => chosen(call.func.name(), &call.params.args),
            // The third argument of `lag` and `lead` is another result.
            Expr::WindowFunction(call) if call.params.args.len() < 3 => chosen(call.fun.name(), &call.params.args),
            _ => None,
        }
    }

    /// The type of a choice among values: all have it, or are literals in its stored form.
    fn common(&self, values: Vec<&Expr>) -> Option<T> {
        let types: Vec<Option<T>> = values.iter().map(|value| self.type_of(value)).collect();
        let common = types.iter().find_map(|own| *own)?;
        let is_stored = |text: &str| common.admits(text);
        let fits = |value: &Expr| {
            value.as_literal().is_some_and(|v| v.is_null() || v.try_as_str().flatten().is_some_and(is_stored))
        };
        values.into_iter().zip(types).all(|(value, own)| own == Some(common) || fits(value)).then_some(common)
    }
}

impl Scope<TextType> {
    /// Whether one operand is `JSON`, and the other is too, or is a parameter or a literal object or array.
    fn are_json(&self, left: &Expr, right: &Expr) -> bool {
        let is_json = |operand: &Expr| self.type_of(operand) == Some(TextType::Json);
        let is_document = |text: &str| text.trim_start().starts_with(['{', '[']) && TextType::Json.parse(text).is_ok();
        let may_be_json = |operand: &Expr| match operand {
            Expr::Placeholder(_) => true,
            Expr::Literal(value, _) => value.try_as_str().flatten().is_some_and(is_document),
            other => is_json(other),
        };
        (is_json(left) && may_be_json(right)) || (is_json(right) && may_be_json(left))
    }

    /// Returns whether it changed the expression.
    fn adapt(&self, expr: &mut Expr, node: &LogicalPlan) -> bool {
        match expr {
            Expr::BinaryExpr(pair) if pair.op == Operator::StringConcat && self.are_json(&pair.left, &pair.right) => {
                *expr = json::concatenated(std::mem::take(pair.left.as_mut()), std::mem::take(pair.right.as_mut()));
                true
            }
            Expr::BinaryExpr(binary) if compares(binary.op) => {
                self.compare(vec![binary.left.as_mut(), binary.right.as_mut()])
            }
            Expr::Between(range) => self.compare(vec![range.expr.as_mut(), range.low.as_mut(), range.high.as_mut()]),
            Expr::InList(list) => self.compare(list.list.iter_mut().chain([list.expr.as_mut()]).collect()),
            Expr::Case(case) if case.expr.is_some() => {
                let whens = case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut());
                self.compare(whens.chain(case.expr.as_deref_mut()).collect())
            }
            Expr::ScalarFunction(call) if call.name() == "nullif" => self.compare(call.args.iter_mut().collect()),
            Expr::ScalarFunction(call) if json::is_constructor(call.name()) => {
                let embeds_lists = json::JSONB_CONSTRUCTORS.contains(&call.name());
                let is_list = |value: &Expr| {
                    matches!(value.get_type(&self.schema), Ok(arrow::datatypes::DataType::List(_)))
                        && json_lists::is_list(value, node, TextType::Json)
                };
                let mut is_changed = false;
                for argument in call
                    .args
                    .iter_mut()
                    .filter(|a| self.type_of(a) == Some(TextType::Json) || (embeds_lists && is_list(a)))
                {
                    *argument = json::embedded(std::mem::take(argument));
                    is_changed = true;
                }
                is_changed
            }
            _ => false,
        }
    }

    /// Casts the members of an array or subquery that a `UUID` is compared with. Returns whether it did.
    fn adapt_members(&self, expr: &mut Expr) -> Result<bool> {
        match expr {
            Expr::InSubquery(test) => self.compare_with_rows(&mut test.expr, &mut test.subquery),
            Expr::SetComparison(test) => self.compare_with_rows(&mut test.expr, &mut test.subquery),
            // `= ANY` and `<> ALL` are planned as this call.
            Expr::ScalarFunction(call) if call.name() == "array_has" => match call.args.as_mut_slice() {
                [array, value] => self.compare_with_elements(value, array),
                _ => Ok(false),
            },
            // The other operators are planned as comparisons with the least or greatest element.
            Expr::BinaryExpr(binary) if compares(binary.op) => match (binary.left.as_mut(), binary.right.as_mut()) {
                (Expr::ScalarFunction(call), value) if matches!(call.name(), "array_min" | "array_max") => {
                    call.args.first_mut().map_or(Ok(false), |array| self.compare_with_elements(value, array))
                }
                (value, Expr::ScalarFunction(call)) if matches!(call.name(), "array_min" | "array_max") => {
                    call.args.first_mut().map_or(Ok(false), |array| self.compare_with_elements(value, array))
                }
                _ => Ok(false),
            },
            _ => Ok(false),
        }
    }

    fn compare_with_elements(&self, value: &Expr, array: &mut Expr) -> Result<bool> {
        let is_null = |expr: &Expr| expr.as_literal().is_some_and(|literal| literal.is_null());
        if self.type_of(value) != Some(TextType::Uuid) || is_null(array) {
            return Ok(false);
        }
        match array {
            Expr::ScalarFunction(call) if call.name() == "make_array" => {
                let mut is_changed = false;
                for element in &mut call.args {
                    if !is_null(element) && self.type_of(element) != Some(TextType::Uuid) {
                        *element = uuids::cast_to_uuid(std::mem::take(element));
                        is_changed = true;
                    }
                }
                Ok(is_changed)
            }
            Expr::ScalarFunction(call) if call.name() == uuids::ARRAY_CAST => Ok(false),
            Expr::Placeholder(_) => {
                *array = uuids::cast_to_uuid_array(std::mem::take(array));
                Ok(true)
            }
            _ => Err(Error::unsupported(
                "comparing a UUID with the elements of an array that is not written out is not supported; \
                 write IN (SELECT unnest(array)), or cast the UUID to VARCHAR to compare text",
            )
            .into()),
        }
    }

    fn compare_with_rows(&self, value: &mut Expr, rows: &mut Subquery) -> Result<bool> {
        let Some(column) = rows.subquery.schema().columns().into_iter().next() else { return Ok(false) };
        let has_uuids = of_columns(&rows.subquery).first() == Some(&Some(TextType::Uuid));
        let is_uuid = self.type_of(value) == Some(TextType::Uuid);
        if is_uuid && !has_uuids && rows.subquery.schema().field(0).data_type().is_string() {
            let cast = uuids::cast_to_uuid(Expr::Column(column));
            let input = LogicalPlan::clone(&rows.subquery);
            rows.subquery = Arc::new(LogicalPlanBuilder::new(input).project([cast])?.build()?);
            return Ok(true);
        }
        if has_uuids && !is_uuid && value.get_type(&self.schema).is_ok_and(|data_type| data_type.is_string()) {
            *value = uuids::cast_to_uuid(std::mem::take(value));
            return Ok(true);
        }
        Ok(false)
    }

    fn compare(&self, operands: Vec<&mut Expr>) -> bool {
        let (typed, others): (Vec<_>, Vec<_>) =
            operands.into_iter().partition(|operand| self.type_of(operand) == Some(TextType::Uuid));
        if typed.is_empty() {
            return false;
        }
        let mut is_changed = false;
        for operand in others {
            if operand.get_type(&self.schema).is_ok_and(|data_type| data_type.is_string()) {
                *operand = uuids::cast_to_uuid(std::mem::take(operand));
                is_changed = true;
            }
        }
        is_changed
    }
}
