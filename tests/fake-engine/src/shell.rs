//! The commands of a container: a small shell language for tests.
//!
//! A command is an argv, or a script behind `sh … -c` or `bash … -c` (`-e` is honoured). In a script: commands ended
//! by newlines, `;`, `&&`, `||` or `&`; quotes, `\`, comments; `$X`, `${X}`, `$?`; `X=value` and `export X=value`;
//! `> f`, `>> f`, `2> f`, `>&2`, `2>&1`; and these commands:
//!
//! | command | |
//! |---|---|
//! | `echo [-n]`, `printf`, `cat`, `seq N`, `env`, `pwd` | write; `printf` knows `%s`, `%d`, `%%`, `\n`, `\t`, `\\`, `\0NN` |
//! | `head -c N /dev/zero` | writes N zero bytes |
//! | `grep WORD FILE` | |
//! | `mkdir [-p]`, `rm [-rf]`, `test`, `[` | `-e`, `-f`, `-d`, `-z`, `-n`, `=`, `!=` |
//! | `true`, `false`, `:`, `exit [N]` | |
//! | `sleep S` | in tokio's time |
//! | `work S` | takes no time, but makes the command older by S seconds |
//! | `C & wait` | `wait` ends early at a trapped TERM, as in a real shell; a background command is a `sleep` |
//! | `trap 'C' TERM` | without it TERM ends the command, or is ignored if that is PID 1 (there is no supervisor) |
//! | `kill -N $$` | |
//! | `oom` | the kernel's OOM killer ends it |
//! | `await F` | until a test has raised the flag `F` |
//!
//! Any other command prints `not found` and exits with 127, as in a real shell.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use longshore_protocol::output::Stream;
use tokio::time::Instant;

use crate::files::{Files, Node, lock};
use crate::parser::{Command, End, Part, Token, is_name_char, parse};
use crate::process::{Process, Sink, Stop, TERM};
use crate::programs::seconds;

impl Process {
    pub(crate) async fn run_argv(&mut self) -> Stop {
        let argv = self.argv.clone();
        let is_shell = matches!(argv[0].as_str(), "sh" | "/bin/sh" | "bash" | "/bin/bash");
        let script = argv.iter().position(|arg| arg == "-c").filter(|_| is_shell).and_then(|at| argv.get(at + 1));
        let result = match script {
            Some(script) => {
                let exit_on_error = argv.iter().any(|arg| arg == "-e");
                self.run_script(script, exit_on_error).await
            }
            None if is_shell => Ok(()), // reads /dev/null
            None => self.run_program(&argv, [Sink::Stream(Stream::Stdout), Sink::Stream(Stream::Stderr)]).await,
        };
        result.err().unwrap_or(Stop::Exit(self.last))
    }

    async fn run_script(&mut self, script: &str, exit_on_error: bool) -> Result<(), Stop> {
        let mut skip = false;
        for command in parse(script) {
            if !skip {
                self.run_command(&command).await?;
                self.run_trap().await?;
            }
            // In `a && b`, b runs only after success; in `a || b`, only after a failure. A chain's value is its last
            // command's.
            match command.end {
                End::And => skip = self.last != 0,
                End::Or => skip = self.last == 0,
                End::Plain | End::Background => {
                    if exit_on_error && self.last != 0 && !skip {
                        return Err(Stop::Exit(self.last));
                    }
                    skip = false;
                }
            }
        }
        Ok(())
    }

    /// Runs the trap if TERM has come.
    async fn run_trap(&mut self) -> Result<(), Stop> {
        if *self.term.borrow_and_update()
            && let Some(trap) = self.trap.take()
        {
            // The trap has been removed before it runs, so the recursion is only one level deep.
            Box::pin(self.run_script(&trap, false)).await?;
        }
        Ok(())
    }

    async fn run_command(&mut self, command: &Command) -> Result<(), Stop> {
        let mut sinks = [Sink::Stream(Stream::Stdout), Sink::Stream(Stream::Stderr)];
        let mut words = match self.expand_command(command, &mut sinks) {
            Ok(words) => words,
            Err((text, code)) => return self.complain(&text, code, &sinks).await,
        };
        while let Some((name, value)) = words.first().and_then(|word| assignment(word)) {
            self.env.insert(name.to_owned(), value.to_owned());
            words.remove(0);
        }
        self.last = 0;
        match (words.first().map(String::as_str), &command.end) {
            (None, _) => Ok(()),
            (Some("sleep"), End::Background) => {
                let until = Instant::now() + seconds(words.get(1).map(String::as_str));
                self.background = Some(self.background.map_or(until, |earlier| earlier.max(until)));
                Ok(())
            }
            (Some("export"), _) => {
                for (name, value) in words[1..].iter().filter_map(|word| assignment(word)) {
                    self.env.insert(name.to_owned(), value.to_owned());
                }
                Ok(())
            }
            (Some("trap"), _) => {
                self.trap = words.get(1).cloned();
                self.trapped.store(true, Ordering::Relaxed);
                Ok(())
            }
            (Some("wait"), _) => {
                self.wait().await;
                Ok(())
            }
            _ => self.run_program(&words, sinks).await,
        }
    }

    /// The words of a command. Its redirections go into `sinks`. `Err` has a message and an exit code.
    fn expand_command(&self, command: &Command, sinks: &mut [Sink; 2]) -> Result<Vec<String>, (String, u8)> {
        let mut words = Vec::new();
        let mut tokens = command.tokens.iter();
        while let Some(token) = tokens.next() {
            match token {
                Token::Word(parts) => words.push(self.expand(parts)),
                Token::Duplicate { from, to } => sinks[*from] = sinks[*to].clone(),
                Token::Redirect { from, append } => {
                    let Some(Token::Word(parts)) = tokens.next() else {
                        return Err(("sh: syntax error: a redirection to nothing".to_owned(), 2));
                    };
                    let path = Files::resolve(&self.dir, &self.expand(parts));
                    let mut files = lock(&self.files);
                    let kept = match files.get(&path) {
                        Some(Node::File(bytes)) if *append => bytes.clone(),
                        _ => Bytes::new(),
                    };
                    if !files.put(path.clone(), Node::File(kept)) {
                        return Err((format!("sh: can't create /{path}: nonexistent directory"), 1));
                    }
                    sinks[*from] = Sink::File(path);
                }
            }
        }
        Ok(words)
    }

    /// Waits for the background commands, or for a trapped TERM.
    async fn wait(&mut self) {
        let Some(until) = self.background.take() else { return };
        let trapped = self.trap.is_some();
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(until) => {}
            _ = self.term.wait_for(|term| *term), if trapped => self.last = 128 + TERM,
        }
        // `wait_for` marks the value as seen; the trap looks at the value itself.
    }

    fn expand(&self, parts: &[Part]) -> String {
        let expand = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Variable(name) if name == "?" => self.last.to_string(),
            Part::Variable(name) => self.env.get(name).cloned().unwrap_or_default(),
        };
        parts.iter().map(expand).collect()
    }
}

fn assignment(word: &str) -> Option<(&str, &str)> {
    let (name, value) = word.split_once('=')?;
    let is_name = !name.is_empty() && name.chars().all(is_name_char) && !name.starts_with(|c: char| c.is_ascii_digit());
    is_name.then_some((name, value))
}
