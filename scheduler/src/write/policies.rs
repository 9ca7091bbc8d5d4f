//! Enforces `WITH CHECK`: each batch of new rows is read through the table's policies, and none may be missing.
//!
//! The rows pass through the scheduler for that, after identities and generated columns have their values.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, policies::PolicyCommand};
use ancho_core::{
    error::{Error, Result},
    row_ids,
    tree::Tree,
};
use ancho_exec::plan::changes::{KeyRule, WriteForm};
use ancho_planner::{
    attempt::Attempt,
    catalog::{policies::WriteRules, time_zone},
    options::PlanOptions,
    refusal::PlanResult,
};
use ancho_sql::{parse::parse_query, passes::is_barrier};
use arrow::{
    array::{AsArray, RecordBatch},
    compute::{filter, filter_record_batch, is_null, not},
};
use datafusion::{
    datasource::TableProvider,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, Projection, Volatility},
};
use futures::{FutureExt, future::BoxFuture};

use super::{
    Writer,
    drafts::{NewColumns, Translation},
    expressions::{Evaluator, INPUT, plan_reading, table_of},
    generated::input_schema,
};

/// Plans and runs queries as the statement's user.
pub(crate) trait Attempts: std::fmt::Debug + Send + Sync {
    fn new_attempt(&self, state: &Arc<ClusterState>, options: PlanOptions) -> Result<Attempt>;
}

/// The policies that restrict one write.
#[derive(Debug)]
pub(crate) struct RowPolicy {
    rules: WriteRules,
    engine: Box<dyn Attempts>,
    /// What the subqueries of the policies read.
    state: Arc<ClusterState>,
    /// Policies name the new columns of a table that the transaction has altered.
    altered: Option<NewColumns>,
}

impl Writer {
    /// The same, for a write that policies restrict. A new row must not replace a hidden one with its key.
    pub(crate) fn with_policy(self, policy: Option<Arc<RowPolicy>>) -> Self {
        let key_rule = if policy.is_some() { Some(KeyRule::Unique) } else { self.key_rule };
        Self { policy: policy.filter(|policy| policy.rules.checks_rows()), key_rule, ..self }
    }
}

impl RowPolicy {
    pub(crate) fn new(
        rules: WriteRules,
        engine: Box<dyn Attempts>,
        state: Arc<ClusterState>,
        (table, form): (&Table, WriteForm),
    ) -> Result<Self> {
        let altered = Translation::of(&state, table, form)?.map(|translation| translation.reversed());
        Ok(Self { rules, engine, state, altered })
    }

    /// Checks the rows that a `batch` of this form adds, which are `added` in the table's columns.
    pub(crate) fn verify<'a>(
        &'a self,
        form: WriteForm,
        batch: &'a RecordBatch,
        added: &'a RecordBatch,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let renamed = self.altered.as_ref().map(|columns| columns.of(added)).transpose()?;
            let added = renamed.as_ref().unwrap_or(added);
            if form == WriteForm::Rows {
                return self.verify_for(PolicyCommand::Insert, added.clone()).await;
            }
            let malformed = || Error::internal("changes of rows come without the IDs of rows");
            let ids = batch.num_columns().checked_sub(row_ids::COLUMNS + 1).ok_or_else(malformed)?;
            let adds = batch.columns().last().and_then(|adds| adds.as_boolean_opt()).ok_or_else(malformed)?;
            let is_inserted = is_null(&filter(batch.column(ids), adds)?)?;
            self.verify_for(PolicyCommand::Insert, filter_record_batch(added, &is_inserted)?).await?;
            self.verify_for(PolicyCommand::Update, filter_record_batch(added, &not(&is_inserted)?)?).await
        })
    }

    async fn verify_for(&self, command: PolicyCommand, rows: RecordBatch) -> Result<()> {
        let mut options = PlanOptions::default();
        while rows.num_rows() > 0 {
            let attempt = Box::new(self.engine.new_attempt(&self.state, options)?);
            match passes(&attempt, &self.rules, command, &rows).await {
                Ok(()) => break,
                Err(failure) => {
                    options = failure.replan.and_then(|replan| replan.next(options)).ok_or(failure.error)?
                }
            }
        }
        Ok(())
    }
}

/// Fails unless all `rows` pass the policies for a command.
pub(crate) fn passes<'a>(
    attempt: &'a Attempt,
    rules: &'a WriteRules,
    command: PolicyCommand,
    rows: &'a RecordBatch,
) -> BoxFuture<'a, PlanResult<()>> {
    Box::pin(async move {
        let all = time_zone::in_session(table_of(rows.clone())?, INPUT, attempt.session())?;
        let plan = passing(attempt.session(), rules, command, all).await?;
        let passed: usize = attempt.collect(plan).await?.iter().map(RecordBatch::num_rows).sum();
        if passed < rows.num_rows() { Err(rules.violation().into()) } else { Ok(()) }
    })
}

/// A query with one row for each of `rows` that passes.
async fn passing(
    session: &SessionState,
    rules: &WriteRules,
    command: PolicyCommand,
    rows: Arc<dyn TableProvider>,
) -> Result<LogicalPlan> {
    let (session, passing) = rules.passing(session, command, rows);
    let query = parse_query(&format!("SELECT TRUE AS passes FROM {INPUT}"))?;
    plan_reading(&session, query, passing, None).boxed().await
}

/// The policies for the new rows of an `INSERT` or `UPDATE` as an expression that a template can keep.
#[derive(Debug)]
pub(crate) struct RowCheck(Evaluator);

impl RowCheck {
    /// `None` unless they depend on nothing but the values that the statement gives.
    pub(crate) async fn of(
        session: &SessionState,
        rules: &WriteRules,
        command: PolicyCommand,
        table: &Table,
    ) -> Option<Self> {
        let (schema, generation) = (input_schema(table).ok()?, table.generation().ok()?);
        // Times are read in the session's zone, and generated values come later.
        let mut differing = schema.fields().iter().filter(|field| {
            field.data_type().is_temporal() || field.data_type().is_nested() || generation.has(field.name())
        });
        if table.dataset.is_some() || differing.any(|field| rules.reads_column(field.name())) {
            return None;
        }
        let rows = table_of(RecordBatch::new_empty(schema)).ok()?;
        let plan = passing(session, rules, command, rows).boxed().await.ok()?;
        let LogicalPlan::Projection(Projection { input: barrier, .. }) = plan else { return None };
        let [LogicalPlan::Filter(policy)] = barrier.inputs()[..] else { return None };
        if !is_barrier(&barrier) || policy.predicate.exists(|part| Ok(varies(part))).ok()? {
            return None;
        }
        let check = Projection::try_new(vec![policy.predicate.clone().alias("passes")], Arc::clone(&policy.input));
        Evaluator::new(session, check.ok()?).ok().map(Self)
    }

    /// Whether all rows pass. An error counts as no.
    pub(crate) fn accepts(&self, rows: &RecordBatch) -> bool {
        let verdicts = self.0.evaluate(rows).unwrap_or_default();
        verdicts.first().and_then(|all| all.as_boolean_opt()).is_some_and(|all| all.true_count() == rows.num_rows())
    }
}

fn varies(part: &Expr) -> bool {
    match part {
        Expr::ScalarFunction(call) => call.func.signature().volatility != Volatility::Immutable,
        other => {
            matches!(other, Expr::Exists(_) | Expr::InSubquery(_) | Expr::ScalarSubquery(_) | Expr::SetComparison(_))
        }
    }
}
