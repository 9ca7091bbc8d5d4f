//! The conditions that SQL has a code of its own for, finer than the kinds. Between nodes each travels as its SQLSTATE.
use serde::{Deserialize, Serialize};

use super::ErrorKind;

macro_rules! conditions {
    ($($name:ident = $state:literal: $meaning:literal,)*) => {
        /// What is wrong, where SQL tells it apart from other errors of the kind. What the caller should do depends on the
        /// kind alone.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum Condition {
            $(#[doc = $meaning] #[serde(rename = $state)] $name,)*
        }

        impl Condition {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// What it tells a user, as Markdown for the reference page.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$name => $meaning,)*
                }
            }

            /// Its SQLSTATE, five characters.
            #[must_use]
            pub fn sqlstate(self) -> &'static str {
                match self {
                    $(Self::$name => $state,)*
                }
            }
        }
    };
}

conditions! {
    SourceUnavailable = "08001": "the source of a dataset cannot be reached",
    ProtocolViolation = "08P01": "a message of a PostgreSQL client does not fit its statement",
    NotSupported = "0A000": "not supported",
    BadGrant = "0LP01": "a grant is not possible, such as one that makes a role a member of itself",
    TooManyRows = "21000": "a scalar subquery returned several rows, or a statement would change a row twice",
    StringTooLong = "22001": "a string is too long for its `VARCHAR(n)`",
    NumberOutOfRange = "22003": "a number does not fit its type",
    BadDateTime = "22007": "a string is not a date or time",
    DateTimeOverflow = "22008": "a field of a date or time is out of range",
    SequenceLimit = "2200H": "a sequence has reached its end",
    BadSubstring = "22011": "a substring has a negative length",
    DivisionByZero = "22012": "division by zero",
    BadNtile = "22014": "invalid argument of `ntile`",
    BadPattern = "2201B": "invalid regular expression",
    BadLogarithm = "2201E": "the logarithm of zero or of a negative number",
    BadPower = "2201F": "a power or square root is undefined",
    BadLimit = "2201W": "invalid `LIMIT`",
    BadOffset = "2201X": "invalid `OFFSET`",
    BadEncoding = "22021": "a string from a PostgreSQL client is not UTF-8, or has a zero byte",
    BadArgument = "22023": "invalid argument value",
    BadCast = "22P02": "a string cannot be cast to the type",
    BadBinary = "22P03": "a value is not in PostgreSQL's binary form",
    BadCopyData = "22P04": "the data of `COPY … FROM STDIN` is malformed",
    NotNull = "23502": "NULL in a `NOT NULL` column",
    ForeignKeyViolation = "23503": "a row lacks the row that its foreign key references, or a referenced row would go",
    DuplicateKey = "23505": "duplicate primary key or `UNIQUE` value",
    CheckViolation = "23514": "a row violates a `CHECK` constraint",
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
    Syntax = "42601": "syntax error",
    BadName = "42602": "an enum label is too long, or a string is not the name of a sequence",
    DuplicateColumn = "42701": "duplicate column name",
    AmbiguousColumn = "42702": "ambiguous column name",
    UnknownColumn = "42703": "unknown column",
    UnknownObject = "42704": "unknown type, index, constraint, user, window or setting",
    DuplicateObject = "42710": "the name of a constraint or user is taken",
    DuplicateAlias = "42712": "duplicate table alias",
    DuplicateFunction = "42723": "the name of a function is taken",
    AmbiguousFunction = "42725": "several functions have the name",
    Grouping = "42803": "a column is not grouped, or an aggregate is misplaced",
    TypeMismatch = "42804": "type mismatch",
    WrongObjectType = "42809": "a table stands for a view, or a view for a table",
    BadForeignKey = "42830": "a foreign key does not reference a primary key or unique columns",
    NoCast = "42846": "no cast between the types",
    UnknownFunction = "42883": "unknown function, or no function or operator for these types",
    GeneratedAlways = "428C9": "a value is given for a generated column",
    ReservedName = "42939": "the name of a role is reserved",
    UnknownTable = "42P01": "a column is qualified by a table that is not in `FROM`",
    UnboundParameter = "42P02": "a parameter has no value",
    DuplicateStatement = "42P05": "duplicate prepared statement",
    DuplicateSchema = "42P06": "the name of a schema is taken",
    BadPosition = "42P10": "a column position is not in the select list",
    BadFunction = "42P13": "invalid definition of a function",
    BadDefinition = "42P16": "invalid definition of a table, such as a second primary key",
    PolicyRecursion = "42P17": "the row policies of a table read that table",
    Windowing = "42P20": "a window function is misplaced",
    MemoryContention = "53200": "internal: other queries hold the memory; the scheduler runs the statement again, or reports 53000",
    Overloaded = "53300": "the scheduler has too many statements; try again after `retry-after` seconds",
    LimitExceeded = "54000": "a value or statement exceeds a [size limit](limits.md)",
    TooComplex = "54001": "a statement is [too complex](limits.md)",
    WrongState = "55000": "an object is not in the needed state, such as a materialized view after `WITH NO DATA`",
    ObjectInUse = "55006": "the object is in use, such as the current role",
    ReadOnlySetting = "55P02": "the setting cannot be changed",
    LockNotAvailable = "55P03": "a lock was not granted with `NOWAIT`, or within `lock_timeout`",
    Terminated = "57P01": "the session was ended by `pg_terminate_backend`, or has lost its locks",
    IdleSession = "57P05": "the session was idle for longer than `idle_session_timeout`",
    Raised = "P0001": "a `DO` block raised an exception",
    UnorderedWindowInput = "XXA01": "internal: the input of a window is not known to be sorted; the scheduler replans the statement",
    BadSelectivity = "XXA02": "internal: a filter is estimated to add rows; the scheduler replans the statement",
    ManyNewPartitions = "XXA03": "internal: a task needs many new partitions; the scheduler counts them and runs the write again",
}

impl Condition {
    /// The condition that a SQLSTATE means in an error of `kind`. The kind's own SQLSTATE means none.
    pub(super) fn of_sqlstate(state: &str, kind: ErrorKind) -> Option<Self> {
        // Nodes of release 0.3.0 send 22018 for a bad cast.
        let state = if state == "22018" { Self::BadCast.sqlstate() } else { state };
        Self::ALL.iter().copied().find(|condition| condition.sqlstate() == state && state != kind.sqlstate())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::error::Error;

    #[test]
    fn every_condition_has_a_sqlstate_of_its_own() {
        for condition in Condition::ALL {
            assert_eq!(Condition::of_sqlstate(condition.sqlstate(), ErrorKind::Invalid), Some(*condition));
        }
    }

    #[test]
    fn a_condition_travels_as_its_sqlstate() {
        let status = tonic::Status::from(Error::invalid("no").with(Condition::WrongState));
        assert_eq!(status.message(), "ancho[invalid/55000]: no");
        assert_eq!(status.metadata().get("x-ancho-sqlstate").unwrap().to_str().unwrap(), "55000");
        assert!(Error::from(status).has_condition(Condition::WrongState));
    }

    #[test]
    fn a_bad_cast_of_the_last_release_has_the_present_sqlstate() {
        assert_eq!(Error::from(tonic::Status::invalid_argument("ancho[invalid/22018]: no")).sqlstate(), "22P02");
    }

    #[test]
    fn an_error_with_a_condition_of_a_newer_release_keeps_its_kind() {
        assert_eq!(Error::from_text("ancho[conflict/ZZ999]: no", ErrorKind::Internal), Error::conflict("no"));
    }
}
