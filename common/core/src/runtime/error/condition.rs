//! Conditions that SQL has a code of its own for, finer than the kinds. The enum is released: new ones go to `refinement`.
use super::refinement::Refined;

macro_rules! conditions {
    ($($name:ident = $state:literal: $meaning:literal,)*) => {
        /// What is wrong, where SQL tells it apart from other errors of the kind. What the caller should do depends on the
        /// kind alone.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Condition {
            $(#[doc = $meaning] $name,)*
            /// One of PostgreSQL's other SQLSTATEs.
            Refined(Refined),
        }

        impl Condition {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// What it tells a user, as Markdown for the reference page.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$name => $meaning,)*
                    Self::Refined(refined) => refined.row().1,
                }
            }

            /// Its SQLSTATE, five characters.
            #[must_use]
            pub fn sqlstate(self) -> &'static str {
                match self {
                    $(Self::$name => $state,)*
                    Self::Refined(refined) => refined.row().0,
                }
            }
        }
    };
}

conditions! {
    SourceUnavailable = "08001": "the source of a dataset cannot be reached",
    TooManyRows = "21000": "a scalar subquery returned several rows, or a statement would change a row twice",
    BadDateTime = "22007": "a string is not a date or time",
    DivisionByZero = "22012": "division by zero",
    BadCast = "22018": "a string cannot be cast to the type",
    BadArgument = "22023": "invalid argument value",
    BadLimit = "2201W": "invalid `LIMIT` or `OFFSET`",
    BadPattern = "2201B": "invalid regular expression",
    NotNull = "23502": "NULL in a `NOT NULL` column",
    DuplicateKey = "23505": "duplicate primary key or `UNIQUE` value",
    CheckViolation = "23514": "a row violates a `CHECK` constraint",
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
    Overloaded = "53300": "the scheduler has too many statements; try again after `retry-after` seconds",
    LimitExceeded = "54000": "a value or statement exceeds a [size limit](limits.md)",
    TooComplex = "54001": "a statement is [too complex](limits.md)",
    UnorderedWindowInput = "XXA01": "internal: the input of a window is not known to be sorted; the scheduler replans the statement",
    BadSelectivity = "XXA02": "internal: a filter is estimated to add rows; the scheduler replans the statement",
    ManyNewPartitions = "XXA03": "internal: a task needs many new partitions; the scheduler counts them and runs the write again",
}
