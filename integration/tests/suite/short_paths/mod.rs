//! The short paths of look-ups and inserts, each against the ordinary path.
//!
//! * `lookups` – keys of every type, and the statements that do and do not qualify
//! * `inserts`, `bound` – single inserts and their group commits; many bound rows as one write
//! * `changes` – both while tables, privileges, owners and leaders change
mod bound;
mod changes;
mod inserts;
mod lookups;
