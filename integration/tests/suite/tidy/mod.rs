//! Rules for the source tree that no compiler checks.
mod builds;
mod imports;
mod layers;

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The root of the workspace.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap()
}

/// Names that are no part of the project.
fn is_foreign(name: &str) -> bool {
    matches!(name, "target" | "__pycache__" | "node_modules")
        || (name.starts_with('.') && !matches!(name, ".ci" | ".config"))
}

/// All files below a folder, as paths relative to the root.
fn files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let entry = entry.unwrap();
        if is_foreign(&entry.file_name().to_string_lossy()) {
            continue;
        }
        match entry.file_type().unwrap() {
            kind if kind.is_dir() => files(&entry.path(), found),
            kind if kind.is_file() => found.push(entry.path().strip_prefix(root()).unwrap().to_owned()),
            _ => {}
        }
    }
}

fn all_files() -> Vec<PathBuf> {
    let mut found = Vec::new();
    files(&root(), &mut found);
    found.sort();
    found
}

/// The path and text of each Rust file of the product, without its tests.
fn product_sources() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for path in all_files().iter().map(|path| path.to_string_lossy().into_owned()) {
        let is_product =
            ["common/", "scheduler/", "executor/", "cli/src/", "cayenne/src/"].iter().any(|dir| path.starts_with(dir));
        let is_test = path.contains("/tests/") || path.ends_with("tests.rs") || path.ends_with("/canary.rs");
        if is_product && path.ends_with(".rs") && !is_test {
            let source = fs::read_to_string(root().join(&path)).unwrap();
            found.push((path, source.split("mod tests {").next().unwrap_or_default().to_owned()));
        }
    }
    found
}

/// The directories of the workspace's crates.
fn members() -> Vec<String> {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let (_, list) = manifest.split_once("\nmembers = [").expect("the workspace's members");
    let (list, _) = list.split_once(']').unwrap();
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

fn top_level_folders() -> Vec<String> {
    let entries = fs::read_dir(root()).unwrap().map(Result::unwrap).filter(|e| e.file_type().unwrap().is_dir());
    let mut names: Vec<String> = entries.map(|e| e.file_name().to_string_lossy().into_owned()).collect();
    names.retain(|name| !is_foreign(name) && !name.starts_with('.'));
    names.sort();
    names
}

#[test]
fn every_source_file_says_what_it_is_for() {
    let silent: Vec<PathBuf> = all_files()
        .into_iter()
        .filter(|path| path.extension().is_some_and(|e| e == "rs"))
        .filter(|path| path.components().any(|c| c.as_os_str() == "src"))
        .filter(|path| !path.components().any(|c| c.as_os_str() == "generated"))
        .filter(|path| !fs::read_to_string(root().join(path)).unwrap().starts_with("//!"))
        .collect();
    assert!(silent.is_empty(), "these files do not open with `//!`: {silent:#?}");
}

#[test]
fn the_architecture_names_what_exists_and_nothing_else() {
    let text = fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    let named: Vec<&str> = text.split('`').skip(1).step_by(2).collect();
    let missing: Vec<String> =
        top_level_folders().into_iter().filter(|name| !named.iter().any(|n| n.trim_end_matches('/') == name)).collect();
    assert!(missing.is_empty(), "ARCHITECTURE.md does not name these folders as `name/`: {missing:?}");

    for member in members() {
        let manifest = fs::read_to_string(root().join(member).join("Cargo.toml")).unwrap();
        let name = manifest.lines().find_map(|line| line.strip_prefix("name = ")).expect("a name").trim_matches('"');
        assert!(named.contains(&name), "ARCHITECTURE.md does not name the crate `{name}`");
    }

    // What looks like a path of the project must be one.
    let is_path = |word: &str| {
        let plain = word.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "/_-.".contains(c));
        let folder = word.ends_with('/') && word.len() > 1 && !word.starts_with(['/', '.']);
        let file = word.contains('/') && (word.ends_with(".rs") || word.ends_with(".md"));
        plain && (folder || file)
    };
    for page in ["ARCHITECTURE.md", "docs/architecture/invariants.md", "docs/architecture/registries.md"] {
        let text = fs::read_to_string(root().join(page)).expect(page);
        let named: Vec<&str> = text.split('`').skip(1).step_by(2).collect();
        let gone: Vec<&&str> = named.iter().filter(|word| is_path(word) && !root().join(word).exists()).collect();
        assert!(gone.is_empty(), "{page} names what does not exist: {gone:?}");
    }
}

#[test]
fn no_file_names_a_path_of_one_machine() {
    // Written in two parts, or this file would name them.
    let forbidden = [concat!("/wo", "rk/"), concat!("/ro", "ot/")];
    let mut found = Vec::new();
    for path in all_files() {
        let Ok(text) = fs::read_to_string(root().join(&path)) else { continue };
        for (number, line) in text.lines().enumerate() {
            if forbidden.iter().any(|f| line.contains(f)) {
                found.push(format!("{}:{}: {line}", path.display(), number + 1));
            }
        }
    }
    assert!(found.is_empty(), "these lines name a path of one machine:\n{}", found.join("\n"));
}
