//! Manifests: a version or a staged write as JSON, without the bytes of its files. Public in [`transfer`](crate::transfer).

pub(crate) mod partition;
pub(crate) mod run;
pub(crate) mod staged;
