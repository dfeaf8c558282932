//! Checks RabbitMQ, Postgres and the coordinator. Each is checked only if its address is given.

use longshore_core::view::WorkerView;
use longshore_protocol::broker::amqp::{AmqpBroker, shown_address};
use longshore_protocol::capabilities::Capability;
use longshore_storage::store::StoreError;
use longshore_storage::store::postgres::{PostgresAddress, probe};

use super::check::{Check, CheckState};
use crate::cli::Remote;
use crate::failure::Failure;
use crate::runs;

/// How many workers a message names. `longshore workers` lists them all.
const NAMED_MAX: usize = 3;

pub(super) async fn rabbitmq(uri: Option<&str>) -> Check {
    let name = "RabbitMQ";
    let Some(uri) = uri.filter(|uri| !uri.is_empty()) else {
        return Check::new(name, CheckState::NotChecked, "no address given with --amqp or LONGSHORE_AMQP");
    };
    let at = shown_address(uri).map_or_default(|address| format!(" at {address}"));
    match AmqpBroker::probe(uri).await {
        Ok(server) => Check::new(name, CheckState::Ok, format!("{} {}{at}", server.product, server.version)),
        Err(error) => Check::new(name, CheckState::Problem, format!("cannot use RabbitMQ{at}: {}", error.reason()))
            .hint("start RabbitMQ, or fix the address, user and password in --amqp or LONGSHORE_AMQP"),
    }
}

pub(super) async fn postgres(uri: Option<&str>) -> Check {
    let name = "Postgres";
    let Some(uri) = uri.filter(|uri| !uri.is_empty()) else {
        return Check::new(name, CheckState::NotChecked, "no address given with --database or LONGSHORE_DATABASE");
    };
    let address: PostgresAddress = match uri.parse() {
        Ok(address) => address,
        Err(reason) => {
            return Check::new(name, CheckState::Problem, reason).hint("fix --database or LONGSHORE_DATABASE");
        }
    };
    match probe(&address).await {
        Ok(version) => Check::new(name, CheckState::Ok, format!("{version} at {address}")),
        Err(error) => {
            let hint = match error {
                StoreError::SharedSession => "use session pooling for this database, or the address of Postgres itself",
                _ => {
                    "start Postgres, or fix the address, user, password and database in --database or \
                      LONGSHORE_DATABASE"
                }
            };
            Check::new(name, CheckState::Problem, format!("cannot use {address}: {error}")).hint(hint)
        }
    }
}

pub(super) async fn coordinator(remote: &Remote) -> Check {
    let name = "coordinator";
    let Some(client) = runs::named_fleet(remote).transpose() else {
        let found = "no address given with `longshore login`, --coordinator or LONGSHORE_COORDINATOR";
        return Check::new(name, CheckState::NotChecked, found);
    };
    let workers = async {
        let client = client?;
        client.ready().await?;
        // Listing the workers also tests the token, which `/readyz` does not need.
        Ok::<_, Failure>(client.worker_list().await?)
    };
    let (mut workers, trusts_any_worker) = match workers.await {
        Ok(list) => (list.workers, list.trusts_any_worker),
        Err(failure) => return Check::problem(name, failure),
    };
    workers.retain(|worker| !worker.left);
    let alive = workers.iter().filter(|worker| worker.alive).count();
    let found = format!("ready, {alive} of {} workers alive", workers.len());
    if alive == 0 {
        return Check::new(name, CheckState::Warning, found).hint("start a `longshore worker`");
    }
    let those = |has: fn(&WorkerView) -> bool| {
        let names: Vec<_> = workers.iter().filter(|it| it.alive && has(it)).map(|it| it.worker.as_str()).collect();
        let more = if names.len() > NAMED_MAX { ", …" } else { "" };
        (!names.is_empty()).then(|| names[..names.len().min(NAMED_MAX)].join(", ") + more)
    };
    if let Some(names) = those(|worker| worker.token_refused) {
        return Check::new(name, CheckState::Problem, format!("{found}; it refuses the token of {names}")).hint(
            "these workers take no steps: restart them with a token from `longshore token add NAME --scopes worker`",
        );
    }
    if let Some(names) = those(|worker| worker.disk_full) {
        return Check::new(name, CheckState::Warning, format!("{found}; the disk of {names} is nearly full"))
            .hint("these workers take no steps until disk space is freed");
    }
    if trusts_any_worker {
        let found = format!("{found}; any broker account gets secrets, and any token in --tokens can read every blob");
        let hint = match those(|worker| !worker.capabilities.has(Capability::Guards)) {
            Some(names) => format!("upgrade {names}, then start the coordinator with --strict-workers"),
            None => "give workers a token from `longshore token add NAME --scopes worker`, and start the coordinator \
                 with --strict-workers"
                .to_owned(),
        };
        return Check::new(name, CheckState::Warning, found).hint(hint);
    }
    Check::new(name, CheckState::Ok, found)
}
