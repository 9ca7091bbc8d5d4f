//! The savepoint actions, which run the SQL statements. An ID is the savepoint's name and its transaction.
use ancho_core::error::{Error, Result};
use arrow_flight::sql::{ActionBeginSavepointRequest, ActionBeginSavepointResult, ActionEndSavepointRequest};
use uuid::Uuid;

use super::transaction;
use crate::{caller::RequestId, statements::Statements};

/// The values of `EndSavepoint`, which arrow-flight does not export.
const RELEASE: i32 = 1;
const ROLLBACK: i32 = 2;

pub(super) async fn begin(
    statements: &Statements,
    request: ActionBeginSavepointRequest,
) -> Result<ActionBeginSavepointResult> {
    let id =
        transaction(Some(&request.transaction_id))?.ok_or_else(|| Error::invalid("a savepoint needs a transaction"))?;
    // The client's names may repeat.
    let name = Uuid::new_v4();
    statements.update_text(&format!("SAVEPOINT \"{name}\""), Some(id.clone()), RequestId::default()).await?;
    Ok(ActionBeginSavepointResult { savepoint_id: format!("{name}/{id}").into() })
}

pub(super) async fn end(statements: &Statements, request: ActionEndSavepointRequest) -> Result<()> {
    let parts = std::str::from_utf8(&request.savepoint_id).ok().and_then(|id| id.split_once('/'));
    let parts = parts.and_then(|(name, id)| Some((Uuid::parse_str(name).ok()?, id.to_owned())));
    let (name, id) = parts.ok_or_else(|| Error::invalid("this is not the ID of a savepoint"))?;
    let verb = match request.action {
        RELEASE => "RELEASE",
        ROLLBACK => "ROLLBACK TO",
        _ => return Err(Error::invalid("a savepoint is ended by a release or a rollback")),
    };
    statements.update_text(&format!("{verb} \"{name}\""), Some(id), RequestId::default()).await.map(drop)
}
