//! Runs the queries of one incremental refresh. A refusal is an `Unsupported` whose message is the reason for a full one.
//!
//! Keys and the view's own change are collected here, so that each query is planned with their exact number.
use std::{collections::HashSet, sync::Arc};

use ancho_control::state::Table;
use ancho_core::{
    alter::VIEW_HASH,
    error::{Error, ErrorKind, Result},
};
use ancho_exec::plan::{fitting::Fitting, profile::Profile};
use arrow::{
    array::{ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch},
    compute::{concat_batches, filter_record_batch},
    datatypes::{FieldRef, Int64Type, Schema},
    error::ArrowError,
};
use datafusion::{
    common::{JoinType, NullEquality},
    datasource::provider_as_source,
    execution::SendableRecordBatchStream,
    logical_expr::{Expr, Join, LogicalPlan, LogicalPlanBuilder},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{
    TryStreamExt,
    future::{BoxFuture, try_join},
    stream,
};
use parking_lot::Mutex;

use super::{
    Incremental,
    edits::{Edits, distinct, typed},
    inputs::Inputs,
    plans::{Numbers, aggregate, column, columns, filter, hash_of, held, project, union, with_input, with_inputs},
    restrict::Keys,
    rules,
    top::Top,
    weighted::{STORED, UNKNOWN, Weighted},
};
use crate::{
    attempt::Attempt,
    catalog::{changes::WEIGHT, table::AnchoTable},
    refusal::{PlanError, PlanResult},
};

/// The most that one query of a refresh may return.
const MAX_BYTES: usize = 32 << 20;
/// The most rows that a refresh adds. One row of a change may stand for many.
const MAX_ADDED_ROWS: u64 = 4 << 20;
/// A view of so few rows is read whole while its change is computed, which is faster than a join afterwards.
const FEW_ROWS: u64 = 1024;
/// A profile forgets the plans beyond so many.
const PLANS_PER_PROFILE: usize = 16;

/// Gives a bound plan the types of these columns, as a write does.
pub type Fit<'a> = &'a (dyn Fn(LogicalPlan, &[FieldRef]) -> Result<LogicalPlan> + Sync);

/// What a refresh writes.
pub struct Refresh {
    /// In the form `Changes`.
    pub changes: SendableRecordBatchStream,
    /// How many rows the view has afterwards.
    pub rows: u64,
    /// The rows that its scans returned.
    pub rows_read: u64,
}

impl Incremental {
    /// What brings `view` from the former rows of its tables to the present ones.
    ///
    /// # Errors
    /// `Unsupported`, with the reason, if this change needs a full refresh; those of the queries.
    pub fn refresh<'a>(
        &'a self,
        attempt: &'a mut Attempt,
        view: &'a Arc<Table>,
        inputs: &'a Inputs,
        fit: Fit<'a>,
    ) -> BoxFuture<'a, PlanResult<Refresh>> {
        Box::pin(async move {
            attempt.begin_derived(&self.shared.aliases);
            let (attempt, numbers) = (&*attempt, Numbers::default());
            let run = Run { query: self, attempt, view, inputs, fit, numbers, profiles: Mutex::default() };
            let edits = match (run.change(&self.changing).await?, &self.top) {
                (None, _) => run.no_edits()?,
                (Some(change), None) => run.edit_rows(change).await?,
                (Some(change), Some(top)) => run.edit_groups(top, change).await?,
            };
            if edits.pending().1 > MAX_ADDED_ROWS {
                return Err(refused(&format!("the view gains over {MAX_ADDED_ROWS} rows")));
            }
            let (schema, batches, growth) = edits.finish().map_err(failed)?;
            let changes = Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(batches.into_iter().map(Ok))));
            Ok(Refresh { changes, rows: view.rows().saturating_add_signed(growth), rows_read: run.rows_read().await })
        })
    }
}

fn refused(reason: &str) -> PlanError {
    Error::unsupported(reason.to_owned()).into()
}

fn failed(error: ArrowError) -> PlanError {
    Error::from(error).into()
}

/// How far a derived plan is.
enum Derived {
    /// It is made of parts of the optimized query.
    Analyzed(LogicalPlan),
    Bound(LogicalPlan),
    /// It is bound, and is still to get the types of the view's columns.
    ViewRows(LogicalPlan),
}

struct Run<'a> {
    query: &'a Incremental,
    attempt: &'a Attempt,
    view: &'a Arc<Table>,
    inputs: &'a Inputs,
    fit: Fit<'a>,
    numbers: Numbers,
    /// Each with the number of its queries.
    profiles: Mutex<Vec<(Arc<Profile>, usize)>>,
}

impl Run<'_> {
    /// The change of a node; `None` if it has none.
    fn change<'b>(&'b self, node: &'b LogicalPlan) -> BoxFuture<'b, PlanResult<Option<LogicalPlan>>> {
        Box::pin(async move {
            if let LogicalPlan::TableScan(scan) = node {
                return Ok(self.inputs.change(self.attempt, scan)?);
            }
            let mut below = Vec::new();
            for input in node.inputs() {
                below.push(self.change(input).await?);
            }
            let terms = match (node, rules::keyed_input(node)) {
                (LogicalPlan::Join(join), _) => Box::pin(self.of_join(node, join, below)).await?,
                (_, Some((input, keys))) => {
                    let changes = below.into_iter().flatten().map(|change| (change, keys.clone())).collect();
                    let Some(touched) = self.touched(changes, true).await? else { return Ok(None) };
                    self.anew(with_input(node.clone(), touched.restrict(input, &keys)?)?)?
                }
                _ => {
                    let terms = below.into_iter().flatten().map(|change| rules::of_linear(node, change));
                    terms.collect::<datafusion::error::Result<_>>()?
                }
            };
            Ok(union(terms)?)
        })
    }

    /// The terms of the change of a join.
    async fn of_join(
        &self,
        node: &LogicalPlan,
        join: &Join,
        mut changes: Vec<Option<LogicalPlan>>,
    ) -> PlanResult<Vec<LogicalPlan>> {
        let (inputs, keys) = ([join.left.as_ref(), join.right.as_ref()], rules::join_keys(join));
        let null_is_key = join.null_equality == NullEquality::NullEqualsNull;
        let is_inner = join.join_type == JoinType::Inner;
        let outer = rules::outer_side(join.join_type);
        let mut terms = Vec::new();
        // First the sides in which the join is linear. The first meets the new rows of the other, the second its old ones.
        for side in 0..2 {
            let Some(change) = changes[side].take_if(|_| is_inner || outer == Some(side)) else { continue };
            let mut other = inputs[1 - side].clone();
            if !(keys[side].is_empty() || (is_inner && rules::has_only_inner_joins(&other)?)) {
                let touched = self.touched(vec![(change.clone(), keys[side].clone())], null_is_key).await?;
                let Some(touched) = touched else { continue };
                other = touched.restrict(&other, &keys[1 - side])?;
            }
            let other = if is_inner && side == 1 { self.old(other)? } else { other };
            terms.push(rules::of_join(join, side, change, other)?);
        }
        let rest =
            Vec::from_iter(changes.into_iter().zip(keys.clone()).filter_map(|(change, keys)| Some((change?, keys))));
        if !rest.is_empty() && keys[0].is_empty() {
            return Err(refused(match join.null_aware {
                true => "the subquery of a NOT IN changed, and its columns allow NULL",
                false => "an input of a join changed that has no equality and is not an inner one",
            }));
        }
        // A full join returns the rows whose key is NULL.
        let Some(touched) = self.touched(rest, null_is_key || outer.is_none()).await? else { return Ok(terms) };
        let mut restricted = vec![touched.restrict(inputs[0], &keys[0])?, touched.restrict(inputs[1], &keys[1])?];
        if let Some(side) = outer {
            // Its own change is among the terms already.
            restricted[side] = self.old(restricted[side].clone())?;
        }
        terms.extend(self.anew(with_inputs(node.clone(), restricted)?)?);
        Ok(terms)
    }

    /// The terms of a change that computes both the new and the old rows of a plan.
    fn anew(&self, rows: LogicalPlan) -> PlanResult<Vec<LogicalPlan>> {
        Ok(vec![rules::weighted(rows.clone(), 1)?, rules::weighted(self.old(rows)?, -1)?])
    }

    fn old(&self, plan: LogicalPlan) -> PlanResult<LogicalPlan> {
        Ok(self.inputs.former(self.attempt, plan)?)
    }

    /// The values of expressions in the rows of changes; `None` if these have no rows.
    async fn touched(&self, changes: Vec<(LogicalPlan, Vec<Expr>)>, null_is_key: bool) -> PlanResult<Option<Keys>> {
        let Some(plan) = rules::touched(changes)? else { return Ok(None) };
        let rows = self.collect(Derived::Analyzed(plan)).await?;
        Ok((rows.num_rows() > 0).then(|| Keys::new(rows, null_is_key, &self.numbers)))
    }

    fn no_edits(&self) -> PlanResult<Edits> {
        Edits::new(RecordBatch::new_empty(Arc::clone(&self.view.schema.0)), std::iter::empty()).map_err(failed)
    }

    /// For a view that is a multiset of rows.
    async fn edit_rows(&self, change: LogicalPlan) -> PlanResult<Edits> {
        let mut rows = self.collect(Derived::Analyzed(change)).await?;
        let weights = rows.remove_column(rows.num_columns() - 1);
        let weights = weights.as_primitive::<Int64Type>().values().iter().copied();
        let mut edits = Edits::new(self.as_stored(&rows)?, weights).map_err(failed)?;
        let mut missing = edits.pending().0;
        if missing > 0 {
            let mut stored = self.stream(self.stored(&edits.wanted().map_err(failed)?)?).await?;
            // Many equal rows may follow the last one that is wanted.
            while missing > 0
                && let Some(batch) = stored.try_next().await?
            {
                missing -= edits.remove_wanted(&batch).map_err(failed)?;
            }
        }
        if missing > 0 { Err(refused("a row that was to be removed is not stored")) } else { Ok(edits) }
    }

    /// For a view that stores the keys of its groups or partitions. All rows with the hash of a touched key are replaced.
    async fn edit_groups(&self, top: &Top, change: LogicalPlan) -> PlanResult<Edits> {
        let count = top.key_count();
        let parts = match top.weighted() {
            Some(weighted) => weighted.states(change, Some(WEIGHT))?,
            None => {
                let keys = columns(&change)[..count].to_vec();
                aggregate(change, keys, Vec::new())?
            }
        };
        let mut values = columns(&parts);
        values.push(hash_of(values[..count].to_vec()));
        let (mut parts, all) =
            try_join(self.collect(Derived::Analyzed(project(parts, values)?)), self.all_if_few()).await?;
        if parts.num_rows() == 0 {
            return self.no_edits();
        }
        let stored = match all {
            Some(all) => with_hashes_of(&all, &parts)?,
            None => self.collect(self.stored(&parts)?).await?,
        };
        parts.remove_column(parts.num_columns() - 1);
        let parts = with_stored(&parts, &stored).map_err(failed)?;
        let mut rows = Vec::new();
        let unknown = match top.weighted() {
            Some(weighted) => self.merge(top, weighted, &parts, &mut rows).await?,
            None => Some(distinct(&parts.project(&Vec::from_iter(0..count)).map_err(failed)?).map_err(failed)?),
        };
        if let Some(keys) = unknown {
            let keys = Keys::new(keys, true, &self.numbers);
            rows.push(self.view_rows(top.rows(Some(&keys), &self.query.names)?).await?);
        }
        let rows = concat_batches(&self.view.schema.0, &rows).map_err(failed)?;
        let mut edits = Edits::new(rows, std::iter::repeat(1)).map_err(failed)?;
        edits.replace(&stored).map_err(failed)?;
        Ok(edits)
    }

    /// Adds the view's rows of the groups that merging decides to `rows`, and returns the keys of the others.
    async fn merge(
        &self,
        top: &Top,
        weighted: &Weighted,
        parts: &RecordBatch,
        rows: &mut Vec<RecordBatch>,
    ) -> PlanResult<Option<RecordBatch>> {
        let merged = weighted.merged(held(parts, &self.numbers)?, !top.filters())?;
        let (is_unknown, exists) = (column(&merged, UNKNOWN)?, weighted.exists(&merged)?);
        let mut unknown = None;
        if top.filters() || weighted.has_extremes() {
            let values = [&columns(&merged)[..top.key_count()], std::slice::from_ref(&is_unknown)].concat();
            let keys = project(filter(merged.clone(), is_unknown.clone())?, values)?;
            let mut keys = self.collect(Derived::Bound(keys)).await?;
            keys.remove_column(top.key_count());
            unknown = Some(keys).filter(|keys| keys.num_rows() > 0);
        }
        if unknown.is_some() && top.key_count() == 0 {
            return Err(refused("the only group lost its minimum or maximum, or did not pass HAVING"));
        }
        let known = filter(merged, exists.and(!is_unknown))?;
        rows.push(self.view_rows(top.of_states(known, &self.query.names)?).await?);
        Ok(unknown)
    }

    /// The rows of a bound plan that has the view's columns.
    async fn view_rows(&self, plan: LogicalPlan) -> PlanResult<RecordBatch> {
        self.as_stored(&self.collect(Derived::ViewRows(plan)).await?)
    }

    fn as_stored(&self, rows: &RecordBatch) -> PlanResult<RecordBatch> {
        Ok(Fitting::new(&self.view.name.to_string(), rows.schema_ref(), &self.view.schema.0)?.fit(rows)?)
    }

    /// The plan of the stored rows, with their IDs, that have the hash of one of `rows`.
    fn stored(&self, rows: &RecordBatch) -> PlanResult<Derived> {
        let hashes = distinct(&rows.project(&[rows.num_columns() - 1]).map_err(failed)?).map_err(failed)?;
        let scan = self.all_stored()?;
        Ok(Derived::Analyzed(Keys::new(hashes, false, &self.numbers).restrict(&scan, &[column(&scan, VIEW_HASH)?])?))
    }

    fn all_stored(&self) -> PlanResult<LogicalPlan> {
        let table = provider_as_source(Arc::new(AnchoTable::with_row_ids(Arc::clone(self.view))));
        Ok(LogicalPlanBuilder::scan("__ancho_view", table, None)?.build()?)
    }

    /// All stored rows with their IDs, if they are few.
    async fn all_if_few(&self) -> PlanResult<Option<RecordBatch>> {
        let has_lists = self.view.schema.0.fields().iter().any(|field| field.data_type().is_nested());
        if has_lists || self.view.rows() > FEW_ROWS {
            return Ok(None);
        }
        self.collect(Derived::Analyzed(self.all_stored()?)).await.map(Some)
    }

    async fn stream(&self, plan: Derived) -> PlanResult<SendableRecordBatchStream> {
        let (is_analyzed, is_of_view) = (matches!(plan, Derived::Analyzed(_)), matches!(plan, Derived::ViewRows(_)));
        let (Derived::Analyzed(plan) | Derived::Bound(plan) | Derived::ViewRows(plan)) = plan;
        let prepare = |plan: LogicalPlan| -> PlanResult<LogicalPlan> {
            let plan = if is_of_view { (self.fit)(plan, &self.view.schema.0.fields()[..])? } else { plan };
            let analyzed = if is_analyzed { plan } else { self.attempt.analyzed(plan)? };
            Ok(self.inputs.present(self.attempt, analyzed)?)
        };
        self.attempt.stream_derived(plan, &prepare, &self.query.shared.plans, self.next_profile()).await
    }

    fn next_profile(&self) -> Arc<Profile> {
        let mut profiles = self.profiles.lock();
        match profiles.last_mut() {
            Some((profile, plans)) if *plans < PLANS_PER_PROFILE => {
                *plans += 1;
                Arc::clone(profile)
            }
            _ => {
                let profile = Arc::<Profile>::default();
                profiles.push((Arc::clone(&profile), 1));
                profile
            }
        }
    }

    async fn collect(&self, plan: Derived) -> PlanResult<RecordBatch> {
        let rows = self.stream(plan).await?;
        let schema = rows.schema();
        let batches = self.attempt.hold(rows, MAX_BYTES).await.map_err(|failure| match failure.error.kind {
            ErrorKind::Exhausted => refused(&format!("the change is too large: {}", failure.error.message)),
            _ => failure,
        })?;
        concat_batches(&schema, &batches).map_err(failed)
    }

    async fn rows_read(&self) -> u64 {
        let (profiles, mut rows) = (self.profiles.lock().clone(), 0);
        for (profile, _) in profiles {
            profile.await_summaries().await;
            let operators = profile.plans().into_iter().flat_map(|plan| plan.stages).flat_map(|stage| stage.operators);
            rows += operators.filter(|operator| operator.table.is_some()).filter_map(|scan| scan.rows).sum::<u64>();
        }
        rows
    }
}

/// Those of the stored rows that have the hash of one of `parts`.
fn with_hashes_of(stored: &RecordBatch, parts: &RecordBatch) -> PlanResult<RecordBatch> {
    let hashes = |rows: &RecordBatch| {
        let column = rows.column_by_name(VIEW_HASH).and_then(AsArray::as_primitive_opt::<Int64Type>);
        column.cloned().ok_or_else(|| Error::internal("the rows of a view have no hashes"))
    };
    let wanted: HashSet<i64> = hashes(parts)?.values().iter().copied().collect();
    filter_record_batch(stored, &BooleanArray::from_unary(&hashes(stored)?, |hash| wanted.contains(&hash)))
        .map_err(failed)
}

/// The parts of a change, then the stored rows in the same columns with the weight 1, and [`STORED`] to tell them apart.
fn with_stored(parts: &RecordBatch, stored: &RecordBatch) -> std::result::Result<RecordBatch, ArrowError> {
    let (schema, count): (&Schema, usize) = (parts.schema_ref(), stored.num_rows());
    let ones: ArrayRef = Arc::new(Int64Array::from(vec![1; count]));
    let own = schema.fields().iter().map(|field| Arc::clone(stored.column_by_name(field.name()).unwrap_or(&ones)));
    let marked = |columns: Vec<ArrayRef>, rows: usize, is_stored: bool| {
        let names = schema.fields().iter().map(|field| field.name().as_str()).chain([STORED]);
        let marks: ArrayRef = Arc::new(BooleanArray::from(vec![is_stored; rows]));
        RecordBatch::try_from_iter_with_nullable(
            names.zip(columns.into_iter().chain([marks])).map(|(name, column)| (name, column, true)),
        )
    };
    let changed = marked(parts.columns().to_vec(), parts.num_rows(), false)?;
    let stored = marked(typed(&Vec::from_iter(own), schema)?, count, true)?;
    concat_batches(changed.schema_ref(), [&changed, &stored])
}
