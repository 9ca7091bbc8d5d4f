//! TLS, authentication and authorization.
mod authentication;
mod authorization;
mod tls;
