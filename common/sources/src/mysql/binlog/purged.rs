//! Notices transactions that the server counts as executed and will never send. Loading another server's dump adds them
//! to `gtid_purged`, and the log shows nothing of it.
use std::{mem, time::Duration};

use ancho_core::{
    error::{Error, Result},
    source::remote::mysql::ConnectOptions,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{gtid::GtidSet, server::gtids};
use crate::mysql::connection::Connection;

const INTERVAL: Duration = Duration::from_secs(5);

/// Asks the server in a task of its own, so that a slow answer does not hold up the log.
pub(super) struct PurgedWatch {
    purged: watch::Receiver<GtidSet>,
    missing: Missing,
    _task: AbortOnDropHandle<()>,
}

impl PurgedWatch {
    pub(super) fn start(server: ConnectOptions) -> Self {
        let (sender, purged) = watch::channel(GtidSet::default());
        Self { purged, missing: Missing::default(), _task: AbortOnDropHandle::new(tokio::spawn(poll(server, sender))) }
    }

    /// The error is transient: each table then has its own position checked, and only those that lack them are copied.
    pub(super) fn check(&mut self, received: &GtidSet, is_reading: bool) -> Result<()> {
        if !is_reading {
            self.missing = Missing::default();
        } else if self.purged.has_changed().unwrap_or(false) {
            let purged = self.purged.borrow_and_update().clone();
            if self.missing.lasts(&purged, received) {
                return Err(Error::unavailable("the server has transactions that its binary log does not send"));
            }
        }
        Ok(())
    }
}

async fn poll(server: ConnectOptions, sender: watch::Sender<GtidSet>) {
    let mut kept = None;
    loop {
        sleep(INTERVAL).await;
        // The stream reports a server that is down.
        if let Ok(purged) = ask(&server, &mut kept).await {
            sender.send_replace(purged);
        }
    }
}

/// Keeps the connection unless it fails.
async fn ask(server: &ConnectOptions, kept: &mut Option<Connection>) -> Result<GtidSet> {
    let mut connection = match kept.take() {
        Some(connection) => connection,
        None => Connection::open(server).await?,
    };
    let purged = gtids(&mut connection, "gtid_purged").await?;
    *kept = Some(connection);
    Ok(purged)
}

/// The purged transactions that had not been received at the last answer.
#[derive(Default)]
struct Missing(GtidSet);

impl Missing {
    /// Whether none of them has come since. The end of a file that was just purged can still be on its way.
    fn lasts(&mut self, purged: &GtidSet, received: &GtidSet) -> bool {
        let before = mem::replace(&mut self.0, purged.without(received));
        !before.is_empty() && self.0.contains(&before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_are_missing_once_none_of_them_arrives_between_two_answers() {
        let (set, mut missing) = (|text: &str| GtidSet::parse(text).unwrap(), Missing::default());
        for (purged, received, lasts) in [
            ("a:1-3", "a:1-5", false),
            ("a:1-3", "a:1-5", false),
            ("a:1-9", "a:1-5", false),
            ("a:1-9", "a:1-7", false),
            ("a:1-9,b:1-4", "a:1-12", false),
            ("a:1-9,b:1-6", "a:1-20", true),
        ] {
            assert_eq!(missing.lasts(&set(purged), &set(received)), lasts, "{purged} after {received}");
        }
    }
}
