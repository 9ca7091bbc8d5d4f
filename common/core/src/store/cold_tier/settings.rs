//! What a table's options say about its cold tier. Pure.
use std::{collections::BTreeMap, time::Duration};

use super::location::{ColdLocation, Problem};
use crate::table::table_options::{
    OptionSpec, TableOptions,
    cold::{CONNECTION, EXPRESS_CONNECTION, EXPRESS_PATH, LOCATION, is_of_cold_tier},
};

const DEFAULT_FILE_MB: u64 = 512;

/// Without a stated limit, a table keeps this many cold files' worth on disk.
const DEFAULT_LOCAL_FILES: u64 = 16;

/// The cold tier of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColdSettings {
    /// Where its files go.
    pub location: ColdLocation,
    /// Files go there once the table has this many bytes on an executor's disk …
    pub local_bytes: Option<u64>,
    /// … or this many files.
    pub local_files: Option<u64>,
    /// The size that files are rewritten to before they go.
    pub file_bytes: u64,
    /// How often the limits are checked.
    pub check_interval: Duration,
    /// How often unused objects are looked for. They are deleted when they are found for the second time.
    pub gc_interval: Duration,
}

impl ColdSettings {
    /// `None` for a table without a cold tier.
    ///
    /// # Errors
    /// Which option is wrong, and what to write.
    pub fn of(options: &TableOptions) -> Result<Option<Self>, (&'static str, String)> {
        let file_bytes = options.cold_file_size_mb.unwrap_or(DEFAULT_FILE_MB).max(1).saturating_mul(1 << 20);
        let stated = |limit: u64| (limit > 0).then_some(limit);
        let (location, local_bytes, local_files) = match (&options.cold_location, &options.express_path) {
            (Some(url), _) => {
                let (bytes, files) = (stated(options.warm_max_bytes), stated(options.warm_max_files));
                let default = files.is_none().then_some(file_bytes.saturating_mul(DEFAULT_LOCAL_FILES));
                (ColdLocation::of_datalake(url, options)?, bytes.or(default), files)
            }
            (None, Some(url)) => (ColdLocation::of_express(url, options)?, Some(0), None),
            (None, None) => return Ok(None),
        };
        Ok(Some(Self {
            location,
            local_bytes,
            local_files,
            file_bytes,
            check_interval: Duration::from_millis(options.cold_check_interval_ms),
            gc_interval: Duration::from_millis(options.cold_gc_interval_ms),
        }))
    }

    /// The bytes that running writes, or a restore, keep on disk before they upload files.
    #[must_use]
    pub fn unpublished_bytes(&self) -> u64 {
        self.local_bytes.unwrap_or(self.file_bytes.saturating_mul(DEFAULT_LOCAL_FILES))
    }
}

/// The options among `params` that have no effect beside the others, each with its notice.
pub(crate) fn unused(params: &BTreeMap<String, String>) -> Vec<(&'static str, String)> {
    let (has_datalake, has_express) = (params.contains_key(LOCATION), params.contains_key(EXPRESS_PATH));
    let in_memory = TableOptions::parse(params).in_memory;
    let reason = |name: &str| {
        let is_express = name == EXPRESS_PATH || name.starts_with(EXPRESS_CONNECTION);
        let needs_datalake = name.starts_with(CONNECTION) || name.starts_with("cayenne_datalake_warm_");
        if in_memory {
            Some("a dataset with `mode: memory` has no data files".to_owned())
        } else if is_express && has_datalake {
            Some(format!("a table has one object store, and `{LOCATION}` names it; recent files stay on local disk"))
        } else if is_express && !has_express {
            Some(format!("`{EXPRESS_PATH}` names no S3 Express bucket"))
        } else if !has_datalake && (needs_datalake || !has_express) {
            Some(format!("`{LOCATION}` is not set"))
        } else {
            None
        }
    };
    let names = params.keys().filter(|name| is_of_cold_tier(name)).filter_map(|name| OptionSpec::find(name));
    let names = names.map(|option| option.names[0]);
    names.filter_map(|name| Some((name, format!("it has no effect: {}", reason(name)?)))).collect()
}

/// What is wrong with options that are each in order.
pub(crate) fn problems(params: &BTreeMap<String, String>) -> Vec<Problem> {
    let unused = unused(params).into_iter().map(|(name, notice)| (name, format!("{notice}: remove it")));
    unused.chain(ColdSettings::of(&TableOptions::parse(params)).err()).collect()
}
