//! The new fields at which streams of this process have stopped, until their tables get the columns.
//!
//! No catalog has them. If they are forgotten, the stream meets them again.
use std::collections::BTreeMap;

use ancho_core::source::remote::Remote;
use arrow::datatypes::FieldRef;
use parking_lot::Mutex;

use super::position::OplogToken;

static ADDED: Mutex<BTreeMap<String, Vec<FieldRef>>> = Mutex::new(BTreeMap::new());

pub(super) fn record(remote: &Remote, token: &OplogToken, fields: Vec<FieldRef>) {
    ADDED.lock().insert(key(remote, token), fields);
}

pub(super) fn get(remote: &Remote, token: &OplogToken) -> Vec<FieldRef> {
    ADDED.lock().get(&key(remote, token)).cloned().unwrap_or_default()
}

/// Returns whether there were any.
pub(super) fn forget(remote: &Remote, token: &OplogToken) -> bool {
    ADDED.lock().remove(&key(remote, token)).is_some()
}

fn key(remote: &Remote, token: &OplogToken) -> String {
    serde_json::to_string(&(remote, &token.collection)).unwrap_or_default()
}
