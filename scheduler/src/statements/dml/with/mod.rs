//! DML in `WITH`. All parts compute their rows before any is written, so none sees the changes of another.
mod parts;

use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    limits::too_large,
    sql_text::Text,
};
use ancho_frontend::{
    caller::Caller,
    returned::{MAX_RETURNED_BYTES, ReturnedRows},
    service::{PreparedStatement, StatementKind},
    split::encoded_bytes,
};
use ancho_sql::logical::parameters::without_aliased;
use arrow::{
    array::RecordBatch,
    datatypes::{FieldRef, Schema, SchemaRef},
};
use datafusion::sql::parser::Statement as DfStatement;
use futures::{FutureExt, TryFutureExt, TryStreamExt, future::BoxFuture};
use parking_lot::Mutex;

use self::parts::Part;
pub(crate) use self::parts::split;
use crate::{
    context::StatementContext,
    statements::{
        prepare::{parameter_schema, with_unused},
        statement::Statement,
    },
    write::held::{Held, HeldWrite},
};

impl StatementContext {
    /// The columns of the last part, and the parameters of all.
    pub(crate) fn announce_parts<'a>(
        &'a self,
        sql: &'a Text,
        parts: &'a [Part],
    ) -> BoxFuture<'a, Result<PreparedStatement>> {
        Box::pin(async move {
            let held = Arc::<Held>::default();
            let engine = self.holding(&held);
            let (mut schema, mut all) = (Arc::new(Schema::empty()), BTreeMap::<String, FieldRef>::new());
            for part in parts {
                let (columns, parameters) = engine.announce_part(part).boxed().await.map_err(|e| part.locate(e))?;
                for field in parameters.fields() {
                    if all.get(field.name()).is_none_or(|known| known.data_type().is_null()) {
                        all.insert(field.name().clone(), Arc::clone(field));
                    }
                }
                held.results.lock().push(sink().admit(&columns, &[])?);
                schema = columns;
            }
            let parameters = with_unused(Arc::new(Schema::new(Vec::from_iter(all.into_values()))), sql.placeholders());
            Ok(PreparedStatement { schema, parameters, kind: StatementKind::Update })
        })
    }

    async fn announce_part(&self, part: &Part) -> Result<(SchemaRef, SchemaRef)> {
        if part.writes {
            return self.plan_statement(&part.sql, None).await.map(|planned| (planned.schema, planned.parameters));
        }
        // The plan cache must not keep the results of the earlier parts.
        let query = self.query_of(part).await?;
        let attempt = self.announcing(&self.state().await?)?;
        let plan = attempt.logical(query, None).await?;
        let parameters = parameter_schema(&plan)?;
        Ok((attempt.announced(&without_aliased(plan)?)?, parameters))
    }

    /// Applies all parts or none, and returns the count of the last.
    pub(crate) fn run_parts<'a>(
        &'a self,
        parts: &'a [Part],
        parameters: Option<&'a RecordBatch>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let admitted = &Mutex::new(None::<RecordBatch>);
            let steps = |engine: Self| {
                let steps = async move {
                    let (result, writes) = engine.compute_parts(parts, parameters, caller).boxed().await?;
                    let selected = result.num_rows() as u64;
                    if let Some(returned) = caller.returned() {
                        *admitted.lock() = Some(returned.admit(&result.schema(), &[result])?);
                    }
                    let write_all = move |engine: Self| {
                        let all = async move {
                            let mut changed = 0;
                            for write in writes {
                                changed = engine.write_held(&write, caller).boxed().await?;
                            }
                            Ok::<u64, Error>(changed)
                        };
                        all.boxed()
                    };
                    let changed = engine.checking_keys_after(caller, Box::new(write_all)).boxed().await?;
                    Ok::<u64, Error>(if parts.last().is_some_and(|main| main.writes) { changed } else { selected })
                };
                steps.boxed()
            };
            let count = self.atomically(caller, steps).await?;
            if let Some((returned, rows)) = caller.returned().zip(admitted.lock().take()) {
                returned.add(rows);
            }
            Ok(count)
        })
    }

    /// The result of the last part, and the writes of all.
    async fn compute_parts(
        &self,
        parts: &[Part],
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> Result<(RecordBatch, Vec<HeldWrite>)> {
        let held = Arc::<Held>::default();
        let (engine, mut bytes) = (self.holding(&held), 0);
        for part in parts {
            let result = if part.writes {
                let returned = Arc::new(sink());
                let caller = caller.unnamed().returning(Some(Arc::clone(&returned)));
                engine.run_update(&part.sql, parameters.cloned(), &caller).boxed().await.map_err(|e| part.locate(e))?;
                check_overlap(part, &held.writes.lock())?;
                returned.take(Arc::new(Schema::empty()))?
            } else {
                caller.unless_gone(engine.select_part(part, parameters).map_err(|e| part.locate(e)).boxed()).await?
            };
            count_bytes(&mut bytes, &result)?;
            held.results.lock().push(result);
        }
        let result = held.results.lock().pop().ok_or_else(|| Error::internal("a statement has no part"))?;
        let writes = std::mem::take(&mut *held.writes.lock());
        Ok((result, writes))
    }

    async fn query_of(&self, part: &Part) -> Result<DfStatement> {
        match self.parsed(&part.sql).await? {
            Statement::Query(query) => Ok(query),
            _ => Err(Error::invalid("WITH must be followed by a query, INSERT, UPDATE, DELETE or MERGE")),
        }
    }

    async fn select_part(&self, part: &Part, parameters: Option<&RecordBatch>) -> Result<RecordBatch> {
        let query = &self.query_of(part).await?;
        self.attempts(|_, attempt| async move {
            let plan = attempt.logical(query.clone(), parameters).await?;
            let schema = attempt.announced(&plan)?;
            let (mut stream, mut batches, mut bytes) = (Box::pin(attempt.stream(plan)).await?, Vec::new(), 0);
            while let Some(batch) = stream.try_next().await? {
                count_bytes(&mut bytes, &batch)?;
                batches.push(batch);
            }
            Ok(sink().admit(&schema, &batches)?)
        })
        .await
    }

    async fn write_held(&self, write: &HeldWrite, caller: &Caller) -> Result<u64> {
        self.attempts(|state, attempt| async move {
            let table = state.tables.get(&write.table).ok_or_else(|| Error::internal("a snapshot has lost a table"))?;
            Box::pin(self.write_rows(&attempt, (&state, table), write.rows.clone(), write.kind, &caller.unnamed()))
                .await
        })
        .await
    }
}

/// For rows that are not sent to the client as they are.
fn sink() -> ReturnedRows {
    ReturnedRows::new(usize::MAX)
}

fn count_bytes(bytes: &mut usize, batch: &RecordBatch) -> Result<()> {
    *bytes += encoded_bytes(batch);
    if *bytes > MAX_RETURNED_BYTES {
        return Err(too_large(format!(
            "the results of a statement with DML in WITH may have {} MiB; nothing was changed",
            MAX_RETURNED_BYTES >> 20
        )));
    }
    Ok(())
}

/// Refuses a part that could change the same stored row as an earlier one.
fn check_overlap(part: &Part, writes: &[HeldWrite]) -> Result<()> {
    match writes {
        [earlier @ .., last] if !part.only_adds && earlier.iter().any(|write| write.table == last.table) => {
            Err(Error::unsupported("after a WITH query has changed a table, only a plain INSERT can change it again"))
        }
        _ => Ok(()),
    }
}
