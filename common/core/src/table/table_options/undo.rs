//! The option that says how long a change of a table can be undone.
use std::time::Duration;

/// Its name, as a table option and as the cluster's setting.
pub const UNDO_RETENTION: &str = "undo_retention";

const MAX_DAYS: u64 = 90;

/// Reads its value.
///
/// # Errors
/// Says what to write.
pub fn parse_retention(text: &str) -> Result<Duration, String> {
    crate::runtime::duration::parse_long(text)
        .filter(|retention| *retention <= Duration::from_secs(MAX_DAYS * 86_400))
        .ok_or_else(|| format!("expected a duration from 0 to {MAX_DAYS}d, such as '12h' or '7d'"))
}
