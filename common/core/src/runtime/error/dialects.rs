//! Errors whose SQLSTATE depends on the dialect.
use super::{Condition, Error, in_message::values, texts};

impl Error {
    /// Sets the condition that only the dialect `postgresql` reports. It holds on this node, so it is for errors that the
    /// statement's scheduler raises.
    #[must_use]
    pub fn in_postgresql(self, condition: Condition) -> Self {
        Self { postgresql: Some(condition), ..self }
    }

    /// Takes the SQLSTATE for the dialect `postgresql` from `original`, if this is that error without its condition.
    #[must_use]
    pub fn restored_from(self, original: &Self) -> Self {
        match original.postgresql.or(original.condition) {
            Some(condition) if original.message == self.message => self.in_postgresql(condition),
            _ => self,
        }
    }

    /// The error as the dialect `ancho` reports it.
    pub(crate) fn into_ancho(self) -> Self {
        Self { postgresql: None, ..self }
    }

    /// The error as the dialect `postgresql` reports it.
    pub(crate) fn into_postgresql(self) -> Self {
        match self.postgresql.or_else(|| values::condition(&self)).or_else(|| texts::postgresql::condition(&self)) {
            Some(condition) => self.with(condition),
            None if self.has_condition(Condition::BadCast) => self.with(Condition::BadText),
            None => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_dialect_postgresql_shows_its_sqlstate() {
        for plain in [Error::not_found("no"), Error::invalid("no").with(Condition::Grouping)] {
            let error = plain.clone().in_postgresql(Condition::Windowing);
            assert_eq!(error.to_string(), plain.to_string());
            assert_eq!(error.clone().into_postgresql().sqlstate(), "42P20");
            assert_eq!(error.into_ancho(), plain);
        }
    }
}
