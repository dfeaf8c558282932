//! For each kind of hint: a wrong file, the hint, and the file after following the hint.

use std::collections::BTreeMap;

use longshore_pipeline::compose::{self, Project};
use longshore_pipeline::{self as pipeline, PipelineErrors};

use super::read;

/// The wrong part of a file, the end of its error, and the corrected part.
type Case = (&'static str, &'static str, &'static str);

/// Checks that each wrong file has one error, with the hint, and that each corrected file has none.
fn follow(cases: &[Case], read: impl Fn(&str) -> Result<(), PipelineErrors>) {
    let mut failures = Vec::new();
    for (wrong, hint, corrected) in cases {
        let said = read(wrong).err().map_or_default(|errors| format!("{errors:#}"));
        if said.lines().count() != 1 || !said.contains(hint) {
            failures.push(format!("{wrong}\n  should get: {hint}\n  but gets: {said}"));
        }
        failures.extend(read(corrected).err().map(|errors| format!("{corrected}\n  is refused: {errors:#}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Reads a pipeline whose last step has these keys. That step gets a `run` unless it has something else to do.
fn step(keys: &str) -> Result<(), PipelineErrors> {
    let has_work =
        keys.lines().any(|line| ["run:", "command:", "script:", "push:"].iter().any(|key| line.starts_with(key)));
    let run = if has_work { "" } else { "\n  run: x" };
    let others = "- {name: a, run: x, outputs: [o]}\n- {name: test1, run: x, matrix: {m: [1], n: [2]}}";
    let keys = keys.replace('\n', "\n  ");
    read(&format!("name: p\ndefaults: {{image: i}}\nsteps:\n{others}\n- name: test2\n  {keys}{run}\n")).map(drop)
}

#[test]
fn hints_about_the_kind_of_a_value() {
    let cases = [
        ("network: true", "`internet`, `{allow: [example.org]}` or `none`", "network: internet"),
        ("network: [a.org]", "`{allow: [example.org]}`", "network: {allow: [a.org]}"),
        ("pull: true", "`missing`, `always` or `12h`", "pull: always"),
        ("snapshot: true", "must be auto or always", "snapshot: always"),
        ("concurrency: 3", "`{group: deploy, max: 3}`", "concurrency: {group: deploy, max: 3}"),
        ("resources: {cpus: 500m}", "`0.5` or `2`", "resources: {cpus: 0.5}"),
        ("sources: .", "`[{path: ., target: /src}]`", "sources: [{path: ., target: /src}]"),
        ("env: [A=1]", "`{NAME: value}`", "env: {A: 1}"),
        ("run: true", "put it in quotes: \"true\"", "run: \"true\""),
        ("pool: 2", "put it in quotes: \"2\"", "pool: \"2\""),
        ("retry: '2'", "write it without quotes: 2", "retry: 2"),
        ("priority: ${{ 1 }}", "cannot have a template", "priority: 1"),
        ("entrypoint: yes", "did you mean `true`?", "entrypoint: true"),
        ("entrypoint: /bin/app", "under `command`", "command: [/bin/app]"),
        ("for_each: 100", "`{range: 100}`", "for_each: {range: 100}"),
        ("for_each: [x, y]", "a short list under `matrix`", "matrix: {v: [x, y]}"),
        ("run: [a, b]", "`run: |`, one per line", "run: |\n  a\n  b"),
        ("command: make test", "`run: make test`", "run: make test"),
        ("command: 'echo a: b'", "`run: \"echo a: b\"`", "run: \"echo a: b\""),
    ];
    follow(&cases, step);
}

#[test]
fn hints_about_lists() {
    let cases = [
        ("needs: a, test1", "write a list: [a, test1]", "needs: [a, test1]"),
        ("needs: test1[m=1,n=2]", "[\"test1[m=1,n=2]\"]", "needs: [\"test1[m=1,n=2]\"]"),
        ("paths: '*.md'", "write a list: [\"*.md\"]", "paths: [\"*.md\"]"),
        ("outputs: |\n  a b\n  c", "write a list: [a b, c]", "outputs: [a b, c]"),
        ("shell: bash", "write a list: [bash, -e]", "shell: [bash, -e]"),
        ("shell: bash -eu {0}", "write a list: [bash, -eu]", "shell: [bash, -eu]"),
        ("docker: {flags: --a --b}", "write a list: [--a, --b]", "docker: {flags: [--a, --b]}"),
        (
            "services: [{name: d, image: i, command: serve --port 80}]",
            "write a list: [serve, --port, 80]",
            "services: [{name: d, image: i, command: [serve, --port, 80]}]",
        ),
        (
            "push: {to: r.io/a:1, command: say 'a b'}",
            "one entry for each argument",
            "push: {to: r.io/a:1, command: [say, a b]}",
        ),
        ("matrix: {v: 1}", "write a list: [1]", "matrix: {v: [1]}"),
        ("matrix: {v: 'x, *'}", "write a list: [x, \"*\"]", "matrix: {v: [x, \"*\"]}"),
        ("matrix: {v: 'x,${{ run.name }}'}", "the whole value", "matrix: {v: '${{ run.name | split(\",\") }}'}"),
        ("matrix: {}", "`cc: [gcc, clang]`", "matrix: {cc: [gcc, clang]}"),
        ("matrix: {v: [{a: b}]}", "`case: {a: {cc: gcc}, b: {cc: clang}}`", "matrix: {case: {a: {cc: gcc}}}"),
    ];
    follow(&cases, step);
}

#[test]
fn hints_about_units() {
    let cases = [
        ("timeout: 600", "add a unit: \"600s\" or \"600m\")", "timeout: 600m"),
        ("timeout: 1h30", "for example `1h30s` or `1h30m`", "timeout: 1h30m"),
        ("cache: {ttl: 7}", "\"7h\" or \"7d\"", "cache: {ttl: 7d}"),
        ("pull: 12", "\"12h\"", "pull: 12h"),
        ("resources: {memory: 4}", "add a unit: \"4GiB\"", "resources: {memory: 4GiB}"),
        ("resources: {disk: 536870912}", "add a unit: \"512MiB\"", "resources: {disk: 512MiB}"),
        ("resources: {memory: 2Gi}", "`2GiB`", "resources: {memory: 2GiB}"),
        ("resources: {memory: 1.5 GB}", "`1536MiB`", "resources: {memory: 1536MiB}"),
        ("resources: {disk: 1TiB}", "`1024GiB`", "resources: {disk: 1024GiB}"),
    ];
    follow(&cases, step);
}

#[test]
fn hints_about_the_keys_of_a_step() {
    let cases = [
        ("wrkdir: /a", "did you mean `workdir`?", "workdir: /a"),
        ("continue-on-error: true", "did you mean `allow_failure`?", "allow_failure: true"),
        ("artifacts: {paths: [a]}", "`outputs: [dist/, \"*.log\"]`", "outputs: [dist/, \"*.log\"]"),
        ("strategy: {matrix: {v: [1]}}", "`matrix: {cc: [gcc, clang]}`", "matrix: {v: [1]}"),
        ("only: [main]", "`when: git.branch == 'main'`", "when: git.branch == 'main'"),
        ("id: other", "remove it, or merge it into `name`", ""),
        ("script: [a, b]", "`run: |`, one per line", "run: |\n  a\n  b"),
        ("steps: [{run: a}]", "put the commands under `run: |`", "run: |\n  a"),
        ("parallel: 4", "`split: {parts: N, list: COMMAND}`, and pass", "split: {parts: 4, list: ls}\nrun: x \"$@\""),
        ("runs-on: ubuntu-latest", "remove it: `image` chooses the tools", "image: ubuntu"),
        ("timeout-minutes: 10", "`timeout: 10m`", "timeout: 10m"),
        ("junit: a.xml", "`reports: {junit: PATTERN}`", "reports: {junit: a.xml}"),
        ("memory: 2GiB", "put it under `resources`", "resources: {memory: 2GiB}"),
        ("cpu: 2", "`resources: {cpus: N}`", "resources: {cpus: 2}"),
        ("range: 2", "put it under `for_each`", "for_each: {range: 2}"),
        ("cache: {paths: [/a]}", "`caches: [{path: /root/.cache}]`", "caches: [{path: /a}]"),
        (
            "services: [{name: d, image: i, healthcheck: {test: x}}]",
            "`ready: {command: pg_isready}`",
            "services: [{name: d, image: i, ready: {command: x}}]",
        ),
        ("from: a\nimage: i", "put it under `needs`", "needs: [a]\nimage: i"),
        ("needs: [test3]", "did you mean `test1`?", "needs: [test1]"),
        ("needs: [test22]", "did you mean `test1`?", "needs: [test1]"),
        (
            "push: {to: r.io/a:1}\nsecrets: [T]",
            "`login: {user: NAME, secret: SECRET}`",
            "push: {to: r.io/a:1, login: {user: u, secret: T}}",
        ),
        ("push: {to: r.io/a:1}\nuser: app", "put it under `push`", "push: {to: r.io/a:1, user: app}"),
        ("for_each: {range: 2}\nallow_failure: true", "a `min_passed`", "for_each: {range: 2, min_passed: 50%}"),
    ];
    follow(&cases, step);
}

#[test]
fn hints_about_expressions_and_yaml() {
    let cases = [
        ("when: always()", "did you mean `always`?", "when: always"),
        ("when: failure()", "write `failed`", "when: failed"),
        ("when: never", "write `false`", "when: false"),
        ("when: manual", "replace `when` by `approval: true`", "approval: true"),
        ("when: steps.a.v > 1", "(make the text a number with `| int`", "when: steps.a.v | int > 1"),
        ("when: steps.a.v == 1", "put the other side in quotes", "when: steps.a.v == '1'"),
        ("when: steps.a.v > steps.a.w", "add `| string`", "when: steps.a.v | string > steps.a.w"),
        ("when: steps.a.v && steps.a.w", "write `and`", "when: steps.a.v and steps.a.w"),
        ("when: steps.a.v.startswith('v')", "`is startingwith(\"v\")`", "when: steps.a.v is startingwith(\"v\")"),
        ("when: steps.test1.v", "`steps[\"test1[m=1,n=2]\"]`", "when: steps[\"test1[m=1,n=2]\"].v"),
        ("run: echo ${{", "`${{ \"${{\" }}`", "run: echo ${{ \"${{\" }}"),
        ("run: x ${{ secrets.T }}", "name it under `secrets`", "secrets: [T]\nrun: x $T"),
        (
            "for_each: r.csv\nrun: x ${{ row.a }}",
            "put it under `env`",
            "for_each: r.csv\nenv:\n  A: ${{ row.a }}\nrun: x $A",
        ),
        ("env: {A: ${{ run.id }}}", "put a value with a template in quotes", "env: {A: '${{ run.id }}'}"),
        ("run: [ -f a ] && x", "put the whole value in quotes", "run: '[ -f a ] && x'"),
        ("run: \"$CC\" a.c", "on its own line after `|`", "run: |\n  \"$CC\" a.c"),
        ("run: echo a: b", "contains `: ` in quotes", "run: 'echo a: b'"),
        ("outputs: [*.xml]", "begins with this character in quotes", "outputs: ['*.xml']"),
    ];
    follow(&cases, step);
}

#[test]
fn hints_about_the_keys_of_a_pipeline() {
    let cases = [
        ("image: i", "put it under `defaults`", "defaults: {image: i}"),
        ("variables: {A: b}", "did you mean `env`?", "env: {A: b}"),
        ("stages: [a]", "there are no stages", ""),
        ("defaults: {run: {workdir: /a}}", "directly under `defaults`", "defaults: {workdir: /a}"),
        ("on: push\nstatuses: true", "must be run or steps", "on: push\nstatuses: steps"),
        ("on: push\nstatuses: step", "did you mean `steps`?", "on: push\nstatuses: steps"),
        ("trigger: [main]", "`on: {push: {branches: [main]}}`", "on: {push: {branches: [main]}}"),
        ("on: workflow_dispatch", "did you mean `manual`?", "on: manual"),
        ("on: schedule", "`on: {schedule: [{cron: 0 3 * * *}]}`", "on: {schedule: [{cron: 0 3 * * *}]}"),
        ("on: {manual: {inputs: {}}}", "remove it: `manual` has no keys", "on: {manual: {}}"),
        ("on: {push: {branches: 'main, dev'}}", "[main, dev]", "on: {push: {branches: [main, dev]}}"),
        ("on: {push: {tags-ignore: [a]}}", "`tags: [\"!PATTERN\"]`", "on: {push: {tags: [\"!a\"]}}"),
    ];
    follow(&cases, |keys| read(&format!("name: p\n{keys}\nsteps: [{{name: s, image: i, run: x}}]")).map(drop));
}

#[test]
fn hints_in_a_policy() {
    let pools = [
        ("networks: internet", "write a list: [internet]", "networks: [internet]"),
        ("images: '*/base'", "write a list: [\"*/base\"]", "images: [\"*/base\"]"),
        ("tenants: 'a, b'", "write a list: [a, b]", "tenants: [a, b]"),
        ("network: [bridge]", "did you mean `networks`?", "networks: [bridge]"),
        ("sudo: yes", "did you mean `true`?", "sudo: true"),
    ];
    follow(&pools, |keys| pipeline::parse_policy("p.yaml", &format!("pools: {{default: {{{keys}}}}}")).map(drop));
    let labels = [
        ("network: true", "`internet` or `{allow: [example.org]}`", "network: internet"),
        ("memory: 4", "add a unit: \"4GiB\"", "memory: 4GiB"),
        ("warm: 5", "`[\"~/.cache\"]`", "warm: [\"~/.cache\"]"),
    ];
    follow(&labels, |keys| {
        let text = format!("pools: {{}}\nrunners: {{labels: {{linux: {{image: i, {keys}}}}}}}");
        pipeline::parse_policy("p.yaml", &text).map(drop)
    });
}

#[test]
fn a_grant_of_a_workers_login_names_repositories_and_refs() {
    let parse =
        |keys| pipeline::parse_policy("p.yaml", &format!("pools: {{}}\nworker_logins: [{{tenant: t, {keys}}}]"));
    assert!(
        parse("images: ['r.test:5000/team/*'], tags: ['v*']").unwrap().worker_logins[0]
            .covers("t", "r.test:5000/team/a")
    );
    for (keys, words) in [
        ("images: [r.test/app]", "name the `branches` or `tags`"),
        ("images: ['r.test/app:1'], branches: [main]", "without a tag"),
        ("images: [app], branches: [main]", "must be HOST/REPOSITORY"),
        ("images: [r.test/app], branch: [main]", "did you mean `branches`?"),
    ] {
        let errors = format!("{:#}", parse(keys).unwrap_err());
        assert!(errors.contains(words), "{errors}");
    }
}

#[test]
fn hints_in_a_compose_file() {
    let cases = [
        ("command: 'echo ${1}'", "write `$$`", "command: 'echo $${1}'"),
        ("mem_limit: much", "`512m`", "mem_limit: 512m"),
        ("healthcheck: {interval: 5}", "`1m30s`", "healthcheck: {interval: 1m30s}"),
        ("healthcheck: {test: [x]}", "must begin with CMD", "healthcheck: {test: [CMD, x]}"),
        ("gpus: all", "without a `count`", "gpus: [{count: 1}]"),
        ("volumes: ['.:/a', './b:/b']", "unless both are read-only", "volumes: ['.:/a:ro', './b:/b:ro']"),
    ];
    let project = Project { file: "compose.yaml", main: None, variables: &BTreeMap::new(), read: &|_| Ok(None) };
    follow(&cases, |keys| compose::read(&project, &format!("services: {{main: {{image: i, {keys}}}}}")).map(drop));
}
