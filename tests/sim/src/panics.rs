//! Collects the panics during a schedule. They could otherwise go unnoticed, because Tokio catches a task's panic, and
//! a standby takes over from a leader that has stopped.

use std::cell::RefCell;
use std::sync::Once;

thread_local! {
    /// The panics on this thread, which runs one schedule at a time.
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Returns the result of `work`, and a line for each panic that was caught within it. They are still printed.
pub fn during<T>(work: impl FnOnce() -> T) -> (T, Vec<String>) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.with_borrow_mut(|panics| panics.push(panic.to_string().replace('\n', " ")));
            print(panic);
        }));
    });
    PANICS.take();
    let result = work();
    (result, PANICS.take())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::runtime;

    #[test]
    fn the_panic_of_a_task_is_found_once() {
        let (ended, panics) = during(|| runtime().block_on(async { tokio::spawn(async { panic!("a bug") }).await }));
        assert!(ended.is_err_and(|error| error.is_panic()));
        assert!(matches!(&panics[..], [line] if line.contains("panics.rs") && line.ends_with("a bug")), "{panics:?}");
        assert_eq!(during(|| ()).1, Vec::<String>::new());
    }
}
