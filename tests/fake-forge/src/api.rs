//! The routes that the fake answers by itself, from the state of its repositories.

use serde_json::{Value, json};

use crate::credentials::INSTALLATION_TOKEN;
use crate::hosted::Hosted;
use crate::message::{Reply, Request};
use crate::server::{Dialect, Host};

/// Returns `None` if the route or its subject does not exist.
pub(crate) fn reply(host: &Host, request: &Request) -> Option<Reply> {
    let segments: Vec<_> = request.path.split('/').skip(1).collect();
    let is_github = host.dialect == Dialect::GitHub;
    match (request.method.as_str(), &segments[..]) {
        ("GET", ["version"]) if !is_github => Some(Reply::json(json!({ "version": "1.25.0" }))),
        ("GET", ["meta"]) if is_github => Some(Reply::json(json!({}))),
        ("GET", [.., "installation"]) if is_github => Some(Reply::json(json!({ "id": 1 }))),
        ("POST", ["app", "installations", _, "access_tokens"]) => {
            Some(Reply::json(json!({ "token": INSTALLATION_TOKEN })))
        }
        (_, ["repositories", id, rest @ ..]) => {
            of_repository(&host.find(|it| it.id.to_string() == *id)?, request, rest)
        }
        (_, ["repos", owner, name, rest @ ..]) => {
            let name = format!("{owner}/{name}");
            of_repository(&host.find(|it| it.name().eq_ignore_ascii_case(&name))?, request, rest)
        }
        _ => None,
    }
}

fn of_repository(hosted: &Hosted, request: &Request, segments: &[&str]) -> Option<Reply> {
    let mut state = hosted.state();
    let mut body = request.json();
    let answer = match (request.method.as_str(), segments) {
        ("GET", []) => state.about.clone(),
        ("GET", ["hooks"]) => request.page(&state.hooks),
        ("POST", ["hooks"]) => add(&mut state.hooks, body),
        ("DELETE", ["hooks", id]) => {
            let index = position(&state.hooks, "id", id)?;
            state.hooks.remove(index);
            return Some(Reply::status(204));
        }
        ("GET", ["pulls"]) => {
            let wanted = request.parameter("state").unwrap_or("open");
            request.page(&state.pulls.iter().filter(|pull| pull["state"] == wanted).cloned().collect::<Vec<_>>())
        }
        ("GET", ["pulls", number]) => state.pulls[position(&state.pulls, "number", number)?].clone(),
        ("GET", ["collaborators", login, "permission"]) => {
            json!({ "permission": if state.writers.iter().any(|it| it == login) { "write" } else { "read" } })
        }
        ("GET", ["git", "commits", commit]) if hosted.git.has(commit) => json!({ "sha": commit }),
        ("POST", ["statuses", commit]) if hosted.git.has(commit) => {
            body["sha"] = (*commit).into();
            add(&mut state.statuses, body)
        }
        ("POST", ["check-runs"]) if hosted.git.has(body["head_sha"].as_str()?) => add(&mut state.checks, body),
        ("POST", ["statuses", _] | ["check-runs"]) => return Some(Reply::status(422)),
        ("GET", ["commits", commit, "check-runs"]) => {
            let name = request.parameter("check_name").map(percent_decoded);
            let is_meant =
                |it: &&Value| it["head_sha"] == *commit && name.as_ref().is_none_or(|name| it["name"] == *name);
            json!({ "check_runs": state.checks.iter().filter(is_meant).collect::<Vec<_>>() })
        }
        ("PATCH", ["check-runs", id]) => {
            let index = position(&state.checks, "id", id)?;
            state.checks[index].as_object_mut()?.append(body.as_object_mut()?);
            state.checks[index].clone()
        }
        _ => return None,
    };
    Some(Reply::json(answer))
}

/// Stores an entry under a new id, and returns it.
fn add(entries: &mut Vec<Value>, mut entry: Value) -> Value {
    entry["id"] = (entries.last().and_then(|last| last["id"].as_u64()).unwrap_or(0) + 1).into();
    entries.push(entry.clone());
    entry
}

fn position(entries: &[Value], field: &str, number: &str) -> Option<usize> {
    let number: u64 = number.parse().ok()?;
    entries.iter().position(|entry| entry[field] == number)
}

fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at(2);
        bytes.push(u8::from_str_radix(digits, 16).expect("`%` is followed by two hex digits"));
        bytes.extend(rest.bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
