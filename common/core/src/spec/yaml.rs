//! Reads YAML at a cost in proportion to its length.
//!
//! The library limits how often aliases are followed, not what they expand to. It limits nesting only after scanning the
//! whole document, which takes quadratic time in the number of open brackets.
use std::{cell::Cell, fmt};

use serde::de::{self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};
use serde_norway::Value;

/// Most unclosed `[` and `{`, those in strings and comments included. The library accepts 128 levels.
const MAX_OPEN_BRACKETS: usize = 1000;
/// What aliases may add to a document.
const MORE_NODES: usize = 200_000;
const MORE_STRING_BYTES: usize = 16 << 20;

/// The document, or what is wrong with it.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    check_brackets(text)?;
    let invalid = |error: serde_norway::Error| format!("this is not a YAML document: {error}");
    // Without aliases a byte makes at most two nodes, or two bytes of a string.
    let left = Cell::new(Some((MORE_NODES + 2 * text.len(), MORE_STRING_BYTES + 2 * text.len())));
    if text.contains('*') {
        let measured = Budget(&left).deserialize(serde_norway::Deserializer::from_str(text));
        if left.get().is_none() {
            let mib = MORE_STRING_BYTES >> 20;
            return Err(format!("its aliases expand to more than the limit of {MORE_NODES} values or {mib} MiB"));
        }
        measured.map_err(invalid)?;
    }
    let mut document = serde_norway::from_str(text).map_err(invalid)?;
    merge(&mut document)?;
    Ok(document)
}

/// Resolves the keys `<<`. The library's `apply_merge` leaves those of a merged map unresolved.
fn merge(value: &mut Value) -> Result<(), String> {
    match value {
        Value::Sequence(items) => items.iter_mut().try_for_each(merge),
        Value::Mapping(map) => {
            map.values_mut().try_for_each(merge)?;
            let merged = match map.shift_remove("<<") {
                Some(Value::Sequence(several)) => several,
                one => Vec::from_iter(one),
            };
            for other in merged {
                let Value::Mapping(other) = other else { return Err("`<<` takes a map, or a list of maps".to_owned()) };
                for (key, value) in other {
                    map.entry(key).or_insert(value);
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn check_brackets(text: &str) -> Result<(), String> {
    let mut open = 0_usize;
    for byte in text.bytes() {
        match byte {
            b'[' | b'{' => open += 1,
            b']' | b'}' => open = open.saturating_sub(1),
            _ => {}
        }
        if open > MAX_OPEN_BRACKETS {
            return Err(format!("it is nested too deep: more than {MAX_OPEN_BRACKETS} brackets are open"));
        }
    }
    Ok(())
}

/// Walks the expanded document without building it. Holds the nodes and bytes left, or `None` once exceeded.
#[derive(Clone, Copy)]
struct Budget<'a>(&'a Cell<Option<(usize, usize)>>);

impl Budget<'_> {
    fn spend<E: de::Error>(self, nodes: usize, bytes: usize) -> Result<(), E> {
        self.0.set(self.0.get().and_then(|left| left.0.checked_sub(nodes).zip(left.1.checked_sub(bytes))));
        self.0.get().map(drop).ok_or_else(|| E::custom("the document is too large"))
    }
}

impl<'de> DeserializeSeed<'de> for Budget<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        self.spend(1, 0)?;
        deserializer.deserialize_any(self)
    }
}

macro_rules! accept {
    ($($method:ident($($type:ty)?))*) => {
        $(fn $method<E: de::Error>(self $(, _: $type)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'de> Visitor<'de> for Budget<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any YAML value")
    }

    accept! { visit_unit() visit_none() visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.spend(0, text.len())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        while entries.next_entry_seed(self, self)?.is_some() {}
        Ok(())
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        tagged.variant_seed(self)?.1.newtype_variant_seed(self)
    }
}
