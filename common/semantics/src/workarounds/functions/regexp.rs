//! `regexp_instr`, `regexp_match` and `regexp_replace`.
use std::{collections::HashMap, sync::Arc};

use ancho_core::limits::memory;
use arrow::{
    array::{Array, AsArray, Int64Array, ListBuilder, StringArray, StringViewBuilder},
    compute::cast,
    datatypes::{DataType, Int64Type},
};
use datafusion::{
    common::{ScalarValue, plan_err},
    error::Result,
    functions::regex::{self, compile_and_cache_regex},
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF},
};

use super::patched::Patch;
use crate::regexes;

/// Turns on Unicode, which is on anyway.
const NEUTRAL_FLAG: &str = "u";

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        GroupOfNthMatch.on(regex::regexp_instr()),
        AllGroups.on(regex::regexp_match()),
        Replacement.on(EmptyFlags { position: 3 }.on(regex::regexp_replace())),
    ]
}

/// `regexp_match` leaves out the groups that did not match, so the later ones move up. No report is known.
#[derive(Debug, PartialEq, Eq, Hash)]
struct AllGroups;

impl Patch for AllGroups {
    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows;
        let mut strings = Vec::new();
        for argument in &args.args {
            strings.push(argument.cast_to(&DataType::Utf8View, None)?.to_array(rows)?.as_string_view().clone());
        }
        let (mut cache, mut lists, mut bytes) = (HashMap::new(), ListBuilder::new(StringViewBuilder::new()), 0);
        for row in 0..rows {
            if strings.iter().any(|argument| argument.is_null(row)) {
                lists.append_null();
                continue;
            }
            let flags = strings.get(2).map(|flags| flags.value(row));
            if flags.is_some_and(|flags| flags.contains('g')) {
                return plan_err!("regexp_match does not support the flag g; use regexp_extract_all");
            }
            let regex = compile_and_cache_regex(strings[1].value(row), flags, &mut cache)?;
            let found = regex.captures(strings[0].value(row));
            // Without groups it is the whole match.
            for group in found.iter().flat_map(|groups| groups.iter().skip(usize::from(groups.len() > 1))) {
                bytes += group.map_or(0, |group| group.len() as u64);
                memory::check(builtin.name(), bytes, rows)?;
                lists.values().append_option(group.map(|group| group.as_str()));
            }
            lists.append(found.is_some());
        }
        Ok(ColumnarValue::Array(cast(&lists.finish(), args.return_type())?))
    }
}

/// An empty string of flags is a syntax error (apache/datafusion#24987, #25046).
#[derive(Debug, PartialEq, Eq, Hash)]
struct EmptyFlags {
    position: usize,
}

impl Patch for EmptyFlags {
    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match args.args.get_mut(self.position) {
            Some(ColumnarValue::Scalar(flags)) if flags.try_as_str() == Some(Some("")) => {
                *flags = ScalarValue::from(NEUTRAL_FLAG).cast_to(&flags.data_type())?;
            }
            Some(ColumnarValue::Array(flags)) => {
                let strings = cast(flags.as_ref(), &DataType::Utf8)?;
                let filled: StringArray = (strings.as_string::<i32>().iter())
                    .map(|flags| flags.map(|flags| if flags.is_empty() { NEUTRAL_FLAG } else { flags }))
                    .collect();
                *flags = cast(&filled, flags.data_type())?;
            }
            _ => {}
        }
        builtin.inner().invoke_with_args(args)
    }
}

/// Every `$` in a replacement starts the name of a group, and `\\` stays two characters. No report is known.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Replacement;

impl Patch for Replacement {
    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let [_, pattern, replacement, ..] = args.args.as_mut_slice() {
            let both = ColumnarValue::values_to_arrays(&[pattern.clone(), replacement.clone()])?;
            let (patterns, texts) = (cast(&both[0], &DataType::Utf8View)?, cast(&both[1], &DataType::Utf8View)?);
            let rows = texts.as_string_view().iter().zip(patterns.as_string_view());
            let escaped: StringArray = rows.map(|(text, pattern)| Some(escaped(text?, pattern?))).collect();
            let escaped = cast(&escaped, &replacement.data_type())?;
            *replacement = match (&pattern, &replacement) {
                (ColumnarValue::Scalar(_), ColumnarValue::Scalar(_)) => {
                    ScalarValue::try_from_array(&escaped, 0)?.into()
                }
                _ => escaped.into(),
            };
        }
        with_constants(&args).map_or_else(|| builtin.inner().invoke_with_args(args), Ok)
    }
}

/// The built-in function would compile the pattern for each batch.
fn with_constants(call: &ScalarFunctionArgs) -> Option<ColumnarValue> {
    let [ColumnarValue::Array(texts), ..] = call.args.as_slice() else { return None };
    let texts = texts.as_string_view_opt().filter(|_| *call.return_type() == DataType::Utf8View)?;
    let constant = |position: usize| match call.args.get(position) {
        Some(ColumnarValue::Scalar(value)) => value.try_as_str()?,
        Some(ColumnarValue::Array(_)) => None,
        None => Some(""),
    };
    regexes::replace(texts, constant(1)?, constant(2)?, constant(3)?).map(ColumnarValue::Array)
}

/// A replacement in the syntax of the `regex` crate. `$1` and `${name}` stay groups where the pattern has such a group.
fn escaped(replacement: &str, pattern: &str) -> String {
    let opens = |(at, _): &(usize, &str)| !pattern[..*at].ends_with('\\') && !pattern[at + 1..].starts_with("?:");
    let groups = pattern.match_indices('(').filter(opens).count();
    let names_group = |rest: &str| {
        let rest = rest.strip_prefix('{').unwrap_or(rest);
        let name = rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap_or_default();
        name.parse().map_or_else(|_| !name.is_empty() && pattern.contains(&format!("<{name}>")), |n: usize| n <= groups)
    };
    let (mut text, mut rest) = (String::new(), replacement);
    while let Some(at) = rest.find(['$', '\\']) {
        text.push_str(&rest[..at]);
        let (written, read) = match &rest.as_bytes()[at..] {
            [b'$', b'$', ..] => ("$$", 2),
            [b'$', ..] if names_group(&rest[at + 1..]) => ("$", 1),
            [b'$', ..] => ("$$", 1),
            [_, b'&', ..] => ("${0}", 2),
            [_, b'\\', ..] => ("\\", 2),
            _ => ("\\", 1),
        };
        text.push_str(written);
        rest = &rest[at + read..];
    }
    text + rest
}

/// Asked for a group, `regexp_instr` looks at the first match instead of the Nth (apache/datafusion#24991).
#[derive(Debug, PartialEq, Eq, Hash)]
struct GroupOfNthMatch;

impl Patch for GroupOfNthMatch {
    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (rows, values) = (args.number_rows, args.args.clone());
        // This validates the arguments, and is right for the first match and for group 0.
        let found = builtin.inner().invoke_with_args(args)?;
        let [value, pattern, start, nth, flags, group] = values.as_slice() else { return Ok(found) };
        let strings = |value: &ColumnarValue| -> Result<_> {
            Ok(cast(&value.to_array(rows)?, &DataType::Utf8View)?.as_string_view().clone())
        };
        let numbers =
            |value: &ColumnarValue| -> Result<_> { Ok(value.to_array(rows)?.as_primitive::<Int64Type>().clone()) };
        let (value, pattern, flags) = (strings(value)?, strings(pattern)?, strings(flags)?);
        let (found, start, nth, group) = (numbers(&found)?, numbers(start)?, numbers(nth)?, numbers(group)?);

        let mut cache = HashMap::new();
        let mut positions = Vec::with_capacity(rows);
        for (row, first) in found.iter().enumerate() {
            if first.is_none() || nth.value(row) <= 1 || group.value(row) <= 0 {
                positions.push(first);
                continue;
            }
            let regex = compile_and_cache_regex(pattern.value(row), Some(flags.value(row)), &mut cache)?;
            let index = |number: i64| usize::try_from(number).unwrap_or(usize::MAX);
            let text = value.value(row);
            let position = text.char_indices().nth(index(start.value(row) - 1)).and_then(|(skipped, _)| {
                let groups = regex.captures_iter(&text[skipped..]).nth(index(nth.value(row) - 1))?;
                let offset = skipped + groups.get(index(group.value(row)))?.start();
                i64::try_from(text[..offset].chars().count() + 1).ok()
            });
            positions.push(Some(position.unwrap_or(0)));
        }
        Ok(ColumnarValue::Array(Arc::new(Int64Array::from(positions))))
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, still_wrong};

    #[tokio::test]
    async fn canary_empty_flags_are_an_error() {
        still_wrong(&["SELECT regexp_replace('ab', 'a', 'z', '')"], &["zb"], Fails("regex parse error")).await;
    }

    #[tokio::test]
    async fn canary_unmatched_groups_are_left_out() {
        still_wrong(&["SELECT regexp_match('b', '(a)?(b)')"], &["[NULL, b]"], Rows(&["[b]"])).await;
    }

    #[tokio::test]
    async fn canary_a_dollar_sign_is_lost() {
        still_wrong(&["SELECT regexp_replace('x', 'x', '$5.00')"], &["$5.00"], Rows(&[".00"])).await;
    }

    #[tokio::test]
    async fn canary_regexp_instr_takes_the_group_of_the_first_match() {
        still_wrong(&["SELECT regexp_instr('ab ab', '(a)(b)', 1, 2, 'i', 2)"], &["5"], Rows(&["2"])).await;
    }
}
