//! Matches the names of a source to those of a table.
use std::collections::HashMap;

/// Index of `name`: the exact name, else the only one equal but for case.
pub fn find_name<'a>(names: impl IntoIterator<Item = &'a str>, name: &str) -> Option<usize> {
    let mut similar = Vec::new();
    for (index, other) in names.into_iter().enumerate() {
        if other == name {
            return Some(index);
        }
        if folded(other).eq(folded(name)) {
            similar.push(index);
        }
    }
    (similar.len() == 1).then(|| similar[0])
}

/// For each wanted name, its index among the given. Exact matches come first, and no given name is used twice.
#[must_use]
pub fn match_names(given: &[&str], wanted: &[&str]) -> Vec<Option<usize>> {
    let mut exact: HashMap<&str, usize> = given.iter().enumerate().rev().map(|(index, name)| (*name, index)).collect();
    let mut matches: Vec<Option<usize>> = wanted.iter().map(|name| exact.remove(name)).collect();
    let mut used = vec![false; given.len()];
    for index in matches.iter().flatten() {
        used[*index] = true;
    }
    // The names left over on either side, by their lower case.
    let mut left: HashMap<String, (Vec<usize>, Vec<usize>)> = HashMap::new();
    for (index, name) in given.iter().enumerate().filter(|(index, _)| !used[*index]) {
        left.entry(folded(name).collect()).or_default().0.push(index);
    }
    for (index, name) in wanted.iter().enumerate().filter(|(index, _)| matches[*index].is_none()) {
        left.entry(folded(name).collect()).or_default().1.push(index);
    }
    for (sources, targets) in left.values() {
        if let ([source], [target]) = (sources.as_slice(), targets.as_slice()) {
            matches[*target] = Some(*source);
        }
    }
    matches
}

fn folded(name: &str) -> impl Iterator<Item = char> {
    name.chars().flat_map(char::to_lowercase)
}
