//! Strips terminal escape sequences from output.

/// Output as text, without the escape sequences of colours and cursors. Every newline stays.
pub fn plain(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let mut pieces = text.split('\x1b');
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        plain.push_str(match piece.strip_prefix('[') {
            Some(rest) => {
                let rest = rest.trim_start_matches(|c| matches!(c, ' '..='?'));
                rest.strip_prefix(|c| matches!(c, '@'..='~')).unwrap_or(rest)
            }
            None => piece.strip_prefix("(B").unwrap_or(piece),
        });
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_sequences_go_and_newlines_stay() {
        assert_eq!(plain(b"\x1b[1;31merror\x1b(B\x1b[m: x\n\x1b[\n\xff\x1b"), "error: x\n\n\u{fffd}");
    }
}
