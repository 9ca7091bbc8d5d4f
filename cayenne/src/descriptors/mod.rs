//! File descriptors: how many the process may have, and how directories are locked without one for each.

pub(crate) mod directory_lock;
pub(crate) mod limit;
