//! Fills the templates. They escape every value but the HTML of [`markdown`](super::markdown): what users wrote stays
//! text.

use std::sync::LazyLock;

use axum::http::header::CACHE_CONTROL;
use axum::response::{Html, IntoResponse, Response};
use jiff::Timestamp;
use longshore_protocol::version;
use minijinja::value::Serde;
use minijinja::{Environment, UndefinedBehavior, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde_json::json;

use crate::accounts::Scope;
use crate::api::ApiError;
use crate::api::auth::{Caller, KnownBy};
use crate::format;

macro_rules! templates {
    ($($name:literal),+) => { [$(($name, include_str!(concat!("../../page/templates/", $name)))),+] };
}

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

static TEMPLATES: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut all = Environment::new();
    all.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    all.add_global("version", version::full());
    all.add_filter("duration", format::duration);
    all.add_filter("bytes", format::bytes);
    all.add_filter("encoded", encoded);
    all.add_filter("timestamp", |ms: i64| Timestamp::from_millisecond(ms).unwrap_or_default().to_string());
    let sources = templates![
        "layout.html",
        "parts.html",
        "error.html",
        "runs.html",
        "run.html",
        "pictures.html",
        "step.html",
        "workers.html",
        "submit.html",
        "sign-in.html",
        "reference.html"
    ];
    for (name, source) in sources {
        all.add_template(name, source).expect("the tests render every template");
    }
    all
});

/// A page, or the page of an error.
pub(super) type Answer = Result<Response, ErrorPage>;

pub(super) struct ErrorPage(ApiError);

/// What every page knows of who looks at it.
#[derive(Serialize)]
struct Viewer<'a> {
    tenant: &'a str,
    signed_in: bool,
    /// The scopes that have buttons, and that the viewer has.
    may: Vec<Scope>,
}

#[derive(Serialize)]
struct Context<'a, T> {
    viewer: Option<Viewer<'a>>,
    #[serde(flatten)]
    page: &'a T,
}

pub(super) fn page<T: Serialize>(template: &str, caller: Option<&Caller>, page: &T) -> Answer {
    let viewer = caller.map(|Caller { grant, known_by, .. }| Viewer {
        tenant: &grant.tenant,
        signed_in: *known_by == KnownBy::Session,
        may: [Scope::Submit, Scope::Cancel, Scope::Admin].into_iter().filter(|scope| grant.allows(*scope)).collect(),
    });
    render(template, Value::from(Serde(Context { viewer, page })))
}

fn render(template: &str, context: Value) -> Answer {
    let html = TEMPLATES.get_template(template).and_then(|template| template.render(context));
    let html = html.map_err(|error| ApiError::Internal(format!("a page cannot be rendered: {error:#}")))?;
    Ok(([(CACHE_CONTROL, "no-store")], Html(html)).into_response())
}

/// A text as one segment of a path, or as a value in a query.
pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

impl<E: Into<ApiError>> From<E> for ErrorPage {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for ErrorPage {
    fn into_response(self) -> Response {
        let (status, Self(error)) = (self.0.status(), self);
        if let ApiError::Internal(message) = &error {
            tracing::error!(message, "a page failed");
        }
        let shown = json!({ "title": status.canonical_reason(), "message": error.to_string(), "hint": error.hint() });
        match page("error.html", None, &shown) {
            Ok(page) => (status, page).into_response(),
            Err(Self(error)) => error.into_response(),
        }
    }
}
