//! The groups of some rows with their measures. No I/O.

use std::sync::Arc;

use ancho_types::measure::Measure;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Decimal256Array, Float64Array, Int64Array, RecordBatch,
    UInt64Array, new_empty_array,
};
use arrow::compute::{cast, filter_record_batch};
use arrow::datatypes::{
    DECIMAL256_MAX_PRECISION, DataType, Decimal128Type, Field, Float64Type, Int64Type, Schema, SchemaRef, UInt64Type,
};
use datafusion::common::plan_err;
use datafusion::error::Result;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupOrdering;

use super::cell::Cell;

/// The columns that an aggregate reads and returns.
#[derive(Debug)]
pub(super) struct Layout {
    /// Columns of the table that are read.
    pub(super) projection: Vec<usize>,
    pub(super) output: SchemaRef,
    keys: SchemaRef,
    /// Positions in `projection`.
    key_inputs: Vec<usize>,
    measures: Vec<(Measure, Option<usize>)>,
}

impl Layout {
    pub(super) fn try_new(table: &Schema, group_by: &[usize], measures: &[Measure]) -> Result<Self> {
        let mut projection: Vec<usize> = measures.iter().filter_map(|measure| measure.column()).collect();
        projection.extend(group_by);
        projection.sort_unstable();
        projection.dedup();
        let read = table.project(&projection)?;
        let position = |column: usize| projection.partition_point(|read| *read < column);
        let key_inputs: Vec<usize> = group_by.iter().map(|column| position(*column)).collect();
        let measures: Vec<_> = measures.iter().map(|measure| (*measure, measure.column().map(position))).collect();
        let key = |input: &usize| Field::new(read.field(*input).name(), read.field(*input).data_type().clone(), true);
        let mut fields: Vec<Field> = key_inputs.iter().map(key).collect();
        let keys = Arc::new(Schema::new(fields.clone()));
        for (measure, input) in &measures {
            let input = input.map_or(&DataType::Null, |input| read.field(input).data_type());
            if !measure.accepts(input) {
                return plan_err!("{measure:?} cannot be maintained for type {input}");
            }
            fields.push(Field::new(format!("{measure:?}"), output_type(*measure, input), true));
        }
        Ok(Self { projection, output: Arc::new(Schema::new(fields)), keys, key_inputs, measures })
    }
}

fn output_type(measure: Measure, input: &DataType) -> DataType {
    match (measure, integer_type(input)) {
        (Measure::Rows | Measure::Count(_), _) => DataType::Int64,
        (Measure::Min(_) | Measure::Max(_), _) => input.clone(),
        (Measure::Sum(_), _) if input.is_floating() => DataType::Float64,
        (Measure::Sum(_), DataType::Decimal128(_, scale)) => DataType::Decimal256(DECIMAL256_MAX_PRECISION, scale),
        (Measure::Sum(_), _) => DataType::Decimal256(DECIMAL256_MAX_PRECISION, 0),
    }
}

/// The type through which values become 128-bit integers, and back.
fn integer_type(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Decimal32(digits, scale)
        | DataType::Decimal64(digits, scale)
        | DataType::Decimal128(digits, scale) => DataType::Decimal128(*digits, *scale),
        DataType::UInt64 => DataType::UInt64,
        _ => DataType::Int64,
    }
}

/// NULLs have any value.
fn integers(values: &ArrayRef) -> Result<Vec<i128>> {
    let values = cast(values, &integer_type(values.data_type()))?;
    Ok(match values.data_type() {
        DataType::Int64 => values.as_primitive::<Int64Type>().values().iter().map(|v| i128::from(*v)).collect(),
        DataType::UInt64 => values.as_primitive::<UInt64Type>().values().iter().map(|v| i128::from(*v)).collect(),
        _ => values.as_primitive::<Decimal128Type>().values().to_vec(),
    })
}

fn column_of(measure: Measure, cells: &[Cell], data_type: &DataType) -> Result<ArrayRef> {
    let filled = cells.iter().map(|cell| (cell.count > 0).then_some(cell));
    let array: ArrayRef = match measure {
        Measure::Rows | Measure::Count(_) => Arc::new(Int64Array::from_iter_values(cells.iter().map(|c| c.count))),
        Measure::Sum(_) if data_type.is_floating() => {
            Arc::new(filled.map(|cell| cell.map(Cell::float)).collect::<Float64Array>())
        }
        Measure::Sum(_) => {
            let totals: Decimal256Array = filled.map(|cell| cell.map(|cell| cell.exact)).collect();
            Arc::new(totals.with_data_type(data_type.clone()))
        }
        Measure::Min(_) | Measure::Max(_) => {
            let values = filled.map(|cell| cell.map(|cell| cell.exact.as_i128()));
            let values: ArrayRef = match integer_type(data_type) {
                DataType::Int64 => Arc::new(values.map(|v| v.map(|v| v as i64)).collect::<Int64Array>()),
                DataType::UInt64 => Arc::new(values.map(|v| v.map(|v| v as u64)).collect::<UInt64Array>()),
                decimal => Arc::new(values.collect::<Decimal128Array>().with_data_type(decimal)),
            };
            cast(&values, data_type)?
        }
    };
    Ok(array)
}

/// Finished groups, from which a [`Builder`] can go on.
#[derive(Debug)]
pub(super) struct Groups {
    keys: Vec<ArrayRef>,
    rows: Vec<i64>,
    /// For each measure.
    cells: Vec<Vec<Cell>>,
    /// The groups that have rows, in the layout's output columns.
    pub(super) batch: RecordBatch,
}

impl Groups {
    pub(super) fn bytes(&self) -> usize {
        let keys: usize = self.keys.iter().map(|key| key.get_array_memory_size()).sum();
        keys + cell_bytes(self.rows.len(), self.cells.len()) + self.batch.get_array_memory_size()
    }
}

fn cell_bytes(groups: usize, measures: usize) -> usize {
    groups * (size_of::<i64>() + measures * size_of::<Cell>())
}

/// Groups that are being changed. Batches have the columns of the layout's projection.
pub(super) struct Builder {
    layout: Arc<Layout>,
    /// `None` without keys: all rows are group 0.
    index: Option<Box<dyn GroupValues>>,
    rows: Vec<i64>,
    cells: Vec<Vec<Cell>>,
}

impl Builder {
    pub(super) fn try_new(layout: &Arc<Layout>) -> Result<Self> {
        let has_keys = !layout.key_inputs.is_empty();
        let index = has_keys.then(|| new_group_values(Arc::clone(&layout.keys), &GroupOrdering::None)).transpose()?;
        let cells = vec![Vec::new(); layout.measures.len()];
        Ok(Self { layout: Arc::clone(layout), index, rows: Vec::new(), cells })
    }

    pub(super) fn resume(layout: &Arc<Layout>, groups: &Groups) -> Result<Self> {
        let mut builder = Self::try_new(layout)?;
        // The index may number the same keys differently.
        for (old, new) in builder.number(&groups.keys, groups.rows.len())?.into_iter().enumerate() {
            builder.rows[new] = groups.rows[old];
            for (cells, former) in builder.cells.iter_mut().zip(&groups.cells) {
                cells[new] = former[old];
            }
        }
        Ok(builder)
    }

    pub(super) fn bytes(&self) -> usize {
        self.index.as_ref().map_or(0, |index| index.size()) + cell_bytes(self.rows.len(), self.cells.len())
    }

    pub(super) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        self.apply(batch, true).map(drop)
    }

    /// Removes rows that were added. After `false` the groups are wrong, and must be built again.
    pub(super) fn remove(&mut self, batch: &RecordBatch) -> Result<bool> {
        self.apply(batch, false)
    }

    pub(super) fn finish(self) -> Result<Groups> {
        let Self { layout, index, rows, cells } = self;
        let keys = match index {
            Some(mut index) if !rows.is_empty() => index.emit(EmitTo::All)?,
            _ => layout.keys.fields().iter().map(|field| new_empty_array(field.data_type())).collect(),
        };
        let mut columns = keys.clone();
        for ((measure, _), cells) in layout.measures.iter().zip(&cells) {
            let data_type = layout.output.field(columns.len()).data_type();
            columns.push(column_of(*measure, cells, data_type)?);
        }
        let has_rows = BooleanArray::from(rows.iter().map(|rows| *rows > 0).collect::<Vec<bool>>());
        let batch = filter_record_batch(&RecordBatch::try_new(Arc::clone(&layout.output), columns)?, &has_rows)?;
        Ok(Groups { keys, rows, cells, batch })
    }

    /// The group of each row, which is created if it is new.
    fn number(&mut self, keys: &[ArrayRef], rows: usize) -> Result<Vec<usize>> {
        let mut groups = Vec::with_capacity(rows);
        let count = match &mut self.index {
            _ if rows == 0 => return Ok(groups),
            Some(index) => {
                index.intern(keys, &mut groups)?;
                index.len()
            }
            None => {
                groups.resize(rows, 0);
                1
            }
        };
        self.rows.resize(count, 0);
        self.cells.iter_mut().for_each(|cells| cells.resize(count, Cell::default()));
        Ok(groups)
    }

    fn apply(&mut self, batch: &RecordBatch, adds: bool) -> Result<bool> {
        let keys: Vec<ArrayRef> = self.layout.key_inputs.iter().map(|input| Arc::clone(batch.column(*input))).collect();
        let groups = self.number(&keys, batch.num_rows())?;
        for group in &groups {
            self.rows[*group] += if adds { 1 } else { -1 };
        }
        let mut is_known = true;
        for ((measure, input), cells) in self.layout.measures.iter().zip(&mut self.cells) {
            let values = input.map(|input| batch.column(input));
            let nulls = values.and_then(|values| values.logical_nulls());
            let is_valid = |(row, _): &(usize, usize)| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row));
            let rows = groups.iter().copied().enumerate().filter(is_valid);
            let mut change = Change { cells, adds, is_known: &mut is_known };
            match (measure, values) {
                (Measure::Sum(_), Some(values)) if values.data_type().is_floating() => {
                    let values = cast(values, &DataType::Float64)?;
                    let values: &[f64] = values.as_primitive::<Float64Type>().values();
                    change.each(rows.map(|(row, group)| (group, values[row])), Cell::add_float, Cell::remove_float);
                }
                (Measure::Sum(_), Some(values)) => {
                    let values = integers(values)?;
                    change.each(rows.map(|(row, group)| (group, values[row])), Cell::add_exact, Cell::remove_exact);
                }
                (Measure::Min(_) | Measure::Max(_), Some(values)) => {
                    let (values, is_max) = (integers(values)?, matches!(measure, Measure::Max(_)));
                    let add = |cell: &mut Cell, value: i128| cell.add_extreme(value, is_max);
                    change.each(rows.map(|(row, group)| (group, values[row])), add, Cell::remove_extreme);
                }
                _ => {
                    let add = |cell: &mut Cell, (): ()| cell.count += 1;
                    change.each(rows.map(|(_, group)| (group, ())), add, |cell: &mut Cell, (): ()| cell.removed(true));
                }
            }
        }
        Ok(is_known)
    }
}

/// Adds values to the cells of one measure, or removes them.
struct Change<'a> {
    cells: &'a mut [Cell],
    adds: bool,
    is_known: &'a mut bool,
}

impl Change<'_> {
    fn each<T>(
        &mut self,
        values: impl Iterator<Item = (usize, T)>,
        add: impl Fn(&mut Cell, T),
        remove: impl Fn(&mut Cell, T) -> bool,
    ) {
        if self.adds {
            values.for_each(|(group, value)| add(&mut self.cells[group], value));
        } else {
            values.for_each(|(group, value)| *self.is_known &= remove(&mut self.cells[group], value));
        }
    }
}
