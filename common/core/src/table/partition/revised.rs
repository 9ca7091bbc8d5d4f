//! Today's meaning of a partition expression. DataFusion's own is that of 0.3.0, which an expression has unless it
//! [names a release](crate::values::dialect::SqlDialect), so that no row changes its partition.
use std::{mem::take, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray, StringViewArray},
    datatypes::{DECIMAL256_MAX_PRECISION, DataType, Float64Type},
};
use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TransformedResult},
    },
    logical_expr::{Cast, Expr, ExprSchemable, Operator, TryCast, Volatility, cast, create_udf, lit},
};

use super::spec::simplifier;
use crate::{
    runtime::{
        error::{Error, Result},
        tree::Tree,
    },
    values::{
        calendar::{
            instants::{is_utc, on_arrays},
            offsets::without_offset,
        },
        expressions::compares,
    },
};

/// The expression with the value that it has in a query in UTC, unless DataFusion gives that value anyway.
pub(super) fn revised(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let in_utc = expr.clone().transform_up(|part| {
        if let Some(what) = refused(&part, schema) {
            let text = format!("{what} is not supported here; partition by a generated column instead");
            return Err(Error::unsupported(text).into());
        }
        Ok(match (&part, part.get_type(schema)) {
            (Expr::Column(_), Ok(DataType::Timestamp(unit, zone))) if !is_utc(zone.as_deref()) => {
                Transformed::yes(cast(part, DataType::Timestamp(unit, Some("+00:00".into()))))
            }
            _ => Transformed::no(part),
        })
    });
    let before = simplifier(schema).coerce(expr.clone(), schema)?;
    let after = simplifier(schema).coerce(in_utc.data()?, schema)?.transform_up(|mut part| {
        if let Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) = &mut part {
            let from = expr.get_type(schema)?;
            **expr = converted(take(expr.as_mut()), &from, field.data_type());
        }
        Ok(Transformed::yes(part))
    });
    Ok(Some(after.data()?).filter(|after| *after != before))
}

/// What queries refuse, or compute by another function.
fn refused(part: &Expr, schema: &DFSchema) -> Option<&'static str> {
    let has_fraction =
        |format: &Expr| format.as_literal().and_then(|own| own.try_as_str()?).is_some_and(|own| own.contains("%f"));
    match part {
        Expr::BinaryExpr(pair) if pair.op == Operator::BitwiseXor => Some("the operator ^"),
        Expr::BinaryExpr(pair) if compares(pair.op) => {
            let types = [pair.left.get_type(schema).ok()?, pair.right.get_type(schema).ok()?];
            let is_mixed = types.iter().any(DataType::is_numeric) && types.iter().any(DataType::is_temporal);
            is_mixed.then_some("a comparison of a number with a date or time")
        }
        Expr::ScalarFunction(call) if call.name() == "array_has_any" => Some("array_has_any"),
        Expr::ScalarFunction(call) if call.name().starts_with("to_timestamp") && call.args.iter().any(has_fraction) => {
            Some("the format %f")
        }
        _ => None,
    }
}

/// The operand in a form that Arrow casts as a query would cast the operand itself.
fn converted(value: Expr, from: &DataType, to: &DataType) -> Expr {
    match (from, to) {
        (DataType::Dictionary(_, values), _) => converted(value, values, to),
        (from, to) if from.is_floating() && to.is_integer() => {
            mapped("round_ties_even", value, DataType::Float64, |numbers| {
                Arc::new(numbers.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::round_ties_even))
            })
        }
        (DataType::Decimal128(digits, 1..), to) if to.is_integer() => cast(value, DataType::Decimal128(*digits, 0)),
        (DataType::Decimal32(_, 1..) | DataType::Decimal64(_, 1..) | DataType::Decimal256(_, 1..), to)
            if to.is_integer() =>
        {
            cast(value, DataType::Decimal256(DECIMAL256_MAX_PRECISION, 0))
        }
        (from, DataType::Date32 | DataType::Timestamp(_, None)) if from.is_string() => {
            match value.as_literal().and_then(|text| text.try_as_str().flatten()) {
                Some(text) if without_offset(text) != text => lit(without_offset(text)),
                Some(_) => value,
                None => mapped("without_offset", value, DataType::Utf8View, |texts| {
                    Arc::new(StringViewArray::from_iter(
                        texts.as_string_view().iter().map(|own| own.map(without_offset)),
                    ))
                }),
            }
        }
        _ => value,
    }
}

fn mapped(name: &str, value: Expr, of: DataType, map: fn(&ArrayRef) -> ArrayRef) -> Expr {
    let invoke = Arc::new(move |values: &[_]| on_arrays(values, |arrays| Ok(map(&arrays[0]))));
    create_udf(name, vec![of.clone()], of.clone(), Volatility::Immutable, invoke).call(vec![cast(value, of)])
}

#[cfg(test)]
mod tests {
    use arrow::array::{Decimal128Array, Float64Array, RecordBatch, StringArray, TimestampSecondArray};

    use super::*;
    use crate::table::partition::{PartitionSpec, Partitioner, key};

    #[test]
    fn only_a_new_expression_has_the_value_of_a_query() {
        let rows = RecordBatch::try_from_iter([
            ("x", Arc::new(Float64Array::from(vec![1.7, 2.5])) as ArrayRef),
            ("n", Arc::new(Decimal128Array::from(vec![-17, 25]).with_precision_and_scale(2, 1).unwrap())),
            ("s", Arc::new(StringArray::from(vec!["2024-01-05T23:00:00-05:00", "2024-01-05"]))),
            // 2025-12-31 23:30 and 12:00 in UTC.
            (
                "ts",
                Arc::new(TimestampSecondArray::from(vec![1_767_223_800, 1_767_182_400]).with_timezone("Europe/Berlin")),
            ),
        ])
        .unwrap();
        let values = |spec: &PartitionSpec| {
            let values = Partitioner::try_new(rows.schema(), spec).unwrap().evaluate(&rows).unwrap();
            Vec::from_iter(key::canonical(&values[0]).unwrap().into_iter().flatten()).join(" ")
        };
        let new = |sql: &str| PartitionSpec::over(vec![PartitionSpec::written(sql)], &rows.schema());
        for (sql, former, current) in [
            ("CAST(x AS INT)", "1 2", "2 2"),
            ("TRY_CAST(n AS BIGINT)", "-1 2", "-2 3"),
            ("day(s::date)", "6 5", "5 5"),
            ("year(ts)", "2026 2025", "2025 2025"),
        ] {
            let stored = PartitionSpec::new(vec![sql.to_owned()]);
            assert_eq!((values(&stored).as_str(), values(&new(sql)).as_str()), (former, current), "{sql}");
            assert_eq!(new(&stored.printed(&rows.schema())[0]), stored);
            assert_eq!(new(sql).printed(&rows.schema()), [sql]);
        }
        for sql in ["ts", "bucket(4, ts)", "length(s) % 3", "year(DATE '2024-01-05') + length(s)"] {
            assert_eq!(new(sql).expressions, [sql]);
        }
        assert!(Partitioner::try_new(rows.schema(), &new("length(s) ^ 2")).is_err());
    }
}
