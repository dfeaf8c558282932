//! A script that reads the name of a side on each line, and answers with that side's figures.

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::failure::{Failure, Result};

pub(crate) struct Script {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Script {
    pub(crate) fn start(command: &mut Command) -> Result<Self> {
        let mut process =
            command.env("PYTHONDONTWRITEBYTECODE", "1").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(process.stdout.take().expect("it is a pipe")).lines();
        Ok(Self { process, lines })
    }

    /// Closes the script's input, which makes it stop its servers.
    pub(crate) async fn finish(mut self) -> Result<()> {
        Ok(self.process.wait().await.map(drop)?)
    }

    pub(crate) async fn measure(&mut self, side: &str) -> Result<Vec<f64>> {
        self.write(side).await?;
        self.read().await?.split(' ').map(|figure| Ok(figure.parse()?)).collect()
    }

    pub(crate) async fn write(&mut self, line: &str) -> Result<()> {
        Ok(self.process.stdin.as_mut().expect("it is a pipe").write_all(format!("{line}\n").as_bytes()).await?)
    }

    pub(crate) async fn read(&mut self) -> Result<String> {
        self.lines.next_line().await?.ok_or_else(|| Failure::new("the row's script has ended"))
    }
}
