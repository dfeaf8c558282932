//! `longshore doctor`: checks what Longshore needs, and says how to fix problems.

mod check;
mod disk;
#[cfg(has_worker)]
mod docker;
mod repositories;
mod services;

use std::fmt::Write as _;

use self::check::{Check, CheckState};
#[cfg(has_worker)]
use self::docker::check as engine_checks;
use crate::cli::{DoctorArgs, Output};
use crate::failure::{EXIT_INFRA, Failure};
use crate::render::style::{Colour, Style};
use crate::render::{json, screen};

pub(super) async fn run(args: &DoctorArgs, output: Output) -> Result<u8, Failure> {
    let (docker, rabbitmq, postgres, coordinator, repositories) = tokio::join!(
        engine_checks(args.docker.as_deref()),
        services::rabbitmq(args.amqp.as_deref()),
        services::postgres(args.database.as_deref()),
        services::coordinator(&args.remote),
        repositories::check(&args.remote),
    );
    let mut checks = docker;
    checks.extend([rabbitmq, postgres, coordinator]);
    checks.extend(repositories);
    checks.extend(disk::check());
    let text = match output {
        Output::Json => json::lines("check", &checks),
        Output::Text => page(&checks, Style::detect()),
    };
    screen::print(text.as_bytes())?;
    let has_problem = checks.iter().any(|check| check.state == CheckState::Problem);
    Ok(if has_problem { EXIT_INFRA } else { 0 })
}

#[cfg(not(has_worker))]
fn engine_checks(_address: Option<&str>) -> impl Future<Output = Vec<Check>> {
    std::future::ready(vec![Check::new("Docker", CheckState::NotChecked, "this program was built without a worker")])
}

fn page(checks: &[Check], style: Style) -> String {
    let width = checks.iter().map(|check| check.name.len()).max().unwrap_or(0);
    let mut text = String::new();
    for Check { name, state, found, hint } in checks {
        let mark = match state {
            CheckState::Ok => style.paint(Colour::Green, "✓"),
            CheckState::Warning => style.paint(Colour::Yellow, "!"),
            CheckState::Problem => style.paint(Colour::Red, "✗"),
            CheckState::NotChecked => style.paint(Colour::Dim, "-"),
        };
        let _ = writeln!(text, "{mark} {name:width$}  {found}");
        if let Some(hint) = hint {
            let _ = writeln!(text, "  {:width$}  → {hint}", "");
        }
    }
    text
}
