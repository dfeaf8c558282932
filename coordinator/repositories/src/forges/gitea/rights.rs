//! Finds out whether the author of a pull request may push. No single route of Gitea says so:
//!
//! | route | what it lacks |
//! |---|---|
//! | a collaborator's permission | only the repository's admins may ask, and 1.25 says `none` of a team that may write |
//! | the assignees | beside all who may write, they include the members of teams that may only read |
//! | a team's members | the token needs `read:organization`, and its user must be in the team or own the organization |
//! | the activity feed | it shows who has pushed, not who still may |
//!
//! The routes are tried in this order, until one gives a definite answer.

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_protocol::http::percent_encoded;
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use crate::forges::error::ForgeError;
use crate::forges::forge::Forge;
use crate::forges::pull_request::{PullRequest, User};

/// How many pages of the activity feed are searched for a push. A page usually has 50 entries.
const FEED_PAGES_MAX: u32 = 10;

/// How long to wait before the activity feed is read again. Gitea adds a push to the feed in the background, so its
/// pull request can appear first.
const FEED_DELAY: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
struct Permission {
    permission: String,
}

#[derive(Deserialize)]
struct Team {
    id: u64,
    units_map: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Activity {
    op_type: String,
    act_user_id: i64,
    ref_name: String,
    /// For a push, its commits as JSON. Empty for the creation of a branch.
    content: String,
}

pub(super) async fn author_may_write(forge: &Forge, pull: &PullRequest) -> Result<bool, ForgeError> {
    let Some(author) = &pull.user else { return Ok(false) };
    let login = percent_encoded(&author.login);
    let own: Option<Permission> = if_shown(forge.get(&format!("/collaborators/{login}/permission")).await)?;
    if own.is_some_and(|own| allows_writing(&own.permission)) {
        return Ok(true);
    }
    let assignees: Vec<User> = if_shown(forge.get("/assignees").await)?.unwrap_or_default();
    if !assignees.contains(author) {
        return Ok(false);
    }
    let teams: Vec<Team> = match forge.get("/teams").await {
        // The repository belongs to a user and has no teams, so every assignee has write access.
        Err(ForgeError::Rejected(_)) => return Ok(true),
        teams => if_shown(teams)?.unwrap_or_default(),
    };
    if !teams.is_empty() && teams.iter().all(Team::may_write) {
        return Ok(true);
    }
    for team in teams.iter().filter(|team| team.may_write()) {
        let path = format!("/teams/{}/members/{login}", team.id);
        let member: Option<User> = if_shown(forge.client.call(Method::GET, &path, &forge.token().await?, None).await)?;
        if member.as_ref() == Some(author) {
            return Ok(true);
        }
    }
    if !pull.is_within_repository() {
        return Ok(false);
    }
    if has_pushed(forge, author, pull, FEED_PAGES_MAX).await? {
        return Ok(true);
    }
    tokio::time::sleep(FEED_DELAY).await;
    has_pushed(forge, author, pull, 1).await
}

/// Whether the author has pushed the pull request's current commit to its branch.
async fn has_pushed(forge: &Forge, author: &User, pull: &PullRequest, pages: u32) -> Result<bool, ForgeError> {
    let branch = format!("refs/heads/{}", pull.head.branch);
    for page in 1..=pages {
        let path = format!("/activities/feeds?limit=50&page={page}");
        let feed: Vec<Activity> = if_shown(forge.get(&path).await)?.unwrap_or_default();
        if feed.is_empty() {
            break;
        }
        let pushes = feed.iter().filter(|it| it.op_type == "commit_repo" && it.ref_name == branch);
        for push in pushes.filter(|push| push.act_user_id == author.id) {
            let commits: Value = serde_json::from_str(&push.content).unwrap_or_default();
            if commits["HeadCommit"]["Sha1"] == pull.head.commit {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

impl Team {
    fn may_write(&self) -> bool {
        self.units_map.as_ref().and_then(|units| units.get("repo.code")).is_some_and(|mode| allows_writing(mode))
    }
}

fn allows_writing(mode: &str) -> bool {
    matches!(mode, "write" | "admin" | "owner")
}

/// Turns the response into `None` if Gitea hides the resource from our token.
fn if_shown<T>(answer: Result<T, ForgeError>) -> Result<Option<T>, ForgeError> {
    match answer {
        Err(ForgeError::Denied(_) | ForgeError::NotFound) => Ok(None),
        answer => answer.map(Some),
    }
}
