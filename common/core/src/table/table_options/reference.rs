//! The tables of `docs/table-options.md`.
use super::{Alter, Group, OPTIONS};

/// The options of a group as a Markdown table.
#[must_use]
pub fn reference(group: Group) -> String {
    let mut table = "| option | values | default | meaning |\n|---|---|---|---|\n".to_owned();
    for option in OPTIONS.iter().filter(|option| option.group == group) {
        let (names, values) = (option.names.join("`, `"), option.values.describe());
        let fixed = if option.alter == Alter::Fixed { ". *Fixed*" } else { "" };
        table += &format!("| `{names}` | {values} | {} | {}{fixed} |\n", option.default, option.description.trim());
    }
    table
}
