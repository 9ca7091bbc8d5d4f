//! The time zone of a session.
//!
//! In Arrow the zone is part of a timestamp's type, and the values are instants. So a session in another zone than UTC
//! relabels the columns that it reads, and every function then computes in that zone, on executors too.
use std::{borrow::Cow, mem::take, sync::Arc};

use ancho_core::{
    calendar::offsets::changing_zone,
    error::{Error, Result},
    expressions::{columns_of, try_changed},
    tree::PlanTree,
};
use ancho_macros::async_trait;
use ancho_semantics::dialect::time::{offsets, zones};
use arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef, TimeUnit};
use datafusion::{
    catalog::Session,
    common::{
        Column, DFSchema, ScalarValue, TableReference,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    datasource::{TableProvider, provider_as_source},
    error::Result as DfResult,
    execution::{FunctionRegistry, SessionState},
    logical_expr::{
        Cast, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, TableType, TryCast, cast, lit, try_cast,
    },
    optimizer::AnalyzerRule,
    physical_plan::ExecutionPlan,
};

use super::{column_zones, scope::Scope};

/// The zone of a stored `TIMESTAMP WITH TIME ZONE`.
pub(super) const UTC: &str = "+00:00";

pub(super) fn set(session: &mut SessionState, zone: &str) -> Result<()> {
    session.config_mut().options_mut().execution.time_zone = Some(zone.to_owned());
    let options = Arc::clone(session.config().options());
    // `now()` and a few others take in the zone when they are registered.
    let functions = session.scalar_functions().values();
    let updated: Vec<_> = functions.filter_map(|function| function.inner().with_updated_config(&options)).collect();
    for function in updated {
        session.register_udf(Arc::new(function))?;
    }
    session.execution_props_mut().mark_start_execution(options);
    Ok(())
}

/// The zone of a session, unless it is UTC.
pub(super) fn of(session: &dyn Session) -> Option<Arc<str>> {
    session.config().get_extension::<Scope>()?.time_zone.clone()
}

/// The columns that a session defined, as they are stored: a table does not keep the zone of its creator.
#[must_use]
pub fn stored(schema: &Schema, session: &SessionState) -> Schema {
    let Some(zone) = of(session) else { return schema.clone() };
    let fields: Vec<FieldRef> = schema.fields().iter().map(|field| stored_field(field, &zone)).collect();
    Schema::new_with_metadata(fields, schema.metadata().clone())
}

fn stored_field(field: &FieldRef, zone: &str) -> FieldRef {
    let data_type = match field.data_type() {
        DataType::Timestamp(unit, Some(own)) if &**own == zone => DataType::Timestamp(*unit, Some(UTC.into())),
        DataType::List(item) => DataType::List(stored_field(item, zone)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(|field| stored_field(field, zone)).collect()),
        _ => return Arc::clone(field),
    };
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

/// A table outside the catalog as the session sees it. `name` is that of its scan.
///
/// # Errors
/// Only what building a plan can raise.
pub fn in_session(table: Arc<dyn TableProvider>, name: &str, session: &SessionState) -> Result<Arc<dyn TableProvider>> {
    match of(session) {
        Some(zone) => Ok(localized(table, TableReference::bare(name), &zone)?),
        None => Ok(table),
    }
}

/// The table with `zone` in each column that has a zone. `name` is that of its scan.
pub(super) fn localized(
    table: Arc<dyn TableProvider>,
    name: TableReference,
    zone: &Arc<str>,
) -> DfResult<Arc<dyn TableProvider>> {
    let in_zone = |data_type: &DataType| match data_type {
        DataType::Timestamp(unit, Some(own)) if own != zone => Some(DataType::Timestamp(*unit, Some(Arc::clone(zone)))),
        _ => None,
    };
    let schema = table.schema();
    if !schema.fields().iter().any(|field| in_zone(field.data_type()).is_some()) {
        return Ok(table);
    }
    let (mut columns, mut fields) = (Vec::new(), Vec::new());
    for field in schema.fields() {
        let column = Expr::Column(Column::new(Some(name.clone()), field.name()));
        let (column, data_type) = match in_zone(field.data_type()) {
            Some(local) => (cast(column, local.clone()).alias(field.name()), local),
            None => (column, field.data_type().clone()),
        };
        columns.push(column);
        fields.push(field.as_ref().clone().with_data_type(data_type));
    }
    let plan =
        LogicalPlanBuilder::scan(name, provider_as_source(Arc::clone(&table)), None)?.project(columns)?.build()?;
    Ok(Arc::new(Localized {
        table,
        schema: Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone())),
        plan,
    }))
}

/// The SQL planner puts its plan in the place of its scan.
#[derive(Debug)]
struct Localized {
    table: Arc<dyn TableProvider>,
    schema: SchemaRef,
    plan: LogicalPlan,
}

#[async_trait]
impl TableProvider for Localized {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        self.table.table_type()
    }

    fn get_table_definition(&self) -> Option<&str> {
        self.table.get_table_definition()
    }

    fn get_logical_plan(&self) -> Option<Cow<'_, LogicalPlan>> {
        Some(Cow::Borrowed(&self.plan))
    }

    fn get_column_default(&self, column: &str) -> Option<&Expr> {
        self.table.get_column_default(column)
    }

    async fn scan(
        &self,
        _: &dyn Session,
        _: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let error = Error::internal("a table in the session's time zone was not inlined");
        Err(error.into())
    }
}

/// Makes casts between local times and instants use the session's zone. It runs after type coercion, which adds casts.
///
/// Arrow casts an instant to its time in UTC, and fails on a local time that a change of the offset skips or repeats.
#[derive(Debug)]
pub(crate) struct LocalCasts;

impl AnalyzerRule for LocalCasts {
    fn name(&self) -> &str {
        "casts_in_session_time_zone"
    }

    fn analyze(&self, plan: LogicalPlan, options: &ConfigOptions) -> DfResult<LogicalPlan> {
        let Some(zone) = options.execution.time_zone.as_deref().filter(|zone| *zone != UTC) else {
            return column_zones::read_literals_in_utc(plan);
        };
        let rewritten = plan.transform_plans_up(|node| {
            let schema = columns_of(&node)?;
            try_changed(node, |mut expr| {
                let is_changed = across_changes(&mut expr, &schema, zone)?;
                let mut done = local_cast(expr, &schema, zone);
                done.transformed |= is_changed;
                Ok(done)
            })
        });
        rewritten.data()
    }
}

fn at_zone(value: Expr, zone: &str) -> Expr {
    zones::function().call(vec![value, lit(ScalarValue::Utf8View(Some(zone.to_owned())))])
}

/// Takes over from Arrow where it would need the changes of the zone's offset. Returns whether it changed the expression.
fn across_changes(expr: &mut Expr, schema: &DFSchema, zone: &str) -> DfResult<bool> {
    const FIELDS: [&str; 9] = ["day", "dow", "doy", "hour", "isodow", "minute", "month", "quarter", "week"];
    let is_field = |field: &Expr| {
        let name = field.as_literal().and_then(|name| name.try_as_str()?).unwrap_or_default().to_lowercase();
        FIELDS.contains(&name.trim_matches('\'').trim_end_matches('s'))
    };
    let (operand, reads_string) = match expr {
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => match field.data_type() {
            DataType::Timestamp(_, Some(_)) => (expr.as_mut(), true),
            DataType::List(item) if matches!(item.data_type(), DataType::Timestamp(_, Some(_))) => {
                (expr.as_mut(), true)
            }
            DataType::Date32 | DataType::Time64(_) => (expr.as_mut(), false),
            _ => return Ok(false),
        },
        Expr::ScalarFunction(call) => match (call.func.name(), call.args.as_mut_slice()) {
            ("date_part", [field, time]) if is_field(field) => (time, false),
            ("day" | "hour" | "month", [time]) => (time, false),
            (name, [text]) if name.starts_with("to_timestamp") => (text, true),
            // `MERGE` and `ON CONFLICT` assign by it.
            ("arrow_cast", [text, Expr::Literal(to, _)]) => match to.to_string().parse() {
                Ok(DataType::Timestamp(_, Some(_))) => (text, true),
                _ => return Ok(false),
            },
            _ => return Ok(false),
        },
        _ => return Ok(false),
    };
    let local = DataType::Timestamp(TimeUnit::Second, Some(zone.into()));
    *operand = match operand.get_type(schema) {
        _ if changing_zone(&local).is_none() => return Ok(false),
        Ok(own) if reads_string && own.is_string() => offsets::in_zone(take(operand), zone)?,
        Ok(DataType::List(item)) if reads_string && item.data_type().is_string() => {
            offsets::in_zone(take(operand), zone)?
        }
        Ok(DataType::Timestamp(_, Some(own))) if !reads_string && *own == *zone => at_zone(take(operand), zone),
        _ => return Ok(false),
    };
    Ok(true)
}

fn local_cast(mut expr: Expr, schema: &DFSchema, zone: &str) -> Transformed<Expr> {
    let is_cast = match &expr {
        Expr::Cast(_) | Expr::TryCast(_) => true,
        Expr::ScalarFunction(call) => call.name() == "arrow_cast",
        _ => false,
    };
    let Some(Ok(DataType::Timestamp(unit, target))) = is_cast.then(|| expr.get_type(schema)) else {
        return Transformed::no(expr);
    };
    let convert: fn(Expr, DataType) -> Expr = if matches!(expr, Expr::TryCast(_)) { try_cast } else { cast };
    let operand = match &mut expr {
        Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) => Some(expr.as_mut()),
        Expr::ScalarFunction(call) => call.args.first_mut(),
        _ => None,
    };
    let Some(operand) = operand else { return Transformed::no(expr) };
    let value = match (operand.get_type(schema), target.as_deref()) {
        (Ok(DataType::Timestamp(_, source)), target) if source.is_some() != target.is_some() => {
            at_zone(operand.clone(), zone)
        }
        (Ok(DataType::Date32 | DataType::Date64), Some(_)) => {
            at_zone(convert(operand.clone(), DataType::Timestamp(unit, None)), zone)
        }
        // A string without an offset is read in the zone of the type.
        (Ok(source), Some(target)) if source.is_string() && target != zone => {
            convert(operand.clone(), DataType::Timestamp(unit, Some(zone.into())))
        }
        _ => return Transformed::no(expr),
    };
    *operand = value;
    Transformed::yes(expr)
}
