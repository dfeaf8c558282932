//! Finds the text of each instruction of a Dockerfile.

use std::collections::BTreeMap;

use longshore_protocol::dockerfile::Dockerfile;

/// Splits a Dockerfile into its instructions. The first piece is the text before the first instruction, and may be
/// empty.
///
/// This reuses the parser behind [`Dockerfile::images`], which skips continuation lines and here-documents. Each line
/// that could begin an instruction gets the prefix `FROM @<offset>`. The "images" that the parser finds are then the
/// offsets of the real instructions.
pub(super) fn split(text: &str) -> Vec<&str> {
    let mut marked = String::new();
    let mut offset = 0;
    for line in text.split_inclusive('\n') {
        let rest = line.trim_start();
        if !keyword(rest).is_empty() && rest.trim_end()[keyword(rest).len()..].starts_with([' ', '\t', '\\', '`']) {
            marked.extend(["FROM @", &(offset + line.len() - rest.len()).to_string(), " "]);
        }
        marked.push_str(line);
        offset += line.len();
    }
    let marks = Dockerfile(marked).images(&BTreeMap::new());
    let starts = marks.iter().filter_map(|mark| mark.strip_prefix('@')?.parse().ok());
    let cuts: Vec<usize> = [0].into_iter().chain(starts).chain([text.len()]).collect();
    // A directive such as `# syntax=@9` looks like one of our offset markers. If it yields an invalid offset, leave the
    // text unsplit. `BuildKit` will refuse that Dockerfile anyway.
    cuts.windows(2).map(|cut| text.get(cut[0]..cut[1])).collect::<Option<_>>().unwrap_or_else(|| vec![text])
}

pub(super) fn keyword(instruction: &str) -> &str {
    instruction.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default()
}

/// The text of an instruction after its keyword and its flags.
pub(super) fn arguments(instruction: &str) -> &str {
    let mut rest = &instruction[keyword(instruction).len()..];
    let mut is_in_flag = false;
    let mut quote = None;
    loop {
        rest = skip_continuations(rest);
        let Some(next) = rest.chars().next().filter(|next| *next != '\n') else { return rest };
        match next {
            ' ' | '\t' if quote.is_none() => is_in_flag = false,
            _ if rest.starts_with("--") => is_in_flag = true,
            _ if !is_in_flag => return rest,
            '"' | '\'' => quote = if quote == Some(next) { None } else { quote.or(Some(next)) },
            _ => {}
        }
        rest = &rest[next.len_utf8()..];
    }
}

/// Returns the first line joined with its continuation lines, and the remaining text.
pub(super) fn first_line(mut rest: &str) -> (String, &str) {
    let mut line = String::new();
    loop {
        let mut characters = skip_continuations(rest).chars();
        let next = characters.next();
        rest = characters.as_str();
        match next {
            None | Some('\n') => return (line, rest),
            Some(next) => line.push(next),
        }
    }
}

/// Skips escaped line ends, with the comments and empty lines after them.
fn skip_continuations(mut text: &str) -> &str {
    while let Some(next) =
        text.strip_prefix(['\\', '`']).and_then(|rest| rest.trim_start_matches([' ', '\t']).strip_prefix('\n'))
    {
        let is_ignored = |line: &&str| line.trim_start().chars().next().is_none_or(|first| first == '#');
        text = &next[next.split_inclusive('\n').take_while(is_ignored).map(str::len).sum::<usize>()..];
    }
    text
}
