//! The jobs, runs and runners of the fake Git host. Each job has a run of its own, with the same id.

use std::sync::Arc;

use longshore_fake_forge::{FakeForge, Reply, Request};
use parking_lot::Mutex;
use serde_json::{Value, json};

pub(crate) const ROUTES: &str = "/repos/acme/app/actions";

#[derive(Clone, Default)]
pub(crate) struct Actions(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    jobs: Vec<Value>,
    runs: Vec<Value>,
    runners: Vec<Value>,
    registrations: u64,
}

type Handler = fn(&mut State, &Request) -> Option<Value>;

impl Actions {
    pub(crate) fn serve(forge: &FakeForge) -> Self {
        let actions = Self::default();
        let add = |route: &str, handler: Handler| {
            let state = Arc::clone(&actions.0);
            forge.route(&route.replace('~', ROUTES), move |request| {
                handler(&mut state.lock(), request).map_or(Reply::status(404), Reply::json)
            });
        };
        add("GET ~/jobs", |state, request| Some(page("jobs", &state.jobs, request, |job| job["conclusion"].is_null())));
        add("GET ~/jobs/*", |state, request| find(&state.jobs, request));
        add("GET ~/runs", |state, request| {
            let is_open =
                |run: &Value| state.jobs.iter().any(|job| job["id"] == run["id"] && job["conclusion"].is_null());
            let fits = |run: &Value| {
                request.parameter("event").is_none_or(|event| run["trigger"] == event)
                    && (request.parameter("status").is_none() || is_open(run))
            };
            Some(page("workflow_runs", &state.runs, request, fits))
        });
        add("GET ~/runs/*", |state, request| find(&state.runs, request));
        add("GET ~/runs/*/jobs", |state, request| {
            Some(page("jobs", &state.jobs, request, |job| job["id"] == id_in(request)))
        });
        add("GET ~/runners", |state, request| Some(page("runners", &state.runners, request, |_| true)));
        add("DELETE ~/runners/*", |state, request| {
            state.runners.extract_if(.., |runner| runner["id"] == id_in(request)).next()
        });
        add("POST ~/runners/registration-token", |_, _| Some(json!({ "token": "registration" })));
        add("POST /api/actions/runner.v1.RunnerService/Register", |state, request| {
            Some(json!({ "runner": { "id": state.register(request).to_string(), "uuid": "uuid", "token": "own" } }))
        });
        add("POST ~/runners/generate-jitconfig", |state, request| {
            let runner = json!({ "id": state.register(request) });
            Some(json!({ "runner": runner, "encoded_jit_config": runner.to_string() }))
        });
        actions
    }

    /// Queues a job and returns its id. `fields` replace those of a job `build` for `small`, and of a push to `main`.
    pub(crate) fn queue(&self, fields: &Value) -> u64 {
        let mut state = self.0.lock();
        let id = state.jobs.len() as u64 + 1;
        let mut both = json!({
            "id": id, "run_id": id, "name": "build", "labels": ["small"], "status": "queued",
            "event": "push", "display_title": "A commit", "path": "ci.yaml@ref", "head_branch": "main", "head_sha": "abc",
        });
        both.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        both["trigger"] = both.get("trigger").unwrap_or(&both["event"]).clone();
        state.jobs.push(both.clone());
        state.runs.push(both);
        id
    }

    pub(crate) fn assign(&self, job: u64, runner: u64) {
        self.edit(job, |job| {
            job["status"] = "in_progress".into();
            job["runner_id"] = runner.into();
        });
    }

    pub(crate) fn conclude(&self, job: u64, conclusion: &str) {
        self.edit(job, |job| {
            job["status"] = "completed".into();
            job["conclusion"] = conclusion.into();
        });
        // GitHub, whose runners have a group, removes the job's runner.
        let State { jobs, runners, .. } = &mut *self.0.lock();
        let own = jobs.iter().find(|it| it["id"] == job).map(|job| &job["runner_id"]);
        runners.retain(|runner| runner["runner_group_id"].is_null() || Some(&runner["id"]) != own);
    }

    /// Fails all open jobs.
    pub(crate) fn conclude_all(&self) {
        for job in self.0.lock().jobs.iter_mut().filter(|job| job["conclusion"].is_null()) {
            job["status"] = "completed".into();
            job["conclusion"] = "failure".into();
        }
    }

    /// The runners that are registered now.
    pub(crate) fn runners(&self) -> Vec<Value> {
        self.0.lock().runners.clone()
    }

    /// How many runners have ever been registered.
    pub(crate) fn registrations(&self) -> u64 {
        self.0.lock().registrations
    }

    fn edit(&self, id: u64, edit: impl FnOnce(&mut Value)) {
        edit(self.0.lock().jobs.iter_mut().find(|job| job["id"] == id).unwrap());
    }
}

impl State {
    fn register(&mut self, request: &Request) -> u64 {
        self.registrations += 1;
        let mut runner = request.json();
        runner["id"] = self.registrations.into();
        self.runners.push(runner);
        self.registrations
    }
}

fn id_in(request: &Request) -> u64 {
    request.path.split('/').find_map(|segment| segment.parse().ok()).unwrap()
}

fn find(all: &[Value], request: &Request) -> Option<Value> {
    all.iter().find(|entry| entry["id"] == id_in(request)).cloned()
}

fn page(key: &str, all: &[Value], request: &Request, fits: impl Fn(&Value) -> bool) -> Value {
    json!({ key: request.page(&all.iter().filter(|entry| fits(entry)).cloned().collect::<Vec<_>>()) })
}
