//! The declarations of serialised types, read from the source. Samples miss private types and fields omitted when empty.
use std::{collections::BTreeSet, fs, mem};

use anyhow::ensure;

use super::{
    check, files,
    kept::{check_only_grows, lines},
    workspace,
};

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
            "common/core/src/table/stored/read_options.rs",
            "common/core/src/table/stored/remote.rs",
            "common/core/src/table/stored/s3.rs",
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
            "common/core/src/runtime/error/details.rs",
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

/// The types that derive `Serialize` or `Message` and the constants that number a format, without comments and visibility.
/// A line under `#[cfg(test)]` is never stored.
fn declarations(source: &str) -> Vec<String> {
    let product = source.split("mod tests {").next().unwrap_or_default();
    let is_code = |line: &&str| !line.is_empty() && !line.starts_with("//");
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
            found.push(item);
        } else if ["FORMAT:", "FORMAT_VERSION:", "HASH_VERSION:", "MAGIC:"].iter().any(|name| line.contains(name))
            && plain(line).starts_with("const ")
        {
            found.push(plain(line));
        }
    }
    found
}

/// One entry for each type, variant and field, with its attributes and the names of what encloses it.
/// Line breaks, visibility and module paths do not count, and neither does the number of a format, which rises.
fn members(declarations: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let (mut found, mut scope, mut member, mut depth) = (BTreeSet::new(), Vec::new(), String::new(), 0);
    for c in declarations.replace("pub(in crate::state) ", "").chars() {
        match c {
            '{' | '}' | ',' | ';' if depth == 0 => {
                let text = mem::take(&mut member);
                let text = text.trim();
                if !text.is_empty() && !(text.starts_with("const ") && text.contains("FORMAT")) {
                    found.insert(format!("{}{text}", scope.concat()));
                }
                match c {
                    '{' => scope.push(format!("{} / ", text.rsplit("] ").next().unwrap_or(text))),
                    '}' => scope.truncate(scope.len().saturating_sub(1)),
                    _ => {}
                }
            }
            ':' if member.ends_with(':') => {
                member.truncate(member.trim_end_matches(':').trim_end_matches(is_name).len())
            }
            '\n' => member.push(' '),
            _ => {
                depth += i32::from("([<".contains(c)) - i32::from(")]>".contains(c));
                member.push(c);
            }
        }
    }
    found
}

#[test]
fn serialised_types_are_declared_as_before() -> anyhow::Result<()> {
    for (format, paths) in FORMATS {
        let mut found = Vec::new();
        for path in *paths {
            for file in files(&workspace(path))? {
                let is_test = file.ends_with("tests.rs") || file.parent().is_some_and(|dir| dir.ends_with("tests"));
                if !is_test && file.extension().is_some_and(|extension| extension == "rs") {
                    found.extend(declarations(&fs::read_to_string(file)?));
                }
            }
        }
        ensure!(!found.is_empty(), "{paths:?} declare nothing of the format {format} any more");
        // Moving a type changes nothing.
        found.sort();
        let (name, current) = (format!("types/{format}.txt"), found.join("\n"));
        check_only_grows(&name, &current, members)?;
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
    let names = String::from_iter(names);
    check_only_grows("node_calls.txt", &names, lines)?;
    check("node_call_bodies.txt", &String::from_iter(bodies))?;
    check("node_calls.txt", &names)
}

#[test]
fn a_member_is_known_by_its_type_and_attributes_in_any_layout() {
    let declared = "const FORMAT: u8 = 1;\n#[serde(tag = \"a, b\")]\nenum E {\nA {\n#[serde(default)]\nb: x::Map<u8, y::Z>,\n},\nC,\n}\n";
    let expected =
        ["#[serde(tag = \"a, b\")] enum E", "enum E / A", "enum E / A / #[serde(default)] b: Map<u8, Z>", "enum E / C"];
    assert_eq!(Vec::from_iter(members(declared)), expected);
    assert_eq!(members("struct S {\na: u8,\n}\n"), members("struct S { a: u8 }"));
    assert!(members("struct S { a: u8 }").is_disjoint(&members("struct T { a: u8 }")));
}

#[test]
fn fields_attributes_and_format_numbers_are_seen() {
    let source = "pub const FORMAT: u32 = 1;\n#[derive(Debug)]\nstruct Other;\n#[derive(Serialize)]\npub enum E {\n    \
                  /// Text.\n    A { b: u8 },\n#[cfg(test)]\nT,\n    #[serde(skip)]\n    C,\n}\nfn f() {}\n";
    assert_eq!(declarations(source), ["const FORMAT: u32 = 1;\n", "enum E {\nA { b: u8 },\n#[serde(skip)]\nC,\n}\n"]);
}
