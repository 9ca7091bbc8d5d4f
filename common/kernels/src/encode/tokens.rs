//! Cuts strings into the longest tokens of an OnPair dictionary.
//!
//! Readers compare codes, so the result must equal that of the library's parser, which probes a hash table for each
//! length. Here a search without branches finds the token that sorts last before the text. Every token that the text
//! starts with is a prefix of that one. Several strings are searched in step, so that their loads overlap.

const LEVELS: usize = 12;
const MAX_TOKENS: usize = 1 << LEVELS;
/// The longest token, and the bytes that must follow the last string.
pub const WINDOW: usize = 16;
/// Strings whose codes are collected at a time.
const GROUP: usize = 256;

pub struct Tokenizer {
    /// The tokens, big-endian and padded with zeros. The last one fills the rest.
    sorted: Box<[u128; MAX_TOKENS]>,
    /// All of those but the first, as a search tree with the children of `n` at `2n` and `2n + 1`.
    tree: Box<[u128; MAX_TOKENS]>,
    /// At `[t][n - 1]`, the longest token within the first `n` bytes of `t`: its code, and its length less one above that.
    prefixes: Box<[[u16; WINDOW]; MAX_TOKENS]>,
}

/// A string that is not used up.
#[derive(Clone, Copy, Default)]
struct Cursor {
    at: u32,
    end: u32,
    /// Where its next code goes.
    out: u32,
    row: u32,
}

impl Tokenizer {
    /// `None` unless these are at most 4,096 sorted tokens that include every single byte.
    pub fn new(bytes: &[u8], offsets: &[u32]) -> Option<Self> {
        let token = |ends: &[u32]| bytes.get(ends[0] as usize..ends[1] as usize);
        let tokens: Vec<&[u8]> = offsets.windows(2).map(token).collect::<Option<_>>()?;
        let is_complete = (0..=u8::MAX).all(|byte| tokens.binary_search(&&[byte][..]).is_ok());
        let fit = tokens.len() <= MAX_TOKENS && tokens.iter().all(|token| (1..=WINDOW).contains(&token.len()));
        if !(is_complete && fit && tokens.is_sorted()) {
            return None;
        }
        let (mut sorted, mut prefixes, mut longest) = (Vec::new(), Vec::new(), [0; WINDOW]);
        let mut previous: &[u8] = &[];
        for (code, token) in tokens.into_iter().enumerate() {
            let shared = previous.iter().zip(token).take_while(|(a, b)| a == b).count();
            let inherited = longest[shared.saturating_sub(1)];
            longest[shared..].fill(inherited);
            longest[token.len() - 1..].fill((code | ((token.len() - 1) << LEVELS)) as u16);
            let mut padded = [0; WINDOW];
            padded[..token.len()].copy_from_slice(token);
            sorted.push(u128::from_be_bytes(padded));
            prefixes.push(longest);
            previous = token;
        }
        sorted.resize(MAX_TOKENS, *sorted.last()?);
        prefixes.resize(MAX_TOKENS, longest);
        let rank = |node: usize| ((2 * node + 1) << (LEVELS - 1 - node.ilog2() as usize)) - MAX_TOKENS;
        let tree: Vec<u128> = (0..MAX_TOKENS).map(|node| sorted[rank(node.max(1))]).collect();
        Some(Self { sorted: sorted.try_into().ok()?, tree: tree.try_into().ok()?, prefixes: prefixes.try_into().ok()? })
    }

    /// The codes of the strings between `offsets`, and the offsets of each string's codes.
    pub fn tokenize(&self, bytes: &[u8], offsets: &[u32]) -> (Vec<u16>, Vec<u32>) {
        let rows = offsets.len() - 1;
        assert!(offsets[rows] as usize + WINDOW <= bytes.len(), "the strings are not padded");
        let (mut codes, mut ends) = (Vec::with_capacity(bytes.len() / 4), Vec::with_capacity(offsets.len()));
        ends.push(0);
        // A string has at most a code for each byte, so its codes wait at the position of its bytes.
        let mut waiting = Vec::new();
        for first in (0..rows).step_by(GROUP) {
            let group = &offsets[first..=rows.min(first + GROUP)];
            waiting.resize(waiting.len().max((group[group.len() - 1] - group[0]) as usize), 0);
            let written = self.tokenize_group(bytes, group, &mut waiting);
            for (start, end) in group[..group.len() - 1].iter().zip(written) {
                codes.extend_from_slice(&waiting[(start - group[0]) as usize..end as usize]);
                ends.push(codes.len() as u32);
            }
        }
        (codes, ends)
    }

    /// Takes one token of each string, round after round. Returns where the codes of each end.
    fn tokenize_group(&self, bytes: &[u8], offsets: &[u32], out: &mut [u16]) -> [u32; GROUP] {
        let (mut cursors, mut written, mut open) = ([Cursor::default(); GROUP], [0; GROUP], 0);
        for (row, ends) in offsets.windows(2).enumerate() {
            written[row] = ends[0] - offsets[0];
            cursors[open] = Cursor { at: ends[0], end: ends[1], out: written[row], row: row as u32 };
            open += usize::from(ends[0] < ends[1]);
        }
        let (mut windows, mut found) = ([0_u128; GROUP], [0_usize; GROUP]);
        while open > 0 {
            for (window, cursor) in windows.iter_mut().zip(&cursors[..open]) {
                *window = bytes[cursor.at as usize..].first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes));
            }
            self.search(&windows[..open], &mut found[..open]);
            // Short loops without branches let the loads of many strings overlap.
            for ((found, window), cursor) in found.iter_mut().zip(&windows).zip(&cursors[..open]) {
                let (token, rest) = (*found % MAX_TOKENS, cursor.end - cursor.at);
                // Counting leading zeros is slow in the baseline instruction set.
                let shared = (self.sorted[token] ^ window).swap_bytes().trailing_zeros() / 8;
                *found = token * WINDOW + std::hint::select_unpredictable(rest < shared, rest, shared) as usize - 1;
            }
            for found in &mut found[..open] {
                *found = self.prefixes.as_flattened()[*found % (MAX_TOKENS * WINDOW)].into();
            }
            let mut kept = 0;
            for (index, longest) in found[..open].iter().enumerate() {
                let (mut cursor, longest) = (cursors[index], *longest as u16);
                out[cursor.out as usize] = longest % MAX_TOKENS as u16;
                cursor.at += u32::from(longest >> LEVELS) + 1;
                cursor.out += 1;
                written[cursor.row as usize % GROUP] = cursor.out;
                cursors[kept % GROUP] = cursor;
                kept += usize::from(cursor.at < cursor.end);
            }
            open = kept;
        }
        written
    }

    /// Leaves the node below the tree that each window leads to.
    fn search(&self, windows: &[u128], nodes: &mut [usize]) {
        nodes.fill(1);
        for _ in 0..LEVELS {
            for (node, window) in nodes.iter_mut().zip(windows) {
                *node = 2 * *node + 1 - usize::from(*window < self.tree[*node % MAX_TOKENS]);
            }
        }
    }
}
