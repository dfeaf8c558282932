//! GitHub Actions for one repository, with its runner programs: queued jobs go to the runners that the coordinator has
//! started on a fake Engine, and end when their time is over.
//!
//! The responses are the worst case for conditional requests. A running job and its run change every few seconds, as
//! they do with each step, and the repository's metadata changes in every response.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use longshore_fake_engine::{Played, Supervisors};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::{FakeForge, Hosted, RateLimits, Reply, Request, signature};

/// How long a runner program takes to connect.
const CONNECTING: Duration = Duration::from_secs(5);

/// The length of a job's steps, in seconds.
const STEP_SECS: u64 = 10;

/// GitHub lists at most this many runs with one status.
const LISTED_MAX: usize = 1000;

/// The workflow runs of a repository. All jobs have the label `small`, and belong to pushes to `main`.
pub struct Workflows {
    state: Arc<Mutex<State>>,
    hosted: Hosted,
    supervisors: Supervisors,
    http: reqwest::Client,
}

/// How far the jobs are.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The jobs that runners have now.
    pub running: usize,
    /// The jobs that have ended.
    pub ended: usize,
    /// The runners that are registered now.
    pub runners: usize,
    /// The runners that have ever been registered.
    pub registrations: u64,
}

struct State {
    limits: Arc<RateLimits>,
    /// A job's id is its position, counted from 1. The same holds for a run, which is a list of its jobs' positions.
    jobs: Vec<Job>,
    runs: Vec<Vec<usize>>,
    /// The runners' names and programs by their ids. A program has the time of its start.
    runners: BTreeMap<u64, (Value, Option<(Played, Duration)>)>,
    registrations: u64,
    deliveries: VecDeque<Value>,
}

struct Job {
    run: usize,
    /// `None` for a job that stays queued whatever runners there are.
    length: Option<Duration>,
    /// The runner, and when it took the job.
    taken: Option<(u64, Duration)>,
    has_ended: bool,
}

type Handler = fn(&mut State, &Request) -> Option<Reply>;

impl Workflows {
    /// Adds the routes. `supervisors` are those of the Engine on which the runners start.
    pub fn serve(forge: &FakeForge, hosted: &Hosted, limits: &Arc<RateLimits>, supervisors: &Supervisors) -> Self {
        let state = Arc::new(Mutex::new(State {
            limits: Arc::clone(limits),
            jobs: Vec::new(),
            runs: Vec::new(),
            runners: BTreeMap::new(),
            registrations: 0,
            deliveries: VecDeque::new(),
        }));
        let root = format!("/repos/{}", hosted.name());
        let add = |route: &str, handler: Handler| {
            let state = Arc::clone(&state);
            forge.route(&route.replace('~', &format!("{root}/actions")), move |request| {
                handler(&mut state.lock(), request).unwrap_or(Reply::status(404))
            });
        };
        add("GET ~/runs", |state, request| {
            let fits = |run: &usize| request.parameter("status").is_none_or(|status| state.status_of(*run) == status);
            let runs: Vec<_> =
                (0..state.runs.len()).rev().filter(fits).take(LISTED_MAX).map(|run| state.run(run)).collect();
            Some(Reply::json(json!({ "workflow_runs": request.page(&runs) })))
        });
        add("GET ~/runs/*", |state, request| Some(Reply::json(state.run(position_in(request, &state.runs)?))));
        add("GET ~/runs/*/jobs", |state, request| {
            let jobs: Vec<_> =
                state.runs[position_in(request, &state.runs)?].iter().map(|job| state.job(*job)).collect();
            Some(Reply::json(json!({ "jobs": request.page(&jobs) })))
        });
        add("GET ~/jobs/*", |state, request| Some(Reply::json(state.job(position_in(request, &state.jobs)?))));
        add("GET ~/runners", |state, request| {
            let named =
                state.runners.iter().filter(|(_, (name, _))| request.parameter("name").is_none_or(|it| *name == it));
            let runners: Vec<_> = named.map(|(id, (name, _))| json!({ "id": id, "name": name })).collect();
            Some(Reply::json(json!({ "runners": request.page(&runners) })))
        });
        add("POST ~/runners/generate-jitconfig", |state, request| {
            state.registrations += 1;
            let id = state.registrations;
            state.runners.insert(id, (request.json()["name"].take(), None));
            Some(Reply::json(json!({ "runner": { "id": id }, "encoded_jit_config": id.to_string() })).with_status(201))
        });
        add("DELETE ~/runners/*", |state, request| {
            let id = request.path.rsplit('/').next()?.parse().ok()?;
            if state.is_busy(id) {
                Some(Reply::status(422))
            } else {
                state.runners.remove(&id).map(|_| Reply::status(204))
            }
        });
        let download =
            json!({ "os": "linux", "architecture": "x64", "download_url": format!("{}/program", forge.root) });
        forge.answer(&format!("GET {root}/actions/runners/downloads"), Reply::json(json!([download])));
        forge.answer("GET /program", Reply::bytes("program"));
        forge.answer(&format!("GET {root}/commits"), Reply::json(json!([{ "sha": "abc" }])));
        let (own, limits) = (hosted.clone(), Arc::clone(limits));
        forge.route(&format!("GET {root}"), move |_| {
            let mut about = own.state().about.clone();
            about["temp_clone_token"] = limits.usage().counted.into();
            Reply::json(about)
        });
        let http = longshore_protocol::http::plain().no_proxy().build().expect("an HTTP client");
        Self { state, hosted: hosted.clone(), supervisors: supervisors.clone(), http }
    }

    /// Queues a run whose jobs each take this long. Without a `length`, no runner ever gets them.
    pub fn queue(&self, jobs: usize, length: Option<Duration>) {
        let mut state = self.state.lock();
        let (run, first) = (state.runs.len(), state.jobs.len());
        state.runs.push((first..first + jobs).collect());
        for job in first..first + jobs {
            state.jobs.push(Job { run, length, taken: None, has_ended: false });
            state.announce(job);
        }
    }

    /// Starts and ends the jobs whose time has come, and delivers the changes if the repository has a webhook.
    pub async fn advance(&self) -> Progress {
        let (deliveries, progress) = {
            let mut state = self.state.lock();
            let now = state.limits.now();
            while let Some(program) = self.supervisors.started(|start| start.tag.is_some()).now_or_never() {
                let id = program.start.env["LONGSHORE_REGISTRATION"].parse().expect("the configuration is the id");
                state.runners.entry(id).and_modify(|(_, own)| *own = Some((program, now)));
            }
            state.end_jobs(now);
            state.start_jobs(now);
            (std::mem::take(&mut state.deliveries), state.progress())
        };
        let url = self.hosted.state().hooks.last().and_then(|hook| hook["config"]["url"].as_str().map(str::to_owned));
        let Some(url) = url else { return progress };
        for delivery in deliveries {
            let body = delivery.to_string();
            let signed = signature(&self.hosted.webhook_secret(), body.as_bytes());
            let request =
                self.http.post(&url).header("x-github-event", "workflow_job").header("x-hub-signature-256", signed);
            // GitHub does not repeat a delivery that has failed.
            drop(request.body(body).send().await);
        }
        progress
    }
}

impl State {
    fn end_jobs(&mut self, now: Duration) {
        for position in 0..self.jobs.len() {
            let job = &mut self.jobs[position];
            let Some(((runner, since), length)) = job.taken.zip(job.length) else { continue };
            // A job whose runner was killed stays open, so that a test notices.
            let program = self.runners.get(&runner).and_then(|(_, program)| program.as_ref());
            if let Some((program, _)) = program.filter(|(program, _)| now >= since + length && !program.has_ended()) {
                program.exit(0);
                job.has_ended = true;
                self.runners.remove(&runner);
                self.announce(position);
            }
        }
    }

    fn start_jobs(&mut self, now: Duration) {
        while let Some(position) = self.jobs.iter().position(|job| job.taken.is_none() && job.length.is_some()) {
            let listens = |(program, since): &(Played, Duration)| now >= *since + CONNECTING && !program.has_ended();
            let mut newest_first = self.runners.iter().rev();
            let idle =
                newest_first.find(|(id, (_, program))| program.as_ref().is_some_and(listens) && !self.is_busy(**id));
            let Some((&runner, _)) = idle else { return };
            self.jobs[position].taken = Some((runner, now));
            self.announce(position);
        }
    }

    fn announce(&mut self, job: usize) {
        let job = self.job(job);
        self.deliveries.push_back(json!({ "action": job["status"], "workflow_job": job }));
    }

    fn is_busy(&self, runner: u64) -> bool {
        self.jobs.iter().any(|job| !job.has_ended && job.taken.is_some_and(|(id, _)| id == runner))
    }

    fn progress(&self) -> Progress {
        let ended = self.jobs.iter().filter(|job| job.has_ended).count();
        let taken = self.jobs.iter().filter(|job| job.taken.is_some()).count();
        Progress { running: taken - ended, ended, runners: self.runners.len(), registrations: self.registrations }
    }

    fn status_of(&self, run: usize) -> &'static str {
        let jobs = || self.runs[run].iter().map(|job| &self.jobs[*job]);
        status(jobs().any(|job| job.taken.is_some()), jobs().all(|job| job.has_ended))
    }

    /// Grows for as long as something has the status `in_progress`.
    fn steps(&self, status: &str) -> u64 {
        if status == "in_progress" { self.limits.now().as_secs() / STEP_SECS } else { 0 }
    }

    fn run(&self, position: usize) -> Value {
        let status = self.status_of(position);
        json!({
            "id": position + 1, "status": status, "run_attempt": 1, "event": "push", "display_title": "A commit",
            "path": ".github/workflows/ci.yaml", "head_branch": "main", "head_sha": "abc", "steps": self.steps(status),
        })
    }

    fn job(&self, position: usize) -> Value {
        let job = &self.jobs[position];
        let status = status(job.taken.is_some(), job.has_ended);
        json!({
            "id": position + 1, "run_id": job.run + 1, "name": "build", "labels": ["small"], "status": status,
            "conclusion": job.has_ended.then_some("success"), "runner_id": job.taken.map(|(runner, _)| runner),
            "steps": self.steps(status),
        })
    }
}

fn status(has_started: bool, has_ended: bool) -> &'static str {
    match (has_started, has_ended) {
        (_, true) => "completed",
        (true, false) => "in_progress",
        (false, false) => "queued",
    }
}

/// The position in `all` of the entry whose id is in the request's path.
fn position_in<T>(request: &Request, all: &[T]) -> Option<usize> {
    let id: usize = request.path.split('/').find_map(|segment| segment.parse().ok())?;
    id.checked_sub(1).filter(|position| *position < all.len())
}
