//! Transport errors between nodes, which name both ends.
use tonic::Status;

use super::{Error, ErrorKind, causes, texts::status};

/// How the message of a failed call starts.
fn prefix(caller: &str, url: &str) -> String {
    format!("the call from {caller} to {url} failed: ")
}

impl Error {
    /// What a call from `caller` to `url` ended with: a transport error, or the callee's answer.
    #[must_use]
    pub fn of_call(caller: &str, url: &str, ended: Status) -> Self {
        Self::of_transport(caller, url, &ended).unwrap_or_else(|| ended.into())
    }

    /// The error for a call whose connection failed; `None` if the status is the callee's answer.
    #[must_use]
    pub fn of_transport(caller: &str, url: &str, ended: &Status) -> Option<Self> {
        let message = ended.message();
        let lost =
            status::is_connection_lost(ended) || status::of(ended.code(), message).kind == ErrorKind::Unavailable;
        if !lost || Self::from_marked(message).is_some() {
            return None;
        }
        let root = causes(ended).skip(1).last().map(ToString::to_string);
        let cause = root.filter(|root| root != message).map(|root| format!(": {root}")).unwrap_or_default();
        let error = Self::unavailable(format!("{}{message}{cause}; try again", prefix(caller, url)));
        Some(error.edited(|details| details.call = Some((caller.to_owned(), url.to_owned()))))
    }

    /// The caller and the callee, if this is the error of [`of_transport`](Self::of_transport).
    #[must_use]
    pub fn failed_call(&self) -> Option<(&str, &str)> {
        let (caller, url) = self.details.as_ref()?.call.as_ref()?;
        Some((caller.as_str(), url.as_str()))
    }

    /// The length of the start of the message that names the ends of a failed call; 0 for other errors.
    pub(super) fn call_prefix_len(&self) -> usize {
        let start = self.failed_call().map(|(caller, url)| prefix(caller, url));
        start.filter(|start| self.message.starts_with(start)).map_or(0, |start| start.len())
    }
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Arc};

    use datafusion::error::DataFusionError;

    use super::*;

    #[test]
    fn a_transport_error_keeps_both_ends_across_processes() {
        let mut refused = Status::unavailable("tcp connect error");
        refused.set_source(Arc::new(io::Error::other("connection refused")));
        let error = Error::of_call("scheduler 1", "http://b:1", refused);
        assert_eq!(
            error.message,
            "the call from scheduler 1 to http://b:1 failed: tcp connect error: connection refused; try again"
        );
        let remote = Error::from(DataFusionError::External(DataFusionError::from(error.clone()).to_string().into()));
        assert_eq!(remote.failed_call(), Some(("scheduler 1", "http://b:1")));
        assert_eq!(Error::unavailable(error.message).failed_call(), None);
    }

    #[test]
    fn context_keeps_both_ends_and_cannot_replace_them() {
        let error = Error::of_call("http://a:1", "http://b:1", Status::unavailable("tcp connect error"));
        let error = Error::from(Status::from(error.context("writing"))).context("copying from f.csv");
        assert_eq!(
            error.message,
            "the call from http://a:1 to http://b:1 failed: copying from f.csv: writing: tcp connect error; try again"
        );
        let error = error.context("the call from x to y failed");
        assert_eq!(error.failed_call(), Some(("http://a:1", "http://b:1")));

        let other = Error::unavailable("no owner").context("copying from the call from x to y failed");
        assert_eq!(other.message, "copying from the call from x to y failed: no owner");
        assert_eq!(other.failed_call(), None);
    }

    #[test]
    fn an_answer_is_no_transport_error() {
        for answer in [Error::unavailable("the lease has expired"), Error::stale_route("moved"), Error::invalid("no")] {
            assert_eq!(Error::of_call("scheduler 1", "http://b:1", answer.clone().into()), answer);
        }
    }
}
