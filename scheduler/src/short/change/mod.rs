//! The short path of `UPDATE` and `DELETE` by primary key: a look-up finds the rows and their IDs, and a small write
//! changes them.
//!
//! It tries once. After a conflict or any other failure before the commit, the ordinary path runs the statement.
//!
//! * `template` – what the planner makes of a shape
mod template;

use std::sync::Arc;

use ancho_control::{
    raft::submit::in_statement,
    state::{ClusterState, Table},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::PartitionId,
    sql_text::{List, Shape, Text},
    trace::Span,
};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{PreparedStatement, StatementKind},
    session::Isolation,
    split::encoded_bytes,
};
use ancho_planner::{catalog::federation::writable, lookup::ChangedKeys};
use ancho_proto::v1::{GetLookup, GetResult};
use arrow::{
    array::RecordBatch,
    compute::concat_batches,
    datatypes::{Field, Schema},
};
use datafusion::common::ScalarValue;
use futures::FutureExt;

use self::template::Template;
use super::{
    Runner,
    lookup::{Lookups, MAX_LIGHT_BYTES, declined, target},
    values::Values,
};
use crate::{
    context::Engine,
    write::{WriteKind, asked_by, expressions::nullable, serializable::Reads, stream_of, unknown_outcome},
};

/// The keys of a statement with more bytes of text and parameters are worked on by the compute runtime.
const MAX_LIGHT_STATEMENT_BYTES: usize = 8 << 10;

/// One run of a template on the state that it was checked on.
struct Run {
    template: Arc<Template>,
    state: Arc<ClusterState>,
    table: Arc<Table>,
    values: Vec<ScalarValue>,
    keys: ChangedKeys,
}

/// Announces a statement. `None` for the ordinary path.
pub(super) async fn prepare(
    runner: &Runner,
    context: &RequestContext,
    shape: &Shape,
) -> Result<Option<PreparedStatement>> {
    // The template has the type of an item, not that of the list.
    if shape.list.as_ref().is_some_and(List::is_bound) {
        return Ok(None);
    }
    let found = context.before_deadline(Template::of(runner, context, shape)).await?;
    Ok(found.and_then(|(template, _)| {
        Values::of_literals(shape, &template.parameters)?;
        let parameters = Arc::new(Schema::new(template.parameters.fields().get(..shape.placeholders)?.to_vec()));
        Some(PreparedStatement { schema: Arc::new(Schema::empty()), parameters, kind: StatementKind::Update })
    }))
}

/// Runs a statement with at most one bound row. `None` for the ordinary path: then nothing was changed.
pub(super) async fn run(
    runner: &Runner,
    lookups: &Lookups,
    sql: &Text,
    parameters: Option<&RecordBatch>,
    caller: &Caller,
) -> Option<Result<i64>> {
    let shape = sql.shape()?;
    if parameters.map_or(0, RecordBatch::num_columns) != shape.placeholders
        || parameters.is_some_and(|row| row.num_rows() != 1)
    {
        return None;
    }
    let (template, state) = match caller.unless_gone(Template::of(runner, caller.context(), shape)).await {
        Ok(found) => found?,
        Err(error) => return Some(Err(error)),
    };
    if caller.may_repeat() && state.written.find(caller.request()).is_some() {
        return None;
    }
    let (run, requests) = if sql.len() + parameters.map_or(0, encoded_bytes) <= MAX_LIGHT_STATEMENT_BYTES {
        Run::new(template, state, shape, parameters)?
    } else {
        let (sql, parameters) = (sql.clone(), parameters.cloned());
        let work =
            async move { Ok(sql.shape().and_then(|shape| Run::new(template, state, shape, parameters.as_ref()))) };
        runner.compute.run(work).await.ok()??
    };
    let found = {
        let _span = Span::child("execute");
        let mut asked = Vec::with_capacity(requests.len());
        for request in requests {
            // Row IDs must be those of the primary, which may have compacted before its followers.
            let partition = run.table.partitions.get(&PartitionId(request.partition_id))?;
            asked.push((run.state.serving_primary(partition)?, request));
        }
        match caller.unless_gone(lookups.get(asked).map(Ok::<_, Error>)).await {
            Ok(found) => found?,
            Err(error) => return Some(Err(error)),
        }
    };
    let bytes: usize = found.iter().map(|result| result.rows.as_ref().map_or(0, |rows| rows.len())).sum();
    let is_light = bytes <= MAX_LIGHT_BYTES && run.template.plan.steps.are_light() && !run.template.has_constraints;
    let write = run.write(Arc::clone(&runner.engine), found, caller.clone());
    let write = in_statement(caller.gone_token(), write.boxed());
    let written = match is_light {
        true => write.await?,
        false => match runner.compute.run(async move { Ok(write.await) }).await {
            Ok(written) => written?,
            Err(error) => Err(unknown_outcome(&asked_by(caller, 0), &error)),
        },
    };
    match written {
        Err(error) if matches!(error.kind, ErrorKind::Unknown | ErrorKind::Cancelled | ErrorKind::Deadline) => {
            Some(Err(error))
        }
        other => declined(other).map(|rows| Ok(i64::try_from(rows).unwrap_or(i64::MAX))),
    }
}

impl Run {
    /// The run, and its look-ups.
    fn new(
        template: Arc<Template>,
        state: Arc<ClusterState>,
        shape: &Shape,
        parameters: Option<&RecordBatch>,
    ) -> Option<(Self, Vec<GetLookup>)> {
        let table = writable(&state, &template.table).ok()?;
        let Values { all: values, items } = Values::of(shape, parameters, &template.parameters)?;
        let keys = template.plan.keys(&values, &items)?;
        let mut requests = Vec::new();
        for (partition, keys) in template.plan.split(&table, &keys)? {
            if partition.version > 0 {
                requests.push(template.plan.scan.shape.request(target(partition), &keys).ok()?);
            }
        }
        Some((Self { template, state, table, values, keys }, requests))
    }

    /// Changes the rows that the owners have found.
    async fn write(self, engine: Arc<Engine>, found: Vec<GetResult>, caller: Caller) -> Option<Result<u64>> {
        let rows = self.changes(&found)?;
        if let Some(check) = &self.template.check {
            // The ordinary path reports a row that fails.
            let fields = self.table.schema.0.fields();
            let new = RecordBatch::try_new(nullable(fields), rows.columns().get(..fields.len())?.to_vec()).ok()?;
            check.accepts(&new).then_some(())?;
        }
        let is_serializable = caller.context().settings.isolation.is_none_or(|level| level == Isolation::Serializable);
        let set = match is_serializable && rows.num_rows() > 0 {
            true => Arc::new(self.template.plan.reads(&self.table, &self.keys, rows.num_rows())?),
            false => Arc::default(),
        };
        let writer = Box::new(engine.writer().with_reads(Some(Arc::new(Reads::new(set, false)))));
        let kind = WriteKind::Change(self.template.form);
        let write = writer.write_changes((&*self.state, &*self.table), kind, stream_of(rows), &caller);
        Some(write.boxed().await)
    }

    /// The input of the write.
    fn changes(&self, found: &[GetResult]) -> Option<RecordBatch> {
        let plan = &self.template.plan;
        let stored = found.iter().map(|result| declined(plan.scan.shape.rows(result))?).collect::<Option<Vec<_>>>()?;
        let stored = concat_batches(plan.scan.shape.schema(), &stored).ok()?;
        let wanted = self.template.form.input(&self.table.schema.0);
        let Some(rows) = declined(plan.steps.run(stored, &self.values).map_err(Into::into))? else {
            return (!plan.checks_values).then(|| RecordBatch::new_empty(nullable(&wanted)));
        };
        // Steps keep no names. Types are left to the write, as those of any plan are.
        let named = wanted.iter().zip(rows.columns());
        let fields: Vec<Field> =
            named.map(|(field, values)| Field::new(field.name(), values.data_type().clone(), true)).collect();
        RecordBatch::try_new(Arc::new(Schema::new(fields)), rows.columns().to_vec()).ok()
    }
}
