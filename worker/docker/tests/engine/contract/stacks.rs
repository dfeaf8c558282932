//! Snapshots that keep their container's upper directory. `tests/hosts/test_own_layers.py` has moves and crashes.

use std::io::Cursor;
use std::time::Duration;

use bollard::query_parameters::ExportImageOptions;
use bollard::query_parameters::RemoveContainerOptions;
use futures_util::TryStreamExt as _;
use longshore_engine::prelude::*;
use longshore_engine::{Cleaned, Committed, ContainerName, ContainerSpec, EngineError, SnapshotForm, SnapshotWay};
use longshore_protocol::SnapshotId;
use longshore_protocol::output::Offsets;
use longshore_test_kit::wait::poll;
use longshore_worker_docker::DockerEngine;

use crate::contract::bench::{self, IMAGE};
use crate::contract::docker_kit::{STORE, behind, by_mounter, holder_of, supervised, under};
use crate::contract::host_caches::{self, cached};

type Bench = bench::Bench<DockerEngine>;

const WRITE: &str = "mkdir -p /a/old /b; seq 20000 > /a/file; echo x > /b/gone; ln /a/file /link; chown 7:8 /link";
const CHANGE: &str = "rm /b/gone; mv /a/file /file; rm -r /a; mkdir /a; echo new > /a/new; chown 5 /; rm /bin/yes";
const LOOK: &str = "stat -c '%n %a %u' $(find /a /b /file | sort); stat -c %y /link; md5sum /file; [ ! -e /bin/yes ]";

async fn seal(bench: &Bench, container: &ContainerName, id: &SnapshotId, form: SnapshotForm) -> Committed {
    bench.engine.seal(container, id, form, &bench.duty.dir).await.unwrap()
}

/// Runs a script, and returns its snapshot and its output.
async fn sealed(bench: &Bench, image: &str, script: &str, way: SnapshotWay) -> (SnapshotId, String) {
    let spec = rooted(bench.spec_on(image, script));
    bench.create(&spec).await;
    bench.engine.expect_snapshot(&spec.name);
    let ran = bench::read(bench.start(&spec).await).await;
    assert_eq!(ran.code(), 0, "{ran:?}");
    let id = bench.snapshot();
    let form = if way == SnapshotWay::Ordinary { SnapshotForm::Ordinary } else { SnapshotForm::Fastest };
    assert_eq!(seal(bench, &spec.name, &id, form).await.way, way, "{:?}", bench.engine.try_roots().await);
    bench.engine.destroy(&spec.name).await.unwrap();
    (id, ran.text())
}

fn rooted(spec: ContainerSpec) -> ContainerSpec {
    ContainerSpec { wants_root: true, ..spec }
}

async fn output_on(bench: &Bench, id: &SnapshotId, script: &str) -> String {
    let ran = bench.run(&bench.spec_on(id.as_str(), script)).await;
    assert_eq!(ran.code(), 0, "{ran:?}");
    ran.text()
}

/// Whether plain Docker finds the snapshot by its name, and can save it.
async fn is_ordinary(id: &SnapshotId) -> bool {
    behind().await.export_image(id.as_str(), None::<ExportImageOptions>).try_for_each(async |_| Ok(())).await.is_ok()
}

async fn children_get_the_files_before_and_after_they_are_copied(bench: Bench) {
    let (parent, _) = sealed(&bench, IMAGE, WRITE, SnapshotWay::OwnLayer).await;
    let (id, left) = sealed(&bench, parent.as_str(), &format!("{CHANGE}; {LOOK}"), SnapshotWay::OwnLayer).await;
    bench.engine.remove_snapshot(&parent).await.unwrap();
    assert_eq!(output_on(&bench, &id, &format!("{LOOK}; [ $(stat -c %u /) = 0 ]")).await, left);
    assert!(!is_ordinary(&id).await);
    assert_eq!(bench.snapshots().await, std::slice::from_ref(&id));

    let (kept, _) = sealed(&bench, id.as_str(), "true", SnapshotWay::Ordinary).await;
    bench.engine.ensure_form(&id, SnapshotForm::Ordinary, &bench.duty.dir).await.unwrap();
    for id in [id, kept] {
        assert!(is_ordinary(&id).await);
        assert_eq!(output_on(&bench, &id, LOOK).await, left);
    }
    bench.clean().await;
}

#[tokio::test]
async fn a_worker_keeps_layers() {
    children_get_the_files_before_and_after_they_are_copied(supervised().await).await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn the_mounter_keeps_layers() {
    children_get_the_files_before_and_after_they_are_copied(by_mounter().await).await;
}

#[tokio::test]
#[ignore = "long: the same again, under gVisor"]
async fn layers_are_kept_under_runsc() {
    children_get_the_files_before_and_after_they_are_copied(Bench::new(under("runsc")).await).await;
    renamed_directories_reach_children_and_images(Bench::new(under("runsc")).await, false).await;
}

/// A container on the Engine's root is the oracle.
#[tokio::test]
async fn a_step_on_its_own_root_has_the_usual_rights_and_mounts_under_runsc() {
    const LOOK: &str = "grep Cap /proc/self/status /proc/1/status; mount -t tmpfs x /home 2>&1 || true; ls -A / /tmp
        unshare -U true 2>&1 && exit 1; dmesg 2>&1 | head -n 1
        cut -d' ' -f2-4 /proc/mounts | cut -d, -f1 | sort; cat /etc/hostname | wc -l; touch /volume/f /a/b/f /a/b/cache/f";
    let bench = Bench::new(under("runsc")).await;
    let image = bench.image(&[], &["/volume"]).await;
    let mut outputs = Vec::new();
    for wants_root in [false, true] {
        let mut spec = ContainerSpec { wants_root, image: image.clone(), ..cached(&bench, "/a/b/cache", false, LOOK) };
        spec.shape.tmpfs.insert("/a/b".to_owned(), 1 << 20);
        assert_eq!(bench.create(&spec).await.has_root, wants_root);
        let ran = bench::read(bench.start(&spec).await).await;
        assert_eq!(ran.code(), 0, "{ran:?}");
        outputs.push(ran.text());
        let mounts = behind().await.inspect_container(spec.name.as_str(), None).await.unwrap().mounts.unwrap();
        assert!(mounts.iter().all(|mount| mount.name.as_deref() != Some(STORE)), "the gofer would serve it");
    }
    assert_eq!(outputs[1], outputs[0]);
    host_caches::clean(bench).await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_restarted_worker_has_the_files_of_a_step_or_knows_their_loss_under_runsc() {
    let bench = Bench::new(under("runsc")).await;
    let specs = [(); 2].map(|()| rooted(bench.spec("true")));
    let [kept, pruned] = specs.clone().map(|spec| spec.name);
    bench
        .before_its_death(async move |engine| {
            for spec in &specs {
                assert!(bench::create(&engine, spec).await.has_root);
                engine.inject(&spec.name, None, "/", Cursor::new(bench::tar_of(&[("f", "kept\n")]))).await.unwrap();
            }
        })
        .await;
    std::fs::remove_dir_all(holder_of(&pruned).await).unwrap();
    for (container, is_lost) in [(&kept, false), (&pruned, true)] {
        bench.adopt(container, Offsets::default()).await.unwrap();
        assert_eq!(bench.engine.lost_layer(container).await.is_some(), is_lost);
    }
    let id = bench.snapshot();
    assert_eq!(seal(&bench, &kept, &id, SnapshotForm::Fastest).await.way, SnapshotWay::OwnLayer);
    assert_eq!(output_on(&bench, &id, "cat /f").await, "kept\n");
    bench.clean().await;
}

/// Prints the files, and checks that the names of each hard link still have one inode.
const LOOK_AT_RENAMED: &str = "set -e; stat -c '%n %F %a %u %y' $(find /new /c /second /far | sort); md5sum /c/file
    [ ! -e /a ]; [ ! -e /b ]; [ /new/fresh -ef /second ]; [ /c/one -ef /c/two ]; [ -k /new/tmp ]
    [ /second -ef /new/older/deep/b/fresh ]
    [ /c/file -ef /link ]; [ /c/file -ef /far/away/link ]; stat -c '%n %a %y' /far /far/away";

/// The step's own view is the oracle. A file's inode shows that `mv` has not fallen back to copying.
async fn renamed_directories_reach_children_and_images(bench: Bench, is_stopped: bool) {
    let links = "touch /a/one; ln /a/one /a/two; mkdir -pm 750 /far/away; ln /link /far/away; touch /far/away/other";
    let (first, _) = sealed(&bench, IMAGE, &format!("{WRITE}; {links}"), SnapshotWay::OwnLayer).await;
    let more = "mkdir /a/old/deep; touch /a/old/deep/f /a/lost /tmp/x";
    let (parent, _) = sealed(&bench, first.as_str(), more, SnapshotWay::OwnLayer).await;
    let rename = "before=$(stat -c %i /a/file); mkdir /new; mv /a /c; [ $(stat -c %i /c/file) = $before ]
        mv /c/old /c/older; mv /b /c/older/deep; mv /tmp /new; rm /c/lost; touch /new/fresh; mv /c/older /new
        touch /new/older/deep/b/fresh; ln -f /new/older/deep/b/fresh /new/fresh; ln /new/fresh /second";
    let spec = rooted(bench.spec_on(parent.as_str(), &format!("{rename}; {LOOK_AT_RENAMED}")));
    let left = bench.run(&spec).await;
    assert_eq!(left.code(), 0, "{}", left.text());
    if is_stopped {
        bench.engine.retire(&spec.name).await.unwrap();
    }
    let id = bench.snapshot();
    assert_eq!(seal(&bench, &spec.name, &id, SnapshotForm::Fastest).await.way, SnapshotWay::OwnLayer);
    // A directory's time depends on the layer that has it.
    let files = |text: &str| text.lines().filter(|line| !line.contains(" directory ")).collect::<Vec<_>>().join("\n");
    for form in [SnapshotForm::Fastest, SnapshotForm::Ordinary] {
        bench.engine.ensure_form(&id, form, &bench.duty.dir).await.unwrap();
        assert_eq!(files(&output_on(&bench, &id, LOOK_AT_RENAMED).await), files(&left.text()));
    }
    bench.clean().await;
}

#[tokio::test]
async fn a_step_renames_the_directories_of_its_snapshot() {
    renamed_directories_reach_children_and_images(supervised().await, false).await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_stopped_container_keeps_its_renamed_directories() {
    renamed_directories_reach_children_and_images(by_mounter().await, true).await;
}

#[tokio::test]
async fn on_a_stack_only_a_row_cannot_rename_what_plain_docker_cannot() {
    let bench = supervised().await;
    let (parent, _) = sealed(&bench, IMAGE, WRITE, SnapshotWay::OwnLayer).await;
    let script = "before=$(stat -c %i /a/file); mv /a /c; [ $(stat -c %i /c/file) != $before ]";
    let mut row = rooted(bench.spec_on(parent.as_str(), script));
    row.command.provided.row = Some("{}".to_owned());
    assert_eq!(bench.run(&row).await.code(), 0);
    // Its snapshot would be an ordinary image, and it could rename `/a` if it continued in its parent's container.
    let other = bench.spec_on(parent.as_str(), &script.replace("!=", "="));
    assert_eq!(bench.run(&other).await.code(), 0);
    bench.clean().await;
}

#[tokio::test]
async fn holes_take_no_space_and_a_second_seal_changes_nothing() {
    let bench = supervised().await;
    let spec = rooted(bench.spec("truncate -s 1024G /sparse; head -c 100000 /dev/zero > /file"));
    assert_eq!(bench.run(&spec).await.code(), 0);
    let id = bench.snapshot();
    for _ in 0..2 {
        assert_eq!(seal(&bench, &spec.name, &id, SnapshotForm::Fastest).await.bytes, Some(100_000));
    }
    assert_eq!(output_on(&bench, &id, "stat -c '%s %b' /sparse").await, "1099511627776 0\n");
    bench.clean().await;
}

#[tokio::test]
async fn a_restarted_worker_seals_the_same_files_again_and_a_listing_deletes_those_of_a_lost_container() {
    let bench = supervised().await;
    let (spec, lost, id) = (rooted(bench.spec("true")), rooted(bench.spec("true")), bench.snapshot());
    let (container, lost_name, snapshot, scratch) =
        (spec.name.clone(), lost.name.clone(), id.clone(), bench.duty.dir.clone());
    bench
        .before_its_death(async move |engine| {
            for spec in [&spec, &lost] {
                bench::create(&engine, spec).await.resettable.unwrap();
                engine.inject(&spec.name, None, "/", Cursor::new(bench::tar_of(&[("f", "kept\n")]))).await.unwrap();
            }
            engine.seal(&spec.name, &snapshot, SnapshotForm::Fastest, &scratch).await.unwrap();
            engine.remove_snapshot(&snapshot).await.unwrap();
        })
        .await;
    bench.adopt(&container, Offsets::default()).await.unwrap();
    assert!(matches!(bench.engine.clean(&container).await.unwrap(), Cleaned::Unfit { .. }));
    seal(&bench, &container, &id, SnapshotForm::Fastest).await;
    assert_eq!(output_on(&bench, &id, "cat /f").await, "kept\n");

    let holder = holder_of(&lost_name).await;
    let force = RemoveContainerOptions { force: true, ..Default::default() };
    behind().await.remove_container(lost_name.as_str(), Some(force)).await.unwrap();
    bench.snapshots().await;
    // The tests share a store. A listing does not wait for another test's listing that is deleting the holder already.
    assert!(poll(Duration::from_millis(20), async || !holder.exists()).await, "{}", holder.display());
    bench.clean().await;
}

/// Plain Docker is the oracle.
#[tokio::test]
async fn a_child_finds_the_engines_files_and_its_cache_as_after_a_commit() {
    const PARENT: &str =
        "rm /.dockerenv /etc/mtab; echo x > /etc/mtab; chmod 751 /etc; mkdir -m 700 /real; ln -s real /home2";
    const CHILD: &str =
        "stat -c '%n %F %a' /.dockerenv /etc/mtab /etc /real /real/a; grep -o ' /[a-z2]*/a/cache ' /proc/mounts";
    let bench = supervised().await;
    let mut outputs = Vec::new();
    for wants_root in [false, true] {
        let parent = ContainerSpec { wants_root, ..bench.spec(PARENT) };
        assert_eq!(bench.run(&parent).await.code(), 0);
        let id = bench.snapshot();
        let way = seal(&bench, &parent.name, &id, SnapshotForm::Fastest).await.way;
        assert_eq!(way == SnapshotWay::OwnLayer, wants_root);
        let mut child = cached(&bench, "/home2/a/cache", false, CHILD);
        child.image = id.to_string();
        let ran = bench.run(&child).await;
        assert_eq!(ran.code(), 0, "{ran:?}");
        outputs.push(ran.text());
    }
    assert_eq!(outputs[1], outputs[0]);
    host_caches::clean(bench).await;
}

/// Plain Docker is the oracle.
#[tokio::test]
async fn a_step_cannot_tell_copied_layers_from_committed_ones() {
    const FIRST: &str =
        "truncate -s 2M /a/holes; mkfifo /b/pipe; ln -s a /s; chmod 4711 /link; touch /a/now; stat -c %i /link > /ino";
    const SECOND: &str =
        "stat -c '%n %F %a %u %g %s %b %h' $(find /a/* /b/* /link /s | sort); stat -c %y /a/now | cut -d. -f2
        [ $(stat -c %i /link) != $(cat /ino) ]; [ ! -e /bin/yes ]";
    let bench = supervised().await;
    let mut outputs = Vec::new();
    for wants_root in [false, true] {
        let parent = ContainerSpec { wants_root, ..bench.spec(&format!("{WRITE}; {FIRST}; rm /bin/yes")) };
        assert_eq!(bench.run(&parent).await.code(), 0);
        let id = bench.snapshot();
        seal(&bench, &parent.name, &id, SnapshotForm::Copies).await;
        bench.engine.ensure_form(&id, SnapshotForm::Copies, &bench.duty.dir).await.unwrap();
        assert_eq!(is_ordinary(&id).await, !wants_root);
        outputs.push(output_on(&bench, &id, SECOND).await);
    }
    assert_eq!(outputs[1], outputs[0]);

    let (taken, _) = sealed(&bench, IMAGE, WRITE, SnapshotWay::OwnLayer).await;
    let spare = bench.resettable(bench.spec("true")).await;
    assert!(!bench.engine.switch(&spare, taken.as_str(), SnapshotForm::Copies, None).await.unwrap());
    bench.engine.ensure_form(&taken, SnapshotForm::Copies, &bench.duty.dir).await.unwrap();
    assert!(is_ordinary(&taken).await);
    bench.clean().await;
}

#[tokio::test]
async fn a_stack_keeps_its_image_until_it_is_removed() {
    let bench = supervised().await;
    let parent = bench.spec("head -c 16 /dev/urandom > /unique");
    bench.run(&parent).await;
    let base = bench.snapshot();
    bench.engine.commit(&parent.name, &base).await.unwrap();
    let docker = behind().await;
    let image = docker.inspect_image(base.as_str(), crate::NO_OPTIONS).await.unwrap().id.unwrap();
    let (id, _) = sealed(&bench, base.as_str(), "true", SnapshotWay::OwnLayer).await;
    bench.engine.remove_snapshot(&base).await.unwrap();
    assert_eq!(output_on(&bench, &id, "wc -c < /unique").await, "16\n");
    bench.clean().await;
    assert!(docker.inspect_image(&image, crate::NO_OPTIONS).await.is_err());
}

#[tokio::test]
async fn reserved_names_are_refused_and_leave_the_container_usable() {
    let bench = supervised().await;
    let spec = rooted(bench.spec("touch /.wh.x"));
    bench.run(&spec).await;
    let refused = bench.engine.seal(&spec.name, &bench.snapshot(), SnapshotForm::Fastest, &bench.duty.dir).await;
    assert!(matches!(refused, Err(EngineError::ReservedNames { .. })), "{refused:?}");
    bench.engine.inject(&spec.name, None, "/", Cursor::new(bench::tar_of(&[("more", "")]))).await.unwrap();
    assert_eq!(bench.run_in(&spec.name, "rm /.wh.x /more").await.code(), 0);
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_worker_that_only_commits_makes_ordinary_images_of_stacks() {
    let switching = supervised().await;
    let (parent, _) = sealed(&switching, IMAGE, WRITE, SnapshotWay::OwnLayer).await;
    let mut committing = supervised().await;
    committing.duty.switches_roots = false;
    let (id, _) = sealed(&committing, parent.as_str(), CHANGE, SnapshotWay::CommitConfigured).await;
    assert!(is_ordinary(&parent).await && is_ordinary(&id).await);
    assert_eq!(output_on(&committing, &id, "find /a /b; wc -l < /link").await, "/a\n/a/new\n/b\n20000\n");
    committing.clean().await;
    switching.clean().await;
}
