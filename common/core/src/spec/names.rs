//! The names of datasets: `table` in the schema `public`, else `schema.table`.

/// The longest name in bytes.
const MAX_NAME: usize = 200;
/// The longest part of a name that is made for a source's table. Two, a prefix and a number fit into [`MAX_NAME`].
const MAX_PART: usize = 92;

pub(super) const PUBLIC: &str = "public";

/// The schema and the table.
pub(super) fn split(name: &str) -> (&str, &str) {
    name.split_once('.').unwrap_or((PUBLIC, name))
}

/// The one spelling that definitions store.
pub(super) fn normalized(name: &str) -> &str {
    name.strip_prefix("public.").unwrap_or(name)
}

pub(super) fn check(name: &str) -> Result<(), String> {
    let (schema, table) = split(name);
    Err(if name.len() > MAX_NAME {
        format!("the name is {} bytes long: at most {MAX_NAME} are possible", name.len())
    } else if schema.trim() != schema || table.trim() != table {
        "the name starts or ends with blanks".to_owned()
    } else if schema.is_empty() || table.is_empty() || table.contains('.') {
        format!("`{name}` has a dot too many: write `table` or `schema.table`")
    } else if is_reserved(schema) {
        format!("the schema `{schema}` is reserved")
    } else if let Some(odd) = name.chars().find(|c| is_forbidden(*c)) {
        format!("{odd:?} cannot be part of a name")
    } else {
        return Ok(());
    })
}

/// The valid name that is closest to `schema.table`.
pub(super) fn closest(schema: &str, table: &str) -> String {
    let part = |text: &str| {
        let text = text[..text.floor_char_boundary(MAX_PART)].trim().replace(|c| c == '.' || is_forbidden(c), "_");
        if text.is_empty() { "_".to_owned() } else { text }
    };
    let (schema, table) = (part(schema), part(table));
    let prefix = if is_reserved(&schema) { "source_" } else { "" };
    normalized(&format!("{prefix}{schema}.{table}")).to_owned()
}

fn is_forbidden(character: char) -> bool {
    character.is_control() || matches!(character, '/' | '\\' | '"')
}

fn is_reserved(schema: &str) -> bool {
    ["information_schema", "pg_catalog", "pinned", "recovered", "system", "temp"].contains(&schema)
        || ["__ancho", "pg_temp"].iter().any(|prefix| schema.starts_with(prefix))
}
