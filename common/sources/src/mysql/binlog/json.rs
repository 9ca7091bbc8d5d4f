//! Prints binary JSON exactly as the server does, and applies the log's partial updates to it.
use mysql_async::binlog::{
    jsonb::{JsonContainer, JsonDom, JsonNumber, JsonScalar},
    jsondiff::{JsonDiff, JsonDiffOperation},
};

/// The server breaks Base64 into lines of this length.
const BASE64_LINE: usize = 76;

pub(super) fn text(value: &JsonDom) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let scalar = match value {
        JsonDom::Container(JsonContainer::Array(items)) => {
            return format!("[{}]", items.iter().map(text).collect::<Vec<_>>().join(", "));
        }
        JsonDom::Container(JsonContainer::Object(members)) => {
            let mut members: Vec<_> = members.iter().collect();
            members.sort_by_key(|(key, _)| key.len());
            let members: Vec<_> =
                members.into_iter().map(|(key, value)| format!("{}: {}", quoted(key), text(value))).collect();
            return format!("{{{}}}", members.join(", "));
        }
        JsonDom::Scalar(scalar) => scalar,
    };
    match scalar {
        JsonScalar::Null => "null".to_owned(),
        JsonScalar::Boolean(value) => value.to_string(),
        JsonScalar::Number(JsonNumber::Int(value)) => value.to_string(),
        JsonScalar::Number(JsonNumber::Uint(value)) => value.to_string(),
        JsonScalar::Number(JsonNumber::Decimal(value)) => value.to_string(),
        JsonScalar::Number(JsonNumber::Double(value)) => double(*value),
        JsonScalar::String(value) => quoted(value),
        JsonScalar::DateTime(value) => format!("\"{value:.6}\""),
        JsonScalar::Opaque(value) => {
            let value = value.to_string();
            let (prefix, base64) = value.rsplit_once(':').unwrap_or_default();
            let lines: Vec<_> = base64.as_bytes().chunks(BASE64_LINE).map(String::from_utf8_lossy).collect();
            quoted(&format!("{prefix}:{}", lines.join("\n")))
        }
    }
}

fn double(value: f64) -> String {
    match (value.abs(), value.fract() == 0.0) {
        (..1e15, true) => format!("{value:.1}"),
        (1e-15.., false) => value.to_string(),
        _ => format!("{value:e}"),
    }
}

/// `None` if the path leads nowhere.
pub(super) fn apply(document: &mut JsonDom, diff: &JsonDiff<'_>) -> Option<()> {
    let value = diff.value().map(|value| value.clone().parse()).transpose().ok()?;
    change(document, diff.path_str().strip_prefix('$')?, diff.operation(), value)
}

fn change(at: &mut JsonDom, path: &str, operation: JsonDiffOperation, value: Option<JsonDom>) -> Option<()> {
    match at {
        _ if path.is_empty() => *at = value?,
        JsonDom::Container(JsonContainer::Array(items)) => {
            let (index, rest) = path.strip_prefix('[')?.split_once(']')?;
            let index: usize = match index.strip_prefix("last") {
                Some("") => items.len().checked_sub(1)?,
                Some(back) => items.len().checked_sub(1)?.checked_add_signed(back.parse().ok()?)?,
                None => index.parse().ok()?,
            };
            match (rest, operation) {
                ("", JsonDiffOperation::INSERT) => items.insert(index.min(items.len()), value?),
                ("", JsonDiffOperation::REMOVE) if index < items.len() => drop(items.remove(index)),
                _ => change(items.get_mut(index)?, rest, operation, value)?,
            }
        }
        JsonDom::Container(JsonContainer::Object(members)) => match (member(path.strip_prefix('.')?)?, operation) {
            ((key, ""), JsonDiffOperation::INSERT) => drop(members.insert(key, value?)),
            ((key, ""), JsonDiffOperation::REMOVE) => drop(members.remove(&key)?),
            ((key, rest), _) => change(members.get_mut(&key)?, rest, operation, value)?,
        },
        JsonDom::Scalar(_) => return None,
    }
    Some(())
}

/// The key that a path starts with, and the rest.
fn member(path: &str) -> Option<(String, &str)> {
    if path.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(path).into_iter::<String>();
        return Some((strings.next()?.ok()?, &path[strings.byte_offset()..]));
    }
    let (key, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
    Some((key.to_owned(), rest))
}
