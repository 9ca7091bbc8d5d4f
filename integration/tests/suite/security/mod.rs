//! TLS, authentication and authorization.
mod authentication;
mod authorization;
mod matrix;
mod openapi;
mod server;
mod clients;
mod tls;
