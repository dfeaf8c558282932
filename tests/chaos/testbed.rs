//! The services that every row uses, started by `scripts/chaos.sh` or by a test.

use std::path::PathBuf;

use longshore_tests::host::run_command;
use longshore_tests::services;

use crate::agents::Streams;

/// How the services are reached.
#[derive(Clone, Debug)]
pub(crate) struct Testbed {
    /// The services' directory.
    dir: PathBuf,
    /// RabbitMQ's address.
    pub(crate) amqp: String,
    /// The virtual host in that address.
    pub(crate) vhost: String,
    /// The first two numbers of the addresses of the veth links to the Engines' network namespaces. `None` within
    /// `make test-long`, which drops no packets.
    links: Option<String>,
    /// Set if the row has sandboxes too.
    pub(crate) agents: Option<Streams>,
}

/// The network namespace of an Engine.
pub(crate) struct EngineNetwork {
    pub(crate) namespace: PathBuf,
    /// The address of the tests' own namespace from there.
    pub(crate) gateway: String,
    /// RabbitMQ's address from there.
    pub(crate) amqp: String,
}

impl Testbed {
    pub(crate) fn find() -> Self {
        Self {
            dir: services::dir(),
            amqp: services::env("LONGSHORE_TEST_AMQP"),
            vhost: "/".to_owned(),
            links: std::env::var("LONGSHORE_CHAOS_CABLES").ok(),
            agents: None,
        }
    }

    /// Commands run in sandboxes from the row's start to its end.
    pub(crate) fn with_agents(self, streams: Streams) -> Self {
        Self { agents: Some(streams), ..self }
    }

    /// The same beside other tests: with a new virtual host, because listing all of their queues takes a minute.
    pub(crate) fn beside_other_tests() -> Self {
        let shared = Self::find();
        let vhost = uuid::Uuid::new_v4().simple().to_string();
        shared.rabbitmqctl(&["add_vhost", &vhost]);
        shared.rabbitmqctl(&["set_permissions", "--vhost", &vhost, "guest", ".*", ".*", ".*"]);
        Self { amqp: format!("{}/{vhost}", shared.amqp.trim_end_matches('/')), vhost, ..shared }
    }

    /// The current value of a variable of the services: process ids change.
    fn env(&self, name: &str) -> String {
        services::read_env(&self.dir).remove(name).unwrap_or_else(|| panic!("scripts/services.sh names no {name}"))
    }

    /// The process id of a service.
    pub(crate) fn pid(&self, service: &str) -> u32 {
        let name = format!("LONGSHORE_TEST_{}_PID", service.to_uppercase().replace('-', "_"));
        self.env(&name).parse().expect("a process id")
    }

    /// Kills a service (SIGKILL).
    pub(crate) fn kill(&self, service: &str) {
        services::script(&["kill", &self.dir.display().to_string(), service]);
    }

    /// Starts a service again and waits until it answers.
    pub(crate) fn start(&self, service: &str) {
        services::script(&["start", &self.dir.display().to_string(), service]);
    }

    /// Runs `rabbitmqctl` and returns its output.
    pub(crate) fn rabbitmqctl(&self, args: &[&str]) -> String {
        run_command(&self.env("LONGSHORE_TEST_RABBITMQCTL"), args)
    }

    /// The address of Engine 1 or 2.
    pub(crate) fn engine(&self, number: u8) -> String {
        self.env(&format!("LONGSHORE_TEST_DOCKER_{number}"))
    }

    /// RabbitMQ's port.
    pub(crate) fn amqp_port(&self) -> String {
        self.amqp.rsplit(':').next().and_then(|rest| rest.split('/').next()).expect("an address has a port").to_owned()
    }

    /// The network namespace of Engine 1 or 2, if there is a link to it.
    pub(crate) fn engine_network(&self, engine: u8) -> Option<EngineNetwork> {
        let links = self.links.as_ref()?;
        let namespace = PathBuf::from(format!("/run/netns/longshore-{}-{engine}", self.env("LONGSHORE_TEST_MARK")));
        let gateway = format!("{links}.{engine}.1");
        let amqp = format!("amqp://guest:guest@{gateway}:{}", self.amqp_port());
        Some(EngineNetwork { namespace, gateway, amqp })
    }
}
