//! The stored and sent forms that differ from their types, one file for each subject.
//!
//! Dataset definitions are compared as text, so each form keeps its bytes. The files implement `Serialize` and
//! `Deserialize`, and nothing else names them.
mod column_change;
mod read_options;
mod remote;
mod s3;
