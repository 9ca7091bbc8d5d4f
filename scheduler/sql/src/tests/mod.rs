//! Tests of the binder between the passes: `recorded` pins names and types, `forms` has rows for the SQL that DataFusion's planner lacks.
mod constructors;
mod database;
mod forms;
mod recorded;
