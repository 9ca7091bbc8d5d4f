//! How many partitions a table may have.
use crate::runtime::error::{Condition, Error, Result};

/// Most partitions of one table. A table that has more from before keeps them, and gets no new ones.
pub const MAX_PARTITIONS: usize = 10_000;

/// Refuses to give `new` more partitions to a table that has `existing` ones.
///
/// # Errors
/// `Invalid`, with advice.
pub fn check_new_partitions(table: &str, existing: usize, new: usize) -> Result<()> {
    let total = existing.saturating_add(new);
    if new == 0 || total <= MAX_PARTITIONS {
        return Ok(());
    }
    let text = format!(
        "table {table} would have at least {total} partitions, and the limit is {MAX_PARTITIONS}; nothing was written: \
         partition by bucket(n, column) with a small n, such as 16, or by a coarser expression, such as year(column)"
    );
    Err(Error::invalid(text).with(Condition::LimitExceeded))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_partitions_beyond_the_limit_are_refused() {
        assert_eq!(check_new_partitions("t", 1, MAX_PARTITIONS - 1), Ok(()));
        assert_eq!(check_new_partitions("t", MAX_PARTITIONS + 5, 0), Ok(()));
        let error = check_new_partitions("t", 1, MAX_PARTITIONS).unwrap_err();
        assert_eq!(error.sqlstate(), "54000");
        assert!(error.message.contains("bucket(n, column)"), "{error}");
    }
}
