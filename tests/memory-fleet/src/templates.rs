//! Builds templates of sandboxes on the fake Engine.

use serde_json::{Value, json};

use crate::{E2b, eventually};

impl E2b {
    /// Announces a template's build, and returns the build's path. `named` has the name, the tags and the sizes.
    pub async fn announce(&self, named: &Value) -> String {
        let announced = self.post("/v3/templates", named).await.ok().json();
        let text = |key: &str| announced[key].as_str().expect("the API names the template and its build");
        format!("/templates/{}/builds/{}", text("templateID"), text("buildID"))
    }

    /// Builds a template, and returns the build's last status, which is `ready` or `error`.
    pub async fn build(&self, name: &str, plan: &Value) -> Value {
        let build = self.announce(&json!({ "name": name })).await;
        self.post(&format!("/v2{build}"), plan).await.ok();
        self.built(&build).await
    }

    /// Waits for the end of a build, and returns its last status.
    pub async fn built(&self, build: &str) -> Value {
        let has_ended = |status: &Value| status["status"] == "ready" || status["status"] == "error";
        let status = async || Some(self.get(&format!("{build}/status")).await.ok().json()).filter(has_ended);
        eventually("the build has ended", status).await
    }
}

/// Replaces the bash scripts that the coordinator writes for templates, which the fake's shell cannot interpret. The
/// user's own script still runs, and Longshore's scripts pass without an effect.
pub(crate) fn without_bash(argv: &[String]) -> Option<String> {
    let argv: Vec<&str> = argv.iter().map(String::as_str).collect();
    let script = match argv[..] {
        // A `RUN` instruction.
        ["/bin/bash", "-p", "-c", _, "bash", "-c", script] => script,
        // Any other step of a build.
        ["/bin/sh", "-c", launcher, "sh", "-c", _] if launcher.starts_with("test -x /bin/bash") => "true",
        // The creation of the default user in a sandbox from a bare image.
        ["/bin/bash", "-p", "-c", setup] if setup.contains("add_user") => "true",
        // A check for readiness, behind the functions that it may use.
        ["/bin/bash", "-l", "-c", check] if check.starts_with("# shellcheck") => check.lines().last()?,
        _ => return None,
    };
    Some(script.to_owned())
}
