//! Values in the text form that PostgreSQL reads.
use ancho_core::{
    error::{Error, Result},
    postgres::{self, Encoder, Format},
};
use arrow::{
    array::{Array, ArrayRef},
    compute::{CastOptions, cast_with_options},
};

use crate::postgres::types::PgType;

/// The values of one column; `None` is NULL.
pub(super) type Texts = Vec<Option<String>>;

/// The values of a column that was read as `pg_type`.
pub(super) fn texts(name: &str, values: &ArrayRef, pg_type: &PgType) -> Result<Texts> {
    let options = CastOptions { safe: false, ..CastOptions::default() };
    let values = cast_with_options(values, &pg_type.data_type(), &options)
        .map_err(|error| Error::invalid(format!("column `{name}` cannot be written to PostgreSQL: {error}")))?;
    let mut encoder = Encoder::new(&values, postgres::PgType::of_type(values.data_type()), Format::Text, None)?;
    // A `numeric` without a declared scale would keep the padding.
    encoder.trim_decimals();
    let text = |row: usize| {
        let mut text = Vec::new();
        encoder.write(row, &mut text).map(|()| String::from_utf8_lossy(&text).into_owned())
    };
    (0..values.len()).map(|row| values.is_valid(row).then(|| text(row)).transpose()).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{BinaryArray, Date32Array, Decimal128Array, ListBuilder, StringBuilder};

    use super::*;

    fn shown(values: impl Array + 'static, pg_type: &PgType) -> Vec<String> {
        let values: ArrayRef = Arc::new(values);
        texts("c", &values, pg_type).unwrap().into_iter().map(|text| text.unwrap_or_else(|| "-".into())).collect()
    }

    #[test]
    fn values_have_the_form_of_the_server() {
        let decimals = Decimal128Array::from(vec![Some(10_000), Some(-150), Some(0), None]);
        let decimals = decimals.with_precision_and_scale(9, 2).unwrap();
        assert_eq!(shown(decimals, &PgType::Numeric { precision: 9, scale: 2 }), ["100", "-1.5", "0", "-"]);
        let dates = Date32Array::from(vec![0, -719_163, 2_932_897, 2_145_042_905]);
        assert_eq!(shown(dates, &PgType::Date), ["1970-01-01", "0001-12-31 BC", "10000-01-01", "5874897-12-31"]);
        assert_eq!(shown(BinaryArray::from_vec(vec![&[0, 255]]), &PgType::Bytea), ["\\x00ff"]);

        let mut lists = ListBuilder::new(StringBuilder::new());
        lists.append_value([Some("a\"},\\"), None, Some("NULL")]);
        assert_eq!(shown(lists.finish(), &PgType::Array(Box::new(PgType::Text))), [r#"{"a\"},\\",NULL,"NULL"}"#]);
    }
}
