//! What becomes of a link to the next page.
use super::{MAX_PAGES, PAGINATION, as_written, switch};
use crate::table::source::{Secret, remote::Remote};

const DEFAULT_MAX_PAGES: usize = 100;

/// The choice of a stored definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pagination {
    /// As before cluster version 3: the first page is read, now with a warning.
    Unstated,
    Disabled,
    /// More pages are an error.
    UpTo(usize),
}

impl Pagination {
    #[must_use]
    pub fn of(remote: &Remote) -> Self {
        match [PAGINATION, MAX_PAGES].map(|key| remote.params.get(key).map(as_written)) {
            [None, None] => Self::Unstated,
            [Some(mode), _] if switch(mode.trim()) == Ok(false) => Self::Disabled,
            [_, most] => Self::UpTo(most.and_then(|most| most.trim().parse().ok()).unwrap_or(DEFAULT_MAX_PAGES)),
        }
    }
}

/// Records the default of an API. One that was stored without it stays at its first page, since the others may fail.
pub fn set_default(remote: &mut Remote, former: Option<&Remote>) {
    let lacks_it = |remote: &Remote| Pagination::of(remote) == Pagination::Unstated;
    if lacks_it(remote) && !former.is_some_and(|former| former.from == remote.from && lacks_it(former)) {
        remote.params.insert(PAGINATION.to_owned(), Secret::new("auto"));
    }
}
