//! TLS, authentication and authorization.
mod authentication;
mod authorization;
mod clients;
mod jwt;
mod lifecycle;
mod matrix;
mod openapi;
mod policies;
mod postgres;
mod roles;
mod server;
mod stored_results;
mod tls;
