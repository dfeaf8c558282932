use super::*;
use crate::fixtures::recipe;

#[test]
fn the_account_is_created_after_those_of_the_recipe_unless_it_is_needed_before() {
    for (scripts, needed_at) in [
        (["true", "./setup.sh"], Some(0)),
        (["pip install --user x", "useradd -u 1000 app"], None),
        (["useradd app", "chown user:user /srv"], Some(1)),
        (["mkdir /home/user", "/usr/sbin/useradd -u 1000 user"], None),
        (["groupadd docker", "adduser user docker"], Some(1)),
    ] {
        let run = |script: &str| Action::Run { script: script.to_owned(), user: None };
        let instructions = scripts.map(|script| Instruction { action: run(script), nonce: None });
        assert_eq!(DefaultUser::of(&instructions).needed_at, needed_at, "{scripts:?}");
    }
}

#[test]
fn a_dockerfile_needs_the_account_at_the_first_instruction_that_names_it() {
    for (lines, needed_at) in [
        (&["RUN a", "WORKDIR /home/user", "COPY a b", "COPY a b app", "USER app", "RUN@app a"][..], None),
        (&["RUN@user a", "USER user"], Some(2)),
        (&["RUN a", "RUN ls /home/user/x"], Some(3)),
        (&["RUN ls /home/users"], None),
        (&["COPY a b user:app"], Some(2)),
        (&["USER user"], Some(2)),
        (&["ENV U=user", "RUN chown $U /a"], Some(3)),
        (&["ENV U=user", "USER ${U}"], Some(3)),
        (&["ENV U=app", "RUN chown $U /a"], None),
    ] {
        let dockerfile = recipe(&[&["USER root", "WORKDIR /"], lines].concat());
        assert_eq!(DefaultUser::of(&dockerfile.instructions).needed_at, needed_at, "{lines:?}");
    }
    for no_dockerfile in [["USER app", "WORKDIR /"], ["USER root", "WORKDIR /w"]] {
        assert_eq!(DefaultUser::of(&recipe(&no_dockerfile).instructions).needed_at, Some(0));
    }
}

#[test]
fn a_recipe_owns_the_account_only_if_it_creates_it() {
    for (script, is_own) in [
        ("useradd user", true),
        ("useradd user; useradd app", true),
        ("useradd \\\n user", true),
        ("useradd -m user", true),
        ("adduser user sudo", false),
        ("useradd app && chown user /a", false),
    ] {
        let instructions = recipe(&[&format!("RUN {script}")]).instructions;
        assert_eq!(DefaultUser::of(&instructions).is_recipes_own, is_own, "{script}");
    }
}

#[test]
fn the_last_user_instruction_decides_who_runs_the_commands() {
    for (lines, is_default) in
        [(["RUN a"; 2], true), (["USER root", "USER user"], true), (["USER user", "USER app"], false)]
    {
        assert_eq!(recipe(&lines).ends_as_default_user(), is_default, "{lines:?}");
    }
}
