//! Enforces `CHECK` and `UNIQUE` on the rows of a write: in its tasks, or here if the rows pass through the scheduler.
use std::sync::Arc;

use ancho_control::{
    sessions::wait_loaded,
    state::{ClusterState, Constraint, ConstraintKind, Table},
};
use ancho_core::{
    compute::workload::Workload,
    dialect::SqlDialect,
    error::{Condition, Error, ErrorKind, Result},
};
use ancho_exec::plan::row_checks::{KeyList, RowChecks};
use ancho_planner::{
    attempt::Attempt, catalog::drafts, distribute::topology::StagedWrites, options::PlanOptions, reads::ReadSet,
    refusal::PlanResult,
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::Schema,
    util::display::FormatOptions,
};
use datafusion::{
    common::TableReference,
    datasource::provider_as_source,
    execution::SessionState,
    functions_aggregate::expr_fn::count,
    logical_expr::{Expr, LogicalPlanBuilder, lit},
    physical_plan::PhysicalExpr,
    prelude::ident,
};
use tokio::time::Instant;

use super::{
    WriteKind, Writer,
    computed_keys::ComputedKeys,
    expressions::{Evaluator, INPUT, matching, of_one_row},
    fitting::Fitting,
    generated::Generator,
    keys::SeenKeys,
    labels,
    outbox::Entries,
    unique::{Scope, WrittenKeys, enforced},
};

/// Most characters of a value in an error.
const SHOWN_CHARS: usize = 100;

const COPIES: &str = "__ancho_copies";

/// The `CHECK` constraints of a table, ready to run, each with the message of its violation.
async fn conditions(
    session: &SessionState,
    (table, columns): (&Table, &Schema),
    constraints: &[(String, Constraint)],
) -> Result<Vec<(Arc<dyn PhysicalExpr>, String)>> {
    let (mut violations, mut conditions) = (Vec::new(), Vec::new());
    for (name, constraint) in constraints {
        if let ConstraintKind::Check(condition) = constraint.kind() {
            let error = check_violation(table, name, condition, constraint);
            // Another SQLSTATE than that of a `CHECK` reaches the tasks in the error's mark.
            violations.push(if error.has_condition(Condition::CheckViolation) {
                error.message
            } else {
                error.to_string()
            });
            conditions.push(condition);
        }
    }
    if conditions.is_empty() {
        return Ok(Vec::new());
    }
    let conditions = Evaluator::new(session, of_one_row(session, columns, &conditions).await?)?;
    Ok(conditions.0.into_iter().zip(violations).collect())
}

/// Sees every row that a write adds.
#[derive(Debug)]
pub(super) struct Guard {
    table: String,
    /// With the check of the values that it computes.
    pub(super) generator: Option<(Box<Generator>, Fitting)>,
    pub(super) checks: RowChecks,
    /// Of a write that replaces all rows: these only have to differ from each other.
    seen: Vec<(String, Constraint, Option<ComputedKeys>, SeenKeys)>,
    /// Of any other write: they are compared with the stored rows once they are staged.
    pub(super) keys: Option<WrittenKeys>,
    /// Of a write that is delivered to a source later.
    pub(super) entries: Option<Entries>,
}

impl Writer {
    /// The guard of a write; `None` if the table has nothing to enforce.
    pub(super) async fn guard(
        &self,
        view: &Arc<ClusterState>,
        table: &Table,
        kind: WriteKind<'_>,
    ) -> Result<Option<Guard>> {
        let ruled = self.rules.as_deref().map(|params| Table { params: params.clone(), ..table.clone() });
        let table = ruled.as_ref().unwrap_or(table);
        let constraints: Vec<(String, Constraint)> = table.constraints()?.named.into_iter().collect();
        let entries = Entries::of(table, kind)?;
        let (name, columns) = (table.name.shown(), &table.schema.0);
        let generator = match Box::pin(self.generator(view, table, kind)).await? {
            Some(generator) => Some((generator, Fitting::new(&name, columns, columns)?)),
            None => None,
        };
        let needs_rows = generator.is_some() || entries.is_some();
        let generated = generator.as_ref().map(|(generator, _)| generator.expressions.clone()).unwrap_or_default();
        let checks = RowChecks { generated, ..RowChecks::default() };
        let mut guard = Guard { table: name, generator, checks, seen: Vec::new(), keys: None, entries };
        if constraints.is_empty() && !labels::has_enums(columns) {
            return Ok(needs_rows.then_some(guard));
        }
        // Not the statement's session, whose settings must not change what a constraint means.
        let (session, _running) = self.sessions()?.open(view, PlanOptions::default())?;
        guard.checks.conditions = labels::conditions(&session, view, columns)?;
        let checks = Box::pin(conditions(&session, (table, columns.as_ref()), &constraints)).await?;
        guard.checks.conditions.extend(checks);
        let unique = enforced(table, &constraints);
        if kind.overwrites() || kind.fills() {
            for (name, unique) in unique {
                let computed = Box::pin(ComputedKeys::of(&session, columns, &unique)).await?;
                let schema = computed.as_ref().map_or(columns, |keys| &keys.schema);
                let names = key_names(&unique, computed.as_ref());
                let seen = SeenKeys::new(schema, &[names], &session.runtime_env().memory_pool)?;
                guard.seen.push((name, unique, computed, seen));
            }
        } else if !unique.is_empty() {
            let keys = WrittenKeys::new(table, self.unique_scope(table, &unique)?, unique);
            guard.checks.key_columns = keys.columns(columns);
            guard.keys = Some(keys);
        }
        let enforces = !guard.checks.conditions.is_empty() || !guard.seen.is_empty() || guard.keys.is_some();
        Ok((enforces || needs_rows).then_some(guard))
    }

    /// The guard of an update of some columns. They are in no unique constraint, and no generated column depends on them.
    pub(super) async fn guard_of_columns(
        &self,
        view: &Arc<ClusterState>,
        table: &Table,
        columns: &Schema,
    ) -> Result<Option<Guard>> {
        let constraints: Vec<(String, Constraint)> = table.constraints()?.named.into_iter().collect();
        if constraints.iter().all(|(_, constraint)| constraint.is_unique()) && !labels::has_enums(columns) {
            return Ok(None);
        }
        let (session, _running) = self.sessions()?.open(view, PlanOptions::default())?;
        let checks = Box::pin(conditions(&session, (table, columns), &constraints)).await?;
        let conditions = [labels::conditions(&session, view, columns)?, checks].concat();
        let (table, checks) = (table.name.shown(), RowChecks { conditions, ..RowChecks::default() });
        Ok(Some(Guard { table, generator: None, checks, seen: Vec::new(), keys: None, entries: None }))
    }

    /// The same, which verifies the tables of a transaction's `state`, and records what it reads.
    pub(crate) fn seeing(&self, state: Arc<ClusterState>, reads: Arc<ReadSet>) -> Self {
        Self { seen: Some((state, reads)), ..self.clone() }
    }

    /// Fails if the rows of `table` with those that are `staged` violate a constraint. With `written` rows, only their
    /// duplicates are searched.
    pub(crate) async fn verify(
        &self,
        table: &Arc<Table>,
        staged: &Arc<StagedWrites>,
        name: &str,
        constraint: &Constraint,
        written: Option<&[RecordBatch]>,
        workload: Workload,
    ) -> Result<()> {
        let (mut options, deadline) = (PlanOptions::default(), Instant::now() + self.partition_wait);
        loop {
            let state = self.seen.as_ref().map_or_else(|| self.node.state(), |(state, _)| Arc::clone(state));
            let (mut session, running) = self.sessions()?.open_as(&state, options, Arc::clone(staged), workload)?;
            if let Some((_, reads)) = &self.seen {
                session.config_mut().set_extension(Arc::clone(reads));
            }
            let attempt = Box::new(Attempt::new(session, running));
            let verified = Box::pin(find_violation(&attempt, (&state, table), name, constraint, written)).await;
            let Err(failure) = verified else { return Ok(()) };
            drop(attempt);
            // A transaction or an ingestion cannot run again once its rows are sealed.
            if failure.error.kind == ErrorKind::Unavailable && self.seen.is_none() {
                let partitions = Vec::from_iter(table.partitions.keys().copied());
                if Box::pin(wait_loaded(self.node.watch(), &state, table.id, &partitions, deadline)).await {
                    continue;
                }
            }
            options = failure.replan.and_then(|replan| replan.next(options)).ok_or(failure.error)?;
        }
    }
}

fn key_names(unique: &Constraint, computed: Option<&ComputedKeys>) -> Vec<String> {
    computed.map_or_else(|| unique.columns.clone(), ComputedKeys::names)
}

async fn find_violation(
    attempt: &Attempt,
    (state, table): (&ClusterState, &Arc<Table>),
    name: &str,
    constraint: &Constraint,
    written: Option<&[RecordBatch]>,
) -> PlanResult<()> {
    let computed = Box::pin(ComputedKeys::of(attempt.session(), &table.schema.0, constraint)).await?;
    let columns = &key_names(constraint, computed.as_ref());
    let check = constraint.check.as_ref().filter(|_| computed.is_none());
    let stored = provider_as_source(drafts::provider(state, table)?);
    let rows = LogicalPlanBuilder::scan(TableReference::bare(INPUT), stored, None)?;
    let violations = match check {
        Some(condition) => {
            let mut planned = of_one_row(attempt.session(), &table.schema.0, &[condition.as_str()]).await?;
            let holds = planned.expr.pop().ok_or_else(|| Error::internal("a CHECK has no condition"))?;
            rows.filter(holds.unalias().is_false())?.project([lit(1_i64)])?
        }
        None => {
            let filter = match (written, &computed) {
                (None, _) => columns.iter().map(|column| ident(column).is_not_null()).reduce(Expr::and),
                (Some(written), None) => matching(columns, written)?,
                (Some(written), Some(keys)) => {
                    matching(columns, &written.iter().map(|rows| keys.evaluate(rows)).collect::<Result<Vec<_>>>()?)?
                }
            };
            let Some(filter) = filter else { return Ok(()) };
            let rows = match &computed {
                Some(keys) => rows.project(keys.projection())?,
                None => rows,
            };
            rows.filter(filter)?
                .aggregate(columns.iter().map(ident), [count(lit(1_i64)).alias(COPIES)])?
                .filter(ident(COPIES).gt(lit(1_i64)))?
        }
    };
    let found = attempt.collect(violations.limit(0, Some(1))?.build()?).await?;
    match (found.iter().find(|rows| rows.num_rows() > 0), check) {
        (None, _) => Ok(()),
        (Some(_), Some(condition)) => Err(check_violation(table, name, condition, constraint).into()),
        (Some(rows), None) => Err(unique_violation(&table.name.shown(), name, columns, rows).into()),
    }
}

impl Guard {
    /// Whether the tasks of a plan can do its work on rows of these columns.
    pub(super) fn can_delegate(&self, columns: &Schema) -> bool {
        self.generator.as_ref().is_none_or(|(generator, _)| !generator.has_identities())
            && self.entries.is_none()
            && self.checks.can_be_sent(columns)
    }

    /// Takes the keys that tasks have listed, in place of their rows.
    pub(super) fn admit_delegated(&mut self, table: &Table, listed: KeyList) {
        if !self.seen.is_empty() {
            let unique = self.seen.drain(..).map(|(name, unique, ..)| (name, unique)).collect();
            self.keys = Some(WrittenKeys::new(table, Scope::NewRows, unique));
        }
        if let Some(keys) = &mut self.keys {
            keys.rows.append(listed);
        }
    }

    /// Takes rows in the table's columns.
    pub(super) fn admit(&mut self, rows: &RecordBatch) -> Result<()> {
        self.checks.verify(rows)?;
        for (name, unique, computed, seen) in &mut self.seen {
            let keys = computed.as_ref().map(|keys| keys.evaluate(rows)).transpose()?;
            let rows = keys.as_ref().unwrap_or(rows);
            if let Some(row) = seen.insert(rows)?.iter().position(|is_new| is_new == Some(false)) {
                let columns = key_names(unique, computed.as_ref());
                return Err(unique_violation(&self.table, name, &columns, &rows.slice(row, 1)));
            }
        }
        if let Some(keys) = &mut self.keys {
            keys.rows.append(self.checks.keys(rows)?);
        }
        Ok(())
    }
}

fn check_violation(table: &Table, name: &str, condition: &str, constraint: &Constraint) -> Error {
    let condition = SqlDialect::of_stored(condition).1;
    // `SET NOT NULL` is stored as such a `CHECK`.
    let is_not_null = name.ends_with("_not_null") && constraint.rejects_null();
    Error::invalid(format!("a row of table {} violates constraint {name}: CHECK ({condition})", table.name.shown()))
        .with(if is_not_null { Condition::NotNull } else { Condition::CheckViolation })
}

/// The first value, as an error quotes it.
pub(super) fn shown_value(values: &ArrayRef) -> String {
    let options = FormatOptions::new().with_null("NULL");
    let value = ancho_core::calendar::infinity::formatter(values, &options).map(|all| all.value(0).to_string());
    value.unwrap_or_default().chars().take(SHOWN_CHARS).collect()
}

/// The first of `rows` has the value that is repeated.
fn unique_violation(table: &str, name: &str, columns: &[String], rows: &RecordBatch) -> Error {
    let shown = |column: &String| rows.column_by_name(column).map(shown_value).unwrap_or_default();
    let values: Vec<String> = columns.iter().map(shown).collect();
    // ORMs find the name by PostgreSQL's words and quotes around it.
    Error::invalid(format!(
        "duplicate value ({}) = ({}) violates unique constraint \"{name}\" of table {table}",
        columns.join(", "),
        values.join(", ")
    ))
    .with(Condition::DuplicateKey)
}
