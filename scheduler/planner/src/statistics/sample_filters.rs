//! Evaluates predicates on table samples, each one once.
use std::{
    collections::HashMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{
    ids::TableId,
    limits::{bounded::is_checked, watch::checkpoint},
    tree::Tree,
};
use arrow::{
    array::{Array, AsArray, BooleanBufferBuilder},
    buffer::BooleanBuffer,
};
use datafusion::{
    common::{DFSchema, tree_node::Transformed},
    logical_expr::{
        Expr, Operator, execution_props::ExecutionProps, ident, physical_planning_context::PhysicalPlanningContext,
    },
    physical_expr::create_physical_expr,
};
use parking_lot::Mutex;

use super::{
    profile::{Scope, Source},
    sample::{Sample, column_name},
};

/// Evaluation does not yield, so its work is bounded: time and predicates per estimator, and their size.
const MAX_TIME: Duration = Duration::from_secs(1);
const MAX_PREDICATES: usize = 256;
const MAX_OPERATIONS: usize = 100;
const MAX_LITERALS: usize = 2000;
const MAX_LITERAL_BYTES: usize = 1024;
/// The time is checked between slices. They double in size, so that a costly predicate is abandoned after few rows.
const FIRST_SLICE: usize = 32;
const MAX_SLICE: usize = 4096;
/// The function that stands for a heavy expression, whose size it hides.
const COMPILED: &str = "ancho_compiled";

#[derive(Debug, Default)]
pub(super) struct SampleFilters {
    properties: ExecutionProps,
    /// The rows that each predicate keeps; `None` if it failed.
    results: Mutex<HashMap<(TableId, Expr), Option<BooleanBuffer>>>,
    spent: Mutex<Duration>,
}

impl SampleFilters {
    pub(super) fn new(properties: ExecutionProps) -> Self {
        Self { properties, results: Mutex::default(), spent: Mutex::default() }
    }

    /// The scan that has all columns of `predicate` in its sample, and the sampled rows for which it is true.
    pub(super) fn matches(&self, scope: &Scope<'_>, predicate: &Expr) -> Option<(Arc<Source>, BooleanBuffer)> {
        let mut source: Option<&Arc<Source>> = None;
        let mut names = HashMap::new();
        for column in predicate.column_refs() {
            let (origin, position) = scope.column(column)?.origin.as_ref()?;
            let first = *source.get_or_insert(origin);
            if !Arc::ptr_eq(first, origin) || !origin.sample.as_ref()?.distinct.contains_key(position) {
                return None;
            }
            names.insert(column, *position);
        }
        let source = source.filter(|_| is_cheap_and_stable(predicate))?;
        let sample = source.sample.as_ref()?;
        let renamed = predicate.clone().transform_up(|expr| {
            let position = if let Expr::Column(column) = &expr { names.get(column).copied() } else { None };
            Ok(match position {
                Some(position) => Transformed::yes(ident(column_name(position))),
                None => Transformed::no(expr),
            })
        });
        let key = (source.table.id, renamed.ok()?.data);
        let mut results = self.results.lock();
        if let Some(known) = results.get(&key) {
            return Some((Arc::clone(source), known.clone()?));
        }
        let remaining = MAX_TIME.saturating_sub(*self.spent.lock());
        if results.len() >= MAX_PREDICATES || remaining.is_zero() || checkpoint().is_err() {
            return None;
        }
        let started = Instant::now();
        // The sample has rows that the statement may never give to this predicate, so not even a panic may fail it.
        let rows = catch_unwind(AssertUnwindSafe(|| self.evaluate(sample, &key.1, started + remaining))).ok().flatten();
        *self.spent.lock() += started.elapsed();
        results.insert(key, rows.clone());
        Some((Arc::clone(source), rows?))
    }

    fn evaluate(&self, sample: &Sample, predicate: &Expr, deadline: Instant) -> Option<BooleanBuffer> {
        let schema = DFSchema::try_from(sample.batch.schema()).ok()?;
        let physical =
            create_physical_expr(predicate, &schema, &self.properties, &PhysicalPlanningContext::default()).ok()?;
        let rows = sample.batch.num_rows();
        let mut passed = BooleanBufferBuilder::new(rows);
        let first_slice = if compares_column_with_literal(predicate) { MAX_SLICE } else { FIRST_SLICE };
        while passed.len() < rows {
            if Instant::now() >= deadline {
                return None;
            }
            let length = passed.len().clamp(first_slice, MAX_SLICE).min(rows - passed.len());
            let result = physical.evaluate(&sample.batch.slice(passed.len(), length)).ok()?.into_array(length).ok()?;
            let result = result.as_boolean_opt().filter(|result| result.len() == length)?;
            match result.nulls() {
                Some(valid) => passed.append_buffer(&(result.values() & valid.inner())),
                None => passed.append_buffer(result.values()),
            }
        }
        (rows > 0).then(|| passed.finish())
    }
}

fn compares_column_with_literal(predicate: &Expr) -> bool {
    let Expr::BinaryExpr(binary) = predicate else { return false };
    binary.op.swap().is_some() && matches!((&*binary.left, &*binary.right), (Expr::Column(_), Expr::Literal(..)))
}

fn is_cheap_and_stable(predicate: &Expr) -> bool {
    let (mut operations, mut literals) = (0, 0);
    let unfit = predicate.exists(|expr| {
        Ok(match expr {
            Expr::Literal(value, _) => {
                literals += 1;
                literals > MAX_LITERALS || value.size() > MAX_LITERAL_BYTES
            }
            // These can make huge values.
            Expr::ScalarFunction(call) if is_checked(call.name()) || call.name() == COMPILED => true,
            // Capture groups multiply a value, and a pattern that is no constant is compiled for each row.
            Expr::ScalarFunction(call) if call.name().starts_with("regexp_") => true,
            Expr::BinaryExpr(binary) if is_regex(binary.op) && binary.right.any_column_refs() => true,
            Expr::SimilarTo(like) if like.pattern.any_column_refs() => true,
            Expr::Exists(_)
            | Expr::InSubquery(_)
            | Expr::SetComparison(_)
            | Expr::ScalarSubquery(_)
            | Expr::HigherOrderFunction(_) => true,
            _ => {
                operations += 1;
                operations > MAX_OPERATIONS || expr.is_volatile_node()
            }
        })
    });
    matches!(unfit, Ok(false))
}

fn is_regex(op: Operator) -> bool {
    matches!(op, Operator::RegexMatch | Operator::RegexIMatch | Operator::RegexNotMatch | Operator::RegexNotIMatch)
}
