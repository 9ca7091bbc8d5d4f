//! The stored form of a UUID that a statement gives as a string.
use ancho_core::text_types::TextType;
use datafusion::common::ScalarValue;

/// What the cast to `UUID` makes of a value; `None` if it fails.
pub(crate) fn as_uuid(value: &ScalarValue) -> Option<ScalarValue> {
    let stored = TextType::Uuid.parse(value.try_as_str()??).ok()?;
    Some(ScalarValue::Utf8View(Some(stored.into_owned())))
}
