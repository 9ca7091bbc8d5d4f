//! Computes identity and generated columns for the rows of a write that pass through the scheduler.
//!
//! NULL in an identity column stands for its next value. A generated column is computed whatever the row has in it.
use std::sync::Arc;

use ancho_control::state::{ClusterState, FoundSequence, Table, definitions::is_pending_schema, is_internal_schema};
use ancho_core::error::{Condition, Error, Result};
use ancho_exec::plan::row_checks::GeneratedColumns;
use ancho_frontend::caller::Caller;
use ancho_planner::options::PlanOptions;
use arrow::{
    array::{Array, ArrayRef, Int64Array, RecordBatch},
    compute::{cast, is_null, kernels::zip::zip},
    datatypes::{Field, Schema, SchemaRef},
    error::ArrowError,
};
use datafusion::{execution::SessionState, logical_expr::Projection};
use futures::{FutureExt, future::BoxFuture};

use super::{
    WriteKind, Writer,
    draws::Origin,
    expressions::{Evaluator, assigned_to, nullable},
    sequences::{Purpose, farthest},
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
    /// `None` if it was dropped with the table that it belonged to.
    sequence: Option<FoundSequence>,
    /// The sequence passes the values that the rows bring.
    skips_given: bool,
}

/// Completes the rows of one write.
#[derive(Debug)]
pub(crate) struct Generator {
    writer: Writer,
    /// The definitions that the statement sees.
    view: Arc<ClusterState>,
    table: Table,
    identities: Vec<IdentityColumn>,
    pub(super) expressions: GeneratedColumns,
}

impl Writer {
    /// `None` if the table has no such column.
    pub(crate) async fn generator(
        &self,
        view: &Arc<ClusterState>,
        table: &Table,
        kind: WriteKind<'_>,
    ) -> Result<Option<Box<Generator>>> {
        if !table.generates() {
            return Ok(None);
        }
        let mut identities = Vec::new();
        // A copy that the cluster makes for itself would repeat the values of the table's own sequence.
        if !is_internal_schema(&table.name.schema) || is_pending_schema(&table.name.schema) {
            for (name, identity) in table.generation()?.identities {
                let index = table.schema.0.index_of(&name).map_err(failed)?;
                let sequence = view.sequence_of(table, &name);
                let skips_given = kind.overwrites() || kind.fills() || table.skips_given_values(&name, &identity);
                identities.push(IdentityColumn { index, name, sequence, skips_given });
            }
        }
        let (declared, mut expressions) = (expressions(table)?, GeneratedColumns::default());
        if !declared.is_empty() {
            // Not the statement's session, whose settings must not change a stored value.
            let (session, _running) = self.sessions()?.open(view, PlanOptions::default())?;
            let values = Box::pin(planned(&session, &table.schema.0, &declared)).await?;
            expressions.0 = declared.iter().map(|(index, _)| *index).zip(Evaluator::new(&session, values)?.0).collect();
        }
        let (writer, view, table) = (self.clone(), Arc::clone(view), table.clone());
        Ok(Some(Box::new(Generator { writer, view, table, identities, expressions })))
    }
}

impl Generator {
    /// Only a scheduler can draw their values.
    pub(super) fn has_identities(&self) -> bool {
        !self.identities.is_empty()
    }

    /// Completes rows that begin with the table's columns. Doing it again changes nothing.
    pub(crate) fn complete<'a>(
        &'a self,
        rows: &'a RecordBatch,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<RecordBatch>> {
        Box::pin(async move {
            let (schema, mut columns) = (nullable(rows.schema_ref().fields()), rows.columns().to_vec());
            for identity in &self.identities {
                let numbered = self.numbered(identity, rows.column(identity.index), caller).await?;
                columns[identity.index] = numbered;
            }
            self.expressions.compute(&RecordBatch::try_new(schema, columns).map_err(failed)?)
        })
    }

    /// `given` with the next values of the sequence in the place of its NULLs.
    async fn numbered(&self, column: &IdentityColumn, given: &ArrayRef, caller: &Caller) -> Result<ArrayRef> {
        let (table, draws) = (&self.table, self.writer.draws.as_deref());
        let count = u32::try_from(given.null_count()).map_err(|_| Error::internal("a batch has too many rows"))?;
        let Some(found) = &column.sequence else {
            let text = format!("the sequence of column {} no longer exists; set another default", column.name);
            return if count == 0 { Ok(Arc::clone(given)) } else { Err(Error::not_found(text)) };
        };
        let sequence = &found.options;
        let past = if column.skips_given { farthest(sequence, given)? } else { None };
        let version = column.skips_given.then_some(table.version);
        let origin = Origin { table: table.id, schema_version: table.schema_version, column: column.index, version };
        let mut values = draws.map(|draws| draws.reuse(origin, sequence, past, count)).unwrap_or_default();
        let missing = count - u32::try_from(values.len()).unwrap_or(count);
        if let Some(first) = self.writer.draw((&self.view, found), missing, past, Purpose::Rows(table)).await? {
            values.extend((0..missing).filter_map(|steps| sequence.after(first, steps)));
            if let Some(draws) = draws {
                draws.record(origin, first, missing);
            }
        }
        let Some(last) = values.last().copied() else { return Ok(Arc::clone(given)) };
        if let Some(session) = &caller.context().session {
            session.note_value(found.id, last, true);
        }
        let mut drawn = values.into_iter();
        let values: Int64Array =
            (0..given.len()).map(|row| if given.is_null(row) { drawn.next() } else { None }).collect();
        let narrowed = cast(&values, given.data_type()).map_err(failed)?;
        if narrowed.null_count() > values.null_count() {
            let text = format!("the next value of sequence {} does not fit column {}", found.name, column.name);
            return Err(Error::out_of_range(text).with(Condition::NumberOutOfRange));
        }
        if let Some(draws) = draws {
            draws.note_rows(found.id, values);
        }
        zip(&is_null(given).map_err(failed)?, &narrowed, given).map_err(failed)
    }
}

fn failed(error: ArrowError) -> Error {
    Error::internal(format!("computing generated columns: {error}"))
}
