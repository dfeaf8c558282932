//! Renders the templates. Every value is escaped, except for the HTML from [`markdown`](crate::markdown), so user input
//! is shown as text.

use std::sync::LazyLock;

use axum::Extension;
use axum::extract::Request;
use axum::http::header::{ACCEPT, CACHE_CONTROL, HeaderMap, HeaderValue, LOCATION};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Response};
use jiff::Timestamp;
use longshore_http::ApiError;
use longshore_protocol::http::percent_encoded;
use longshore_protocol::version;
use longshore_service::ServiceError;
use longshore_service::caller::{Caller, KnownBy};
use longshore_storage::store::results::RowState;
use longshore_wire::format;
use longshore_wire::repositories::id_of;
use longshore_wire::tokens::Scope;
use minijinja::value::Serde;
use minijinja::{Environment, UndefinedBehavior, Value, context};
use serde::Serialize;
use serde_json::json;
use strum::VariantArray as _;

macro_rules! templates {
    ($($name:literal),+) => { [$(($name, include_str!(concat!("../templates/", $name)))),+] };
}

static TEMPLATES: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut all = Environment::new();
    all.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    all.add_global("version", version::full());
    all.add_global("verdicts", Value::from(Serde(RowState::VARIANTS)));
    all.add_filter("duration", format::duration);
    all.add_filter("bytes", format::bytes);
    all.add_filter("count", format::count);
    all.add_filter("number", format::number);
    all.add_filter("percent", format::percent);
    all.add_filter("in_shell", format::in_shell);
    all.add_filter("encoded", encoded);
    all.add_filter("repository_id", id_of);
    all.add_filter("in_query", |text: &str| percent_encoded(text));
    all.add_filter("timestamp", |ms: i64| Timestamp::from_millisecond(ms).unwrap_or_default().to_string());
    let sources = templates![
        "layout.html",
        "parts.html",
        "error.html",
        "runs.html",
        "frame.html",
        "run-rows.html",
        "tabs.html",
        "row.html",
        "answers.html",
        "comparison.html",
        "log.html",
        "sandbox.html",
        "pictures.html",
        "results.html",
        "rows.html",
        "matrix.html",
        "grid.html",
        "job.html",
        "step.html",
        "definition.html",
        "files.html",
        "tests.html",
        "trend.html",
        "repository-tests.html",
        "repositories.html",
        "repository.html",
        "event.html",
        "events.html",
        "sandboxes.html",
        "queue.html",
        "fleet.html",
        "workers.html",
        "worker.html",
        "submit.html",
        "sign-in.html",
        "reference.html"
    ];
    for (name, source) in sources {
        all.add_template(name, source).expect("the tests render every template");
    }
    all
});

/// The result of a web UI handler: either a normal response or an error page.
pub(crate) type Answer = Result<Response, ErrorPage>;

#[derive(derive_more::From)]
#[from(forward)]
pub(crate) struct ErrorPage(ApiError);

/// The template and its values, which a response carries instead of a body until [`fill`] renders them.
#[derive(Clone)]
struct Unfilled {
    template: &'static str,
    context: Value,
}

/// What every template knows about the user.
#[derive(Serialize)]
struct Viewer<'a> {
    /// The user's tenant. For a visitor who signed in with a Git host, this is their name.
    tenant: &'a str,
    signed_in: bool,
    /// Whether the user sees only repositories.
    is_visitor: bool,
    /// The user's scopes. Only the scopes that determine which buttons are shown are listed.
    may: Vec<Scope>,
}

#[derive(Serialize)]
struct Context<'a, T> {
    viewer: Option<Viewer<'a>>,
    #[serde(flatten)]
    page: &'a T,
}

pub(crate) fn page<T: Serialize>(template: &'static str, caller: Option<&Caller>, page: &T) -> Response {
    let viewer = caller.map(|caller @ Caller { grant, known_by, repositories, .. }| Viewer {
        tenant: if repositories.is_some() { caller.name() } else { &grant.tenant },
        is_visitor: repositories.is_some(),
        signed_in: *known_by == KnownBy::Session,
        may: [Scope::Submit, Scope::Cancel, Scope::Admin].into_iter().filter(|scope| grant.allows(*scope)).collect(),
    });
    let unfilled = Unfilled { template, context: Value::from(Serde(Context { viewer, page })) };
    Extension(unfilled).into_response()
}

/// Fills the template that a handler has chosen. Links and redirects are relative to the request's path, so the web UI
/// works below any prefix that a proxy gives it.
pub(crate) async fn fill(request: Request, next: Next) -> Response {
    let root = match request.uri().path().matches('/').count() {
        0 | 1 => ".".to_owned(),
        depth => vec![".."; depth - 1].join("/"),
    };
    let here = request.uri().path().to_owned();
    let mut response = next.run(request).await;
    if let Some(location) = response.headers_mut().get_mut(LOCATION).filter(|to| to.as_bytes().starts_with(b"/")) {
        *location = HeaderValue::from_bytes(&[root.as_bytes(), location.as_bytes()].concat()).expect("it was a header");
    }
    let Some(Unfilled { template, context }) = response.extensions_mut().remove() else { return response };
    let context = context! { root => Value::from_safe_string(root), here, ..context };
    match TEMPLATES.get_template(template).and_then(|template| template.render(context)) {
        Ok(html) => (response.status(), [(CACHE_CONTROL, "no-store")], Html(html)).into_response(),
        Err(error) => {
            ApiError::from(ServiceError::Internal(format!("a page cannot be rendered: {error:#}"))).into_response()
        }
    }
}

/// Whether the request is a browser navigation, and not a request from a program or a script.
pub(crate) fn wants_page(headers: &HeaderMap) -> bool {
    headers.get(ACCEPT).is_some_and(|accept| accept.as_bytes().starts_with(b"text/html"))
}

/// Percent-encodes a text as one segment of a path, or as a value in a query.
pub(crate) fn encoded(text: &str) -> String {
    // Append a space to a step named `.` or `..`, because browsers resolve these path segments even when they are
    // percent-encoded. The space is ignored when the step is looked up.
    let end = if matches!(text, "." | "..") { "%20" } else { "" };
    percent_encoded(text) + end
}

impl IntoResponse for ErrorPage {
    fn into_response(self) -> Response {
        let status = self.0.status();
        let Self(error) = self;
        if let ApiError::Service(ServiceError::Internal(message)) = &error {
            tracing::error!(message, "a request to the web UI failed");
        }
        let shown = json!({ "title": status.canonical_reason(), "message": error.to_string(), "hint": error.hint() });
        (status, page("error.html", None, &shown)).into_response()
    }
}
