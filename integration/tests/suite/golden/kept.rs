//! Each field, variant, method and call of a released version must still be declared, unless it is listed here.
use std::{collections::BTreeSet, fs};

use ancho_core::release::ClusterVersion;
use anyhow::{Context, ensure};

use super::{NEWEST, golden};

/// A golden file, a text in its entries, and what stands for that text today. Without a successor, the entries are gone.
type Exception = (&'static str, &'static str, Option<&'static str>);

const EXCEPTIONS: &[Exception] = &[
    // Rust types with the same bytes, as the sample log and its states show.
    ("types/state.txt", "enum AddedCommand", Some("enum Command")),
    ("types/state.txt", "enum AddedOutcome", Some("enum Outcome")),
    ("types/state.txt", "RegisterExecutor / version: String", Some("RegisterExecutor / version: ExecutorRelease")),
    (
        "types/state.txt",
        "struct Executor / version: String",
        Some("struct Executor / #[serde(rename = \"version\")] release: ExecutorRelease"),
    ),
    // Never stored, and sent only below the lowest cluster version of this build.
    ("proto.txt", "rpc Seal(", None),
    ("proto.txt", "rpc Journal(", None),
    ("proto.txt", "message JournalRequest", None),
    ("proto.txt", "message JournalReply", None),
    ("types/raft.txt", "const SNAPSHOT:", None),
    ("types/raft.txt", "const SNAPSHOT_CHUNK:", None),
    ("proto.txt", "rpc Seal(", None),
    ("proto.txt", "rpc Journal(", None),
    ("proto.txt", "message JournalRequest /", None),
    ("proto.txt", "message JournalReply /", None),
];

fn compare(released: &BTreeSet<String>, current: &BTreeSet<String>, exceptions: &[&Exception]) -> anyhow::Result<()> {
    let gone = || released.difference(current);
    for entry in gone() {
        let exception = exceptions.iter().find(|(_, text, _)| entry.contains(text));
        let (_, text, successor) =
            exception.with_context(|| format!("a release has this, which must stay: {entry}"))?;
        if let Some(entry) = successor.map(|successor| entry.replace(text, successor)) {
            ensure!(current.contains(&entry), "this stands for an entry of a release, and must stay: {entry}");
        }
    }
    for (_, text, _) in exceptions {
        ensure!(gone().any(|entry| entry.contains(text)), "nothing needs the exception for `{text}`");
    }
    Ok(())
}

/// Fails if today's text of a golden file lacks an entry that it has in a released version.
pub(super) fn check_only_grows(name: &str, current: &str, entries: fn(&str) -> BTreeSet<String>) -> anyhow::Result<()> {
    let mut released = BTreeSet::new();
    for path in (1..NEWEST.0).map(|version| golden(ClusterVersion(version), name)).filter(|path| path.exists()) {
        released.extend(entries(&fs::read_to_string(path)?));
    }
    let exceptions: Vec<_> = EXCEPTIONS.iter().filter(|(file, ..)| *file == name).collect();
    compare(&released, &entries(current), &exceptions).with_context(|| name.to_owned())
}

/// The entries of a file that has one on each line.
pub(super) fn lines(text: &str) -> BTreeSet<String> {
    text.lines().map(str::to_owned).collect()
}

#[test]
fn an_entry_leaves_only_by_an_exception_that_is_needed() {
    let passes =
        |current: &str, exceptions: &[&Exception]| compare(&lines("a\nb"), &lines(current), exceptions).is_ok();
    let (renamed, retired) = (("", "b", Some("c")), ("", "b", None));
    assert!(passes("a\nb\nc", &[]) && !passes("a\nc", &[]));
    assert!(passes("a\nc", &[&renamed]) && !passes("a", &[&renamed]));
    assert!(passes("a", &[&retired]) && !passes("", &[&retired]) && !passes("a\nb", &[&retired]));
}
