use super::*;
use crate::fixtures::{planner, recipe};

#[test]
fn a_pattern_stands_for_the_directory_above_its_first_wildcard() {
    for (pattern, path) in [(".", ""), ("./a/b.txt", "/a/b.txt"), ("a/*", "/a"), ("a/**/b.py", "/a"), ("*.py", "")] {
        assert_eq!(staged(pattern), format!("{STAGE}{path}"));
    }
}

fn script(step: &PlannedStep) -> String {
    step.spec.command.argv().pop().unwrap()
}

fn names(steps: &[PlannedStep]) -> Vec<&str> {
    steps.iter().map(|step| step.name.as_str()).collect()
}

#[test]
fn a_working_directory_is_resolved_as_in_docker() {
    for (directory, path, joined_path) in [("/a", "b", "/a/b"), ("/a/b", "../c/.", "/a/c"), ("/a", "/b", "/b")] {
        assert_eq!(joined(directory, path), joined_path);
    }
}

#[tokio::test]
async fn each_step_continues_its_predecessor_with_the_user_and_directory_of_its_place() {
    let (sandboxes, _dir) = planner().await;
    let lines =
        ["RUN a", "ENV A=it's", "USER app", "WORKDIR w", "RUN b", "RUN@other c", "COPY d/* /to", "COPY f /to 1:2"];
    let (steps, settings) = sandboxes.steps_of(&recipe(&lines), None);
    assert_eq!(names(&steps), ["base", "1", "3", "4", "5", "6", "7", "8", "finalize"]);
    let users: Vec<_> = steps.iter().map(|step| step.spec.user.as_deref().unwrap()).collect();
    assert_eq!(users, ["0", "0", "0", "app", "app", "other", "0", "0", "0"]);
    assert_eq!([steps[2].spec.workdir.as_deref(), steps[3].spec.workdir.as_deref()], [None, Some("/w")]);
    assert_eq!((settings.user.as_deref(), settings.workdir.as_deref()), (Some("app"), Some("/w")));
    assert_eq!([&steps[0].parent, &steps[2].parent], [&Parent::Image("i".to_owned()), &Parent::Step("1".into())]);
    for step in &steps {
        assert_eq!((step.spec.timeout_ms, step.queue_timeout_ms), (3_600_000, Some(43_200_000)));
        assert!(step.cache.is_some());
        assert_eq!(step.snapshot == SnapshotRule::Always, step.name.as_str() == LAST_STEP);
    }

    assert!(script(&steps[2]).ends_with("add_user 'app'\n"));
    assert!(steps[4].spec.command.argv()[3].ends_with(r#"exec env A='it'\''s' /bin/bash "$@""#));
    let copied =
        |step: &PlannedStep| ["FROM", "TO", "OWNER"].map(|name| step.spec.env[&format!("LONGSHORE_{name}")].clone());
    assert_eq!(copied(&steps[6]), ["/tmp/.longshore-copy/d", "/to", "app"]);
    assert_eq!(copied(&steps[7]), ["/tmp/.longshore-copy/f", "/to", "1:2"]);
    let source = &steps[6].sources[0];
    assert_eq!((source.path.as_str(), source.target.as_str(), source.blob.is_some()), (".", STAGE, true));
}

#[tokio::test]
async fn only_a_users_name_gets_an_account() {
    let (sandboxes, _dir) = planner().await;
    for (user, has_step, set) in [
        ("app", true, "app"),
        ("root", false, "root"),
        ("1000", false, "1000"),
        ("a:b", false, "a:b"),
        ("", false, "root"),
    ] {
        let (steps, settings) = sandboxes.steps_of(&recipe(&[&format!("USER {user}")]), None);
        assert_eq!((steps.len() == 3, settings.user.as_deref()), (has_step, Some(set)), "{user}");
    }
}

#[tokio::test]
async fn the_default_user_is_added_just_before_the_instruction_that_needs_it() {
    let (sandboxes, _dir) = planner().await;
    for (lines, adding) in [
        (&["RUN a"][..], &["base", "finalize"][..]),
        (&["RUN useradd app", "RUN a"], &["finalize"]),
        (&["RUN useradd app", "RUN chown user /srv", "RUN a"], &["2-user", "finalize"]),
        (&["RUN useradd app", "USER user"], &["2", "finalize"]),
        (&["RUN useradd app", "USER user:app"], &["2-user", "finalize"]),
    ] {
        let (mut steps, _) = sandboxes.steps_of(&recipe(lines), None);
        steps.retain(|step| script(step).contains("add_user 'user'"));
        assert_eq!(names(&steps), adding, "{lines:?}");
    }
}

#[test]
fn directories_are_opened_only_for_longshores_own_default_user() {
    for (line, opens) in [("RUN a", true), ("USER root", false), ("RUN useradd user", false)] {
        assert_eq!(last_script(&recipe(&[line])).ends_with(OPEN_DIRECTORIES), opens, "{line}");
    }
}

#[tokio::test]
async fn a_nonce_changes_its_step_and_all_later_ones() {
    let (sandboxes, _dir) = planner().await;
    let mut recipe = recipe(&["RUN a", "RUN b", "RUN c"]);
    recipe.instructions[1].nonce = Some("n".to_owned());
    let (steps, _) = sandboxes.steps_of(&recipe, None);
    let changed: Vec<_> = steps.iter().map(|step| step.spec.env.contains_key("LONGSHORE_BUILD")).collect();
    assert_eq!(changed, [false, false, true, true, true]);
}

#[tokio::test]
async fn a_build_gets_the_network_and_sudo_that_its_pool_allows() {
    let (sandboxes, _dir) = planner().await;
    let recipe = recipe(&["RUN sudo a", "RUN b"]);
    let lenient = PoolRules { sudo: true, networks: vec![NetworkKind::Internet], ..PoolRules::default() };
    for (rules, is_allowed) in [(None, true), (Some(&lenient), true), (Some(&PoolRules::default()), false)] {
        let (steps, _) = sandboxes.steps_of(&recipe, rules);
        assert_eq!([steps[1].spec.features.shape.sudo, steps[2].spec.features.shape.sudo], [is_allowed, false]);
        assert!(steps.iter().all(|step| step.spec.features.egress.is_some() == is_allowed));
    }
    let [expanding] = &sandboxes.expansion_steps(&recipe, "script")[..] else { panic!("one step") };
    assert!(expanding.spec.features.values && expanding.spec.features.egress.is_none());
}
