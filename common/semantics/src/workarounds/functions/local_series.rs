//! `generate_series` and `range` by days or months, in a zone whose offset changes.
//!
//! DataFusion ends the series without an error at a local time that is skipped or occurs twice. No upstream report is known.
use std::{iter::successors, sync::Arc};

use ancho_core::calendar::{
    instants::on_arrays,
    offsets::{add_in_zone, changing_zone},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, TimestampNanosecondArray, timezone::Tz},
    buffer::{NullBuffer, OffsetBuffer},
    compute::cast,
    datatypes::{
        DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, TimeUnit, TimestampNanosecondType,
    },
};
use datafusion::{
    catalog::{MemTable, TableFunctionArgs, TableFunctionImpl, TableProvider},
    common::{Result, ScalarValue},
    execution::SessionState,
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs},
};

const INCLUDES_STOP: &str = "generate_series";

/// Replaces the session's table functions.
pub fn register(session: &mut SessionState) {
    for name in [INCLUDES_STOP, "range"] {
        if let Some(builtin) = session.table_functions().get(name).map(|function| Arc::clone(function.function())) {
            session.register_udtf(name, Arc::new(LocalSeries { name, builtin }));
        }
    }
}

#[derive(Debug)]
struct LocalSeries {
    name: &'static str,
    builtin: Arc<dyn TableFunctionImpl>,
}

impl TableFunctionImpl for LocalSeries {
    fn call_with_args(&self, args: TableFunctionArgs<'_, '_>) -> Result<Arc<dyn TableProvider>> {
        use ScalarValue::{IntervalMonthDayNano as Interval, TimestampNanosecond as Time};
        let arguments = coerced(args.exprs())?;
        let args = TableFunctionArgs::new(&arguments, args.session());
        let literals: Vec<_> = args.exprs().iter().map(Expr::as_literal).collect();
        let table = self.builtin.call_with_args(args)?;
        let [Some(Time(Some(start), _)), Some(Time(Some(stop), _)), Some(Interval(Some(step)))] = literals[..] else {
            return Ok(table);
        };
        let schema = table.schema();
        let data_type = schema.field(0).data_type().clone();
        let has_days = (step.months, step.days) != (0, 0) && rises(*step).is_some();
        let Some(zone) = changing_zone(&data_type).filter(|_| has_days) else { return Ok(table) };
        // Nanoseconds span about 213,000 days, so the rows fit in memory.
        let times = TimestampNanosecondArray::from(series(self.name, &zone, (*start, *stop), *step));
        let rows = RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(times.with_data_type(data_type))])?;
        Ok(Arc::new(MemTable::try_new(schema, vec![vec![rows]])?))
    }
}

/// The built-in function takes only `BIGINT`, or two dates or timestamps in nanoseconds and an interval.
fn coerced(arguments: &[Expr]) -> Result<Vec<Expr>> {
    let types: Vec<DataType> = arguments.iter().filter_map(Expr::as_literal).map(ScalarValue::data_type).collect();
    let bound = match types.iter().any(|own| matches!(own, DataType::Timestamp(..))) {
        false if types.contains(&DataType::Date32) && !types.iter().take(2).any(DataType::is_string) => {
            DataType::Date32
        }
        _ => DataType::Timestamp(TimeUnit::Nanosecond, types.iter().find_map(ancho_core::calendar::instants::zone_of)),
    };
    let has_times = types.iter().any(DataType::is_temporal);
    let coerce = |(at, argument): (usize, &Expr)| -> Result<Expr> {
        let Some(value) = argument.as_literal() else { return Ok(argument.clone()) };
        let to = match value.data_type() {
            DataType::Timestamp(_, zone) => DataType::Timestamp(TimeUnit::Nanosecond, zone),
            own if own.is_integer() || (own.is_string() && !has_times) => DataType::Int64,
            own if own.is_string() && at == 2 => DataType::Interval(IntervalUnit::MonthDayNano),
            own if own.is_string() || own == DataType::Date32 => bound.clone(),
            own => own,
        };
        let respelled = value
            .try_as_str()
            .flatten()
            .filter(|_| has_times && at == 2)
            .and_then(ancho_core::calendar::written_intervals::interval_with_units);
        Ok(Expr::Literal(respelled.map_or_else(|| value.clone(), ScalarValue::from).cast_to(&to)?, None))
    };
    arguments.iter().enumerate().map(coerce).collect()
}

/// The lists of the scalar function of this name. `None` leaves them to the built-in one.
pub(super) fn lists(name: &str, call: &ScalarFunctionArgs) -> Option<Result<ColumnarValue>> {
    let ([_, _, steps], DataType::List(element)) = (call.args.as_slice(), call.return_type()) else { return None };
    let (data_type, zone) = (element.data_type(), changing_zone(element.data_type())?);
    let steps = steps.to_array(1).ok()?;
    steps
        .as_primitive_opt::<IntervalMonthDayNanoType>()?
        .iter()
        .flatten()
        .try_for_each(|step| rises(step).map(drop))?;
    Some(on_arrays(&call.args, |arrays| {
        let times = |array: &ArrayRef| -> Result<TimestampNanosecondArray> {
            Ok(cast(array, data_type)?.as_primitive::<TimestampNanosecondType>().clone())
        };
        let (starts, stops) = (times(&arrays[0])?, times(&arrays[1])?);
        let steps = arrays[2].as_primitive::<IntervalMonthDayNanoType>();
        let rows = starts.iter().zip(&stops).zip(steps).map(|((start, stop), step)| {
            start.zip(stop).zip(step).map(|(bounds, step)| series(name, &zone, bounds, step)).unwrap_or_default()
        });
        let rows: Vec<Vec<i64>> = rows.collect();
        let values = TimestampNanosecondArray::from(rows.concat()).with_data_type(data_type.clone());
        let nulls = NullBuffer::union(NullBuffer::union(starts.nulls(), stops.nulls()).as_ref(), steps.nulls());
        let offsets = OffsetBuffer::from_lengths(rows.iter().map(Vec::len));
        Ok(Arc::new(ListArray::try_new(Arc::clone(element), offsets, Arc::new(values), nulls)?))
    }))
}

/// `None` if the step is 0, or its parts differ in sign.
fn rises(step: IntervalMonthDayNano) -> Option<bool> {
    let signs = [step.months.signum().into(), step.days.signum().into(), step.nanoseconds.signum()];
    Some(signs.contains(&1)).filter(|rises| *rises != signs.contains(&-1))
}

/// Each value is the one before it plus the step, as in PostgreSQL.
fn series(name: &str, zone: &Tz, (start, stop): (i64, i64), step: IntervalMonthDayNano) -> Vec<i64> {
    let rises = rises(step) == Some(true);
    let precedes = |first: i64, second: i64| if rises { first < second } else { first > second };
    // Going back to a day that the zone skipped whole leads to the same instant. A double step gets past it.
    let next = |time: &i64| {
        let after = |steps| i64::try_from(add_in_zone(zone, (*time).into(), step, steps).ok()?).ok();
        (1..=2).filter_map(after).find(|next| precedes(*time, *next))
    };
    let is_within = |time: &i64| precedes(*time, stop) || (*time == stop && name == INCLUDES_STOP);
    successors(Some(start), next).take_while(is_within).collect()
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_a_series_ends_at_a_skipped_time() {
        let query = "SELECT count(*) FROM generate_series(TIMESTAMP '2024-03-30 02:30:00' AT TIME ZONE 'Europe/Berlin', \
                     TIMESTAMP '2024-04-02 00:00:00' AT TIME ZONE 'Europe/Berlin', INTERVAL '1 day')";
        still_wrong(&[query], &["3"], Rows(&["1"])).await;
    }
}
