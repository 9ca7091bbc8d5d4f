//! Who has the privilege `READ FILES`. Admins always do.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::error::{Condition, Error};
use serde::{Deserialize, Serialize};

use super::{apply::Applied, cluster::ClusterState, command::Outcome};

/// `PUBLIC` as a grantee. No user can have this name.
pub const EVERYONE: &str = "public";

/// The grantees. The default is everyone, as it was before cluster version 3.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct FileReaders(Arc<BTreeSet<String>>);

impl Default for FileReaders {
    fn default() -> Self {
        Self(Arc::new(BTreeSet::from([EVERYONE.to_owned()])))
    }
}

impl FileReaders {
    pub(super) fn nobody() -> Self {
        Self(Arc::default())
    }

    pub(super) fn is_default(&self) -> bool {
        self.0.len() == 1 && self.0.contains(EVERYONE)
    }

    /// Without the grants to other users.
    pub(super) fn only(&self, is_shown: &dyn Fn(&str) -> bool) -> Self {
        Self(Arc::new(self.0.iter().filter(|name| is_shown(name)).cloned().collect()))
    }

    pub(super) fn rename(&mut self, user: &str, to: &str) {
        if Arc::make_mut(&mut self.0).remove(user) {
            Arc::make_mut(&mut self.0).insert(to.to_owned());
        }
    }

    pub(super) fn remove(&mut self, user: &str) {
        Arc::make_mut(&mut self.0).remove(user);
    }
}

impl ClusterState {
    /// The grantees of `READ FILES`.
    pub fn file_readers(&self) -> impl Iterator<Item = &str> {
        self.accounts.file_readers.0.iter().map(String::as_str)
    }

    pub(super) fn grant_read_files(&mut self, revoke: bool, users: Vec<String>) -> Applied {
        if let Some(user) =
            users.iter().find(|user| *user != EVERYONE && self.user(user).is_none() && !self.is_subject(user))
        {
            return Err(Error::not_found(format!("user {user} does not exist")).with(Condition::UnknownObject));
        }
        let readers = &mut self.accounts.file_readers;
        match revoke {
            true => users.iter().for_each(|user| readers.remove(user)),
            false => Arc::make_mut(&mut readers.0).extend(users),
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::release::ClusterVersion;

    use crate::state::{ClusterState, Command, testing::Cluster};

    #[test]
    fn everyone_reads_files_in_an_upgraded_cluster_and_nobody_in_a_new_one() {
        let init = Command::InitCluster { cluster_id: "one".into() };
        let raise = |to| Command::RaiseClusterVersion { to };
        let upgraded = vec![raise(ClusterVersion::V2), init.clone(), raise(ClusterVersion::V3)];
        for (commands, readers) in [(upgraded, vec!["public"]), (vec![raise(ClusterVersion::V3), init], vec![])] {
            let mut cluster = Cluster::default();
            for command in commands {
                cluster.ok(command);
            }
            let stored: ClusterState = serde_json::from_str(&serde_json::to_string(&cluster.0).unwrap()).unwrap();
            assert_eq!(stored.file_readers().collect::<Vec<_>>(), readers);
        }
    }
}
