//! `ancho version`: what this binary works with, for programs.
use std::io::Write;

use crate::version::BinaryVersion;

/// Prints one line of JSON.
pub(super) fn run() -> anyhow::Result<()> {
    let line = serde_json::to_string(&BinaryVersion::current())?;
    Ok(writeln!(std::io::stdout(), "{line}")?)
}
