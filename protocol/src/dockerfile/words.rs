//! Splits an instruction into words, and a `--mount` into options.

/// How quotes and escapes work within a word.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quoting {
    /// The escape character has no effect between single quotes.
    Shell,
    /// The escape character has its effect everywhere.
    Flags,
}

/// The words between white space, whatever their quotes.
pub(super) fn plain(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', '\t', '\r', '\u{b}', '\u{c}']).filter(|word| !word.is_empty())
}

/// The words between white space that is neither quoted nor escaped. They keep their quotes and escapes.
pub(super) fn quoted(mut text: &str, escape: char, quoting: Quoting) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        text = text.trim_start();
        let mut quote = None;
        let mut is_escaped = false;
        let end = text.find(|next: char| {
            match next {
                _ if is_escaped => is_escaped = false,
                _ if next == escape => is_escaped = quote != Some('\'') || quoting == Quoting::Flags,
                _ if quote == Some(next) => quote = None,
                '"' | '\'' if quote.is_none() => quote = Some(next),
                _ => return quote.is_none() && next.is_whitespace(),
            }
            false
        });
        let word;
        (word, text) = text.split_at(end.unwrap_or(text.len()));
        (!word.is_empty()).then_some(word)
    })
}

/// Removes the quotes and escapes of a flag.
pub(super) fn unquote(word: &str, escape: char) -> String {
    let mut text = String::new();
    let mut quote = None;
    let mut rest = word.chars();
    while let Some(next) = rest.next() {
        match next {
            _ if next == escape => text.extend(rest.next()),
            _ if quote == Some(next) => quote = None,
            '"' | '\'' if quote.is_none() => quote = Some(next),
            _ => text.push(next),
        }
    }
    text
}

/// The reverse of [`unquote`].
pub(super) fn quote(flag: &str, escape: char) -> String {
    let is_special = |c: char| c == escape || c == '"' || c == '\'' || c.is_whitespace();
    flag.chars().flat_map(|c| is_special(c).then_some(escape).into_iter().chain([c])).collect()
}

/// The options of a `--mount`, which are one line of CSV.
#[derive(Clone)]
pub(super) struct Mount(Vec<String>);

impl Mount {
    pub(super) fn parse(line: &str) -> Self {
        let mut is_quoted = false;
        let fields = line.split(|next| {
            is_quoted ^= next == '"';
            next == ',' && !is_quoted
        });
        let unquote = |field: &str| match field.strip_prefix('"').and_then(|field| field.strip_suffix('"')) {
            Some(inner) => inner.replace("\"\"", "\""),
            None => field.to_owned(),
        };
        Self(fields.map(unquote).collect())
    }

    /// The index and value of the last option with one of these keys.
    fn find(&self, keys: &[&str]) -> Option<(usize, &str)> {
        self.0.iter().enumerate().rev().find_map(|(index, option)| {
            let (key, value) = option.split_once('=')?;
            keys.contains(&&*key.to_ascii_lowercase()).then_some((index, value))
        })
    }

    pub(super) fn get(&self, keys: &[&str]) -> Option<&str> {
        self.find(keys).map(|(_, value)| value)
    }

    /// The whole flag, with another value for an option. A new option gets the first of its `keys`.
    pub(super) fn flag_with(&self, keys: &[&str], value: &str) -> String {
        let mut options = self.0.clone();
        match self.find(keys) {
            Some((index, old)) => options[index].replace_range(self.0[index].len() - old.len().., value),
            None => options.insert(0, format!("{}={value}", keys[0])),
        }
        for option in options.iter_mut().filter(|option| option.contains([',', '"'])) {
            *option = format!("\"{}\"", option.replace('"', "\"\""));
        }
        format!("--mount={}", options.join(","))
    }
}
