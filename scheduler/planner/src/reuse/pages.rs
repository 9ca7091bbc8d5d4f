//! The outermost `LIMIT` and `OFFSET` of a generic plan, if they have a parameter.
//!
//! They size sorts and stages, so the optimizer must see numbers. Neighbouring pages share a plan for the first rows of the
//! result, from which each run takes its own.
use std::{future::ready, sync::Arc};

use ancho_core::tree::Tree;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    execution::SendableRecordBatchStream,
    logical_expr::{Distinct, Expr, LogicalPlan, LogicalPlanBuilder, Projection},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::TryStreamExt;

use super::bind::any_node;
use crate::lookup::parameters::position;

/// Up to here a plan gives a power of two rows, and beyond at most a quarter more than a page needs.
const FEW_ROWS: usize = 1024;

/// An `OFFSET` and a `LIMIT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rows {
    skip: usize,
    fetch: Option<usize>,
}

/// How one run gets its rows. The default takes all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Page {
    /// Of the whole result.
    pub(super) planned: Rows,
    /// Of the planned ones.
    taken: Rows,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Count {
    Fixed(Option<usize>),
    /// With its position.
    Parameter(usize),
}

#[derive(Debug)]
pub(super) struct Paging {
    skip: Count,
    fetch: Count,
    may_round: bool,
}

impl Paging {
    /// With the plan of all pages, whose limit passes any row. `None` unless the limit has a parameter that nothing else uses.
    pub(super) fn of(plan: &LogicalPlan, given: &Schema) -> Option<(Self, LogicalPlan)> {
        // The limit of a sorted derived table has been moved down to its sort.
        let (mut node, mut is_computed) = (plan, false);
        let limit = loop {
            node = match node {
                LogicalPlan::Limit(limit) => break limit,
                LogicalPlan::SubqueryAlias(alias) => alias.input.as_ref(),
                LogicalPlan::Projection(projection) => {
                    is_computed |= computes(projection);
                    projection.input.as_ref()
                }
                _ => return None,
            };
        };
        let (skip, fetch) = (Count::of(limit.skip.as_deref(), given)?, Count::of(limit.fetch.as_deref(), given)?);
        if matches!((skip, fetch), (Count::Fixed(_), Count::Fixed(_))) {
            return None;
        }
        let paging = Self { skip, fetch, may_round: !is_computed && may_round(&limit.input) };
        let whole = with_limit(plan.clone(), Rows::ALL).ok()?;
        let used = whole.get_parameter_names().ok()?;
        let is_shared = given.fields().iter().enumerate().any(|(at, own)| paging.has(at) && used.contains(own.name()));
        (!is_shared).then_some((paging, whole))
    }

    /// Whether the parameter at this position is one of its own.
    pub(super) fn has(&self, at: usize) -> bool {
        [self.skip, self.fetch].contains(&Count::Parameter(at))
    }

    /// The parameters with a type for its own, which the SQL planner leaves open.
    pub(super) fn typed(&self, given: &Schema) -> SchemaRef {
        let mut fields: Vec<FieldRef> = given.fields().to_vec();
        for (_, field) in fields.iter_mut().enumerate().filter(|(at, _)| self.has(*at)) {
            *field = Arc::new(field.as_ref().clone().with_data_type(DataType::Int64));
        }
        Arc::new(Schema::new(fields))
    }

    /// `None` if a value is no number of rows.
    pub(super) fn page(&self, values: &[ScalarValue]) -> Option<Page> {
        let value = |count: Count| match count {
            Count::Fixed(rows) => Some(rows),
            Count::Parameter(at) => rows_of(values.get(at)?).map(Some),
        };
        let wanted = Rows { skip: value(self.skip)?.unwrap_or(0), fetch: value(self.fetch)? };
        // A first page keeps its exact top-k, and an empty one reads nothing.
        if !self.may_round || wanted.skip == 0 || wanted.fetch == Some(0) {
            return Some(Page { planned: wanted, taken: Rows::ALL });
        }
        let fetch = wanted.fetch.and_then(|fetch| rounded(fetch.checked_add(wanted.skip)?));
        Some(Page { planned: Rows { skip: 0, fetch }, taken: wanted })
    }
}

impl Count {
    fn of(expr: Option<&Expr>, given: &Schema) -> Option<Self> {
        match expr {
            None | Some(Expr::Literal(ScalarValue::Null, _)) => Some(Self::Fixed(None)),
            Some(Expr::Literal(value, _)) => Some(Self::Fixed(Some(rows_of(value)?))),
            Some(Expr::Placeholder(parameter)) => position(parameter, given).map(Self::Parameter),
            Some(_) => None,
        }
    }
}

impl Rows {
    const ALL: Self = Self { skip: 0, fetch: None };

    /// Its rows of the next batch. It then stands for those of the batches that follow.
    fn advance(&mut self, batch: &RecordBatch) -> RecordBatch {
        let skipped = self.skip.min(batch.num_rows());
        let length = (batch.num_rows() - skipped).min(self.fetch.unwrap_or(usize::MAX));
        *self = Self { skip: self.skip - skipped, fetch: self.fetch.map(|fetch| fetch - length) };
        batch.slice(skipped, length)
    }
}

impl Default for Page {
    fn default() -> Self {
        Self { planned: Rows::ALL, taken: Rows::ALL }
    }
}

impl Page {
    /// The plan for this page and its neighbours, from that of the whole result.
    pub(super) fn limit(self, whole: LogicalPlan) -> Result<LogicalPlan> {
        if self.planned == Rows::ALL { Ok(whole) } else { with_limit(whole, self.planned) }
    }

    /// Its own rows among those of that plan. The others are read too, so that the tasks end and report as usual.
    pub(crate) fn cut(self, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        if self.taken == Rows::ALL {
            return rows;
        }
        let (schema, mut left) = (rows.schema(), self.taken);
        let own = rows.map_ok(move |batch| left.advance(&batch)).try_filter(|batch| ready(batch.num_rows() > 0));
        Box::pin(RecordBatchStreamAdapter::new(schema, own))
    }
}

/// Replaces the outermost limit.
fn with_limit(plan: LogicalPlan, rows: Rows) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Limit(limit) => {
            LogicalPlanBuilder::from(Arc::unwrap_or_clone(limit.input)).limit(rows.skip, rows.fetch)?.build()
        }
        other => other.map_children(|input| with_limit(input, rows).map(Transformed::yes)).data(),
    }
}

fn rows_of(value: &ScalarValue) -> Option<usize> {
    if !value.data_type().is_integer() {
        return None;
    }
    let ScalarValue::Int64(rows) = value.cast_to(&DataType::Int64).ok()? else { return None };
    usize::try_from(rows?).ok()
}

/// At least so many rows. `None` for so many that a limit saves nothing.
fn rounded(rows: usize) -> Option<usize> {
    let power = usize::try_from(u32::try_from(rows).ok()?.checked_next_power_of_two()?).ok()?;
    Some(if power <= FEW_ROWS { power } else { rows.next_multiple_of(power / 8) })
}

/// Whether the plan may give more rows than a page needs. The optimizer moves a limit below projections, which must not
/// fail on such a row, and only an outermost sort is sure to order the result.
fn may_round(plan: &LogicalPlan) -> bool {
    let is_obstacle = |node: &LogicalPlan| match node {
        LogicalPlan::Projection(projection) => computes(projection),
        other => {
            matches!(other, LogicalPlan::Sort(_) | LogicalPlan::Window(_) | LogicalPlan::Distinct(Distinct::On(_)))
        }
    };
    match plan {
        LogicalPlan::Sort(_) => true,
        LogicalPlan::Projection(projection) if !computes(projection) => may_round(&projection.input),
        other => !any_node(other, is_obstacle),
    }
}

fn computes(projection: &Projection) -> bool {
    projection.expr.iter().any(|expr| match expr {
        Expr::Alias(alias) => alias.expr.try_as_col().is_none(),
        other => other.try_as_col().is_none(),
    })
}

#[cfg(test)]
mod tests {
    use arrow::{array::Int64Array, datatypes::Field};
    use datafusion::prelude::SessionContext;

    use super::*;

    async fn paging(query: &str) -> Option<Paging> {
        let sql = format!("SELECT {}", query.replace(" t ", " range(9) t "));
        let plan = SessionContext::new().state().create_logical_plan(&sql).await.unwrap();
        let given = Schema::new(vec![Field::new("$1", DataType::Null, true)]);
        Paging::of(&plan, &given).map(|(paging, _)| paging)
    }

    #[tokio::test]
    async fn further_rows_are_planned_only_where_they_change_nothing() {
        for (query, expected) in [
            ("1 / value AS q FROM t ORDER BY q LIMIT 5 OFFSET $1", Some(true)),
            ("value AS v FROM t LIMIT NULL OFFSET $1", Some(true)),
            ("value FROM (SELECT value FROM t ORDER BY 1 LIMIT 5 OFFSET $1) s", Some(true)),
            ("1 / value FROM (SELECT value FROM t ORDER BY 1 LIMIT 5 OFFSET $1) s", Some(false)),
            ("1 / value FROM t LIMIT 5 OFFSET $1", Some(false)),
            ("value FROM (SELECT value FROM t ORDER BY 1 LIMIT 7) s OFFSET $1", Some(false)),
            ("value FROM t WHERE value > $1 LIMIT $1", None),
            ("value FROM t WHERE value > $1 LIMIT 5 OFFSET 5", None),
            ("value FROM t LIMIT $1 + 1", None),
        ] {
            assert_eq!(paging(query).await.map(|paging| paging.may_round), expected, "{query}");
        }
    }

    #[test]
    fn later_pages_share_the_first_rows_of_the_result() {
        let paging = Paging { skip: Count::Parameter(0), fetch: Count::Parameter(1), may_round: true };
        for (skip, fetch, expected) in [
            (0, 10, Some((0, Some(10)))),
            (20, 20, Some((0, Some(64)))),
            (44, 20, Some((0, Some(64)))),
            (45, 20, Some((0, Some(128)))),
            (5000, 20, Some((0, Some(5120)))),
            (7, 0, Some((7, Some(0)))),
            (i64::MAX, i64::MAX, Some((0, None))),
            (-1, 5, None),
            (5, -1, None),
        ] {
            let page = paging.page(&[ScalarValue::Int64(Some(skip)), ScalarValue::Int64(Some(fetch))]);
            assert_eq!(page.map(|page| (page.planned.skip, page.planned.fetch)), expected, "{skip}, {fetch}");
        }
    }

    #[test]
    fn a_page_is_taken_across_batches() {
        let batch = |from: i64, to: i64| {
            RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from_iter_values(from..to)) as _)]).unwrap()
        };
        let mut rows = Rows { skip: 4, fetch: Some(3) };
        let taken = [0, 3, 6, 9].map(|from| rows.advance(&batch(from, from + 3)));
        assert_eq!(taken, [batch(0, 0), batch(4, 6), batch(6, 7), batch(0, 0)]);
    }
}
