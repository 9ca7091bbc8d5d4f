//! The `.proto` files: nothing that a version has may change, and additions need a new version.
use std::{collections::BTreeSet, fs, path::Path};

use ancho_core::release::Release;

use super::{
    check, check_file, files,
    kept::{check_only_grows, lines},
    workspace,
};

/// Plans are exchanged only within one plan version.
const PLAN: &str = "plan.proto";

/// One line for each field, enum value and method, with the names of what encloses it.
fn statements(file: &Path) -> anyhow::Result<BTreeSet<String>> {
    let source = fs::read_to_string(file)?;
    let (mut scope, mut found) = (Vec::new(), BTreeSet::new());
    for line in source.lines().map(|line| line.split("//").next().unwrap_or_default().trim()) {
        if let Some(opened) = line.strip_suffix(" {") {
            scope.push(opened);
        } else if line == "}" {
            scope.pop();
        } else if !line.is_empty() && !line.starts_with("import ") {
            found.insert([scope.as_slice(), &[line]].concat().join(" / ") + "\n");
        }
    }
    Ok(found)
}

#[test]
fn messages_and_services_only_grow_with_a_version() -> anyhow::Result<()> {
    let mut current = BTreeSet::new();
    for file in files(&workspace("proto/proto"))? {
        if !file.ends_with(PLAN) {
            current.extend(statements(&file)?);
        }
    }
    let current = String::from_iter(current);
    check_only_grows("proto.txt", &current, lines)?;
    check("proto.txt", &current)
}

#[test]
fn plan_nodes_only_change_with_the_plan_version() -> anyhow::Result<()> {
    let current = statements(&workspace("proto/proto/ancho/v1").join(PLAN))?;
    let path = workspace(&format!("integration/golden/plan/v{}.txt", Release::BUILT.plan_version));
    check_file(&path, &String::from_iter(current))
}
