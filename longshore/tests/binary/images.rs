//! Every image that can affect a result is part of the cache key, identified by its content.

use longshore_protocol::RunId;

use crate::harness::{BUSYBOX, Sandbox, ends_with, exit_code, finish, stdout};

/// An image tag whose content changes, as after `docker pull`.
struct Tag {
    name: String,
    /// Keeps the snapshots to which the tag has pointed.
    maker: Sandbox,
}

impl Tag {
    fn new() -> Self {
        Self { name: format!("moving-{}", RunId::new()), maker: Sandbox::new() }
    }

    /// Points the tag at an image that has this text in `/version`.
    fn point_to(&self, version: &str) {
        let step = format!("{{name: a, image: '{BUSYBOX}', snapshot: always, run: echo {version} > /version}}");
        self.maker.file("p.yaml", &format!("{{name: p, steps: [{step}]}}"));
        let before = if self.maker.state().exists() { self.maker.snapshots() } else { Vec::new() };
        ends_with(0, self.maker.with_docker(&["run", "p.yaml"]));
        let new = self.maker.snapshots().into_iter().find(|snapshot| !before.contains(snapshot)).unwrap();
        Self::docker(&["tag", &new, &self.name]);
    }

    fn docker(args: &[&str]) {
        let mut docker = std::process::Command::new("docker");
        docker.env("DOCKER_HOST", longshore_test_kit::services::env("LONGSHORE_TEST_DOCKER_1")).args(args);
        ends_with(0, docker);
    }

    fn remove(self, user: &Sandbox) {
        ends_with(0, user.with_docker(&["gc", "--keep", "0s"]));
        Self::docker(&["rmi", &self.name]);
        ends_with(0, self.maker.with_docker(&["gc", "--keep", "0s"]));
    }
}

/// The exit code of a run, and how many of its steps were cached.
fn run(sandbox: &Sandbox) -> (i32, usize) {
    let code = exit_code(&finish(sandbox.with_docker(&["run", "p.yaml"])));
    (code, ends_with(0, sandbox.longshore(&["show"])).matches("✓ cached").count())
}

#[test]
#[ignore = "long: builds images"]
fn a_step_runs_again_when_the_image_of_its_service_or_of_its_parents_has_new_content() {
    let sandbox = Sandbox::new();
    let tag = Tag::new();
    let service =
        format!("services: [{{name: db, image: {}, command: [httpd, -f, -h, /], ready: {{port: 80}}}}]", tag.name);
    sandbox.file(
        "p.yaml",
        &format!(
            "name: p\ndefaults: {{image: '{BUSYBOX}', keep_going: true}}\nsteps:\n\
             - {{name: own, cache: true, {service}, run: 'wget -qO- http://db/version | grep good'}}\n\
             - {{name: parent, {service}, run: 'wget -qO /seen http://db/version'}}\n\
             - {{name: child, from: parent, cache: true, run: grep good /seen}}"
        ),
    );
    tag.point_to("good");
    assert_eq!([run(&sandbox), run(&sandbox)], [(0, 0), (0, 2)]);
    ends_with(0, sandbox.longshore(&["replay"]));
    tag.point_to("bad");
    assert_eq!(run(&sandbox), (1, 0));
    tag.remove(&sandbox);
}

#[test]
#[ignore = "long: builds images"]
fn an_image_is_built_again_on_a_new_base_and_once_for_a_run_without_cache() {
    let sandbox = Sandbox::new();
    let tag = Tag::new();
    sandbox.file("image/Dockerfile", &format!("FROM {}\nRUN cat /proc/sys/kernel/random/uuid > /id\n", tag.name));
    sandbox.file(
        "p.yaml",
        "name: p\ndefaults: {image: {build: image}}\nsteps:\n\
         - {name: cached, cache: true, run: 'echo $(cat /version /id)'}\n\
         - {name: plain, needs: [cached], run: 'echo $(cat /version /id)'}",
    );
    let seen = |flags: &[&str]| {
        ends_with(0, sandbox.with_docker(&[&["run", "p.yaml"], flags].concat()));
        let last = |step| stdout(&finish(sandbox.longshore(&["logs", "last", step, "--tail", "1"])));
        assert_eq!(last("cached"), last("plain"));
        last("plain")
    };
    tag.point_to("one");
    let first = seen(&[]);
    assert_eq!(run(&sandbox), (0, 1));
    let forced = seen(&["--no-cache"]);
    assert!(first.starts_with("one ") && forced.starts_with("one ") && forced != first, "{first}{forced}");
    assert_eq!(seen(&[]), forced);
    tag.point_to("two");
    assert!(seen(&[]).starts_with("two "));
    assert!(ends_with(0, sandbox.with_docker(&["gc", "--keep", "0s"])).contains("2 built images"));
    tag.remove(&sandbox);
}

#[test]
#[ignore = "long: builds images"]
fn an_image_begins_with_another_built_one_and_copies_what_docker_build_would() {
    let sandbox = Sandbox::new();
    let base = |word| format!("FROM {BUSYBOX}\nRUN echo {word} > /word; cat /proc/sys/kernel/random/uuid > /id\n");
    sandbox.file("tools/Dockerfile", &base("one"));
    sandbox.file(
        "docker/App",
        "FROM tools\nCOPY . /all\nCOPY --from=tools:latest /word /all/\nRUN --mount=target=/m ls -A /m > /seen\n",
    );
    sandbox.file("app/.dockerignore", ".*\nbuild\n!**/kept\n");
    for name in ["app/src/main", "app/build/a/kept", "app/build/b/junk"] {
        sandbox.file(name, "x\n");
    }
    sandbox.file(
        "p.yaml",
        "name: p\nsteps:\n\
         - {name: app, cache: true, image: {build: app, file: ../docker/App}, \
            run: 'cd /all; echo $(cat word src/main /seen; find . | sort; cat /id)'}\n\
         - {name: tools, needs: [app], image: {build: tools, name: tools}, run: cat /id}",
    );
    let seen = |flags: &[&str]| {
        ends_with(0, sandbox.with_docker(&[&["run", "p.yaml"], flags].concat()));
        let last = |step| stdout(&finish(sandbox.longshore(&["logs", "last", step, "--tail", "1"])));
        let id = last("tools");
        (last("app").strip_suffix(&id).expect("one image of `tools` serves both").to_owned(), id)
    };
    let files = "x build src . ./build ./build/a ./build/a/kept ./src ./src/main ./word ";
    let first = seen(&[]);
    let forced = seen(&["--no-cache"]);
    assert_eq!([&first.0, &forced.0], [&format!("one {files}"); 2]);
    assert_ne!(first.1, forced.1);
    sandbox.file("tools/Dockerfile", &base("two"));
    assert_eq!(seen(&[]).0, format!("two {files}"));
    ends_with(0, sandbox.with_docker(&["gc", "--keep", "0s"]));
}

#[test]
#[ignore = "long: builds images"]
fn a_dockerfile_is_built_however_it_was_saved() {
    let sandbox = Sandbox::new();
    let text = format!("FROM {BUSYBOX}\nCOPY . /all\n");
    sandbox.file("cr/Dockerfile", &text.replace('\n', "\r"));
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(sandbox.file("utf16/Dockerfile", ""), utf16).unwrap();
    let step =
        "matrix: {dir: [cr, utf16]}, image: {build: '${{ matrix.dir }}'}, run: 'test $(ls -A /all) = Dockerfile'";
    sandbox.file("p.yaml", &format!("{{name: p, steps: [{{name: a, {step}}}]}}"));
    ends_with(0, sandbox.with_docker(&["run", "p.yaml"]));
    ends_with(0, sandbox.with_docker(&["gc", "--keep", "0s"]));
}
