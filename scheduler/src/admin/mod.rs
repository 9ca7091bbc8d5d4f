//! Admin actions. Each takes a JSON request, apart from `ancho.apply`, and returns a JSON answer.
mod catalogs;
pub mod datasets;
pub mod members;
pub(crate) mod names;
pub mod recover;
mod restore;
mod schedulers;
pub mod snapshots;
pub mod status;
mod upgrade;
pub mod verify;

use ancho_core::{
    error::{Error, Result},
    redact,
};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{context::StatementContext, datasets::apply::Applier};

pub(crate) fn read<T: DeserializeOwned>(action: &str, body: &[u8]) -> Result<T> {
    let body = if body.is_empty() { b"{}" } else { body };
    serde_json::from_slice(body).map_err(|e| Error::invalid(format!("{action}: what is asked for cannot be read: {e}")))
}

/// The URL of a dataset's source may have a token in its query.
fn without_credentials(json: Value) -> Value {
    match json {
        Value::String(text) => Value::String(redact::urls_in(text)),
        Value::Array(items) => items.into_iter().map(without_credentials).collect(),
        Value::Object(fields) => Value::Object(fields.into_iter().map(|(k, v)| (k, without_credentials(v))).collect()),
        other => other,
    }
}

impl StatementContext {
    pub(crate) async fn run_action(&self, name: &str, body: Bytes) -> Result<Bytes> {
        self.authorize_action(name, &body).await?;
        let json = match name {
            "ancho.apply" => {
                let text = std::str::from_utf8(&body).map_err(|_| Error::invalid("the spec is not UTF-8 text"))?;
                Box::pin(Applier::new(self).apply(text)).await?
            }
            "ancho.cluster_status" => names::added_to(status::with_problems(self).await?, &self.node().state()),
            "ancho.cluster_usage" => self.usage.to_json(),
            "ancho.datasets" => datasets::list(self).await?,
            "ancho.catalogs" => catalogs::list(self).await?,
            "ancho.follow" => Box::pin(catalogs::follow(self, &body)).await?,
            "ancho.unfollow" => Box::pin(catalogs::unfollow(self, &body)).await?,
            "ancho.refresh" => Box::pin(datasets::refresh(self, &body)).await?,
            "ancho.cancel_refresh" => Box::pin(datasets::cancel_refresh(self, &body)).await?,
            "ancho.set_refresh_sql" => Box::pin(datasets::set_refresh_sql(self, &body)).await?,
            "ancho.verify" => Box::pin(verify::verify(self, &body)).await?,
            "ancho.snapshots" => Box::pin(snapshots::snapshots(self, &body)).await?,
            "ancho.upgrade_status" => Box::pin(upgrade::status(self.node())).await?,
            "ancho.upgrade_finalize" => Box::pin(upgrade::finalize(self.node())).await?,
            "ancho.drain" => members::drain(self, &body, true).await?,
            "ancho.undrain" => members::drain(self, &body, false).await?,
            "ancho.remove_executor" => members::remove(self, &body).await?,
            "ancho.add_scheduler" => Box::pin(schedulers::add(self.node(), &body)).await?,
            "ancho.remove_scheduler" => Box::pin(schedulers::remove(self.node(), &body)).await?,
            "ancho.rebalance" => members::rebalance(self, &body).await?,
            "ancho.restore_cluster" => Box::pin(restore::restore(self, &body)).await?,
            "ancho.recover" => self::recover::recover(self, &body).await?,
            other => {
                return Err(Error::not_found(format!(
                    "action {other} does not exist; ListActions of Flight tells those that do"
                )));
            }
        };
        Ok(Bytes::from(without_credentials(json).to_string()))
    }
}
