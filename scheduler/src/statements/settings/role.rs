//! `SET ROLE` and `SET SESSION AUTHORIZATION`. Both are settings, which each statement checks again.
use ancho_core::error::{Condition, ErrorKind, Result};

use crate::{context::StatementContext, permit::access_of};

/// `RESET ALL` keeps them.
pub(super) const NAMES: [&str; 2] = ["session_authorization", "role"];

impl StatementContext {
    /// Checks that the session may give one of [`NAMES`] this value.
    pub(super) async fn check_role(&self, name: &str, value: Option<&str>) -> Result<()> {
        let mut wanted = self.request.with_current_settings();
        wanted.settings.role = None;
        wanted.settings.set(name, value)?;
        if value.is_none() || (name == "role" && wanted.settings.role.is_none()) {
            return Ok(());
        }
        let is_defining = self.transaction().is_some_and(|transaction| transaction.is_defining());
        let state = if is_defining { self.state().await? } else { self.node().linearizable().await? };
        let checked = access_of(&wanted, &state).map(drop).map_err(|error| match error.kind {
            ErrorKind::NotFound => error.with(Condition::BadArgument),
            _ => error,
        });
        if self.is_authenticated() {
            self.audit.record(&self.request, "set_role", wanted.current_user(), checked.as_ref().copied());
        }
        checked
    }

    /// Returns to the user who has logged in.
    pub(super) fn reset_role(&self) -> Result<()> {
        NAMES.into_iter().try_for_each(|name| self.store_setting(name, None, false))
    }
}
