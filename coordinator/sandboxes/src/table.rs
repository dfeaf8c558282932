//! The leader's copy of all records. A call reads no store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use longshore_documents::sandboxes::{ENDED_MS, Phase, Record, State};
use longshore_driver::clock_jumps::ClockReading;
use longshore_protocol::RunId;
use longshore_protocol::process::{wall_ms, watch};
use longshore_service::ServiceError;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::term::Term;
use crate::{SandboxError, Sandboxes};

/// A coordinator leads 3 s after the one before was killed.
const LOAD_WAIT: Duration = Duration::from_secs(8);

#[derive(Default)]
pub(crate) struct Table {
    all: Mutex<BTreeMap<String, Arc<Sandbox>>>,
    /// Set while `all` is of this term.
    term: watch::Sender<Option<Term>>,
}

pub struct Sandbox {
    /// The stored record, and the reading of the clock to which its times refer.
    record: watch::Sender<(Arc<Record>, ClockReading)>,
    term: Term,
    /// Held while its record changes, and with it what its supervisor knows.
    pub(crate) turn: tokio::sync::Mutex<()>,
    /// A run of it that had not ended, and the changes of that run since then.
    pub(crate) watched: Mutex<Option<(RunId, watch::Receiver<()>)>>,
    /// How often it could not give its memory back. Others are asked first then.
    pub(crate) failed_stores: AtomicU32,
}

impl Sandbox {
    fn new(record: Record, term: Term) -> Arc<Self> {
        let record = watch::Sender::new((Arc::new(record), ClockReading::now()));
        Arc::new(Self {
            record,
            term,
            turn: tokio::sync::Mutex::default(),
            watched: Mutex::default(),
            failed_stores: AtomicU32::new(0),
        })
    }

    /// Whether it has a run that may have ended. Asks no store.
    pub(crate) fn has_news(&self) -> bool {
        let Some(run) = self.record().place().map(|place| place.claim.run) else { return false };
        !matches!(&*self.watched.lock(), Some((its, saved)) if *its == run && matches!(saved.has_changed(), Ok(false)))
    }

    /// In which its record was read. All its changes belong there.
    pub fn term(&self) -> Term {
        self.term.clone()
    }

    /// If the clock has jumped since the record was stored, `until_ms` moves with it: the sandbox keeps its remaining time.
    pub fn record(&self) -> Arc<Record> {
        let (record, clock) = self.record.borrow().clone();
        let Some(jump_ms) = clock.jump_ms() else { return record };
        Arc::new(Record { until_ms: record.until_ms.saturating_add_signed(jump_ms), ..Record::clone(&record) })
    }

    /// Whether the clock has jumped since the record was stored.
    pub(crate) fn has_clock_jumped(&self) -> bool {
        self.record.borrow().1.jump_ms().is_some()
    }

    /// Says how it has ended, if it has.
    pub fn check_exists(&self) -> Result<(), SandboxError> {
        let record = self.record();
        if record.phase(wall_ms()) == Phase::Ended { Err(SandboxError::unusable(&record)) } else { Ok(()) }
    }

    /// Likewise if it is paused.
    pub fn check_runs(&self) -> Result<(), SandboxError> {
        let record = self.record();
        if record.phase(wall_ms()) == Phase::Running { Ok(()) } else { Err(SandboxError::unusable(&record)) }
    }

    /// Waits until its record says that it has ended.
    pub(crate) async fn ended(&self) {
        drop(self.record.subscribe().wait_for(|(record, _)| matches!(record.state, State::Ended(_))).await);
    }
}

impl Table {
    /// A term has begun.
    pub(crate) fn load(&self, records: Vec<Record>) {
        let term = Term::default();
        let entry = |record: Record| (record.id.clone(), Sandbox::new(record, term.clone()));
        *self.all.lock() = records.into_iter().map(entry).collect();
        self.term.send_replace(Some(term));
    }

    /// It has ended.
    pub(crate) fn unload(&self) {
        self.term.send_replace(None).inspect(Term::end);
        self.all.lock().clear();
    }

    /// `None` between two.
    pub(crate) fn term(&self) -> Option<Term> {
        self.term.borrow().clone()
    }

    /// Oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Sandbox>> {
        self.all.lock().values().cloned().collect()
    }

    /// Its document expires by itself.
    pub(crate) fn forget(&self, id: &str) {
        self.all.lock().remove(id);
    }
}

impl Sandboxes {
    /// Waits a little for one.
    pub async fn term(&self) -> Result<Term, SandboxError> {
        let mut term = self.table.term.subscribe();
        drop(timeout(LOAD_WAIT, async { drop(term.wait_for(Option::is_some).await) }).await);
        Ok(self.table.term().ok_or(ServiceError::NotLeading)?)
    }

    /// Whoever its tenant is. It may have ended.
    pub async fn find(&self, id: &str) -> Result<Arc<Sandbox>, SandboxError> {
        self.term().await?;
        self.table.all.lock().get(id).cloned().ok_or_else(|| SandboxError::Unknown(id.to_owned()))
    }

    /// Another tenant's does not exist.
    pub async fn find_of(&self, tenant: &str, id: &str) -> Result<Arc<Sandbox>, SandboxError> {
        Some(self.find(id).await?)
            .filter(|it| it.record().tenant == tenant)
            .ok_or_else(|| SandboxError::Unknown(id.to_owned()))
    }

    /// Of all tenants, oldest first.
    pub async fn all(&self) -> Result<Vec<Arc<Sandbox>>, SandboxError> {
        self.term().await?;
        Ok(self.table.all())
    }

    pub(crate) async fn insert(&self, record: Record) -> Result<Arc<Sandbox>, SandboxError> {
        let term = self.term().await?;
        self.service.save(document(&record)).await?;
        let id = record.id.clone();
        let sandbox = Sandbox::new(record, term);
        self.table.all.lock().insert(id, Arc::clone(&sandbox));
        Ok(sandbox)
    }

    /// Stores a change, and `also` in the same transaction. The caller has the sandbox's turn.
    pub(crate) async fn update(
        &self,
        sandbox: &Sandbox,
        record: Record,
        mut also: DocumentChanges,
    ) -> Result<(), SandboxError> {
        let clock = ClockReading::now();
        also.extend(document(&record));
        self.service.save(also).await?;
        sandbox.watched.lock().take_if(|_| record.place().is_none());
        sandbox.record.send_replace((Arc::new(record), clock));
        Ok(())
    }
}

fn document(record: &Record) -> DocumentChanges {
    let expires_at_ms = matches!(record.state, State::Ended(_)).then_some(record.until_ms + ENDED_MS);
    [((Kind::Sandbox, record.id.clone()), Some(Document::of(record, expires_at_ms)))].into()
}

/// Any text as a part of a document's id.
pub(crate) fn id_part(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..32].to_owned()
}
