//! Carries assignments from the session's thread to the host. Those that arrive while the host is busy add up.
use std::sync::Arc;

use ancho_core::{
    error::Result,
    recovery::{Lineage, Verdict},
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{PartitionHost, assigned::Assigned, seen::Told};

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Mailbox {
    content: Mutex<(Assigned, Arc<Lineage>)>,
    /// Changes with each post; `false` before the first.
    posted: watch::Sender<bool>,
}

impl Mailbox {
    /// Changes the assignments, which come from a state with this history.
    pub(crate) fn post(&self, lineage: &Arc<Lineage>, change: impl FnOnce(&mut Assigned) -> Result<()>) -> Result<()> {
        let mut content = self.content.lock();
        change(&mut content.0)?;
        content.1 = Arc::clone(lineage);
        self.posted.send_replace(true);
        Ok(())
    }

    fn take(&self, whole: bool) -> Told {
        let mut content = self.content.lock();
        Told { update: content.0.take(whole), lineage: Arc::clone(&content.1) }
    }
}

impl PartitionHost {
    /// Applies assignments as they arrive, for as long as it is polled.
    pub(crate) async fn follow_assignments(self: Arc<Self>, mailbox: Arc<Mailbox>) {
        let judged = |told: Told| (self.seen.verdict(&told.lineage, told.update.state_index), told);
        // Changes build on the update before them, so after one that was not applied everything is needed.
        let mut whole = true;
        let mut posted = mailbox.posted.subscribe();
        // A panic may have interrupted the last update.
        if *posted.borrow() {
            posted.mark_changed();
        }
        while posted.changed().await.is_ok() {
            let (mut verdict, mut told) = judged(mailbox.take(whole));
            if verdict == Verdict::Rejoin && !whole {
                (verdict, told) = judged(mailbox.take(true));
            }
            whole = verdict == Verdict::Stale;
            self.apply(told, verdict).await;
        }
    }
}
