//! `AS OF` clauses rewritten in plain text.
use std::borrow::Cow;

use ancho_core::error::Result;

use crate::parse::as_of::written;

/// The text with such clauses as calls of functions; the text itself if it has none, or cannot be read.
///
/// # Errors
/// `Invalid` for a clause that belongs to no table, or whose version or time cannot be read.
pub fn rewritten(sql: &str) -> Result<Cow<'_, str>> {
    let text: String = written(sql)?.into_iter().map(|(_, text)| text).collect();
    Ok(if text.is_empty() || text == sql { Cow::Borrowed(sql) } else { Cow::Owned(text) })
}
