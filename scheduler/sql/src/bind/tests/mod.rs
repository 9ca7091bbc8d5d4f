//! Tests of the binder: `recorded` compares it with DataFusion's planner, and `forms` has the SQL that only it binds.
mod database;
mod forms;
mod recorded;
