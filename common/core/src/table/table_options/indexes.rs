//! The syntax of the `indexes` option: `a, (b, c)`.

/// Indexes as the option has them.
#[must_use]
pub fn index_list(indexes: &[Vec<String>]) -> String {
    let entry = |columns: &Vec<String>| match columns.as_slice() {
        [one] => one.clone(),
        several => format!("({})", several.join(", ")),
    };
    indexes.iter().map(entry).collect::<Vec<_>>().join(", ")
}

/// Reads a list of indexes: `a, (b, c)`.
///
/// # Errors
/// Says what to write.
pub fn parse_indexes(list: &str) -> Result<Vec<Vec<String>>, String> {
    let wrong =
        || format!("`{list}` is no list of indexes: write columns, several of one index in parentheses: a, (b, c)");
    let mut indexes: Vec<Vec<String>> = Vec::new();
    let mut rest = list.trim();
    while !rest.is_empty() {
        let (entry, after) = match rest.strip_prefix('(') {
            Some(inner) => inner.split_once(')').ok_or_else(wrong)?,
            None => rest.split_at(rest.find(',').unwrap_or(rest.len())),
        };
        let columns: Vec<String> = entry.split(',').map(|name| name.trim().to_owned()).collect();
        if columns.iter().any(|name| name.is_empty() || name.contains(['(', ')'])) {
            return Err(wrong());
        }
        if let Some(twice) = columns.iter().enumerate().find(|(at, name)| columns[..*at].contains(name)) {
            return Err(format!("an index names the column `{}` twice: name it once", twice.1));
        }
        if indexes.contains(&columns) {
            return Err(format!("the index over `{}` is listed twice: remove one of them", columns.join(", ")));
        }
        indexes.push(columns);
        rest = match after.trim_start().strip_prefix(',') {
            Some(more) if !more.trim().is_empty() => more.trim_start(),
            None if after.trim().is_empty() => "",
            _ => return Err(wrong()),
        };
    }
    if indexes.is_empty() { Err(wrong()) } else { Ok(indexes) }
}
