//! The conditions beyond those of the released [`Condition`], and errors whose SQLSTATE depends on the dialect.
//!
//! A new condition is a row of `refinements!`. Errors carry it in `Condition::Refined`, and between nodes as its SQLSTATE.
use super::{Condition, Error, ErrorKind, in_message::values, texts};

macro_rules! refinements {
    ($($name:ident = $state:literal: $meaning:literal,)*) => {
        /// A SQLSTATE that replaces that of an error's kind and condition. See [`Error::has_condition`].
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Refinement {
            $(#[doc = $meaning] $name,)*
            /// The SQLSTATE of a condition.
            Of(Condition),
        }

        impl Refinement {
            /// Each SQLSTATE with its meaning, as Markdown for the reference page.
            pub const ALL: &[(&str, &str)] = &[$(($state, $meaning)),*];

            fn sqlstate(self) -> &'static str {
                match self {
                    $(Self::$name => $state,)*
                    Self::Of(condition) => condition.sqlstate(),
                }
            }
        }
    };
}

refinements! {
    ProtocolViolation = "08P01": "a message of a PostgreSQL client does not fit its statement",
    NotSupported = "0A000": "not supported",
    BadGrant = "0LP01": "a grant is not possible, such as one that makes a role a member of itself",
    StringTooLong = "22001": "a string is too long for its `VARCHAR(n)`",
    NumberOutOfRange = "22003": "a number does not fit its type",
    DateTimeOverflow = "22008": "a field of a date or time is out of range",
    SequenceLimit = "2200H": "a sequence has reached its end",
    BadSubstring = "22011": "a substring has a negative length",
    BadNtile = "22014": "invalid argument of `ntile`",
    BadLogarithm = "2201E": "the logarithm of zero or of a negative number",
    BadPower = "2201F": "a power or square root is undefined",
    BadOffset = "2201X": "invalid `OFFSET`",
    BadEncoding = "22021": "a string from a PostgreSQL client is not UTF-8, or has a zero byte",
    BadText = "22P02": "22018 in the dialect `postgresql`",
    BadBinary = "22P03": "a value is not in PostgreSQL's binary form",
    BadCopyData = "22P04": "the data of `COPY … FROM STDIN` is malformed",
    ActiveTransaction = "25001": "the statement cannot run inside a transaction",
    ReadOnlyTransaction = "25006": "a write in a read-only transaction",
    NoTransaction = "25P01": "the statement needs a transaction",
    FailedTransaction = "25P02": "an earlier statement of the transaction failed; roll it back",
    IdleInTransaction = "25P03": "the session was idle in a transaction for longer than `idle_in_transaction_session_timeout`",
    UnknownStatement = "26000": "unknown prepared statement",
    HasDependents = "2BP01": "other objects depend on it",
    UnknownSavepoint = "3B001": "unknown savepoint",
    UnknownSchema = "3F000": "unknown schema",
    Deadlock = "40P01": "sessions waited for each other's locks; roll back and try again",
    BadName = "42602": "an enum label is too long, or a string is not the name of a sequence",
    UnknownObject = "42704": "unknown index, constraint, user, window or setting",
    DuplicateObject = "42710": "the name of a constraint or user is taken",
    DuplicateFunction = "42723": "the name of a function is taken",
    AmbiguousFunction = "42725": "several functions have the name",
    WrongObjectType = "42809": "a table stands for a view, or a view for a table",
    GeneratedAlways = "428C9": "a value is given for a generated column",
    ReservedName = "42939": "the name of a role is reserved",
    UnknownTable = "42P01": "a column is qualified by a table that is not in `FROM`",
    DuplicateStatement = "42P05": "duplicate prepared statement",
    DuplicateSchema = "42P06": "the name of a schema is taken",
    BadFunction = "42P13": "invalid definition of a function",
    BadDefinition = "42P16": "invalid definition of a table, such as a second primary key",
    PolicyRecursion = "42P17": "the row policies of a table read that table",
    Windowing = "42P20": "a window function is misplaced",
    MemoryContention = "53200": "internal: other queries hold the memory; the scheduler runs the statement again, or reports 53000",
    NotPopulated = "55000": "an object is not in the needed state, such as a materialized view after `WITH NO DATA`",
    ObjectInUse = "55006": "the object is in use, such as the current role",
    ReadOnlySetting = "55P02": "the setting cannot be changed",
    LockNotAvailable = "55P03": "a lock was not granted with `NOWAIT`, or within `lock_timeout`",
    Terminated = "57P01": "the session was ended by `pg_terminate_backend`, or has lost its locks",
    IdleSession = "57P05": "the session was idle for longer than `idle_session_timeout`",
    Raised = "P0001": "a `DO` block raised an exception",
}

impl Refinement {
    /// The general name of 55000.
    pub const WRONG_STATE: Self = Self::NotPopulated;
}

impl From<Condition> for Refinement {
    fn from(condition: Condition) -> Self {
        Self::Of(condition)
    }
}

/// Holds places in [`rows`], so that an error stays small.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Refined {
    Always(u8),
    /// It counts as `released` until the dialect is known, and travels between nodes as that.
    InPostgresql {
        state: u8,
        released: Option<u8>,
    },
}

impl Refined {
    pub(super) fn row(self) -> (&'static str, &'static str) {
        let (Self::Always(state) | Self::InPostgresql { state, .. }) = self;
        rows().nth(usize::from(state)).unwrap_or_default()
    }
}

/// The SQLSTATEs and meanings of the conditions, then of the refinements.
fn rows() -> impl Iterator<Item = (&'static str, &'static str)> {
    let conditions = Condition::ALL.iter().map(|condition| (condition.sqlstate(), condition.meaning()));
    conditions.chain(Refinement::ALL.iter().copied())
}

fn place(state: &str) -> Option<u8> {
    u8::try_from(rows().position(|(known, _)| known == state)?).ok()
}

fn condition_at(place: u8) -> Condition {
    Condition::ALL.get(usize::from(place)).copied().unwrap_or(Condition::Refined(Refined::Always(place)))
}

/// The condition that another node means by a SQLSTATE. That of a kind stands for none.
pub(super) fn of_sqlstate(state: &str, kind: ErrorKind) -> Option<Condition> {
    place(state).filter(|_| state != kind.sqlstate()).map(condition_at)
}

impl Error {
    /// Sets the SQLSTATE of an error that no release gave.
    #[must_use]
    pub fn refined(self, state: impl Into<Refinement>) -> Self {
        Self { condition: of_sqlstate(state.into().sqlstate(), self.kind), ..self }
    }

    /// Whether it has the SQLSTATE of this condition or refinement.
    #[must_use]
    pub fn has_condition(&self, state: impl Into<Refinement>) -> bool {
        self.sqlstate() == state.into().sqlstate()
    }

    /// Sets the SQLSTATE for the dialect `postgresql` only: released programs know the error by another one.
    /// It holds on this node, so it is for errors that the statement's scheduler raises.
    #[must_use]
    pub fn in_postgresql(self, state: impl Into<Refinement>) -> Self {
        let Some(state) = place(state.into().sqlstate()) else { return self };
        let released = self.shown_condition().and_then(|condition| place(condition.sqlstate()));
        self.with(Condition::Refined(Refined::InPostgresql { state, released }))
    }

    /// Takes the SQLSTATE for the dialect `postgresql` from `original`, if this is that error without its condition.
    #[must_use]
    pub fn restored_from(self, original: &Self) -> Self {
        match original.condition {
            Some(condition) if original.message == self.message => self.in_postgresql(condition),
            _ => self,
        }
    }

    pub(super) fn shown_condition(&self) -> Option<Condition> {
        match self.condition {
            Some(Condition::Refined(Refined::InPostgresql { released, .. })) => released.map(condition_at),
            condition => condition,
        }
    }

    /// The error as the dialect `ancho` reports it.
    pub(crate) fn into_released(self) -> Self {
        Self { condition: self.shown_condition(), ..self }
    }

    /// The error as the dialect `postgresql` reports it.
    pub(crate) fn into_postgresql(self) -> Self {
        match (self.condition, values::refinement(&self).or_else(|| texts::postgresql::refinement(&self))) {
            (Some(refined @ Condition::Refined(_)), _) => self.refined(refined),
            (_, Some(state)) => self.refined(state),
            (Some(Condition::BadCast), None) => self.refined(Refinement::BadText),
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refinement_survives_a_trip_as_text_and_as_status() {
        for state in [Refinement::BadPower, Refinement::NotSupported] {
            let error = Error::invalid("no").refined(state);
            assert_eq!(error.sqlstate(), state.sqlstate());
            assert_eq!(Error::from_text(&error.to_string(), ErrorKind::Internal), error);
            assert_eq!(Error::from(tonic::Status::from(error.clone())), error);
        }
    }

    #[test]
    fn every_refinement_has_a_place_and_a_sqlstate_of_its_own() {
        for (at, (state, _)) in Refinement::ALL.iter().enumerate() {
            assert_eq!(place(state).map(|place| condition_at(place).sqlstate()), Some(*state));
            assert!(Refinement::ALL[..at].iter().all(|(earlier, _)| earlier != state), "{state} is listed twice");
        }
    }

    #[test]
    fn conditions_and_refinements_travel_as_their_sqlstates() {
        for (condition, state) in [(Condition::Syntax.into(), "42601"), (Refinement::NotPopulated, "55000")] {
            let status = tonic::Status::from(Error::invalid("no").refined(condition));
            assert_eq!(status.message(), format!("ancho[invalid/{state}]: no"));
            assert_eq!(status.metadata().get("x-ancho-sqlstate").unwrap().to_str().unwrap(), state);
            let received = Error::from(status);
            assert!(received.has_condition(condition) && !received.has_condition(Refinement::Windowing));
        }
    }

    #[test]
    fn an_error_with_a_condition_of_a_newer_release_keeps_its_kind() {
        assert_eq!(Error::from_text("ancho[conflict/ZZ999]: no", ErrorKind::Internal), Error::conflict("no"));
    }

    #[test]
    fn only_the_dialect_postgresql_shows_its_sqlstate() {
        for released in [Error::not_found("no"), Error::invalid("no").with(Condition::Grouping)] {
            let error = released.clone().in_postgresql(Refinement::Windowing);
            assert_eq!(error.to_string(), released.to_string());
            assert_eq!(error.clone().into_postgresql().sqlstate(), "42P20");
            assert_eq!(error.into_released(), released);
        }
    }
}
