//! TLS, authentication and authorization.
mod authentication;
mod tls;
