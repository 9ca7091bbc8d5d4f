//! TLS, authentication and authorization.
mod authentication;
mod authorization;
mod clients;
mod matrix;
mod openapi;
mod server;
mod tls;
