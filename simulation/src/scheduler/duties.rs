//! What schedulers begin without a client: CDC and write-back.
use std::sync::{Arc, LazyLock};

use ancho_control::state::{Command, Dataset, TableName};
use ancho_core::spec::ClusterSpec;
use rand::{RngExt, seq::IteratorRandom};

use super::{Scheduler, Then, statement::new_table, write::Job};
use crate::context::Context;

/// A dataset with CDC and write-back. Its source is a counter of events.
pub(super) static DATASET: LazyLock<Dataset> = LazyLock::new(|| {
    let yaml = "datasets: [{name: t, from: 'postgres:t', params: {pg_host: db, pg_db: shop, pg_user: me}, \
                replication: {enabled: true}, acceleration: {refresh_mode: changes, write_mode: write_back}}]";
    Dataset {
        definition: ClusterSpec::parse(yaml).expect("a constant").datasets[0].definition(),
        from: "postgres:t".into(),
        refresh_mode: "changes".into(),
        refreshed_at_ms: Some(1),
        loaded_version: 0,
        served: None,
        position: None,
    }
});

impl Scheduler {
    /// Every scheduler acts as if the streams were assigned to it, so only the positions fence them.
    pub(super) fn tend_datasets(&mut self, context: &mut Context<'_>) {
        if !context.rng.random_ratio(1, 30) {
            return;
        }
        let state = Arc::clone(&self.state);
        let Some(table) = state.listed().filter(|table| table.dataset.is_some()).choose(context.rng) else { return };
        match state.outbox(table.id) {
            None => {
                let outbox = new_table(TableName::outbox_of(table.id), 1, false, context);
                self.propose(Command::CreateTable(Box::new(outbox)), Then::Nothing, context);
            }
            Some(outbox) if outbox.rows() > 0 && context.rng.random_ratio(1, 3) => {
                return self.begin_job(Job::Deliver, outbox.id, context);
            }
            Some(_) => {}
        }
        self.begin_job(Job::Cdc, table.id, context);
    }
}
