//! Work stealing: a stream that has read its own pieces takes over the unread rest of the busiest one.
//!
//! Each zone belongs to exactly one stream at any time, and no stream waits for another. Two rules make this safe however the
//! plan is run:
//!
//! * Only streams that were started here lose zones, so the others may run elsewhere, or never.
//! * Once a stream is started again, no zone moves any more. It repeats the pieces that it has by then.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::cursor::BLOCK_ZONES;
use super::exec::Piece;

/// A stream with fewer zones left ends about as soon alone. Small scans thus keep their order.
const MIN_ZONES: u64 = 32;

/// Which pieces each stream of a scan has.
#[derive(Debug)]
pub(super) struct Balance {
    shares: Vec<Mutex<Share>>,
    /// Held while zones move, and taken before any share.
    is_frozen: Mutex<bool>,
}

/// The part of one stream.
#[derive(Debug)]
struct Share {
    /// Those that it has read too.
    pieces: Vec<Piece>,
    is_started: bool,
    /// How many of the pieces it has opened.
    opened: usize,
    /// Zones of the other pieces.
    waiting: u64,
    /// The zones of the last opened piece that are worth taking. The stream has touched none from their start on.
    unread: Range<u64>,
}

fn count(zones: &Range<u64>) -> u64 {
    zones.end.saturating_sub(zones.start)
}

impl Share {
    fn new(pieces: Vec<Piece>) -> Self {
        let waiting = pieces.iter().map(|piece| count(&piece.zones)).sum();
        Self { pieces, is_started: false, opened: 0, waiting, unread: 0..0 }
    }

    fn zones_left(&self) -> u64 {
        if self.is_started { self.waiting + count(&self.unread) } else { 0 }
    }

    fn open_next(&mut self) -> Option<Piece> {
        self.unread = 0..0;
        let piece = self.pieces.get(self.opened)?.clone();
        self.opened += 1;
        self.waiting -= count(&piece.zones);
        self.unread = piece.zones.clone();
        Some(piece)
    }

    /// Gives up its last piece, or the far half of it if it is open. So both streams go on reading in sequence.
    fn give(&mut self) -> Option<Next> {
        if self.zones_left() < MIN_ZONES {
            return None;
        }
        if self.opened < self.pieces.len() {
            let piece = self.pieces.pop()?;
            self.waiting -= count(&piece.zones);
            return Some(Next { piece, is_counted: false });
        }
        let middle = (self.unread.start + count(&self.unread) / 2).next_multiple_of(BLOCK_ZONES as u64);
        let open = self.pieces.last_mut()?;
        let piece = Piece { file: open.file, zones: middle..open.zones.end };
        open.zones.end = middle;
        self.unread.end = middle;
        Some(Next { piece, is_counted: true })
    }
}

/// A piece to open.
pub(super) struct Next {
    pub(super) piece: Piece,
    /// Another stream has opened it, and counts the zones that are pruned.
    pub(super) is_counted: bool,
}

impl Balance {
    /// `None` if no stream could ever take zones from another.
    pub(super) fn new(streams: &[Vec<Piece>]) -> Option<Arc<Self>> {
        let is_long = |pieces: &Vec<Piece>| pieces.iter().map(|piece| count(&piece.zones)).sum::<u64>() >= MIN_ZONES;
        if streams.iter().filter(|pieces| !pieces.is_empty()).count() < 2 || !streams.iter().any(is_long) {
            return None;
        }
        let shares = streams.iter().map(|pieces| Mutex::new(Share::new(pieces.clone()))).collect();
        Some(Arc::new(Self { shares, is_frozen: Mutex::new(false) }))
    }

    /// The pieces that a stream has now. On its first run they may still change, and it gets them from the [`Member`].
    pub(super) fn start(self: &Arc<Self>, stream: usize) -> (Vec<Piece>, Option<Member>) {
        let mut is_frozen = self.is_frozen.lock();
        let mut share = self.shares[stream].lock();
        *is_frozen |= share.is_started;
        share.is_started = true;
        let member = (!*is_frozen).then(|| Member { balance: Arc::clone(self), stream });
        (share.pieces.clone(), member)
    }
}

/// A stream whose pieces may change.
pub(super) struct Member {
    balance: Arc<Balance>,
    stream: usize,
}

impl Member {
    fn share(&self) -> &Mutex<Share> {
        &self.balance.shares[self.stream]
    }

    /// Its own next piece, or else one of the stream with most zones left. The piece before must be read to its end.
    pub(super) fn next_piece(&self) -> Option<Next> {
        let own = self.share().lock().open_next();
        if let Some(piece) = own {
            return Some(Next { piece, is_counted: false });
        }
        let is_frozen = self.balance.is_frozen.lock();
        if *is_frozen {
            return None;
        }
        let busiest = self.balance.shares.iter().max_by_key(|share| share.lock().zones_left())?;
        let taken = busiest.lock().give()?;
        let mut share = self.share().lock();
        share.pieces.push(taken.piece.clone());
        share.opened += 1;
        share.unread = taken.piece.zones.clone();
        Some(taken)
    }

    /// Keeps the zones of the open piece that come before `spare`, and offers those within it. Returns where the piece now
    /// ends. No zone may be read before it is kept.
    pub(super) fn reserve(&self, spare: Range<u64>) -> u64 {
        let mut share = self.share().lock();
        share.unread = share.unread.start.max(spare.start)..share.unread.end.min(spare.end);
        share.pieces[..share.opened].last().map_or(0, |open| open.zones.end)
    }

    /// Keeps all that it has. Returns where the open piece ends, and the pieces after it.
    pub(super) fn leave(self) -> (u64, Vec<Piece>) {
        let end = self.reserve(0..0);
        let mut share = self.share().lock();
        let rest = share.pieces[share.opened..].to_vec();
        share.opened = share.pieces.len();
        share.waiting = 0;
        (end, rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(file: usize, zones: Range<u64>) -> Piece {
        Piece { file, zones }
    }

    fn zones_of(pieces: &[Piece]) -> Vec<(usize, u64)> {
        pieces.iter().flat_map(|piece| piece.zones.clone().map(move |zone| (piece.file, zone))).collect()
    }

    fn taken(member: &Member) -> Option<(Piece, bool)> {
        member.next_piece().map(|next| (next.piece, next.is_counted))
    }

    #[test]
    fn unopened_pieces_go_first_and_then_halves_of_what_pruning_left() {
        let balance = Balance::new(&[vec![piece(0, 0..1000), piece(1, 0..5)], vec![piece(2, 0..1)]]).unwrap();
        let [busy, idle] = [0, 1].map(|stream| balance.start(stream).1.unwrap());
        assert_eq!(taken(&busy), Some((piece(0, 0..1000), false)));
        assert_eq!(busy.reserve(104..200), 1000);
        assert_eq!(taken(&idle), Some((piece(2, 0..1), false)));
        assert_eq!(taken(&idle), Some((piece(1, 0..5), false)));
        assert_eq!(taken(&idle), Some((piece(0, 152..1000), true)));
        assert_eq!(taken(&idle), Some((piece(0, 128..152), true)));
        assert_eq!(taken(&idle), None);
        assert_eq!(busy.reserve(112..200), 128);
    }

    #[test]
    fn short_scans_and_single_streams_are_not_balanced() {
        assert!(Balance::new(&[vec![piece(0, 0..31)], vec![piece(0, 31..62)]]).is_none());
        assert!(Balance::new(&[vec![piece(0, 0..1000)], vec![]]).is_none());
    }

    /// Reads as a stream does, a zone at a time.
    struct Reader {
        stream: usize,
        member: Option<Member>,
        pieces: Vec<Piece>,
        open: Piece,
        read: Vec<(usize, u64)>,
        has_ended: bool,
    }

    impl Reader {
        fn new(balance: &Arc<Balance>, stream: usize) -> Self {
            let (pieces, member) = balance.start(stream);
            let pieces = if member.is_some() { Vec::new() } else { pieces };
            Self { stream, member, pieces, open: piece(0, 0..0), read: Vec::new(), has_ended: false }
        }

        fn step(&mut self) {
            if let Some(member) = self.member.as_ref().filter(|_| !self.open.zones.is_empty()) {
                self.open.zones.end = member.reserve(self.open.zones.start + 1..self.open.zones.end);
            }
            if let Some(zone) = self.open.zones.next() {
                self.read.push((self.open.file, zone));
                return;
            }
            match self.pieces.pop().or_else(|| Some(self.member.as_ref()?.next_piece()?.piece)) {
                Some(piece) => self.open = piece,
                None => self.has_ended = true,
            }
        }

        fn leave(&mut self) {
            if let Some(member) = self.member.take() {
                let (end, rest) = member.leave();
                self.open.zones.end = self.open.zones.end.min(end);
                self.pieces = rest;
            }
        }
    }

    #[test]
    fn the_streams_that_run_read_their_zones_once_in_any_schedule_and_repeat_them() {
        let mut seed = 7_u64;
        let mut random = move |below: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) as usize % below
        };
        let mut moved = 0;
        for _ in 0..300 {
            let mut streams: Vec<Vec<Piece>> = vec![Vec::new(); 2 + random(4)];
            for file in 0..8 {
                let (stream, first) = (random(streams.len()), random(20) as u64);
                streams[stream].push(piece(file, first..first + random(150) as u64));
            }
            let Some(balance) = Balance::new(&streams) else { continue };
            // Some streams never run, and others run twice, even at once.
            let mut starts: Vec<usize> = (0..streams.len()).filter(|_| random(5) > 0).collect();
            let mut expected: Vec<_> = starts.iter().flat_map(|stream| zones_of(&streams[*stream])).collect();
            starts.extend(starts.clone().into_iter().filter(|_| random(4) == 0));
            let mut readers: Vec<Reader> = Vec::new();
            while !starts.is_empty() || readers.iter().any(|reader| !reader.has_ended) {
                if !starts.is_empty() && (readers.is_empty() || random(5) == 0) {
                    readers.push(Reader::new(&balance, starts.swap_remove(random(starts.len()))));
                }
                let at = random(readers.len());
                if random(100) == 0 {
                    readers[at].leave();
                }
                for _ in 0..random(20) {
                    if !readers[at].has_ended {
                        readers[at].step();
                    }
                }
            }
            let (mut found, mut seen) = (Vec::<(usize, u64)>::new(), Vec::<usize>::new());
            for mut reader in readers {
                let mut repeated = zones_of(&balance.start(reader.stream).0);
                moved += usize::from(repeated != zones_of(&streams[reader.stream]));
                repeated.sort_unstable();
                reader.read.sort_unstable();
                assert_eq!(reader.read, repeated);
                if !seen.contains(&reader.stream) {
                    seen.push(reader.stream);
                    found.extend(reader.read);
                }
            }
            found.sort_unstable();
            expected.sort_unstable();
            assert_eq!(found, expected);
        }
        assert!(moved > 50, "only {moved} streams took or lost zones");
    }
}
