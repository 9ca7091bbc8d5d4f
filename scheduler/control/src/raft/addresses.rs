//! Where the members are reached: at their stored URLs, unless `--peers` is newer than the membership.
//!
//! A configured URL applies to the membership that was current when this node was first started with it. The next
//! membership change stores the URLs in use and supersedes it, so an outdated command line does no harm.
use std::{collections::BTreeMap, io, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    database::{Database, key},
    log_store::{from_json, to_json},
    types::{Node, StoredMembership},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Configured {
    url: String,
    /// Log index of the membership that it applies to.
    membership: u64,
}

/// The configured URLs and the current membership.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    configured: BTreeMap<u64, Configured>,
    pub(super) membership: Arc<StoredMembership>,
}

/// Log index of a membership; the first one, and none, have 0.
pub(super) fn index_of(membership: &StoredMembership) -> u64 {
    membership.log_id().as_ref().map_or(0, |id| id.index)
}

impl Addresses {
    /// Compares `peers` with those of the last start, and stores them for the next.
    pub(super) async fn load(
        db: &Database,
        peers: &BTreeMap<u64, String>,
        membership: Arc<StoredMembership>,
    ) -> io::Result<Self> {
        let before: BTreeMap<u64, Configured> = match db.get(key::PEERS).await? {
            Some(text) => from_json("list of peers", &text)?,
            None => BTreeMap::new(),
        };
        let configure = |(id, url): (&u64, &String)| {
            let unchanged = before.get(id).filter(|known| known.url == *url).cloned();
            (*id, unchanged.unwrap_or_else(|| Configured { url: url.clone(), membership: index_of(&membership) }))
        };
        let configured: BTreeMap<u64, Configured> = peers.iter().map(configure).collect();
        if configured != before {
            db.set(key::PEERS, to_json("list of peers", &configured)?).await?;
        }
        Ok(Self { configured, membership })
    }

    /// The URL of a member. `node` may come from an earlier or later membership than the current one.
    pub(super) fn url(&self, id: u64, node: &Node) -> String {
        let current = self.membership.get_node(&id).filter(|current| current.incarnation == node.incarnation);
        match current {
            Some(current) => self.url_in(&self.membership, id, current),
            // The first membership may not have arrived here yet.
            None if self.membership.log_id().is_none() => self.url_in(&self.membership, id, node),
            None => node.url.clone(),
        }
    }

    /// The URLs of all members; the configured ones while there is no membership.
    pub(super) fn urls(&self) -> BTreeMap<u64, String> {
        if self.membership.log_id().is_none() {
            return self.configured.iter().map(|(id, c)| (*id, c.url.clone())).collect();
        }
        self.urls_in(&self.membership)
    }

    /// The URLs of the members of `membership`.
    pub(super) fn urls_in(&self, membership: &StoredMembership) -> BTreeMap<u64, String> {
        membership.nodes().map(|(id, node)| (*id, self.url_in(membership, *id, node))).collect()
    }

    fn url_in(&self, membership: &StoredMembership, id: u64, node: &Node) -> String {
        let configured = self.configured.get(&id).filter(|c| c.membership == index_of(membership));
        configured.map_or(&node.url, |c| &c.url).clone()
    }
}
