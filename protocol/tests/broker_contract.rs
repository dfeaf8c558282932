//! The contract tests of [`Broker`](longshore_protocol::broker::Broker), run against RabbitMQ and against the broker in
//! memory.
//!
//! `contract/outage.rs` tests what can only go wrong on a network, `contract/rabbitmq.rs` what only RabbitMQ has.

// No other crate uses the modules of a test program.
#![allow(unreachable_pub)]
// A test fails by panicking, also in its helpers.
#![allow(clippy::unwrap_used)]

mod contract;
#[path = "contract/outage.rs"]
mod outage;
#[path = "contract/proxy.rs"]
mod proxy;
#[path = "contract/rabbitmq.rs"]
mod rabbitmq;

use contract::TestBroker;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_test_kit::services;

impl TestBroker for MemoryBroker {
    fn another(&self) -> Self {
        MemoryBroker::another(self)
    }
}

impl TestBroker for AmqpBroker {
    fn another(&self) -> Self {
        amqp_broker()
    }
}

fn amqp_uri() -> String {
    services::env("LONGSHORE_TEST_AMQP")
}

fn amqp_broker() -> AmqpBroker {
    AmqpBroker::new(&amqp_uri(), "contract").unwrap()
}

/// Turns every listed function into one test per broker.
macro_rules! contract {
    ($($module:ident: $($name:ident),+;)+) => {
        mod memory {
            $($(
                #[tokio::test]
                async fn $name() {
                    let broker = longshore_protocol::broker::memory::MemoryBroker::new();
                    crate::contract::run(broker, crate::contract::$module::$name).await;
                }
            )+)+
        }

        mod amqp {
            $($(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                async fn $name() {
                    let broker = crate::amqp_broker();
                    crate::contract::run(broker, crate::contract::$module::$name).await;
                }
            )+)+
        }
    };
}

contract::every_test!(contract);
