//! The audit log: who did what, or was refused, as one JSON object per line.
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    net::SocketAddr,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    redact::tokens,
};
use ancho_frontend::request::RequestContext;
use chrono::{DateTime, SecondsFormat};
use parking_lot::Mutex;
use serde_json::json;

/// A larger file is rotated.
const MAX_FILE_BYTES: u64 = 100 << 20;
/// Rotated files that are kept, as `FILE.1` (the newest) to `FILE.9`.
const KEPT_FILES: usize = 9;
/// Longer texts of a record are cut.
const MAX_TEXT_BYTES: usize = 4096;

/// Where a scheduler records events: a file, or by default the log target `audit`. Clones share the file.
#[derive(Debug, Clone, Default)]
pub struct AuditLog {
    file: Option<Arc<Mutex<AuditFile>>>,
}

impl AuditLog {
    /// A log that appends to `path`, if there is one.
    ///
    /// # Errors
    /// `Invalid` if the file cannot be written.
    pub fn open(path: Option<&Path>) -> Result<Self> {
        let Some(path) = path else { return Ok(Self::default()) };
        let file = AuditFile { path: path.to_owned(), max_bytes: MAX_FILE_BYTES };
        file.open().map_err(|e| Error::invalid(format!("cannot open the audit log {}: {e}", path.display())))?;
        Ok(Self { file: Some(Arc::new(Mutex::new(file))) })
    }

    /// Records an event of a request. `object` must hold no secret.
    pub fn record(&self, context: &RequestContext, event: &str, object: &str, outcome: Result<(), &Error>) {
        self.record_as(context.principal.name(), context.peer, event, object, outcome);
    }

    /// Records an event of a client that may not have authenticated.
    pub fn record_as(
        &self,
        user: &str,
        peer: Option<SocketAddr>,
        event: &str,
        object: &str,
        outcome: Result<(), &Error>,
    ) {
        let time = i64::try_from(now_ms()).ok().and_then(DateTime::from_timestamp_millis);
        let result = match outcome.map_err(|error| error.kind) {
            Ok(()) => "ok",
            Err(ErrorKind::PermissionDenied | ErrorKind::Unauthenticated) => "denied",
            Err(_) => "failed",
        };
        let line = json!({
            "time": time.map(|time| time.to_rfc3339_opts(SecondsFormat::Millis, true)),
            "event": event,
            "user": shown(user),
            "peer": peer.map(|peer| peer.to_string()),
            "object": shown(object),
            "outcome": result,
            "error": outcome.err().map(|error| shown(&error.message)),
        })
        .to_string();
        match self.file.as_ref().map(|file| file.lock().append(&line)) {
            Some(Ok(())) => {}
            Some(Err(error)) => tracing::error!(target: "audit", %error, "cannot write the audit log: {line}"),
            None => tracing::info!(target: "audit", "{line}"),
        }
    }
}

/// A client may put its key anywhere, also in the place of its name.
fn shown(text: &str) -> String {
    tokens(cut(text)).into_owned()
}

fn cut(text: &str) -> &str {
    let end = (0..=text.len().min(MAX_TEXT_BYTES)).rev().find(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or(0)]
}

/// Opened for each record, so that other tools can rotate it without a signal.
#[derive(Debug)]
struct AuditFile {
    path: PathBuf,
    max_bytes: u64,
}

impl AuditFile {
    fn open(&self) -> io::Result<File> {
        OpenOptions::new().create(true).append(true).mode(0o600).open(&self.path)
    }

    fn append(&self, line: &str) -> io::Result<()> {
        // A link, such as `/dev/stdout`, is not ours to rename.
        if fs::symlink_metadata(&self.path).is_ok_and(|file| file.is_file() && file.len() >= self.max_bytes) {
            self.rotate()?;
        }
        self.open()?.write_all(format!("{line}\n").as_bytes())
    }

    fn rotate(&self) -> io::Result<()> {
        let numbered = |number: usize| {
            let mut name = self.path.clone().into_os_string();
            name.push(format!(".{number}"));
            PathBuf::from(name)
        };
        for number in (1..KEPT_FILES).rev().filter(|number| numbered(*number).exists()) {
            fs::rename(numbered(number), numbered(number + 1))?;
        }
        fs::rename(&self.path, numbered(1))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_record_is_one_line_and_follows_a_file_that_was_moved() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.jsonl");
        let log = AuditLog::open(Some(&path)).unwrap();
        log.record_as("ann", None, "login", "password", Ok(()));
        fs::rename(&path, dir.path().join("old")).unwrap();
        log.record_as("a\nb", None, "statement", &"€".repeat(5000), Err(&Error::permission_denied("no")));
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(text.lines().count(), 1);
        let record: Value = serde_json::from_str(&text).unwrap();
        assert_eq!([&record["user"], &record["outcome"], &record["error"]], ["a\nb", "denied", "no"]);
        assert_eq!(record["object"].as_str().unwrap().len(), 4095);
        assert!(AuditLog::open(Some(&dir.path().join("missing/audit.jsonl"))).is_err());
    }

    #[test]
    fn the_newest_files_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let file = AuditFile { path: dir.path().join("a"), max_bytes: 1 };
        (0..20).for_each(|number| file.append(&number.to_string()).unwrap());
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!([read("a"), read("a.1"), read("a.9")], ["19\n", "18\n", "10\n"]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1 + KEPT_FILES);
    }
}
