//! A dictionary that gives each distinct string of a column, and NULL, a dense code.
use ancho_kernels::groups::{StringTable, Strings};
use arrow::{
    array::{Array, StringViewArray},
    buffer::{BooleanBuffer, Buffer, NullBuffer},
};

#[derive(Default)]
pub(super) struct Dictionary {
    table: StringTable,
    /// What the table's recent views point into. Holding the buffers keeps their addresses from being reused.
    buffers: Vec<Buffer>,
}

impl Dictionary {
    pub(super) fn len(&self) -> usize {
        self.table.codes()
    }

    pub(super) fn size(&self) -> usize {
        self.table.size()
    }

    /// Of the strings that are not inline.
    pub(super) fn text_bytes(&self) -> usize {
        self.table.text_bytes()
    }

    /// Frees what only [`Self::encode`] needs, which must not be called again.
    pub(super) fn close(&mut self) {
        self.table.close();
        self.buffers.clear();
    }

    /// Replaces `codes` with the code of each row.
    pub(super) fn encode(&mut self, strings: &StringViewArray, codes: &mut Vec<i64>) {
        let buffers = strings.data_buffers();
        if !self.buffers.iter().zip(buffers).all(|(old, new)| old.ptr_eq(new)) {
            self.table.forget_views();
            self.buffers.clear();
        }
        if buffers.len() > self.buffers.len() {
            self.buffers = buffers.to_vec();
        }
        let buffers: Vec<&[u8]> = buffers.iter().map(Buffer::as_slice).collect();
        let nulls = strings.nulls().filter(|nulls| nulls.null_count() > 0);
        let valid: Option<Vec<u64>> = nulls.map(|nulls| nulls.inner().bit_chunks().iter_padded().collect());
        codes.resize(strings.len(), 0);
        self.table.encode(Strings { views: strings.views(), buffers: &buffers, valid: valid.as_deref() }, codes);
    }

    /// The strings of some codes, in buffers of their own.
    pub(super) fn decode(&self, codes: &[i64]) -> StringViewArray {
        let is_small = self.len() <= codes.len() / 2 && self.table.text_bytes() <= size_of::<u128>() * codes.len();
        let (views, buffers): (Vec<u128>, Vec<Vec<u8>>) = if is_small {
            // Each string is copied once.
            let (all, buffers) = self.table.decode(&(0..self.len() as i64).collect::<Vec<_>>());
            (codes.iter().map(|code| all[*code as usize]).collect(), buffers)
        } else {
            self.table.decode(codes)
        };
        let valid = |null: usize| BooleanBuffer::collect_bool(codes.len(), |row| codes[row] != null as i64);
        let nulls = self.table.null_code().map(valid).map(NullBuffer::new).filter(|nulls| nulls.null_count() > 0);
        array_of(views, buffers, nulls)
    }

    /// The strings of all codes, where they are.
    pub(super) fn into_array(self) -> StringViewArray {
        let valid = |null: usize| BooleanBuffer::collect_bool(self.len(), |code| code != null);
        let nulls = self.table.null_code().map(valid).map(NullBuffer::new);
        let (views, buffers) = self.table.into_parts();
        array_of(views, buffers, nulls)
    }
}

/// For views and buffers from a dictionary's table only.
#[expect(unsafe_code, reason = "validating the strings again takes longer than copying them")]
fn array_of(views: Vec<u128>, buffers: Vec<Vec<u8>>, nulls: Option<NullBuffer>) -> StringViewArray {
    let buffers: Vec<Buffer> = buffers.into_iter().map(Buffer::from_vec).collect();
    // SAFETY: each view is empty, or names a whole copy of a string that `encode` got from a `StringViewArray`.
    unsafe { StringViewArray::new_unchecked(views.into(), buffers, nulls) }
}
