use super::*;

const BOOT: &str = "boot";

fn store() -> (tempfile::TempDir, Store) {
    let directory = tempfile::tempdir().unwrap();
    let store = Store(directory.path().to_owned());
    (directory, store)
}

/// A holder that has written a file with its own id as the name.
fn written(store: &Store, id: &str, below: Option<&str>) -> Holder {
    let holder = Holder::at(store, id).unwrap();
    holder.create(&Ground { base: Base { id: "sha256:0".to_owned(), layers: 1 }, boot: BOOT.to_owned() }).unwrap();
    holder.hold_next(below).unwrap();
    holder.advance().unwrap();
    fs::write(holder.upper().join(id), "").unwrap();
    holder
}

fn snapshot(store: &Store, name: &str, layer: &str, below: Option<&str>) {
    let holder = written(store, layer, below);
    holder.freeze(layer, BOOT, Freeze::Take).unwrap();
    holder.keep().unwrap();
    store.give_name(layer, name).unwrap();
    holder.remove(true).unwrap();
}

fn layers(store: &Store) -> Vec<String> {
    let mut layers = store.entries("layers").unwrap();
    layers.sort();
    layers
}

#[test]
fn a_layer_stays_while_a_name_a_layer_or_a_holder_needs_it() {
    let (_directory, store) = store();
    snapshot(&store, "longshore/w:a", "a", None);
    snapshot(&store, "longshore/w:b", "b", Some("a"));
    snapshot(&store, "longshore/w:c", "c", Some("a"));
    let running = written(&store, "running", Some("c"));
    assert!(
        store.remove("longshore/w:a", Removal::Gone).unwrap() && store.remove("longshore/w:c", Removal::Gone).unwrap()
    );
    assert_eq!(store.find("longshore/w:b").unwrap().unwrap().layers, ["a", "b"]);
    assert_eq!(layers(&store), ["a", "b", "c"]);
    snapshot(&store, "longshore/w:b", "d", None);
    assert_eq!(layers(&store), ["a", "c", "d"]);
    running.remove(true).unwrap();
    assert_eq!(layers(&store), ["d"]);
    assert!(!store.forget_base("sha256:0").unwrap());
    store.remove_on("sha256:0").unwrap();
    assert_eq!((layers(&store).len(), store.unused_bases().unwrap()), (0, vec!["sha256:0".to_owned()]));
    assert!(store.forget_base("sha256:0").unwrap());
}

#[test]
fn a_deleted_layer_stays_lost_for_a_running_step_when_the_store_gets_it_again() {
    for (deleted, below) in [("a", None), ("b", Some("a"))] {
        let (_directory, store) = store();
        snapshot(&store, "longshore/w:a", "a", None);
        snapshot(&store, "longshore/w:b", "b", Some("a"));
        let running = written(&store, "running", Some("b"));
        assert_eq!(running.lost_layer().unwrap(), None);
        fs::remove_dir_all(store.entry("layers", deleted).unwrap()).unwrap();
        assert_eq!(running.lost_layer().unwrap().as_deref(), Some(deleted));
        snapshot(&store, "longshore/w:again", deleted, below);
        assert_eq!(running.lost_layer().unwrap().as_deref(), Some(deleted));
    }
}

#[test]
fn a_repeated_snapshot_has_the_files_of_the_first_try() {
    let (_directory, store) = store();
    let holder = written(&store, "h", None);
    for id in ["first", "second", "third"] {
        assert_eq!(holder.freeze(id, BOOT, Freeze::Take).unwrap().layers, ["first"]);
        if_new(fs::create_dir(holder.upper())).unwrap();
        if id != "first" {
            holder.keep().unwrap();
            store.give_name("first", "name").unwrap();
        }
        assert!(holder.files().unwrap().join("h").exists());
    }
    holder.remove(true).unwrap();
    store.remove("name", Removal::Gone).unwrap();
    assert_eq!(layers(&store).len(), 0);
}

#[test]
fn files_from_before_a_reboot_or_a_removal_become_no_layer() {
    let (_directory, store) = store();
    let holder = written(&store, "h", None);
    assert!(holder.freeze("a", "next boot", Freeze::Take).is_err());
    holder.freeze("a", BOOT, Freeze::Take).unwrap();
    holder.spoil().unwrap();
    assert!(holder.keep().is_err());
}

#[test]
fn two_copies_of_a_layer_become_one() {
    let (_directory, store) = store();
    let holders = ["one", "two"].map(|id| written(&store, id, None));
    for holder in &holders {
        holder.freeze("a", BOOT, Freeze::Take).unwrap();
        holder.keep().unwrap();
    }
    holders[0].remove(true).unwrap();
    assert!(store.files("a").unwrap().join("one").exists());
    holders[1].remove(true).unwrap();
    assert_eq!(layers(&store).len(), 0);
}

#[test]
fn a_listing_deletes_what_a_crash_has_left_but_no_locked_holder() {
    let (_directory, store) = store();
    snapshot(&store, "a", "a", None);
    snapshot(&store, "b", "b", Some("a"));
    snapshot(&store, "c", "c", None);
    for file in [store.name("a"), store.name("b"), store.record("b")] {
        fs::remove_file(file.unwrap()).unwrap();
    }
    let holder = written(&store, "busy", None);
    let _busy = holder.lock().unwrap();
    holder.remove(false).unwrap();
    let inventory = store.inventory().unwrap();
    assert_eq!(
        (inventory.snapshots.len(), inventory.holders, layers(&store)),
        (1, vec!["busy".into()], vec!["c".into()])
    );
}

#[test]
fn changes_are_read_once_and_missed_ones_are_noticed() {
    let (_directory, store) = store();
    let start = store.inventory().unwrap().cursor;
    snapshot(&store, "longshore/w:a", "a", None);
    let made = store.changes(start).unwrap().unwrap();
    assert_eq!(made.snapshots, [("longshore/w:a".to_owned(), true)]);
    store.remove("longshore/w:a", Removal::Gone).unwrap();
    let removed = store.changes(made.cursor).unwrap().unwrap();
    assert_eq!(removed.snapshots, [("longshore/w:a".to_owned(), false)]);
    fs::remove_file(store.0.join("changes")).unwrap();
    assert_eq!(store.changes(removed.cursor).unwrap(), None);
}

#[test]
fn no_name_leads_out_of_the_store() {
    let (_directory, store) = store();
    for name in ["", ".", "..", "../a", "a/b", "a\nb"] {
        assert!(store.files(name).is_err() && Holder::at(&store, name).is_err(), "{name:?}");
    }
}

#[test]
fn a_copied_layer_has_only_what_a_commit_keeps() {
    let (_directory, store) = store();
    let holder = written(&store, "h", None);
    let file = File::options().write(true).open(holder.upper().join("h")).unwrap();
    file.set_len(1 << 20).unwrap();
    file.set_modified(UNIX_EPOCH + std::time::Duration::from_millis(5_900)).unwrap();
    assert!(holder.freeze("a", BOOT, Freeze::Copy).unwrap().is_copy);
    let copy = fs::metadata(holder.files().unwrap().join("h")).unwrap();
    assert_ne!(copy.ino(), file.metadata().unwrap().ino());
    assert_eq!((copy.len(), copy.mtime(), copy.mtime_nsec()), (1 << 20, 5, 0));

    snapshot(&store, "taken", "b", None);
    assert!(!written(&store, "above", Some("b")).freeze("c", BOOT, Freeze::Copy).unwrap().is_copy);
}
