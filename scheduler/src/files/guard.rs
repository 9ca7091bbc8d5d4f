//! Lets a statement read or write files: checks its user's privilege, the path, and each file that the path stands for.
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use ancho_connectors::{connector_for, file::Listing};
use ancho_control::raft::RaftNode;
use ancho_core::{
    error::{Error, Result},
    identity::Role,
    source::{Location, SourceSpec},
};
use ancho_files::Columns;
use ancho_frontend::request::RequestContext;
use datafusion::{catalog::TableProvider, execution::SessionState};

use super::{
    locations::{LocalFiles, Use, WILDCARDS, all_reachable},
    stored::StoredFiles,
};
use crate::permit::access_of;

/// For one request. It uses the local state, which is at least as new as the one that the statement has read.
#[derive(Debug)]
pub(crate) struct FileGuard {
    pub(crate) local_files: LocalFiles,
    pub(crate) node: RaftNode,
    /// Only its user and settings.
    pub(crate) request: Box<RequestContext>,
}

/// Files that may be read.
pub(crate) struct Readable<'a> {
    source: &'a SourceSpec,
    /// Those that were checked one by one. A second listing might find others.
    checked: Option<Listing>,
}

impl Readable<'_> {
    pub(crate) async fn open(&self, session: &SessionState, columns: Columns) -> Result<Arc<dyn TableProvider>> {
        let connector = connector_for(self.source);
        match &self.checked {
            Some(listing) => Box::pin(listing.open(columns)).await,
            None => connector.open(session, columns).await,
        }
    }
}

impl FileGuard {
    /// Checks that `what` may read a source.
    pub(crate) async fn read<'a>(&self, what: &str, source: &'a SourceSpec) -> Result<Readable<'a>> {
        let Some(path) = self.confined(what, &source.from).await? else {
            return Ok(Readable { source, checked: None });
        };
        let state = self.node.state();
        state.check_read_files(&access_of(&self.request, &state)?, what)?;
        let listing = Box::pin(Listing::of(source)).await;
        let listed: Option<Vec<PathBuf>> = listing.as_ref().ok().map(paths_of);
        let is_stored = move |stored: &mut StoredFiles| {
            stored.contains(Path::new(&path))
                || match listed {
                    Some(files) => files.iter().any(|file| stored.contains(file)),
                    // The error may name a stored file, or tell that there is none of some name.
                    None => descends(&path) && !all_reachable(&path, &mut |at| !stored.contains(at)).unwrap_or(false),
                }
        };
        self.refuse_if(what, &source.from, is_stored).await?;
        Ok(Readable { source, checked: Some(listing?) })
    }

    /// Checks that `what` may create a file.
    pub(crate) async fn write(&self, what: &str, location: &Location) -> Result<()> {
        let Some(path) = self.confined(what, location).await? else { return Ok(()) };
        self.refuse_if(what, location, move |stored| stored.conflicts_with(Path::new(&path))).await
    }

    /// Checks a location. Returns its path unless the user is an admin: others can name only local files.
    async fn confined(&self, what: &str, location: &Location) -> Result<Option<String>> {
        let is_admin = access_of(&self.request, &self.node.state())?.has_role(Role::Admin);
        self.local_files.check(is_admin, Use::Statement, what, location).await?;
        Ok((!is_admin).then(|| location.path().to_owned()))
    }

    async fn refuse_if(
        &self,
        what: &str,
        location: &Location,
        is_stored: impl FnOnce(&mut StoredFiles) -> bool + Send + 'static,
    ) -> Result<()> {
        let (state, files) = (self.node.state(), self.local_files.clone());
        let check = move || is_stored(&mut StoredFiles::new(&state, &files.private, &files.directories));
        match tokio::task::spawn_blocking(check).await {
            Ok(false) => Ok(()),
            Ok(true) => Err(Error::permission_denied(format!(
                "permission denied: {what} with {location} needs the role admin, since it reaches files that Ancho \
                 itself stores"
            ))),
            Err(error) => Err(Error::internal(format!("checking a path ended abnormally: {error}"))),
        }
    }
}

fn paths_of(listing: &Listing) -> Vec<PathBuf> {
    listing.files().iter().map(|file| PathBuf::from(format!("/{}", file.location))).collect()
}

/// Whether listing a path looks into subdirectories.
fn descends(path: &str) -> bool {
    path.ends_with('/') || path.contains("**") || path.find(WILDCARDS).is_some_and(|at| path[at..].contains('/'))
}
