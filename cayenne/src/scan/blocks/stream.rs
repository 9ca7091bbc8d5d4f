//! One stream of a scan over column blocks: which zones it reads, in what order, and how their rows become batches.
//!
//! Below a top-k it reads the best files, zones and rows first, and hands on few rows at a time. The top-k's filter then
//! rejects the rest before their other columns are fetched.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, UInt64Array};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::physical_expr::split_conjunction;
use datafusion::physical_expr_common::physical_expr::{snapshot_generation, snapshot_physical_expr};
use datafusion::physical_plan::metrics::{Count, MetricBuilder};

use super::condition::{Condition, Ranking, Summary, Test, Verdict, is_true};
use super::exec::{BlockScan, Piece};
use super::file::{BlockFile, file_bounds};
use super::select::{Block, ZoneSummary, count_bits, full_words, rows_of_words, rows_that_pass, words_of_mask};
use crate::cache::column_block::{BLOCK_ROWS, Rows, ZONE_ROWS};
use crate::format::row_id::file_text;

const BLOCK_ZONES: u64 = (BLOCK_ROWS / ZONE_ROWS) as u64;
/// Rows of the first batch while a dynamic filter may still tighten. Each batch that is cut short doubles it.
const FIRST_ROWS: usize = 64;
/// Longest time without a return to the runtime, as far as one block allows.
const TURN: Duration = Duration::from_millis(5);

#[derive(Clone)]
struct Counts {
    /// Before any condition, for progress.
    rows_scanned: Count,
    zones_pruned: Count,
    zone_rows_pruned: Count,
    pieces_skipped: Count,
    blocks_cached: Count,
    blocks_decoded: Count,
}

/// What the dynamic filters said when they were last read.
#[derive(Default)]
struct Hints {
    generation: Option<u64>,
    conditions: Vec<Condition>,
    ranking: Option<Ranking>,
    /// One of them has no condition yet, or is a top-k's.
    may_tighten: bool,
}

/// See the module.
pub(super) struct BlockStream {
    scan: Arc<BlockScan>,
    pieces: VecDeque<Piece>,
    cursor: Option<Cursor>,
    hints: Hints,
    batch_rows: usize,
    /// Most rows of a batch while the hints may tighten.
    step: usize,
    counts: Counts,
}

/// The place in a file.
struct Cursor {
    scan: Arc<BlockScan>,
    file: BlockFile,
    zones: VecDeque<u64>,
    is_ranked: bool,
    block: Block,
    /// Rows of the block that have passed and are not handed on yet.
    selected: Option<Rows>,
    counts: Counts,
}

impl BlockStream {
    pub(super) fn new(scan: Arc<BlockScan>, pieces: Vec<Piece>, stream: usize, batch_rows: usize) -> Self {
        let counter = |name: &'static str| MetricBuilder::new(&scan.metrics).counter(name, stream);
        counter("zones_total").add(pieces.iter().map(|piece| piece.zones.clone().count()).sum());
        let counts = Counts {
            rows_scanned: counter("rows_scanned"),
            zones_pruned: counter("zones_pruned"),
            zone_rows_pruned: counter("zone_rows_pruned"),
            pieces_skipped: if scan.dynamic_filters.is_empty() { Count::new() } else { counter("file_pieces_skipped") },
            blocks_cached: counter("blocks_cached"),
            blocks_decoded: counter("blocks_decoded"),
        };
        let (pieces, hints) = (pieces.into(), Hints::default());
        Self { scan, pieces, cursor: None, hints, batch_rows: batch_rows.max(1), step: FIRST_ROWS, counts }
    }

    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        tokio::task::coop::consume_budget().await;
        let mut turn = Instant::now();
        loop {
            if turn.elapsed() > TURN {
                tokio::task::yield_now().await;
                turn = Instant::now();
            }
            let tightened = self.read_hints()?;
            let Some(cursor) = &mut self.cursor else {
                let Some(piece) = self.pieces.pop_front() else { return Ok(None) };
                self.cursor = self.open(piece).await?;
                continue;
            };
            if tightened {
                cursor.block.forget_predicates();
                cursor.test_selected_again(&self.hints).await?;
            }
            if let Some(mut rows) = cursor.selected.take().filter(|rows| rows.len() > 0) {
                let mut count = rows.len().min(self.batch_rows);
                if self.hints.may_tighten && count > self.step {
                    if let Some(ranking) = self.hints.ranking {
                        rows = cursor.best_first(&rows, ranking, self.step).await?;
                    }
                    (count, self.step) = (self.step, self.step * 2);
                }
                cursor.selected = Some(rows.slice(count, rows.len() - count));
                return cursor.batch(&rows.slice(0, count)).await.map(Some);
            }
            if cursor.zones.is_empty() {
                self.cursor = None;
                continue;
            }
            cursor.rank_zones(self.hints.ranking).await?;
            let enough = if self.hints.may_tighten && self.step < ZONE_ROWS { 1 } else { self.batch_rows.div_ceil(2) };
            cursor.selected = Some(cursor.select_zones(&self.hints, enough.min(ZONE_ROWS)).await?);
        }
    }

    /// True if the dynamic filters have changed.
    fn read_hints(&mut self) -> Result<bool> {
        let filters = &self.scan.dynamic_filters;
        let generation = Some(filters.iter().map(snapshot_generation).fold(0, u64::wrapping_add));
        if generation == self.hints.generation {
            return Ok(false);
        }
        let (table, before) = (&self.scan.table.logical, self.hints.ranking);
        let mut hints = Hints { generation, ranking: before, ..Hints::default() };
        for filter in filters {
            let now = snapshot_physical_expr(Arc::clone(filter))?;
            hints.ranking = hints.ranking.or_else(|| Ranking::of(&now, table));
            if is_true(&now) {
                hints.may_tighten = true;
                continue;
            }
            for part in split_conjunction(&now) {
                hints.conditions.push(Condition::hint(part, table)?);
            }
        }
        hints.may_tighten |= hints.ranking.is_some();
        if let (None, Some(ranking)) = (before, hints.ranking) {
            self.pieces.make_contiguous().sort_by_key(|piece| ranking.best(file_bounds(&piece.file, ranking.column)));
        }
        self.hints = hints;
        Ok(true)
    }

    /// `None` if the hints exclude the file.
    async fn open(&mut self, piece: Piece) -> Result<Option<Cursor>> {
        let excludes = |condition: &Condition| condition.test.verdict(&piece.file) == Verdict::None;
        if self.hints.conditions.iter().any(excludes) || lacks_join_keys(&self.scan, &piece.file) {
            self.counts.pieces_skipped.add(1);
            return Ok(None);
        }
        let zones = self.zones_to_read(&piece);
        Ok(Some(Cursor {
            scan: Arc::clone(&self.scan),
            file: BlockFile::new(piece.file, Arc::clone(&self.scan.readers)).await?,
            zones,
            is_ranked: false,
            block: Block::new(u64::MAX, 0),
            selected: None,
            counts: self.counts.clone(),
        }))
    }

    /// The zones of a piece, or those in which an index has found rows.
    fn zones_to_read(&self, piece: &Piece) -> VecDeque<u64> {
        let Some(found) = piece.file.selection() else { return piece.zones.clone().collect() };
        let mut zones = VecDeque::new();
        let mut rows = found.iter();
        rows.advance_to(piece.zones.start * ZONE_ROWS as u64);
        for zone in rows.map(|row| row / ZONE_ROWS as u64).take_while(|zone| *zone < piece.zones.end) {
            if zones.back() != Some(&zone) {
                zones.push_back(zone);
            }
        }
        self.counts.zones_pruned.add(piece.zones.clone().count().saturating_sub(zones.len()));
        zones
    }
}

/// Whether all keys of some join lie outside the bounds.
fn lacks_join_keys(scan: &BlockScan, summary: &dyn Summary) -> bool {
    scan.join_keys.iter().any(|(column, filter)| {
        let Some((low, high)) = filter.keys().map(|keys| keys.bounds()) else { return false };
        Test::Range { column: *column, low, high }.verdict(summary) == Verdict::None
    })
}

impl Cursor {
    fn move_to(&mut self, zone: u64) {
        if self.block.number != zone / BLOCK_ZONES {
            self.block = Block::new(zone / BLOCK_ZONES, self.scan.table.columns());
        }
    }

    async fn fetch(&mut self, columns: &[usize]) -> Result<()> {
        for column in columns {
            if self.block.columns[*column].is_none() {
                let field = self.scan.table.stored.field(*column);
                // Boxed: it is large, and rarely needed.
                let (values, cached) = Box::pin(self.file.block(field, self.block.number)).await?;
                if cached { &self.counts.blocks_cached } else { &self.counts.blocks_decoded }.add(1);
                self.block.columns[*column] = Some(values);
            }
        }
        Ok(())
    }

    async fn batch(&mut self, rows: &Rows) -> Result<RecordBatch> {
        let scan = Arc::clone(&self.scan);
        self.fetch(&scan.projection).await?;
        let mut columns = self.block.gather(&scan.projection, rows)?;
        if scan.row_ids {
            columns.extend(self.row_ids(rows)?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&scan.output), columns, &options)?)
    }

    fn row_ids(&self, rows: &Rows) -> Result<[ArrayRef; 2]> {
        let file = ScalarValue::Utf8View(Some(file_text(self.file.pinned.entry.file.id)));
        let first = self.block.number * BLOCK_ROWS as u64;
        let positions: Vec<u64> = match rows {
            Rows::Range(range) => (first + range.start as u64..first + range.end as u64).collect(),
            Rows::Listed(rows) => rows.iter().map(|row| first + u64::from(*row)).collect(),
        };
        Ok([file.to_array_of_size(rows.len())?, Arc::new(UInt64Array::from(positions))])
    }

    async fn rank_zones(&mut self, ranking: Option<Ranking>) -> Result<()> {
        let Some(ranking) = ranking.filter(|_| !self.is_ranked) else { return Ok(()) };
        let mut ranked = Vec::with_capacity(self.zones.len());
        for zone in std::mem::take(&mut self.zones) {
            self.move_to(zone);
            self.fetch(&[ranking.column]).await?;
            let bounds = ZoneSummary(&self.block, (zone % BLOCK_ZONES) as usize).bounds(ranking.column);
            ranked.push((ranking.best(bounds), zone));
        }
        ranked.sort_unstable();
        (self.zones, self.is_ranked) = (ranked.into_iter().map(|(_, zone)| zone).collect(), true);
        Ok(())
    }

    /// The same rows, with the `count` best ones first. There must be more.
    async fn best_first(&mut self, rows: &Rows, ranking: Ranking, count: usize) -> Result<Rows> {
        self.fetch(&[ranking.column]).await?;
        let mut list = Vec::with_capacity(rows.len());
        rows.append_to(&mut list);
        let key = |row: u16| self.block.integer(ranking.column, row).map_or(0, |value| ranking.key(value));
        let mut ranked: Vec<(i64, u16)> = list.into_iter().map(|row| (key(row), row)).collect();
        ranked.select_nth_unstable(count);
        ranked[..count].sort_unstable();
        Ok(Rows::Listed(ranked.into_iter().map(|(_, row)| row).collect()))
    }

    /// Drops the selected rows that the hints now reject.
    async fn test_selected_again(&mut self, hints: &Hints) -> Result<()> {
        if let Some(rows) = self.selected.take() {
            self.selected = Some(self.evaluate(&hints.conditions.iter().collect::<Vec<_>>(), rows).await?);
        }
        Ok(())
    }

    /// The rows for which the conditions' predicates are true. Each sees only the rows that passed those before it.
    async fn evaluate(&mut self, conditions: &[&Condition], mut rows: Rows) -> Result<Rows> {
        for condition in conditions {
            let Some(predicate) = condition.predicate.as_ref().filter(|_| rows.len() > 0) else { continue };
            self.fetch(&predicate.columns).await?;
            let passing = predicate.evaluate(self.block.gather(&predicate.columns, &rows)?, rows.len())?;
            rows = rows_that_pass(&rows, &passing);
        }
        Ok(rows)
    }

    /// The rows that pass in the next zones of one block, until there are `enough`.
    async fn select_zones(&mut self, hints: &Hints, enough: usize) -> Result<Rows> {
        let mut list = Vec::new();
        while let Some(zone) = self.zones.pop_front() {
            let rows = self.select(zone, hints).await?;
            let is_last = self.zones.front().is_none_or(|next| next / BLOCK_ZONES != self.block.number);
            if list.is_empty() && (is_last || rows.len() >= enough) {
                return Ok(rows);
            }
            rows.append_to(&mut list);
            if is_last || list.len() >= enough {
                break;
            }
        }
        Ok(Rows::Listed(list.into()))
    }

    async fn select(&mut self, zone: u64, hints: &Hints) -> Result<Rows> {
        self.move_to(zone);
        let (scan, positions, within) =
            (Arc::clone(&self.scan), self.file.zone_rows(zone), (zone % BLOCK_ZONES) as usize);
        let range = within * ZONE_ROWS..within * ZONE_ROWS + positions.clone().count();
        self.counts.rows_scanned.add(range.len());
        if let Some(found) = self.file.pinned.selection() {
            let mut found = found.iter();
            found.advance_to(positions.start);
            let rows = found.take_while(|row| *row < positions.end).map(|row| (row % BLOCK_ROWS as u64) as u16);
            let rows = Rows::Listed(rows.collect());
            return self.evaluate(&scan.conditions.iter().collect::<Vec<_>>(), rows).await;
        }
        let none = |counts: &Counts| {
            counts.zones_pruned.add(1);
            counts.zone_rows_pruned.add(range.len());
            Ok(Rows::Range(0..0))
        };
        let mut open = Vec::new();
        for condition in hints.conditions.iter().chain(&scan.conditions) {
            self.fetch(&condition.columns).await?;
            match condition.test.verdict(&ZoneSummary(&self.block, within)) {
                Verdict::None => return none(&self.counts),
                Verdict::Some => open.push(condition),
                Verdict::All => {}
            }
        }
        if lacks_join_keys(&scan, &ZoneSummary(&self.block, within)) {
            return none(&self.counts);
        }
        let mut words = full_words(range.len());
        let deleted = self.file.pinned.entry.deleted.as_deref();
        if deleted.is_some() || !open.is_empty() {
            let mut mask = vec![1; range.len()];
            if let Some(deleted) = deleted {
                let mut deleted = deleted.positions().iter();
                deleted.advance_to(positions.start);
                deleted
                    .take_while(|row| *row < positions.end)
                    .for_each(|row| mask[(row - positions.start) as usize] = 0);
            }
            open.retain(|condition| !self.block.apply(&condition.test, &range, &mut mask));
            words = words_of_mask(&mask);
        }
        let mut join_keys: Vec<_> = scan.join_keys.iter().collect();
        join_keys.sort_by_cached_key(|(_, filter)| filter.kept_per_mille());
        for (column, filter) in join_keys {
            let tested = count_bits(&words);
            let Some(keys) = filter.selective_keys().filter(|_| tested > 0) else { continue };
            self.fetch(&[*column]).await?;
            if self.block.keep_keys(*column, keys, &range, &mut words) {
                filter.record(tested, count_bits(&words));
            }
        }
        self.evaluate(&open, rows_of_words(&words, range)).await
    }
}
