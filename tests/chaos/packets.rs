//! Drops packets between the broker and one process, with iptables.

use std::path::PathBuf;

use longshore_tests::host::run_command;

use crate::testbed::Testbed;

/// Which packets are dropped, as seen from the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Both,
    ToBroker,
    FromBroker,
}

/// iptables rules that discard packets. Dropping this value removes the rules, so that a failed test does not disturb
/// the next one.
pub(crate) struct PacketLoss {
    /// The network namespace of the rules, if not this process's own.
    namespace: Option<PathBuf>,
    rules: Vec<Rule>,
}

struct Rule {
    chain: &'static str,
    args: Vec<String>,
}

impl PacketLoss {
    /// Drops packets between the broker and the worker beside Engine 1 or 2, in the Engine's network namespace.
    pub(crate) fn of_worker(testbed: &Testbed, engine: u8, direction: Direction) -> Self {
        let network = testbed.engine_network(engine);
        let port = testbed.amqp_port();
        let to = ["--dport", &port];
        let from = ["--sport", &port];
        Self::start(Some(network.namespace), direction, ("OUTPUT", &to), ("INPUT", &from))
    }

    /// Drops packets between the broker and the coordinator. Both use the loopback interface, and the workers do not.
    pub(crate) fn of_coordinator(testbed: &Testbed, direction: Direction) -> Self {
        let port = testbed.amqp_port();
        let loopback = ["-i", "lo"];
        let to = [&loopback[..], &["--dport", &port]].concat();
        let from = [&loopback[..], &["--sport", &port]].concat();
        Self::start(None, direction, ("INPUT", &to), ("INPUT", &from))
    }

    /// `to` and `from` are the chain and the match of the packets in each direction.
    fn start(
        namespace: Option<PathBuf>,
        direction: Direction,
        to: (&'static str, &[&str]),
        from: (&'static str, &[&str]),
    ) -> Self {
        let mut loss = Self { namespace, rules: Vec::new() };
        let both = [(to, Direction::ToBroker), (from, Direction::FromBroker)];
        let selected = both.into_iter().filter(|(_, this)| direction == Direction::Both || direction == *this);
        for ((chain, args), _) in selected {
            let args = ["-p", "tcp"].iter().chain(args).chain(&["-j", "DROP"]);
            let rule = Rule { chain, args: args.map(|&arg| arg.to_owned()).collect() };
            loss.iptables("-I", &rule);
            loss.rules.push(rule);
        }
        loss
    }

    /// Lets the packets pass again. Returns how many each rule has dropped.
    pub(crate) fn stop(self) -> Vec<u64> {
        self.rules.iter().map(|rule| self.dropped_by(rule)).collect()
    }

    fn dropped_by(&self, rule: &Rule) -> u64 {
        let list = self.run(&["-w", "-nvxL", rule.chain]);
        let port = rule.args.iter().position(|arg| arg.ends_with("port")).expect("every rule names a port");
        let side = if rule.args[port] == "--dport" { "dpt" } else { "spt" };
        let port = format!("{side}:{}", rule.args[port + 1]);
        let line = list.lines().find(|line| line.contains("DROP") && line.contains(&port));
        // The first number of the line.
        let packets = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
        packets.unwrap_or_else(|| panic!("the rule is not there any more:\n{list}"))
    }

    fn iptables(&self, verb: &str, rule: &Rule) {
        let args: Vec<&str> =
            ["-w", verb, rule.chain].into_iter().chain(rule.args.iter().map(String::as_str)).collect();
        self.run(&args);
    }

    fn run(&self, args: &[&str]) -> String {
        match &self.namespace {
            None => run_command("iptables", args),
            Some(namespace) => {
                let namespace = format!("--net={}", namespace.display());
                run_command("nsenter", &[&[namespace.as_str(), "iptables"], args].concat())
            }
        }
    }
}

impl Drop for PacketLoss {
    fn drop(&mut self) {
        for rule in &self.rules {
            self.iptables("-D", rule);
        }
    }
}
