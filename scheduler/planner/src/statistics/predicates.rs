//! The selectivity of predicates: from samples where there are any, otherwise from counts, bounds and defaults.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::tree::Tree;
use ancho_exec::plan::parameters::revealed;
use ancho_semantics::functions::marker::Marker;
use arrow::buffer::BooleanBuffer;
use datafusion::{
    common::{Column, DFSchema, ScalarValue},
    logical_expr::{
        BinaryExpr, Expr, Operator,
        utils::{split_binary, split_conjunction},
    },
};

use super::{
    joins::key_combinations,
    profile::{ColumnProfile, MAX_DEPTH, Profile, Scope, Source, bounded},
    sample_filters::SampleFilters,
    table::{bounds, column_type, is_discrete, number},
};

// Default selectivities.
const EQUALITY: f64 = 0.1;
const INEQUALITY: f64 = 1.0 / 3.0;
const PATTERN: f64 = 0.1;
const NULL: f64 = 0.05;
const OTHER: f64 = 0.5;
/// With fewer matches a sample gives only the order of magnitude.
const FEW_MATCHES: f64 = 3.0;
/// Most expression nodes of a predicate that are analyzed, which happens again for every join above it.
const MAX_NODES: usize = 2048;

/// Estimates predicates over the columns of a scope.
pub(super) struct Predicates<'a> {
    pub(super) samples: &'a SampleFilters,
    pub(super) scope: &'a Scope<'a>,
}

/// The conjuncts that were evaluated on one scan's sample, and the rows that pass them all.
struct Sampled<'e> {
    source: Arc<Source>,
    passed: BooleanBuffer,
    conjuncts: Vec<&'e Expr>,
}

/// The output of a filter.
pub(super) fn filter(samples: &SampleFilters, schema: &DFSchema, input: &Profile, predicate: &Expr) -> Profile {
    let scope = Scope::of(schema, input);
    let predicates = Predicates { samples, scope: &scope };
    let predicate = revealed(predicate);
    let (conjuncts, of_others) = predicates.affordable(&predicate);
    let (selectivity, narrowed) = predicates.conjunction(&conjuncts, 0);
    let mut output = input.clone().thinned(selectivity * of_others);

    let mut by_column: BTreeMap<usize, Vec<&Expr>> = BTreeMap::new();
    for conjunct in conjuncts {
        let columns: Vec<&Column> = conjunct.column_refs().into_iter().collect();
        if let [column] = columns[..]
            && let Some(position) = schema.maybe_index_of_column(column)
        {
            by_column.entry(position).or_default().push(conjunct);
        }
    }
    // A predicate on one column removes whole values of it.
    for (position, conjuncts) in by_column {
        let (Some(before), Some(after)) = (input.columns.get(position), output.columns.get_mut(position)) else {
            continue;
        };
        let kept = (predicates.conjunction(&conjuncts, 0).0 / (1.0 - before.nulls).max(f64::EPSILON)).min(1.0);
        let listed = conjuncts.iter().filter_map(|conjunct| listed_values(conjunct)).reduce(f64::min);
        after.candidates = bounded(listed.unwrap_or(before.candidates * kept)).min(before.candidates);
        after.distinct = after.distinct.min(bounded(listed.unwrap_or(before.distinct * kept)));
        after.nulls = 0.0;
    }
    for (source, _) in output.columns.iter_mut().filter_map(|column| column.origin.as_mut()) {
        if let Some((_, new)) = narrowed.iter().find(|(old, _)| Arc::ptr_eq(old, source)) {
            *source = Arc::clone(new);
        }
    }
    output
}

/// How many values `column = value` or `column IN (…)` allows.
fn listed_values(conjunct: &Expr) -> Option<f64> {
    match conjunct {
        Expr::InList(list) if !list.negated && matches!(*list.expr, Expr::Column(_)) => Some(list.list.len() as f64),
        _ => comparison(conjunct).filter(|(_, op, _)| *op == Operator::Eq).map(|_| 1.0),
    }
}

/// `column op literal`, written either way round.
fn comparison(expr: &Expr) -> Option<(&Column, Operator, &ScalarValue)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = expr else { return None };
    match (left.as_ref(), right.as_ref()) {
        (Expr::Column(column), Expr::Literal(value, _)) => Some((column, *op, value)),
        (Expr::Literal(value, _), Expr::Column(column)) => Some((column, op.swap()?, value)),
        _ => None,
    }
}

/// The part of a column's range that comparisons leave, in fractions of that range.
struct Interval {
    from: f64,
    to: f64,
    not_null: f64,
}

impl Predicates<'_> {
    pub(super) fn selectivity(&self, predicate: &Expr) -> f64 {
        let predicate = revealed(predicate);
        let (conjuncts, of_others) = self.affordable(&predicate);
        (self.conjunction(&conjuncts, 0).0 * of_others).max(f64::MIN_POSITIVE)
    }

    /// The conjuncts that fit into [`MAX_NODES`], and a rough selectivity of the others.
    fn affordable<'e>(&self, predicate: &'e Expr) -> (Vec<&'e Expr>, f64) {
        let (mut conjuncts, mut room, mut of_others) = (Vec::new(), MAX_NODES, 1.0_f64);
        for conjunct in split_conjunction(predicate) {
            let mut nodes = 0_usize;
            let too_large = conjunct.exists(|_| {
                nodes += 1;
                Ok(nodes > room)
            });
            if matches!(too_large, Ok(false)) {
                room -= nodes;
                conjuncts.push(conjunct);
            } else {
                // The estimate for a list takes only its length.
                let is_list = matches!(conjunct, Expr::InList(_));
                of_others = of_others.min(if is_list { self.single(conjunct, 0) } else { OTHER });
            }
        }
        (conjuncts, of_others)
    }

    fn nested(&self, predicate: &Expr, depth: usize) -> f64 {
        if depth > MAX_DEPTH { OTHER } else { self.conjunction(&split_conjunction(predicate), depth).0 }
    }

    /// The selectivity, and the scans that it narrows, before and after.
    fn conjunction(&self, conjuncts: &[&Expr], depth: usize) -> (f64, Vec<(Arc<Source>, Arc<Source>)>) {
        let mut groups: Vec<Sampled<'_>> = Vec::new();
        let mut others = Vec::new();
        for &conjunct in conjuncts {
            let Some((source, passed)) = self.samples.matches(self.scope, conjunct) else {
                others.push(conjunct);
                continue;
            };
            match groups.iter_mut().find(|group| Arc::ptr_eq(&group.source, &source)) {
                Some(group) => {
                    group.passed = &group.passed & &passed;
                    group.conjuncts.push(conjunct);
                }
                None => groups.push(Sampled { source, passed, conjuncts: vec![conjunct] }),
            }
        }
        let mut selectivity = self.without_sample(&others, depth);
        let mut narrowed = Vec::new();
        for group in groups {
            let (fraction, source) = self.on_sample(&group, depth);
            selectivity *= fraction;
            narrowed.push((group.source, Arc::new(source)));
        }
        (selectivity.clamp(f64::MIN_POSITIVE, 1.0), narrowed)
    }

    /// The selectivity among the rows that passed earlier filters, so that an implied predicate does not count twice.
    fn on_sample(&self, group: &Sampled<'_>, depth: usize) -> (f64, Source) {
        let source = group.source.as_ref();
        let (before, passed) = match source.passed.as_ref().filter(|earlier| earlier.count_set_bits() > 0) {
            Some(earlier) => (earlier.count_set_bits() as f64, earlier & &group.passed),
            None => (group.passed.len() as f64, group.passed.clone()),
        };
        let matches = passed.count_set_bits() as f64;
        let fraction = if matches >= FEW_MATCHES || source.sample.as_ref().is_some_and(|sample| sample.complete) {
            matches.max(0.5) / before
        } else {
            let estimate = self.without_sample(&group.conjuncts, depth);
            estimate.clamp(matches / 4.0 / before, (matches + 0.5) / before).min(1.0)
        };
        (fraction, Source { passed: Some(passed), rows: bounded(source.rows * fraction), ..source.clone() })
    }

    /// Takes conjuncts as independent, except for the ends of a range and the parts of a composite key.
    fn without_sample(&self, conjuncts: &[&Expr], depth: usize) -> f64 {
        let mut intervals: BTreeMap<&Column, Interval> = BTreeMap::new();
        let mut keys = Vec::new();
        let mut selectivity = 1.0;
        for &conjunct in conjuncts {
            if let Some((column, new)) = self.interval(conjunct) {
                let interval = intervals.entry(column).or_insert(Interval { from: 0.0, to: 1.0, ..new });
                (interval.from, interval.to) = (interval.from.max(new.from), interval.to.min(new.to));
            } else if let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = conjunct
                && left.any_column_refs()
                && right.any_column_refs()
            {
                let (a, b) = (self.scope.expression(left), self.scope.expression(right));
                keys.push(if a.relation.id <= b.relation.id { (a, b) } else { (b, a) });
            } else {
                selectivity *= self.single(conjunct, depth);
            }
        }
        let ranges: f64 = intervals.values().map(|range| (range.to - range.from).max(0.0) * range.not_null).product();
        selectivity * ranges / key_combinations(&keys)
    }

    /// Assumes that values are spread evenly between the column's bounds.
    fn interval<'e>(&self, conjunct: &'e Expr) -> Option<(&'e Column, Interval)> {
        let (column, op, value) = comparison(conjunct)?;
        let (is_lower_end, above_value) = match op {
            Operator::Gt => (true, true),
            Operator::GtEq => (true, false),
            Operator::Lt => (false, false),
            Operator::LtEq => (false, true),
            _ => return None,
        };
        let profile = self.scope.column(column)?;
        let (source, position) = profile.origin.as_ref()?;
        let (min, max) = bounds(&source.table, *position)?;
        let step = if is_discrete(column_type(&source.table, *position)?) { 1.0 } else { 0.0 };
        let end = (number(value)? + if above_value { step } else { 0.0 } - min) / (max + step - min);
        let (from, to) = if is_lower_end { (end, 1.0) } else { (0.0, end) };
        end.is_finite().then_some((column, Interval { from, to, not_null: 1.0 - profile.nulls }))
    }

    /// The selectivity of a lower limit on a count or a sum.
    fn large_groups(&self, predicate: &Expr) -> Option<f64> {
        let (column, op @ (Operator::Gt | Operator::GtEq), limit) = comparison(predicate)? else { return None };
        self.scope.column(column)?.total?.share_above(number(limit)?, op == Operator::GtEq)
    }

    fn single(&self, predicate: &Expr, depth: usize) -> f64 {
        let inner = |expr: &Expr| self.nested(expr, depth + 1);
        let negated_if = |negated: bool, selectivity: f64| if negated { 1.0 - selectivity } else { selectivity };
        match predicate {
            Expr::Literal(value, _) => f64::from(u8::from(*value == ScalarValue::Boolean(Some(true)))),
            Expr::Alias(alias) => inner(&alias.expr),
            Expr::IsTrue(operand) => inner(operand),
            Expr::Not(operand) | Expr::IsFalse(operand) | Expr::IsNotTrue(operand) => (1.0 - inner(operand)).max(NULL),
            Expr::IsNull(operand) => self.scope.expression(operand).nulls.max(NULL),
            Expr::IsNotNull(operand) => 1.0 - self.scope.expression(operand).nulls,
            Expr::Like(like) | Expr::SimilarTo(like) => negated_if(like.negated, PATTERN),
            Expr::Between(between) => negated_if(between.negated, INEQUALITY * INEQUALITY),
            Expr::InList(list) => {
                let each = equality(&self.scope.expression(&list.expr));
                negated_if(list.negated, (each * list.list.len() as f64).min(1.0 - NULL))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let equal = || equality(&self.scope.expression(if left.any_column_refs() { left } else { right }));
                match op {
                    Operator::Or => {
                        // Summed up this way, tiny selectivities are not lost in rounding.
                        let terms = split_binary(predicate, Operator::Or).into_iter().map(inner);
                        terms.fold(0.0, |any, term| any + term - any * term)
                    }
                    Operator::Eq | Operator::IsNotDistinctFrom => equal(),
                    Operator::NotEq | Operator::IsDistinctFrom => (1.0 - equal()).max(NULL),
                    Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                        self.large_groups(predicate).map_or(INEQUALITY, |share| share.min(INEQUALITY))
                    }
                    _ => OTHER,
                }
            }
            // The barrier of a row policy.
            Expr::ScalarVariable(..) => 1.0,
            Expr::ScalarFunction(call) if call.name() == Marker::Keep.name() => 1.0,
            Expr::ScalarFunction(call) if call.name() == Marker::Opaque.name() => {
                call.args.first().map_or(OTHER, inner)
            }
            _ => OTHER,
        }
    }
}

/// The selectivity of a comparison with one value.
fn equality(column: &ColumnProfile) -> f64 {
    let uniform = (1.0 - column.nulls) / column.distinct;
    if column.measured { uniform } else { uniform.max(EQUALITY) }
}
