//! What a `kafka:` dataset can and cannot set: offsets say what is new, and the topic cannot be queried.
use super::{dataset::DatasetSpec, settings::keeps_repeats, stored};
use crate::table::{
    fields::{KeyPath, Problems},
    source::remote::{
        RemoteKind, kafka, mapping,
        messages::{ON_BAD_MESSAGE, OnBad},
    },
};

impl DatasetSpec {
    /// Whether its source is a Kafka topic of plain messages.
    #[must_use]
    pub fn is_topic(&self) -> bool {
        self.source.remote().is_some_and(|remote| remote.kind == RemoteKind::Kafka)
    }

    /// Whether it reads such a topic continuously, instead of on a schedule or not at all.
    #[must_use]
    pub fn follows_topic(&self) -> bool {
        self.is_topic() && self.refresh().schedule.is_none() && !self.source.remote().is_some_and(kafka::is_paused)
    }

    pub(super) fn check_topic(&self, path: &KeyPath, problems: &mut Problems) {
        if !self.is_topic() {
            return;
        }
        let (options, acceleration, within) = (self.refresh(), &self.acceleration, path.key("acceleration"));
        let of_record = [kafka::PARTITION, kafka::OFFSET, kafka::KEY, kafka::TIMESTAMP];
        let refusals = [
            (
                self.source.remote().map(OnBad::of) == Some(OnBad::Keep)
                    && acceleration.primary_key.iter().any(|column| !of_record.contains(&column.as_str())),
                path.key("params").key(ON_BAD_MESSAGE),
                "a bad message has no primary key to be kept under: write skip",
            ),
            (!options.accelerated, within.key("enabled"), "a topic cannot be queried directly: write true"),
            (
                options.use_source_on_zero_results,
                within.key(stored::ON_ZERO_RESULTS),
                "a topic cannot be queried directly: remove it",
            ),
            (
                acceleration.refresh_append_overlap.is_some(),
                within.key("refresh_append_overlap"),
                "offsets say which messages are new: remove it",
            ),
            (
                options.time_partition_column.is_some(),
                path.key(stored::PARTITION_COLUMN),
                "offsets say which messages are new: remove it",
            ),
            (
                options.sync_columns,
                path.key(stored::ON_SCHEMA_CHANGE),
                "new fields of messages go to the column `_extra`: remove it, and declare new columns in `columns`",
            ),
            (
                self.source.remote().is_some_and(mapping::sets_null),
                path.key("params").key(mapping::VALUE_ACTION),
                "it is not supported for a topic: write `kafka_on_bad_message: keep`",
            ),
            (
                keeps_repeats(&acceleration.params),
                within.key("params"),
                "messages are applied by key: leave conflict detection on, or remove `primary_key`",
            ),
        ];
        for (_, path, problem) in refusals.into_iter().filter(|(applies, ..)| *applies) {
            problems.add(&path, problem);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::spec::ClusterSpec;

    #[test]
    fn wrong_settings_are_named() {
        let parse = |params: &str, rest: &str| {
            let params = format!("{{kafka_bootstrap_servers: 'a:1', {params}}}");
            ClusterSpec::parse(&format!("datasets: [{{name: t, from: 'kafka:t', params: {params}, {rest}}}]"))
        };
        let spec = parse("kafka_start: '2027-01-31T12:00:00Z'", "").unwrap().datasets.remove(0);
        assert!(spec.appends() && spec.follows_topic());
        for (params, rest, cause) in [
            ("kafka_start: yesterday", "", "earliest"),
            ("kafka_metadata_columns: 'key,value'", "", "headers"),
            ("kafka_on_lost_messages: ignore", "", "stop or skip"),
            ("kafka_sasl_password: hunter2", "", "reference"),
            ("debezium_transport: kafka", "", "unknown parameter"),
            ("", "acceleration: {enabled: false}", "queried directly"),
            ("", "acceleration: {refresh_mode: full}", "append"),
            ("", "acceleration: {refresh_sql: 'SELECT a FROM t'}", "SELECT *"),
        ] {
            let problems = format!("{:?}", parse(params, rest).unwrap_err());
            assert!(problems.contains(cause) && !problems.contains("hunter2"), "{problems}");
        }
    }
}
