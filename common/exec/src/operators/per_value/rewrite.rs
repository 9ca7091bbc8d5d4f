//! Finds the largest deterministic expressions that read one column and call a costly function.
use std::{
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};

use ancho_core::{
    calendar::instants::{DAY, SECOND, is_utc, tick, zone_of},
    tree::Tree,
};
use ancho_semantics::exact::decimal_kernels::is_kernel;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    error::Result,
    logical_expr::{ColumnarValue, Operator, Volatility},
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{
            BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal,
            NegativeExpr, NotExpr, TryCastExpr,
        },
    },
};

use super::memo::{Function, Shared};

type Expr = Arc<dyn PhysicalExpr>;

const MAX_DEPTH: usize = 16;
/// Of one node. Each has a memo for every stream.
const MAX_EXPRESSIONS: usize = 16;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;

/// Functions of strings that take no longer than a look-up.
const CHEAP_ON_STRINGS: [&str; 9] =
    ["ascii", "bit_length", "coalesce", "ends_with", "left", "nullif", "octet_length", "starts_with", "substr"];
/// Functions of times that go through the calendar.
const COSTLY_ON_TIMES: [&str; 7] =
    ["ancho_at_time_zone", "date_bin", "date_diff", "datediff", "date_sub", "datesub", "last_day"];

pub(super) struct Rewriter {
    schema: SchemaRef,
    shared: Arc<Shared>,
    wrapped: Vec<Arc<PerValue>>,
}

impl Rewriter {
    pub(super) fn new(schema: SchemaRef) -> Self {
        Self { schema, shared: Arc::default(), wrapped: Vec::new() }
    }

    pub(super) fn rewrite(&mut self, expr: &Expr) -> Expr {
        self.changed(expr, MAX_DEPTH).unwrap_or_else(|| Arc::clone(expr))
    }

    /// What the wrapped expressions share, if there are any.
    pub(super) fn finish(self) -> Option<Arc<Shared>> {
        (!self.wrapped.is_empty()).then_some(self.shared)
    }

    fn changed(&mut self, expr: &Expr, depth: usize) -> Option<Expr> {
        if depth == 0 || !is_known(expr) || expr.children().is_empty() {
            return None;
        }
        if let Some(wrapped) = self.wrap(expr) {
            return Some(wrapped);
        }
        let children = expr.children();
        let changed: Vec<_> = children.iter().map(|child| self.changed(child, depth - 1)).collect();
        changed.iter().any(Option::is_some).then_some(())?;
        let children = changed.into_iter().zip(children).map(|(new, old)| new.unwrap_or_else(|| Arc::clone(old)));
        Arc::clone(expr).with_new_children(children.collect()).ok()
    }

    fn wrap(&mut self, expr: &Expr) -> Option<Expr> {
        let mut column = None;
        reads_one_column(expr, &mut column, MAX_DEPTH).then_some(())?;
        let column = column?;
        let input = self.schema.fields().get(column.index())?;
        let is_key = matches!(input.data_type(), DataType::Utf8View | DataType::Date32 | DataType::Timestamp(..))
            || input.data_type().is_integer();
        if !is_key || !expr.exists(|part| Ok(is_costly(part, &self.schema))).ok()? {
            return None;
        }
        if let Some(same) = self.wrapped.iter().find(|known| known.original.as_ref() == expr.as_ref()) {
            return Some(Arc::clone(same) as Expr);
        }
        let field = expr.return_field(&self.schema).ok()?;
        let is_result = matches!(field.data_type(), DataType::Boolean | DataType::Utf8 | DataType::Utf8View)
            || field.data_type().is_primitive();
        if !is_result || self.wrapped.len() == MAX_EXPRESSIONS {
            return None;
        }
        let first = |part: Expr| match part.is::<Column>() {
            true => Ok(Transformed::yes(Arc::new(Column::new(input.name(), 0)) as Expr)),
            false => Ok(Transformed::no(part)),
        };
        let interval = match input.data_type() {
            // The offsets of other zones are only known to be whole seconds.
            DataType::Timestamp(unit, zone) => {
                resolution(expr, &self.schema).min(if is_utc(zone.as_deref()) { DAY } else { SECOND }) / tick(*unit)
            }
            _ => 1,
        };
        let function = Function {
            number: self.wrapped.len(),
            expr: Arc::clone(expr).transform_up(first).data().ok()?,
            schema: Arc::new(Schema::new(vec![input.as_ref().clone().with_nullable(true)])),
            interval,
        };
        let (original, shared) = (Arc::clone(expr), Arc::clone(&self.shared));
        let wrapped =
            Arc::new(PerValue { original, field, input: Arc::new(column), function: Arc::new(function), shared });
        self.wrapped.push(Arc::clone(&wrapped));
        Some(wrapped)
    }
}

/// Others, such as lambdas and dynamic filters, may change or evaluate their children on other rows.
fn is_known(expr: &Expr) -> bool {
    expr.is::<Literal>()
        || expr.is::<BinaryExpr>()
        || expr.is::<CastExpr>()
        || expr.is::<TryCastExpr>()
        || expr.is::<CaseExpr>()
        || expr.is::<LikeExpr>()
        || expr.is::<InListExpr>()
        || expr.is::<NotExpr>()
        || expr.is::<NegativeExpr>()
        || expr.is::<IsNullExpr>()
        || expr.is::<IsNotNullExpr>()
        || call(expr).is_some_and(|call| call.fun().signature().volatility != Volatility::Volatile)
}

fn call(expr: &Expr) -> Option<&ScalarFunctionExpr> {
    expr.downcast_ref()
}

fn text(expr: &Expr) -> Option<&str> {
    expr.downcast_ref::<Literal>()?.value().try_as_str()?
}

fn reads_one_column(expr: &Expr, found: &mut Option<Column>, depth: usize) -> bool {
    match expr.downcast_ref::<Column>() {
        Some(column) => found.get_or_insert_with(|| column.clone()).index() == column.index(),
        None => {
            depth > 0 && is_known(expr) && expr.children().iter().all(|child| reads_one_column(child, found, depth - 1))
        }
    }
}

/// Of this node alone.
fn is_costly(expr: &Expr, schema: &Schema) -> bool {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    let is_string = |expr: &Expr| !expr.is::<Literal>() && expr.data_type(schema).is_ok_and(|found| found.is_string());
    if let Some(like) = expr.downcast_ref::<LikeExpr>() {
        let is_prefix = |pattern: &str| !pattern.trim_end_matches('%').contains(['%', '_']);
        return like.case_insensitive() || !text(like.pattern()).is_some_and(is_prefix);
    }
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        return matches!(binary.op(), RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch);
    }
    if expr.is::<CastExpr>() || expr.is::<TryCastExpr>() {
        let only_retypes = matches!(expr.data_type(schema), Ok(DataType::BinaryView));
        return !only_retypes && is_string(expr) != is_string(expr.children()[0]);
    }
    let Some(call) = call(expr) else { return false };
    let zone = |time: &Expr| zone_of(&time.data_type(schema).ok()?);
    match (call.name(), call.args()) {
        // The other cases are integer arithmetic.
        ("date_trunc", [unit, time]) => zone(time).is_some() || is_one_of(unit, &["week", "month", "quarter", "year"]),
        ("date_part", [unit, time]) => !is_utc(zone(time).as_deref()) || is_one_of(unit, &["week", "doy", "isoyear"]),
        ("ancho_pg_date_part", [unit, _]) => is_one_of(unit, &["year", "isoyear"]),
        (name, _) if COSTLY_ON_TIMES.contains(&name) => true,
        (name, arguments) => !CHEAP_ON_STRINGS.contains(&name) && (is_string(expr) || arguments.iter().any(is_string)),
    }
}

fn is_one_of(unit: &Expr, names: &[&str]) -> bool {
    text(unit).is_some_and(|unit| names.iter().any(|name| name.eq_ignore_ascii_case(unit)))
}

/// The nanoseconds of the intervals of its timestamp column, up to a day, within which the expression is constant in UTC.
fn resolution(expr: &Expr, schema: &Schema) -> i64 {
    let children = expr.children();
    if !children.iter().any(|child| child.is::<Column>()) {
        return children.iter().map(|child| resolution(child, schema)).min().unwrap_or(DAY);
    }
    if (expr.is::<CastExpr>() || is_kernel(expr)) && matches!(expr.data_type(schema), Ok(DataType::Date32)) {
        return DAY;
    }
    let known = call(expr).and_then(|call| match (call.name(), call.args()) {
        ("date_trunc" | "date_part", [unit, _]) => Some(match text(unit)?.to_ascii_lowercase().as_str() {
            "year" | "isoyear" | "quarter" | "month" | "week" | "day" | "doy" | "dow" | "isodow" => DAY,
            "year_of_era" | "isoyear_of_era" => DAY,
            "hour" => HOUR,
            "minute" => MINUTE,
            "second" => SECOND,
            _ => 1,
        }),
        ("strftime" | "to_char" | "date_format", [_, format]) => text(format).map(resolution_of_format),
        ("ancho_pg_date_part", [unit, _]) if is_one_of(unit, &["year", "isoyear"]) => Some(DAY),
        ("last_day", _) => Some(DAY),
        _ => None,
    });
    known.unwrap_or(1)
}

/// Of a format with `%`, or else of a template of PostgreSQL. Text that only looks like a field makes it finer.
fn resolution_of_format(format: &str) -> i64 {
    let of_specifier = |rest: &str| match rest.trim_start_matches('-').chars().next() {
        Some(letter) if "YyGCmbBhdejaAuwUWVFDx".contains(letter) => DAY,
        Some('H' | 'I' | 'k' | 'l' | 'p') => HOUR,
        Some('M' | 'R') => MINUTE,
        Some('S' | 'T') => SECOND,
        _ => 1,
    };
    format.split('%').skip(1).map(of_specifier).min().unwrap_or_else(|| {
        let template = format.to_ascii_uppercase();
        let fields: [(&[&str], i64); 4] =
            [(&["MS", "US", "FF"], 1), (&["SS"], SECOND), (&["MI"], MINUTE), (&["HH", "AM", "PM", ".M."], HOUR)];
        let finest = fields.iter().find(|(patterns, _)| patterns.iter().any(|pattern| template.contains(pattern)));
        finest.map_or(DAY, |(_, length)| *length)
    })
}

/// Stands for `original`. Its one child is the column, which a `CASE` around it may renumber.
#[derive(Debug, Clone)]
struct PerValue {
    original: Expr,
    field: FieldRef,
    input: Expr,
    function: Arc<Function>,
    shared: Arc<Shared>,
}

impl PartialEq for PerValue {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.function, &other.function) && self.input.as_ref() == other.input.as_ref()
    }
}

impl Eq for PerValue {}

impl Hash for PerValue {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.function.number.hash(state);
    }
}

impl fmt::Display for PerValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.original)
    }
}

impl PhysicalExpr for PerValue {
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        Ok(Arc::clone(&self.field))
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let values = self.input.evaluate(batch)?.into_array(batch.num_rows())?;
        self.shared.evaluate(&self.function, &values).map(ColumnarValue::Array)
    }

    fn children(&self) -> Vec<&Expr> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expr>) -> Result<Expr> {
        Ok(Arc::new(Self { input: Arc::clone(&children[0]), ..Self::clone(&self) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt_sql(f)
    }
}
