//! Ends long loops whose query is cancelled.
use ancho_core::limits::watch::checkpoint;
use datafusion::error::Result;

/// Rows between two checks.
pub(super) const STEP_ROWS: usize = if cfg!(test) { 100 } else { 1 << 18 };

/// The rows since the last check.
#[derive(Debug, Default)]
pub(super) struct Progress(usize);

impl Progress {
    /// Fails if the thread works for a query that has ended.
    #[inline]
    pub(super) fn add(&mut self, rows: usize) -> Result<()> {
        self.0 += rows;
        if self.0 >= STEP_ROWS {
            self.0 = 0;
            checkpoint()?;
        }
        Ok(())
    }
}
