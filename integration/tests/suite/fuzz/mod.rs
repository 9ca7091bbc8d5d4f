//! Seeded mutation fuzzing of Ancho's own parsers and decoders: no input may cause a panic or a large allocation.
//!
//! Each fuzzer runs for half a second of CPU time, and for five with `ANCHO_GATE=full`. `ANCHO_FUZZ_SECONDS` sets another
//! time and `ANCHO_FUZZ_SEED` another sequence of inputs. Memory is measured for the whole process, so each test needs
//! its own, as nextest gives it.
//!
//! * `mutator`, `runner` – make inputs, and watch what they cause
//! * `statements` – SQL extensions, placeholders, scripts and the shell's splitter
//! * `handles` – statement handles and Arrow IPC
//! * `specs` – the cluster spec, options, partition expressions and keys
//! * `manifests` – manifests, deletion vectors and snapshot documents
//! * `postgres` – values and `COPY` of the PostgreSQL protocol
//! * `files` – the detection of CSV and JSON
mod files;
mod handles;
mod manifests;
mod mutator;
mod postgres;
mod runner;
mod specs;
mod statements;
