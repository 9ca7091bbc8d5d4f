//! From a logical plan to a distributed one whose every leaf runs on the owner of its data.
//!
//! * [`attempt`] – one try at planning and running a query; [`explain`] shows its plan
//! * [`reuse`] – logical plans that serve many runs of a query
//! * `incremental` – the change of a materialized view, from the changes of its inputs
//! * [`lookup`] – plans that read rows by key and need no stages
//! * [`session`] – the DataFusion session that it runs in
//! * [`subqueries`], [`recursion`] – what has to run before the rest is planned
//! * [`catalog`] – the tables of the cluster state, system tables and snapshots
//! * [`clustering`] – advice on clustering, from the filters of the plans that ran
//! * [`reads`] – what a serializable transaction has read
//! * [`statistics`] – cardinality estimates
//! * [`optimizer`] – the rules that rewrite plans, and the table that orders them
//! * [`distribute`] – stages, tasks and their routing, and the guard that checks them
//! * `batch_size` – which plans run in larger batches
//! * [`write`] – the logical and physical ends of a write
//! * [`refusal`], [`options`] – planning errors that say how to plan instead
pub mod attempt;
mod batch_size;
pub mod catalog;
pub mod clustering;
pub mod distribute;
pub mod explain;
pub mod file_write;
pub mod incremental;
mod internal_queries;
pub mod lookup;
pub mod optimizer;
pub mod options;
pub mod reads;
mod recursion;
pub mod refusal;
pub mod reuse;
mod scans;
pub mod session;
pub mod statistics;
mod subqueries;
#[cfg(test)]
mod tests;
mod uuid_values;
pub mod write;
