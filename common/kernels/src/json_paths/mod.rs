//! JSON by column: splits documents into the values at their paths, and finds one path's value as `->>` does.
//!
//! * [`shred`]: one pass over each document fills the path columns and the lists of exceptions;
//! * `choose`: which paths get a column, by a sample;
//! * `tree`: the known paths, and the walk that finds their values;
//! * [`numbers`]: which texts are stored as numbers;
//! * [`text`]: the value at a path, from the document alone.
//!
//! Documents are valid JSON. Nothing here fails or panics on other text, whose values are unspecified.

mod choose;
pub mod numbers;
pub mod shred;
#[cfg(test)]
mod tests;
pub mod text;
mod tree;
