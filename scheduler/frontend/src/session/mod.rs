//! Sessions: the settings that a client keeps between statements.
//!
//! A Flight SQL session belongs to the connection and the user, until its client
//! returns the session cookie and is recognized by that. HTTP requests and proxied calls have only the cookie,
//! because their connection may carry other clients' requests. The cookie holds the settings too, so they survive a
//! change of scheduler.
pub mod activity;
pub mod commands;
mod continuity;
mod cookie;
mod drawn;
mod isolation;
pub mod listing;
mod postgresql;
pub(crate) mod prepared;
mod registry;
mod settings;
mod state;
pub mod undo;
mod values;

pub use ancho_core::sql_text::quoted_identifier as quoted;

pub use self::{
    cookie::COOKIE_NAME,
    isolation::Isolation,
    registry::{Lease, Sessions},
    settings::Settings,
    state::Session,
};
pub use state::WeakSession;
