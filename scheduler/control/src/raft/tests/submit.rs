//! What a proposal is checked for on its way from a follower to the log.
use ancho_core::{
    error::ErrorKind,
    ids::TableId,
    release::{ClusterVersion, Release},
};
use uuid::Uuid;

use super::Group;
use crate::{
    raft::submit::{in_refresh, propose},
    state::{
        Command, Outcome, WriteRequest,
        definitions::{Definitions, Step},
    },
};

#[test]
fn a_command_of_a_later_version_or_of_a_cancelled_refresh_is_refused() {
    let group = Group::started(3);
    let follower = group.followers()[0];
    let submit = |command| {
        group.on(follower, |n| async move { propose(&n, command).await }).expect("alive").map_err(|error| error.kind)
    };
    let newest = Release::BUILT.cluster_versions.max;
    assert_eq!(submit(Command::Probe(newest)), Ok(Outcome::Done));

    let later = || Box::new(Command::Probe(ClusterVersion(newest.0 + 1)));
    let request = || WriteRequest { id: "r".into(), rows: 0, statement: None };
    let definitions = Box::new(Definitions { steps: vec![Step::Apply(later())], ..Definitions::default() });
    for command in [
        *later(),
        Command::Named { request: request(), command: later() },
        Command::CommitDefinitions { definitions, parts: Vec::new(), request: request() },
    ] {
        assert_eq!(submit(command), Err(ErrorKind::Unsupported));
    }

    let command = Command::SetInputIndexes { view: TableId(1), indexes: Vec::new() };
    let cancelled =
        group.on(follower, |n| in_refresh("d".into(), Uuid::nil(), async move { propose(&n, command).await }));
    assert_eq!(cancelled.expect("alive").expect_err("no such refresh").kind, ErrorKind::Cancelled);
}
