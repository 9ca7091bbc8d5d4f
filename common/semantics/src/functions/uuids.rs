//! Casts to `UUID`, and functions that generate one.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    convert::type_name,
    error::{Condition, Error},
    text_types::TextType,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, ListArray},
    compute::cast,
    datatypes::{DataType, Field},
};
use datafusion::{
    common::Result,
    logical_expr::{Expr, ScalarUDF},
};
use uuid::Uuid;

use super::scalar::{Scalar, Takes, list_of_texts, text_at, text_column};

/// The function that `CAST(x AS UUID)` becomes.
pub const CAST: &str = "ancho_uuid";
/// The function that `TRY_CAST(x AS UUID)` becomes.
pub const TRY_CAST: &str = "ancho_try_uuid";
/// The function that reads a parameter as `UUID[]`.
pub const ARRAY_CAST: &str = "ancho_uuid_array";
/// The functions that give another UUID at each call.
pub const GENERATORS: [&str; 3] = ["gen_random_uuid", "uuidv4", "uuidv7"];

/// Whether the function of this name returns a `UUID`.
#[must_use]
pub fn returns_uuid(function: &str) -> bool {
    [CAST, TRY_CAST].contains(&function) || GENERATORS.contains(&function)
}

/// `CAST(value AS UUID)`.
#[must_use]
pub fn cast_to_uuid(value: Expr) -> Expr {
    strict_cast().call(vec![value])
}

/// A call of [`ARRAY_CAST`].
#[must_use]
pub fn cast_to_uuid_array(parameter: Expr) -> Expr {
    array_cast().call(vec![parameter])
}

fn array_cast() -> Arc<ScalarUDF> {
    Scalar::new(ARRAY_CAST, &[Takes::Texts], list_of_texts(), |arguments, _| convert_lists(&arguments[0])).function()
}

fn convert_lists(lists: &ArrayRef) -> Result<ArrayRef> {
    let (_, offsets, values, nulls) = lists.as_list::<i32>().clone().into_parts();
    let item = Arc::new(Field::new_list_field(DataType::Utf8View, true));
    Ok(Arc::new(ListArray::try_new(item, offsets, convert(&values, true)?, nulls)?))
}

fn strict_cast() -> Arc<ScalarUDF> {
    Scalar::new(CAST, &[Takes::Any], DataType::Utf8View, |arguments, _| convert(&arguments[0], true)).function()
}

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let [random, v4, v7] = GENERATORS;
    let version_4 = |name| Scalar::new(name, &[], DataType::Utf8View, |_, rows| generate(rows, Uuid::new_v4));
    vec![
        strict_cast(),
        array_cast(),
        Scalar::new(TRY_CAST, &[Takes::Any], DataType::Utf8View, |arguments, _| convert(&arguments[0], false))
            .function(),
        version_4(random).volatile().function(),
        version_4(v4).volatile().function(),
        Scalar::new(v7, &[], DataType::Utf8View, |_, rows| generate(rows, Uuid::now_v7)).volatile().function(),
    ]
}

fn generate(rows: usize, next: fn() -> Uuid) -> Result<ArrayRef> {
    text_column(rows, &mut |_| Ok(Some(next().to_string().into())))
}

/// Strings, or 16 bytes as files hold them.
fn convert(values: &ArrayRef, strict: bool) -> Result<ArrayRef> {
    if let Some(texts) = values.as_string_view_opt() {
        return text_column(texts.len(), &mut |row| match text_at(texts, row).map(|text| TextType::Uuid.parse(text)) {
            Some(Err(error)) if strict => Err(error.into()),
            parsed => Ok(parsed.and_then(|parsed| parsed.ok())),
        });
    }
    if !matches!(
        values.data_type(),
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_)
    ) {
        let message = format!("{} cannot be cast to UUID", type_name(values.data_type()));
        return Err(Error::invalid(message).with(Condition::NoCast).into());
    }
    let values = cast(values, &DataType::Binary)?;
    let values = values.as_binary::<i32>();
    text_column(values.len(), &mut |row| match values.is_valid(row).then(|| Uuid::from_slice(values.value(row))) {
        Some(Ok(uuid)) => Ok(Some(Cow::Owned(uuid.to_string()))),
        Some(Err(_)) if strict => {
            let message = format!("a UUID has 16 bytes, not {}", values.value(row).len());
            Err(Error::invalid(message).with(Condition::BadCast).into())
        }
        _ => Ok(None),
    })
}
