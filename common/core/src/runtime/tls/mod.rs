//! TLS for clients and mutual TLS between nodes.
//!
//! A process sets it up once, with [`install`]; every [`Listener`] and every channel to another node follows. Nodes change
//! their addresses, so they do not verify each other's host names. A node is whoever has a certificate for [`NODE_NAME`] from
//! the cluster's CA.
pub mod authority;
mod channel_binding;
mod connect;
mod connection;
mod credentials;
mod failure;
mod http_client;
mod listener;
mod pem;
mod plaintext;
mod reload;
mod setup;
mod socket;
mod tcp;
mod trust;
mod verifier;

pub(crate) use self::connect::NodeConnector;
pub use self::{
    channel_binding::server_end_point,
    http_client::http_client_builder,
    listener::admit_postgres_plaintext,
    tcp::connect_tcp,
    trust::{crypto_provider, system_certificates, trusted_roots},
};
pub use self::{
    connect::client_endpoint,
    connection::Connection,
    failure::explain,
    listener::Listener,
    setup::{Mode, Options, Port, install, is_served_on},
    socket::Socket,
};

/// The DNS name that makes a certificate a node's. It is never resolved, and has too few labels for a wildcard to match it.
pub const NODE_NAME: &str = "ancho-node.internal";

/// The CAs that a node trusts, in its TLS directory.
pub const CA_FILE: &str = "ca.crt";
/// A node's certificate, followed by any intermediate ones.
pub const CERTIFICATE_FILE: &str = "node.crt";
/// A node's private key.
pub const KEY_FILE: &str = "node.key";

#[cfg(test)]
mod tests;
