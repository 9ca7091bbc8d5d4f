//! Writes CSV fields. An empty string is `""`, so that a caller can write NULL as nothing.

/// The special characters of a CSV format.
#[derive(Debug, Clone, Copy)]
pub struct FieldWriter {
    /// Separates fields.
    pub delimiter: u8,
    /// Encloses a field.
    pub quote: u8,
    /// Precedes a quote or itself inside quotes; without one, quotes are doubled.
    pub escape: Option<u8>,
}

impl FieldWriter {
    /// Commas and doubled quotes, as in RFC 4180.
    pub const STANDARD: Self = Self { delimiter: b',', quote: b'"', escape: None };

    /// Appends a value that is not NULL, in quotes if it needs them or if `force_quotes` is set.
    pub fn write(&self, value: &[u8], force_quotes: bool, out: &mut Vec<u8>) {
        let escaped = |byte: u8| byte == self.quote || self.escape == Some(byte);
        let special = |byte: &u8| matches!(byte, b'\n' | b'\r') || *byte == self.delimiter || escaped(*byte);
        if !force_quotes && !value.is_empty() && !value.iter().any(special) {
            out.extend_from_slice(value);
            return;
        }
        out.push(self.quote);
        for &byte in value {
            if escaped(byte) {
                out.push(self.escape.unwrap_or(self.quote));
            }
            out.push(byte);
        }
        out.push(self.quote);
    }
}
