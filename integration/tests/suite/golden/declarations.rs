//! The declarations of serialised types, read from the source. Samples miss private types and fields omitted when empty.
use std::fs;

use anyhow::ensure;

use super::{check, files, workspace};

/// Each format, and the files or directories that declare it.
const FORMATS: &[(&str, &[&str])] = &[
    (
        "state",
        &[
            "scheduler/control/src/state",
            "common/core/src/alter.rs",
            "common/core/src/fingerprint.rs",
            "common/core/src/ids.rs",
            "common/core/src/partition",
            "common/core/src/recovery.rs",
            "common/core/src/release.rs",
        ],
    ),
    ("error_kinds", &["common/core/src/error.rs"]),
    ("dataset", &["common/core/src/spec", "common/core/src/source", "common/core/src/convert"]),
    ("raft", &["scheduler/control/src/raft"]),
    ("object_store", &["common/core/src/snapshot", "scheduler/src/snapshot", "scheduler/control/src/archive"]),
    (
        "cayenne",
        &["cayenne/src/manifest", "cayenne/src/metastore", "cayenne/src/lookup_index", "cayenne/src/file/cold.rs"],
    ),
    ("executor_directory", &["executor/src/identity.rs", "executor/src/host/seen.rs"]),
    ("local_cluster", &["cli/src/local"]),
    ("handle", &["scheduler/frontend/src/handle.rs"]),
];

/// The types that derive `Serialize` or `Message` and the constants that number a format, without comments and visibility.
fn declarations(source: &str) -> Vec<String> {
    let product = source.split("mod tests {").next().unwrap_or_default();
    let mut lines = product.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//"));
    let plain = |line: &str| line.replace("pub(crate) ", "").replace("pub(super) ", "").replace("pub ", "") + "\n";
    let mut found = Vec::new();
    while let Some(line) = lines.next() {
        let derives = line.starts_with("#[derive(") && (line.contains("Serialize") || line.contains("Message"));
        // The kinds of Raft messages, and the keys in `raft.db`.
        if derives || line.ends_with("mod kind {") || line.ends_with("mod key {") {
            let mut item = if derives { String::new() } else { plain(line) };
            for line in lines.by_ref() {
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
        check(&format!("types/{format}.txt"), &found.join("\n"))?;
    }
    Ok(())
}

#[test]
fn fields_attributes_and_format_numbers_are_seen() {
    let source = "pub const FORMAT: u32 = 1;\n#[derive(Debug)]\nstruct Other;\n#[derive(Serialize)]\npub enum E {\n    \
                  /// Text.\n    A { b: u8 },\n    #[serde(skip)]\n    C,\n}\nfn f() {}\n";
    assert_eq!(declarations(source), ["const FORMAT: u32 = 1;\n", "enum E {\nA { b: u8 },\n#[serde(skip)]\nC,\n}\n"]);
}
