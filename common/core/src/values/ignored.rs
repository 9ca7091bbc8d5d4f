//! Collects the clauses without effect while a statement is parsed. Parsing is synchronous, so a thread-local carries them.
use std::{cell::RefCell, fmt::Display};

use crate::runtime::notice::Notices;

thread_local! {
    static CURRENT: RefCell<Option<Notices>> = const { RefCell::new(None) };
}

/// Runs `parse`, and adds what it notes to `notices`.
pub fn collect<T>(notices: &Notices, parse: impl FnOnce() -> T) -> T {
    struct Restore(Option<Notices>);
    impl Drop for Restore {
        fn drop(&mut self) {
            CURRENT.set(self.0.take());
        }
    }
    let _restore = Restore(CURRENT.replace(Some(notices.clone())));
    parse()
}

/// Tells the client that a clause has no effect. Outside of [`collect`], as for a stored view, it does nothing.
pub fn note(clause: impl Display) {
    CURRENT.with_borrow(|current| {
        if let Some(notices) = current {
            notices.add(format!("{clause} has no effect"));
        }
    });
}
