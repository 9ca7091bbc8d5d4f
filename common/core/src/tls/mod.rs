//! TLS for clients and mutual TLS between nodes.
mod connection;

pub use self::connection::Connection;
