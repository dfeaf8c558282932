//! Tests how the command line accepts and displays parameters, outputs, secrets and builds in local runs.

use std::fs;
use std::process::Command;

use longshore_engine::HostCache;
use longshore_engine::prelude::*;
use longshore_protocol::RunId;
use rustix::process::Signal;

use crate::harness::{BUSYBOX, Process, Sandbox, ends_with, exit_code, finish, objects, on_engine, stderr, stdout};

fn with_steps(steps: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.file("p.yaml", &format!("name: p\ndefaults: {{image: '{BUSYBOX}', workdir: /w}}\nsteps:{steps}"));
    sandbox
}

#[test]
fn templates_know_parameters_and_the_checkout_of_the_file() {
    let sandbox = Sandbox::new();
    sandbox.file(
        "repo/p.yaml",
        "name: p\nparameters: {v: {}}\nsteps:\n- name: a\n  image: i\n  \
         run: ${{ parameters.v }}|${{ git.branch }}|${{ git.tag }}|${{ git.commit }}|${{ hash('*.lock') }}\n",
    );
    let plan = |args: &[&str]| {
        // In JSON, errors are not wrapped.
        let mut command = sandbox.longshore(&["--output", "json", "plan", "repo/p.yaml"]);
        command.args(args).env("GIT_CEILING_DIRECTORIES", sandbox.path(""));
        command
    };
    let git = |args: &str| {
        let mut git = Command::new("git");
        git.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).current_dir(sandbox.path("repo"));
        git.args(["-c", "user.name=n", "-c", "user.email=n@example.org"]).args(args.split(' '));
        ends_with(0, git)
    };
    assert!(ends_with(2, plan(&[])).contains("--set v=VALUE"));
    assert!(ends_with(2, plan(&["--set", "v"])).contains("write NAME=VALUE"));
    let set = || plan(&["--set", "v=a=b"]);
    assert!(ends_with(2, set()).contains("`git.branch` is not known"));
    git("init -q -b main");
    assert!(ends_with(2, set()).contains("no commit yet"));
    git("commit -q --allow-empty -m first");
    assert!(ends_with(2, set()).contains("no file matches"));

    let commit = git("rev-parse HEAD");
    sandbox.file("repo/a.lock", "1");
    let first = ends_with(0, set());
    assert!(first.contains(&format!("a=b|main||{}|", commit.trim())), "{first}");
    sandbox.file("repo/a.lock", "2");
    assert_ne!(ends_with(0, set()), first);
    git("tag -a v1.10 -m release");
    git("tag v1.9");
    git("checkout -q --detach");
    assert!(ends_with(0, set()).contains("a=b||v1.10|"));
}

#[test]
fn plan_warns_of_a_value_in_a_script() {
    let sandbox = with_steps("\n- {name: a, run: x}\n- {name: b, run: 'echo ${{ steps.a.v }}'}");
    let plan = finish(sandbox.longshore(&["--output", "json", "plan", "p.yaml"]));
    assert_eq!((exit_code(&plan), objects(&stdout(&plan)).len()), (0, 1));
    assert!(stderr(&plan).contains("warning: step `b`: the value of `steps.a.v` becomes shell code"), "{plan:?}");
}

#[test]
fn an_older_coordinator_is_not_given_keys_that_it_would_ignore() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let older = axum::Router::new().route("/v1/runs", axum::routing::post(async || "{}"));
    runtime.spawn(axum::serve(listener, older).into_future());
    let submit = |code, keys: &str| {
        let sandbox = with_steps(&format!("\n- {{name: a, run: x, {keys}}}"));
        ends_with(code, sandbox.longshore(&["submit", "p.yaml", "--coordinator", &address]))
    };
    submit(0, "retry: 1");
    assert!(submit(3, "outputs: [a]").contains("the coordinator is too old"));
    let listed = ends_with(3, Sandbox::new().longshore(&["secret", "list", "--coordinator", &address]));
    assert!(listed.contains("does not know secrets; upgrade"), "{listed}");
}

#[test]
fn bad_files_and_flags_are_refused_before_anything_starts() {
    let sandbox = with_steps("\n- {name: a, image: {build: .}, run: x}");
    sandbox.file("short", "too short");
    sandbox.file("secrets", "A=1\nhunter2\n");
    for (args, words) in [
        ("run p.yaml", "Dockerfile does not exist"),
        ("run p.yaml --secrets-file secrets", "--secrets-file secrets: line 2: write NAME=value"),
        ("run p.yaml --secrets-file none", "--secrets-file none: No such file"),
        ("coordinator --amqp amqp://127.0.0.1:1 --secrets-key short", "--secrets-key short: "),
        ("secret list", "`longshore run` takes secrets from the environment"),
        ("secret set ../runs --coordinator http://127.0.0.1:1", "the name of a secret"),
        ("secret set A --coordinator http://127.0.0.1:1", "the value is empty"),
        ("get last a ../x", "must not contain `..`"),
    ] {
        let said = ends_with(2, sandbox.longshore(&args.split(' ').collect::<Vec<_>>()));
        assert!(said.contains(words) && !said.contains("hunter2"), "{args}: {said}");
    }
    let mut worker = sandbox.longshore(&["worker"]);
    worker.env("LONGSHORE_ALLOW_PRIVILEGED", "never");
    assert!(ends_with(2, worker).contains("write true or false"));
    assert!(!sandbox.state().exists());
}

#[test]
fn outputs_are_shown_and_downloaded_and_outlive_a_cleanup() {
    let sandbox = with_steps(
        r#"
- name: build
  outputs: [dist, notes]
  run: mkdir dist; echo app > dist/app; echo n > notes; echo 'dirs=["a", "b/c"]' >> $LONGSHORE_OUTPUT
- name: test
  matrix: {dir: "${{ steps.build.dirs }}"}
  env: {DIR: "${{ matrix.dir }}"}
  outputs: [report]
  run: echo $DIR | tee report
- {name: never, when: 'steps.build.dirs == ""', run: "false"}
"#,
    );
    let printed = ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    for line in ["test[dir=b/c] | b/c\n", "✓ test[dir=b/c]", "- never  skipped because of its condition"] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    let shown = ends_with(0, sandbox.longshore(&["show"]));
    assert!(shown.contains("2 files, ") && shown.contains(r#"dirs=["a", "b/c"]"#), "{shown}");

    // Make the blobs old enough that an unreferenced blob would be deleted.
    let old = std::time::UNIX_EPOCH;
    for blob in walkdir::WalkDir::new(sandbox.path("state/blobs")) {
        fs::File::open(blob.unwrap().path()).unwrap().set_modified(old).unwrap();
    }
    assert_eq!(ends_with(0, sandbox.with_docker(&["gc"])), "nothing to delete\n");

    let read = |name: &str| fs::read_to_string(sandbox.path(name)).ok();
    assert_eq!(ends_with(0, sandbox.longshore(&["get", "last", "build", "./dist/"])), "build: 1 file, 4 B in .\n");
    assert_eq!((read("dist/app").as_deref(), read("notes")), (Some("app\n"), None));
    let all = objects(&ends_with(0, sandbox.longshore(&["--output", "json", "get", "last", "test", "-o", "out"])));
    assert_eq!(all.iter().map(|it| it["dir"].as_str().unwrap()).collect::<Vec<_>>(), ["out/dir=a", "out/dir=b%2Fc"]);
    assert_eq!(read("out/dir=b%2Fc/report").unwrap(), "b/c\n");
    ends_with(0, sandbox.longshore(&["get", "last", "test[dir=a]", "-o", "one"]));
    assert_eq!(read("one/report").unwrap(), "a\n");
    for (args, words) in [
        (["build", "dis"], "`build` has no output `dis`; among its outputs are dist/app, notes"),
        (["never", "."], "`never` handed out no files (skipped)"),
        (["tset", "."], "the run has no step `tset`"),
    ] {
        let said = ends_with(2, sandbox.longshore(&["get", "last", args[0], args[1], "-o", "none"]));
        assert!(said.contains(words) && !sandbox.path("none").exists(), "{said}");
    }
}

#[test]
fn a_missing_secret_is_its_steps_error_and_a_retry_takes_it() {
    let sandbox = with_steps("\n- {name: a, secrets: [ONE, TWO], run: 'echo $ONE ${#ONE} ${#TWO} ${THREE-unset}'}");
    let with_variables = |args: &[&str]| {
        let mut command = sandbox.with_docker(args);
        command.env("ONE", "from the environment").env("TWO", "").env("THREE", "not named");
        command
    };
    let printed = ends_with(1, with_variables(&["run", "p.yaml"]));
    assert!(printed.lines().any(|line| line.starts_with("✗ a  error: ") && line.contains("TWO")), "{printed}");
    sandbox.file("secrets", "\u{feff}TWO='from the file'\r\n");
    let printed = ends_with(0, with_variables(&["retry", "--secrets-file", "secrets"]));
    assert!(printed.contains("a | *** 20 13 unset\n"), "{printed}");
}

#[test]
fn the_first_ctrl_c_spares_a_cleanup_step_and_the_second_ends_it() {
    let sandbox = with_steps(
        "\n- {name: work, run: 'echo working; exec sleep 600'}\n\
         - {name: cleanup, when: always, run: 'trap \"\" TERM; echo cleaning; sleep 600'}",
    );
    let mut run = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    for line in ["work | working", "cleanup | cleaning"] {
        run.wait_for(line);
        run.signal(Signal::INT);
    }
    let (status, printed, _) = run.end();
    assert_eq!(status.code(), Some(130), "{printed}");
    assert!(printed.contains("- cleanup  cancelled by the user"), "{printed}");
    assert_eq!(sandbox.all_containers(), [""; 0]);
}

#[test]
fn a_built_image_and_a_cache_go_with_the_last_run_that_names_them() {
    let key = RunId::new().to_string();
    let sandbox = with_steps(&format!(
        "\n- {{name: a, image: {{build: image}}, caches: [{{path: /c, key: {key}}}], run: 'echo $(ls /in /c); touch /c/warm'}}"
    ));
    sandbox.file("image/Dockerfile", &format!("FROM {BUSYBOX}\nCOPY kept priv* /in/\n"));
    sandbox.file("image/.dockerignore", "private\n");
    sandbox.file("image/private", "");
    sandbox.file("image/kept", &key);
    let first = ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    assert!(first.contains("a | /c: /in: kept\n"), "{first}");
    let cache = HostCache::volume("default", &key);
    let kept = || on_engine(async |engine| engine.host_caches().await.unwrap());
    assert!(ends_with(0, sandbox.with_docker(&["run", "p.yaml"])).contains("a | /c: warm /in: kept\n"));

    ends_with(0, sandbox.longshore(&["pin", "last"]));
    assert!(ends_with(0, sandbox.with_docker(&["gc", "--keep", "0s"])).contains("deleted 1 run"));
    let before = kept();
    assert!(before.contains(&cache));
    ends_with(0, sandbox.longshore(&["unpin", "last"]));
    let said = ends_with(0, sandbox.longshore(&["gc", "--keep", "0s", "--dry-run"]));
    assert!(said.ends_with(", 1 cache, 1 built image\n") && kept().contains(&cache), "{said}");
    let said = objects(&ends_with(0, sandbox.with_docker(&["--output", "json", "gc", "--keep", "0s"])));
    assert_eq!(said[0]["caches"][0], cache.name());
    let after = kept();
    assert!(!after.contains(&cache));
    assert!(before.iter().any(|kept| matches!(kept, HostCache::Image(_)) && !after.contains(kept)));
}

#[test]
fn a_run_stays_while_its_cache_cannot_be_removed() {
    let key = RunId::new().to_string();
    let sandbox = with_steps(&format!("\n- {{name: a, caches: [{{path: /c, key: {key}}}], run: 'true'}}"));
    ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    let is_kept =
        || on_engine(async |engine| engine.host_caches().await.unwrap()).contains(&HostCache::volume("default", &key));
    let gc = || sandbox.with_docker(&["gc", "--keep", "0s"]);

    let mut without_engine = gc();
    without_engine.env("DOCKER_HOST", format!("unix://{}", sandbox.path("none.sock").display()));
    let said = ends_with(0, without_engine);
    assert!(said.contains("a run stays") && is_kept(), "{said}");

    let unreadable = sandbox.file(&format!("state/runs/{}.db", RunId::new()), "no database");
    assert!(ends_with(0, sandbox.longshore(&["gc", "--keep", "0s", "--dry-run"])).contains("nothing to delete"));
    let said = ends_with(0, gc());
    assert!(said.contains("a run stays") && is_kept(), "{said}");

    fs::remove_file(unreadable).unwrap();
    assert!(ends_with(0, gc()).contains("deleted 1 run") && !is_kept());
}

#[test]
fn the_instances_of_a_computed_matrix_keep_their_snapshots() {
    let sandbox = with_steps(
        "\n- {name: list, run: 'echo n=[1] >> $LONGSHORE_OUTPUT'}\n\
         - {name: each, matrix: {n: '${{ steps.list.n }}'}, snapshot: always, run: touch file}",
    );
    let printed = objects(&ends_with(0, sandbox.with_docker(&["--output", "json", "run", "p.yaml"])));
    assert_eq!(printed.last().unwrap()["steps"][2]["step"], "each[n=1]");
    assert_eq!(sandbox.snapshots().len(), 1);
    ends_with(0, sandbox.with_docker(&["gc", "--keep", "0s"]));
    assert_eq!(sandbox.snapshots(), [""; 0]);
}

#[test]
#[ignore = "long: stops a run and waits for the next one"]
fn the_instances_of_a_computed_matrix_keep_their_snapshots_when_the_run_is_killed() {
    let sandbox = with_steps(
        "\n- {name: list, run: 'echo n=[1] >> $LONGSHORE_OUTPUT'}\n\
         - {name: each, matrix: {n: '${{ steps.list.n }}'}, snapshot: always, run: touch file}\n\
         - {name: long, needs: [each], run: 'echo up; sleep 600'}",
    );
    let mut killed = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    killed.wait_for("| up");
    killed.signal(Signal::KILL);
    killed.child.wait().unwrap();
    let kept = sandbox.snapshots();
    assert_eq!(kept.len(), 1);

    sandbox.file("next.yaml", &format!("name: next\nsteps: [{{name: a, image: '{BUSYBOX}', run: 'true'}}]"));
    ends_with(0, sandbox.with_docker(&["run", "next.yaml"]));
    assert_eq!((sandbox.all_containers(), sandbox.snapshots()), (Vec::new(), kept));
    ends_with(0, sandbox.with_docker(&["gc", "--keep", "0s"]));
    assert_eq!(sandbox.snapshots(), [""; 0]);
}

#[test]
fn a_cleanup_step_gets_the_values_and_files_of_a_step_that_was_cancelled() {
    let sandbox = with_steps(
        r#"
- name: create
  outputs: [state]
  run: echo id=vm-42 >> $LONGSHORE_OUTPUT; echo up > state; echo made >> $LONGSHORE_SUMMARY; echo created; exec sleep 600
- name: destroy
  when: always
  env: {ID: "${{ steps.create.id }}"}
  inputs: [{from: create, target: /in}]
  run: echo $ID was $(cat /in/state)
"#,
    );
    let mut run = Process::start(sandbox.with_docker(&["run", "p.yaml"]));
    run.wait_for("| created");
    run.signal(Signal::INT);
    let (_, printed, _) = run.end();
    assert!(printed.contains("destroy | vm-42 was up"), "{printed}");
    let shown = ends_with(0, sandbox.longshore(&["--output", "json", "show"]));
    assert!(shown.contains(r#""summary":"#), "{shown}");
}

#[test]
fn peak_memory_is_that_of_all_processes_of_one_step_without_the_page_cache() {
    let sandbox = with_steps(
        r"
- name: three
  run: for n in 1 2 3; do dd if=/dev/zero bs=40M count=1 | { head -c1 > $n; sleep 600; } & done;
    until test -s 1 -a -s 2 -a -s 3; do :; done; sleep 1
- {name: file, from: three, run: 'dd if=/dev/zero of=large bs=1M count=100; sleep 1'}
",
    );
    ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    let shown = objects(&ends_with(0, sandbox.longshore(&["--output", "json", "show"])));
    let mib = |step: usize, field: &str| shown[0]["steps"][step]["attempts"][0]["usage"][field].as_u64().unwrap() >> 20;
    assert!((115..140).contains(&mib(0, "peak_memory_bytes")) && mib(0, "max_rss_bytes") < 50, "{shown:?}");
    assert!(mib(1, "peak_memory_bytes") < 20, "{shown:?}");
}

#[test]
fn inputs_are_written_into_a_cache_and_sources_are_not() {
    let key = RunId::new();
    let sandbox = with_steps(&format!(
        "\n- {{name: a, outputs: [build], run: 'mkdir build; touch build/input'}}\n\
         - name: b\n  sources: [{{path: app, target: /app}}]\n  inputs: [{{from: a, target: /app}}]\n  \
           caches: [{{path: /app/build, key: {key}}}]\n  run: echo $(find /app -type f | sort); touch /app/build/warm"
    ));
    sandbox.file("app/main", "");
    let deleted = sandbox.file("app/build/deleted", "");
    let first = ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    assert!(
        first.contains("/app/build/deleted is left out") && first.contains("b | /app/build/input /app/main\n"),
        "{first}"
    );
    fs::remove_file(deleted).unwrap();
    let second = ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    assert!(second.contains("b | /app/build/input /app/build/warm /app/main\n"), "{second}");
    ends_with(0, sandbox.with_docker(&["gc", "--keep", "0s"]));
}

#[test]
fn a_child_can_write_where_its_parent_had_a_cache_or_a_tmpfs() {
    let key = RunId::new();
    let sandbox = with_steps(&format!(
        "\n- name: a\n  user: tester\n  caches: [{{path: /home/tester/.cache/tool/store, key: {key}}}]\n  \
           resources: {{tmpfs: {{/home/tester/tmp: 1MiB}}}}\n  run: touch ~/.cache/tool/store/warm\n\
         - {{name: b, from: a, run: 'true'}}\n\
         - {{name: c, from: b, user: tester, run: 'mkdir ~/.cache/tool/store/warm ~/tmp/new'}}"
    ));
    ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    ends_with(0, sandbox.with_docker(&["gc", "--keep", "0s"]));
}

#[test]
fn a_secret_takes_the_place_of_a_file_that_comes_back_afterwards() {
    let sandbox = with_steps(
        "
- {name: first, run: 'echo own > conf; chown 7:8 conf; chmod 640 conf; touch -d @978307200 conf; ln -s conf link'}
- name: uses
  from: first
  secrets: [{name: A, file: /w/conf}, {name: B, file: /w/link}]
  run: test $(cat conf link) = first-secretsecond-secret; test $(ls -A | wc -l) = 2; rm conf
- {name: after, from: uses, run: 'echo $(cat link; readlink link; stat -c \"%u:%g %a %Y\" conf)'}
",
    );
    sandbox.file("secrets", "A=first-secret\nB=second-secret\n");
    let printed = ends_with(0, sandbox.with_docker(&["run", "p.yaml", "--secrets-file", "secrets"]));
    assert!(printed.contains("after | own conf 7:8 640 978307200\n"), "{printed}");

    let file = fs::read_to_string(sandbox.path("p.yaml")).unwrap();
    sandbox.file("p.yaml", &file.replace("rm conf", "rm conf; mkdir conf"));
    let printed = ends_with(1, sandbox.with_docker(&["run", "p.yaml", "--secrets-file", "secrets"]));
    assert!(printed.contains("uses | longshore: the file conf cannot be put back"), "{printed}");
}

#[test]
fn a_service_that_binds_to_its_hosts_name_is_reached_with_either_network() {
    let sandbox = with_steps(&format!(
        "
- name: a
  services: &own [{{name: web, image: '{BUSYBOX}', command: [sh, -c, 'set -- $(hostname -i); httpd -f -h /etc -p $1:80'], ready: {{port: 80, timeout: 30s}}}}]
  run: wget -qO- http://web/hostname
- {{name: b, network: bridge, services: *own, run: 'wget -qO- http://web/hostname'}}
"
    ));
    ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
}

#[test]
fn a_failed_lookup_without_a_network_ends_the_log_with_the_key() {
    let sandbox = with_steps(
        "
- {name: looks, keep_going: true, run: 'wget -q http://example.invalid || { seq 50; exit 1; }'}
- {name: passes, keep_going: true, run: 'wget -q http://example.invalid || true'}
- {name: other, keep_going: true, run: echo wrong; exit 1}
- {name: has, keep_going: true, network: bridge, run: echo Could not resolve host; exit 1}
",
    );
    ends_with(1, sandbox.with_docker(&["run", "p.yaml"]));
    let says_it =
        |step| stdout(&finish(sandbox.longshore(&["logs", "last", step, "--tail", "1"]))).contains("`network: bridge`");
    assert_eq!(["looks", "passes", "other", "has"].map(says_it), [true, false, false, false]);
}

#[test]
fn a_step_whose_name_is_dots_is_reached_by_every_command() {
    let sandbox = with_steps("\n- {name: '..', outputs: [f], run: echo up | tee f}");
    ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    assert_eq!(ends_with(0, sandbox.longshore(&["logs", "last", ".."])), "up\n");
    assert!(ends_with(0, sandbox.longshore(&["why", "last", ".."])).contains("passed"));
    assert!(ends_with(0, sandbox.longshore(&["get", "last", "..", "-o", "out"])).contains("1 file"));
}
