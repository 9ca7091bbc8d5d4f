//! What the log and the state carry: a released command or outcome, or an added one.
//!
//! These types add no byte to what they hold, so older releases read and write the released variants alike.
mod decode;

use std::fmt;

use ancho_core::{
    error::{Error, Result},
    ids::RequestId,
};
use serde::{Deserialize, Serialize, Serializer};
use uuid::Uuid;

use super::{
    added::{AddedCommand, AddedOutcome},
    cluster::TableName,
    command::{Command, Outcome, Refusal, Request, Response, WriteRequest},
};

/// A command of any cluster version. Make it with `into`.
#[allow(clippy::large_enum_variant, reason = "the large variant is the usual one")]
#[derive(Clone, PartialEq)]
pub enum AnyCommand {
    Released(Command),
    /// Has an added command inside.
    Wrapped(AnyWrapper),
    Added(AddedCommand),
}

/// The variants of [`Command`] with these names, around a command of any cluster version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnyWrapper {
    Named {
        request: WriteRequest,
        /// Not applied if the request was applied before.
        command: Box<AnyCommand>,
    },
    InRefresh {
        dataset: String,
        id: Uuid,
        /// Refused unless that refresh still runs.
        command: Box<AnyCommand>,
    },
    Owned {
        user: String,
        name: TableName,
        /// If it creates `name`, the user owns that.
        command: Box<AnyCommand>,
    },
}

/// An outcome of any cluster version. A released command has only released outcomes.
#[derive(Clone, PartialEq)]
pub enum AnyOutcome {
    Released(Outcome),
    Added(AddedOutcome),
}

/// A [`Request`] with a command of any cluster version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AnyRequest {
    pub id: RequestId,
    pub now_ms: u64,
    pub command: AnyCommand,
}

/// A [`Response`] with an outcome of any cluster version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AnyResponse {
    pub outcome: Result<AnyOutcome, Refusal>,
    pub revision: u64,
}

impl AnyCommand {
    #[must_use]
    pub fn as_released(&self) -> Option<&Command> {
        if let Self::Released(command) = self { Some(command) } else { None }
    }
}

impl AnyOutcome {
    /// The outcome of a released command.
    ///
    /// # Errors
    /// `Internal` for an added outcome: an added command had the same request ID.
    pub fn into_released(self) -> Result<Outcome> {
        match self {
            Self::Released(outcome) => Ok(outcome),
            added => Err(Error::internal(format!("the answer is that of another command: {added:?}"))),
        }
    }
}

impl AnyResponse {
    /// The response to a released command. An added outcome becomes a refusal: see [`AnyOutcome::into_released`].
    #[must_use]
    pub fn into_released(self) -> Response {
        let outcome = self.outcome.and_then(|outcome| outcome.into_released().map_err(Refusal::from));
        Response { outcome, revision: self.revision }
    }
}

impl From<Command> for AnyCommand {
    fn from(command: Command) -> Self {
        Self::Released(command)
    }
}

impl From<AddedCommand> for AnyCommand {
    fn from(command: AddedCommand) -> Self {
        Self::Added(command)
    }
}

/// Around a released command it is a released command, so equal bytes are equal values.
impl From<AnyWrapper> for AnyCommand {
    fn from(wrapper: AnyWrapper) -> Self {
        match wrapper {
            AnyWrapper::Named { request, command } => match *command {
                Self::Released(inner) => Command::Named { request, command: Box::new(inner) }.into(),
                _ => Self::Wrapped(AnyWrapper::Named { request, command }),
            },
            AnyWrapper::InRefresh { dataset, id, command } => match *command {
                Self::Released(inner) => Command::InRefresh { dataset, id, command: Box::new(inner) }.into(),
                _ => Self::Wrapped(AnyWrapper::InRefresh { dataset, id, command }),
            },
            AnyWrapper::Owned { user, name, command } => match *command {
                Self::Released(inner) => Command::Owned { user, name, command: Box::new(inner) }.into(),
                _ => Self::Wrapped(AnyWrapper::Owned { user, name, command }),
            },
        }
    }
}

impl From<Outcome> for AnyOutcome {
    fn from(outcome: Outcome) -> Self {
        Self::Released(outcome)
    }
}

impl From<AddedOutcome> for AnyOutcome {
    fn from(outcome: AddedOutcome) -> Self {
        Self::Added(outcome)
    }
}

impl From<Request> for AnyRequest {
    fn from(Request { id, now_ms, command }: Request) -> Self {
        Self { id, now_ms, command: command.into() }
    }
}

impl From<Response> for AnyResponse {
    fn from(Response { outcome, revision }: Response) -> Self {
        Self { outcome: outcome.map(AnyOutcome::from), revision }
    }
}

impl Serialize for AnyCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Released(command) => command.serialize(serializer),
            Self::Wrapped(command) => command.serialize(serializer),
            Self::Added(command) => command.serialize(serializer),
        }
    }
}

impl Serialize for AnyOutcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Released(outcome) => outcome.serialize(serializer),
            Self::Added(outcome) => outcome.serialize(serializer),
        }
    }
}

impl fmt::Debug for AnyCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Released(command) => fmt::Debug::fmt(command, f),
            Self::Wrapped(command) => fmt::Debug::fmt(command, f),
            Self::Added(command) => fmt::Debug::fmt(command, f),
        }
    }
}

impl fmt::Debug for AnyOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Released(outcome) => fmt::Debug::fmt(outcome, f),
            Self::Added(outcome) => fmt::Debug::fmt(outcome, f),
        }
    }
}
