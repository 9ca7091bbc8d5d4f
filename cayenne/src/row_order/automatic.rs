//! What an open partition remembers for choosing its own order.

use std::collections::HashSet;

use uuid::Uuid;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct AutomaticOrder {
    /// Files that are not to be rewritten only for their order.
    pub(crate) examined: HashSet<Uuid>,
}
