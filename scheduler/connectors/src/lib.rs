//! Reads the outside sources of datasets and of `COPY`. A new kind of source implements [`Connector`] and is added to
//! [`connector_for`].
mod aggregated;
mod connector;
pub mod file;
pub mod filters;
mod lifetime;
pub mod remote;

use ancho_core::source::SourceSpec;

pub use self::connector::Connector;

/// The connector that reads a source.
#[must_use]
pub fn connector_for(source: &SourceSpec) -> Box<dyn Connector + '_> {
    match source.remote_table() {
        Some(source) => Box::new(remote::RemoteConnector(source)),
        None => Box::new(file::Files(source)),
    }
}
