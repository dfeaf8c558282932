//! A simulated process: the simulator can kill or stop it at any await, and it has a clock and random numbers of its
//! own.
//!
//! Each of the process's tasks is wrapped in `Confined`, which sets `CURRENT` while it is polled. `CURRENT` is a
//! thread-local variable, because the simulator runs each schedule on one thread.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::Instant;

thread_local! {
    /// The process whose task is being polled.
    static CURRENT: RefCell<Option<Process>> = const { RefCell::new(None) };
    /// The process whose clock and random numbers are used by code that belongs to no simulated process. [`outside`]
    /// sets it.
    static OUTSIDE: RefCell<Option<Process>> = const { RefCell::new(None) };
}

/// A hook that is called before and after every side effect of a process. The hook is allowed to kill or stop the
/// process.
pub type Points = Arc<dyn Fn(&Process) + Send + Sync>;

/// One process. Clones refer to the same one.
#[derive(Clone)]
pub struct Process(Arc<ProcessState>);

struct ProcessState {
    name: String,
    dead: AtomicBool,
    frozen: AtomicBool,
    /// When the process started, by tokio's clock. `wall_began_ms` is the same moment by the process's wall clock.
    began: Instant,
    wall_began_ms: AtomicI64,
    /// The state of the random number generator.
    random: AtomicU64,
    tasks: Mutex<Vec<AbortHandle>>,
    /// Tasks that were woken while the process was stopped.
    woken: Mutex<Vec<Waker>>,
    points: Points,
    /// The epoch of the last control message that the process executed.
    obeyed: AtomicU64,
    /// Whether the CPU time of the process's tasks is being measured. The next field holds the total, in nanoseconds.
    timed: AtomicBool,
    busy_ns: AtomicU64,
}

impl std::fmt::Debug for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Process").field(&self.0.name).finish()
    }
}

impl Process {
    /// A process that starts now, with `wall_ms` on its clock and random numbers from `seed`.
    pub fn new(name: impl Into<String>, wall_ms: u64, seed: u64, points: Points) -> Self {
        Self(Arc::new(ProcessState {
            name: name.into(),
            dead: AtomicBool::default(),
            frozen: AtomicBool::default(),
            began: Instant::now(),
            wall_began_ms: AtomicI64::new(i64::try_from(wall_ms).unwrap_or(i64::MAX)),
            random: AtomicU64::new(seed),
            tasks: Mutex::default(),
            woken: Mutex::default(),
            points,
            obeyed: AtomicU64::default(),
            timed: AtomicBool::default(),
            busy_ns: AtomicU64::default(),
        }))
    }

    /// The name, for traces.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Spawns a task in this simulated process. The caller need not be running in the process.
    pub fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let handle = tokio::spawn(Confined { process: self.clone(), task: Box::pin(task) });
        let mut tasks = self.0.tasks.lock();
        // Remove finished tasks from the list only when it is full and would otherwise reallocate.
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| !task.is_finished());
        }
        tasks.push(handle.abort_handle());
        handle
    }

    /// Simulates SIGKILL: no task is polled again, and all are dropped. Dropping the tasks runs destructors, which a
    /// real SIGKILL would not. So every simulated service must check [`is_dead`](Self::is_dead) and ignore calls from a
    /// dead process.
    pub fn kill(&self) {
        self.0.dead.store(true, Ordering::Relaxed);
        for task in self.0.tasks.lock().drain(..) {
            task.abort();
        }
    }

    /// Whether the process was killed.
    pub fn is_dead(&self) -> bool {
        self.0.dead.load(Ordering::Relaxed)
    }

    /// Suspends the process, like SIGSTOP.
    pub fn freeze(&self) {
        self.0.frozen.store(true, Ordering::Relaxed);
    }

    /// Resumes the process, like SIGCONT.
    pub fn thaw(&self) {
        self.0.frozen.store(false, Ordering::Relaxed);
        for waker in self.0.woken.lock().drain(..) {
            waker.wake();
        }
    }

    /// Whether the process is stopped.
    pub fn is_frozen(&self) -> bool {
        self.0.frozen.load(Ordering::Relaxed)
    }

    /// Sets the process's wall clock forward or back.
    pub fn set_clock_by(&self, ms: i64) {
        self.0.wall_began_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// The time on the process's wall clock.
    pub fn wall_ms(&self) -> u64 {
        let passed = i64::try_from(self.0.began.elapsed().as_millis()).unwrap_or(i64::MAX);
        let shown = self.0.wall_began_ms.load(Ordering::Relaxed).saturating_add(passed);
        u64::try_from(shown).unwrap_or(0)
    }

    /// The epoch of the last control message that the process executed (P22).
    pub fn obeyed(&self) -> u64 {
        self.0.obeyed.load(Ordering::Relaxed)
    }

    /// Starts to measure the CPU time of the process's tasks.
    pub fn measure(&self) {
        self.0.timed.store(true, Ordering::Relaxed);
    }

    /// The measured CPU time of the process's tasks, in real rather than simulated time.
    pub fn busy(&self) -> Duration {
        Duration::from_nanos(self.0.busy_ns.load(Ordering::Relaxed))
    }

    /// Runs `act` without counting its CPU time towards this process. Use it for work that another machine, such as the
    /// broker, would do in reality.
    pub fn elsewhere<T>(&self, act: impl FnOnce() -> T) -> T {
        if !self.0.timed.load(Ordering::Relaxed) {
            return act();
        }
        let began = std::time::Instant::now();
        let result = act();
        self.0.busy_ns.fetch_sub(nanos(began), Ordering::Relaxed);
        result
    }

    fn random(&self) -> u64 {
        // Advance the state of the SplitMix64 generator (Steele, Lea, Flood 2014).
        let state = self.0.random.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        let mut z = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A fault injection point, called before and after each side effect. The simulator may kill or stop the process
    /// here. After a kill, this function never returns. After a stop, it returns when the process continues.
    pub async fn point(&self) {
        (self.0.points)(self);
        if self.is_dead() {
            std::future::pending::<()>().await;
        }
        if self.is_frozen() {
            // Yield while the process is suspended. The `Confined` wrapper polls this task again only after `thaw`
            // resumes the process.
            tokio::task::yield_now().await;
        }
    }

    pub(super) async fn blocking<T>(&self, work: impl FnOnce() -> T) -> T {
        self.point().await;
        let done = work();
        self.point().await;
        done
    }
}

/// The process whose task is being polled on this thread.
pub fn current() -> Option<Process> {
    CURRENT.with_borrow(Clone::clone)
}

/// Sets the process whose clock and random numbers are used outside of any process, for instance by the commands in a
/// simulated Docker Engine.
pub fn outside(process: Option<Process>) {
    OUTSIDE.set(process);
}

/// The simulated time since boot, in milliseconds. It is the same on every host, because the simulator never adjusts
/// this clock or suspends a host.
pub fn boot_ms() -> Option<u64> {
    let outside = OUTSIDE.with_borrow(Clone::clone)?;
    // Add a large offset, so that times shortly before the start of the simulation are still above zero.
    Some(1_000_000_000 + u64::try_from(outside.0.began.elapsed().as_millis()).unwrap_or(u64::MAX))
}

fn current_or_outside() -> Option<Process> {
    current().or_else(|| OUTSIDE.with_borrow(Clone::clone))
}

pub(super) fn spawn<F>(task: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    match current() {
        Some(process) => process.spawn(task),
        None => tokio::spawn(task),
    }
}

pub(super) fn wall_ms() -> Option<u64> {
    current_or_outside().map(|process| process.wall_ms())
}

pub(super) fn random() -> Option<u64> {
    current_or_outside().map(|process| process.random())
}

pub(super) fn obeys(epoch: crate::Epoch) {
    if let Some(process) = current() {
        process.0.obeyed.store(epoch.0, Ordering::Relaxed);
        (process.0.points)(&process);
    }
}

/// Wraps a task so that it runs as part of one simulated process.
struct Confined<F> {
    process: Process,
    task: Pin<Box<F>>,
}

impl<F: Future> Future for Confined<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if self.process.is_dead() {
            return Poll::Pending; // `kill` has aborted the task, too
        }
        if self.process.is_frozen() {
            self.process.0.woken.lock().push(context.waker().clone());
            return Poll::Pending;
        }
        let _current = SetCurrent::to(self.process.clone());
        if !self.process.0.timed.load(Ordering::Relaxed) {
            return self.task.as_mut().poll(context);
        }
        let began = std::time::Instant::now();
        let polled = self.task.as_mut().poll(context);
        self.process.0.busy_ns.fetch_add(nanos(began), Ordering::Relaxed);
        polled
    }
}

fn nanos(began: std::time::Instant) -> u64 {
    u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX)
}

/// Sets [`CURRENT`], and restores it when dropped.
struct SetCurrent(Option<Process>);

impl SetCurrent {
    fn to(process: Process) -> Self {
        Self(CURRENT.replace(Some(process)))
    }
}

impl Drop for SetCurrent {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}
