//! Datasets from Kafka topics. Each commit has the rows of some ranges of offsets together with the position after them,
//! which is compared and swapped. So any scheduler may load at any time, and no message is stored twice.
//!
//! * `applying` – creates the table, or changes it in place
//! * `retyping` – copies it to give columns wider types
//! * `batch` – one commit; `ordering` – its offsets, if the table has a key; `plan` – its rows
//! * `recovery` – the position of a table whose rows were restored or lost
//! * `leader` – follows the topics; `turns` – when an apply loads instead
mod applying;
mod batch;
mod leader;
mod ordering;
mod plan;
mod recovery;
mod retyping;
mod turns;

use ancho_core::{
    error::{Error, Result},
    source::remote::Remote,
    spec::DatasetSpec,
};

pub(super) use self::applying::{apply, reload};
pub(crate) use self::{
    applying::{inspect, is_same_topic},
    leader::{DUTY, run},
};

fn remote_of(spec: &DatasetSpec) -> Result<&Remote> {
    let remote = spec.source.remote().filter(|_| spec.is_topic());
    remote.ok_or_else(|| Error::conflict(format!("dataset {} does not read a topic any more", spec.name)))
}
