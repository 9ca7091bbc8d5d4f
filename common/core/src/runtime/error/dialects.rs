//! Errors whose SQLSTATE depends on the dialect.
use super::{Condition, Error, texts};

impl Error {
    /// Sets the condition that only the dialect `postgresql` reports.
    #[must_use]
    pub fn in_postgresql(self, condition: Condition) -> Self {
        self.edited(|details| details.postgresql = Some(condition))
    }

    /// Takes the details and the SQLSTATE for the dialect `postgresql` from `original`, if this is that error without them.
    #[must_use]
    pub fn restored_from(self, original: &Self) -> Self {
        if original.message != self.message {
            return self;
        }
        let restored = Self { details: original.details.clone(), ..self };
        restored.edited(|details| details.postgresql = original.postgresql_condition())
    }

    /// The condition that was set for the dialect `postgresql`, or else for both.
    pub(super) fn postgresql_condition(&self) -> Option<Condition> {
        self.details.as_ref().and_then(|details| details.postgresql).or(self.condition)
    }

    /// The error as the dialect `ancho` reports it.
    pub(crate) fn into_ancho(self) -> Self {
        self.edited(|details| details.postgresql = None)
    }

    /// The error as the dialect `postgresql` reports it.
    pub(crate) fn into_postgresql(self) -> Self {
        let own = self.details.as_ref().and_then(|details| details.postgresql);
        match own.or_else(|| texts::postgresql::condition(&self)) {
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
            assert_eq!(error.into_ancho().into_postgresql().sqlstate(), plain.sqlstate());
        }
    }
}
