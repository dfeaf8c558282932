//! `longshore watch RUN`: follows a fleet's run until it is settled.

use crate::cli::{OneRunArgs, Output};
use crate::failure::Failure;
use crate::follow::{Host, follow};
use crate::runs;
use crate::signals::Interrupts;

pub(super) async fn run(args: &OneRunArgs, output: Output) -> Result<u8, Failure> {
    let (client, run) = runs::find_on_fleet(&args.remote, &args.run).await?;
    follow(run, Host::Fleet(&client), None, output, &mut Interrupts::catch()?).await
}
