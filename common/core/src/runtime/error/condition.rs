//! Conditions that SQL has a code of its own for, finer than the kinds.

macro_rules! conditions {
    ($($name:ident = $state:literal: $meaning:literal,)*) => {
        /// What is wrong, where SQL tells it apart from other errors of the kind. What the caller should do depends on the
        /// kind alone.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Condition {
            $(#[doc = $meaning] $name,)*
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
    TooManyRows = "21000": "a scalar subquery returned several rows, or a statement would change a row twice",
    StringTooLong = "22001": "a string is too long for its `VARCHAR(n)`",
    BadDateTime = "22007": "a string is not a date or time",
    DateTimeOverflow = "22008": "a field of a date or time is out of range",
    BadSubstring = "22011": "a substring has a negative length",
    DivisionByZero = "22012": "division by zero",
    BadCast = "22018": "a string cannot be cast to the type",
    BadArgument = "22023": "invalid argument value",
    BadLimit = "2201W": "invalid `LIMIT` or `OFFSET`",
    BadPattern = "2201B": "invalid regular expression",
    BadLogarithm = "2201E": "the logarithm of zero or of a negative number",
    BadPower = "2201F": "a power or square root is undefined",
    BadText = "22P02": "22018 in the dialect `postgresql`",
    BadEncoding = "22021": "a string from a PostgreSQL client is not UTF-8, or has a zero byte",
    BadBinary = "22P03": "a value is not in PostgreSQL's binary form",
    BadCopyData = "22P04": "the data of `COPY … FROM STDIN` is malformed",
    NotNull = "23502": "NULL in a `NOT NULL` column",
    DuplicateKey = "23505": "duplicate primary key or `UNIQUE` value",
    CheckViolation = "23514": "a row violates a `CHECK` constraint",
    ActiveTransaction = "25001": "the statement cannot run inside a transaction",
    ReadOnlyTransaction = "25006": "a write in a read-only transaction",
    NoTransaction = "25P01": "the statement needs a transaction",
    FailedTransaction = "25P02": "an earlier statement of the transaction failed; roll it back",
    UnknownStatement = "26000": "unknown prepared statement",
    UnknownSavepoint = "3B001": "unknown savepoint",
    Syntax = "42601": "syntax error",
    DuplicateColumn = "42701": "duplicate column name",
    AmbiguousColumn = "42702": "ambiguous column name",
    UnknownColumn = "42703": "unknown column",
    UnknownType = "42704": "unknown type",
    DuplicateAlias = "42712": "duplicate table alias",
    Grouping = "42803": "a column is not grouped, or an aggregate is misplaced",
    TypeMismatch = "42804": "type mismatch",
    NoCast = "42846": "no cast between the types",
    UnknownFunction = "42883": "unknown function, or none for these arguments",
    BadPosition = "42P10": "a column position is not in the select list",
    UnboundParameter = "42P02": "a parameter has no value",
    DuplicateStatement = "42P05": "duplicate prepared statement",
    BadDefinition = "42P16": "a table has a primary key already",
    BadOffset = "2201X": "invalid `OFFSET`",
    HasDependents = "2BP01": "other objects depend on it",
    UnknownSchema = "3F000": "unknown schema",
    DuplicateObject = "42710": "the name of a constraint or user is taken",
    WrongObjectType = "42809": "a table stands for a view, or a view for a table",
    GeneratedAlways = "428C9": "a value is given for a generated column",
    DuplicateSchema = "42P06": "the name of a schema is taken",
    Windowing = "42P20": "a window function is misplaced",
    Overloaded = "53300": "the scheduler has too many statements; try again after `retry-after` seconds",
    LimitExceeded = "54000": "a value or statement exceeds a [size limit](limits.md)",
    TooComplex = "54001": "a statement is [too complex](limits.md)",
    UnorderedWindowInput = "XXA01": "internal: the input of a window is not known to be sorted; the scheduler replans the statement",
    BadSelectivity = "XXA02": "internal: a filter is estimated to add rows; the scheduler replans the statement",
    ManyNewPartitions = "XXA03": "internal: a task needs many new partitions; the scheduler counts them and runs the write again",
}

impl Condition {
    pub(super) fn from_sqlstate(state: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|condition| condition.sqlstate() == state)
    }
}
