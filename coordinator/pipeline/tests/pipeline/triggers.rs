//! The `on` key: which events trigger a pipeline, when its schedules are due, and which values may not be inserted into
//! code.

use longshore_pipeline::{Event, EventName, Schedule, Submission, parse_for, triggers_of};

use super::parse;

const STEPS: &str = "name: p\ndefaults: {image: i}\nsteps: [{name: a, run: x}]\n";

fn push(name: &str, changed: Option<&[&str]>) -> Event {
    let changed = changed.map(|paths| paths.iter().map(|path| (*path).to_owned()).collect());
    Event { name: EventName::Push, reference: format!("refs/{name}"), changed, ..Event::default() }
}

fn wants(on: &str, event: &Event) -> bool {
    let on = triggers_of("f", &format!("on: {on}\n{STEPS}")).unwrap().unwrap();
    on.wants(event) && on.untouched_paths(event).is_none()
}

#[test]
fn a_filter_for_branches_leaves_tags_out_and_the_other_way_round() {
    let events = ["heads/main", "heads/release/1", "heads/release/1/old", "tags/v1"].map(|name| push(name, None));
    for (on, expected) in [
        ("push", [true; 4]),
        ("[pull_request, manual]", [false; 4]),
        ("\n  push:\n  pull_request:", [true; 4]),
        ("{push: false}", [false; 4]),
        ("{push: {branches: [release/*]}}", [false, true, false, false]),
        ("{push: {branches: ['release/**', '!**/old'], tags: [v*]}}", [false, true, false, true]),
        ("{push: {branches: ['!main']}}", [false, true, true, false]),
        ("{push: {tags: ['**']}}", [false, false, false, true]),
    ] {
        assert_eq!(events.each_ref().map(|event| wants(on, event)), expected, "{on}");
    }
    let pull = |base: &str| Event { name: EventName::PullRequest, base: base.to_owned(), ..Event::default() };
    assert_eq!(["main", "next"].map(|base| wants("{pull_request: {branches: [main]}}", &pull(base))), [true, false]);
}

#[test]
fn paths_choose_runs() {
    let on = "{push: {paths: [api/, '*.lock', '!**.md']}}";
    for (path, expected) in
        [("api/a/b.c", true), ("a.lock", true), ("x/a.lock", false), ("api/a/b.md", false), ("apis", false)]
    {
        assert_eq!(wants(on, &push("heads/main", Some(&[path]))), expected, "{path}");
    }
    assert!(wants(on, &push("heads/main", None)) && wants(on, &push("tags/v1", Some(&[]))));
}

/// The UTC times at which the schedule `cron` is due during the day that starts at `day`.
fn due(cron: &str, day: &str) -> Vec<String> {
    let schedule = Schedule { cron: cron.to_owned(), timezone: "Europe/Berlin".to_owned() };
    let start = u64::try_from(format!("{day}T00:00Z").parse::<jiff::Timestamp>().unwrap().as_millisecond()).unwrap();
    // A real coordinator checks the schedule slightly after it is due.
    let times = std::iter::successors(schedule.next_after(start - 1), |last| schedule.next_after(last + 1_500));
    let minutes = times.map(|ms| (ms - start) / 60_000).take_while(|minute| *minute < 24 * 60);
    minutes.map(|minute| format!("{:02}:{:02}", minute / 60, minute % 60)).collect()
}

#[test]
fn a_schedule_is_due_once_on_the_nights_when_the_clocks_change() {
    assert_eq!(due("30 2 * * *", "2027-03-27"), ["01:30"]);
    assert_eq!(due("30 2 * * *", "2027-03-28"), ["01:00"], "there is no 02:30");
    assert_eq!(due("30 2 * * *", "2027-10-31"), ["00:30"], "there are two");
    assert_eq!(due("30 2,14 * * *", "2027-10-31"), ["00:30", "13:30"]);
    assert_eq!(["2027-03-28", "2027-10-31"].map(|day| due("0 * * * *", day).len()), [24, 24]);
    assert_eq!([due("0 12 * * 0", "2027-10-31"), due("0 12 * * MON-FRI", "2027-10-31")], [vec!["11:00"], vec![]]);
}

#[test]
fn no_text_of_an_event_stands_where_it_could_become_code() {
    let errors = |step: &str| {
        let parameters = "{free: {default: a}, safe: {options: [a], default: a}, n: {type: number, default: 1}}";
        let text = format!("{{name: p, on: push, parameters: {parameters}, steps: [{{name: a, image: i, {step}}}]}}");
        parse(&text).err().map_or_default(|errors| format!("{errors:#}"))
    };
    for step in [
        "run: 'echo ${{ event.title }}'",
        "run: 'echo ${{ event[\"title\"] | upper }}'",
        "run: 'echo ${{ parameters.free }}'",
        "run: x, matrix: {m: ['${{ event.ref }}']}",
        "command: [sh, -ec, '${{ event.author }}']",
        "command: [bash, -c, -u, --, '${{ event.author }}']",
        "command: ['${{ event.base }}x']",
        "run: x, services: [{name: s, image: i, ready: {command: 'x ${{ event.title }}'}}]",
    ] {
        assert!(errors(step).contains("put it under `env`"), "{step}: {}", errors(step));
    }
    for step in [
        "run: 'echo ${{ event.name }} ${{ event.fork }} ${{ parameters.safe }} ${{ parameters.n }} event.title'",
        "run: x, env: {T: '${{ event.title }} ${{ parameters.free }}'}, when: not event.fork",
        "command: [deploy, --ref, 'x${{ event.ref }}']",
    ] {
        assert_eq!(errors(step), "", "{step}");
    }
}

#[test]
fn our_own_pipeline_has_the_suites_and_the_environment_of_ci_run() {
    let read = |path| std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let text = read(".longshore/ci.yaml");
    let script = read(".ci/run");
    let suites = read("scripts/suites.sh");
    assert!(triggers_of("ci.yaml", &text).unwrap().unwrap().wants(&push("heads/main", None)));
    let short = suites.split_once("short() {").unwrap().1.lines().skip(2).take_while(|line| *line != "END");
    let expected: Vec<_> = short.map(|line| line.split_whitespace().skip(2).collect::<Vec<_>>().join(" ")).collect();
    let exported = script.lines().find_map(|line| line.strip_prefix("export ")).unwrap();
    let mut made = Vec::new();
    for step in parse(&text).unwrap().steps {
        let own = step.spec.command.argv().pop().unwrap().replace("make ", "");
        made.push(step.spec.env.get("SUITE").cloned().unwrap_or(own));
        for (name, value) in exported.split(' ').filter_map(|pair| pair.split_once('=')) {
            assert_eq!(step.spec.env[name], value);
        }
    }
    assert_eq!(made, expected);
}

/// `tests/forge/test_filters.py` compares more patterns with Gitea's Actions.
#[test]
fn a_filter_matches_as_in_actions_and_as_a_glob() {
    for (pattern, matched, others) in [
        ("v[0-9]+.[0-9]+", "v1.0 v10.23", "v1 v1x0 v.1 v1.0-rc"),
        ("v?[12].{x,[0-9]+}", "1.x v2.10", "v3.1"),
        ("**.jsx?", "a.js a/b.jsx", "a.j"),
        ("**-post.md", "my-post.md a/my-post.md", "post.md"),
        ("v1.?", "v1.5", "v1.55"),
        ("c++/**", "c++/a", "c/a cc/a"),
        ("routes/+page", "routes/+page", "routes/page"),
        ("v*+build", "v1+build", "v1build"),
        (r"a\+", "a+", "a aa"),
    ] {
        for (names, expected) in [(matched, true), (others, false)] {
            for name in names.split(' ') {
                let event = push(&format!("heads/{name}"), Some(&[name]));
                for key in ["branches", "paths"] {
                    assert_eq!(
                        wants(&format!("{{push: {{{key}: ['{pattern}']}}}}"), &event),
                        expected,
                        "{pattern} {name}"
                    );
                    assert_ne!(
                        wants(&format!("{{push: {{{key}: ['!{pattern}']}}}}"), &event),
                        expected,
                        "!{pattern} {name}"
                    );
                }
            }
        }
    }
    assert!(wants("{push: {paths: [.]}}", &push("heads/main", Some(&["a/b"]))));
}

#[test]
fn a_new_commit_of_a_submodule_may_change_any_file_in_it() {
    let event = push("heads/main", Some(&["vendor/lib", "vendor/lib/"]));
    for (lists, expected) in [
        (["vendor/lib", "vendor/lib/**", "vendor/lib/src/a.c", "'**.c'", "'*/lib/a.c'"], true),
        (["vendor/library/**", "src/**", "'*.c'", "'**.c', '!vendor/lib'", "'!vendor'"], false),
    ] {
        for list in lists {
            assert_eq!(wants(&format!("{{push: {{paths: [{list}]}}}}"), &event), expected, "{list}");
        }
    }
}

#[test]
fn the_patterns_of_a_secret_stay_globs() {
    let globs = longshore_pipeline::Patterns::of_globs(&["main?", "release**"]).unwrap();
    assert_eq!(["main2", "release1", "mai", "release/1"].map(|name| globs.matches(name)), [true, true, false, false]);
}

#[test]
fn a_pattern_that_never_matches_is_named() {
    for pattern in ["refs/heads/main", "/^v.*$/", r"v\d+", "main next", "(a|b)", "../a"] {
        let error = triggers_of("f", &format!("on: {{push: {{branches: ['{pattern}']}}}}\n{STEPS}")).unwrap_err();
        assert!(format!("{error:#}").contains("never matches"), "{pattern}");
        let text = format!("on: {{push: {{branches: ['[^a]*'], tags: ['{pattern}']}}}}\n{STEPS}");
        let warnings = parse_for(&Submission::default(), "f", &text).unwrap().warnings;
        assert!(matches!(&warnings[..], [only] if only.contains("in `tags` never matches")), "{warnings:?}");
    }
}
