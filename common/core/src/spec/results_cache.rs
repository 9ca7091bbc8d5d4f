//! `runtime.caching.sql_results`: the settings of the results cache.
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::stored::{check_duration, parse_duration};
use crate::{
    runtime::machine::parse_size,
    table::fields::{Fields, Problems},
};

const DEFAULT_BYTES: u64 = 128 << 20;
/// An entry is never stale, so this only frees memory.
const DEFAULT_TTL: Duration = Duration::from_secs(600);

const WITHOUT_EFFECT: [(&str, &str); 3] = [
    ("stale_while_revalidate_ttl", "a stale result is never served"),
    ("hashing_algorithm", "whole keys are compared"),
    ("engine", "there is one implementation"),
];

/// The settings of each scheduler's cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResultsCacheOptions {
    pub max_bytes: u64,
    pub item_ttl: Duration,
    /// `eviction_policy: tiny_lfu` instead of `lru`.
    pub tiny_lfu: bool,
    /// `encoding: zstd`
    pub compressed: bool,
}

/// `None` if the spec says nothing of the cache, and `Some(None)` if it turns it off.
pub(super) fn read(runtime: &mut Fields<'_>, problems: &mut Problems) -> Option<Option<ResultsCacheOptions>> {
    let mut caching = runtime.section("caching", problems)?;
    let results = caching.section("sql_results", problems);
    caching.finish_with_warnings(problems);
    let mut fields = results?;
    let enabled = fields.boolean("enabled", problems).is_none_or(|(_, enabled)| enabled);
    let max_bytes = fields
        .scalar("max_size", problems)
        .and_then(|(path, text)| parse_size(&text).map_err(|problem| problems.add(&path, problem)).ok());
    let item_ttl = fields.scalar("item_ttl", problems).and_then(|(path, text)| {
        check_duration(&text, Duration::ZERO).map_err(|problem| problems.add(&path, problem)).ok()?;
        parse_duration(&text)
    });
    let options = ResultsCacheOptions {
        max_bytes: max_bytes.unwrap_or(DEFAULT_BYTES),
        item_ttl: item_ttl.unwrap_or(DEFAULT_TTL),
        tiny_lfu: fields.one_of("eviction_policy", &["lru", "tiny_lfu"], problems) == Some("tiny_lfu"),
        compressed: fields.one_of("encoding", &["none", "zstd"], problems) == Some("zstd"),
    };
    if fields.one_of("cache_key_type", &["sql", "plan"], problems) == Some("plan") {
        problems.warn(&fields.path("cache_key_type"), "it has no effect: results are found by the text of their query");
    }
    for (key, reason) in WITHOUT_EFFECT {
        if let Some((path, _)) = fields.get(key) {
            problems.warn(&path, format!("it has no effect: {reason}"));
        }
    }
    fields.finish_with_warnings(problems);
    Some(enabled.then_some(options))
}
