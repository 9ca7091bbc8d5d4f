//! Bound values in the types that the planner wants.
//!
//! Drivers bind what their language has: Python any integer as 64 bits, any text as `Utf8`. The planner has given each
//! parameter a type already, most often that of the column it meets, and puts no cast around it.
//!
//! A value goes into the wanted type if nothing of it is lost. If it does not fit, a query keeps the value as it came,
//! and the planner compares in a type that holds both (`id = 1.5` finds nothing); an update refuses it.
//!
//! An operand of arithmetic differs: its type decides what the operator does, so `x / 4.0` must not become `x / 4`.
//!
//! Between local times and instants only the plan converts, in the session's time zone, as it does for a literal.
use std::sync::Arc;

use ancho_core::{
    calendar::{infinity, instants::is_utc},
    convert::type_name,
    error::{Condition, Error, Result},
    literals,
    postgres::PgType,
    storable::is_text,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions, StringArray, new_null_array},
    compute::{CastOptions, cast, cast_with_options, concat},
    datatypes::{
        DECIMAL128_MAX_PRECISION, DataType, Field, Float16Type, Float32Type, Float64Type, Schema, SchemaRef, TimeUnit,
    },
    error::ArrowError,
};
use uuid::Uuid;

use super::{edge::edge_schema, service::StatementKind};

/// Key of the metadata that marks a parameter as an operand of arithmetic.
const OPERAND: &str = "ancho.operand";
/// Its value for an operand of a division.
const DIVISION: &str = "/";
/// Key of the metadata with the OID that a PostgreSQL client is told.
const SUGGESTED: &str = "ancho.suggested";

/// Notes a parameter's type for PostgreSQL clients. It changes nothing for others.
#[must_use]
pub fn with_suggested_type(mut parameter: Field, suggested: Option<PgType>) -> Field {
    if let Some(suggested) = suggested.filter(|suggested| *suggested != PgType::of(&parameter)) {
        parameter.metadata_mut().insert(SUGGESTED.to_owned(), suggested.oid().to_string());
    }
    parameter
}

pub(crate) fn suggested_type(parameter: &Field) -> PgType {
    let noted = parameter.metadata().get(SUGGESTED).and_then(|oid| PgType::from_oid(oid.parse().ok()?));
    noted.unwrap_or_else(|| PgType::of(parameter))
}

/// Marks a parameter as an operand of arithmetic.
#[must_use]
pub fn as_operand(parameter: Field, of_division: bool) -> Field {
    let operator = if of_division { DIVISION } else { "" };
    parameter.with_metadata([(OPERAND.to_owned(), operator.to_owned())].into())
}

pub(crate) fn is_operand(parameter: &Field) -> bool {
    parameter.metadata().contains_key(OPERAND)
}

/// The parameters as clients see them: in edge types, those without a type as text, which every driver can bind.
#[must_use]
pub fn announced_parameters(wanted: &Schema) -> SchemaRef {
    parameters_with(wanted, &DataType::Utf8)
}

/// The parameters in edge types, those that take any value with the type `Null`, as ADBC specifies.
pub(crate) fn declared_parameters(wanted: &Schema) -> SchemaRef {
    parameters_with(wanted, &DataType::Null)
}

fn parameters_with(wanted: &Schema, unknown: &DataType) -> SchemaRef {
    let fields = wanted.fields().iter().map(|field| {
        let mut field = field.as_ref().clone();
        field.metadata_mut().remove(OPERAND);
        field.metadata_mut().remove(SUGGESTED);
        if field.data_type().is_null() { field.with_data_type(unknown.clone()) } else { field }
    });
    edge_schema(&Schema::new(fields.collect::<Vec<_>>()))
}

/// The parameters with the session's time zone in each timestamp that has another; `None` is UTC.
pub(crate) fn parameters_in_zone(wanted: SchemaRef, zone: Option<&str>) -> SchemaRef {
    let has_other_zone = |of: &DataType| matches!(of, DataType::Timestamp(_, own) if !is_utc(own.as_deref()));
    if zone.is_none() && !wanted.fields().iter().any(|field| has_other_zone(field.data_type())) {
        return wanted;
    }
    let zone = zone.or(Some("+00:00"));
    let fields = wanted.fields().iter().map(|f| f.as_ref().clone().with_data_type(in_zone(f.data_type(), zone)));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// The parameters as a handle keeps them: with UTC where the planner put the session's zone. The zone that counts is
/// the one at binding.
pub(crate) fn parameters_without_zone(wanted: SchemaRef, zone: Option<&str>) -> SchemaRef {
    let Some(zone) = zone else { return wanted };
    let fields = wanted.fields().iter().map(|field| match field.data_type() {
        DataType::Timestamp(unit, Some(own)) if &**own == zone => {
            field.as_ref().clone().with_data_type(DataType::Timestamp(*unit, Some("+00:00".into())))
        }
        _ => field.as_ref().clone(),
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

fn in_zone(data_type: &DataType, zone: Option<&str>) -> DataType {
    match (data_type, zone) {
        (DataType::Timestamp(unit, Some(_)), Some(zone)) => DataType::Timestamp(*unit, Some(zone.into())),
        _ => data_type.clone(),
    }
}

/// The bound rows in the wanted types; the i-th column is parameter `$i`. `zone` is the session's; `None` is UTC.
///
/// # Errors
/// The number of columns is not that of the parameters, or a value does not fit an update's parameter.
pub(crate) fn fit_in_zone(
    given: &RecordBatch,
    wanted: &Schema,
    kind: StatementKind,
    zone: Option<&str>,
) -> Result<RecordBatch> {
    if given.num_columns() != wanted.fields().len() {
        return Err(Error::invalid(format!(
            "the statement has {} parameters, {} were bound",
            wanted.fields().len(),
            given.num_columns()
        )));
    }
    let mut fields = Vec::with_capacity(given.num_columns());
    let mut columns = Vec::with_capacity(given.num_columns());
    for (index, (column, field)) in given.columns().iter().zip(wanted.fields()).enumerate() {
        let invalid = |reason: ArrowError| Error::invalid(format!("parameter ${}: {reason}", index + 1));
        let target = &in_zone(field.data_type(), zone);
        let column = without_union(column).map_err(invalid)?;
        let column = uuids_as_text(&column, given.schema_ref().field(index), target).unwrap_or(column);
        let mut column = without_loss(&column, target);
        if is_text(column.data_type()) && matches!(target, DataType::Timestamp(_, Some(_))) {
            // Text is in the session's zone, whatever that of the column is.
            column = fit(&column, &in_zone(target, zone.or(Some("+00:00")))).unwrap_or(column);
        }
        if zone.is_some() && matches!(column.data_type(), DataType::Timestamp(_, Some(_))) {
            column = cast(&column, &in_zone(column.data_type(), zone)).map_err(invalid)?;
        }
        let column = &column;
        // A number compared with text stays a number: which side gives way is the planner's to say.
        let keep = kind == StatementKind::Query && is_text(field.data_type()) && !is_text(column.data_type());
        let operator = field.metadata().get(OPERAND).filter(|_| column.data_type().is_numeric());
        // A fraction would change the arithmetic by changing its type, unless a decimal holds it and nothing is divided.
        let is_fraction = !column.data_type().is_integer()
            && operator.is_some_and(|operator| operator == DIVISION || !field.data_type().is_decimal());
        // The plan compares them exactly, and rounds one that is stored, as it does a literal.
        let are_alike = (column.data_type().is_decimal() && field.data_type().is_decimal())
            || (column.data_type().is_floating() && field.data_type().is_floating());
        // In `date - ?` a number is a number of days, not the date so many days after 1970.
        let is_amount = operator.is_some() && field.data_type().is_temporal();
        if !is_amount && target.is_temporal() && column.data_type().is_numeric() && column.null_count() < column.len() {
            let (position, wanted) = (index + 1, type_name(target));
            let message =
                format!("parameter ${position} is a number where {wanted} is needed; bind such a value or a string");
            return Err(Error::invalid(message).with(Condition::TypeMismatch));
        }
        let fitted = match (fit(column, target), kind) {
            _ if is_fraction || is_amount || depends_on_zone(column.data_type(), target) => Arc::clone(column),
            (Err(_), _) if operator.is_some() || are_alike => Arc::clone(column),
            (Ok(fitted), _) if !keep => fitted,
            (_, StatementKind::Query) => Arc::clone(column),
            (Ok(fitted), StatementKind::Update) => fitted,
            // 9999-12-31 can be compared with a TIMESTAMP; storing it there fails later.
            (Err(_), StatementKind::Update) if fits_microseconds(column, target) => Arc::clone(column),
            (Err(reason), StatementKind::Update) if column.len() > 1 => {
                let row = first_unfit(column, target);
                let reason = fit(&column.slice(row, 1), target).err().unwrap_or(reason);
                let place = format!("row {} of {} (no row is applied)", row + 1, column.len());
                return Err(Error::invalid(format!("parameter ${}: {place}: {reason}", index + 1)));
            }
            (Err(reason), StatementKind::Update) => return Err(invalid(reason)),
        };
        fields.push(bound_field(index, fitted.data_type()));
        columns.push(fitted);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(given.num_rows()));
    RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)
        .map_err(|e| Error::internal(format!("parameters do not form rows: {e}")))
}

/// The field of a bound row for the parameter at `index`.
pub(crate) fn bound_field(index: usize, data_type: &DataType) -> Field {
    Field::new(format!("${}", index + 1), data_type.clone(), true)
}

/// The first of the values that does not fit, given that one does not.
fn first_unfit(values: &ArrayRef, wanted: &DataType) -> usize {
    let (mut first, mut length) = (0, values.len());
    while length > 1 {
        let half = length / 2;
        let fits = fit(&values.slice(first, half), wanted).is_ok();
        (first, length) = if fits { (first + half, length - half) } else { (first, half) };
    }
    first
}

/// Whether one type is a date or a local time, and the other an instant in another zone than UTC.
fn depends_on_zone(a: &DataType, b: &DataType) -> bool {
    let is_local = |of: &DataType| matches!(of, DataType::Timestamp(_, None) | DataType::Date32 | DataType::Date64);
    let is_zoned =
        |of: &DataType| matches!(of, DataType::Timestamp(_, Some(zone)) if !["+00:00", "UTC"].contains(&&**zone));
    (is_local(a) && is_zoned(b)) || (is_zoned(a) && is_local(b))
}

/// UUIDs of 16 bytes as the text that SQL has for them. Where any type will do, the client must have marked them as UUIDs.
fn uuids_as_text(given: &ArrayRef, field: &Field, wanted: &DataType) -> Option<ArrayRef> {
    let is_meant = is_text(wanted) || (wanted.is_null() && field.extension_type_name() == Some("arrow.uuid"));
    let values = given.as_fixed_size_binary_opt().filter(|values| is_meant && values.value_length() == 16)?;
    let texts: StringArray = values.iter().map(|bytes| Some(Uuid::from_slice(bytes?).ok()?.to_string())).collect();
    Some(Arc::new(texts))
}

/// The values of a union in their own type. flightsql-dbapi binds every value as a union.
fn without_union(given: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let Some(union) = given.as_union_opt() else { return Ok(Arc::clone(given)) };
    let values: Vec<ArrayRef> = (0..union.len()).map(|row| union.value(row)).collect();
    let Some(first) = values.iter().find(|value| value.logical_null_count() == 0) else {
        return Ok(new_null_array(&DataType::Null, union.len()));
    };
    let null = new_null_array(first.data_type(), 1);
    let values: Vec<&dyn Array> = values
        .iter()
        .map(|value| if value.logical_null_count() == 0 { value.as_ref() } else { null.as_ref() })
        .collect();
    concat(&values)
}

/// The values in a form that a cast to `wanted` can be checked from. A cast would round strings silently, and a plan would
/// read a timestamp without a zone in the zone of the value that it meets.
pub(crate) fn without_loss(given: &ArrayRef, wanted: &DataType) -> ArrayRef {
    let exact = match given.data_type() {
        DataType::Timestamp(unit, Some(_)) => Some(DataType::Timestamp(*unit, Some("+00:00".into()))),
        text if is_text(text) && wanted.is_decimal() => type_of_digits(given),
        _ => None,
    };
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    exact.and_then(|exact| cast_with_options(given, &exact, &strict).ok()).unwrap_or_else(|| Arc::clone(given))
}

/// The type that holds every digit of the numbers in these strings; `None` if no decimal does.
fn type_of_digits(strings: &ArrayRef) -> Option<DataType> {
    let (mut whole, mut scale) = (1, 0);
    for number in cast(strings, &DataType::Utf8).ok()?.as_string::<i32>().iter().flatten() {
        if number.contains(['e', 'E']) {
            return Some(DataType::Float64);
        }
        let (before, after) = number.trim().split_once('.').unwrap_or((number.trim(), ""));
        whole = whole.max(before.trim_start_matches(['+', '-', '0']).len());
        scale = scale.max(after.trim_end_matches('0').len());
    }
    let precision = u8::try_from(whole + scale).ok().filter(|digits| *digits <= DECIMAL128_MAX_PRECISION)?;
    Some(DataType::Decimal128(precision, i8::try_from(scale).ok()?))
}

/// Whether a value that does not fit a timestamp in nanoseconds fits one in microseconds.
fn fits_microseconds(given: &ArrayRef, wanted: &DataType) -> bool {
    let DataType::Timestamp(TimeUnit::Nanosecond, zone) = wanted else { return false };
    fit(given, &DataType::Timestamp(TimeUnit::Microsecond, zone.clone())).is_ok()
}

pub(crate) fn fit(given: &ArrayRef, wanted: &DataType) -> Result<ArrayRef, ArrowError> {
    if given.data_type() == wanted || *wanted == DataType::Null {
        return Ok(Arc::clone(given));
    }
    if is_text(given.data_type()) && literals::has_text_form(wanted) {
        return literals::read(given, wanted, false, |_, _| None).map_err(|error| ArrowError::CastError(error.message));
    }
    if is_text(given.data_type()) && matches!(wanted, DataType::Date32 | DataType::Timestamp(_, None)) {
        let texts = cast(given, &DataType::Utf8)?;
        let local = texts.as_string::<i32>().iter().map(|text| text.map(ancho_core::calendar::offsets::without_offset));
        return infinity::cast(&(Arc::new(arrow::array::StringArray::from_iter(local)) as ArrayRef), wanted);
    }
    let fitted = infinity::cast(given, wanted)?;
    // Text is read by the rules of SQL, a float is the nearest one, NULL is NULL: these need not come back as the same.
    if is_text(given.data_type())
        || given.data_type().is_null()
        || (given.data_type().is_floating() && wanted.is_floating() && infinities(&fitted) == infinities(given))
        || comes_back(given, &fitted)?
    {
        return Ok(fitted);
    }
    Err(ArrowError::CastError(format!("a value of type {} does not fit {wanted} whole", given.data_type())))
}

/// Whether the wanted type holds these floats without the rounding that [`fit`] allows.
pub(crate) fn is_exact(floats: &ArrayRef, wanted: &DataType) -> bool {
    infinity::cast(floats, wanted).and_then(|fitted| comes_back(floats, &fitted)).unwrap_or(false)
}

fn comes_back(given: &ArrayRef, fitted: &ArrayRef) -> Result<bool, ArrowError> {
    Ok(infinity::cast(fitted, given.data_type())?.to_data() == given.to_data())
}

/// A float that is too large for its type becomes one more.
fn infinities(floats: &ArrayRef) -> usize {
    match floats.data_type() {
        DataType::Float16 => floats.as_primitive::<Float16Type>().iter().flatten().filter(|v| v.is_infinite()).count(),
        DataType::Float32 => floats.as_primitive::<Float32Type>().iter().flatten().filter(|v| v.is_infinite()).count(),
        DataType::Float64 => floats.as_primitive::<Float64Type>().iter().flatten().filter(|v| v.is_infinite()).count(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Date32Array, Float64Array, Int64Array, NullArray, TimestampMicrosecondArray};
    use arrow::datatypes::TimeUnit;

    use super::*;

    fn fit_parameters(given: &RecordBatch, wanted: &Schema, kind: StatementKind) -> Result<RecordBatch> {
        fit_in_zone(given, wanted, kind, None)
    }

    fn fitted(column: ArrayRef, wanted: &DataType, kind: StatementKind) -> Result<DataType> {
        let given = RecordBatch::try_from_iter_with_nullable([("x", column, true)]).unwrap();
        let wanted = Schema::new(vec![Field::new("$1", wanted.clone(), true)]);
        fit_parameters(&given, &wanted, kind).map(|batch| batch.column(0).data_type().clone())
    }

    #[test]
    fn the_first_row_that_does_not_fit_is_named() {
        for bad in 0..5 {
            let values = (0..5).map(|row| if row == bad || row == 4 { i64::MAX } else { row });
            let values = Arc::new(Int64Array::from_iter_values(values));
            let error = fitted(values, &DataType::Int32, StatementKind::Update).unwrap_err();
            assert!(error.message.starts_with(&format!("parameter $1: row {} of 5 ", bad + 1)), "{error}");
        }
    }

    #[test]
    fn a_number_is_no_date_or_time() {
        for wanted in [DataType::Date32, DataType::Timestamp(TimeUnit::Microsecond, None)] {
            for kind in [StatementKind::Query, StatementKind::Update] {
                let error = fitted(Arc::new(Int64Array::from(vec![19_000])), &wanted, kind).unwrap_err();
                assert!(error.has_condition(Condition::TypeMismatch), "{error}");
                assert_eq!(fitted(Arc::new(Int64Array::from(vec![None])), &wanted, kind).unwrap(), wanted);
            }
        }
    }

    #[test]
    fn a_double_is_the_nearest_real_but_does_not_become_infinite() {
        let real = |value: f64, kind| fitted(Arc::new(Float64Array::from(vec![value])), &DataType::Float32, kind);
        for value in [0.1, 1e-50, f64::NEG_INFINITY, f64::NAN] {
            assert_eq!(real(value, StatementKind::Update).unwrap(), DataType::Float32);
        }
        for kind in [StatementKind::Query, StatementKind::Update] {
            assert_eq!(real(1e39, kind).unwrap(), DataType::Float64);
        }
    }

    #[test]
    fn a_double_is_exact_only_in_a_type_that_holds_all_of_it() {
        let exact = |value: Option<f64>, wanted: &DataType| {
            let given: ArrayRef = Arc::new(Float64Array::from(vec![value]));
            is_exact(&given, wanted)
        };
        for value in [Some(0.5), Some(-0.0), Some(f64::INFINITY), None] {
            assert!(exact(value, &DataType::Float32), "{value:?}");
        }
        for value in [0.1, 1e-50, 1e39] {
            assert!(!exact(Some(value), &DataType::Float32), "{value}");
        }
        assert!(exact(Some(2.0), &DataType::Int32));
        assert!(!exact(Some(1.5), &DataType::Int32));
        assert!(!exact(Some(1e39), &DataType::Int32));
    }

    #[test]
    fn a_union_is_bound_as_the_value_in_it() {
        let types = [Field::new("0", DataType::Utf8, true), Field::new("1", DataType::Int64, true)];
        let fields = (0_i8..).zip(types.map(Arc::new)).collect();
        let children: Vec<ArrayRef> = vec![Arc::new(StringArray::new_null(0)), Arc::new(Int64Array::from(vec![2]))];
        let union =
            arrow::array::UnionArray::try_new(fields, vec![1_i8].into(), Some(vec![0_i32].into()), children).unwrap();
        let given = RecordBatch::try_from_iter([("x", Arc::new(union) as _)]).unwrap();
        let wanted = Schema::new(vec![Field::new("$1", DataType::Float64, true)]);
        let row = fit_parameters(&given, &wanted, StatementKind::Query).unwrap();
        assert_eq!(row.column(0).to_data(), Float64Array::from(vec![2.0]).to_data());
    }

    #[test]
    fn an_operand_of_arithmetic_keeps_its_fraction() {
        let money = DataType::Decimal128(10, 2);
        for (value, wanted, expected) in [
            (4.0, DataType::Int32, DataType::Float64),
            (1.055, money.clone(), DataType::Float64),
            (1.5, money.clone(), money),
        ] {
            let given = RecordBatch::try_from_iter([("x", Arc::new(Float64Array::from(vec![value])) as _)]).unwrap();
            let wanted = Schema::new(vec![as_operand(Field::new("$1", wanted, true), false)]);
            assert!(announced_parameters(&wanted).field(0).metadata().is_empty());
            for kind in [StatementKind::Query, StatementKind::Update] {
                assert_eq!(*fit_parameters(&given, &wanted, kind).unwrap().column(0).data_type(), expected);
            }
        }
    }

    #[test]
    fn a_number_beside_a_date_does_not_become_a_date() {
        let given = RecordBatch::try_from_iter([("x", Arc::new(Int64Array::from(vec![2])) as _)]).unwrap();
        for wanted in [DataType::Date32, DataType::Timestamp(TimeUnit::Microsecond, None)] {
            let wanted = Schema::new(vec![as_operand(Field::new("$1", wanted, true), false)]);
            for kind in [StatementKind::Query, StatementKind::Update] {
                assert_eq!(fit_parameters(&given, &wanted, kind).unwrap().column(0), given.column(0));
            }
        }
    }

    #[test]
    fn a_string_keeps_its_digits_and_a_timestamp_its_instant() {
        let money = DataType::Decimal128(10, 2);
        let text = |number: &str| Arc::new(StringArray::from(vec![number])) as ArrayRef;
        for kind in [StatementKind::Query, StatementKind::Update] {
            assert_eq!(fitted(text("1.250"), &money, kind).unwrap(), money);
            assert_eq!(fitted(text("-1.075"), &money, kind).unwrap(), DataType::Decimal128(4, 3));

            let zoned = Arc::new(TimestampMicrosecondArray::from(vec![7]).with_timezone("+02:00"));
            let given = RecordBatch::try_from_iter([("x", zoned as _)]).unwrap();
            let wanted = Field::new("$1", DataType::Timestamp(TimeUnit::Microsecond, None), true);
            let row = fit_parameters(&given, &Schema::new(vec![wanted]), kind).unwrap();
            assert_eq!(row.column(0).to_data(), TimestampMicrosecondArray::from(vec![7]).to_data());
        }
    }

    #[test]
    fn the_plan_converts_between_local_times_and_instants() {
        let micros = |zone: Option<&str>| DataType::Timestamp(TimeUnit::Microsecond, zone.map(Arc::from));
        let time =
            |zone: Option<&str>| Arc::new(TimestampMicrosecondArray::from(vec![0]).with_timezone_opt(zone)) as ArrayRef;
        let (tokyo, utc) = (Some("+09:00"), Some("+00:00"));
        let date: ArrayRef = Arc::new(Date32Array::from(vec![0]));
        let cases = [
            (time(utc), micros(None), time(tokyo)),
            (time(utc), DataType::Date32, time(tokyo)),
            (time(utc), DataType::Null, time(tokyo)),
            (time(None), micros(utc), time(None)),
            (Arc::clone(&date), micros(tokyo), date),
            (Arc::new(StringArray::from(vec!["1970-01-01 09:00:00"])) as ArrayRef, micros(utc), time(tokyo)),
        ];
        for (column, wanted, expected) in cases {
            let given = RecordBatch::try_from_iter([("x", column)]).unwrap();
            let wanted = Schema::new(vec![Field::new("$1", wanted, true)]);
            for kind in [StatementKind::Query, StatementKind::Update] {
                assert_eq!(fit_in_zone(&given, &wanted, kind, tokyo).unwrap().column(0).to_data(), expected.to_data());
            }
        }
    }

    #[test]
    fn text_is_read_in_the_zone_of_the_binding_not_that_of_preparing() {
        let planned = Field::new("$1", DataType::Timestamp(TimeUnit::Microsecond, Some("+09:00".into())), true);
        let kept = parameters_without_zone(Arc::new(Schema::new(vec![planned])), Some("+09:00"));
        let text: ArrayRef = Arc::new(StringArray::from(vec!["1970-01-01 09:00:00"]));
        let given = RecordBatch::try_from_iter([("x", text)]).unwrap();
        for (zone, hours) in [(None, 9), (Some("+09:00"), 0), (Some("+02:00"), 7)] {
            let bound = fit_in_zone(&given, &kept, StatementKind::Update, zone).unwrap();
            let instant = TimestampMicrosecondArray::from(vec![hours * 3_600_000_000_i64]);
            assert_eq!(bound.column(0).to_data(), instant.with_timezone(zone.unwrap_or("+00:00")).to_data());
        }
    }

    #[test]
    fn text_is_read_as_a_literal_would_be() {
        let denver = DataType::Timestamp(TimeUnit::Microsecond, Some("-06:00".into()));
        for (text, wanted, shown) in [
            ("2024-07-01 12:00:00", denver, "2024-07-01T06:00:00-06:00"),
            (r"\x00ff", DataType::Binary, "00ff"),
            ("{1,2}", DataType::new_list(DataType::Int32, true), "[1, 2]"),
        ] {
            let text: ArrayRef = Arc::new(StringArray::from(vec![text]));
            let given = RecordBatch::try_from_iter([("x", text)]).unwrap();
            let wanted = Schema::new(vec![Field::new("$1", wanted, true)]);
            let bound = fit_parameters(&given, &wanted, StatementKind::Update).unwrap();
            assert_eq!(arrow::util::display::array_value_to_string(bound.column(0), 0).unwrap(), shown);
        }
    }

    #[test]
    fn a_uuid_is_bound_as_its_text() {
        let values = [Some([0xab_u8; 16]), None].into_iter();
        let bytes = arrow::array::FixedSizeBinaryArray::try_from_sparse_iter_with_size(values, 16).unwrap();
        let bytes: ArrayRef = Arc::new(bytes);
        let given = RecordBatch::try_from_iter([("x", Arc::clone(&bytes))]).unwrap();
        let wanted = Schema::new(vec![Field::new("$1", DataType::Utf8, true)]);
        let expected = StringArray::from(vec![Some("abababab-abab-abab-abab-abababababab"), None]);
        for kind in [StatementKind::Query, StatementKind::Update] {
            assert_eq!(fit_parameters(&given, &wanted, kind).unwrap().column(0).to_data(), expected.to_data());
            assert_eq!(fitted(Arc::clone(&bytes), &DataType::Null, kind).unwrap(), DataType::FixedSizeBinary(16));
        }
    }

    #[test]
    fn values_go_into_the_wanted_type_only_whole() {
        let ints = || Arc::new(Int64Array::from(vec![Some(1), None])) as ArrayRef;
        let texts = || Arc::new(StringArray::from(vec![Some("2024-02-29"), None])) as ArrayRef;
        let floats = |x: f64| Arc::new(Float64Array::from(vec![x])) as ArrayRef;
        let micros = |x: i64| Arc::new(TimestampMicrosecondArray::from(vec![x])) as ArrayRef;
        let millis = DataType::Timestamp(TimeUnit::Millisecond, None);
        for (column, wanted) in [
            (ints(), DataType::Int32),
            (ints(), DataType::Decimal128(10, 2)),
            (ints(), DataType::Float64),
            (texts(), DataType::Utf8View),
            (texts(), DataType::Date32),
            (Arc::new(NullArray::new(2)), DataType::Int64),
            (floats(0.1), DataType::Float32),
            (floats(2.0), DataType::Int64),
            (micros(5000), millis.clone()),
        ] {
            for kind in [StatementKind::Query, StatementKind::Update] {
                assert_eq!(fitted(column.clone(), &wanted, kind).unwrap(), wanted);
            }
        }
        let far = Arc::new(Int64Array::from(vec![1 << 40])) as ArrayRef;
        let date = Arc::new(Date32Array::from(vec![0])) as ArrayRef;
        for (column, wanted) in [
            (far, DataType::Int32),
            (floats(1.5), DataType::Int64),
            (texts(), DataType::Int64),
            (micros(5001), millis),
            (date, DataType::Boolean),
        ] {
            assert_eq!(fitted(column.clone(), &wanted, StatementKind::Query).unwrap(), *column.data_type());
            let error = fitted(column, &wanted, StatementKind::Update).unwrap_err();
            assert!(error.message.starts_with("parameter $1: "), "{error}");
        }
        assert_eq!(fitted(ints(), &DataType::Utf8, StatementKind::Query).unwrap(), DataType::Int64);
        assert_eq!(fitted(ints(), &DataType::Utf8, StatementKind::Update).unwrap(), DataType::Utf8);
        assert_eq!(fitted(ints(), &DataType::Null, StatementKind::Update).unwrap(), DataType::Int64);
    }
}
