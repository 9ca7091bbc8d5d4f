//! Skips manifests and files by their partition values and column bounds.
use super::{
    columns::Columns,
    manifest::{Content, Entry, Manifest, Metrics, unscaled},
    metadata::PartitionField,
    transform,
};
use crate::lake::{
    filter::{Bounds, Condition},
    value::Value,
};

pub(super) fn keeps_manifest(
    condition: &Condition,
    columns: &Columns,
    spec: &[PartitionField],
    manifest: &Manifest,
) -> bool {
    keeps_partition(condition, columns, spec, &|at, result_type| {
        manifest.partitions.get(at).map_or_else(Bounds::default, |summary| Bounds {
            lower: summary.lower.as_deref().and_then(|bytes| bound(bytes, result_type)),
            upper: summary.upper.as_deref().and_then(|bytes| bound(bytes, result_type)),
            no_nulls: !summary.contains_null,
            only_nulls: false,
        })
    })
}

pub(super) fn keeps_file(
    condition: &Condition,
    columns: &Columns,
    spec: &[PartitionField],
    entry: &Entry,
    metrics: Metrics<'_>,
) -> bool {
    let by_partition = keeps_partition(condition, columns, spec, &|at, result_type| {
        let Some(value) = entry.partition.get(at) else { return Bounds::default() };
        // A UUID is compared as text, but stored as bytes.
        let known = value.clone().filter(|value| result_type != "uuid" && !matches!(value, Value::Bytes(_)));
        Bounds { lower: known.clone(), upper: known, no_nulls: value.is_some(), only_nulls: value.is_none() }
    });
    let column_bounds = |name: &str| {
        let Some((id, primitive)) = columns.primitive(name) else { return Bounds::default() };
        let nulls = metrics.nulls(id);
        Bounds {
            lower: metrics.lower(id).and_then(|bytes| bound(bytes, primitive)),
            upper: metrics.upper(id).and_then(|bytes| bound(bytes, primitive)),
            no_nulls: nulls == Some(0),
            only_nulls: nulls.is_some() && nulls == metrics.values(id),
        }
    };
    by_partition && (entry.content != Content::Data || condition.may_match(&column_bounds))
}

/// `values` gives the bounds of a partition field, whose position and type it is told.
fn keeps_partition(
    condition: &Condition,
    columns: &Columns,
    spec: &[PartitionField],
    values: &dyn Fn(usize, &str) -> Bounds,
) -> bool {
    let keeps = |part: &Condition| keeps_partition(part, columns, spec, values);
    match condition {
        Condition::All(parts) => parts.iter().all(keeps),
        Condition::Any(parts) => parts.iter().any(keeps),
        Condition::Compare(name, ..) | Condition::IsNull(name) | Condition::IsNotNull(name) => {
            let Some((id, primitive)) = columns.primitive(name) else { return true };
            spec.iter().enumerate().filter(|(_, field)| field.source_id == Some(id)).all(|(at, field)| {
                transform::may_match(&field.transform, primitive, condition, &|result_type| values(at, result_type))
            })
        }
    }
}

/// A file that is older than a promotion to `long` has four bytes.
fn bound(bytes: &[u8], primitive: &str) -> Option<Value> {
    let number = match (primitive, bytes.len()) {
        ("string", _) => return String::from_utf8(bytes.to_vec()).ok().map(Value::Text),
        ("boolean", 1) => i128::from(bytes[0] != 0),
        ("int" | "long" | "date", 4) => i128::from(i32::from_le_bytes(bytes.try_into().ok()?)),
        ("long" | "timestamp" | "timestamptz" | "timestamp_ns" | "timestamptz_ns", 8) => {
            i128::from(i64::from_le_bytes(bytes.try_into().ok()?))
        }
        _ if primitive.starts_with("decimal") => unscaled(bytes)?,
        _ => return None,
    };
    Some(Value::Number(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_decoded_by_type() {
        assert_eq!(bound(&(-2_i32).to_le_bytes(), "long"), Some(Value::Number(-2)));
        assert_eq!(bound(&[0xff, 0x6a], "decimal(9, 2)"), Some(Value::Number(-150)));
        assert_eq!(bound(&[0; 17], "decimal(9, 2)"), None);
        assert_eq!(bound(&[0; 8], "double"), None);
        assert_eq!(bound(&[b'a'; 16], "uuid"), None);
    }
}
