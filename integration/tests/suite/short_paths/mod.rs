//! The short paths of look-ups, inserts and changes by key, each against the ordinary path.
//!
//! * `lookups` – keys of every type, and the statements that do and do not qualify
//! * `inserts`, `bound` – single inserts and their group commits; many bound rows as one write
//! * `by_key` – `UPDATE` and `DELETE` by primary key
//! * `changes` – look-ups and inserts while tables, privileges, owners and leaders change
mod bound;
mod by_key;
mod changes;
mod inserts;
mod lookups;
