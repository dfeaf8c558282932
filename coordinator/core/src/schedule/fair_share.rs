//! Divides the time on workers' slots (slot-time) fairly among tenants and runs, according to their weights.
//!
//! Start-time fair queueing (Goyal, Vin, Cheng: "Start-time Fair Queueing", SIGCOMM 1996) on slot-milliseconds, once
//! among the tenants of a pool and once among each tenant's runs there. Each tenant and run has an account of the
//! slot-time that it received, divided by its weight; of those with waiting steps, the one that received least goes
//! next. Two things differ from scheduling network packets:
//!
//! * Nobody knows how long a step will take. So a tenant pays for an attempt at dispatch, based on the duration of its
//!   recent attempts. It pays again if the attempt runs longer, and any surplus is refunded at the end. Running
//!   attempts therefore cost more as time passes, whereas stride scheduling would charge all of them the same.
//! * A tenant that returns after a pause starts level with the others: at what the most recently chosen tenant had
//!   consumed, or at the minimum that any waiting tenant has received. Unused time earns no credit. Advance payments
//!   count only for the time that has passed, because the rest may be refunded.
//!
//! Pools have separate accounts: a slot in one is of no use to a step of another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_protocol::{PoolName, RunId};

use super::least_first::LeastFirst;
use crate::journal::{JobQueue, Millis};
use crate::state::AttemptKey;

/// The minimum slot time that is charged in advance for an attempt, in ms. It is also the estimate for a tenant's first
/// attempts. One second is enough to make each of many simultaneous dispatches count, and longer steps are charged more
/// as they run.
const FIRST_PAY_MS: u64 = 1_000;

/// The scale factor for slot-time. Milliseconds are counted in thousandths, so that they can be divided by weights up
/// to a thousand.
const SCALE: u64 = 1_000;

/// How much more slot time (in ms) a run can receive than another run of the same tenant before it must give way. Until
/// then, its steps go first if they can reuse their parent's container. One minute lets a small run finish without
/// interruption, so a thousand small runs do not leave a thousand idle containers.
const AHEAD_MS: u64 = 60_000;

/// The largest weight of a tenant. Weights are whole numbers from 1.
pub const WEIGHT_MAX: u32 = 1_000;

/// Whether a run that has received `one` slot time is far behind a run that has received `other`. If so, it goes first,
/// even before steps of the other run that could reuse their parent's container.
pub(crate) fn is_behind(one: u64, other: u64) -> bool {
    one.saturating_add(AHEAD_MS * SCALE) < other
}

#[derive(Debug, Default)]
pub(crate) struct FairShare {
    pools: BTreeMap<PoolName, Pool>,
    /// The slot-time charged in advance for each attempt that has not ended.
    bills: BTreeMap<(RunId, usize), Bill>,
    /// When each running attempt will have used up the slot-time that was charged in advance.
    due: BTreeSet<(Millis, RunId, usize)>,
}

#[derive(Debug, Default)]
struct Pool {
    tenants: BTreeMap<Arc<str>, Tenant>,
    /// The starting balance for a tenant that becomes active: the slot time that the most recently chosen tenant had
    /// consumed. After a refund, this drops to the minimum among the waiting tenants.
    reached: u64,
}

#[derive(Debug)]
struct Tenant {
    weight: u64,
    account: Account,
    /// A moving average of the duration of the tenant's attempts, in ms.
    usual_ms: u64,
    /// The accounts of the tenant's runs. INVARIANT: there is one for each unsettled run that is waiting in this pool
    /// or was charged for an attempt in it.
    runs: BTreeMap<RunId, Account>,
    /// The starting balance for a run that becomes active. It works like [`Pool::reached`], but among this tenant's
    /// runs.
    reached: u64,
    /// Runs with unclaimed jobs in the pool's queue.
    queued: LeastFirst<RunId, u64>,
}

/// The slot-time account of a tenant or a run in one pool.
#[derive(Debug, Default)]
struct Account {
    received: u64,
    /// The number of waiting steps.
    waiting: usize,
    /// Unclaimed jobs in the pool's queue.
    queued: usize,
    /// Attempts that have not ended.
    open: usize,
    /// The slot-time paid for the unfinished attempts, in ms.
    paid_ms: u64,
    /// The number of unfinished attempts that a worker has accepted. The next field sums the times at which they were
    /// accepted.
    owned: u64,
    owned_since: u64,
}

impl Account {
    /// The slot time actually used so far. This excludes time that was charged in advance and has not passed yet.
    fn consumed(&self, now: Millis, weight: u64) -> u64 {
        let passed = (self.owned * now).saturating_sub(self.owned_since);
        self.received.saturating_sub(self.paid_ms.saturating_sub(passed) * SCALE / weight)
    }

    fn opened(&mut self, paid_ms: u64) {
        self.open += 1;
        self.paid_ms += paid_ms;
    }

    fn owned(&mut self, at: Millis) {
        self.owned += 1;
        self.owned_since += at;
    }

    fn closed(&mut self, bill: &Bill) {
        // Subtract without going below zero. The account can be newer than this attempt's charge, if the run's account
        // was deleted and the run was then retried.
        self.open = self.open.saturating_sub(1);
        self.paid_ms = self.paid_ms.saturating_sub(bill.paid_ms);
        if let Some(at) = bill.accepted_at {
            self.owned = self.owned.saturating_sub(1);
            self.owned_since = self.owned_since.saturating_sub(at);
        }
    }
}

#[derive(Debug)]
struct Bill {
    pool: PoolName,
    tenant: Arc<str>,
    paid_ms: u64,
    accepted_at: Option<Millis>,
    /// Whether the attempt's job is still waiting in the pool's shared queue.
    queued: bool,
}

impl FairShare {
    /// Records that a step is waiting for a slot of this pool.
    pub(crate) fn waits(&mut self, pool: &PoolName, tenant: &Arc<str>, weight: u32, run: RunId) {
        let pool = self.pools.entry(pool.clone()).or_default();
        if pool.tenant(tenant, weight).account.waiting == 0 {
            let waiting = pool.tenants.values().filter(|tenant| tenant.account.waiting > 0);
            let least = waiting.map(|tenant| tenant.account.received).min().unwrap_or(0);
            let start = least.max(pool.reached);
            let account = &mut pool.tenant(tenant, weight).account;
            account.received = account.received.max(start);
        }
        let tenant = pool.tenant(tenant, weight);
        tenant.account.waiting += 1;
        let run = tenant.runs.entry(run).or_default();
        if run.waiting == 0 {
            run.received = run.received.max(tenant.reached);
        }
        run.waiting += 1;
    }

    pub(crate) fn stops_waiting(&mut self, pool: &PoolName, tenant: &str, run: RunId) {
        let Some(tenant) = self.pools.get_mut(pool).and_then(|pool| pool.tenants.get_mut(tenant)) else { return };
        tenant.account.waiting -= 1;
        if let Some(run) = tenant.runs.get_mut(&run) {
            run.waiting -= 1;
        }
    }

    /// The slot-time that a tenant has received in this pool. If two tenants received the same, the one with fewer open
    /// attempts goes first.
    pub(crate) fn of_tenant(&self, pool: &PoolName, tenant: &str) -> (u64, usize) {
        let tenant = self.pools.get(pool).and_then(|pool| pool.tenants.get(tenant));
        tenant.map_or((0, 0), Tenant::received)
    }

    /// The slot-time that each of a tenant's runs has received in this pool.
    pub(crate) fn of_runs(&self, pool: &PoolName, tenant: &str) -> impl Fn(RunId) -> u64 {
        let tenant = self.pools.get(pool).and_then(|pool| pool.tenants.get(tenant));
        move |run| tenant.and_then(|tenant| tenant.runs.get(&run)).map_or(0, |run| run.received)
    }

    /// Charges the tenant slot-time in advance for an attempt that was just dispatched.
    pub(crate) fn dispatched(
        &mut self,
        key: AttemptKey,
        queue: &JobQueue,
        pool: &PoolName,
        tenant: &Arc<str>,
        weight: u32,
        at: Millis,
    ) {
        let queued = queue.is_of_pool();
        let of_pool = self.pools.entry(pool.clone()).or_default();
        let of_tenant = of_pool.tenant(tenant, weight);
        let paid_ms = of_tenant.usual_ms;
        let before = of_tenant.account.consumed(at, of_tenant.weight);
        let run = of_tenant.runs.entry(key.run).or_default();
        of_tenant.reached = of_tenant.reached.max(run.consumed(at, 1));
        run.opened(paid_ms);
        if queued {
            of_tenant.account.queued += 1;
            run.queued += 1;
            of_tenant.queued.insert(&key.run);
        }
        of_tenant.account.opened(paid_ms);
        of_pool.reached = of_pool.reached.max(before);
        self.pay(pool, tenant, key.run, paid_ms);
        let bill = Bill { pool: pool.clone(), tenant: Arc::clone(tenant), paid_ms, accepted_at: None, queued };
        self.bills.insert((key.run, key.step), bill);
    }

    /// Starts counting an attempt's slot-time, because a worker has claimed the attempt.
    pub(crate) fn accepted(&mut self, id: RunId, index: usize, at: Millis) {
        self.left_queue(id, index);
        let Some(bill) = self.bills.get_mut(&(id, index)) else { return };
        bill.accepted_at = Some(at);
        self.due.insert((at + bill.paid_ms, id, index));
        let pool = bill.pool.clone();
        let tenant = Arc::clone(&bill.tenant);
        self.each_account(&pool, &tenant, id, |account| account.owned(at));
    }

    fn left_queue(&mut self, id: RunId, index: usize) {
        let Some(bill) = self.bills.get_mut(&(id, index)).filter(|bill| bill.queued) else { return };
        bill.queued = false;
        let pool = self.pools.get_mut(&bill.pool).expect("a bill names a pool");
        let tenant = pool.tenants.get_mut(&bill.tenant).expect("a bill names a tenant");
        tenant.account.queued -= 1;
        let run = tenant.runs.get_mut(&id).expect("a run with a bill has an account");
        run.queued -= 1;
        if run.queued == 0 {
            tenant.queued.remove(&id);
        }
    }

    /// Whether the pool's queue holds a job that deserves to go first. That is a job of a tenant that has received less
    /// slot time than `tenant`, or of a run of the same tenant that has received less than `run`.
    pub(crate) fn less_is_queued(&mut self, pool: &PoolName, tenant: &str, run: RunId) -> bool {
        let received = self.of_tenant(pool, tenant);
        let Some(pool) = self.pools.get_mut(pool) else { return false };
        let less =
            |(other, of): (&Arc<str>, &Tenant)| &**other != tenant && of.account.queued > 0 && of.received() < received;
        if pool.tenants.iter().any(less) {
            return true;
        }
        let Some(Tenant { runs, queued, .. }) = pool.tenants.get_mut(tenant) else { return false };
        let of_run = |run: &RunId| runs.get(run).map_or(0, |run| run.received);
        queued.first(of_run).is_some_and(|first| first != run && is_behind(of_run(&first), of_run(&run)))
    }

    /// Charges more slot-time to attempts that have used up their advance charge. Each charge adds a quarter of the
    /// elapsed time. So an attempt needs only a few dozen charges however long it runs, and is never charged more than
    /// a quarter in advance.
    pub(crate) fn time_passed(&mut self, now: Millis) {
        while let Some(&(at, run, step)) = self.due.first()
            && at <= now
        {
            self.due.pop_first();
            let Some(bill) = self.bills.get_mut(&(run, step)) else { continue };
            let elapsed = now.saturating_sub(bill.accepted_at.unwrap_or(now));
            let more = elapsed.saturating_sub(bill.paid_ms) + (elapsed / 4).max(FIRST_PAY_MS);
            bill.paid_ms += more;
            let until = bill.accepted_at.unwrap_or(now) + bill.paid_ms;
            let pool = bill.pool.clone();
            let tenant = Arc::clone(&bill.tenant);
            self.due.insert((until, run, step));
            self.pay(&pool, &tenant, run, more);
            self.each_account(&pool, &tenant, run, |account| account.paid_ms += more);
        }
    }

    /// Corrects the charge for an ended attempt to the time that it really took. Any surplus is refunded.
    pub(crate) fn ended(&mut self, id: RunId, index: usize, at: Millis) {
        self.left_queue(id, index);
        let Some(bill) = self.bills.remove(&(id, index)) else { return };
        let took = bill.accepted_at.map(|accepted| {
            self.due.remove(&(accepted + bill.paid_ms, id, index));
            at.saturating_sub(accepted)
        });
        self.each_account(&bill.pool, &bill.tenant, id, |account| account.closed(&bill));
        let Some(tenant) = self.pools.get_mut(&bill.pool).and_then(|pool| pool.tenants.get_mut(&bill.tenant)) else {
            return;
        };
        if let Some(took) = took {
            // Each attempt has a weight of one eighth, so the average follows the last dozen attempts.
            tenant.usual_ms = (tenant.usual_ms * 7 + took.max(FIRST_PAY_MS)) / 8;
        }
        let took = took.unwrap_or(0);
        if took > bill.paid_ms {
            self.pay(&bill.pool, &bill.tenant, id, took - bill.paid_ms);
        } else {
            self.refund(&bill, id, bill.paid_ms - took);
        }
    }

    fn refund(&mut self, bill: &Bill, run_id: RunId, ms: u64) {
        let Some(pool) = self.pools.get_mut(&bill.pool) else { return };
        let Some(tenant) = pool.tenants.get_mut(&bill.tenant) else { return };
        tenant.account.received = tenant.account.received.saturating_sub(ms * SCALE / tenant.weight);
        if let Some(run) = tenant.runs.get_mut(&run_id) {
            run.received = run.received.saturating_sub(ms * SCALE);
            if run.waiting > 0 {
                tenant.reached = tenant.reached.min(run.received);
            }
        }
        tenant.queued.lowered(&run_id);
        if tenant.account.waiting > 0 {
            pool.reached = pool.reached.min(tenant.account.received);
        }
    }

    /// Deletes the accounts of a settled run, since none of its steps will wait again.
    pub(crate) fn forget(&mut self, run: RunId) {
        for tenant in self.pools.values_mut().flat_map(|pool| pool.tenants.values_mut()) {
            tenant.runs.remove(&run);
        }
    }

    /// Changes the accounts of a tenant and of its run.
    fn each_account(&mut self, pool: &PoolName, tenant: &str, run: RunId, change: impl Fn(&mut Account)) {
        let Some(tenant) = self.pools.get_mut(pool).and_then(|pool| pool.tenants.get_mut(tenant)) else { return };
        change(&mut tenant.account);
        if let Some(run) = tenant.runs.get_mut(&run) {
            change(run);
        }
    }

    fn pay(&mut self, pool: &PoolName, tenant: &str, run: RunId, ms: u64) {
        let Some(tenant) = self.pools.get_mut(pool).and_then(|pool| pool.tenants.get_mut(tenant)) else { return };
        tenant.account.received += ms * SCALE / tenant.weight;
        tenant.runs.entry(run).or_default().received += ms * SCALE;
    }
}

impl Tenant {
    fn received(&self) -> (u64, usize) {
        (self.account.received, self.account.open)
    }
}

impl Pool {
    fn tenant(&mut self, tenant: &Arc<str>, weight: u32) -> &mut Tenant {
        self.tenants.entry(Arc::clone(tenant)).or_insert_with(|| Tenant {
            weight: u64::from(weight.clamp(1, WEIGHT_MAX)),
            account: Account::default(),
            usual_ms: FIRST_PAY_MS,
            runs: BTreeMap::new(),
            reached: 0,
            queued: LeastFirst::default(),
        })
    }
}
