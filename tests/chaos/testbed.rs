//! The services that every chaos test uses, started by `scripts/chaos.sh` or by a test.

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
    /// The first two octets of the IP addresses on the veth links to the Docker Engines' network namespaces.
    links: String,
    /// Set if the test also runs sandboxes.
    pub(crate) agents: Option<Streams>,
}

/// The network namespace of an Engine.
pub(crate) struct EngineNetwork {
    pub(crate) namespace: PathBuf,
    /// The address of the tests' own namespace as seen from the Docker Engine's namespace.
    pub(crate) gateway: String,
    /// RabbitMQ's address as seen from the Docker Engine's namespace.
    pub(crate) amqp: String,
}

impl Testbed {
    pub(crate) fn find() -> Self {
        Self {
            dir: services::dir(),
            amqp: services::env("LONGSHORE_TEST_AMQP"),
            links: std::env::var("LONGSHORE_CHAOS_CABLES").expect("scripts/chaos.sh starts this program"),
            agents: None,
        }
    }

    /// Makes the test run commands in sandboxes from its start to its end.
    pub(crate) fn with_agents(self, streams: Streams) -> Self {
        Self { agents: Some(streams), ..self }
    }

    /// Reads the current value of one of the services' variables. Values such as process ids change during a test.
    fn env(&self, name: &str) -> String {
        // A variable is missing until a test has asked for its service.
        services::read_env(&self.dir).remove(name).unwrap_or_else(|| services::env(name))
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

    /// The network namespace of Engine 1 or 2.
    pub(crate) fn engine_network(&self, engine: u8) -> EngineNetwork {
        let links = &self.links;
        let namespace = PathBuf::from(format!("/run/netns/longshore-{}-{engine}", self.env("LONGSHORE_TEST_MARK")));
        let gateway = format!("{links}.{engine}.1");
        let amqp = format!("amqp://guest:guest@{gateway}:{}", self.amqp_port());
        EngineNetwork { namespace, gateway, amqp }
    }
}
