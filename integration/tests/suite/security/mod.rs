//! TLS, authentication and authorization.
