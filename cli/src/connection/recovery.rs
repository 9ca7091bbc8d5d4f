//! Calls that outlast an expired token and a lost scheduler.
use ancho_core::error::{Error, ErrorKind, Result};
use arrow_flight::error::FlightError;
use tonic::Code;

use super::{
    Connection,
    access::Credentials,
    error,
    link::{Client, Link},
    session::Session,
};
use crate::output::escaped;

impl Connection {
    /// Makes a call, and repeats it after a new login: a call that was not authenticated had no effect.
    pub(super) async fn call<T, F>(&mut self, call: impl Fn(Link) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, FlightError>>,
    {
        let failure = match call(self.link.clone()).await {
            Ok(answer) => return Ok(answer),
            Err(failure) => error(failure),
        };
        self.log_in_after(failure).await?;
        call(self.link.clone()).await.map_err(error)
    }

    /// Makes a call that changes nothing, so that it can also be repeated on a new connection.
    pub(crate) async fn read<T, F>(&mut self, call: impl Fn(Client) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, FlightError>>,
    {
        self.read_on(move |link| call(link.client)).await
    }

    /// As [`Self::read`], for a call that needs another client.
    pub(super) async fn read_on<T, F>(&mut self, call: impl Fn(Link) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, FlightError>>,
    {
        let (is_lost, failure) = match call(self.link.clone()).await {
            Ok(answer) => return Ok(answer),
            Err(failure) => (is_lost(&failure), error(failure)),
        };
        if is_lost || (failure.kind == ErrorKind::Unavailable && self.can_move()) {
            Box::pin(self.reconnect()).await?;
        } else {
            self.log_in_after(failure).await?;
        }
        call(self.link.clone()).await.map_err(error)
    }

    /// Logs in again if that mends the failure; returns the failure otherwise.
    pub(super) async fn log_in_after(&mut self, failure: Error) -> Result<()> {
        if failure.kind != ErrorKind::Unauthenticated || !matches!(self.access.credentials, Credentials::Login(_)) {
            return Err(failure);
        }
        self.link.log_in(&self.access.credentials).await
    }

    /// Gets a new token, before a call that cannot be repeated.
    pub(crate) async fn renew_token(&mut self) -> Result<()> {
        self.link.log_in(&self.access.credentials).await
    }

    /// Whether there is another scheduler, and nothing that only this one has.
    fn can_move(&self) -> bool {
        self.access.urls.len() > 1 && self.transaction.is_none() && self.session.unrestorable().is_empty()
    }

    /// Replaces the connection and restores its settings. What cannot be restored is an error, since the next statement
    /// could mean other tables. An open transaction keeps its ID, so its statements fail if it is gone.
    async fn reconnect(&mut self) -> Result<()> {
        let current = self.access.urls.iter().position(|url| *url == self.link.url).unwrap_or(0);
        let mut link = Link::open_any(&self.access, current + usize::from(self.transaction.is_none())).await?;
        link.pin(!self.session.settings.is_empty());
        let mut restored = Session::default();
        let mut lost = Vec::new();
        for sql in &self.session.committed_settings() {
            match link.client.execute_update(sql.clone(), None).await.map_err(error) {
                Ok(_) => restored.record(sql),
                Err(failure) if failure.kind.retryable() => return Err(failure),
                Err(failure) => lost.push(format!("`{sql}` ({})", failure.message)),
            }
        }
        if restored.resume(&self.session) {
            lost.push("the settings of its open transaction".to_owned());
        }
        lost.extend(self.session.unrestorable());
        (self.link, self.session) = (link, restored);
        if !lost.is_empty() {
            return Err(Error::invalid(format!(
                "the statement was not run: the connection was replaced, and the session has lost {}",
                lost.join(" and ")
            )));
        }
        let settings = if self.session.is_empty() { "" } else { ", with the session's settings" };
        eprintln!("reconnected to {}{settings}", escaped(&self.link.url));
        Ok(())
    }
}

/// Whether the connection failed, as opposed to the scheduler answering with an error.
fn is_lost(failure: &FlightError) -> bool {
    let FlightError::Tonic(status) = failure else { return false };
    matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal)
        && !status.metadata().contains_key("x-ancho-code")
}
