//! All routes of the API. A new one is added here, and nowhere else.

use axum::http::Method;
use longshore_core::view::{QueueView, RunSummary, RunView, StepView, WorkerView};
use longshore_core::why::Why;
use longshore_protocol::bucket::{BucketOffer, SignedAddress, UploadRequest, UploadState, UploadedParts};
use longshore_protocol::debug::{DebugInput, DebugOutput, DebugRequest, MEDIA_TYPE as JSON_LINES};
use longshore_protocol::pass::{PASS_HEADER, PassAnswer, PassRequest};
use longshore_protocol::policy::Policy;
use longshore_protocol::secret::SECRET_BYTES_MAX;
use longshore_service::results::Format;
use longshore_service::runs::Wanted;
use longshore_service::submit::file::{Lists, Options};
use longshore_wire::audit::AuditList;
use longshore_wire::id_tokens::{CONFIGURATION_PATH, JsonWebKeySet, KEYS_PATH, OpenIdConfiguration};
use longshore_wire::logs::event::LogEvent;
use longshore_wire::logs::{LogExcerpt, LogLines, LogMatches, LogOutline, parts};
use longshore_wire::outputs::OutputFileList;
use longshore_wire::problem::Problem;
use longshore_wire::reports::{RepositoryTests, RunTests};
use longshore_wire::repositories::requests::{
    Approval, RemovedRepository, RepositoryList, RepositoryRequest, RepositoryView, SignInRequest, SignInSet,
    StartRequest, TriggerList,
};
use longshore_wire::repositories::runners::ClearedCaches;
use longshore_wire::repositories::trigger::Trigger;
use longshore_wire::results::summary::Summaries;
use longshore_wire::results::{ChangeList, RowList};
use longshore_wire::retention::{Garbage, SnapshotList};
use longshore_wire::runs::{
    NewArchive, RepeatRequest, RetryRequest, RunEvent, RunList, StepDefinition, StepList, SubmitRequest, SubmittedRun,
};
use longshore_wire::secrets::SecretList;
use longshore_wire::tokens::Scope::{Admin, Cancel, Debug, Read, Secrets, Submit, Worker};
use longshore_wire::tokens::{NewToken, TokenList, TokenRequest};
use longshore_wire::transport::START_BYTES_MAX;
use longshore_wire::webhooks::{DeliveryList, NewWebhook, WebhookList, WebhookRequest};
use longshore_wire::workers::{FleetCapabilities, WorkerList};

use crate::logs::{self, log_lines};
use crate::page_query::Page;
use crate::repositories::{self, deliveries, reruns};
use crate::route::{Content, Route};
use crate::{
    audit, blobs, cleanup, debug, events, excerpts, health, id_tokens, outputs, passes, pipelines, policy, queue,
    repeat, reports, results, retry, runs, secrets, steps, submit, tokens, webhooks, workers,
};

const BYTES: Content = Content::Bytes("application/octet-stream");
const TEXT: Content = Content::Raw("text/plain");
const RESUME: &str = "The id of the last event that the client has: the stream continues after it.";

/// The routes by topic, with the name of each topic.
pub(crate) fn by_topic() -> [(&'static str, Vec<Route>); 10] {
    [
        ("Runs", of_runs()),
        ("Steps", of_steps()),
        ("Results", of_results()),
        ("Logs", of_logs()),
        ("Debugging", of_debugging()),
        ("Blobs", of_blobs()),
        ("Repositories", of_repositories()),
        ("Accounts", of_accounts()),
        ("Webhooks", of_webhooks()),
        ("Fleet", of_fleet()),
    ]
}

pub(crate) fn all() -> impl Iterator<Item = Route> {
    by_topic().into_iter().flat_map(|(_, routes)| routes)
}

fn of_runs() -> Vec<Route> {
    let submitting = |route: Route| {
        route
            .header(
                "Idempotency-Key",
                "Any text of up to 255 bytes. For a day, a request with the same key returns the same run.",
            )
            .json::<SubmittedRun>(201, "The new run.")
            .json::<SubmittedRun>(200, "The existing run with this id or idempotency key.")
            .answers(
                429,
                "The tenant has reached a limit on its unfinished work. Try again after `Retry-After`.",
                Content::Raw(Problem::MEDIA_TYPE),
            )
    };
    let submit = |path, id, summary| {
        let route = Route::new(Method::POST, path, &[Submit], submit::submit);
        submitting(route).named(id, summary).takes(Content::json::<SubmitRequest>())
    };
    vec![
        submitting(Route::new(Method::POST, "/v1/pipelines", &[Submit], pipelines::submit))
            .named("submitFile", "Submit a pipeline file as it is, YAML or JSON")
            .query::<Options>()
            .query::<Lists>()
            .takes_at_most(BYTES, pipelines::BODY_BYTES_MAX),
        submit("/v1/runs", "submitRun", "Submit a resolved pipeline, as `longshore plan --format json` prints it"),
        // The submit route has several versions, each for newer pipeline features. An older coordinator lacks the newer
        // routes, so it rejects such a pipeline instead of ignoring the features (P28).
        submit(
            "/v2/runs",
            "submitRunV2",
            "Submit a resolved pipeline that uses keys added in 0.2.0. Older coordinators lack this route",
        ),
        submit("/v3/runs", "submitRunV3", "Submit a resolved pipeline that uses keys added in 0.3.0"),
        submit("/v4/runs", "submitRunV4", "Submit a resolved pipeline that uses keys added in 0.4.0"),
        submit("/v5/runs", "submitRunV5", "Submit a resolved pipeline that uses keys added in 0.5.0"),
        Route::new(Method::GET, "/v1/runs", &[Read], runs::list)
            .named("listRuns", "List runs, newest first")
            .query::<Wanted>()
            .json::<RunList>(200, "One page."),
        Route::new(Method::GET, "/v1/runs/{run}", &[Read], runs::show)
            .named("getRun", "Get a run with its steps")
            .json::<RunView>(200, "The run."),
        Route::new(Method::GET, "/v1/runs/{run}/events", &[Read], events::follow)
            .named("followRun", "Follow a run until it is settled")
            .header("Last-Event-ID", RESUME)
            .answers(200, "The whole run, then its changes.", Content::events::<RunEvent>()),
        Route::new(Method::POST, "/v1/runs/{run}/cancel", &[Cancel], runs::cancel)
            .named("cancelRun", "Cancel a run; a second request also cancels its clean-up steps")
            .json::<RunSummary>(202, "It is being cancelled, or was settled before."),
        Route::new(Method::POST, "/v1/runs/{run}/retry", &[Submit], retry::retry)
            .named("retryRun", "Run again the steps of a settled run that did not pass")
            .takes(Content::json::<RetryRequest>())
            .json::<RunSummary>(202, "The run is open again."),
        submitting(Route::new(Method::POST, "/v1/runs/{run}/repeat", &[Submit], repeat::repeat))
            .named("repeatRun", "Submit a settled run's pipeline again, as a new run")
            .takes(Content::json::<RepeatRequest>()),
        Route::new(Method::GET, "/v1/runs/{run}/tests", &[Read], reports::of_run)
            .named("getTests", "Count the tests that a run's steps have reported, and list those that failed")
            .json::<RunTests>(200, "The list of steps is empty if no step has reported tests."),
        Route::new(Method::POST, "/v1/runs/{run}/pin", &[Submit], cleanup::pin::<true>)
            .named("pinRun", "Keep a run whatever its age")
            .answers(204, "It is pinned.", None),
        Route::new(Method::POST, "/v1/runs/{run}/unpin", &[Submit], cleanup::pin::<false>)
            .named("unpinRun", "Unpin a run, so that it can be deleted again")
            .answers(204, "It is not pinned.", None),
    ]
}

fn of_steps() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}", &[Read], steps::show)
            .named("getStep", "Get one step, or one row by a name such as `solve#17`")
            .json::<StepView>(200, "The step or row, with its attempts and outputs."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/why", &[Read], steps::why)
            .named("explainStep", "Explain why a step waits, was retried, or ended as it did")
            .json::<Why>(200, "A human-readable explanation."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/outputs", &[Read], outputs::tar)
            .named("getOutputs", "Download a step's output files")
            .answers(200, "A tar.", Content::Bytes("application/x-tar")),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/files", &[Read], outputs::list)
            .named("listFiles", "List a step's output files")
            .query::<Page>()
            .json::<OutputFileList>(200, "One page."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/file", &[Read], outputs::file)
            .named("getFile", "Get one output file. It is served as plain text, as an image, or as binary data")
            .query::<outputs::Wanted>()
            .answers(200, "Its content.", BYTES),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/tests", &[Read], reports::of_step)
            .named("getStepTests", "Download all tests that a step has reported")
            .answers(
                200,
                "One test per line: failed tests, then flaky tests, then the rest by duration.",
                Content::Bytes(JSON_LINES),
            ),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/definition", &[Read], steps::definition)
            .named("getDefinition", "Get a step's command, image, limits and environment, as they were submitted")
            .json::<StepDefinition>(200, "Secrets are listed by name only."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/summary", &[Read], steps::summary)
            .named("getSummary", "Get the summary that a step wrote")
            .answers(200, "As it was written, with secrets masked.", Content::Raw("text/markdown")),
        Route::new(Method::POST, "/v1/runs/{run}/steps/{step}/cancel", &[Cancel], steps::cancel)
            .named("cancelSteps", "Cancel a step, all instances of a matrix step, or those that match a pattern")
            .json::<StepList>(202, "They are being cancelled, or were settled before."),
        Route::new(Method::POST, "/v1/runs/{run}/steps/{step}/approve", &[Submit], steps::approve)
            .named("approveSteps", "Approve the matching steps that are waiting for an approval")
            .json::<StepList>(202, "The steps that were waiting."),
        Route::new(Method::POST, "/v1/runs/{run}/steps/{step}/retry", &[Submit], retry::retry_steps)
            .named(
                "retrySteps",
                "Retry the matching steps of a settled run that did not pass, and the steps that need them",
            )
            .takes(Content::json::<RetryRequest>())
            .json::<RunSummary>(202, "The run is open again."),
    ]
}

fn of_results() -> Vec<Route> {
    let records = "By step, number and repeat. While a step runs, the rows that have a result; afterwards every row.";
    vec![
        Route::new(Method::GET, "/v1/runs/{run}/results", &[Read], results::export)
            .named("getResults", "Download one record for each row: JSON lines, CSV or JUnit's XML")
            .query::<results::Steps>()
            .query::<results::Form>()
            .answers(200, records, Content::Bytes(Format::Jsonl.media_type()))
            .answers(200, records, Content::Bytes("text/csv"))
            .answers(200, records, Content::Bytes(Format::Junit.media_type())),
        Route::new(Method::GET, "/v1/runs/{run}/results/summary", &[Read], results::summary)
            .named("summarizeResults", "Add up the results of rows: pass rate, pass@k, means. It reads every row")
            .query::<results::Steps>()
            .query::<results::Summarized>()
            .json::<Summaries>(200, "One for each step."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/rows", &[Read], results::rows)
            .named("listRows", "List the rows of a step that have begun")
            .query::<results::Wanted>()
            .query::<Page>()
            .json::<RowList>(200, "One page."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/changes", &[Read], results::changes)
            .named("listChanges", "List the rows that newly fail and newly pass, compared with another run or step")
            .query::<results::Against>()
            .query::<Page>()
            .json::<ChangeList>(200, "One page."),
    ]
}

fn of_logs() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/v1/runs/{run}/logs", &[Read], logs::logs)
            .named("getLogs", "Read or follow the logs of a run, in the form that `Accept` names")
            .query::<logs::Wanted>()
            .header("Last-Event-ID", RESUME)
            .answers(200, "The lines.", TEXT)
            .answers(200, "The lines.", Content::events::<LogEvent>())
            .answers(200, "The lines.", Content::Bytes(parts::MEDIA_TYPE)),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/log/lines", &[Read], log_lines::lines)
            .named("getLogLines", "Read some lines of one attempt by their numbers")
            .query::<log_lines::Place>()
            .query::<log_lines::Limit>()
            .json::<LogLines>(200, "The lines, and how many there are."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/log/search", &[Read], log_lines::search)
            .named("searchLog", "Search the log of one attempt")
            .query::<log_lines::Search>()
            .query::<log_lines::Place>()
            .json::<LogMatches>(200, "The lines that have the text."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/log/outline", &[Read], log_lines::outline)
            .named("outlineLog", "Find the groups and the first error in the log of one attempt")
            .query::<log_lines::Place>()
            .json::<LogOutline>(200, "Those lines."),
        Route::new(Method::GET, "/v1/runs/{run}/steps/{step}/log/excerpt", &[Read], excerpts::show)
            .named("excerptLog", "Get the first error of a step's last attempt with its context, and the last lines")
            .json::<LogExcerpt>(200, "Those lines."),
    ]
}

fn of_debugging() -> Vec<Route> {
    let small = debug::BATCH_BYTES_MAX;
    let problem = Content::Raw(Problem::MEDIA_TYPE);
    let busy = "The other side is not reading. Send the message again.";
    vec![
        Route::new(Method::POST, "/v1/runs/{run}/steps/{step}/debug", &[Debug], debug::open)
            .named("openSession", "Run a shell with a step's files, for as long as the client reads the response")
            .takes_at_most(Content::json::<DebugRequest>(), small)
            .answers(200, "One `DebugOutput` per line, and empty lines.", Content::Bytes(JSON_LINES)),
        Route::new(Method::POST, "/v1/debug/{session}/input", &[Debug], debug::input)
            .named("sendInput", "Send keys, a terminal's size or a signal to a session")
            .takes_at_most(Content::json::<Vec<DebugInput>>(), small)
            .answers(204, "It is on its way.", None)
            .answers(429, busy, problem),
        Route::new(Method::POST, "/v1/debug/{session}/attach", &[Worker], debug::attach)
            .named("attachSession", "Attach a worker to the debug session that it was asked to serve")
            .answers(200, "What to run, then one `DebugInput` per line.", Content::Bytes(JSON_LINES)),
        Route::new(Method::POST, "/v1/debug/{session}/output", &[Worker], debug::output)
            .named("sendOutput", "Send a session's output to its user")
            .takes_at_most(Content::json::<Vec<DebugOutput>>(), small)
            .answers(204, "It is on its way.", None)
            .answers(429, busy, problem),
    ]
}

fn of_blobs() -> Vec<Route> {
    vec![
        Route::new(Method::HEAD, "/v1/blobs/{hash}", &[Submit, Worker], blobs::head)
            .named("hasBlob", "Ask whether a blob must be uploaded")
            .query::<blobs::Options>()
            .answers(200, "The tenant has the blob, which will be kept for at least a day.", None),
        Route::new(Method::PUT, "/v1/blobs/{hash}", &[Submit, Worker], blobs::put)
            .named("putBlob", "Upload a packed directory, outputs or a layer")
            .query::<blobs::Options>()
            .takes(BYTES)
            .answers(201, "It is stored.", None)
            .answers(200, "The tenant already had the blob.", None),
        Route::new(Method::GET, "/v1/blobs/{hash}", &[Worker], blobs::get)
            .named("getBlob", "Download a blob")
            .header(
                PASS_HEADER,
                "The worker's temporary credential. With `--strict-workers`, a worker gets only the blobs that it \
                 needs.",
            )
            .query::<blobs::Options>()
            .answers(200, "Its content.", BYTES),
        Route::new(Method::POST, "/v1/blobs/archives", &[Submit], blobs::post_archive)
            .named("postArchive", "Upload a project for `submitFile`: a tar, plain or with gzip")
            .takes(BYTES)
            .json::<NewArchive>(201, "It is stored."),
        Route::new(Method::POST, "/v1/blobs/layers", &[Worker], blobs::post_layer)
            .named("postLayer", "Upload a layer whose hash is not known yet")
            .takes(BYTES)
            .answers(201, "`Location` has its name.", None),
        Route::new(Method::GET, "/v1/bucket", &[Worker], blobs::signed::offer)
            .named("getBucket", "Ask whether a worker may move large blobs to and from S3 itself")
            .json::<BucketOffer>(200, "It may."),
        Route::new(Method::GET, "/v1/blobs/{hash}/address", &[Worker], blobs::signed::download_address)
            .named("getBlobAddress", "Get a signed address from which a worker can download a blob")
            .json::<SignedAddress>(200, "The address. The worker must check the hash of what it gets there."),
        Route::new(Method::POST, "/v1/blobs/uploads", &[Worker], blobs::signed::begin)
            .named("beginUpload", "Begin a worker's upload of outputs or a layer to S3")
            .takes(Content::json::<UploadRequest>())
            .json::<UploadState>(200, "What the worker has to do next."),
        Route::new(Method::GET, "/v1/blobs/uploads/{upload}/parts/{part}", &[Worker], blobs::signed::part_address)
            .named("getPartAddress", "Get a signed address for one part of an upload; the first part is 1")
            .json::<SignedAddress>(200, "The address, which takes a `PUT` of exactly the part's size."),
        Route::new(Method::POST, "/v1/blobs/uploads/{upload}", &[Worker], blobs::signed::complete)
            .named("completeUpload", "Join the parts of an upload, unless the blob exists")
            .takes(Content::json::<UploadedParts>())
            .json::<UploadState>(200, "The upload has ended as `stored` or `declined`."),
        Route::new(Method::DELETE, "/v1/blobs/uploads/{upload}", &[Worker], blobs::signed::abort)
            .named("abortUpload", "Give up an upload, and remove its parts")
            .answers(204, "It is removed.", None),
    ]
}

fn of_repositories() -> Vec<Route> {
    use repositories::{connect, events};
    vec![
        Route::new(Method::POST, "/v1/repositories", &[Admin], connect::add)
            .named("addRepository", "Connect a repository, or give it a new token and settings")
            .takes(Content::json::<RepositoryRequest>())
            .json::<RepositoryView>(201, "The repository can be cloned, accepts commit statuses, and has its webhook.")
            .json::<RepositoryView>(200, "The repository was already connected, and has been updated."),
        Route::new(Method::GET, "/v1/repositories", &[Read], repositories::list)
            .named("listRepositories", "List the repositories")
            .json::<RepositoryList>(200, "All that belong to the tenant."),
        Route::new(Method::GET, "/v1/repositories/{id}", &[Read], repositories::show)
            .named("getRepository", "Get a repository with its pipelines and its problems")
            .json::<RepositoryView>(200, "The repository."),
        Route::new(Method::DELETE, "/v1/repositories/{id}", &[Admin], connect::remove)
            .named("removeRepository", "Remove a repository and its webhook; its runs stay")
            .json::<RemovedRepository>(200, "It is removed."),
        Route::new(Method::PUT, "/v1/repositories/{id}/sign-in", &[Admin], connect::set_sign_in)
            .named("setSignIn", "Let people sign in with the Git host of this repository")
            .takes(Content::json::<SignInRequest>())
            .json::<SignInSet>(200, "They can."),
        Route::new(Method::DELETE, "/v1/repositories/{id}/caches", &[Admin], repositories::clear_caches)
            .named("clearCaches", "Empty the warm directories and the `actions/cache` entries of a repository's jobs")
            .json::<ClearedCaches>(200, "Jobs that start from now on get neither."),
        Route::new(Method::GET, "/v1/repositories/{id}/tests", &[Read], reports::of_repository)
            .named("getRepositoryTests", "List the flaky and the slowest tests of a repository's last runs")
            .json::<RepositoryTests>(200, "Up to 30 of each."),
        Route::new(Method::GET, "/v1/repositories/{id}/events", &[Read], events::list)
            .named("listEvents", "List a repository's events, newest first, with the runs that they have started")
            .query::<Page>()
            .json::<TriggerList>(200, "One page."),
        Route::new(Method::GET, "/v1/repositories/{id}/events/{event}", &[Read], events::show)
            .named("getEvent", "Get one event")
            .json::<Trigger>(200, "The event."),
        Route::new(Method::POST, "/v1/repositories/{id}/events", &[Submit], events::start)
            .named("startPipeline", "Start a pipeline that has `manual` under `on`")
            .takes_at_most(Content::json::<StartRequest>(), START_BYTES_MAX)
            .json::<Trigger>(202, "The new event. Once processed, it names the run, or says why none was started."),
        Route::new(Method::POST, "/v1/repositories/{id}/approvals", &[Submit], events::approve)
            .named("approveCommit", "Let one commit of a first-time author's pull request run")
            .takes(Content::json::<Approval>())
            .json::<TriggerList>(202, "Its events are queued."),
        Route::new(Method::POST, "/v1/repositories/{id}/deliveries", &[], deliveries::receive)
            .named("deliver", "Deliver an event, as the repository's Git host")
            .header("X-GitHub-Event", "Its kind.")
            .header("X-Hub-Signature-256", "`sha256=` and the HMAC of the body under the webhook's secret.")
            .takes(BYTES)
            .answers(202, "It is stored.", None)
            .answers(200, "The event starts nothing, or is a duplicate.", None),
        Route::new(Method::POST, "/v1/forges/{id}/deliveries", &[], reruns::receive)
            .named("deliverToApp", "Deliver a click on a check's Re-run button, as the Git host of a GitHub App")
            .header("X-GitHub-Event", "Its kind.")
            .header("X-Hub-Signature-256", "`sha256=` and the HMAC of the body under the webhook's secret.")
            .takes(BYTES)
            .answers(202, "The runs are retried or repeated.", None)
            .answers(200, "The event starts nothing, or is a duplicate.", None),
    ]
}

fn of_accounts() -> Vec<Route> {
    vec![
        Route::new(Method::POST, "/v1/tokens", &[Admin], tokens::add)
            .named("addToken", "Add a token")
            .takes(Content::json::<TokenRequest>())
            .json::<NewToken>(201, "The token, which is shown only once."),
        Route::new(Method::GET, "/v1/tokens", &[Admin], tokens::list)
            .named("listTokens", "List the tokens that were added")
            .json::<TokenList>(200, "All of them."),
        Route::new(Method::DELETE, "/v1/tokens/{id}", &[Admin], tokens::revoke)
            .named("revokeToken", "Revoke a token, and end its sessions")
            .answers(204, "It is revoked.", None),
        Route::new(Method::PUT, "/v1/policy", &[Admin], policy::set)
            .named("setPolicy", "Replace the policy with a file as it is, YAML or JSON")
            .takes_at_most(BYTES, policy::BODY_BYTES_MAX)
            .json::<Policy>(200, "The policy as it was read."),
        Route::new(Method::GET, "/v1/policy", &[Admin], policy::show)
            .named("getPolicy", "Get the policy")
            .json::<Policy>(200, "It has no pools if none was set."),
        Route::new(Method::GET, "/v1/audit", &[Admin], audit::list)
            .named("listAudit", "List who did what, newest first")
            .query::<Page>()
            .json::<AuditList>(200, "One page."),
        Route::new(Method::PUT, "/v1/secrets/{name}", &[Secrets], secrets::set::<false>)
            .named("setSecret", "Store a secret of the tenant, or replace it")
            .takes_at_most(BYTES, SECRET_BYTES_MAX)
            .answers(204, "It is stored.", None),
        // Secrets that are limited to branches or tags have their own route, so that an older coordinator rejects the
        // request instead of ignoring the limits.
        Route::new(Method::PUT, "/v2/secrets/{name}", &[Secrets], secrets::set::<true>)
            .named("setLimitedSecret", "Store a secret that only the runs of certain branches and tags get")
            .query::<secrets::Limits>()
            .takes_at_most(BYTES, SECRET_BYTES_MAX)
            .answers(204, "It is stored.", None),
        Route::new(Method::GET, "/v1/secrets", &[Secrets], secrets::list)
            .named("listSecrets", "List the names of the tenant's secrets")
            .json::<SecretList>(200, "All of them."),
        Route::new(Method::DELETE, "/v1/secrets/{name}", &[Secrets], secrets::remove)
            .named("removeSecret", "Remove a secret")
            .answers(204, "It is removed.", None),
        Route::new(Method::GET, CONFIGURATION_PATH, &[], id_tokens::configuration)
            .named("getOpenIdConfiguration", "Describe the issuer of the steps' ID tokens")
            .json::<OpenIdConfiguration>(200, "The discovery document of OpenID Connect."),
        Route::new(Method::GET, KEYS_PATH, &[], id_tokens::keys)
            .named("getSigningKeys", "Get the public keys that verify the steps' ID tokens")
            .json::<JsonWebKeySet>(200, "The list is empty if the coordinator has no key for secrets."),
        Route::new(Method::POST, "/v1/signing-keys/rotate", &[Admin], id_tokens::replace_keys)
            .named("rotateSigningKeys", "Replace the keys that sign ID tokens, and invalidate all such tokens")
            .json::<JsonWebKeySet>(200, "The new public key."),
    ]
}

fn of_webhooks() -> Vec<Route> {
    vec![
        Route::new(Method::POST, "/v1/webhooks", &[Admin], webhooks::add)
            .named("addWebhook", "Add a webhook")
            .takes(Content::json::<WebhookRequest>())
            .json::<NewWebhook>(201, "The webhook and its secret, which is shown only once."),
        Route::new(Method::GET, "/v1/webhooks", &[Admin], webhooks::list)
            .named("listWebhooks", "List the webhooks")
            .json::<WebhookList>(200, "All of them."),
        Route::new(Method::DELETE, "/v1/webhooks/{id}", &[Admin], webhooks::remove)
            .named("removeWebhook", "Remove a webhook")
            .answers(204, "It is removed.", None),
        Route::new(Method::GET, "/v1/webhooks/{id}/deliveries", &[Admin], webhooks::deliveries)
            .named("listDeliveries", "List a webhook's deliveries of the last week, newest first")
            .query::<Page>()
            .json::<DeliveryList>(200, "One page."),
    ]
}

fn of_fleet() -> Vec<Route> {
    let readiness = Content::Raw("application/json");
    vec![
        Route::new(Method::GET, "/v1/workers", &[Read], workers::list)
            .named("listWorkers", "List the workers")
            .json::<WorkerList>(200, "All of them."),
        Route::new(Method::GET, "/v1/queue", &[Read], queue::show)
            .named("getQueue", "See what waits in each pool, since when and why")
            .json::<QueueView>(200, "The tenant's waiting steps, and the number of all others."),
        Route::new(Method::GET, "/v1/capabilities", &[Submit], workers::capabilities)
            .named("getCapabilities", "Ask what all workers can do")
            .json::<FleetCapabilities>(200, "The capabilities that all workers share."),
        Route::new(Method::POST, "/v1/workers/{worker}/drain", &[Admin], workers::drain::<true>)
            .named("drainWorker", "Let a worker finish its steps and take no more")
            .json::<WorkerView>(202, "The request was sent to the worker. `draining` says whether it has answered."),
        Route::new(Method::POST, "/v1/workers/{worker}/undrain", &[Admin], workers::drain::<false>)
            .named("undrainWorker", "Let a drained worker take steps again")
            .json::<WorkerView>(202, "The request was sent to the worker. `draining` says whether it has answered."),
        Route::new(Method::POST, "/v1/workers/{worker}/pass", &[Worker], passes::issue)
            .named("getPass", "Authenticate a worker, and get its pool's policy")
            .takes(Content::json::<PassRequest>())
            .json::<PassAnswer>(200, "The pass, a temporary credential, is valid for an hour."),
        Route::new(Method::GET, "/v1/snapshots", &[Read], cleanup::snapshots)
            .named("listSnapshots", "List the snapshots on the hosts")
            .json::<SnapshotList>(200, "The snapshots of the tenant's runs."),
        Route::new(Method::POST, "/v1/gc", &[Submit], cleanup::gc)
            .named("cleanUp", "Run garbage collection now")
            .query::<cleanup::Options>()
            .json::<Garbage>(200, "What was deleted."),
        Route::new(Method::GET, "/metrics", &[Read], health::metrics)
            .named("getMetrics", "Get the metrics, for Prometheus")
            .answers(200, "The text format.", TEXT),
        Route::new(Method::GET, "/healthz", &[], health::healthz)
            .named("getHealth", "Ask whether the process is up")
            .answers(200, "It is.", TEXT),
        Route::new(Method::GET, "/readyz", &[], health::readyz)
            .named("getReadiness", "Ask whether runs can be submitted and executed")
            .answers(200, "They can.", readiness)
            .answers(503, "`leader`, `broker` or `store` is false.", readiness),
    ]
}
