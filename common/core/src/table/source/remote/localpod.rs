//! The declaration of a `localpod:` source: a table, dataset or view of the same cluster.
use super::{Declaration, Problem, Remote};

pub(super) const DECLARATION: Declaration = Declaration {
    modes: &["full", "append"],
    is_database: false,
    problems,
    is_ignored: |_| false,
    local_paths: |_| Ok(Vec::new()),
};

fn problems(remote: &Remote) -> Vec<Problem> {
    let problem = |param, message: &str| Problem { param, message: message.to_owned() };
    let unnamed = remote.target().trim().is_empty().then(|| problem(None, "name the parent, as in localpod:orders"));
    let params =
        remote.params.keys().map(|name| problem(Some(name.clone()), "`localpod:` has no parameters: remove it"));
    unnamed.into_iter().chain(params).collect()
}
