//! Runs queries that differ only in the literals of their filters, or in their `OFFSET`, from one generic plan.
//!
//! The literals that have changed between calls become parameters, and the others stay in the plan. So a query that is
//! only repeated, or never, is planned as it is written.
use std::{
    cmp,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use ancho_control::state::ClusterState;
use ancho_core::{
    calendar::instants::is_utc,
    sql_text::{FilterShape, Literal, Text},
};
use ancho_planner::{attempt::Attempt, catalog::postgres::with_origins, reuse::ReusablePlan};
use ancho_sql::ast::duplicate_columns::has_unnamed_subqueries;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::{common::ScalarValue, sql::parser::Statement as DfStatement};
use futures::future::BoxFuture;

use super::{
    caching::{Call, Logical, Query, QueryPlan},
    prepare::parameter_schema,
    statement::Statement,
};
use crate::{
    context::StatementContext,
    plan_cache::{Entry, Key, MAX_IDLE},
};

/// A larger integer is rounded to the nearest `REAL` before it is compared with one, while a decimal is not.
const MAX_REAL: f64 = 16_777_216.0;

/// For each condition of a shape, the literals that all calls had; `None` if they vary.
type Fixed = Vec<Option<Vec<Literal>>>;

/// What the calls of one shape have shown.
struct Learned {
    fixed: Fixed,
    /// `None` if no literals vary, or the plan depends on them.
    generic: Option<ReusablePlan>,
    /// The columns of the result.
    schema: SchemaRef,
    /// The size with which the plan was last cached.
    bytes: AtomicUsize,
}

impl StatementContext {
    fn shape_of<'a>(&self, call: Call<'a>) -> Option<(FilterShape<'a>, Key)> {
        if call.parameters.is_some() || self.sees_own_definitions() {
            return None;
        }
        let shape = FilterShape::of(call.sql)?;
        let key = self.key_for(&self.request, &shape.key, None)?;
        Some((shape, key))
    }

    /// The generic plan of the query's shape with the query's literals, on whatever state.
    pub(super) fn cached_by_shape(&self, call: Call<'_>) -> Option<Query> {
        let (shape, key) = self.shape_of(call)?;
        let known = self.plans.get::<Learned>(key.clone())?;
        let generic = known.plan.generic.as_ref()?;
        // It grows as it runs.
        let bytes = generic.bytes();
        if known.plan.bytes.swap(bytes, Ordering::Relaxed) != bytes {
            self.plans.put(key, Arc::clone(&known), bytes, None);
        }
        let is_in_utc = self.request.settings.time_zone.is_none();
        let values = varying_values(&known.plan.fixed, &shape, generic.parameter_types()?, is_in_utc)?;
        let plan = QueryPlan::for_one_call(generic.with_values(values), Arc::clone(&known.plan.schema));
        Some(Arc::new(Entry { basis: Arc::clone(&known.basis), notices: known.notices.clone(), plan }))
    }

    /// Notes the literals of a query that was planned as written, and makes a generic plan if more of them vary now.
    // Boxed: callers nest futures up to the compiler's limit.
    pub(super) fn learn_shape<'a>(
        &'a self,
        attempt: &'a Attempt,
        state: &'a ClusterState,
        call: Call<'a>,
        written: &'a Query,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if !matches!(&written.plan.logical, Logical::Reusable(plan) if !plan.folds_clock()) {
                return;
            }
            let Some((shape, key)) = self.shape_of(call) else { return };
            let known = self.plans.get::<Learned>(key.clone());
            let fixed = still_fixed(known.as_ref().map(|known| known.plan.fixed.as_slice()), &shape.conditions);
            if known.is_some_and(|known| known.plan.fixed == fixed && known.basis.holds_on(state)) {
                return;
            }
            let schema = Arc::clone(&written.plan.schema);
            let generic = self.generic_plan(attempt, state, (&shape, fixed.as_slice()), &schema).await;
            let basis = Arc::clone(generic.as_ref().map_or(&written.basis, ReusablePlan::basis));
            let bytes = generic.as_ref().map_or(0, ReusablePlan::bytes);
            // The reason may be transient, or a literal that seldom varies.
            let lifetime = generic.is_none().then_some(MAX_IDLE);
            let plan = Learned { fixed, generic, schema, bytes: AtomicUsize::new(bytes) };
            self.plans.put(key, Arc::new(Entry { basis, notices: written.notices.clone(), plan }), bytes, lifetime);
        })
    }

    /// `None` unless one plan serves all values of the varying literals, and has the columns of the query as `written`.
    async fn generic_plan(
        &self,
        attempt: &Attempt,
        state: &ClusterState,
        (shape, fixed): (&FilterShape<'_>, &[Option<Vec<Literal>>]),
        written: &SchemaRef,
    ) -> Option<ReusablePlan> {
        let varying: Vec<usize> = (0..shape.conditions.len()).filter(|at| fixed.get(*at) == Some(&None)).collect();
        let count: usize = varying.iter().map(|at| shape.conditions[*at].len()).sum();
        if count == 0 {
            return None;
        }
        let text = Text::new(&shape.parameterized(&varying));
        let Ok(Statement::Query(statement)) = self.parse(&text, state) else { return None };
        if matches!(&statement, DfStatement::Statement(sql) if has_unnamed_subqueries(sql)) {
            return None;
        }
        let plan = Box::pin(attempt.logical_for(statement.clone(), None, true)).await.ok()?;
        let (session, types) = (attempt.session(), parameter_schema(&plan).ok()?);
        // Proves that the parser saw each literal where the shape did.
        if !types.fields().iter().map(|field| field.name().clone()).eq((1..=count).map(|n| format!("${n}"))) {
            return None;
        }
        let generic = ReusablePlan::of(session, state, &statement, &plan)?.for_literals(&types, session)?;
        (with_origins(attempt.announced(&plan).ok()?, &plan, session, None) == *written).then_some(generic)
    }
}

/// What is fixed after a call with these conditions.
fn still_fixed(before: Option<&[Option<Vec<Literal>>]>, conditions: &[Vec<Literal>]) -> Fixed {
    let mut fixed: Fixed = conditions.iter().cloned().map(Some).collect();
    for (now, before) in fixed.iter_mut().zip(before.unwrap_or_default()) {
        if *now != *before {
            *now = None;
        }
    }
    fixed
}

/// The values of a call's varying literals. `None` if a fixed one has changed, or a type does not hold one exactly.
fn varying_values(
    fixed: &[Option<Vec<Literal>>],
    shape: &FilterShape<'_>,
    types: &Schema,
    is_in_utc: bool,
) -> Option<Vec<ScalarValue>> {
    let mut varying: Vec<(&Literal, &cmp::Ordering)> = Vec::new();
    for ((fixed, given), roundings) in fixed.iter().zip(&shape.conditions).zip(&shape.roundings) {
        match fixed {
            Some(fixed) if fixed != given => return None,
            Some(_) => {}
            None => varying.extend(given.iter().zip(roundings)),
        }
    }
    if fixed.len() != shape.conditions.len() || varying.len() != types.fields().len() {
        return None;
    }
    let values = varying.into_iter().zip(types.fields()).map(|((given, rounding), field)| match field.data_type() {
        DataType::Float32 => real(given, *rounding),
        other => value(given, other, is_in_utc),
    });
    values.collect()
}

/// The `REAL` that passes the same rows as the literal, with which such a column is compared as a `DOUBLE`.
fn real(literal: &Literal, rounding: cmp::Ordering) -> Option<ScalarValue> {
    let ScalarValue::Float64(Some(exact)) = literal.exactly(&DataType::Float64)? else { return None };
    let nearest = exact as f32;
    let side = f64::from(nearest).total_cmp(&exact);
    let rounded = match rounding {
        _ if side.is_eq() || side == rounding => nearest,
        cmp::Ordering::Greater => nearest.next_up(),
        cmp::Ordering::Less => nearest.next_down(),
        cmp::Ordering::Equal => return None,
    };
    (exact.abs() <= MAX_REAL).then_some(ScalarValue::Float32(Some(rounded)))
}

/// As [`Literal::exactly`], which also reads a day as its midnight, and a time without an offset in a session in UTC.
fn value(literal: &Literal, data_type: &DataType, is_in_utc: bool) -> Option<ScalarValue> {
    literal.exactly(data_type).or_else(|| {
        let offset = match data_type {
            DataType::Timestamp(_, None) => "",
            DataType::Timestamp(_, zone) if is_in_utc && is_utc(zone.as_deref()) => "Z",
            _ => return None,
        };
        let time = match literal {
            Literal::Date(day) | Literal::Text(day) | Literal::Timestamp(day) if day.len() == "0000-00-00".len() => {
                format!("{day} 00:00:00{offset}")
            }
            Literal::Text(time) | Literal::Timestamp(time) => format!("{time}{offset}"),
            _ => return None,
        };
        Literal::Text(time).exactly(data_type)
    })
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{Field, TimeUnit};

    use super::*;

    fn numbers(conditions: &[&str]) -> Vec<Vec<Literal>> {
        conditions.iter().map(|number| vec![Literal::Number((*number).to_owned())]).collect()
    }

    #[test]
    fn only_literals_that_have_changed_are_bound() {
        let first = still_fixed(None, &numbers(&["1", "2"]));
        let second = still_fixed(Some(first.as_slice()), &numbers(&["1", "3"]));
        assert_eq!(second, [first[0].clone(), None]);
        assert_eq!(still_fixed(Some(second.as_slice()), &numbers(&["1", "2"])), second);

        let types = Schema::new(vec![Field::new("$1", DataType::Int8, true)]);
        let bound = |a: &str, b: &str| {
            let text = Text::new(&format!("SELECT 1 FROM t WHERE a = {a} AND b = {b}"));
            let shape = FilterShape::of(&text).unwrap();
            varying_values(&second, &shape, &types, true)
        };
        assert_eq!(bound("1", "7"), Some(vec![ScalarValue::Int8(Some(7))]));
        assert_eq!([bound("2", "7"), bound("1", "7.5"), bound("1", "300")], [None, None, None]);
    }

    #[test]
    fn a_real_is_rounded_as_its_comparison_needs() {
        use cmp::Ordering::{Equal, Greater, Less};
        for (number, expected) in [
            ("2.5", [Some(2.5_f32); 3]),
            ("0.1", [Some(0.1_f32.next_down()), None, Some(0.1)]),
            ("0.7", [Some(0.7), None, Some(0.7_f32.next_up())]),
            ("16777217", [None; 3]),
        ] {
            let rounded = [Less, Equal, Greater].map(|rounding| real(&Literal::Number(number.into()), rounding));
            assert_eq!(rounded, expected.map(|value| value.map(ScalarValue::from)), "{number}");
        }
    }

    #[test]
    fn a_day_is_its_midnight_unless_a_time_zone_could_move_it() {
        let day = Literal::Date("1970-01-02".into());
        for (zone, is_in_utc, is_read) in
            [(None, false, true), (Some("UTC"), true, true), (Some("UTC"), false, false), (Some("+09:00"), true, false)]
        {
            let zone: Option<Arc<str>> = zone.map(Arc::from);
            let expected = is_read.then(|| ScalarValue::TimestampSecond(Some(86_400), zone.clone()));
            assert_eq!(value(&day, &DataType::Timestamp(TimeUnit::Second, zone), is_in_utc), expected);
        }
        let cut = Literal::Date("1970-01-02 12:00:00".into());
        assert_eq!(value(&cut, &DataType::Timestamp(TimeUnit::Second, None), true), None);
    }
}
