//! RabbitMQ: its state, and how it is stopped.

use std::net::TcpStream;

use crate::testbed::Testbed;

/// The name of the service.
pub(crate) const NAME: &str = "rabbitmq";

/// For how long the node has been up.
pub(crate) fn uptime_secs(testbed: &Testbed) -> f64 {
    let millis = testbed.rabbitmqctl(&["eval", "element(1, erlang:statistics(wall_clock))."]);
    millis.trim().parse::<f64>().expect("milliseconds") / 1000.0
}

/// Whether a process listens on its port.
pub(crate) fn listens(testbed: &Testbed) -> bool {
    TcpStream::connect(("127.0.0.1", testbed.amqp_port().parse().expect("a port"))).is_ok()
}

/// Whether RabbitMQ has a memory alarm.
pub(crate) fn is_in_alarm(testbed: &Testbed) -> bool {
    testbed.rabbitmqctl(&["eval", "rabbit_alarm:get_alarms()."]).contains("memory")
}

/// How many connections the alarm blocks.
pub(crate) fn blocked(testbed: &Testbed) -> usize {
    let states = testbed.rabbitmqctl(&["list_connections", "--silent", "state"]);
    states.lines().filter(|state| matches!(state.trim(), "blocked" | "blocking")).count()
}

/// Shuts RabbitMQ down and waits until it has ended.
pub(crate) fn stop(testbed: &Testbed) {
    testbed.rabbitmqctl(&["shutdown"]);
}

/// Kills RabbitMQ with SIGKILL.
pub(crate) fn kill(testbed: &Testbed) {
    testbed.kill(NAME);
}
