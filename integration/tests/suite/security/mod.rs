//! TLS, authentication and authorization.
mod tls;
