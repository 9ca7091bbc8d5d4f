//! Gathers values of a fixed width from many chunks, which need not be in the processor's cache.
use crate::prefetch::prefetch;

/// Values are requested so many rows before they are copied.
const DISTANCE: usize = 48;

/// The widths that [`interleave`] takes.
pub const WIDTHS: [usize; 4] = [2, 4, 8, 16];

/// Fills `out` with the values at `rows`, each a chunk's index and a row in it.
pub fn interleave(chunks: &[&[u8]], width: usize, rows: &[(usize, usize)], out: &mut [u8]) {
    assert!(WIDTHS.contains(&width) && out.len() == width * rows.len());
    match width {
        2 => of_width::<2>(chunks, rows, out),
        4 => of_width::<4>(chunks, rows, out),
        8 => of_width::<8>(chunks, rows, out),
        _ => of_width::<16>(chunks, rows, out),
    }
}

fn of_width<const WIDTH: usize>(chunks: &[&[u8]], rows: &[(usize, usize)], out: &mut [u8]) {
    let chunks: Vec<&[[u8; WIDTH]]> = chunks.iter().map(|chunk| chunk.as_chunks::<WIDTH>().0).collect();
    for (at, (value, &(chunk, row))) in out.as_chunks_mut::<WIDTH>().0.iter_mut().zip(rows).enumerate() {
        if let Some(&(chunk, row)) = rows.get(at + DISTANCE) {
            prefetch(chunks[chunk], row);
        }
        *value = chunks[chunk][row];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_each_width_are_gathered() {
        let bytes: Vec<u8> = (0..=255).collect();
        let (chunks, rows) = ([&bytes[1..], &bytes[100..]], Vec::from_iter((0..99_usize).map(|n| (n % 2, n % 7))));
        for width in WIDTHS {
            let mut out = vec![0; width * rows.len()];
            interleave(&chunks, width, &rows, &mut out);
            assert!(out.chunks(width).eq(rows.iter().map(|&(chunk, row)| &chunks[chunk][row * width..][..width])));
        }
    }
}
