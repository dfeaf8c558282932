//! Random short chains. Each step prints everything that it could see of its parent, then does things that its child
//! must or must not see.

use longshore_tests::Rng;
use longshore_tests::actor::Flavour;
use serde_json::{Map, Value, json};

/// A chain of steps.
#[derive(Debug)]
pub(crate) struct Chain {
    seed: u64,
    pub(crate) flavour: Flavour,
    steps: Vec<Step>,
}

#[derive(Debug)]
struct Step {
    lines: Vec<String>,
    settings: Map<String, Value>,
}

/// How many actions a step runs: in four steps a chain runs each of [`ACTIONS`] about once.
const ACTIONS_PER_STEP: usize = 12;

impl Chain {
    /// The chain of that seed.
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let flavour = *rng.pick(&[Flavour::Plain, Flavour::Volume, Flavour::Volume, Flavour::FilledVolume]);
        let mut actions: Vec<fn(&mut Rng) -> String> = Vec::new();
        let count = 3 + rng.below(2);
        let mut steps: Vec<_> = (0..count)
            .map(|n| {
                // Merge stderr into stdout, because the order of lines from two streams would depend on timing.
                let mut lines: Vec<_> = ["exec 2>&1", "actor look", "mkdir -p /w /links"].map(str::to_owned).to_vec();
                for _ in 0..ACTIONS_PER_STEP {
                    if actions.is_empty() {
                        actions.extend(ACTIONS);
                        rng.shuffle(&mut actions);
                    }
                    let action = actions.pop().expect("filled above");
                    lines.push(action(&mut rng));
                }
                // The step passes even if its last action was refused.
                lines.push("true".to_owned());
                Step { lines, settings: settings(n, &mut rng) }
            })
            .collect();
        // The last step runs as root, so that it can see everything.
        steps.push(Step { lines: vec!["actor look".to_owned()], settings: Map::new() });
        Self { seed, flavour, steps }
    }

    /// The names of its steps, in order.
    pub(crate) fn steps(&self) -> Vec<String> {
        (0..self.steps.len()).map(|n| format!("s{n}")).collect()
    }

    /// A pipeline file. Each step gets these keys in addition.
    pub(crate) fn pipeline(&self, image: &str, keys: &Value) -> String {
        let steps = self.steps.iter().enumerate().map(|(n, step)| {
            let mut settings = step.settings.clone();
            settings.insert("name".to_owned(), format!("s{n}").into());
            // Without -e: a refused action prints its error, and the step continues.
            settings.insert("shell".to_owned(), json!(["/bin/sh"]));
            settings.insert("run".to_owned(), step.lines.join("\n").into());
            if n == 0 {
                settings.insert("image".to_owned(), image.into());
            } else {
                settings.insert("from".to_owned(), format!("s{}", n - 1).into());
            }
            settings.extend(keys.as_object().expect("keys of a step").clone());
            Value::Object(settings)
        });
        let pipeline = json!({ "name": format!("chain-{}", self.seed), "steps": steps.collect::<Vec<_>>() });
        serde_json::to_string_pretty(&pipeline).expect("JSON")
    }
}

/// Settings of one step: some that its child must not inherit, some that change the parked container.
pub(crate) fn settings(n: usize, rng: &mut Rng) -> Map<String, Value> {
    let mut settings = Map::new();
    let mut set = |key: &str, value: Value| settings.insert(key.to_owned(), value);
    if rng.percent(30) {
        set("env", json!({ "OF_THE_STEP": format!("{n}"), "PATH": "/usr/bin:/bin:/made" }));
    }
    if rng.percent(30) {
        set("workdir", json!(rng.pick(&["/w", "/tmp", "/made/by/the/engine"])));
    }
    // The first step runs as root: it makes /w, which the others may read.
    if n > 0 && rng.percent(25) {
        set("user", json!(rng.pick(&["tester", "1000:0", "nobody", "4711"])));
    }
    if rng.percent(40) {
        set("resources", rng.pick(&[json!({"memory": "64MiB"}), json!({"pids": 100}), json!({"cpus": 0.5})]).clone());
    }
    settings
}

/// All actions use these paths, so that one kind of file replaces another.
const PATHS: [&str; 13] = [
    "/w/a",
    "/w/b",
    "/w/c",
    "/w/a/x",
    "/w/a/y",
    "/w/b/x",
    "/w/a/x/m",
    "/w/b/x/m",
    "/etc/made",
    "/home/tester/f",
    "/w/ümläut",
    "/w/with space",
    "/tmp/t",
];

/// Hard links, which are made, removed and replaced. No action writes to a link that an earlier step made, because
/// reused and restored containers are documented to differ there. That case has its own test.
const LINKS: [&str; 4] = ["/links/h0", "/links/h1", "/links/h2", "/links/h3"];

const MODES: [&str; 8] = ["644", "600", "755", "4755", "2755", "1777", "0", "700"];

/// File times that a container's clock never shows. None is before 1970, because Docker changes such times to 1970.
const TIMES: [&str; 5] = ["0", "1", "1000000000", "1234567890", "4102444800"];

pub(crate) fn path(rng: &mut Rng) -> String {
    format!("'{}'", rng.pick(&PATHS))
}

fn link(rng: &mut Rng) -> &'static str {
    rng.pick::<&str>(&LINKS)
}

/// Actions that cover everything that a step could leave behind. Interesting actions are listed twice.
pub(crate) const ACTIONS: &[fn(&mut Rng) -> String] = &[
    // Files of every kind, each replacing another.
    |rng| format!("actor write {} text-{} {}", path(rng), rng.below(9), rng.pick(&MODES)),
    |rng| format!("actor write {} text-{} {}", path(rng), rng.below(9), rng.pick(&MODES)),
    |rng| {
        let path = path(rng);
        format!("actor rm {path}; actor write {path} anew {}", rng.pick(&MODES))
    },
    |rng| format!("actor append {} more", path(rng)),
    |rng| format!("actor append {} more", path(rng)),
    |rng| format!("actor big {} 300000", path(rng)),
    |rng| format!("actor rm {}", path(rng)),
    |rng| format!("actor rm {}", path(rng)),
    |rng| format!("actor dir {} {}", path(rng), rng.pick(&MODES)),
    |rng| format!("actor dir {} {}", path(rng), rng.pick(&MODES)),
    |rng| format!("actor tree {} in-it", path(rng)),
    |rng| format!("actor tree {} in-it", path(rng)),
    |rng| {
        let path = path(rng);
        format!("actor rm {path}; actor symlink {path} {}", rng.pick(&["/w/b", "nowhere", "../w/a", "/w/c"]))
    },
    |rng| {
        let path = path(rng);
        format!("actor rm {path}; actor fifo {path} {}", rng.pick(&MODES))
    },
    |rng| format!("actor rename {} {}", path(rng), path(rng)),
    |rng| format!("actor rename {} {}", path(rng), path(rng)),
    |rng| format!("actor pair {} {}", link(rng), link(rng)),
    |rng| format!("actor pair {} {}", link(rng), link(rng)),
    |rng| format!("actor rm {}", link(rng)),
    |_| "actor rm /w/names; mkdir /w/names; actor names /w/names".to_owned(),
    // File metadata.
    |rng| format!("actor chmod {} {}", path(rng), rng.pick(&MODES)),
    |rng| format!("actor chmod {} {}", path(rng), rng.pick(&MODES)),
    |rng| format!("actor chown {} {} {}", path(rng), rng.pick(&["0", "1000", "4711"]), rng.pick(&["0", "1000"])),
    |rng| format!("actor touch {} {} 0", path(rng), rng.pick(&TIMES)),
    |rng| format!("actor touch {} {} 0", path(rng), rng.pick(&TIMES)),
    |rng| format!("actor touch {} {} 987654321", path(rng), rng.pick(&TIMES)),
    |rng| format!("actor capability {}", path(rng)),
    // Sockets: the child sees neither them nor a trace of them.
    |rng| format!("actor socket {}", path(rng)),
    |rng| {
        let path = path(rng);
        format!("actor rm {path}; actor socket {path}")
    },
    |rng| format!("actor socket-in {} {}", path(rng), rng.pick(&TIMES)),
    // What is not part of the container's files: volumes, /dev, IPC, files that Docker mounts.
    |_| "mkdir -p /volume/d; echo v > /volume/d/f; echo v > /volume/of-the-image; chmod 751 /volume".to_owned(),
    |_| "rm -rf /volume/sub; chown 1000:1000 /volume".to_owned(),
    |_| "echo shm > /dev/shm/left; mkdir -p /dev/shm/d; ln -sf / /dev/shm/l; chmod 700 /dev/shm".to_owned(),
    |_| "true > /dev/mqueue/left; chmod 755 /dev/mqueue".to_owned(),
    |_| "echo x > /dev/left; mkdir -p /dev/d; echo x > /dev/d/x; chmod 700 /dev".to_owned(),
    |_| "rm -f /dev/fd /dev/stdin; ln -sf /etc/passwd /dev/stdout".to_owned(),
    |_| "chmod 600 /dev/null /dev/zero; chown 1000 /dev/full".to_owned(),
    |rng| format!("actor sysv {}", rng.pick(&["0", "1000", "4711"])),
    |_| "echo 192.0.2.1 made-up >> /etc/hosts; chmod 600 /etc/hosts; chown 1000 /etc/hosts".to_owned(),
    |_| "echo changed > /etc/hostname; touch -d @0 /etc/hostname".to_owned(),
    |_| "true > /etc/resolv.conf; chmod 666 /etc/resolv.conf".to_owned(),
    // Processes, and the files that they hold open.
    |_| "actor daemon left".to_owned(),
    |_| "sleep 1000 & true > /w/held && (sleep 1000 >> /w/held &); cd / ; (cd /w && sleep 1000 &)".to_owned(),
    |_| "(exec 7>/w/open; rm -f /w/open; sleep 1000 &)".to_owned(),
    |_| "actor stop-yourself & actor stubborn >/dev/null &".to_owned(),
    // What belongs to a process and not to its container.
    |_| "export LEAKED=yes; umask 077; cd /tmp; ulimit -n 64; exec 8</etc/passwd; trap '' HUP TERM".to_owned(),
    |_| "renice -n 5 $$ >/dev/null".to_owned(),
];
