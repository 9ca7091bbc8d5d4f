//! The settings of a table as rows of `settings`. One that is not there has its default.

use std::sync::Arc;

use rusqlite::OptionalExtension;

use super::{Metastore, setting};
use crate::error::{Error, Result};
use crate::keys::spec::{ConflictDetection, DeletionMode, TableSettings};
use crate::row_order::automatic::LearnedOrder;

pub(super) const KEY_ENCODING: &str = "key_encoding";
const PRIMARY_KEY: &str = "primary_key";
const TIME_COLUMN: &str = "time_column";
const CONFLICT_DETECTION: &str = "conflict_detection";
/// Apart from the setting at creation: writes of before, which are staged or in a journal, still replace rows by key.
const KEYS_REPEAT: &str = "keys_repeat";
const DELETION_MODE: &str = "deletion_mode";
/// As JSON. Copies carry it like any setting, and older releases ignore it.
const LEARNED_ORDER: &str = "learned_order";

/// Keys and values; the columns of the primary key as a JSON array.
pub(super) fn to_rows(settings: &TableSettings) -> Vec<(&'static str, String)> {
    let columns = settings.primary_key.iter().map(|column| serde_json::Value::from(column.as_str())).collect();
    let mut rows = vec![
        (PRIMARY_KEY, serde_json::Value::Array(columns).to_string()),
        (CONFLICT_DETECTION, settings.conflict_detection.as_str().to_owned()),
        (DELETION_MODE, settings.deletion_mode.as_str().to_owned()),
    ];
    rows.extend(settings.time_column.iter().map(|column| (TIME_COLUMN, column.clone())));
    rows
}

impl Metastore {
    /// What the table is besides its columns, and the id of the encoding of its keys.
    pub(crate) fn table_settings(&self) -> Result<(TableSettings, Option<u8>)> {
        let damaged = |key: &str, value: &str| {
            let detail = format!("setting '{key}' has the unknown value '{value}'");
            Error::MetastoreDamaged { place: Arc::clone(&self.place), detail }
        };
        let primary_key = match self.optional_setting::<String>(PRIMARY_KEY)? {
            None => Vec::new(),
            Some(text) => serde_json::from_str(&text).map_err(|_| damaged(PRIMARY_KEY, &text))?,
        };
        let conflict_detection = match self.optional_setting::<String>(CONFLICT_DETECTION)? {
            None => ConflictDetection::default(),
            Some(text) => ConflictDetection::parse(&text).ok_or_else(|| damaged(CONFLICT_DETECTION, &text))?,
        };
        let deletion_mode = match self.optional_setting::<String>(DELETION_MODE)? {
            None => DeletionMode::default(),
            Some(text) => DeletionMode::parse(&text).ok_or_else(|| damaged(DELETION_MODE, &text))?,
        };
        let time_column = self.optional_setting(TIME_COLUMN)?;
        let settings = TableSettings { primary_key, time_column, conflict_detection, deletion_mode };
        Ok((settings, self.optional_setting(KEY_ENCODING)?))
    }

    /// Whether conflict detection was ended after the creation.
    pub(crate) fn keys_repeat(&self) -> Result<bool> {
        Ok(self.optional_setting::<String>(KEYS_REPEAT)?.is_some())
    }

    /// Ends it.
    pub(crate) fn let_keys_repeat(&mut self) -> Result<()> {
        self.commit_durably("end conflict detection", |tx| {
            tx.execute("INSERT OR REPLACE INTO settings (key, value) VALUES (?1, 'yes')", [KEYS_REPEAT]).map(drop)
        })
    }

    /// One that cannot be read counts as none: no row depends on it.
    pub(crate) fn learned_order(&self) -> Result<Option<LearnedOrder>> {
        Ok(self.optional_setting::<String>(LEARNED_ORDER)?.and_then(|text| serde_json::from_str(&text).ok()))
    }

    pub(crate) fn set_learned_order(&mut self, order: &LearnedOrder) -> Result<()> {
        // It has no part that JSON cannot hold.
        let text = serde_json::to_string(order).unwrap_or_default();
        self.commit_durably("record an order", |tx| {
            let sql = "INSERT OR REPLACE INTO settings (key, value) VALUES (?1, ?2)";
            tx.execute(sql, [LEARNED_ORDER, text.as_str()]).map(drop)
        })
    }

    fn optional_setting<T: rusqlite::types::FromSql>(&self, key: &str) -> Result<Option<T>> {
        setting(self.connection()?, key).optional().map_err(self.failed("read the settings of the table"))
    }
}
