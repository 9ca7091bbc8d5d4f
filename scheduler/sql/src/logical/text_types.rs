//! Which columns of a finished plan have the type `JSON` or `UUID`. To DataFusion both are strings, so they are traced here.
pub mod declared;
pub(crate) mod enums;
mod json_lists;
mod precisions;

use ancho_core::{
    calendar::precision::Precision,
    dialect::SqlDialect,
    text_types::{MarkedType, TextType},
};
use ancho_semantics::functions::{attempt, json, ordered::is_ordered, uuids};
use arrow::datatypes::{Field, Schema};
use datafusion::{
    common::{Column, DFSchema},
    error::Result,
    logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, col, expr::ScalarFunction, lit},
};

/// Aggregate and window functions that return a value of their first argument.
pub(crate) const CHOOSERS: [&str; 8] =
    ["any_value", "first_value", "lag", "last_value", "lead", "max", "min", "nth_value"];

/// The plan of a statement, which names both types if it is a `DESCRIBE`.
pub(crate) fn described(plan: LogicalPlan) -> Result<LogicalPlan> {
    match &plan {
        LogicalPlan::DescribeTable(describe)
            if describe.schema.fields().iter().any(|own| TextType::of(own).is_some()) =>
        {
            description(&describe.schema)
        }
        _ => Ok(plan),
    }
}

/// For each column of a plan, which of the two types it has.
#[must_use]
pub fn of_columns(plan: &LogicalPlan) -> Vec<Option<TextType>> {
    traced_columns(plan)
}

/// For each column of a plan, the mark of its enum type.
#[must_use]
pub fn enums_of_columns(plan: &LogicalPlan) -> Vec<Option<MarkedType>> {
    enums::of_columns(plan).into_iter().map(|own| own.map(enums::mark)).collect()
}

/// For each column of a plan, the types that a table marks it with. A `JSONB` is a `JSON` too.
#[must_use]
pub fn marks_of_columns(plan: &LogicalPlan, dialect: SqlDialect) -> Vec<Vec<MarkedType>> {
    let types = of_columns(plan).into_iter().zip(traced_columns::<Precision>(plan)).zip(declared::of_columns(plan));
    let marks = types.zip(enums::of_columns(plan)).map(|(((text, precision), declared), of_enum)| {
        let declared = declared.filter(|_| dialect.is_postgresql()).map(MarkedType::Declared);
        [text.map(MarkedType::Text), precision.map(MarkedType::Rounded), declared, of_enum.map(enums::mark)]
    });
    marks.map(|own| own.into_iter().flatten().collect()).collect()
}

/// Types that Arrow's do not tell apart.
trait Traced: Copy + PartialEq {
    /// Whether a branch of a union that gives NULL leaves the type to the others.
    const SKIPS_NULL: bool = false;

    fn of_field(field: &Field) -> Option<Self>;

    fn of_call(call: &ScalarFunction, scope: &Scope<Self>) -> Option<Self>;

    /// Whether a choice between a value of this type and the literal has this type.
    fn admits(self, _literal: &str) -> bool {
        false
    }

    /// Whether a function that chooses among values of this type returns it.
    fn is_kept_by(self, _function: &str) -> bool {
        false
    }
}

impl Traced for TextType {
    fn of_field(field: &Field) -> Option<Self> {
        Self::of(field)
    }

    fn of_call(call: &ScalarFunction, _: &Scope<Self>) -> Option<Self> {
        of_function(call.name())
    }

    fn admits(self, literal: &str) -> bool {
        self.parse(literal).is_ok_and(|stored| stored == literal)
    }

    fn is_kept_by(self, _: &str) -> bool {
        true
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
            // A column that a transaction has added is a constant, whose alias has its marks.
            Expr::Alias(alias) if alias.metadata.is_some() => T::of_field(&expr.to_field(&self.schema).ok()?.1),
            Expr::Alias(alias) => self.type_of(&alias.expr),
            Expr::HigherOrderFunction(call) => self.type_of(attempt::value_of(call)?),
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
