//! `CREATE`, `ALTER` and `DROP USER`, `CREATE` and `DROP API KEY`.
pub(crate) mod parse;

use std::{sync::Arc, time::Duration};

use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, Update, UserChange, definitions::Step},
};
use ancho_core::{
    clock::now_ms,
    error::{Error, Result},
    identity::{Credential, Role, Secret},
    redact,
};
use ancho_frontend::{
    request::{Principal, RequestContext},
    service::StatementKind,
};
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray, TimestampMillisecondArray},
    datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit},
};
use datafusion::common::ScalarValue;

use crate::{
    authentication::{api_keys, passwords},
    context::StatementContext,
    permit::access_of,
};

/// The end of the year 9999, in milliseconds since the epoch.
const LATEST_EXPIRY_MS: u64 = 253_402_300_799_999;

/// A statement about users or API keys. A user of `None` is the current one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UserStatement {
    /// `CREATE USER`.
    Create { name: String, password: Update<Password>, role: Option<Role>, if_not_exists: bool },
    /// `ALTER USER`.
    Alter { user: Option<String>, password: Update<Password>, role: Update<Role> },
    /// `DROP USER`.
    Drop { name: String, if_exists: bool },
    /// `CREATE API KEY`, which returns the key.
    CreateKey { name: String, user: Option<String>, expiry: Option<Expiry> },
    /// `DROP API KEY`.
    DropKey { name: String, if_exists: bool },
}

/// A password in a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Password {
    /// A string literal.
    Literal(Secret),
    /// The parameter `$1`.
    Parameter,
}

/// When an API key expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    /// So long after its creation.
    After(Duration),
    /// At so many milliseconds since the epoch.
    At(u64),
}

impl UserStatement {
    /// The statement's first words.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE USER",
            Self::Alter { .. } => "ALTER USER",
            Self::Drop { .. } => "DROP USER",
            Self::CreateKey { .. } => "CREATE API KEY",
            Self::DropKey { .. } => "DROP API KEY",
        }
    }

    /// Whether it returns rows.
    pub fn kind(&self) -> StatementKind {
        if matches!(self, Self::CreateKey { .. }) { StatementKind::Query } else { StatementKind::Update }
    }

    /// The columns of its result, and its parameters.
    pub(super) fn schemas(&self) -> (SchemaRef, SchemaRef) {
        let text = |name: &str| Field::new(name, DataType::Utf8, true);
        let time = Field::new("expires_at", DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())), true);
        let (columns, parameters) = match self {
            Self::CreateKey { .. } => (vec![text("key"), text("key_name"), text("user_name"), time], Vec::new()),
            Self::Create { password: Update::Set(Password::Parameter), .. }
            | Self::Alter { password: Update::Set(Password::Parameter), .. } => (Vec::new(), vec![text("$1")]),
            _ => (Vec::new(), Vec::new()),
        };
        (Arc::new(Schema::new(columns)), Arc::new(Schema::new(parameters)))
    }

    /// Admins may run all of them. Other users may change their own password and manage their own API keys.
    ///
    /// # Errors
    /// `PermissionDenied`; `Unauthenticated` if the user's credentials are not valid in `state`.
    pub fn authorize(&self, principal: &Principal, state: &ClusterState) -> Result<()> {
        let Principal::User(user) = principal else { return Ok(()) };
        if state.current_role(user)? == Some(Role::Admin) {
            return Ok(());
        }
        let is_own = |named: &Option<String>| named.as_ref().is_none_or(|name| *name == user.name);
        let is_about_self = match self {
            Self::Alter { user, role, .. } => is_own(user) && *role == Update::Keep,
            Self::CreateKey { user, .. } => is_own(user),
            // The command drops only the user's own keys.
            Self::DropKey { .. } => return Ok(()),
            Self::Create { .. } | Self::Drop { .. } => false,
        };
        let needs = match &user.credential {
            _ if !is_about_self => "the role admin",
            Credential::Password { .. } | Credential::Token { .. } => return Ok(()),
            // Otherwise a key that expires could make a credential that does not.
            Credential::ApiKey { .. } | Credential::External => "a login with a password, or the role admin",
        };
        Err(Error::permission_denied(format!(
            "permission denied for user {}: this {} needs {needs}",
            user.name,
            self.name()
        )))
    }

    /// The same for a session that may have taken another role, which then has to be an admin.
    pub(crate) fn authorize_request(&self, request: &RequestContext, state: &ClusterState) -> Result<()> {
        if request.current_user() == request.principal.name() && request.session_user() == request.principal.name() {
            return self.authorize(&request.principal, state);
        }
        access_of(request, state)?.require_role(Role::Admin, self.name())
    }

    /// Whether a transaction can defer it.
    pub(super) fn is_undoable(&self) -> bool {
        matches!(self, Self::Create { .. } | Self::Alter { .. } | Self::Drop { .. })
    }

    /// Runs a statement that returns no rows. Its request ID is not recorded: the record has a fast hash of the text.
    pub(super) async fn run(&self, engine: &StatementContext, parameters: Option<&RecordBatch>) -> Result<u64> {
        let state = self.checked_state(engine).await?;
        let principal = &engine.request.principal;
        let scram = engine.stores_scram;
        let change = match self.clone() {
            Self::Create { name, password, role, if_not_exists } => {
                let password_hash = hashed(password, parameters, scram).await?.applied_to(None);
                UserChange::Create { name, id: uuid::Uuid::new_v4().to_string(), role, password_hash, if_not_exists }
            }
            Self::Alter { user, password, role } => {
                let name = named_or_current(user.as_deref(), principal)?;
                UserChange::Alter { name, password_hash: hashed(password, parameters, scram).await?, role }
            }
            Self::Drop { name, if_exists } => UserChange::Drop { name, if_exists },
            // The key must not reach the Raft log, and `IF EXISTS` would leave it valid without a word.
            Self::DropKey { name, .. } if redact::tokens(&name) != name.as_str() => {
                return Err(Error::invalid("DROP API KEY takes the name of the key, not the key itself"));
            }
            Self::DropKey { name, if_exists } => {
                let only_of = match principal {
                    Principal::User(user) if state.current_role(user)? != Some(Role::Admin) => Some(user.name.clone()),
                    _ => None,
                };
                UserChange::DropKey { name, only_of, if_exists }
            }
            Self::CreateKey { .. } => return Err(Error::invalid("CREATE API KEY returns the key; run it as a query")),
        };
        if engine.transaction().is_some() {
            return Box::pin(engine.defer(Step::Apply(Box::new(Command::Users(change))))).await.map(|()| 0);
        }
        Box::pin(propose(engine.node(), Command::Users(change))).await?;
        Ok(0)
    }

    /// Runs `CREATE API KEY`. The key is in the result and nowhere else.
    pub(super) async fn query(&self, engine: &StatementContext) -> Result<RecordBatch> {
        let Self::CreateKey { name, user, expiry } = self else {
            return Err(Error::invalid("this statement yields no rows; run it as an update"));
        };
        self.checked_state(engine).await?;
        let user = named_or_current(user.as_deref(), &engine.request.principal)?;
        let expires_ms = expiry.map(|expiry| expiry.at(now_ms())).transpose()?;
        let key = api_keys::generate();
        let digest = api_keys::digest(key.expose());
        let change = UserChange::CreateKey { name: name.clone(), user: user.clone(), digest, expires_ms };
        Box::pin(propose(engine.node(), Command::Users(change))).await?;
        let text = |value: &str| -> ArrayRef { Arc::new(StringArray::from(vec![value])) };
        let time = TimestampMillisecondArray::from(vec![expires_ms.and_then(|at| i64::try_from(at).ok())]);
        let columns: Vec<ArrayRef> =
            vec![text(key.expose()), text(name), text(&user), Arc::new(time.with_timezone("UTC"))];
        RecordBatch::try_new(self.schemas().0, columns).map_err(|e| Error::internal(e.to_string()))
    }

    async fn checked_state(&self, engine: &StatementContext) -> Result<Arc<ClusterState>> {
        let state = match engine.transaction().is_some_and(|transaction| transaction.is_defining()) {
            true => Box::pin(engine.state()).await?,
            false => Box::pin(engine.node().linearizable()).await?,
        };
        self.authorize_request(&engine.request, &state)?;
        Ok(state)
    }
}

impl Expiry {
    fn at(self, now_ms: u64) -> Result<u64> {
        let at = match self {
            Self::After(time) => now_ms.saturating_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
            Self::At(at) => at,
        };
        if at <= now_ms || at > LATEST_EXPIRY_MS {
            return Err(Error::invalid("an API key must expire in the future, and before the year 10000"));
        }
        Ok(at)
    }
}

fn named_or_current(name: Option<&str>, principal: &Principal) -> Result<String> {
    match (name, principal) {
        (Some(name), _) => Ok(name.to_owned()),
        (None, Principal::User(user)) => Ok(user.name.clone()),
        (None, _) => Err(Error::invalid("there is no current user without authentication; name a user")),
    }
}

pub(super) async fn hashed(
    password: Update<Password>,
    parameters: Option<&RecordBatch>,
    scram: bool,
) -> Result<Update<Secret>> {
    let password = match password {
        Update::Keep => return Ok(Update::Keep),
        Update::Clear => return Ok(Update::Clear),
        Update::Set(Password::Literal(password)) => password,
        Update::Set(Password::Parameter) => {
            let column = parameters.filter(|row| row.num_rows() == 1).and_then(|row| row.columns().first());
            let value = column.and_then(|column| ScalarValue::try_from_array(column, 0).ok());
            let text = value.as_ref().and_then(|value| value.try_as_str().flatten());
            Secret::new(text.ok_or_else(|| Error::invalid("bind the password to $1 as text"))?)
        }
    };
    let mut stored = passwords::hash(&password).await?;
    if scram {
        let verifier = passwords::scram_verifier(&password).await?;
        stored = Secret::new(format!("{} {}", stored.expose(), verifier.expose()));
    }
    Ok(Update::Set(stored))
}
