//! Finds the text of each instruction of a Dockerfile.

use longshore_protocol::dockerfile::Dockerfile;

/// Splits a Dockerfile into its instructions. The first piece is the text before the first instruction, and may be
/// empty.
pub(super) fn split(dockerfile: &Dockerfile) -> Vec<&str> {
    let text = &dockerfile.0;
    let cuts: Vec<usize> = [0].into_iter().chain(dockerfile.instruction_starts()).chain([text.len()]).collect();
    cuts.windows(2).map(|cut| &text[cut[0]..cut[1]]).collect()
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
