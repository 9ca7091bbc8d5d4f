//! Which data files are cold. The first one creates their table and raises the format, so that older builds, which would
//! take the files for missing, refuse the partition.

use std::collections::HashMap;

use rusqlite::{Transaction, params};

use super::{Metastore, setting};
use crate::error::Result;
use crate::file::cold::ColdObject;

/// The format of a metastore that has had a cold file.
const COLD_FORMAT: i64 = 4;

pub(super) const TABLE: &str = "
CREATE TABLE IF NOT EXISTS cold_files (
    path TEXT PRIMARY KEY REFERENCES files (path) ON DELETE CASCADE,
    object TEXT NOT NULL
) WITHOUT ROWID;
";

impl Metastore {
    /// The objects of all cold files, by the names of the files.
    pub(super) fn cold_files(&self) -> Result<HashMap<String, ColdObject>> {
        let connection = self.connection()?;
        if setting::<i64>(connection, "format").map_err(self.failed("read the format"))? < COLD_FORMAT {
            return Ok(HashMap::new());
        }
        let rows: Vec<(String, String)> = connection
            .prepare("SELECT path, object FROM cold_files")
            .and_then(|mut select| select.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?.collect())
            .map_err(self.failed("read cold files"))?;
        let decode = |(path, json): (String, String)| match serde_json::from_str(&json) {
            Ok(object) => Ok((path, object)),
            Err(error) => Err(self.damaged(format!("cold file '{path}': {error}"))),
        };
        rows.into_iter().map(decode).collect()
    }

    /// Records, durably, that these files are in the store.
    pub(crate) fn set_cold(&mut self, files: &[(&str, &ColdObject)]) -> Result<()> {
        self.commit_durably("record cold files", |tx| {
            files.iter().try_for_each(|(path, object)| insert_cold(tx, path, object))
        })
    }
}

pub(super) fn insert_cold(tx: &Transaction<'_>, path: &str, object: &ColdObject) -> rusqlite::Result<()> {
    let json = serde_json::to_string(object).map_err(|error| rusqlite::Error::ToSqlConversionFailure(error.into()))?;
    tx.execute_batch(TABLE)?;
    tx.execute("UPDATE settings SET value = ?1 WHERE key = 'format' AND value < ?1", [COLD_FORMAT])?;
    tx.execute("INSERT OR REPLACE INTO cold_files (path, object) VALUES (?1, ?2)", params![path, json]).map(drop)
}
