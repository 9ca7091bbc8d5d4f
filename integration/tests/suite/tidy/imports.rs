//! Which top-level modules of a crate import which others. Test code counts too.
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use super::{files, root};

/// For each top-level module, those that it imports.
pub type Graph = BTreeMap<String, BTreeSet<String>>;

/// Words and punctuation, without comments and literals.
fn tokens(source: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let (mut found, mut rest) = (Vec::new(), source);
    while let Some(first) = rest.chars().next() {
        let through = |from: usize, end: &str| rest[from..].find(end).map_or(rest.len(), |at| from + at + end.len());
        let (length, keep) = match first {
            '/' if rest.starts_with("//") => (through(0, "\n"), false),
            'r' if rest.starts_with("r#\"") => (through(3, "\"#"), false),
            'r' if rest.starts_with("r\"") => (through(2, "\""), false),
            'b' if rest.starts_with("br\"") || rest.starts_with("br#") => (1, false),
            '\'' if rest[1..].starts_with('\\') => (through(3, "'"), false),
            '\'' if rest.chars().nth(2) == Some('\'') => (through(rest.ceil_char_boundary(2), "'"), false),
            '"' => {
                let mut escaped = false;
                let end = rest[1..].find(|c| {
                    let closes = c == '"' && !escaped;
                    escaped = c == '\\' && !escaped;
                    closes
                });
                (end.map_or(rest.len(), |at| at + 2), false)
            }
            ':' if rest.starts_with("::") => (2, true),
            _ if is_word(first) => (rest.find(|c| !is_word(c)).unwrap_or(rest.len()), true),
            _ => (first.len_utf8(), !first.is_whitespace()),
        };
        found.extend(keep.then_some(&rest[..length]));
        rest = &rest[length..];
    }
    found
}

/// The names in the crate's root that a file refers to. `depth` is the length of its module's path.
fn root_names(source: &str, depth: usize) -> BTreeSet<&str> {
    let tokens = tokens(source);
    // For each open brace, whether it is that of a module.
    let (mut names, mut open) = (BTreeSet::new(), Vec::new());
    for (at, token) in tokens.iter().enumerate() {
        let before = |back: usize| at.checked_sub(back).map(|at| tokens[at]);
        let steps = match *token {
            "{" => {
                open.push(before(2) == Some("mod"));
                continue;
            }
            "}" => {
                open.pop();
                continue;
            }
            "crate" if before(1) != Some("in") && tokens.get(at + 1) == Some(&"::") => 1,
            "super" if before(1) != Some("::") => {
                let steps = tokens[at..].chunks(2).take_while(|pair| *pair == ["super", "::"]).count();
                if steps != depth + open.iter().filter(|module| **module).count() {
                    continue;
                }
                steps
            }
            _ => continue,
        };
        names.extend(first_segments(&tokens[at + 2 * steps..]));
    }
    names
}

/// Of `a::b` it is `a`, and of `{a::{b, c}, d}` they are `a` and `d`.
fn first_segments<'a>(path: &[&'a str]) -> Vec<&'a str> {
    let (mut found, mut level) = (Vec::new(), 0);
    for pair in path.windows(2) {
        level += i32::from(pair[0] == "{") - i32::from(pair[0] == "}");
        match level {
            0 => return if found.is_empty() { vec![pair[0]] } else { found },
            1 if matches!(pair[0], "{" | ",") && pair[1] != "}" => found.push(pair[1]),
            _ => {}
        }
    }
    found
}

/// The graph of the crate in a directory of the workspace.
pub fn graph(member: &str) -> Graph {
    let src = root().join(member).join("src");
    let mut paths = Vec::new();
    files(&src, &mut paths);
    let mut sources = Vec::new();
    for path in paths.iter().map(|path| root().join(path)).filter(|path| path.extension().is_some_and(|e| e == "rs")) {
        let module = path.strip_prefix(&src).unwrap().with_extension("");
        let module = module.iter().map(|part| part.to_string_lossy().into_owned());
        let module: Vec<String> = module.filter(|part| !matches!(part.as_str(), "mod" | "lib" | "main")).collect();
        sources.extend(module.first().map(|top| (top.clone(), module.len(), fs::read_to_string(&path).unwrap())));
    }
    let mut graph: Graph = sources.iter().map(|(top, ..)| (top.clone(), BTreeSet::new())).collect();

    // A name that the root re-exports stands for the module that it comes from.
    let lib = fs::read_to_string(src.join("lib.rs")).unwrap();
    let mut owners: BTreeMap<&str, &str> = BTreeMap::new();
    for statement in tokens(&lib).split(|token| *token == ";").filter(|tokens| tokens.contains(&"use")) {
        let mut owner = None;
        for pair in statement.windows(2).chain([&[*statement.last().unwrap(), ";"][..]]) {
            match pair {
                [module, "::"] if graph.contains_key(*module) => owner = Some(*module),
                [name, "," | "}" | ";"] => owners.extend(owner.map(|owner| (*name, owner))),
                _ => {}
            }
        }
    }
    for (top, depth, source) in &sources {
        let used = root_names(source, *depth).into_iter();
        let used =
            used.filter_map(|name| if graph.contains_key(name) { Some(name) } else { owners.get(name).copied() });
        let used: Vec<String> = used.filter(|name| name != top).map(str::to_owned).collect();
        graph.entry(top.clone()).or_default().extend(used);
    }
    graph
}

#[test]
fn paths_are_found_however_they_are_written() {
    let source = r#"
        // crate::comment
        use crate::{a::{x, y}, b, c::Z,};
        use super::sibling;
        use super::super::{d, e::f};
        fn g<'a>(quote: &'a str) { let _ = ('"', "crate::string \" {", crate::h::i()); }
        mod tests { use super::super::near; use super::super::super::j; }
    "#;
    assert_eq!(root_names(source, 2), BTreeSet::from(["a", "b", "c", "d", "e", "h", "j"]));
}
