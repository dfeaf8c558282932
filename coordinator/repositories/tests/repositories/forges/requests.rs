//! What all requests share: credentials, failures, rate limits, caching, redirects and pages.

use std::time::Duration;

use longshore_coordinator_repositories::forges::ForgeError;
use longshore_fake_forge::Reply;
use longshore_protocol::process::wall_ms;
use longshore_wire::repositories::{Access, ForgeKind, Repository};
use serde_json::json;

use super::{ABOUT, Client, connect, github_app, token};
use crate::skip_time;

const JOB: &str = "GET /repos/acme/app/actions/jobs/1";

#[tokio::test]
async fn the_token_is_sent_to_the_api_and_given_to_git() {
    let client = Client::github().await;
    client.forge().about().await.unwrap();
    let request = &client.host.requests(ABOUT)[0];
    assert_eq!(request.header("authorization"), Some("Bearer token"));
    assert_eq!(request.header("x-github-api-version"), Some("2022-11-28"));
    let plain = connect(&Repository { forge: ForgeKind::Git, ..client.stored.clone() }, token()).unwrap();
    assert!(plain.forge.is_none());
    for connection in [&client.connection, &plain] {
        let remote = connection.remote().await.unwrap();
        assert_eq!(remote.address.url(), client.app.url());
        assert_eq!(remote.authorization.unwrap().0, "Basic eC1hY2Nlc3MtdG9rZW46dG9rZW4=");
        assert!(connection.anonymous().authorization.is_none());
    }
}

#[tokio::test]
async fn credentials_must_fit_the_kind_of_host() {
    let gitea = Client::gitea().await.stored;
    assert_eq!(connect(&gitea, Access::None).err().unwrap(), "a Git host needs a token");
    assert_eq!(connect(&gitea, github_app()).err().unwrap(), "only GitHub has Apps");
    let over_ssh = Repository { url: "git@git.test:acme/app".to_owned(), ..gitea };
    assert!(connect(&over_ssh, token()).err().unwrap().contains("https://HOST/OWNER/NAME"));
}

#[tokio::test]
async fn each_status_has_its_kind_of_failure() {
    let client = Client::gitea().await;
    let said = |key: &str, status| Reply::json(json!({ key: "why" })).with_status(status);
    for (reply, expected) in [
        (said("message", 401), r#"Denied("401 why")"#),
        (said("error_description", 400), r#"Rejected("400 why")"#),
        (Reply::status(403), r#"Denied("403 Forbidden")"#),
        (Reply::status(403).with_header("x-ratelimit-reset", "1").with_header("x-ratelimit-remaining", "1"), "Denied"),
        (Reply::status(301), "NotFound"),
        (Reply::status(404), "NotFound"),
        (Reply::status(422), "Rejected"),
        (Reply::status(503), "Unavailable"),
        (Reply::status(500), "Failed"),
        (Reply::bytes("<html>"), "Unreadable"),
        (Reply::bytes(vec![b'x'; 32 << 20]), r#"Unreadable("expected value"#),
        (Reply::bytes(vec![b'x'; (32 << 20) + 1]), r#"Unreadable("it has more than"#),
    ] {
        client.host.answer(JOB, reply);
        let error = format!("{:?}", client.forge().job(1).await.unwrap_err());
        assert!(error.starts_with(expected), "{error} is not {expected}");
    }
}

#[tokio::test]
async fn a_rate_limit_stops_all_requests_for_as_long_as_the_host_says() {
    let reset = (wall_ms() / 1000 + 600).to_string();
    let used_up = Reply::status(403).with_header("x-ratelimit-remaining", "0").with_header("x-ratelimit-reset", &reset);
    for (reply, secs) in [
        (used_up, 480..=601),
        (Reply::status(429), 60..=60),
        (Reply::status(429).with_header("retry-after", "99999"), 3600..=3600),
        (Reply::status(403).with_header("retry-after", "300"), 300..=300),
        (Reply::json(json!({ "message": "secondary rate limit" })).with_status(403), 60..=60),
    ] {
        let client = Client::github().await;
        client.host.answer(JOB, reply);
        let error = client.forge().job(1).await.unwrap_err();
        assert!(matches!(error, ForgeError::Limited(wait) if secs.contains(&wait.as_secs())), "{error:?}");
        assert_fails!(client.forge().about().await, ForgeError::Limited(_), "");
        assert!(client.host.requests(ABOUT).is_empty());
    }
}

#[tokio::test]
async fn the_last_request_of_the_hour_stops_all_requests_until_the_reset_by_the_clock_of_the_host() {
    let client = Client::github().await;
    let limits = client.host.enforce_rate_limits(1);
    limits.leave_only(1);
    // Only tokio's clock jumps, so the host's clock is now ahead of our wall clock.
    skip_time(Duration::from_mins(50)).await;
    client.forge().about().await.unwrap();
    let error = client.forge().about().await.err().unwrap();
    assert!(matches!(error, ForgeError::Limited(wait) if (480..=601).contains(&wait.as_secs())), "{error:?}");
    skip_time(Duration::from_secs(602)).await;
    client.forge().about().await.unwrap();
    assert_eq!(limits.usage().refused, 0);
}

#[tokio::test]
async fn the_fake_refuses_a_client_that_ignores_a_limit() {
    for (method, path, left, allowed) in
        [("GET", "pulls/1", 3, 3), ("DELETE", "actions/runners/1", 5000, 180), ("POST", "statuses/1/2", 5000, 80)]
    {
        let client = Client::github().await;
        let limits = client.host.enforce_rate_limits(1);
        limits.leave_only(left);
        let http = longshore_protocol::http::plain().no_proxy().build().unwrap();
        let url = format!("{}/api/v3/repos/acme/app/{path}", client.host.root);
        while http.request(method.parse().unwrap(), &url).send().await.unwrap().status() != 403 {}
        assert_eq!((limits.usage().counted, limits.usage().refused), (allowed, 1), "{method}");
    }
}

#[tokio::test]
async fn only_github_stretches_the_polling_interval() {
    let second = Duration::from_secs(1);
    assert_eq!(Client::gitea().await.forge().poll_interval(second, 20), second);
    assert_eq!(Client::github().await.forge().poll_interval(second, 20), 2 * second);
}

#[tokio::test]
async fn an_unchanged_response_is_taken_from_the_cache() {
    let client = Client::github().await;
    client.host.answer(ABOUT, Reply::status(304));
    assert_fails!(client.forge().about().await, ForgeError::Unreadable(_), "no earlier response is cached");
    client.host.answer(ABOUT, Reply::json(client.app.state().about.clone()).with_header("etag", "v1"));
    client.forge().about().await.unwrap();
    client.host.answer("GET /repos/acme/app/pulls", Reply::json(json!([])).with_header("etag", "other"));
    client.forge().open_pulls().await.unwrap();
    client.host.answer(ABOUT, Reply::status(304));
    assert_eq!(client.forge().about().await.unwrap().default_branch, "main");
    assert_eq!(client.host.requests(ABOUT)[2].header("if-none-match"), Some("v1"));
}

#[tokio::test]
async fn a_redirect_is_followed_only_within_the_api_and_not_forever() {
    let client = Client::gitea().await;
    client.host.answer("GET /repositories/1", Reply::status(404));
    client.host.answer("GET /moved", Reply::json(client.app.state().about.clone()));
    for (status, target, is_found) in [
        (301, "/api/v1/moved", true),
        (404, "/api/v1/moved", false),
        (301, "/moved", false),
        (301, "/api/v1/repos/acme/app", false),
    ] {
        client.host.answer(ABOUT, Reply::status(status).with_header("location", target));
        assert_eq!(client.forge().about().await.is_ok(), is_found, "{status} {target}");
    }
}

#[tokio::test]
async fn a_list_is_read_until_a_page_is_not_full() {
    for (client, count, pages) in [
        (Client::github().await, 99, 1),
        (Client::github().await, 100, 2),
        (Client::gitea().await, 0, 1),
        (Client::gitea().await, 3, 2),
        (Client::gitea().await, 101, 2),
    ] {
        let route = "GET /repos/acme/app/actions/runners";
        client.host.list(route, Some("runners"), (0..count).map(|id| json!({ "id": id, "name": "r" })).collect());
        assert_eq!(client.forge().runners_named("r").await.unwrap(), (0..count).collect::<Vec<_>>());
        assert_eq!(client.host.requests(route).len(), pages, "{count} entries");
    }
}
