//! Predicates as tests that bounds, packed offsets and dictionaries can decide without building Arrow arrays.

use std::sync::Arc;

use ancho_kernels::filter::Comparison;
use ancho_types::key_filter::KeySet;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch, RecordBatchOptions};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{ScalarValue, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal, NotExpr,
};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

use super::like::Like;
use crate::cache::column_block::{Bounds, is_packable};
use crate::scan::convert::{is_exact, widens};

/// The longest list of integers that is tested value by value.
const SHORT_LIST: usize = 8;
/// A longer list in a dynamic filter is left to its join.
const MAX_HINT_LIST: usize = 1024;
/// Deterministic functions whose time is linear in their arguments.
const QUICK_FUNCTIONS: &[&str] = &[
    "ancho_add_interval",
    "ancho_subtract_interval",
    "character_length",
    "date_part",
    "date_trunc",
    "ends_with",
    "left",
    "lower",
    "octet_length",
    "right",
    "starts_with",
    "substr",
    "upper",
];

type Expr = Arc<dyn PhysicalExpr>;

/// A predicate over just the columns that it reads.
#[derive(Debug)]
pub(super) struct Bound {
    /// By their index in the table.
    pub(super) columns: Vec<usize>,
    schema: SchemaRef,
    expr: Expr,
    like: Option<Like>,
    pub(super) lengths: Option<Lengths>,
    /// The value that passes, if it is just a column or its negation.
    pub(super) flag: Option<bool>,
    /// It may also be evaluated on rows that are deleted, or that another predicate guards it against.
    pub(super) is_infallible: bool,
}

/// The lengths in bytes that a string must have to pass.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lengths {
    pub(super) low: i64,
    pub(super) high: i64,
    /// Every string of such a length passes.
    pub(super) suffices: bool,
}

impl Lengths {
    fn of(expr: &Expr) -> Option<Self> {
        let (_, operator, value) = comparison(expr).filter(|(operand, ..)| operand.is::<Column>())?;
        match (operator, value.try_as_str()??.len() as i64) {
            (Operator::Eq, length) => Some(Self { low: length, high: length, suffices: length == 0 }),
            (Operator::NotEq | Operator::Gt, 0) => Some(Self { low: 1, high: i64::MAX, suffices: true }),
            _ => None,
        }
    }
}

impl Bound {
    fn new(expr: &Expr, table: &Schema) -> Result<Self> {
        let columns = columns_of(expr);
        let is_infallible = is_exact(expr, table) || like_of(expr).is_some();
        let renumber = |node: Expr| {
            let Some(column) = node.downcast_ref::<Column>() else { return Ok(Transformed::no(node)) };
            let index = columns.partition_point(|index| *index < column.index());
            Ok(Transformed::yes(Arc::new(Column::new(column.name(), index)) as Expr))
        };
        let expr = Arc::clone(expr).transform(renumber).data()?;
        let negation = expr.downcast_ref::<NotExpr>();
        let flag = negation.map_or(&expr, NotExpr::arg).is::<Column>().then_some(negation.is_none());
        Ok(Self {
            schema: Arc::new(table.project(&columns)?),
            columns,
            like: like_of(&expr),
            lengths: Lengths::of(&expr),
            flag,
            is_infallible,
            expr,
        })
    }

    /// The rows for which it is true.
    pub(super) fn evaluate(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<BooleanBuffer> {
        if let Some((like, strings)) = self.like.as_ref().zip(columns.first().and_then(AsArray::as_string_view_opt))
            && let Some(passing) = like.evaluate(strings)
        {
            return Ok(passing);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;
        let result = self.expr.evaluate(&batch)?.into_array(rows)?;
        match result.as_boolean_opt() {
            Some(result) => Ok(result.nulls().map_or_else(|| result.values().clone(), |n| result.values() & n.inner())),
            None if result.data_type().is_null() => Ok(BooleanBuffer::new_unset(rows)),
            None => Err(internal_datafusion_err!("the predicate {} is not boolean", self.expr)),
        }
    }
}

fn like_of(expr: &Expr) -> Option<Like> {
    fn text(expr: &Expr) -> Option<&str> {
        expr.downcast_ref::<Literal>()?.value().try_as_str()?
    }
    if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == "contains") {
        let [operand, part] = call.args() else { return None };
        let part = text(part).filter(|part| operand.is::<Column>() && !part.contains('%'))?;
        return Like::parse(&format!("%{part}%"), false, false);
    }
    let like = expr.downcast_ref::<LikeExpr>().filter(|like| like.expr().is::<Column>())?;
    Like::parse(text(like.pattern())?, like.negated(), like.case_insensitive())
}

/// Passes at least the rows for which a predicate is true.
#[derive(Debug)]
pub(super) enum Test {
    /// Passes every row.
    Unknown,
    /// The stored integer is in `low..=high`.
    Range {
        column: usize,
        low: i64,
        high: i64,
    },
    Null {
        column: usize,
        is_null: bool,
    },
    /// A predicate over one column of strings, which only strings in `low..=high` can pass.
    Text {
        predicate: Bound,
        low: Option<String>,
        high: Option<String>,
    },
    /// Any other predicate over one column, which a dictionary can decide.
    Values(Bound),
    /// The stored integer is one of a long list.
    Keys {
        column: usize,
        keys: KeySet,
    },
    /// Compares the stored integers of two columns.
    Pair {
        left: usize,
        right: usize,
        comparison: Comparison,
    },
    And(Vec<Test>),
    Or(Vec<Test>),
}

/// How many rows of a zone or file pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    None,
    Some,
    All,
}

/// What is known about the columns of a zone or file without looking at its rows.
pub(super) trait Summary {
    fn bounds(&self, column: usize) -> Option<Bounds>;

    fn text_bounds(&self, _column: usize) -> Option<&(String, String)> {
        None
    }
}

impl Test {
    pub(super) fn range(column: usize, low: i128, high: i128) -> Self {
        match (i64::try_from(low.max(i64::MIN.into())), i64::try_from(high.min(i64::MAX.into()))) {
            (Ok(low), Ok(high)) => Self::Range { column, low, high },
            _ => Self::Range { column, low: i64::MAX, high: i64::MIN },
        }
    }

    pub(super) fn verdict(&self, summary: &dyn Summary) -> Verdict {
        let of = |none: bool, all: bool| match (none, all) {
            (true, _) => Verdict::None,
            (_, true) => Verdict::All,
            _ => Verdict::Some,
        };
        match self {
            Self::Unknown | Self::Values(_) | Self::Pair { .. } => Verdict::Some,
            Self::Keys { column, keys } => {
                let (low, high) = keys.bounds();
                Self::Range { column: *column, low, high }.verdict(summary).min(Verdict::Some)
            }
            Self::Range { column, low, high } => summary.bounds(*column).map_or(Verdict::Some, |bounds| {
                let covers = *low <= bounds.min && bounds.max <= *high;
                of(bounds.min.max(*low) > bounds.max.min(*high), covers && !bounds.has_nulls)
            }),
            Self::Null { column, is_null } => summary.bounds(*column).map_or(Verdict::Some, |bounds| {
                let (no_nulls, only_nulls) = (!bounds.has_nulls, bounds.min > bounds.max);
                if *is_null { of(no_nulls, only_nulls) } else { of(only_nulls, no_nulls) }
            }),
            Self::Text { low: None, high: None, .. } => Verdict::Some,
            Self::Text { predicate, low, high } => {
                let excludes = |(min, max): &(String, String)| {
                    low.as_ref().is_some_and(|low| max < low) || high.as_ref().is_some_and(|high| min > high)
                };
                of(summary.text_bounds(predicate.columns[0]).is_some_and(excludes), false)
            }
            Self::And(tests) => tests.iter().map(|test| test.verdict(summary)).min().unwrap_or(Verdict::All),
            Self::Or(tests) => tests.iter().map(|test| test.verdict(summary)).max().unwrap_or(Verdict::None),
        }
    }

    /// A dynamic filter compares floats without normalizing -0 and NaN, so it must not decide on their values.
    fn without_values(self) -> Self {
        let each = |tests: Vec<Self>| tests.into_iter().map(Self::without_values).collect::<Vec<_>>();
        match self {
            Self::Values(_) => Self::Unknown,
            Self::And(tests) => Self::And(each(tests)),
            Self::Or(tests) => Self::Or(each(tests)),
            other => other,
        }
    }

    fn add_columns(&self, columns: &mut Vec<usize>) {
        match self {
            Self::Unknown => {}
            Self::Range { column, .. } | Self::Null { column, .. } | Self::Keys { column, .. } => columns.push(*column),
            Self::Pair { left, right, .. } => columns.extend([*left, *right]),
            Self::Text { predicate, .. } | Self::Values(predicate) => columns.push(predicate.columns[0]),
            Self::And(tests) | Self::Or(tests) => tests.iter().for_each(|test| test.add_columns(columns)),
        }
    }
}

/// One conjunct of a scan's predicates.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) test: Test,
    /// The columns that the test reads.
    pub(super) columns: Vec<usize>,
    /// Decides the rows that the test leaves open. A hint may have none.
    pub(super) predicate: Option<Bound>,
}

impl Condition {
    fn new(test: Test, predicate: Option<Bound>) -> Self {
        let mut columns = Vec::new();
        test.add_columns(&mut columns);
        columns.dedup();
        Self { test, columns, predicate }
    }

    /// Conditions that exactly the wanted rows pass. Those that can fail come last, so that they see the fewest rows.
    pub(super) fn exact(conjuncts: &[Expr], table: &Schema) -> Result<Vec<Self>> {
        let (safe, others): (Vec<_>, Vec<_>) = conjuncts.iter().partition(|expr| is_exact(expr, table));
        let condition = |expr: &Expr| Ok(Self::new(compile(expr, table)?, Some(Bound::new(expr, table)?)));
        with_ranges_joined(&safe, table).iter().chain(others).map(condition).collect()
    }

    /// A conjunct of a dynamic filter, as far as it is cheap and cannot fail.
    pub(super) fn hint(expr: &Expr, table: &Schema) -> Result<Self> {
        let too_long = expr.downcast_ref::<InListExpr>().is_some_and(|list| list.list().len() > MAX_HINT_LIST);
        let predicate = (!too_long && is_exact(expr, table)).then(|| Bound::new(expr, table)).transpose()?;
        Ok(Self::new(compile(expr, table)?.without_values(), predicate))
    }
}

/// Joins the lower and upper limit of a column, so that it is unpacked once.
pub(super) fn with_ranges_joined(conjuncts: &[&Expr], table: &Schema) -> Vec<Expr> {
    let mut joined: Vec<(Option<usize>, Expr)> = Vec::new();
    for &conjunct in conjuncts {
        let limit = comparison(conjunct).filter(|(_, operator, _)| *operator != Operator::NotEq);
        let column = limit.and_then(|(operand, ..)| packed_column(operand, table));
        match joined.iter_mut().find(|(other, _)| column.is_some() && *other == column) {
            Some(first) => {
                let both: Expr = Arc::new(BinaryExpr::new(Arc::clone(&first.1), Operator::And, Arc::clone(conjunct)));
                *first = (None, both);
            }
            None => joined.push((column, Arc::clone(conjunct))),
        }
    }
    joined.into_iter().map(|(_, expr)| expr).collect()
}

/// The column by which a top-k's filter ranks rows first, and whether larger values are better.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ranking {
    pub(super) column: usize,
    pub(super) descending: bool,
}

impl Ranking {
    /// Such a filter begins with a strict comparison, apart from tests for NULL. A join's bounds are not strict.
    pub(super) fn of(filter: &Expr, table: &Schema) -> Option<Self> {
        let binary = filter.downcast_ref::<BinaryExpr>()?;
        match binary.op() {
            Operator::Or => Self::of(binary.left(), table).or_else(|| Self::of(binary.right(), table)),
            Operator::Gt | Operator::Lt => {
                let column = packed_column(binary.left(), table)?;
                Some(Self { column, descending: *binary.op() == Operator::Gt })
            }
            _ => None,
        }
    }

    /// Sorts the best value first.
    pub(super) fn key(self, value: i64) -> i64 {
        if self.descending { !value } else { value }
    }

    /// Sorts first the zone or file that has the best value.
    pub(super) fn best(self, bounds: Option<Bounds>) -> i64 {
        bounds.map_or(i64::MIN, |bounds| self.key(if self.descending { bounds.max } else { bounds.min }))
    }
}

/// The conjuncts for the scan, and those for a filter above it, which can be interrupted between rows. If one may be slow,
/// all that can fail go with it, since it may guard them.
pub(super) fn split_off_slow(conjuncts: Vec<Expr>, table: &Schema) -> Result<(Vec<Expr>, Vec<Expr>)> {
    let mut any_slow = false;
    for conjunct in conjuncts.iter().filter(|conjunct| !is_exact(conjunct, table)) {
        any_slow |= conjunct.exists(|node| Ok(!is_quick(node)))?;
    }
    Ok(conjuncts.into_iter().partition(|conjunct| !any_slow || is_exact(conjunct, table)))
}

fn is_quick(node: &Expr) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    let is_quick = |op: &Operator| {
        op.is_numerical_operators()
            || matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom | And | Or)
    };
    node.downcast_ref::<BinaryExpr>().is_some_and(|binary| is_quick(binary.op()))
        || node.is::<Column>()
        || node.is::<Literal>()
        || node.is::<CastExpr>()
        || node.is::<InListExpr>()
        || node.is::<IsNullExpr>()
        || node.is::<IsNotNullExpr>()
        || node.is::<NotExpr>()
        || node.is::<CaseExpr>()
        || node.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| QUICK_FUNCTIONS.contains(&call.name()))
        || like_of(node).is_some()
}

/// Whether it is the literal that a dynamic filter begins as.
pub(super) fn is_true(expr: &Expr) -> bool {
    expr.downcast_ref::<Literal>().is_some_and(|literal| *literal.value() == ScalarValue::Boolean(Some(true)))
}

fn columns_of(expr: &Expr) -> Vec<usize> {
    let mut columns: Vec<usize> = collect_columns(expr).iter().map(Column::index).collect();
    columns.sort_unstable();
    columns.dedup();
    columns
}

fn compile(expr: &Expr, table: &Schema) -> Result<Test> {
    // The type of its only column, if it may be evaluated on a dictionary.
    let only = match columns_of(expr)[..] {
        [column] if is_exact(expr, table) || !expr.exists(|node| Ok(!is_quick(node)))? => {
            Some(table.field(column).data_type())
        }
        _ => None,
    };
    if let Some(test) = null_test(expr, table) {
        return Ok(test);
    }
    // As a test of its own, one for NULL is decided by bounds.
    let begins_with_null_test = expr
        .downcast_ref::<BinaryExpr>()
        .is_some_and(|binary| *binary.op() == Operator::And && null_test(binary.left(), table).is_some());
    if only.is_some_and(DataType::is_string) && !begins_with_null_test {
        let (low, high) = text_range(expr).unwrap_or_default();
        return Ok(Test::Text { predicate: Bound::new(expr, table)?, low, high });
    }
    let Some(binary) = expr.downcast_ref::<BinaryExpr>().filter(|binary| binary.op().is_logic_operator()) else {
        return Ok(match integer_test(expr, table).or_else(|| pair_test(expr, table)) {
            Some(test) => test,
            None if only.is_some() => Test::Values(Bound::new(expr, table)?),
            None => Test::Unknown,
        });
    };
    let sides = vec![compile(binary.left(), table)?, compile(binary.right(), table)?];
    Ok(match sides[..] {
        _ if *binary.op() != Operator::And => Test::Or(sides),
        [Test::Range { column, low, high }, Test::Range { column: other, low: from, high: to }] if column == other => {
            Test::Range { column, low: low.max(from), high: high.min(to) }
        }
        _ => Test::And(sides),
    })
}

fn null_test(expr: &Expr, table: &Schema) -> Option<Test> {
    let (operand, is_null) = match expr.downcast_ref::<IsNullExpr>() {
        Some(test) => (test.arg(), true),
        None => (expr.downcast_ref::<IsNotNullExpr>()?.arg(), false),
    };
    let column = operand.downcast_ref::<Column>().map(Column::index).or_else(|| packed_column(operand, table))?;
    Some(Test::Null { column, is_null })
}

fn pair_test(expr: &Expr, table: &Schema) -> Option<Test> {
    let binary = expr.downcast_ref::<BinaryExpr>()?;
    let (left, right) = (packed_column(binary.left(), table)?, packed_column(binary.right(), table)?);
    (binary.left().data_type(table).ok()? == binary.right().data_type(table).ok()?).then_some(())?;
    let (left, right, equal, negated) = match binary.op() {
        Operator::Eq => (left, right, true, false),
        Operator::NotEq => (left, right, true, true),
        Operator::Lt => (left, right, false, false),
        Operator::GtEq => (left, right, false, true),
        Operator::Gt => (right, left, false, false),
        Operator::LtEq => (right, left, false, true),
        _ => return None,
    };
    Some(Test::Pair { left, right, comparison: Comparison { equal, negated } })
}

/// A comparison with a literal, turned so that the literal is on the right.
fn comparison(expr: &Expr) -> Option<(&Expr, Operator, &ScalarValue)> {
    let binary = expr.downcast_ref::<BinaryExpr>()?;
    match (binary.left().downcast_ref::<Literal>(), binary.right().downcast_ref::<Literal>()) {
        (_, Some(literal)) => Some((binary.left(), *binary.op(), literal.value())),
        (Some(literal), _) => Some((binary.right(), binary.op().swap()?, literal.value())),
        _ => None,
    }
}

fn text_range(expr: &Expr) -> Option<(Option<String>, Option<String>)> {
    let (operand, operator, value) = comparison(expr)?;
    operand.downcast_ref::<Column>()?;
    let value = Some(value.try_as_str()??.to_owned());
    match operator {
        Operator::Eq => Some((value.clone(), value)),
        Operator::Gt | Operator::GtEq => Some((value, None)),
        Operator::Lt | Operator::LtEq => Some((None, value)),
        _ => None,
    }
}

/// The test for a comparison of a column with a literal, if it compares stored integers.
pub(super) fn comparison_test(expr: &Expr, table: &Schema) -> Option<Test> {
    let column = comparison(expr)?.0.downcast_ref::<Column>()?;
    if column.index() < table.fields().len() { integer_test(expr, table) } else { None }
}

fn integer_test(expr: &Expr, table: &Schema) -> Option<Test> {
    if let Some(list) = expr.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
        let (column, data_type) = (packed_column(list.expr(), table)?, list.expr().data_type(table).ok()?);
        let value = |item: &Expr| integer_as(item.downcast_ref::<Literal>()?.value(), &data_type);
        let values = list.list().iter().map(value).collect::<Option<Vec<i128>>>()?;
        if values.len() <= SHORT_LIST {
            return Some(Test::Or(values.into_iter().map(|value| Test::range(column, value, value)).collect()));
        }
        let keys = values.into_iter().map(|value| i64::try_from(value).ok()).collect::<Option<Vec<i64>>>()?;
        return Some(Test::Keys { column, keys: KeySet::of(&[Arc::new(Int64Array::from(keys)) as ArrayRef])? });
    }
    let (operand, operator, value) = comparison(expr)?;
    let (column, value) = (packed_column(operand, table)?, integer_as(value, &operand.data_type(table).ok()?)?);
    let below = || Test::range(column, i128::MIN, value.saturating_sub(1));
    let above = || Test::range(column, value.saturating_add(1), i128::MAX);
    match operator {
        Operator::Eq => Some(Test::range(column, value, value)),
        Operator::NotEq => Some(Test::Or(vec![below(), above()])),
        Operator::Lt => Some(below()),
        Operator::LtEq => Some(Test::range(column, i128::MIN, value)),
        Operator::Gt => Some(above()),
        Operator::GtEq => Some(Test::range(column, value, i128::MAX)),
        _ => None,
    }
}

/// The column whose stored integers are the expression's.
fn packed_column(expr: &Expr, table: &Schema) -> Option<usize> {
    let cast = expr.downcast_ref::<CastExpr>();
    let column = cast.map_or(expr, CastExpr::expr).downcast_ref::<Column>()?.index();
    let data_type = table.field(column).data_type();
    (is_packable(data_type) && cast.is_none_or(|cast| widens(data_type, cast.cast_type()))).then_some(column)
}

fn integer_as(value: &ScalarValue, data_type: &DataType) -> Option<i128> {
    stored_integer(value).filter(|_| value.data_type() == *data_type)
}

/// The integer that stores a value of a packable type.
pub(super) fn stored_integer(value: &ScalarValue) -> Option<i128> {
    use ScalarValue as V;
    match *value {
        V::Int8(value) => value.map(i128::from),
        V::Int16(value) => value.map(i128::from),
        V::UInt8(value) => value.map(i128::from),
        V::UInt16(value) => value.map(i128::from),
        V::UInt32(value) => value.map(i128::from),
        V::Int32(value)
        | V::Date32(value)
        | V::Time32Second(value)
        | V::Time32Millisecond(value)
        | V::Decimal32(value, ..) => value.map(i128::from),
        V::Int64(value)
        | V::Date64(value)
        | V::Time64Microsecond(value)
        | V::Time64Nanosecond(value)
        | V::TimestampSecond(value, _)
        | V::TimestampMillisecond(value, _)
        | V::TimestampMicrosecond(value, _)
        | V::TimestampNanosecond(value, _)
        | V::Decimal64(value, ..) => value.map(i128::from),
        V::Decimal128(value, ..) => value,
        _ => None,
    }
}
