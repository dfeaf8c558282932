//! Implements [`Shells`] with the Engine's `exec` call.

use std::time::Duration;

use bollard::container::LogOutput;
use bollard::exec::{ResizeExecOptions, StartExecResults};
use bollard::models::ExecConfig;
use futures_util::StreamExt as _;
use longshore_engine::{CommandSpec, ContainerName, EngineError, Shell, Shells};
use longshore_protocol::debug::{Terminal, TerminalSize};
use longshore_protocol::output::Stream;

use super::api::{Api, QUESTION};
use super::{DockerEngine, lifecycle};

/// The file with the debug shell's process id, in a directory that every user can write to. It is needed because the
/// Engine cannot signal an `exec`.
const PID_FILE: &str = "/dev/shm/.longshore-shell";

/// The interval for polling a shell's exit code. The Engine may end the output a moment before it knows the exit code.
const EXIT_PAUSE: Duration = Duration::from_millis(20);

impl Shells for DockerEngine {
    async fn retire(&self, container: &ContainerName) -> Result<(), EngineError> {
        lifecycle::retire(&self.parts, container).await
    }

    async fn open_shell(
        &self,
        container: &ContainerName,
        command: &CommandSpec,
        terminal: Option<&Terminal>,
    ) -> Result<Shell, EngineError> {
        let api = &self.parts.api;
        let given = |setting: &Option<String>| setting.clone().filter(|text| !text.is_empty());
        let env = self.parts.proxies.without_passwords().below(&command.env);
        let env = env.into_iter().chain(terminal.map(|terminal| ("TERM".to_owned(), terminal.name.clone())));
        let config = ExecConfig {
            cmd: Some(wrapped(&command.argv, terminal)),
            env: Some(env.map(|(name, value)| format!("{name}={value}")).collect()),
            user: given(&command.user),
            working_dir: given(&command.workdir),
            tty: Some(terminal.is_some()),
            attach_stdin: Some(true),
            // Set an unlikely key sequence for detaching. The default sequence begins with Ctrl-P, so the Engine would
            // delay each Ctrl-P that the user types.
            detach_keys: Some("ctrl-@,ctrl-^,ctrl-@,ctrl-^".to_owned()),
            ..ExecConfig::default()
        };
        exec(api, container, config).await
    }

    async fn resize_shell(&self, id: &str, size: TerminalSize) -> Result<(), EngineError> {
        let api = &self.parts.api;
        let size = ResizeExecOptions { height: size.rows, width: size.columns };
        api.limited("resize", QUESTION, api.client().resize_exec(id, size)).await
    }

    async fn interrupt_shell(&self, container: &ContainerName) -> Result<(), EngineError> {
        let script = format!("read pid < {PID_FILE}; kill -INT -$pid || kill -INT $pid");
        let cmd = Some(["/bin/sh", "-c", &script].map(str::to_owned).to_vec());
        exec(&self.parts.api, container, ExecConfig { cmd, ..ExecConfig::default() }).await?.output.count().await;
        Ok(())
    }

    async fn shell_exit(&self, id: &str) -> Result<u8, EngineError> {
        let api = &self.parts.api;
        let ended = async {
            loop {
                let found = api.client().inspect_exec(id).await?;
                if let Some(code) = found.exit_code.filter(|_| found.running != Some(true)) {
                    return Ok(u8::try_from(code).unwrap_or(u8::MAX));
                }
                tokio::time::sleep(EXIT_PAUSE).await;
            }
        };
        api.limited("wait", QUESTION, ended).await
    }
}

/// Wraps a shell's command in a script that records its pid, raises its OOM score to that of a step, and sets the
/// terminal's size. An Engine before version 23 can set the size only after the start.
fn wrapped(argv: &[String], terminal: Option<&Terminal>) -> Vec<String> {
    let size = terminal.map(|Terminal { size, .. }| format!("stty rows {} cols {};", size.rows, size.columns));
    let prepare = format!("echo 1000 > /proc/self/oom_score_adj; echo $$ > {PID_FILE}; {}", size.unwrap_or_default());
    let script = format!("{{ {prepare} }} 2> /dev/null; exec \"$@\"");
    ["/bin/sh", "-c", &script, "sh"].map(str::to_owned).into_iter().chain(argv.iter().cloned()).collect()
}

async fn exec(api: &Api, container: &ContainerName, config: ExecConfig) -> Result<Shell, EngineError> {
    let config = ExecConfig { attach_stdout: Some(true), attach_stderr: Some(true), ..config };
    let id = api.limited("exec", QUESTION, api.client().create_exec(container.as_str(), config)).await?.id;
    // Start the exec without the `tty` option, so that the Engine sends even a terminal's output in frames. In unframed
    // output, bollard would mistake the byte values 0 to 2 for the start of a frame.
    let started = api.limited("exec", QUESTION, api.client().start_exec(&id, None)).await?;
    let StartExecResults::Attached { output, input } = started else { return Err(api.lost("the shell is detached")) };
    let api = api.clone();
    let output = output.map(move |frame| match frame {
        Ok(LogOutput::StdErr { message }) => Ok((Stream::Stderr, message)),
        Ok(other) => Ok((Stream::Stdout, other.into_bytes())),
        Err(error) => Err(api.error("exec", error)),
    });
    Ok(Shell { id, stdin: input, output: output.boxed() })
}
