//! A wrapper that sets the CA certificate variables for a process that is not started by a supervisor. It can be called
//! in four ways:
//!
//! ```text
//! trust PROGRAM ARGUMENT...             executes the program with the variables
//! trust-service PROGRAM ARGUMENT...     the same, and leaves the rule for sudo in the container
//! "trust INTERPRETER [OPTION]" SCRIPT   as the kernel passes a line with `#!`
//! trust                                 prints the variables for a shell's `eval`
//! ```

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::{env, io};

use super::{Authorities, Environment};

/// A shell's exit codes.
const CANNOT_EXECUTE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// Runs this program as the wrapper. Returns `None` if the first argument selects neither `trust` nor `trust-service`,
/// or if there are no certificates.
pub(crate) fn run() -> Option<ExitCode> {
    let arguments: Vec<_> = env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let [own_path, first, rest @ ..] = &arguments[..] else { return None };
    let mut words = first.splitn(3, [' ', '\t']).map(str::trim);
    let form = words.next().filter(|form| matches!(*form, "trust" | "trust-service"))?;
    let argv: Vec<_> = words.map(str::to_owned).chain(rest.iter().cloned()).collect();
    let authorities = Authorities::beside(Path::new(own_path))?;

    let variables = match new_variables(&authorities) {
        Ok(variables) => variables,
        Err(error) => {
            eprintln!("{error}");
            return Some(ExitCode::from(CANNOT_EXECUTE));
        }
    };
    let Some((program, arguments)) = argv.split_first() else {
        for (name, value) in variables {
            println!("export {name}='{}'", value.replace('\'', r"'\''"));
        }
        return Some(ExitCode::SUCCESS);
    };
    if form == "trust-service" {
        authorities.sudo.install(&argv);
    }
    let error = Command::new(program).args(arguments).envs(variables).exec();
    eprintln!("{program}: {error}");
    Some(ExitCode::from(if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { CANNOT_EXECUTE }))
}

fn new_variables(authorities: &Authorities) -> io::Result<Environment> {
    let texts = env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let mut variables: Environment = texts.collect();
    let inherited = variables.len();
    authorities.add_variables(&mut variables)?;
    Ok(variables.split_off(inherited))
}
