//! Connects the sweep of [`ancho_control::collector`] to a running scheduler.
mod cluster;
#[cfg(test)]
mod model;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use ancho_control::collector::{ClusterView, MAX_FOLDERS, Report, Roots, Sweep, is_below};

pub(crate) use self::cluster::{Connected, Offline};
