//! Rows for a table that their transaction has altered. They are written in the columns of its draft, under the new constraints.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{CONSTRAINTS, ClusterState, Schema, Table, drafts::Source};
use ancho_core::{
    alter::is_working_name,
    error::{Error, Result},
    table_options::ON_CONFLICT,
};
use ancho_exec::plan::changes::{UpdateForm, WriteForm};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema as Columns, SchemaRef},
};
use datafusion::{
    common::ScalarValue,
    error::Result as DfResult,
    execution::SendableRecordBatchStream,
    logical_expr::{Expr, LogicalPlan, Projection, lit},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::StreamExt;

use super::text;
use super::{expressions::nullable, fitting::Fitting, generated::input_schema, in_columns};

/// The stored name of each column.
type Names = BTreeMap<String, String>;

/// Turns a write of an altered table into one of the stored table.
#[derive(Debug)]
pub(crate) struct Translation<'a> {
    altered: &'a Table,
    /// The stored table, with the constraints and generated columns of the altered one.
    pub(crate) stored: Table,
    /// For each stored column, its position in the altered table. The commit drops the others.
    positions: Vec<Option<usize>>,
    names: Names,
}

/// The way back from the stored columns to those of the altered table.
#[derive(Debug)]
pub(crate) struct NewColumns {
    schema: SchemaRef,
    /// The stored position of each.
    sources: Vec<usize>,
}

impl NewColumns {
    pub(crate) fn of(&self, stored: &RecordBatch) -> Result<RecordBatch> {
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), stored.project(&self.sources)?.columns().to_vec())?)
    }
}

impl<'a> Translation<'a> {
    /// `None` unless the transaction that sees `state` has altered the table.
    pub(crate) fn of(state: &ClusterState, altered: &'a Table, form: WriteForm) -> Result<Option<Box<Self>>> {
        let Some(draft) = state.draft(altered.id) else { return Ok(None) };
        let mut stored = draft.staged(altered);
        let (mut positions, mut names) = (vec![None; stored.schema.0.fields().len()], Names::new());
        if form == WriteForm::Deletes {
            // Deleting rows violates no constraint.
            stored.params.remove(CONSTRAINTS);
            return Ok(Some(Box::new(Self { altered, stored, positions, names })));
        }
        if !draft.holds_rows(altered) {
            return Err(Error::internal(format!(
                "table {} was not prepared for rows in its new columns",
                altered.name
            )));
        }
        for (position, (source, field)) in draft.sources().zip(altered.schema.0.fields()).enumerate() {
            if let Source::Stored(index) = source {
                positions[index] = Some(position);
                names.insert(field.name().clone(), stored.schema.0.field(index).name().clone());
            }
        }
        carry_rules(altered, &names, &mut stored)?;
        stored.params.remove(ON_CONFLICT);
        stored.params.extend(altered.params.get(ON_CONFLICT).map(|action| (ON_CONFLICT.to_owned(), action.clone())));
        Ok(Some(Box::new(Self { altered, stored, positions, names })))
    }

    /// The stored table with just the columns of the altered one, in their order: for computing their values.
    pub(crate) fn in_new_order(&self) -> Table {
        let renamed = |field: &Arc<Field>| Field::clone(field).with_name(stored_name(&self.names, field.name()));
        let fields: Vec<Field> = self.altered.schema.0.fields().iter().map(renamed).collect();
        Table { schema: Schema(Arc::new(Columns::new(fields))), ..self.stored.clone() }
    }

    pub(crate) fn reversed(&self) -> NewColumns {
        let fields = self.altered.schema.0.fields();
        let source = |position: usize| self.positions.iter().position(|found| *found == Some(position));
        NewColumns { schema: nullable(fields), sources: (0..fields.len()).filter_map(source).collect() }
    }

    /// The input of a write in the stored columns.
    pub(crate) fn plan(&self, input: LogicalPlan, form: WriteForm) -> Result<LogicalPlan> {
        if form == WriteForm::Deletes {
            return Ok(input);
        }
        if form == WriteForm::Changes && UpdateForm::of(input.schema().fields()).is_some() {
            let renamed = input.schema().columns().into_iter().map(|column| {
                let name = stored_name(&self.names, &column.name);
                Expr::Column(column).alias(name)
            });
            return Ok(LogicalPlan::Projection(Projection::try_new(renamed.collect(), Arc::new(input))?));
        }
        let (wanted, own) = (form.input(&self.altered.schema.0), self.altered.schema.0.fields().len());
        let input = in_columns(input, &self.altered.name.shown(), &wanted)?;
        let (given, mut columns) = (input.schema().columns(), Vec::new());
        for (position, field) in self.positions.iter().zip(self.stored.schema.0.fields()) {
            let value = match position {
                Some(position) => Expr::Column(given[*position].clone()),
                None => lit(placeholder(field)?),
            };
            columns.push(value.alias(field.name()));
        }
        let rest = given.into_iter().zip(&wanted).skip(own);
        columns.extend(rest.map(|(column, field)| Expr::Column(column).alias(field.name())));
        Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(input))?))
    }

    /// The same for a client's rows, whose columns are matched by name.
    pub(crate) fn stream(&self, rows: SendableRecordBatchStream) -> Result<SendableRecordBatchStream> {
        let fitting = Fitting::new(&self.altered.name.shown(), &rows.schema(), &input_schema(self.altered)?)?;
        let (schema, positions) = (input_schema(&self.stored)?, self.positions.clone());
        let announced = Arc::clone(&schema);
        let stored = rows.map(move |batch| -> DfResult<RecordBatch> {
            let (batch, mut columns) = (fitting.fit(&batch?)?, Vec::new());
            for (position, field) in positions.iter().zip(schema.fields()) {
                columns.push(match position {
                    Some(position) => Arc::clone(batch.column(*position)),
                    None => placeholder(field)?.to_array_of_size(batch.num_rows())?,
                });
            }
            Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(announced, stored)))
    }

    /// Gives the columns in an error the names that the client knows.
    pub(crate) fn reword(&self, error: &mut Error) {
        for (name, working) in self.names.iter().filter(|(_, stored)| is_working_name(stored)) {
            error.message = error.message.replace(working, name);
        }
    }
}

fn stored_name(names: &Names, column: &str) -> String {
    names.get(column).map_or(column, String::as_str).to_owned()
}

/// A value for a column that the commit drops.
fn placeholder(field: &Field) -> DfResult<ScalarValue> {
    if field.is_nullable() {
        ScalarValue::try_from(field.data_type())
    } else {
        ScalarValue::new_default(field.data_type())
    }
}

/// Gives `stored` what a write of `altered` enforces and computes. Defaults are in the rows by then.
fn carry_rules(altered: &Table, names: &Names, stored: &mut Table) -> Result<()> {
    let rename = |columns: &mut Vec<String>| columns.iter_mut().for_each(|name| *name = stored_name(names, name));
    let (mut constraints, mut generation) = (altered.constraints()?, altered.generation()?);
    constraints.defaults.clear();
    constraints.indexes.clear();
    constraints.details = Default::default();
    for constraint in constraints.named.values_mut() {
        constraint.check = constraint.check.as_deref().map(|sql| text::with_names(sql, names)).transpose()?;
        rename(&mut constraint.columns);
    }
    for generated in generation.expressions.values_mut() {
        generated.sql = text::with_names(&generated.sql, names)?;
        rename(&mut generated.columns);
    }
    generation.identities = with_stored_keys(names, generation.identities);
    generation.expressions = with_stored_keys(names, generation.expressions);
    generation.sequences = with_stored_keys(names, generation.sequences);
    constraints.store(&mut stored.params)?;
    generation.store(&mut stored.params)
}

fn with_stored_keys<T>(names: &Names, by_column: BTreeMap<String, T>) -> BTreeMap<String, T> {
    by_column.into_iter().map(|(name, value)| (stored_name(names, &name), value)).collect()
}
