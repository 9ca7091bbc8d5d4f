//! Finds the ends of strings, comments and words in SQL text, without allocating and without failing on incomplete input.

pub fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Length of a quoted text that starts at the first byte; a doubled quote stands for itself.
pub fn quoted_len(text: &[u8], quote: u8, escapes: bool) -> usize {
    let mut at = 1;
    while at < text.len() {
        if escapes && text[at] == b'\\' {
            at += 2;
        } else if text[at] == quote {
            if text.get(at + 1) != Some(&quote) {
                return at + 1;
            }
            at += 2;
        } else {
            at += 1;
        }
    }
    text.len()
}

pub fn comment_len(text: &[u8]) -> usize {
    let (mut at, mut depth) = (0, 0);
    while at + 1 < text.len() {
        match &text[at..at + 2] {
            b"/*" => {
                depth += 1;
                at += 2;
            }
            b"*/" => {
                depth -= 1;
                at += 2;
                if depth == 0 {
                    return at;
                }
            }
            _ => at += 1,
        }
    }
    text.len()
}

/// Length of `$tag$ … $tag$`, or 1 if the dollar opens no such text.
pub fn dollar_quoted_len(text: &str) -> usize {
    let Some(tag_end) = text[1..].find('$').map(|i| i + 2) else { return 1 };
    let tag = &text[..tag_end];
    if !tag[1..tag_end - 1].bytes().all(is_word) {
        return 1;
    }
    text[tag_end..].find(tag).map_or(text.len(), |i| tag_end + i + tag.len())
}
