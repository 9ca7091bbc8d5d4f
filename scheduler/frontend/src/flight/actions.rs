//! Actions: prepared statements, transactions, sessions, cancellation, and Ancho's own management actions.
use ancho_core::error::{Error, Result};
use arrow_flight::{
    Action, ActionType, CancelFlightInfoRequest, CancelFlightInfoResult, Empty, FlightInfo, RenewFlightEndpointRequest,
    sql::{
        ActionBeginTransactionRequest, ActionBeginTransactionResult, ActionCancelQueryRequest, ActionCancelQueryResult,
        ActionClosePreparedStatementRequest, ActionCreatePreparedStatementRequest, ActionCreatePreparedStatementResult,
        ActionEndTransactionRequest, Any, EndTransaction, ProstMessageExt,
    },
};
use bytes::Bytes;
use prost::Message;

use super::{bindings::with_statement_id, call::Call, encode::schema_bytes, jdbc, savepoints, transaction};
use crate::binding::declared_parameters;

const CREATE_PREPARED_STATEMENT: &str = "CreatePreparedStatement";
const CLOSE_PREPARED_STATEMENT: &str = "ClosePreparedStatement";
const BEGIN_TRANSACTION: &str = "BeginTransaction";
const END_TRANSACTION: &str = "EndTransaction";
const BEGIN_SAVEPOINT: &str = "BeginSavepoint";
const END_SAVEPOINT: &str = "EndSavepoint";
const SET_SESSION_OPTIONS: &str = "SetSessionOptions";
const GET_SESSION_OPTIONS: &str = "GetSessionOptions";
pub(super) const CLOSE_SESSION: &str = "CloseSession";
const CANCEL_FLIGHT_INFO: &str = "CancelFlightInfo";
const CANCEL_QUERY: &str = "CancelQuery";
const RENEW_FLIGHT_ENDPOINT: &str = "RenewFlightEndpoint";

/// Actions with this prefix go to the service.
const OWN_PREFIX: &str = "ancho.";

/// What ListActions tells.
pub(super) fn offered() -> impl Iterator<Item = ActionType> + Send + use<> + Clone {
    [
        (
            CREATE_PREPARED_STATEMENT,
            "plans a statement; ActionCreatePreparedStatementRequest in, ActionCreatePreparedStatementResult out",
        ),
        (CLOSE_PREPARED_STATEMENT, "closes a prepared statement; ActionClosePreparedStatementRequest in, nothing out"),
        (BEGIN_TRANSACTION, "begins a transaction; ActionBeginTransactionRequest in, ActionBeginTransactionResult out"),
        (END_TRANSACTION, "commits a transaction or rolls it back; ActionEndTransactionRequest in, nothing out"),
        (BEGIN_SAVEPOINT, "sets a savepoint; ActionBeginSavepointRequest in, ActionBeginSavepointResult out"),
        (END_SAVEPOINT, "releases a savepoint or rolls back to it; ActionEndSavepointRequest in, nothing out"),
        (SET_SESSION_OPTIONS, "changes settings; SetSessionOptionsRequest in, SetSessionOptionsResult out"),
        (GET_SESSION_OPTIONS, "lists the settings; GetSessionOptionsRequest in, GetSessionOptionsResult out"),
        (CLOSE_SESSION, "ends the session; CloseSessionRequest in, CloseSessionResult out"),
        (CANCEL_FLIGHT_INFO, "cancels a query; CancelFlightInfoRequest in, CancelFlightInfoResult out"),
        (CANCEL_QUERY, "the older form of CancelFlightInfo; ActionCancelQueryRequest in, ActionCancelQueryResult out"),
        (RENEW_FLIGHT_ENDPOINT, "keeps a result longer; RenewFlightEndpointRequest in, FlightEndpoint out"),
        ("ancho.apply", "applies a cluster specification; YAML in, JSON out"),
        ("ancho.cluster_status", "schedulers, executors and tables; nothing in, JSON out"),
        ("ancho.cluster_usage", "memory, CPU and statements of the last hour; nothing in, JSON out"),
        ("ancho.datasets", "whether each table is ready, and what is wrong with it; nothing in, JSON out"),
        ("ancho.catalogs", "the catalogs and the status of their tables; nothing in, JSON out"),
        ("ancho.follow", "follows all tables of a database, or a topic; {\"database\": its URL} in, JSON out"),
        ("ancho.unfollow", "stops a catalog or a topic's dataset; {\"name\": name} and optionally \"drop\": true in, JSON out"),
        ("ancho.refresh", "a dataset is loaded from its source now; {\"table\": name} in, JSON out"),
        ("ancho.cancel_refresh", "cancels the running refresh of a dataset; {\"table\": name} in, JSON out"),
        ("ancho.set_refresh_sql", "overrides refresh_sql; {\"table\": name, \"refresh_sql\": text} in, JSON out"),
        ("ancho.drain", "an executor gives all its partitions to others; {\"executor\": id or url} in, JSON out"),
        ("ancho.undrain", "an executor takes partitions again; {\"executor\": id or url} in, JSON out"),
        (
            "ancho.remove_executor",
            "an empty executor that is down is forgotten; {\"executor\": id or url} in, JSON out",
        ),
        ("ancho.add_scheduler", "adds, replaces or moves a scheduler; {\"url\": its internal service} in, JSON out"),
        ("ancho.remove_scheduler", "removes a scheduler, which then stops; {\"node_id\": number} in, JSON out"),
        ("ancho.rebalance", "partitions move until executors are even; {\"dry_run\": true} or nothing in, JSON out"),
        (
            "ancho.recover",
            "a partition that nobody can serve becomes empty; {\"partition\": id, \"accept_loss\": true} in, JSON out",
        ),
        ("ancho.snapshots", "snapshots of a table; {\"table\": name} and one of \"create\": true, \"pin\": id, \"unpin\": true, \"restore\": id in, JSON out"),
        ("ancho.upgrade_status", "the cluster version, and the versions that each node supports; nothing in, JSON out"),
        ("ancho.upgrade_finalize", "raises the cluster version to the highest that all nodes support; nothing in, JSON out"),
        ("ancho.restore_cluster", "rebuilds the cluster state; any of \"from\": url, \"params\", \"cluster\", \"relocate\", \"copy\", \"take_over\", \"dry_run\", \"accept_loss\" in, JSON out"),
        ("ancho.query_status", "the state and progress of a statement; {\"id\": its query ID} in, JSON out"),
        ("ancho.query_profile", "the same with its stages, rows and times; {\"id\": its query ID} in, JSON out"),
        ("ancho.kill_query", "stops a statement; {\"id\": its query ID} in, JSON out"),
        ("ancho.verify", "partitions are read again; {\"table\": name} or nothing in, JSON out"),
    ]
    .into_iter()
    .map(|(name, description)| ActionType { r#type: name.to_string(), description: description.to_string() })
}

impl Call {
    /// Runs an action; the body of its answer, if it has one.
    pub(super) async fn action(&self, action: Action) -> Result<Option<Bytes>> {
        match action.r#type.as_str() {
            CREATE_PREPARED_STATEMENT => {
                let request: ActionCreatePreparedStatementRequest = unpack(&action)?;
                let transaction = self.transaction(request.transaction_id.as_ref())?;
                let prepared = self.statements.prepare(&request.query, transaction).await?;
                let wanted = self.statements.wanted_in_session(&prepared.handle);
                let parameters =
                    if self.driver.is_java() { jdbc::parameters(&wanted) } else { declared_parameters(&wanted) };
                let result = ActionCreatePreparedStatementResult {
                    prepared_statement_handle: with_statement_id(&self.encode(&prepared.handle)?, uuid::Uuid::new_v4()),
                    dataset_schema: schema_bytes(&self.shown(prepared.schema))?,
                    parameter_schema: schema_bytes(&parameters)?,
                };
                Ok(Some(result.as_any().encode_to_vec().into()))
            }
            // A handle is whole in itself: closing any form of it, twice too, is fine.
            CLOSE_PREPARED_STATEMENT => {
                self.forget_binding(&unpack::<ActionClosePreparedStatementRequest>(&action)?.prepared_statement_handle);
                Ok(None)
            }
            SET_SESSION_OPTIONS => {
                let options = decode(&action.r#type, &action.body)?;
                Ok(answer(&self.set_session_options(options).await?))
            }
            GET_SESSION_OPTIONS => {
                decode::<Empty>(&action.r#type, &action.body)?;
                Ok(answer(&self.session_options()?))
            }
            CLOSE_SESSION => {
                decode::<Empty>(&action.r#type, &action.body)?;
                Ok(answer(&self.close_session()?))
            }
            CANCEL_FLIGHT_INFO => {
                let request: CancelFlightInfoRequest = decode(&action.r#type, &action.body)?;
                let info = request.info.ok_or_else(|| Error::invalid("the query to cancel is not named"))?;
                Ok(answer(&CancelFlightInfoResult::new(self.cancel(&info).await?)))
            }
            CANCEL_QUERY => {
                let info: FlightInfo = decode(&action.r#type, &unpack::<ActionCancelQueryRequest>(&action)?.info)?;
                // Both actions number their outcomes alike.
                let result = self.cancel(&info).await? as i32;
                Ok(answer(&ActionCancelQueryResult { result }.as_any()))
            }
            RENEW_FLIGHT_ENDPOINT => {
                let request: RenewFlightEndpointRequest = decode(&action.r#type, &action.body)?;
                Ok(answer(&self.renew(request.endpoint)?))
            }
            name if name.starts_with(OWN_PREFIX) => self.statements.action(name, action.body).await.map(Some),
            BEGIN_TRANSACTION => {
                unpack::<ActionBeginTransactionRequest>(&action)?;
                let id = self.statements.service.begin(self.statements.context()).await?;
                self.note_transaction(Some(&id));
                Ok(Some(ActionBeginTransactionResult { transaction_id: id.into() }.as_any().encode_to_vec().into()))
            }
            END_TRANSACTION => {
                let end: ActionEndTransactionRequest = unpack(&action)?;
                let id = transaction(Some(&end.transaction_id))?
                    .ok_or_else(|| Error::invalid("the transaction to end is not named"))?;
                match EndTransaction::try_from(end.action) {
                    Ok(EndTransaction::Commit) => self.statements.commit(id, self.request()).await?,
                    Ok(EndTransaction::Rollback) => self.statements.roll_back(id).await?,
                    _ => return Err(Error::invalid("a transaction is ended by a commit or a rollback")),
                }
                self.note_transaction(None);
                Ok(None)
            }
            BEGIN_SAVEPOINT => Ok(answer(&savepoints::begin(&self.statements, unpack(&action)?).await?.as_any())),
            END_SAVEPOINT => savepoints::end(&self.statements, unpack(&action)?).await.map(|()| None),
            name => Err(Error::unsupported(format!("action {name:?} is not supported"))),
        }
    }
}

fn answer(message: &impl Message) -> Option<Bytes> {
    Some(message.encode_to_vec().into())
}

/// The messages of Flight itself come bare; those of Flight SQL are packed.
fn decode<T: Message + Default>(action: &str, body: &[u8]) -> Result<T> {
    T::decode(body).map_err(|e| Error::invalid(format!("action {action}: {e}")))
}

fn unpack<T: ProstMessageExt>(action: &Action) -> Result<T> {
    let wrong = |reason: String| Error::invalid(format!("action {}: {reason}", action.r#type));
    let any = Any::decode(action.body.as_ref()).map_err(|e| wrong(e.to_string()))?;
    any.unpack().map_err(|e| wrong(e.to_string()))?.ok_or_else(|| wrong(format!("unexpected body {}", any.type_url)))
}
