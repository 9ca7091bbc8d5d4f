//! Gives columns of a topic's table wider types. The topic may have lost the stored messages, so the rows are copied.
use std::sync::Arc;

use ancho_control::state::{PositionUpdate, Table, TableName};
use ancho_core::{
    alter::widens,
    convert::{EpochUnit, match_names},
    error::{Error, Result},
    ids::TableId,
    text_types::TextType,
};
use ancho_frontend::caller::Caller;
use ancho_semantics::functions::json;
use ancho_types::digits::digits;
use arrow::datatypes::{DataType, Field, FieldRef, Fields, SchemaRef, TimeUnit};
use datafusion::logical_expr::{Expr, cast, ident, lit, when};
use futures::FutureExt;

use super::{plan, recovery};
use crate::{
    context::StatementContext,
    datasets::apply::{Applier, dataset_of, declared, first_position, loadable, table_of},
    write::WriteKind,
};

/// The declared columns, and the fields inside them, with the names of the stored ones that differ only in case. Otherwise
/// they would be added, and no message would fill them.
pub(super) fn respelled(stored: &Fields, declared: &Fields) -> Fields {
    let [given, wanted] = [stored, declared].map(|all| Vec::from_iter(all.iter().map(|field| field.name().as_str())));
    let fields = declared.iter().zip(match_names(&given, &wanted)).map(|(new, at)| {
        // Ancho's own columns are known by their exact names.
        match at.map(|at| &stored[at]).filter(|old| old.name() == new.name() || !new.name().starts_with('_')) {
            Some(old) => with_names_of(old, new),
            None => Arc::clone(new),
        }
    });
    fields.collect()
}

fn with_names_of(old: &Field, new: &Field) -> FieldRef {
    let data_type = match (old.data_type(), new.data_type()) {
        (DataType::List(old), DataType::List(new)) => DataType::List(with_names_of(old, new)),
        (DataType::Struct(old), DataType::Struct(new)) => DataType::Struct(respelled(old, new)),
        (_, other) => other.clone(),
    };
    Arc::new(new.clone().with_name(old.name()).with_data_type(data_type))
}

/// Whether a conversion keeps each stored value or fails.
pub(super) fn is_wider(old: &Field, new: &Field) -> bool {
    match (TextType::of(old), TextType::of(new)) {
        // A string column has lost the difference between a string and the text of an object.
        (_, Some(TextType::Json)) => !old.data_type().is_string(),
        (Some(TextType::Json), _) | (_, Some(_)) => false,
        _ => holds(old.data_type(), new.data_type()) || is_epoch(old.data_type(), new.data_type()),
    }
}

/// Whether numbers become timestamps, which no sample tells.
fn is_epoch(from: &DataType, to: &DataType) -> bool {
    matches!((from, to), (DataType::Int64 | DataType::Float64, DataType::Timestamp(..)))
}

/// The same for a cast. Only `DOUBLE` and timestamps round, as they do for new values.
fn holds(from: &DataType, to: &DataType) -> bool {
    use DataType::{Boolean, Date32, Float64, List, Struct, Timestamp};
    match (from, to) {
        _ if from == to => true,
        (List(from), List(to)) => holds(from.data_type(), to.data_type()),
        (Struct(from), Struct(to)) => {
            from.iter().all(|old| to.find(old.name()).is_some_and(|(_, new)| holds(old.data_type(), new.data_type())))
        }
        _ if to.is_string() => from.is_primitive() || from.is_string() || *from == Boolean,
        // A field that was null in the whole sample is a string.
        _ if from.is_string() => to.is_integer() || matches!(to, Float64 | Boolean | Timestamp(..)),
        (Date32, Timestamp(..)) => true,
        (Timestamp(unit, zone), Timestamp(new_unit, new_zone)) => {
            unit <= new_unit && (zone.is_none() || new_zone.is_some())
        }
        (_, Float64) => from.is_numeric(),
        _ if to.is_integer() => widens(from, to),
        _ => widens(from, to) || digits(from).zip(digits(to)).is_some_and(|(from, to)| from.scale <= to.scale),
    }
}

/// Replaces the table with a copy in these columns. The copy has the rows and the position of one state, so it reads again
/// what the former table commits meanwhile.
pub(super) async fn copy(
    engine: &StatementContext,
    former: &Table,
    schema: SchemaRef,
    epochs: EpochUnit,
) -> Result<Arc<Table>> {
    let spec = declared(former)?.spec()?;
    let (dataset, name) = (dataset_of(&spec), TableName::of_dataset(&spec.name));
    let (mut table, kind) = (table_of(&spec, name.clone(), schema, dataset.clone())?, WriteKind::Refresh(&dataset));
    table.params.extend(first_position(former));
    let load = move |id: TableId| fill(engine, (former.id, id), kind, epochs).boxed();
    Applier::new(engine).create(table, Some(former.id), load).boxed().await?;
    let copy = engine.node().linearizable().await?.table(&name).cloned();
    copy.ok_or_else(|| Error::conflict(format!("table {name} was dropped meanwhile")))
}

async fn fill(
    engine: &StatementContext,
    (former, id): (TableId, TableId),
    kind: WriteKind<'_>,
    epochs: EpochUnit,
) -> Result<u64> {
    let written = engine.attempts(|state, attempt| async move {
        let (former, table) = (loadable(&state, former)?, loadable(&state, id)?);
        let token = state.position(former.id).filter(|_| recovery::is_complete(&former)).map(str::to_owned);
        let token = token.ok_or_else(|| Error::conflict("the table is being recovered from its topic; try again"))?;
        let columns = former.schema.0.fields().iter().zip(table.schema.0.fields());
        let columns = columns.map(|(old, new)| converted(old, new, epochs)).collect::<Result<Vec<Expr>>>()?;
        let rows = plan::stored(&former)?.project(columns)?.build()?;
        let writer = engine.writer().with_positions(vec![PositionUpdate { table: id, expected: None, token }]);
        writer.write(&attempt, &state, &table, rows, kind, &Caller::default()).boxed().await
    });
    written.await
}

fn converted(old: &Field, new: &Field, epochs: EpochUnit) -> Result<Expr> {
    let stored = ident(old.name());
    Ok(match TextType::of(new) {
        _ if old == new => stored,
        Some(TextType::Json) => json::call("to_json", vec![stored])?.alias(new.name()),
        _ if is_epoch(old.data_type(), new.data_type()) => timestamps(old, new.data_type(), epochs)?.alias(new.name()),
        _ => cast(stored, new.data_type().clone()).alias(new.name()),
    })
}

/// Stored numbers as the timestamps that they would be in a new message. A `DOUBLE` has at most microseconds.
fn timestamps(old: &Field, to: &DataType, epochs: EpochUnit) -> Result<Expr> {
    use TimeUnit::{Microsecond, Millisecond, Nanosecond, Second};
    let number = || ident(old.name());
    let in_unit = |unit: TimeUnit| {
        let microseconds: f64 = match unit {
            Second => 1e6,
            Millisecond => 1e3,
            Microsecond => 1.0,
            Nanosecond => 1e-3,
        };
        let (ticks, unit) = match old.data_type() {
            DataType::Float64 => (cast(number() * lit(microseconds), DataType::Int64), Microsecond),
            _ => (number(), unit),
        };
        cast(cast(ticks, DataType::Timestamp(unit, None)), to.clone())
    };
    if let EpochUnit::Stated(unit) = epochs {
        return Ok(in_unit(unit));
    }
    let bound = |value: i128| cast(lit(i64::try_from(value).unwrap_or(i64::MAX)), old.data_type().clone());
    let mut case = when(number().eq(bound(0)), in_unit(Second));
    for unit in [Second, Millisecond, Microsecond, Nanosecond] {
        let recent = EpochUnit::recent(unit);
        case = case.when(number().gt_eq(bound(recent.start)).and(number().lt(bound(recent.end))), in_unit(unit));
    }
    // Any other number fails here, with its value.
    Ok(case.otherwise(cast(cast(number(), DataType::Utf8), to.clone()))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wider_types_keep_every_field_and_digit() {
        let column = |own: &str| match own {
            "JSON" => TextType::Json.mark(Field::new("c", DataType::Utf8View, true)),
            own => Field::new("c", own.parse::<DataType>().unwrap(), true),
        };
        for (old, new, expected) in [
            (r#"Struct("a": Int64, "s": Utf8)"#, r#"Struct("b": Int32, "s": Utf8View, "a": Float64)"#, true),
            (r#"Struct("a": Int64, "s": Utf8)"#, r#"Struct("a": Float64)"#, false),
            (r#"List(Struct("a": Float64))"#, r#"List(Struct("a": Int64))"#, false),
            ("List(Int64)", "Utf8", false),
            ("List(Int64)", "List(Timestamp(ns))", false),
            ("List(Int64)", "JSON", true),
            ("Utf8", "JSON", false),
            ("JSON", "Int64", false),
            ("Utf8", "Int64", true),
            ("Utf8", "Decimal128(9, 2)", false),
            ("Timestamp(ms)", r#"Timestamp(ns, "+00:00")"#, true),
            (r#"Timestamp(ms, "+00:00")"#, "Timestamp(ns)", false),
            ("Timestamp(ns)", "Timestamp(ms)", false),
        ] {
            assert_eq!(is_wider(&column(old), &column(new)), expected, "{old} to {new}");
        }
    }
}
