//! Computes identity and generated columns for the rows of a write that pass through the scheduler.
//!
//! NULL in an identity column stands for its next value. A generated column is computed whatever the row has in it.
use std::sync::Arc;

use ancho_common::{
    error::{Error, ErrorKind, Result},
    plan::row_checks::GeneratedColumns,
};
use ancho_control::{
    raft::submit::propose,
    state::{Command, Draw, Outcome, Sequence, Table, definitions::is_pending_schema, is_internal_schema},
};
use ancho_planner::{attempt::Attempt, catalog::table::AnchoTable, options::PlanOptions};
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch},
    compute::{cast, is_null, kernels::zip::zip},
    datatypes::{DataType, Field, Int64Type, Schema, SchemaRef},
    error::ArrowError,
};
use datafusion::{
    datasource::provider_as_source,
    execution::SessionState,
    functions_aggregate::expr_fn::{max, min},
    logical_expr::{Expr, LogicalPlanBuilder, Projection, lit, try_cast},
    prelude::ident,
};
use futures::{FutureExt, future::BoxFuture};

use super::{
    WriteKind, Writer,
    draws::Origin,
    expressions::{Evaluator, assigned_to, nullable},
};

/// The columns of rows on their way to a table: those that are still to be computed allow NULL.
pub(crate) fn input_schema(table: &Table) -> Result<SchemaRef> {
    if !table.generates() {
        return Ok(Arc::clone(&table.schema.0));
    }
    let (generation, fields) = (table.generation()?, table.schema.0.fields().iter());
    let fields =
        fields.map(|field| Field::clone(field).with_nullable(field.is_nullable() || generation.has(field.name())));
    Ok(Arc::new(Schema::new(fields.collect::<Vec<_>>())))
}

/// Plans expressions over a row, each in the type and with the name of the column at its position.
pub(crate) async fn planned(session: &SessionState, columns: &Schema, all: &[(usize, String)]) -> Result<Projection> {
    let all: Vec<(&Field, &str)> = all.iter().map(|(index, sql)| (columns.field(*index), sql.as_str())).collect();
    assigned_to(session, columns, &all).boxed().await
}

/// The positions and expressions of a table's generated columns.
pub(crate) fn expressions(table: &Table) -> Result<Vec<(usize, String)>> {
    let (mut all, fields) = (table.generation()?.expressions, table.schema.0.fields().iter().enumerate());
    Ok(fields.filter_map(|(index, field)| Some((index, all.remove(field.name())?.sql))).collect())
}

#[derive(Debug)]
struct IdentityColumn {
    index: usize,
    name: String,
    sequence: Sequence,
    /// The sequence passes the values that the rows bring.
    skips_given: bool,
}

/// Completes the rows of one write.
#[derive(Debug)]
pub(crate) struct Generator {
    writer: Writer,
    table: Table,
    identities: Vec<IdentityColumn>,
    pub(super) expressions: GeneratedColumns,
}

impl Writer {
    /// `None` if the table has no such column.
    pub(crate) async fn generator(&self, table: &Table, kind: WriteKind<'_>) -> Result<Option<Box<Generator>>> {
        if !table.generates() {
            return Ok(None);
        }
        let mut identities = Vec::new();
        // A copy that the cluster makes for itself would repeat the values of the table's own sequence.
        if !is_internal_schema(&table.name.schema) || is_pending_schema(&table.name.schema) {
            for (name, identity) in table.generation()?.identities {
                let index = table.schema.0.index_of(&name).map_err(failed)?;
                let skips_given = kind.overwrites() || kind.fills() || table.skips_given_values(&name, &identity);
                identities.push(IdentityColumn { index, sequence: table.sequence(&name)?, name, skips_given });
            }
        }
        let (declared, mut expressions) = (expressions(table)?, GeneratedColumns::default());
        if !declared.is_empty() {
            // Not the statement's session, whose settings must not change a stored value.
            let (session, _running) = self.sessions()?.open(&self.node.state(), PlanOptions::default())?;
            let values = Box::pin(planned(&session, &table.schema.0, &declared)).await?;
            expressions.0 = declared.iter().map(|(index, _)| *index).zip(Evaluator::new(&session, values)?.0).collect();
        }
        Ok(Some(Box::new(Generator { writer: self.clone(), table: table.clone(), identities, expressions })))
    }
}

impl Generator {
    /// Only a scheduler can draw their values.
    pub(super) fn has_identities(&self) -> bool {
        !self.identities.is_empty()
    }

    /// Completes rows that begin with the table's columns. Doing it again changes nothing.
    pub(crate) fn complete<'a>(&'a self, rows: &'a RecordBatch) -> BoxFuture<'a, Result<RecordBatch>> {
        Box::pin(async move {
            let (schema, mut columns) = (nullable(rows.schema_ref().fields()), rows.columns().to_vec());
            for identity in &self.identities {
                let numbered = self.numbered(identity, rows.column(identity.index)).await?;
                columns[identity.index] = numbered;
            }
            self.expressions.compute(&RecordBatch::try_new(schema, columns).map_err(failed)?)
        })
    }

    /// `given` with the next values of the sequence in the place of its NULLs.
    async fn numbered(&self, column: &IdentityColumn, given: &ArrayRef) -> Result<ArrayRef> {
        let (table, sequence, draws) = (&self.table, &column.sequence, self.writer.draws.as_deref());
        let count = u32::try_from(given.null_count()).map_err(|_| Error::internal("a batch has too many rows"))?;
        let past = if column.skips_given { farthest(sequence, given)? } else { None };
        let version = column.skips_given.then_some(table.version);
        let origin = Origin { table: table.id, schema_version: table.schema_version, column: column.index, version };
        let mut values = draws.map(|draws| draws.reuse(origin, sequence, past, count)).unwrap_or_default();
        let missing = count - u32::try_from(values.len()).unwrap_or(count);
        if let Some(first) = self.draw(column, missing, past).await? {
            values.extend((0..missing).filter_map(|steps| sequence.after(first, steps)));
            if let Some(draws) = draws {
                draws.record(origin, first, missing);
            }
        }
        if values.is_empty() {
            return Ok(Arc::clone(given));
        }
        let mut drawn = values.into_iter();
        let values: Int64Array =
            (0..given.len()).map(|row| if given.is_null(row) { drawn.next() } else { None }).collect();
        let values = cast(&values, given.data_type()).map_err(failed)?;
        zip(&is_null(given).map_err(failed)?, &values, given).map_err(failed)
    }

    /// Moves the sequence beyond `past`, and takes `count` values from it. Returns the first, if any.
    async fn draw(&self, column: &IdentityColumn, count: u32, mut past: Option<i64>) -> Result<Option<i64>> {
        let (node, table, sequence) = (&self.writer.node, &self.table, &column.sequence);
        if count == 0 && past.is_none_or(|value| node.state().has_sequence_passed(table, &column.name, value)) {
            return Ok(None);
        }
        let verifies = !node.state().is_sequence_verified(table.id, &column.name);
        if verifies {
            let stored = Box::pin(self.farthest_stored(column)).await?;
            past = sequence.farthest(past.into_iter().chain(stored));
        }
        let (column, schema_version) = (column.name.clone(), table.schema_version);
        let draw = Draw { table: table.id, schema_version, column, count, past, verifies };
        match Box::pin(propose(node, Command::Draw(draw))).await {
            Ok(Outcome::Drawn { first }) => Ok(Some(first)),
            Ok(_) => Ok(None),
            // At worst values are skipped. No row is written yet, so the statement can run again.
            Err(error) if error.kind == ErrorKind::Unknown => {
                Err(Error::unavailable(format!("no identity values could be drawn: {}", error.message)))
            }
            Err(error) => Err(error),
        }
    }

    async fn farthest_stored(&self, column: &IdentityColumn) -> Result<Option<i64>> {
        let (state, sequence) = (self.writer.node.linearizable().await?, &column.sequence);
        // If the table was dropped or altered, the draw is refused.
        let table = state.tables.get(&self.table.id).filter(|now| now.schema_version == self.table.schema_version);
        let Some(table) = table.filter(|table| table.rows() > 0) else { return Ok(None) };
        let value = try_cast(ident(&column.name), DataType::Int64);
        let plan =
            LogicalPlanBuilder::scan("stored", provider_as_source(Arc::new(AnchoTable::new(Arc::clone(table)))), None)?
                .filter(value.clone().between(lit(sequence.min), lit(sequence.max)))?
                .aggregate(Vec::<Expr>::new(), [if sequence.increment > 0 { max(value) } else { min(value) }])?
                .build()?;
        let mut options = PlanOptions::default();
        let found = loop {
            let (session, running) = self.writer.sessions()?.open(&state, options)?;
            let attempt = Box::new(Attempt::new(session, running));
            let found = attempt.collect(plan.clone()).await;
            match found {
                Ok(found) => break found,
                Err(failure) => {
                    options = failure.replan.and_then(|replan| replan.next(options)).ok_or(failure.error)?
                }
            }
        };
        found.iter().find(|rows| rows.num_rows() > 0).map_or(Ok(None), |rows| farthest(sequence, rows.column(0)))
    }
}

fn farthest(sequence: &Sequence, values: &ArrayRef) -> Result<Option<i64>> {
    let values = cast(values, &DataType::Int64).map_err(failed)?;
    Ok(sequence.farthest(values.as_primitive::<Int64Type>().iter().flatten()))
}

fn failed(error: ArrowError) -> Error {
    Error::internal(format!("computing generated columns: {error}"))
}
