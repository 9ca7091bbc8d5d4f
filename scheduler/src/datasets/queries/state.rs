//! What a full refresh stores for the incremental ones after it: the hidden columns, and the versions that it read.
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use ancho_connectors::filters;
use ancho_control::state::{ClusterState, RefreshReport, Table};
use ancho_core::{
    alter::visible,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    spec::{DatasetSpec, query::RefreshMethod},
};
use ancho_planner::{attempt::Attempt, catalog::changes::TableVersion, incremental::Incremental, refusal::PlanError};
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use chrono::DateTime;
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, LogicalPlan, Projection, lit},
};

use super::plan::Planned;
use crate::{
    context::StatementContext,
    datasets::{checkpoint::Basis, federation::started, origin::digest},
    write::in_columns,
};

/// A query's incremental form, or why it has none.
pub(crate) struct Maintenance(pub(super) Result<Incremental, String>);

/// What a full refresh writes.
pub(crate) struct Stored {
    /// With the table's hidden columns.
    pub(crate) rows: LogicalPlan,
    pub(crate) basis: Option<Basis>,
    pub(crate) report: RefreshReport,
}

impl Maintenance {
    /// # Errors
    /// `Unsupported` if `refresh_method` asks for what the query cannot do.
    pub(crate) fn of(attempt: &Attempt, spec: &DatasetSpec, planned: &Planned) -> Result<Self> {
        let method = spec.refresh_method();
        let found = match obstacle(spec) {
            Some(reason) => Err(reason.to_owned()),
            None => incremental(attempt, planned),
        };
        match found {
            Err(reason) if method == RefreshMethod::Incremental => {
                Err(Error::unsupported(format!("{} cannot be refreshed incrementally: {reason}", spec.name)))
            }
            found => Ok(Self(found)),
        }
    }

    /// The columns of the view's table. One that exists is replaced for other hidden columns, but not to gain or lose them.
    pub(crate) fn columns(&self, spec: &DatasetSpec, shown: SchemaRef, former: Option<&Table>) -> SchemaRef {
        let wanted = self.0.as_ref().map(Incremental::hidden).unwrap_or_default();
        let kept = former.filter(|table| visible(&table.schema.0).fields() == shown.fields()).map(hidden_of);
        let may_gain = spec.refresh_method() == RefreshMethod::Incremental;
        let hidden = kept.filter(|kept| wanted.is_empty() || spec.keeps_columns || (kept.is_empty() && !may_gain));
        match hidden.unwrap_or(wanted) {
            [] => shown,
            hidden => Arc::new(Schema::new([&shown.fields()[..], hidden].concat())),
        }
    }

    /// The incremental form, if `table` has its hidden columns.
    pub(crate) fn of_table(&self, table: &Table) -> Result<&Incremental, String> {
        let incremental = self.0.as_ref().map_err(String::clone)?;
        if incremental.hidden() == hidden_of(table) {
            return Ok(incremental);
        }
        Err("the view was created without the state that its query needs; create it again".to_owned())
    }

    /// For a full refresh of `table`, which has this `cause` if the query is not the reason.
    pub(crate) fn stored(
        &self,
        (reader, attempt): (&StatementContext, &Attempt),
        (state, table): (&ClusterState, &Table),
        query: &LogicalPlan,
        cause: &str,
    ) -> Result<Stored> {
        let with_rows = |found: &'_ Incremental| found.rows(attempt).map_err(|failure| reason(&failure));
        let found = self.of_table(table).and_then(|found| Ok((found, with_rows(found)?)));
        let (rows, basis, report) = match found {
            Ok((found, rows)) => {
                let report = RefreshReport { reason: Some(cause.to_owned()), ..report_of(found) };
                // What a transaction has written would come again as a change.
                let is_private = |input: &Arc<Table>| has_uncommitted(reader, state, input);
                let is_committed = !found.tables().iter().any(is_private);
                (rows, is_committed.then_some(basis_of(attempt, found, table)?), report)
            }
            Err(reason) => {
                (without_state(query, table)?, None, RefreshReport { reason: Some(reason), ..RefreshReport::default() })
            }
        };
        Ok(Stored { rows, basis, report })
    }
}

/// The incremental form of a query, which is made once for a cached one.
fn incremental(attempt: &Attempt, planned: &Planned) -> Result<Incremental, String> {
    let known = planned.cached.as_ref().map(|cached| &cached.plans().incremental);
    match known.and_then(OnceLock::get) {
        Some(Ok(found)) => return found.rebound(attempt).map_err(|failure| reason(&failure)),
        Some(Err(refusal)) => return Err(refusal.clone()),
        None => {}
    }
    let made = Incremental::new(attempt, &planned.query, &planned.columns, &fit);
    let is_final = made.as_ref().err().is_none_or(|failure| failure.error.kind == ErrorKind::Unsupported);
    let made = made.map_err(|failure| reason(&failure));
    if let Some(known) = known.filter(|_| is_final) {
        known.get_or_init(|| made.clone());
    }
    made
}

/// Why no query of this dataset is refreshed incrementally.
pub(super) fn obstacle(spec: &DatasetSpec) -> Option<&'static str> {
    let options = spec.refresh();
    let expires = options.retention_period.is_some() || options.retention_filter.is_some();
    let reasons = [
        (spec.refresh_method() == RefreshMethod::Full, "refresh_method is full"),
        (!spec.is_view(), "it is a localpod dataset, not a view"),
        (spec.appends(), "refresh_mode is append"),
        (!spec.acceleration.primary_key.is_empty(), "its primary key may drop rows of the query"),
        (expires || options.sql.is_some() || options.data_window.is_some(), "its options filter the rows of the query"),
    ];
    reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
}

/// Whether the reader's transaction has changed the rows or the columns of a table.
pub(super) fn has_uncommitted(reader: &StatementContext, state: &ClusterState, table: &Table) -> bool {
    let staged = reader.transaction().map(|transaction| transaction.staged()).unwrap_or_default();
    state.draft(table.id).is_some() || staged.keys().any(|id| table.partitions.contains_key(id))
}

/// Why a failure of the incremental path makes a refresh full.
pub(super) fn reason(failure: &PlanError) -> String {
    match failure.error.kind {
        ErrorKind::Unsupported => failure.error.message.clone(),
        _ => format!("the change could not be computed: {}", failure.error.message),
    }
}

pub(super) fn fit(rows: LogicalPlan, columns: &[FieldRef]) -> Result<LogicalPlan> {
    in_columns(rows, "of a view", columns)
}

fn hidden_of(table: &Table) -> &[FieldRef] {
    &table.schema.0.fields()[visible(&table.schema.0).fields().len()..]
}

/// That of `view` after a refresh by this plan.
pub(super) fn basis_of(attempt: &Attempt, incremental: &Incremental, view: &Table) -> Result<Basis> {
    // In the order of their names, so that a swap of two inputs shows.
    let by_name = BTreeMap::from_iter(incremental.tables().iter().map(|table| (&table.name, TableVersion::of(table))));
    let inputs = by_name.into_values().collect();
    let mut meaning = vec![incremental.meaning().to_owned()];
    meaning.extend(unexpired(incremental, 0)?.values().map(Expr::to_string));
    let at_micros = started(attempt.session()).timestamp_micros();
    Ok(Basis { view: view.id, meaning: digest(meaning), inputs, at_micros })
}

/// The rows that have not expired at a time, of each table with a retention period.
pub(super) fn unexpired(incremental: &Incremental, at_micros: i64) -> Result<BTreeMap<TableId, Expr>> {
    let (mut conditions, at) = (BTreeMap::new(), DateTime::from_timestamp_micros(at_micros).unwrap_or_default());
    for table in incremental.tables() {
        let Some(dataset) = &table.dataset else { continue };
        conditions.extend(filters::unexpired(&dataset.spec()?, &table.schema.0, at)?.map(|rows| (table.id, rows)));
    }
    Ok(conditions)
}

pub(super) fn report_of(incremental: &Incremental) -> RefreshReport {
    let versions = incremental.tables().iter().map(|table| (table.name.to_string(), table.version));
    RefreshReport { input_versions: Some(versions.collect()), ..RefreshReport::default() }
}

/// The rows of a query, with NULL in the hidden columns that its table has.
fn without_state(query: &LogicalPlan, table: &Table) -> Result<LogicalPlan> {
    if hidden_of(table).is_empty() {
        return Ok(query.clone());
    }
    let mut values = Vec::from_iter(query.schema().columns().into_iter().map(Expr::Column));
    for field in hidden_of(table) {
        values.push(lit(ScalarValue::try_from(field.data_type())?).alias(field.name()));
    }
    Ok(LogicalPlan::Projection(Projection::try_new(values, Arc::new(query.clone()))?))
}
