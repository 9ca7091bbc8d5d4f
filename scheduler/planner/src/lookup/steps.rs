//! Filters, projections, sorts and limits over one batch, without operators or a session.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{partition::key::is_key_type, tree::Tree};
use arrow::{
    array::{ArrayRef, RecordBatch, RecordBatchOptions},
    compute::{SortColumn, SortOptions, filter_record_batch, lexsort_to_indices, take_record_batch},
    datatypes::{DataType, Field, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    common::{
        Column, DFSchema, ScalarValue,
        cast::as_boolean_array,
        resources_err,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    execution::SessionState,
    logical_expr::{Expr, ExprSchemable, FetchType, LogicalPlan, SkipType},
    physical_expr::PhysicalExpr,
};

use super::parameters::{is_comparison, position};

/// Most bytes of expressions and their constants.
const MAX_BYTES: usize = 256 << 10;
/// Most bytes that constants and parameters may take when they are repeated for each row.
const MAX_REPEATED_BYTES: usize = 4 << 20;
/// More operators than this are not evaluated on a network thread.
const MAX_LIGHT_OPERATORS: usize = 64;

/// See the module.
#[derive(Debug, Default)]
pub struct Steps {
    steps: Vec<Step>,
    bytes: usize,
    constant_bytes: usize,
    operators: usize,
    has_costly_operator: bool,
}

#[derive(Debug)]
enum Step {
    /// The predicate sees these parameters as further columns, in `schema`.
    Filter {
        predicate: Arc<dyn PhysicalExpr>,
        parameters: Vec<usize>,
        schema: SchemaRef,
    },
    /// Adds these parameters as further columns, for the projection that follows.
    Extend {
        parameters: Vec<usize>,
        schema: SchemaRef,
    },
    Project {
        columns: Vec<Arc<dyn PhysicalExpr>>,
        schema: SchemaRef,
    },
    Sort {
        keys: Vec<(usize, SortOptions)>,
        fetch: Option<usize>,
    },
    Limit {
        skip: usize,
        fetch: Option<usize>,
    },
}

impl Steps {
    /// Whether their time is small and in proportion to the size of their input.
    #[must_use]
    pub fn are_light(&self) -> bool {
        !self.has_costly_operator && self.operators <= MAX_LIGHT_OPERATORS
    }

    /// The result for these rows and values of the parameters; `None` if it has no row.
    ///
    /// # Errors
    /// An expression fails, or the rows are too many to be worked on at once.
    pub fn run(&self, mut rows: RecordBatch, values: &[ScalarValue]) -> Result<Option<RecordBatch>> {
        for step in &self.steps {
            if rows.num_rows() == 0 {
                break;
            }
            if rows.num_rows().saturating_mul(self.constant_bytes + step.parameter_bytes(values)) > MAX_REPEATED_BYTES {
                return resources_err!("{} rows are too many for the constants of a look-up", rows.num_rows());
            }
            rows = step.run(&rows, values)?;
        }
        Ok((rows.num_rows() > 0).then_some(rows))
    }

    /// Whether any of them reads this parameter.
    pub(super) fn read(&self, parameter: usize) -> bool {
        self.steps.iter().any(|step| step.parameters().contains(&parameter))
    }

    /// `None` if the node cannot be a step.
    pub(super) fn add(&mut self, session: &SessionState, node: &LogicalPlan, parameters: &Schema) -> Option<()> {
        let step = match node {
            LogicalPlan::SubqueryAlias(_) => return Some(()),
            LogicalPlan::Filter(filter) => {
                return self.add_filter(session, filter.predicate.clone(), filter.input.schema(), parameters);
            }
            LogicalPlan::Projection(projection) => {
                let (exprs, used, input) =
                    over_columns(projection.expr.clone(), projection.input.schema(), parameters)?;
                if !used.is_empty() {
                    self.steps.push(Step::Extend { parameters: used, schema: nullable(input.fields()) });
                }
                let (mut columns, mut fields) = (Vec::new(), Vec::new());
                for expr in exprs {
                    let column = self.compile(session, expr, &input)?;
                    fields.push(column.return_field(input.as_arrow()).ok()?);
                    columns.push(column);
                }
                Step::Project { columns, schema: nullable(&fields) }
            }
            LogicalPlan::Sort(sort) => {
                let (input, mut keys) = (sort.input.schema(), Vec::new());
                for key in &sort.expr {
                    // Floats and nested values have an order of Ancho's own.
                    let at = input.maybe_index_of_column(key.expr.try_as_col()?);
                    let at = at.filter(|at| is_key_type(input.field(*at).data_type()))?;
                    keys.push((at, SortOptions { descending: !key.asc, nulls_first: key.nulls_first }));
                }
                Step::Sort { keys, fetch: sort.fetch }
            }
            LogicalPlan::Limit(limit) => match (limit.get_skip_type().ok()?, limit.get_fetch_type().ok()?) {
                (SkipType::Literal(skip), FetchType::Literal(fetch)) => Step::Limit { skip, fetch },
                _ => return None,
            },
            _ => return None,
        };
        self.steps.push(step);
        Some(())
    }

    pub(super) fn add_filter(
        &mut self,
        session: &SessionState,
        predicate: Expr,
        input: &DFSchema,
        parameters: &Schema,
    ) -> Option<()> {
        let (mut exprs, used, columns) = over_columns(vec![predicate], input, parameters)?;
        let predicate = self.compile(session, exprs.pop()?, &columns)?;
        self.steps.push(Step::Filter { predicate, parameters: used, schema: nullable(columns.fields()) });
        Some(())
    }

    fn compile(&mut self, session: &SessionState, expr: Expr, input: &DFSchema) -> Option<Arc<dyn PhysicalExpr>> {
        let walk = expr.apply(|part| {
            let constant_bytes = part.as_literal().map_or(0, ScalarValue::size);
            self.constant_bytes += constant_bytes;
            self.bytes += size_of::<Expr>() + constant_bytes;
            self.operators += usize::from(!matches!(part, Expr::Column(_) | Expr::Literal(..) | Expr::Alias(_)));
            self.has_costly_operator |= !is_light(part, input);
            let is_refused = self.bytes > MAX_BYTES || computes_with_time(part, input);
            Ok(if is_refused { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        });
        if walk.ok()? == TreeNodeRecursion::Stop {
            return None;
        }
        session.create_physical_expr(expr, input).ok()
    }
}

impl Step {
    fn parameters(&self) -> &[usize] {
        match self {
            Self::Filter { parameters, .. } | Self::Extend { parameters, .. } => parameters,
            Self::Project { .. } | Self::Sort { .. } | Self::Limit { .. } => &[],
        }
    }

    fn parameter_bytes(&self, values: &[ScalarValue]) -> usize {
        self.parameters().iter().map(|at| values[*at].size()).sum()
    }

    fn run(&self, rows: &RecordBatch, values: &[ScalarValue]) -> Result<RecordBatch> {
        let count = rows.num_rows();
        let batch = |schema: &SchemaRef, columns: Vec<ArrayRef>| {
            let options = RecordBatchOptions::new().with_row_count(Some(count));
            RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)
        };
        let extended = |schema: &SchemaRef| -> Result<RecordBatch> {
            let mut columns = rows.columns().to_vec();
            for at in self.parameters() {
                columns.push(values[*at].to_array_of_size(count)?);
            }
            Ok(batch(schema, columns)?)
        };
        Ok(match self {
            Self::Filter { predicate, schema, .. } => {
                let passed = predicate.evaluate(&extended(schema)?)?.into_array(count)?;
                filter_record_batch(rows, as_boolean_array(&passed)?)?
            }
            Self::Extend { schema, .. } => extended(schema)?,
            Self::Project { columns, schema } => {
                let columns = columns.iter().map(|column| column.evaluate(rows)?.into_array(count));
                batch(schema, columns.collect::<Result<_>>()?)?
            }
            Self::Sort { keys, fetch } => {
                let mut columns = Vec::with_capacity(keys.len());
                for (at, options) in keys {
                    columns.push(SortColumn { values: Arc::clone(rows.column(*at)), options: Some(*options) });
                }
                take_record_batch(rows, &lexsort_to_indices(&columns, *fetch)?)?
            }
            Self::Limit { skip, fetch } => {
                let skip = count.min(*skip);
                rows.slice(skip, fetch.unwrap_or(count).min(count - skip))
            }
        })
    }
}

/// The expressions with columns in place of their parameters, those parameters, and the input followed by these columns.
fn over_columns(exprs: Vec<Expr>, input: &DFSchema, parameters: &Schema) -> Option<(Vec<Expr>, Vec<usize>, DFSchema)> {
    let (mut used, mut replaced) = (Vec::new(), Vec::with_capacity(exprs.len()));
    for root in exprs {
        let as_column = |expr: Expr| -> Result<Transformed<Expr>> {
            let Expr::Placeholder(placeholder) = &expr else { return Ok(Transformed::no(expr)) };
            let Some(at) = position(placeholder, parameters) else { return Ok(Transformed::no(expr)) };
            if !used.contains(&at) {
                used.push(at);
            }
            Ok(Transformed::yes(Expr::Column(Column::new_unqualified(parameters.field(at).name()))))
        };
        replaced.push(root.transform_up(as_column).data().ok()?);
    }
    if used.is_empty() {
        return Some((replaced, used, input.clone()));
    }
    let fields = used.iter().map(|at| Arc::clone(&parameters.fields()[*at])).collect();
    let columns = input.join(&DFSchema::from_unqualified_fields(fields, HashMap::new()).ok()?).ok()?;
    Some((replaced, used, columns))
}

fn nullable(fields: &[FieldRef]) -> SchemaRef {
    let fields = fields.iter().map(|field| field.as_ref().clone().with_nullable(true));
    Arc::new(Schema::new(fields.collect::<Vec<Field>>()))
}

/// Whether the topmost operator only names, compares or combines its operands.
fn only_compares(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryExpr(binary) => is_comparison(binary.op) || binary.op.is_logic_operator(),
        Expr::Column(_) | Expr::Literal(..) | Expr::Alias(_) | Expr::Not(_) => true,
        Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::Between(_) | Expr::InList(_) => true,
        _ => false,
    }
}

/// Functions of strings and lists may take any time and memory.
fn is_light(expr: &Expr, input: &DFSchema) -> bool {
    let is_fixed = |part: &Expr| part.get_type(input).is_ok_and(|found| found.is_primitive());
    match expr {
        _ if only_compares(expr) => true,
        Expr::Cast(_) | Expr::TryCast(_) | Expr::Case(_) | Expr::Negative(_) => true,
        Expr::BinaryExpr(_) => is_fixed(expr),
        Expr::ScalarFunction(call) => is_fixed(expr) && call.args.iter().all(is_fixed),
        _ => false,
    }
}

/// The type of what is computed from a date or a timestamp depends on the column's statistics, which commits change.
fn computes_with_time(expr: &Expr, input: &DFSchema) -> bool {
    if only_compares(expr) {
        return false;
    }
    if let Expr::Cast(cast) = expr
        && let (Ok(DataType::Timestamp(from, Some(_))), Ok(DataType::Timestamp(to, Some(_)))) =
            (cast.expr.get_type(input), expr.get_type(input))
        && from == to
    {
        return false;
    }
    let is_time = |column: &Column| {
        input.maybe_index_of_column(column).is_some_and(|at| input.field(at).data_type().is_temporal())
    };
    expr.column_refs().into_iter().any(is_time)
}

#[cfg(test)]
mod tests {
    use arrow::array::Int32Array;
    use datafusion::{logical_expr::lit, prelude::SessionContext};

    use super::*;

    #[test]
    fn a_large_constant_is_not_repeated_for_many_rows() {
        let mut steps = Steps::default();
        let column = steps.compile(&SessionContext::new().state(), lit("x".repeat(10_000)), &DFSchema::empty());
        let schema = Arc::new(Schema::new(vec![Field::new("x", DataType::Utf8, true)]));
        steps.steps.push(Step::Project { columns: vec![column.unwrap()], schema });
        let rows = |count: i32| {
            RecordBatch::try_from_iter([("k", Arc::new(Int32Array::from_iter_values(0..count)) as ArrayRef)]).unwrap()
        };
        assert_eq!(steps.run(rows(10), &[]).unwrap().unwrap().num_rows(), 10);
        assert!(steps.run(rows(1000), &[]).is_err());
    }
}
