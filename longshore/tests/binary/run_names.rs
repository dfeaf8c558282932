//! How people name, list and read runs: short ids, commits, filters, links and host names.

use std::process::Command;

use crate::harness::{BUSYBOX, Daemon, Sandbox, ends_with, finish, objects, short, stderr, stdout};

/// A running `longshore up`, and the file `p.yaml`, whose step writes an output and exits with the parameter `code`.
struct Up {
    // This field is dropped first, so that the state directory still exists while `up` stops.
    _daemon: Daemon,
    sandbox: Sandbox,
    url: String,
}

impl Up {
    fn start() -> Self {
        let sandbox = Sandbox::new();
        let step = format!(
            "{{name: a, image: '{BUSYBOX}', outputs: [/n], run: 'echo hi | tee /n; exit ${{{{ parameters.code }}}}'}}"
        );
        sandbox.file("p.yaml", &format!("{{name: p, parameters: {{code: {{default: 0}}}}, steps: [{step}]}}"));
        let mut command = sandbox.with_docker(&["up", "--listen", "127.0.0.1:0"]);
        command.stdout(std::fs::File::create(sandbox.path("url")).unwrap());
        let daemon = Daemon::start(command);
        let url = std::fs::read_to_string(sandbox.path("url")).unwrap().trim_end().to_owned();
        Self { _daemon: daemon, sandbox, url }
    }

    /// Runs a command line whose arguments have no spaces.
    fn command(&self, line: &str) -> Command {
        self.sandbox.with_docker(&line.split_whitespace().collect::<Vec<_>>())
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        ends_with(0, self.command(line))
    }

    /// Submits `p.yaml`, waits for the run's end, and returns its id.
    fn submit(&self, flags: &str) -> String {
        let submitted = finish(self.command(&format!("submit p.yaml {flags}")));
        let run = stdout(&submitted).trim_end().to_owned();
        assert_eq!(stderr(&submitted), format!("longshore: {}/runs/{run}\n", self.url));
        finish(self.command(&format!("watch {run}")));
        run
    }

    /// The ids of the runs that a command prints as JSON.
    #[track_caller]
    fn ids(&self, line: &str) -> Vec<String> {
        let runs = objects(&self.ok(&format!("--output json {line}")));
        runs.iter().filter_map(|run| Some(run["run"].as_str()?.to_owned())).collect()
    }
}

#[test]
fn every_command_finds_a_run_by_its_short_id_or_its_commit() {
    let up = Up::start();
    let run = up.submit("--set code=1 --label commit=c0ffee1234567890");
    up.submit("");
    for name in [short(&run), "C0FFEE1"] {
        for command in ["show", "pin", "unpin", "cancel", "replay"] {
            assert_eq!(up.ids(&format!("{command} {name}")), [run.as_str()], "{command}");
        }
        assert_eq!(up.ok(&format!("logs {name} a")), "hi\n");
        assert!(up.ok(&format!("why {name}")).starts_with("a  ✗ exit code 1\n"));
        let watched = ends_with(1, up.command(&format!("watch {name}")));
        assert!(watched.contains(&format!("longshore logs {} 'a'", short(&run))), "{watched}");
        up.ok(&format!("get {name} a"));
        assert!(ends_with(2, up.command(&format!("results {name}"))).contains("has no step with `for_each`"));
        assert!(!ends_with(2, up.command(&format!("approve {name} a"))).contains("no run"));
    }
    assert_eq!(stdout(&finish(up.command("debug c0ffee1 a -- cat /n"))), "hi\n");
    assert!(ends_with(1, up.command("retry c0ffee1 --watch")).contains(&run));

    // A commit stands for the newest run of its pipeline. If it has several pipelines, the user has to choose.
    let repeated = up.ids("repeat c0ffee1");
    assert_eq!(up.ids("show c0ffee1"), repeated);
    let other = up.submit("--name other --label commit=c0ffee1234567890");
    let said = ends_with(2, up.command("show c0ffee1"));
    assert!(said.contains("matches 2 runs") && said.contains(&format!("{} (other)", short(&other))), "{said}");
}

#[test]
fn ls_filters_runs_and_neither_ls_nor_last_takes_a_sandbox() {
    let up = Up::start();
    let red = up.submit("--set code=1 --label branch=main --label author=ada --label team=web");
    let green = up.submit("--name nightly --label branch=dev --label author=ada");
    up.ok(&format!("sandbox create {BUSYBOX} --network none"));
    let [red, green] = [red.as_str(), green.as_str()];
    for source in [String::new(), format!("--coordinator {}", up.url)] {
        for (filter, expected) in [
            ("", &[green, red][..]),
            ("--state failed", &[red]),
            ("--state running", &[]),
            ("--name nightly", &[green]),
            ("night", &[green]),
            ("--branch main", &[red]),
            ("--author ada --limit 1", &[green]),
            ("--label team=web --branch main --author ada", &[red]),
            ("--label team=web --branch main --author bob", &[]),
        ] {
            assert_eq!(up.ids(&format!("ls {filter} {source}")), expected, "{filter} {source}");
        }
        assert!(!up.ids(&format!("ls --sandboxes --state running {source}")).is_empty());
        assert_eq!(up.ids(&format!("show last {source}")), [green]);
    }
    assert_eq!(up.ok("ls --branch gone"), "no run matches\n");
    assert!(up.ok("ls").lines().nth(1).unwrap().starts_with(green), "a script gets whole ids");
}

#[test]
fn text_names_the_exit_code_and_the_host_and_json_keeps_its_fields() {
    let up = Up::start();
    let run = up.submit("--set code=3");
    let worker = objects(&up.ok("--output json workers")).remove(0);
    let [id, host] = ["worker", "host"].map(|field| worker[field].as_str().unwrap());
    for command in ["show", "watch", "why last a"] {
        let text = stdout(&finish(up.command(command)));
        assert!(text.contains("exit code 3") && text.contains(host), "{text}");
        assert!(!text.contains("failed{") && !text.contains(id), "{text}");
    }
    let step = objects(&up.ok(&format!("--output json show {run}"))).remove(0)["steps"][0].take();
    assert_eq!(step["outcome"], serde_json::json!({"kind": "failed", "exit": 3}));
    assert_eq!(step["attempts"][0]["worker"], id);
    assert_eq!(objects(&up.ok(&format!("--output json drain {host}")))[0]["worker"], id);
}

#[test]
fn batch_prints_a_link_and_scripts_get_only_the_id() {
    let up = Up::start();
    up.sandbox.file("rows.jsonl", "{\"n\": 1}\n");
    for target in [String::new(), format!("--coordinator {}", up.url)] {
        let said = up.ok(&format!("batch rows.jsonl --image {BUSYBOX} {target} -- true"));
        assert!(said.contains(&format!("longshore: {}/runs/{}\n", up.url, up.ids("show")[0])), "{said}");
    }
    assert_eq!(stderr(&finish(up.command("--output json submit p.yaml"))), "");

    // As in `id=$(longshore submit p.yaml 2>&1)`.
    let both = std::fs::File::create(up.sandbox.path("both")).unwrap();
    assert!(up.command("submit p.yaml").stdout(both.try_clone().unwrap()).stderr(both).status().unwrap().success());
    assert_eq!(std::fs::read_to_string(up.sandbox.path("both")).unwrap(), format!("{}\n", up.ids("show")[0]));
}
