//! The details of an error that are read back from Ancho's own message. `texts` reads those of libraries.
//!
//! [`Error`](super::Error) is released with its three fields, and nodes and stored refusals pass on no more than those. So
//! a name or a position has no other place. A detail that stays on one node needs no entry: set it where it is raised.
mod calls;
pub(super) mod culprit;
pub(super) mod files;
mod partition_keys;
pub(super) mod values;
