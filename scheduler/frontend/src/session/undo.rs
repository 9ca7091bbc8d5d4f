//! The changes of settings that the end of a transaction takes back.
use std::collections::BTreeSet;

use ancho_core::{error::Result, limits::too_large};

use super::{Session, continuity::Uncommitted};

const MAX_CHANGES: usize = 10_000;

/// How long a change of a setting lasts that is made in a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lasts {
    /// `SET LOCAL`.
    UntilEnd,
    IfCommitted,
}

#[derive(Debug, Default)]
pub struct SettingsLog(Vec<Change>);

#[derive(Debug)]
struct Change {
    uncommitted: Uncommitted,
    name: String,
    before: Option<String>,
    is_local: bool,
}

impl SettingsLog {
    /// Changes a setting.
    ///
    /// # Errors
    /// As [`Session::set`].
    pub fn set(&mut self, session: &Session, name: &str, value: Option<&str>, lasts: Lasts) -> Result<()> {
        if self.0.len() >= MAX_CHANGES {
            return Err(too_large(format!("a transaction may change settings {MAX_CHANGES} times")));
        }
        let stored = super::settings::stored_as(name);
        let settings = session.settings();
        let before = settings.changed().remove(stored);
        session.set(name, value)?;
        let (name, is_local) = (stored.to_owned(), lasts == Lasts::UntilEnd);
        self.0.push(Change { uncommitted: Uncommitted::new(session, settings), name, before, is_local });
        Ok(())
    }

    #[must_use]
    pub fn position(&self) -> usize {
        self.0.len()
    }

    pub fn roll_back_to(&mut self, position: usize) {
        self.0.split_off(position.min(self.0.len())).iter().rev().for_each(Change::undo);
    }

    /// Takes back each `SET LOCAL` that no `SET` has followed.
    pub fn commit(&mut self) {
        let mut kept = BTreeSet::new();
        for change in self.0.drain(..).rev() {
            if !change.is_local {
                kept.insert(change.name);
            } else if !kept.contains(&change.name) {
                change.undo();
            }
        }
    }
}

impl Change {
    fn undo(&self) {
        // The session had this value before.
        let _ = self.uncommitted.0.store(&self.name, self.before.as_deref());
    }
}
