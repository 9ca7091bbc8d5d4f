//! Translates between Ancho and Cayenne: errors, column changes, and the row counts of a write.
mod alter;
mod effect;
mod error;

#[cfg(test)]
pub(crate) use self::alter::schema_change;
pub(crate) use self::{
    alter::{alter, edits},
    effect::Effect,
    error::{failure, failure_as, from_storage, out_of_descriptors},
};
