//! Sends the output of a simulated worker's attempts (P14, P15).

use std::sync::Arc;

use longshore_protocol::broker::Outgoing;
use longshore_protocol::output::{OutputMessage, window_bytes};
use longshore_protocol::process::wall_ms;
use longshore_protocol::{Shard, wire};

use super::hosts::topology;
use super::worker::{Worker, sleep_until};

/// Sends each attempt's output when it is due, in a message of its own. At each tick of the worker's gather timer,
/// sends all gathered output in one message.
pub(super) async fn send(worker: Arc<Worker>) {
    let to = topology().output(Shard(0)).address();
    let mut tick_ms = None;
    loop {
        let now = wall_ms();
        let is_tick = tick_ms.is_some_and(|tick| tick <= now);
        let (mut messages, mut gathered) = (Vec::new(), Vec::new());
        let due_ms = {
            let mut state = worker.state.lock();
            let window = window_bytes(state.steps.len());
            for (claim, step) in &mut state.steps {
                let is_joined = is_tick && step.is_gathered();
                let is_due = is_joined || step.output_due_ms(window).is_some_and(|due| due <= now);
                let runs = if is_due { step.take_output(now, window) } else { Vec::new() };
                if runs.is_empty() {
                    continue;
                }
                let message = OutputMessage {
                    worker: worker.host.id.clone(),
                    incarnation: worker.incarnation,
                    claim: claim.clone(),
                    runs,
                    partial: Vec::new(),
                    followed: step.is_gathered().then_some(step.is_followed),
                };
                let message = Outgoing::new(to.clone(), wire::encode(&message));
                if is_joined { message.join(&mut gathered) } else { messages.push(message) }
            }
            let period = state.steps.values().filter(|step| step.is_gathered()).map(|step| step.gather_ms).min();
            tick_ms = period.map(|period| now + period - (now + worker.offset_ms(period)) % period);
            state.steps.values().filter_map(|step| step.output_due_ms(window)).chain(tick_ms).min()
        };
        messages.append(&mut gathered);
        worker.publish(messages).await;
        sleep_until(due_ms, &worker.output_changed).await;
    }
}
