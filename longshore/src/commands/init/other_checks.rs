//! Names the checks that a repository defines for other tools. `init` does not translate them.

use longshore_pipeline::workflow_jobs;

use super::project::Project;

const WORKFLOW_DIRS: [&str; 3] = [".github/workflows/", ".gitea/workflows/", ".forgejo/workflows/"];

/// The beginnings of the paths of other CI systems' files.
const CI_FILES: [&str; 12] = [
    ".appveyor.yml",
    ".buildkite/pipeline.",
    ".circleci/config.",
    ".cirrus.",
    ".drone.",
    ".gitlab-ci.",
    ".pre-commit-config.",
    ".travis.",
    ".woodpecker",
    "Jenkinsfile",
    "azure-pipelines.",
    "bitbucket-pipelines.",
];

pub(super) fn of(root: &Project) -> Vec<String> {
    root.files().filter_map(|path| checks_in(root, path)).collect()
}

fn checks_in(root: &Project, path: &str) -> Option<String> {
    if WORKFLOW_DIRS.iter().any(|dir| path.starts_with(dir)) {
        let jobs = workflow_jobs(&root.text_for_guess(path), &[]);
        // A name ends before its first expression, as in `Test (`.
        let names = jobs.iter().map(|job| job.name.trim_end_matches([' ', '(', '-', ':', '/']));
        let names: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
        let names = if names.is_empty() { String::new() } else { format!(": {}", names.join(", ")) };
        return Some(format!("the jobs of {path}{names}"));
    }
    CI_FILES.iter().any(|start| path.starts_with(start)).then(|| format!("the checks in {path}"))
}
