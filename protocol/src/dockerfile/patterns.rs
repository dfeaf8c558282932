//! The patterns of `${NAME#pattern}`, `${NAME%pattern}` and `${NAME/pattern/replacement}`.

use std::cell::Cell;

use super::value::Problem;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    Literal(char),
    /// `?`
    AnyCharacter,
    /// `*`
    AnyText,
}

/// A shell pattern. `BuildKit` has no bracket expressions.
pub(super) struct Pattern<'a> {
    tokens: Vec<Token>,
    /// How many more comparisons the Dockerfile's patterns may make.
    budget: &'a Cell<usize>,
}

impl<'a> Pattern<'a> {
    pub(super) fn parse(text: &str, budget: &'a Cell<usize>) -> Result<Self, Problem> {
        let mut tokens = Vec::new();
        let mut rest = text.chars();
        while let Some(next) = rest.next() {
            tokens.push(match next {
                '*' => Token::AnyText,
                '?' => Token::AnyCharacter,
                '\\' => Token::Literal(rest.next().filter(|c| "*?\\/}".contains(*c)).ok_or(Problem::Unknown)?),
                _ => Token::Literal(next),
            });
        }
        Ok(Self { tokens, budget })
    }

    pub(super) fn trim_start(&self, value: &str, longest: bool) -> Result<String, Problem> {
        let value: Vec<char> = value.chars().collect();
        Ok(value[self.match_length(&value, longest)?.unwrap_or(0)..].iter().collect())
    }

    pub(super) fn trim_end(mut self, value: &str, longest: bool) -> Result<String, Problem> {
        self.tokens.reverse();
        let reversed: String = value.chars().rev().collect();
        Ok(self.trim_start(&reversed, longest)?.chars().rev().collect())
    }

    pub(super) fn replace(&self, value: &str, replacement: &str, all: bool) -> Result<String, Problem> {
        // To replace all matches, `BuildKit` uses a function that reads `$` as a reference to a group.
        if self.tokens.is_empty() || all && replacement.contains('$') {
            return Err(Problem::Unknown);
        }
        let value: Vec<char> = value.chars().collect();
        let mut rest = &value[..];
        let mut replaced = String::new();
        loop {
            if let Some(length) = self.match_length(rest, true)? {
                replaced.push_str(replacement);
                rest = &rest[length..];
                if !all || rest.is_empty() {
                    break;
                }
            } else {
                let Some((first, after)) = rest.split_first() else { break };
                replaced.push(*first);
                rest = after;
            }
        }
        replaced.extend(rest);
        Ok(replaced)
    }

    /// The length of the shortest or longest start of `text` that matches.
    fn match_length(&self, text: &[char], longest: bool) -> Result<Option<usize>, Problem> {
        // The lengths that the tokens so far can match, in ascending order.
        let mut lengths = vec![0];
        for token in &self.tokens {
            let Some(&shortest) = lengths.first() else { break };
            lengths = match *token {
                Token::AnyText => (shortest..=text.len()).collect(),
                Token::AnyCharacter => lengths.iter().filter(|at| **at < text.len()).map(|at| at + 1).collect(),
                Token::Literal(c) => lengths.iter().filter(|at| text.get(**at) == Some(&c)).map(|at| at + 1).collect(),
            };
            self.budget.set(self.budget.get().checked_sub(lengths.len() + 1).ok_or(Problem::Unknown)?);
        }
        Ok(if longest { lengths.last() } else { lengths.first() }.copied())
    }
}
