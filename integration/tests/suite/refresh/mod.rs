//! Datasets that stay fresh: schedules, remote sources and change streams.
//!
//! The tests in submodules named `full` run only in `make test-full`.
mod loads;
mod postgres;
mod lake;
mod scheduling;
