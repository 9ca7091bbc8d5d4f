//! The end-to-end tests: one binary, since each links the whole query engine, with a module for each subject.
//!
//! * `cases` – cases of the collected catalogue that have no other home
//! * `changes` – statements that change rows
//! * `copying` – `COPY` between tables and files
//! * `differential` – the SQL corpus and TPC-H on clusters, against DuckDB's rows
//! * `generated` – generated statements, against DuckDB and against Ancho itself
//! * `engine` – what the storage engine can do, as a cluster's user sees it
//! * `optimizer` – the rows that the optimizer's rules save
//! * `aggregates` – maintained aggregates, against scans and a model
//! * `loading` – datasets from files and from S3
//! * `refresh` – datasets that stay fresh: schedules, remote sources and change streams
//! * `files` – the values of files in every format, by datasets, `COPY`, ingestion and table functions
//! * `snapshots` – tables in object stores
//! * `transactions` – several statements that commit as one
//! * `endpoints` – results that several schedulers serve
//! * `short_paths` – look-ups and small writes, against the ordinary path
//! * `many_partitions` – tables of thousands of partitions, and the limit on them
//! * `flight_sql_adbc` – the ADBC driver as a client
//! * `postgres` – the PostgreSQL port, its catalog, dialect and clients
//! * `abandoned` – statements whose client is gone, or whose time is over
//! * `long_queries` – short statements beside long queries
//! * `limits` – generated SQL, and statements and values beyond the limits
//! * `memory` – queries over more rows than fit in memory
//! * `funnels` – constraints, `NOT IN` and `COPY … TO`, whose rows stay away from the scheduler
//! * `fuzz` – mutated input for the parsers and decoders
//! * `crash_matrix` – an executor that dies, or whose disk is full, exactly at each durable step
//! * `leader_kill`, `executor_kill` – nodes killed while statements run
//! * `surviving` – results and ingestions that go on after the loss of an executor
//! * `disaster` – schedulers that are lost or put back from a backup; `SHOW CREATE TABLE`
//! * `without_majority` – what a scheduler that reaches no majority shows
//! * `membership` – schedulers that are added, removed, replaced and moved
//! * `mixed_releases` – statements while executors have another plan key than the scheduler
//! * `slow_executors` – executors that are up, but slow or half reachable
//! * `mistakes` – what users get for statements that are wrong
//! * `error_kinds` – values and names that read like errors
//! * `released` – what the release e145004 stored, opened by today's binary
//! * `golden` – wire and stored formats, against the files of their versions
//! * `cluster_version` – nodes that are too old, and data that is too new
//! * `replacing` – tables replaced, by datasets and by statements, and what is left when that fails
//! * `slt_format` – the reader of the corpus
//! * `history` – the checker of transaction histories
//! * `rolling` – rolling upgrades, graceful stops and `ancho upgrade`
//! * `relayout` – tables that are repartitioned while they are in use
//! * `scaling` – executors that join and leave while statements run
//! * `zones` – replicas in failure domains, and the loss of one
//! * `soak` – an hour of mixed use, after which nothing has piled up
//! * `shipping` – the archive, the Compose file and the Helm chart
//! * `manual` – the examples of the README and the guides
//! * `reference_pages` – the generated tables of the manual
//! * `tidy` – rules for the source tree, and its dependency rules
mod abandoned;
mod aggregates;
mod cases;
mod changes;
mod cluster_version;
mod copying;
mod crash_matrix;
mod differential;
mod disaster;
mod duties;
mod endpoints;
mod engine;
mod error_kinds;
mod everyday;
mod executor_kill;
mod far_timestamps;
mod faults;
mod files;
mod flight_sql_adbc;
mod funnels;
mod fuzz;
mod generated;
mod golden;
mod growth;
mod history;
mod leader_kill;
mod limits;
mod loading;
mod long_queries;
mod manual;
mod many_partitions;
mod membership;
mod memory;
mod mistakes;
mod mixed_releases;
mod npm;
mod optimizer;
mod postgres;
mod python;
mod reference_pages;
mod refresh;
mod relayout;
mod released;
mod replacing;
mod rolling;
mod scaling;
mod scripts;
mod security;
mod shipping;
mod short_paths;
mod slow_executors;
mod slt_format;
mod snapshots;
mod soak;
mod spice;
mod spreading;
mod steering;
mod surviving;
mod tidy;
mod transactions;
mod without_majority;
mod zones;
