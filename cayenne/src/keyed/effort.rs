//! What the steps of a get share: how far they may go, and why they stop.

use crate::error::Error;

/// What a get may do to find its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effort {
    /// Little work on what is in memory: no disk, and no wait for a commit.
    Memory,
    /// It may read files and wait.
    Read,
}

/// Why a get ends without rows.
pub(super) enum Stop {
    /// It takes more than [`Effort::Memory`].
    NeedsRead,
    /// No index can answer it.
    Declined,
    Failed(Box<Error>),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(Box::new(error))
    }
}

impl Effort {
    /// To be called before a step that reads or waits.
    pub(super) fn may_read(self) -> Result<(), Stop> {
        match self {
            Self::Memory => Err(Stop::NeedsRead),
            Self::Read => Ok(()),
        }
    }
}
