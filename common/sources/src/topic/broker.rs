//! What a scheduler asks of the brokers: offsets, a sample of messages, and the place of a bad one.
use ancho_core::{
    clock::now_ms,
    error::{Error, Result},
    source::remote::{
        Remote,
        kafka::position::{Extent, Range},
        messages::OnBad,
    },
};
use ancho_macros::async_trait;
use arrow::datatypes::Field;
use futures::FutureExt;

use super::{
    Scan, Topic,
    columns::RESERVED,
    pool::{Connection, Reader},
    rows::{BATCH_ROWS, Rows, encoded},
};
use crate::{
    kafka::{EARLIEST, LATEST},
    messages::{self, Encoded, SAMPLE_BYTES, SAMPLE_MESSAGES},
    schema_registry::Part,
};

pub(super) struct Broker(pub(super) Remote);

impl Broker {
    async fn offsets(&self, count: usize, timestamp: i64) -> Result<Vec<Option<i64>>> {
        let connection = Connection::to(&self.0, None).await?;
        let offsets = connection.run(connection.client.offsets(connection.topic(), count, timestamp).boxed()).await;
        offsets.map_err(|error| error.context(&format!("topic {}", connection.topic())))
    }

    async fn bounds(&self, count: usize, timestamp: i64) -> Result<Vec<i64>> {
        let bounds: Option<Vec<i64>> = self.offsets(count, timestamp).await?.into_iter().collect();
        bounds.ok_or_else(|| Error::unavailable(format!("a partition of topic {} has no leader", self.0.target())))
    }

    async fn describe(&self) -> Result<(Option<String>, usize)> {
        let connection = Connection::to(&self.0, None).await?;
        let (id, count) = connection.run(connection.client.describe(connection.topic()).boxed()).await?;
        if !connection.is_to(id.as_deref()) {
            connection.retire();
        }
        Ok((id, count))
    }

    /// The first values of a range with the headers that name their schemas, up to a share of the limits of a sample.
    async fn values(&self, range: Range, shares: usize) -> Result<Vec<(Vec<u8>, Option<Vec<u8>>)>> {
        let (mut values, mut bytes, mut reader) = (Vec::new(), 0, Reader::open(&self.0, None, range).await?);
        while let Some(records) = reader.next().await? {
            for record in &records {
                let Some(Encoded { data, header }) = encoded(record, Part::Value) else { continue };
                bytes += data.len() + header.map_or(0, <[u8]>::len);
                // A copy, which does not hold the whole fetch.
                values.push((data.to_vec(), header.map(<[u8]>::to_vec)));
                if values.len() >= SAMPLE_MESSAGES / shares || bytes >= SAMPLE_BYTES / shares {
                    return Ok(values);
                }
            }
        }
        Ok(values)
    }

    /// The offset and the error of the first bad message of a range.
    async fn first_bad(&self, rows: &Rows, range: Range) -> Result<Option<(i64, Error)>> {
        let mut reader = Reader::open(&self.0, None, range).await?;
        while let Some(records) = reader.next().await? {
            for records in records.chunks(BATCH_ROWS) {
                if let Err(bad) = rows.decode(records).boxed().await? {
                    return Ok(Some(bad));
                }
            }
        }
        Ok(None)
    }
}

#[async_trait]
impl Topic for Broker {
    async fn ends(&self, partitions: usize) -> Result<Vec<i64>> {
        self.bounds(partitions, LATEST).await
    }

    async fn extent(&self) -> Result<Extent> {
        let (seen_ms, (id, count)) = (now_ms(), self.describe().await?);
        // In this order, no start is beyond its end.
        let starts = self.bounds(count, EARLIEST).await?;
        Ok(Extent { id, starts, ends: self.ends(count).await?, seen_ms })
    }

    async fn offsets_at(&self, ends: &[i64], time_ms: i64) -> Result<Vec<i64>> {
        let found = self.offsets(ends.len(), time_ms).await?;
        Ok(found.into_iter().zip(ends).map(|(offset, &end)| offset.map_or(end, |at| at.min(end))).collect())
    }

    async fn columns(&self, extent: &Extent, firsts: &[i64]) -> Result<Option<Vec<Field>>> {
        let mut sample = Vec::new();
        if !messages::are_declared(&self.0, &RESERVED) {
            let shares = 2 * extent.ends.len().max(1);
            for (partition, ((&start, &first), &end)) in (0..).zip(extent.starts.iter().zip(firsts).zip(&extent.ends)) {
                let newest = end.saturating_sub_unsigned((SAMPLE_MESSAGES / shares) as u64).max(start);
                for (from, to) in [(first, newest), (newest, end)].into_iter().filter(|(from, to)| from < to) {
                    sample.extend(self.values(Range { partition, from, to }, shares).await?);
                }
            }
        }
        let sample: Vec<Encoded<'_>> =
            sample.iter().map(|(data, header)| Encoded { data: data.as_slice(), header: header.as_deref() }).collect();
        messages::columns(&self.0, &sample, &RESERVED).await
    }

    async fn required_columns(&self) -> Result<Vec<Field>> {
        if messages::are_declared(&self.0, &RESERVED) {
            return Ok(messages::columns(&self.0, &[], &RESERVED).await?.unwrap_or_default());
        }
        Ok(if OnBad::of(&self.0) == OnBad::Keep { messages::error_columns().to_vec() } else { Vec::new() })
    }

    async fn before_bad_message(&self, scan: &Scan) -> Result<Option<(Vec<Range>, Error)>> {
        let rows = Rows::new(&self.0, scan)?;
        // A dataset that has stopped at a message stays as it is, and each retry is cheap.
        for range in &scan.ranges {
            if let Some((_, error)) = self.first_bad(&rows, Range { to: range.from + 1, ..*range }).await? {
                return Ok(Some((Vec::new(), error)));
            }
        }
        let (mut good, mut first) = (scan.ranges.clone(), None);
        for range in &mut good {
            if let Some((offset, error)) = self.first_bad(&rows, *range).await? {
                range.to = offset;
                first.get_or_insert(error);
            }
        }
        Ok(first.map(|error| (good, error)))
    }
}
