//! What becomes of a link to the next page.
use super::{MAX_PAGES, PAGINATION};
use crate::table::source::{Secret, remote::Remote};

/// The choice of a stored definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pagination {
    Disabled,
    /// More pages are an error.
    UpTo(usize),
}

/// Records the default of an API. One that was stored without it keeps its definition, which has the same effect.
pub fn set_default(remote: &mut Remote, former: Option<&Remote>) {
    let lacks_it = |remote: &Remote| [PAGINATION, MAX_PAGES].iter().all(|key| !remote.params.contains_key(*key));
    if lacks_it(remote) && !former.is_some_and(|former| former.from == remote.from && lacks_it(former)) {
        remote.params.insert(PAGINATION.to_owned(), Secret::new("auto"));
    }
}
