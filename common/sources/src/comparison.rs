//! How a source compares values that arrive as strings, which Ancho compares byte by byte.

/// What the source does differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// It ignores the padding that the values have.
    Padding,
    /// It takes different strings for equal.
    Insensitive,
    /// It orders them by a collation.
    Collation,
    /// It orders them as their type lists them.
    Enum,
    /// It compares what they stand for.
    Value,
    /// It accepts other spellings than the lower-case one that it sends.
    Spelling,
}

impl Difference {
    /// What the source does, and what follows from that for a query.
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            Self::Padding => "the source ignores trailing spaces, so = and <> can select other rows; use rtrim()",
            Self::Insensitive => {
                "the source ignores case or accents, so =, joins, GROUP BY and sorting can differ; use lower()"
            }
            Self::Collation => "the source sorts by a collation, so <, >, ORDER BY, min and max can differ",
            Self::Enum => "the source sorts in the enum's order, so <, >, ORDER BY, min and max can differ",
            Self::Value => {
                "the source compares by value, so =, <, >, ORDER BY, min and max can differ; convert it in a view of \
                 the source"
            }
            Self::Spelling => "the source accepts other spellings; write constants in lower case, as they are stored",
        }
    }
}
