//! Names and texts in SQL, in forms that mean the same in every `sql_mode`.

pub(super) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A text that would need escapes is written in hexadecimal.
pub(super) fn text(text: &str) -> String {
    let plain = |byte: u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'\'' | b'\\');
    if !text.is_empty() && text.bytes().all(plain) {
        format!("'{text}'")
    } else {
        format!("_utf8mb4 X'{}'", hex::encode(text))
    }
}

/// The UTF-8 bytes of a text expression, which compare without a collation and without padding.
pub(super) fn utf8_bytes(expression: &str) -> String {
    format!("CAST(CONVERT({expression} USING utf8mb4) AS BINARY)")
}
