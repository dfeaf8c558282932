//! Runs the contract tests of broker and store against the simulated ones.

use std::sync::Arc;
use std::time::Duration;

use longshore_sim::broker::{SimBroker, SimClient};
use longshore_sim::plan::Noise;
use longshore_sim::rng::Rng;
use longshore_sim::store::SimDatabase;
use longshore_sim::world::World;
use longshore_storage::store::Store;
use longshore_tests::store_contract::TestDatabase;

use crate::contract::{self, TestBroker};

fn quiet() -> World {
    World::new(Rng::new(1), Noise::default(), false)
}

impl TestBroker for SimClient {
    fn another(&self) -> Self {
        self.broker().client(None)
    }
}

/// Turns every listed function into a test of the simulated broker.
macro_rules! of_the_broker {
    ($($module:ident: $($name:ident),+;)+) => {
        mod broker {
            $($(
                #[tokio::test(start_paused = true)]
                async fn $name() {
                    let broker = super::SimBroker::new(super::quiet()).client(None);
                    crate::contract::run(broker, crate::contract::$module::$name).await;
                }
            )+)+
        }
    };
}

contract::every_test!(of_the_broker);

struct Simulated(SimDatabase);

impl TestDatabase for Simulated {
    async fn open(&self) -> Arc<dyn Store> {
        Arc::new(self.0.connect(None))
    }

    async fn crash(&self, store: Arc<dyn Store>) {
        drop(store);
    }

    async fn advance(&self, time: Duration) -> Duration {
        tokio::time::pause();
        tokio::time::advance(time).await;
        tokio::time::resume();
        time
    }
}

mod store {
    longshore_tests::store_contract!(super::Simulated(super::SimDatabase::new(super::quiet())));
}
