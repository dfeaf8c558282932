//! Stands in for the code that needs a worker, in a program that is built without one. Each such command is refused.

#![expect(clippy::unused_async, reason = "the signatures are those of the real functions")]

use clap::Args;

use crate::failure::Failure;

/// The error of a command that needs a worker.
pub(crate) fn refusal() -> Failure {
    Failure::input("this program was built without a worker, which needs Linux, so it can only talk to a fleet")
        .hint("name a fleet with `longshore login URL`, and use `longshore submit`; or install Longshore on Linux")
}

/// The arguments of a command that is refused, whatever they are.
#[derive(Args, Debug)]
pub(crate) struct IgnoredArgs {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    ignored: Vec<String>,
}

/// A host without a worker offers no capacity.
#[derive(Args, Clone, Debug)]
pub(crate) struct CapacityArgs {}

pub(crate) mod embedded {
    use longshore_client::Client;

    use crate::failure::Failure;

    /// No run executes in this process, so this type has no values.
    pub(crate) enum Embedded {}

    impl Embedded {
        pub(crate) fn client(&self) -> &Client {
            match *self {}
        }

        pub(crate) fn approved(&self) -> &[String] {
            match *self {}
        }

        pub(crate) fn kill_cancelled_steps(&self) {
            match *self {}
        }

        pub(crate) async fn failed(&mut self) -> Failure {
            match *self {}
        }

        pub(crate) async fn close(self) {}
    }
}

pub(crate) mod here {
    /// Defines functions that take any arguments of the given names, and refuse.
    macro_rules! refused {
        ($($name:ident($($argument:ident),*) -> $value:ty;)*) => {$(
            pub(crate) async fn $name($($argument: impl Sized),*) -> Result<$value, crate::failure::Failure> {
                Err(super::refusal())
            }
        )*};
    }

    refused! {
        run(_args, _output) -> u8;
        run_pipeline(_run, _pipeline, _dir, _args, _output) -> u8;
        retry(_state, _run, _client, _args, _output) -> u8;
        up(_args, _output) -> u8;
        worker(_args) -> u8;
        docker(_args, _output) -> u8;
        images(_args, _output) -> u8;
        debug(_state, _docker, _order, _inputs, _outputs) -> ();
        gc(_state, _args) -> crate::state_dir::Collected;
        snapshots(_state, _docker) -> Vec<longshore_wire::retention::ListedSnapshot>;
    }
}
