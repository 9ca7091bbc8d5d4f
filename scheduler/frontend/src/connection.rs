//! The connection of a request: an extension of every Flight and HTTP request.
pub use ancho_core::tls::Connection;
