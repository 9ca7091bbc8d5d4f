//! The declarations of serialised types, read from the source. Samples miss private types and fields omitted when empty.
use std::{collections::BTreeSet, fs};

use ancho_core::release::ClusterVersion;
use anyhow::{Context, ensure};

use super::{NEWEST, check, files, golden, workspace};

/// Each format, and the files or directories that declare it.
const FORMATS: &[(&str, &[&str])] = &[
    (
        "state",
        &[
            "scheduler/control/src/state",
            "common/core/src/table/stored/column_change.rs",
            "common/core/src/runtime/fingerprint.rs",
            "common/core/src/runtime/ids.rs",
            "common/core/src/table/partition",
            "common/core/src/store/recovery.rs",
            "common/core/src/runtime/release.rs",
        ],
    ),
    ("error_kinds", &["common/core/src/runtime/error.rs"]),
    (
        "dataset",
        &[
            "common/core/src/spec",
            "common/core/src/table/source",
            "common/core/src/table/stored/remote.rs",
            "common/core/src/values/convert",
        ],
    ),
    ("raft", &["scheduler/control/src/raft"]),
    ("object_store", &["common/core/src/store/snapshot", "scheduler/src/snapshot", "scheduler/control/src/archive"]),
    (
        "cayenne",
        &["cayenne/src/manifest", "cayenne/src/metastore", "cayenne/src/lookup_index", "cayenne/src/file/cold.rs"],
    ),
    ("executor_directory", &["executor/src/identity.rs", "executor/src/host/seen.rs"]),
    ("local_cluster", &["cli/src/local"]),
    ("handle", &["scheduler/frontend/src/handle.rs"]),
    ("scrub", &["executor/src/host/scrub", "common/core/src/store/scrub.rs"]),
    (
        "node_calls",
        &[
            "common/core/src/store/cold_tier",
            "common/core/src/runtime/compute_group.rs",
            "common/core/src/runtime/disk.rs",
            "common/core/src/runtime/usage.rs",
            "scheduler/control/src/placement/failover.rs",
            "common/core/src/store/holds.rs",
            "common/exec/src/plan/aggregate_call.rs",
            "common/exec/src/plan/difference_call.rs",
            "common/exec/src/plan/profile",
            "common/exec/src/plan/row_changes.rs",
            "scheduler/frontend/src/http/encoding.rs",
            "scheduler/frontend/src/http/error.rs",
            "scheduler/frontend/src/http/queries",
            "scheduler/frontend/src/http/typed.rs",
            "scheduler/planner/src/clustering",
            "scheduler/src/queries",
            "scheduler/src/write/open_work.rs",
        ],
    ),
    (
        "client_state",
        &[
            "common/core/src/runtime/identity.rs",
            "scheduler/frontend/src/flight/ticket.rs",
            "scheduler/frontend/src/parts.rs",
            "scheduler/frontend/src/session",
            "scheduler/src/authentication",
        ],
    ),
    (
        "source_positions",
        &[
            "scheduler/src/datasets",
            "common/sources/src/debezium/position.rs",
            "common/sources/src/dynamodb/shards.rs",
            "common/sources/src/mysql/binlog/position.rs",
            "common/sources/src/mongo/stream/position.rs",
            "common/sources/src/debezium/pushed.rs",
        ],
    ),
];

/// Types that write the bytes of a released type, and its name.
const WRAPPERS: &[(&str, &str)] = &[
    ("AnyCommand", "Command"),
    ("AnyWrapper", "Command"),
    ("AnyOutcome", "Outcome"),
    ("AnyRequest", "Request"),
    ("AnyResponse", "Response"),
];

/// The types that derive `Serialize` or `Message` and the constants that number a format, without comments and visibility.
/// Neither a line under `#[cfg(test)]` nor an enum without variants is ever stored.
fn declarations(source: &str) -> Vec<String> {
    let product = source.split("mod tests {").next().unwrap_or_default();
    let is_code = |line: &&str| !line.is_empty() && !line.starts_with("//") && *line != "#[doc(hidden)]";
    let mut lines = product.lines().map(str::trim).filter(is_code);
    let plain = |line: &str| line.replace("pub(crate) ", "").replace("pub(super) ", "").replace("pub ", "") + "\n";
    let mut found = Vec::new();
    while let Some(line) = lines.next() {
        let derives = line.starts_with("#[derive(") && (line.contains("Serialize") || line.contains("Message"));
        // The kinds of Raft messages, and the keys in `raft.db`.
        if derives || line.ends_with("mod kind {") || line.ends_with("mod key {") {
            let mut item = if derives { String::new() } else { plain(line) };
            while let Some(line) = lines.next() {
                if line == "#[cfg(test)]" {
                    lines.next();
                    continue;
                }
                item += &plain(line);
                if line.ends_with(['}', ';']) && item.matches('{').count() == item.matches('}').count() {
                    break;
                }
            }
            let is_empty_enum = item.lines().any(|line| line.starts_with("enum ")) && item.ends_with("{\n}\n");
            found.extend((!is_empty_enum).then_some(item));
        } else if ["FORMAT:", "FORMAT_VERSION:", "HASH_VERSION:", "MAGIC:"].iter().any(|name| line.contains(name))
            && plain(line).starts_with("const ")
        {
            found.push(plain(line));
        }
    }
    found
}

/// Gives [`WRAPPERS`] their released names, and leaves out each that declares only what its released type does.
fn unwrapped(found: &[String]) -> Vec<String> {
    let rename = |item: &String| WRAPPERS.iter().fold(item.clone(), |item, (own, name)| item.replace(own, name));
    let is_wrapper = |item: &&String| WRAPPERS.iter().any(|(own, _)| item.contains(&format!(" {own} {{\n")));
    let is_part = |wrapper: &str, released: &str| {
        let mut lines = released.lines();
        wrapper.lines().all(|line| lines.any(|known| known == line))
    };
    let mut kept: Vec<String> = found.iter().filter(|item| !is_wrapper(item)).map(rename).collect();
    for wrapper in found.iter().filter(is_wrapper).map(rename) {
        if !kept.iter().any(|released| is_part(&wrapper, released)) {
            kept.push(wrapper);
        }
    }
    kept
}

/// Fails if a line that a released version declares is gone: a field or variant was removed, renamed or retyped.
fn check_only_grows(name: &str, current: &str) -> anyhow::Result<()> {
    for path in (2..NEWEST.0).map(|version| golden(ClusterVersion(version), name)).filter(|path| path.exists()) {
        let released = fs::read_to_string(&path)?;
        let mut left: Vec<&str> = current.lines().collect();
        // The number of a format rises.
        for line in released.lines().filter(|line| !line.is_empty() && !line.contains("FORMAT")) {
            let at = left.iter().position(|known| *known == line);
            left.swap_remove(at.with_context(|| format!("{} has this, which must stay: {line}", path.display()))?);
        }
    }
    Ok(())
}

#[test]
fn serialised_types_are_declared_as_before() -> anyhow::Result<()> {
    for (format, paths) in FORMATS {
        let mut found = Vec::new();
        for path in *paths {
            for file in files(&workspace(path))? {
                let is_test = file.ends_with("tests.rs") || file.parent().is_some_and(|dir| dir.ends_with("tests"));
                // A released enum there cannot change. The one that can, with the same name and bytes, is declared elsewhere.
                let is_frozen = file.ends_with("compat.rs");
                if !is_test && !is_frozen && file.extension().is_some_and(|extension| extension == "rs") {
                    found.extend(declarations(&fs::read_to_string(file)?));
                }
            }
        }
        ensure!(!found.is_empty(), "{paths:?} declare nothing of the format {format} any more");
        let mut found = unwrapped(&found);
        // Moving a type changes nothing.
        found.sort();
        let (name, current) = (format!("types/{format}.txt"), found.join("\n"));
        check_only_grows(&name, &current)?;
        check(&name, &current)?;
    }
    Ok(())
}

/// The type that a line decodes a body as. Tuples and lists have no declaration.
fn decoded_type(line: &str) -> Option<&str> {
    let annotated = || Some(line.split_once(" = decode(")?.0.split_once(": ")?.1);
    annotated().or_else(|| Some(line.split_once("decode::<")?.1.split_once(">(")?.0))
}

#[test]
fn calls_between_nodes_keep_their_names_and_bodies() -> anyhow::Result<()> {
    let (mut names, mut bodies) = (BTreeSet::new(), BTreeSet::new());
    for directory in ["common", "executor", "scheduler"] {
        for file in files(&workspace(directory))?.iter().filter(|file| file.extension().is_some_and(|e| e == "rs")) {
            let source = fs::read_to_string(file)?;
            let declared = source.lines().filter_map(|line| line.split_once("CALL: &str = \"")?.1.strip_suffix("\";"));
            names.extend(declared.map(|name| format!("{name}\n")));
            if source.contains("node_calls::") {
                bodies.extend(source.lines().filter_map(decoded_type).map(|body| format!("{body}\n")));
            }
        }
    }
    for version in (2..NEWEST.0).map(ClusterVersion) {
        for name in fs::read_to_string(golden(version, "node_calls.txt"))?.split_inclusive('\n') {
            ensure!(names.contains(name), "version {version} has this call, which must stay: {name}");
        }
    }
    check("node_call_bodies.txt", &String::from_iter(bodies))?;
    check("node_calls.txt", &String::from_iter(names))
}

#[test]
fn an_added_variant_and_a_wrapper_that_differs_are_seen() {
    let seen = |source: &str| unwrapped(&declarations(source));
    let added = |variant: &str| seen(&format!("#[derive(Serialize)]\nenum E {{\n#[cfg(test)]\nT(u8),\n{variant}}}\n"));
    assert!(added("").is_empty());
    assert_eq!(added("New,\n"), ["enum E {\nNew,\n}\n"]);

    let released = "struct Request {\ncommand: Command,\n}\n";
    let wrapped = |field: &str| {
        let wrapper = format!("struct AnyRequest {{\ncommand: AnyCommand,\n{field}}}\n");
        seen(&format!("#[derive(Serialize)]\n{released}#[derive(Serialize)]\n{wrapper}"))
    };
    assert_eq!(wrapped(""), [released]);
    assert_eq!(wrapped("new: u8,\n"), [released, "struct Request {\ncommand: Command,\nnew: u8,\n}\n"]);
}

#[test]
fn fields_attributes_and_format_numbers_are_seen() {
    let source = "pub const FORMAT: u32 = 1;\n#[derive(Debug)]\nstruct Other;\n#[derive(Serialize)]\npub enum E {\n    \
                  /// Text.\n    A { b: u8 },\n    #[serde(skip)]\n    C,\n}\nfn f() {}\n";
    assert_eq!(declarations(source), ["const FORMAT: u32 = 1;\n", "enum E {\nA { b: u8 },\n#[serde(skip)]\nC,\n}\n"]);
}
