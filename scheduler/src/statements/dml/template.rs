//! Turns the values of the parameters of `INSERT … VALUES` into rows of its table, column by column and without a plan.
//!
//! The casts are planned in a session, once for each pair of types, so they mean what they mean in any statement.
use std::sync::Arc;

use ancho_control::state::TableName;
use ancho_core::{dialect::SqlDialect, error::Result, text_types::normalized};
use ancho_sql::dialect::assigned;
use arrow::{
    array::{Array, ArrayRef, RecordBatch, RecordBatchOptions},
    compute::interleave,
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::{
    common::DFSchema,
    datasource::provider_as_source,
    execution::SessionState,
    logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Projection, Volatility, expr::Alias},
    prelude::ident,
};
use parking_lot::RwLock;

use super::{
    generated::{Overriding, refuses_null},
    run::Write,
};
use crate::{
    statements::prepare::parameter_schema,
    write::{
        WriteKind,
        expressions::{CLOCKS, Evaluator, table_of},
        generated::input_schema,
    },
};

/// Most casts that one template keeps.
const MAX_CASTS: usize = 256;
/// The column that a cast reads.
const VALUE: &str = "value";

/// Why a template gave no rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Miss {
    /// It has to plan a cast or to read the clock.
    NeedsSession,
    /// A value does not fit. The ordinary path says why.
    Unfit,
}

/// Where a value comes from, by index.
#[derive(Debug, Clone, Copy)]
enum Cell {
    Parameter(usize),
    Constant(usize),
}

/// The values that depend on no parameter, defaults included.
#[derive(Debug)]
enum Constants {
    None,
    Ready(Evaluator),
    /// Planning puts the time into them.
    Timed(Box<Projection>),
}

#[derive(Debug)]
struct KnownCast {
    from: DataType,
    to: DataType,
    /// `None` if there is no such cast.
    evaluator: Option<Arc<Evaluator>>,
}

/// The rows of an `INSERT` as a function of its parameters.
#[derive(Debug)]
pub(crate) struct RowTemplate {
    pub(crate) table: TableName,
    /// As preparing the statement announces them.
    pub(crate) parameters: SchemaRef,
    schema: SchemaRef,
    /// For each row of the list, one for each column of the table.
    cells: Vec<Vec<Cell>>,
    /// The type of the column that each parameter goes into.
    targets: Vec<DataType>,
    /// The parameters of identity columns that refuse NULL.
    identities: Vec<usize>,
    constants: Constants,
    casts: RwLock<Vec<KnownCast>>,
}

impl RowTemplate {
    /// For a write that was planned without values. `None` unless it adds a list of bare parameters and constants.
    pub(crate) fn of(session: &SessionState, write: &Write) -> Option<Self> {
        if write.kind != WriteKind::Append || write.returning.is_some() {
            return None;
        }
        let schema = input_schema(&write.table).ok()?;
        let (generation, mut identities) = (write.table.generation().ok()?, Vec::new());
        let parameters = parameter_schema(&write.rows).ok()?;
        let mut targets: Vec<Option<DataType>> = vec![None; parameters.fields().len()];
        let (mut cells, mut constants, mut reads_clock) = (Vec::new(), Vec::new(), false);
        for values in listed(&write.rows)? {
            let mut row = Vec::with_capacity(values.len());
            for (value, field) in values.into_iter().zip(schema.fields()) {
                row.push(if let Expr::Placeholder(parameter) = &value {
                    let index = parameter.id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?;
                    *targets.get_mut(index)? = Some(field.data_type().clone());
                    if refuses_null(&generation, field.name(), Some(Overriding::Nothing)) {
                        identities.push(index);
                    }
                    Cell::Parameter(index)
                } else {
                    reads_clock |= constant_reads_clock(&value)?;
                    let index = constants.len();
                    let value = value.cast_to(field.data_type(), &DFSchema::empty()).ok()?;
                    constants.push(value.alias(format!("constant_{index}")));
                    Cell::Constant(index)
                });
            }
            if row.len() != schema.fields().len() {
                return None;
            }
            cells.push(row);
        }
        let constants = if constants.is_empty() {
            Constants::None
        } else {
            let projection = Projection::try_new(constants, input(&DataType::Boolean).ok()?).ok()?;
            match reads_clock {
                true => Constants::Timed(Box::new(projection)),
                false => Constants::Ready(Evaluator::new(session, projection).ok()?),
            }
        };
        let (table, targets) = (write.table.name.clone(), targets.into_iter().collect::<Option<_>>()?);
        Some(Self { table, parameters, schema, cells, targets, identities, constants, casts: RwLock::default() })
    }

    /// Whether a client's values can be the first parameters. In a list of several rows, the ordinary path looks for a
    /// common type if they have others than the announced ones.
    pub(crate) fn takes(&self, bound: &RecordBatch) -> bool {
        let mut pairs = bound.columns().iter().zip(self.parameters.fields());
        self.cells.len() == 1 || pairs.all(|(given, wanted)| given.data_type() == wanted.data_type())
    }

    /// Whether a parameter is known to take values of a type.
    pub(crate) fn converts(&self, parameter: usize, from: &DataType) -> bool {
        self.targets.get(parameter).is_some_and(|to| from == to || self.cast(from, to, None).is_ok())
    }

    /// The rows, as they are stored, of `runs` runs of the statement in order. `values` has an array of that length
    /// for each parameter.
    pub(crate) fn rows(
        &self,
        values: &[ArrayRef],
        runs: usize,
        session: Option<&SessionState>,
    ) -> Result<RecordBatch, Miss> {
        if values.len() != self.targets.len() || self.identities.iter().any(|index| values[*index].is_nullable()) {
            return Err(Miss::Unfit);
        }
        let constants = match &self.constants {
            Constants::None => Vec::new(),
            Constants::Ready(evaluator) => evaluator.evaluate(&blank(runs)?).map_err(unfit)?,
            Constants::Timed(projection) => {
                let evaluator = Evaluator::new(session.ok_or(Miss::NeedsSession)?, Projection::clone(projection));
                evaluator.map_err(unfit)?.evaluate(&blank(runs)?).map_err(unfit)?
            }
        };
        let values = values.iter().zip(&self.targets).map(|(values, to)| self.converted(values, to, session));
        let values = values.collect::<Result<Vec<_>, Miss>>()?;
        let array = |cell: Cell| match cell {
            Cell::Parameter(index) => &values[index],
            Cell::Constant(index) => &constants[index],
        };
        let columns: Vec<ArrayRef> = if let [row] = self.cells.as_slice() {
            row.iter().map(|cell| Arc::clone(array(*cell))).collect()
        } else {
            let order: Vec<(usize, usize)> =
                (0..runs).flat_map(|run| (0..self.cells.len()).map(move |row| (row, run))).collect();
            let column = |index: usize| {
                let arrays: Vec<&dyn Array> = self.cells.iter().map(|row| array(row[index]).as_ref()).collect();
                interleave(&arrays, &order).map_err(unfit)
            };
            (0..self.schema.fields().len()).map(column).collect::<Result<_, Miss>>()?
        };
        // This also refuses NULL in a NOT NULL column.
        let rows = RecordBatch::try_new(Arc::clone(&self.schema), columns).map_err(unfit)?;
        Ok(normalized(&self.schema, &rows).map_err(unfit)?.into_owned())
    }

    fn converted(&self, values: &ArrayRef, to: &DataType, session: Option<&SessionState>) -> Result<ArrayRef, Miss> {
        if values.data_type() == to {
            return Ok(Arc::clone(values));
        }
        let cast = self.cast(values.data_type(), to, session)?;
        let values = RecordBatch::try_new(one_column(values.data_type()), vec![Arc::clone(values)]).map_err(unfit)?;
        cast.evaluate(&values).map_err(unfit)?.pop().ok_or(Miss::Unfit)
    }

    fn cast(&self, from: &DataType, to: &DataType, session: Option<&SessionState>) -> Result<Arc<Evaluator>, Miss> {
        if let Some(known) = self.casts.read().iter().find(|known| known.from == *from && known.to == *to) {
            return known.evaluator.clone().ok_or(Miss::Unfit);
        }
        let evaluator = planned_cast(session.ok_or(Miss::NeedsSession)?, from, to).ok().map(Arc::new);
        let mut casts = self.casts.write();
        if casts.len() < MAX_CASTS {
            casts.push(KnownCast { from: from.clone(), to: to.clone(), evaluator: evaluator.clone() });
        }
        evaluator.ok_or(Miss::Unfit)
    }
}

fn unfit<E>(_: E) -> Miss {
    Miss::Unfit
}

/// The expressions of each row of a plan that only lists values and arranges them.
fn listed(plan: &LogicalPlan) -> Option<Vec<Vec<Expr>>> {
    match plan {
        LogicalPlan::Values(list) => Some(list.values.clone()),
        LogicalPlan::Projection(projection) => {
            let value = |expr: &Expr, row: &[Expr]| match expr.clone().unalias() {
                Expr::Column(column) => row.get(projection.input.schema().maybe_index_of_column(&column)?).cloned(),
                other => Some(other),
            };
            let rows = listed(&projection.input)?;
            rows.iter()
                .map(|row| projection.expr.iter().map(|expr| value(expr, row)).collect::<Option<Vec<_>>>())
                .collect()
        }
        _ => None,
    }
}

/// `None` unless the value is a literal or a call without arguments, perhaps cast.
fn constant_reads_clock(value: &Expr) -> Option<bool> {
    match value {
        Expr::Literal(..) => Some(false),
        Expr::Alias(Alias { expr, .. }) | Expr::Cast(Cast { expr, .. }) => constant_reads_clock(expr),
        Expr::ScalarFunction(call) if call.args.is_empty() => match CLOCKS.contains(&call.name()) {
            true => Some(true),
            false => (call.func.signature().volatility == Volatility::Volatile).then_some(false),
        },
        _ => None,
    }
}

fn planned_cast(session: &SessionState, from: &DataType, to: &DataType) -> Result<Evaluator> {
    let input = input(from)?;
    let cast = assigned(SqlDialect::of(session.config()), ident(VALUE), to, input.schema())?.alias("converted");
    Evaluator::new(session, Projection::try_new(vec![cast], input)?)
}

fn one_column(data_type: &DataType) -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new(VALUE, data_type.clone(), true)]))
}

/// A relation of one column, to plan expressions over.
fn input(data_type: &DataType) -> Result<Arc<LogicalPlan>> {
    let table = provider_as_source(table_of(RecordBatch::new_empty(one_column(data_type)))?);
    Ok(Arc::new(LogicalPlanBuilder::scan("given", table, None)?.build()?))
}

/// Rows without columns.
fn blank(rows: usize) -> Result<RecordBatch, Miss> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options).map_err(unfit)
}
