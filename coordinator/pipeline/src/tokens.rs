//! Splits an expression into words, quoted strings and punctuation.

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Token {
    Word(String),
    Quoted(String),
    Sign(char),
}

/// Tokenizes an expression just well enough to find the names in it.
pub(super) fn tokens(code: &str) -> Vec<Token> {
    let is_letter = |c: &char| c.is_alphanumeric() || *c == '_';
    let mut tokens = Vec::new();
    let mut chars = code.chars().peekable();
    while let Some(first) = chars.next() {
        let mut text = String::new();
        if matches!(first, '"' | '\'') {
            while let Some(c) = chars.next().filter(|c| *c != first) {
                text.extend(if c == '\\' { chars.next() } else { Some(c) });
            }
            tokens.push(Token::Quoted(text));
        } else if is_letter(&first) {
            text.push(first);
            text.extend(std::iter::from_fn(|| chars.next_if(is_letter)));
            tokens.push(Token::Word(text));
        } else if !first.is_whitespace() {
            tokens.push(Token::Sign(first));
        }
    }
    tokens
}
