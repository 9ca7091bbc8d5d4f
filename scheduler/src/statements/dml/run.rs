//! Runs or announces a planned write.
//!
//! The rows of a write with `RETURNING` are computed once and held in the scheduler. The clause is evaluated over them
//! before the commit, so that its errors change nothing, and its result is handed over after the commit.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    error::{Condition, Error, Result},
    spec::Writes,
};
use ancho_exec::plan::changes::{KeyRule, WriteForm};
use ancho_frontend::{caller::Caller, split::encoded_bytes};
use ancho_planner::{attempt::Attempt, catalog::postgres::with_origins, refusal::PlanResult};
use ancho_semantics::functions::vectorized::views::compact_batch;
use ancho_sql::logical::parameters::without_aliased;
use arrow::{
    array::{RecordBatch, UInt64Array},
    compute::{concat_batches, filter_record_batch, take_record_batch},
    datatypes::{FieldRef, Schema, SchemaRef},
};
use datafusion::{
    datasource::provider_as_source,
    execution::memory_pool::{MemoryConsumer, MemoryReservation},
    logical_expr::{LogicalPlan, LogicalPlanBuilder, sqlparser::ast::Query},
};
use futures::TryStreamExt;

use super::returning;
use crate::{
    context::StatementContext,
    datasets::padding,
    statements::prepare::parameter_schema,
    write::{
        WriteKind,
        drafts::Translation,
        draws::Draws,
        expressions::{nullable, table_of},
        held::HeldWrite,
        in_columns, in_key_order, key_rule,
        keys::SeenKeys,
    },
};

/// Most bytes of a write's rows that the scheduler holds.
pub(crate) const MAX_HELD_BYTES: usize = 256 << 20;

/// A planned `INSERT`, `UPDATE`, `DELETE` or `MERGE`.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) table: Arc<Table>,
    /// In the columns of the kind's form.
    pub(crate) rows: LogicalPlan,
    pub(crate) kind: WriteKind<'static>,
    /// A row is skipped if it equals an earlier one in any of these keys.
    pub(crate) first_of: Vec<Vec<String>>,
    pub(crate) returning: Option<Box<Query>>,
    /// The columns that an `INSERT` lists.
    pub(crate) named: Vec<String>,
}

impl Write {
    /// The columns that it returns, and its parameters.
    pub(crate) async fn announce(&self, attempt: &Attempt) -> Result<(SchemaRef, SchemaRef)> {
        let parameters = parameter_schema(&self.rows)?;
        let Some(query) = &self.returning else { return Ok((Arc::new(Schema::empty()), parameters)) };
        let none = RecordBatch::new_empty(nullable(self.table.schema.0.fields()));
        let plan = returning::plan(attempt, query, none, None).await?;
        let returned = parameter_schema(&plan)?;
        // By number; a parameter that both have keeps the type that the write gives it.
        let fields = returned.fields().iter().chain(parameters.fields());
        let fields: BTreeMap<_, _> =
            fields.map(|field| ((field.name().len(), field.name()), Arc::clone(field))).collect();
        let parameters = Schema::new(fields.into_values().collect::<Vec<_>>());
        let plan = without_aliased(plan)?;
        let columns = with_origins(attempt.announced(&plan)?, &plan, attempt.session(), Some(self.table.as_ref()));
        Ok((columns, Arc::new(parameters)))
    }
}

impl StatementContext {
    /// Writes the rows, and gives those of `RETURNING` to a caller who waits for them.
    pub(crate) async fn run_write(
        &self,
        attempt: &Attempt,
        state: &ClusterState,
        write: Write,
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> PlanResult<u64> {
        let Write { table, mut rows, kind, first_of, returning, named } = write;
        let policy = self.row_policy(attempt, &table, kind)?;
        if matches!(kind, WriteKind::Change(_)) && table.writes().reach_source() {
            rows = Box::pin(padding::ignored(self, &table, rows)).await?;
        }
        let own = table.schema.0.fields();
        if kind.form() == WriteForm::Changes {
            rows = ancho_sql::dialect::assign_columns(self.dialect(), rows, own)?;
        }
        let writes_through = table.writes() == Writes::Through;
        if writes_through {
            self.check_through(&table, kind)?;
            if returning.is_some() && (1..own.len()).contains(&named.len()) {
                let text =
                    "with write-through, RETURNING needs a value for every column: the source computes the others";
                return Err(Error::unsupported(text).into());
            }
        }
        let rule = match kind {
            WriteKind::Replace => Some(KeyRule::LastArrival),
            _ if kind.is_plain_insert() && policy.is_none() => key_rule::of(state, &table, self.dialect()),
            _ => None,
        };
        // Only the owners learn which rows are older than the stored ones.
        if returning.is_some() && rule == Some(KeyRule::Newest) {
            let text = format!(
                "RETURNING is not supported for a plain INSERT into table {}, whose time_column may skip rows; write ON \
                 CONFLICT DO UPDATE … WHERE",
                table.name
            );
            return Err(Error::unsupported(text).into());
        }
        let wanted = returning.as_deref().zip(caller.returned());
        if let (Some(query), None) = (&returning, wanted) {
            // Nobody reads the rows, but a wrong clause is still an error.
            returning::plan(attempt, query, RecordBatch::new_empty(nullable(own)), parameters).await?;
        }
        if wanted.is_none() && first_of.is_empty() && !writes_through && self.held.is_none() {
            return Box::pin(self.write_rows(attempt, (state, &table), rows, kind, caller)).await;
        }
        let form = kind.form();
        let fields = form.input(&table.schema.0);
        let rows = in_columns(in_key_order(&table, rows)?, &table.name.to_string(), &fields)?;
        let (mut held, memory) = caller.unless_gone(Box::pin(hold(attempt, rows, &fields))).await?;
        let writer = Box::new(self.writer().clone().with_draws(Draws::of(attempt)));
        let stored = Translation::of(state, &table, form)?.map(|translation| Box::new(translation.in_new_order()));
        if let Some(generator) =
            Box::pin(writer.generator(&writer.view(Some(attempt)), stored.as_deref().unwrap_or(&table), kind)).await?
        {
            let completed = caller.unless_gone(generator.complete(&held, caller)).await;
            held = completed
                .map_err(|error| self.hide_values(error, &table.name, matches!(kind, WriteKind::Change(_))))?;
        }
        if !first_of.is_empty() {
            held = first_rows(attempt, &held, &first_of)?;
        } else if rule == Some(KeyRule::LastArrival) && !writes_through {
            // Only the last row of a key is written.
            held = reversed(&first_rows(attempt, &reversed(&held)?, std::slice::from_ref(&table.primary_key))?)?;
        }
        // Before `RETURNING` reads them. A later write of held rows no longer knows what their statement reads.
        if let Some(policy) = policy
            && let Some(added) = form.split(&held)?.added
        {
            policy.verify(form, &held, &added).await?;
        }
        let mut returned = None;
        if let Some((query, sink)) = wanted {
            let written = held.project(&Vec::from_iter(0..own.len())).map_err(|e| Error::internal(e.to_string()))?;
            let plan = returning::plan(attempt, query, written, parameters).await?;
            let schema = attempt.announced(&plan)?;
            returned = Some((sink, sink.admit(&schema, &caller.unless_gone(attempt.collect(plan)).await?)?));
        }
        let changed = if writes_through {
            Box::pin(self.write_through(&table, (&held, named.as_slice()), kind, caller)).await?
        } else {
            let rows = LogicalPlanBuilder::scan("held", provider_as_source(table_of(held)?), None)?.build()?;
            if let Some(later) = &self.held {
                later.writes.lock().push(HeldWrite { table: table.id, kind, rows, _memory: memory });
                0
            } else {
                Box::pin(self.write_rows(attempt, (state, &table), rows, kind, caller)).await?
            }
        };
        if let Some((sink, rows)) = returned {
            sink.add(rows);
        }
        Ok(changed)
    }
}

/// All rows of a plan that has the types of `fields`, and the memory that they take.
pub(crate) async fn hold(
    attempt: &Attempt,
    plan: LogicalPlan,
    fields: &[FieldRef],
) -> PlanResult<(RecordBatch, MemoryReservation)> {
    let schema = nullable(fields);
    let memory = MemoryConsumer::new("rows of a write").register(&attempt.session().runtime_env().memory_pool);
    let (mut stream, mut batches) = (Box::pin(attempt.stream(plan)).await?, Vec::new());
    while let Some(batch) = stream.try_next().await? {
        memory.try_grow(encoded_bytes(&batch))?;
        if memory.size() > MAX_HELD_BYTES {
            let text = format!(
                "a statement with RETURNING, or with ON CONFLICT DO NOTHING over several keys, may change {} MiB of \
                 rows, as may DML in WITH, a write through to a source, or a change of a table whose foreign keys have actions; nothing was changed: change fewer rows at a time",
                MAX_HELD_BYTES >> 20
            );
            return Err(Error::invalid(text).with(Condition::LimitExceeded).into());
        }
        batches.push(compact_batch(&batch)?);
    }
    let rows = concat_batches(&schema, &batches).map_err(|e| Error::internal(e.to_string()))?;
    Ok((rows, memory))
}

/// The rows that equal no earlier one that is kept, in any of the keys.
fn first_rows(attempt: &Attempt, rows: &RecordBatch, keys: &[Vec<String>]) -> Result<RecordBatch> {
    let mut seen = SeenKeys::new(rows.schema_ref(), keys, &attempt.session().runtime_env().memory_pool)?;
    filter_record_batch(rows, &seen.insert(rows)?).map_err(|e| Error::internal(e.to_string()))
}

fn reversed(rows: &RecordBatch) -> Result<RecordBatch> {
    let order = UInt64Array::from_iter_values((0..rows.num_rows() as u64).rev());
    take_record_batch(rows, &order).map_err(|e| Error::internal(e.to_string()))
}
