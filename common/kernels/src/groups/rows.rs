//! Copies rows of a fixed-width column to their radix partition.

/// Appends some of the values, which have `width` bytes each.
pub fn append_rows(values: &[u8], width: usize, rows: &[u32], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + rows.len() * width, 0);
    let out = &mut out[start..];
    match width {
        1 => copy::<1>(values, rows, out),
        2 => copy::<2>(values, rows, out),
        4 => copy::<4>(values, rows, out),
        8 => copy::<8>(values, rows, out),
        16 => copy::<16>(values, rows, out),
        _ => {
            for (out, row) in out.chunks_exact_mut(width).zip(rows) {
                out.copy_from_slice(&values[*row as usize * width..][..width]);
            }
        }
    }
}

fn copy<const WIDTH: usize>(values: &[u8], rows: &[u32], out: &mut [u8]) {
    let values = values.as_chunks::<WIDTH>().0;
    for (out, row) in out.as_chunks_mut::<WIDTH>().0.iter_mut().zip(rows) {
        *out = values[*row as usize];
    }
}
