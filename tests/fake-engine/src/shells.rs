//! Implements [`Shells`] as a stub. Fake commands cannot read input, so there is no interactive shell, and
//! `tests/web/test_debug.py` uses real Docker.

use longshore_engine::{CommandSpec, ContainerName, EngineError, Shell, Shells};
use longshore_protocol::debug::{Terminal, TerminalSize};

use crate::engine::FakeEngine;
use crate::state::conflict;

impl Shells for FakeEngine {
    async fn retire(&self, container: &ContainerName) -> Result<(), EngineError> {
        self.enter("retire").await?.container(container)?.services.clear();
        self.kill(container);
        Ok(())
    }

    async fn open_shell(&self, _: &ContainerName, _: &CommandSpec, _: Option<&Terminal>) -> Result<Shell, EngineError> {
        self.no_shell("open_shell").await
    }

    async fn resize_shell(&self, _: &str, _: TerminalSize) -> Result<(), EngineError> {
        self.no_shell("resize_shell").await
    }

    async fn interrupt_shell(&self, _: &ContainerName) -> Result<(), EngineError> {
        self.no_shell("interrupt_shell").await
    }

    async fn shell_exit(&self, _: &str) -> Result<u8, EngineError> {
        self.no_shell("shell_exit").await
    }
}

impl FakeEngine {
    async fn no_shell<T>(&self, call: &'static str) -> Result<T, EngineError> {
        drop(self.enter(call).await?);
        Err(conflict(call, "this Engine has no shells".to_owned()))
    }
}
