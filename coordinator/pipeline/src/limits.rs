//! The limits on a pipeline's values, and the reasons for them. They are checked while a file is resolved, so that each
//! error has a location. [`validate`](super::validate) checks them again for submitted pipelines.

use std::borrow::Cow;
use std::collections::HashSet;

use longshore_protocol::job::{Command, Resources, StepSpec};

use super::normalize::{comparable, is_invisible, normalized};
use super::retry::{Retry, RetryOn};

/// The maximum size of a pipeline file: a hundred times the largest hand-written file. Data does not belong in a
/// pipeline file.
pub const FILE_BYTES_MAX: usize = 1024 * 1024;

/// The maximum number of steps in a pipeline, after its matrices are expanded. That is enough for the commands of one
/// batch evaluation. A limit is needed because every step takes memory and journal entries.
pub const STEPS_MAX: usize = 10_000;

/// The maximum number of dependencies between steps. Without a limit, 5,000 steps that each depend on 5,000 others
/// would make 25 million. Adding one intermediate step reduces that to 10,000.
pub(super) const EDGES_MAX: usize = 200_000;

/// The maximum total size of scripts, arguments and environments, after expansion. This text is submitted, journalled
/// and kept in memory as a whole.
pub const TEXT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The maximum length of the name of a step or pipeline. Names are shown in log lines, and in tables beside other
/// columns.
const NAME_CHARS_MAX: usize = 100;

/// The maximum size of a matrix value. Each instance holds a copy of its values.
pub(super) const MATRIX_VALUE_BYTES_MAX: usize = 1024;

/// The maximum number of keys in a matrix. Each key and its value become part of the instances' names.
pub(super) const MATRIX_NAMES_MAX: usize = 20;

/// The maximum length of a step's name including its matrix values. The name must fit in one field of a log line.
pub(super) const INSTANCE_CHARS_MAX: usize = 255;

/// The longest argument or environment entry that Linux takes (`MAX_ARG_STRLEN`, 128 KiB with the final NUL).
const ARG_BYTES_MAX: usize = 128 * 1024 - 1;

/// The maximum total size of a step's arguments and environment. Linux allows a quarter of the stack limit (8 MiB) for
/// them, including pointers.
pub(super) const ARGS_BYTES_MAX: usize = 1024 * 1024;

/// The longest timeout is a week. Anything that runs longer is a service.
pub const TIMEOUT_MS_MAX: u64 = 7 * 24 * 3600 * 1000;

/// The range of `priority`, which is the same as in the JSON schema. It offers enough levels of urgency without
/// inviting a race for the largest number.
const PRIORITY: std::ops::RangeInclusive<i32> = -100..=100;

/// The maximum length of a concurrency group's name, which must be short enough to display.
const GROUP_CHARS_MAX: usize = 200;

/// The maximum number of retries, which is the same as in the JSON schema.
const RETRY_MAX: u32 = 10;

/// The longest `backoff` before the first retry. A user who wants to wait longer should submit the run again.
const BACKOFF_MS_MAX: u64 = 3600 * 1000;

/// The maximum length of `retry.on`. Nobody distinguishes this many kinds of failure.
const RETRY_ON_MAX: usize = 32;

/// The range of `output_max`. The minimum is enough output to explain a failure, and the maximum is more than a store's
/// disk holds.
const OUTPUT_MAX: std::ops::RangeInclusive<u64> = 64 << 10..=1 << 40;

/// The smallest memory limit. Docker starts no container with less memory.
const MEMORY_BYTES_MIN: u64 = 6 * 1024 * 1024;

/// The range of `cpus`. Docker counts CPU time in hundredths of a core. No Docker Engine has more cores than the
/// maximum.
const CPUS: std::ops::RangeInclusive<f64> = 0.01..=4096.0;

/// The maximum of `gpus`, which is more than any single host has.
const GPUS_MAX: u32 = 64;

/// The maximum length of a cache key. The key is hashed, but must also be short enough to display.
const CACHE_KEY_CHARS_MAX: usize = 512;

/// The maximum number of patterns in `cache.files`. Each pattern can cost a walk through a directory.
const CACHE_PATTERNS_MAX: usize = 100;

/// The maximum number of sources of a step. Each source costs a blob upload and a call to the Docker Engine.
const SOURCES_MAX: usize = 100;

/// The namespace of snapshot images (`SnapshotId`). A step that could name such an image would see the files of another
/// run, or of another tenant's cache.
const SNAPSHOTS: &str = "longshore/";

/// The maximum length of a path, which is Linux's own limit. It also applies to image names and user names.
const PATH_BYTES_MAX: usize = 4096;

pub(super) type Check = Result<(), String>;

/// Characters that names must not contain, because they have a special meaning where names are typed or shown. `/` and
/// `\` separate parts of a path or URL, `[` and `]` enclose matrix values, `*` and `?` are patterns, `~` numbers
/// rebuilds (`build~1`), `|` ends the name in a log, and `$` suggests a variable.
const RESERVED: [char; 9] = ['/', '\\', '[', ']', '*', '?', '~', '|', '$'];

/// Checks the name of a pipeline or a step, without matrix values.
pub(super) fn name(text: &str) -> Check {
    if comparable(text).is_empty() {
        return Err("the name is empty".to_owned());
    }
    let is_invalid = || format!("`{}` is not a valid name", text.replace(is_invisible, "\u{fffd}"));
    if let Some(hidden) = text.chars().find(|c| is_invisible(*c)) {
        return Err(format!("{}: it contains an invisible character, U+{:04X}", is_invalid(), u32::from(hidden)));
    }
    if text.contains("${{") {
        return Err(format!("{}: names have no templates, and a matrix adds its values by itself", is_invalid()));
    }
    if let Some(reserved) = text.chars().find(|c| RESERVED.contains(c)) {
        return Err(format!("{}: it contains `{reserved}`", is_invalid()));
    }
    let count = text.chars().count();
    if count > NAME_CHARS_MAX {
        return Err(format!("{}: it has {count} characters, the limit is {NAME_CHARS_MAX}", is_invalid()));
    }
    if normalized(text) != text {
        // A pipeline file cannot cause this error, because its names are normalized when it is read.
        return Err(format!("{}: it must be in Unicode NFC, with single spaces between words", is_invalid()));
    }
    Ok(())
}

/// Checks the name of a step, with or without matrix values.
pub(super) fn instance_name(text: &str) -> Check {
    let (base, values) = text.split_once('[').unwrap_or((text, "]"));
    name(base)?;
    if text.chars().count() > INSTANCE_CHARS_MAX {
        return Err(format!(
            "the name `{base}[…` has more than {INSTANCE_CHARS_MAX} characters with its matrix values"
        ));
    }
    match values.strip_suffix(']') {
        Some(values) if !values.contains(char::is_control) => Ok(()),
        _ => Err(format!("`{text}` is not a valid name: matrix values are written as `name[key=value,…]`")),
    }
}

/// Checks the name of an environment variable. The check is lenient, because Linux accepts any name without `=`, such
/// as `discovery.type`. Besides `=`, it rejects only characters that are certainly typos.
pub(super) fn env_name(name: &str) -> Check {
    let what = match name.chars().find(|&c| c == '=' || c == '$' || c.is_whitespace() || is_invisible(c)) {
        None if name.is_empty() => return Err("the name of an environment variable is empty".to_owned()),
        None => return Ok(()),
        Some(c) if c.is_whitespace() => "a space".to_owned(),
        Some(c) if is_invisible(c) => format!("an invisible character, U+{:04X}", u32::from(c)),
        Some(c) => format!("`{c}`"),
    };
    let name = name.replace(is_invisible, "\u{fffd}");
    Err(format!("`{name}` is not a valid name for an environment variable: it contains {what}"))
}

pub(super) fn env_value(name: &str, value: &str) -> Check {
    arg(&format!("`{name}`"), value, name.len() + 1)
}

pub(super) fn env<'a>(env: impl IntoIterator<Item = (&'a String, &'a String)>) -> Check {
    env.into_iter().try_for_each(|(name, value)| env_name(name).and_then(|()| env_value(name, value)))
}

/// Checks a command argument or an environment variable's value. `before` is the length of a prefix, such as `NAME=`,
/// that counts towards the same size limit.
pub(super) fn arg(what: &str, text: &str, before: usize) -> Check {
    if text.contains('\0') {
        return Err(format!("{what} contains a NUL character, which arguments and variables cannot have"));
    }
    let bytes = before + text.len();
    if bytes > ARG_BYTES_MAX {
        return Err(format!("{what} has {bytes} bytes, but Linux takes at most {ARG_BYTES_MAX}"));
    }
    Ok(())
}

/// Rejects typographic quotes. Word processors substitute them for `"`, but YAML treats them as ordinary letters.
fn no_typographic_quote(what: &str, text: &str) -> Check {
    match text.chars().next() {
        Some(quote @ ('“' | '”' | '„' | '‘' | '’' | '‚' | '«')) => {
            Err(format!("{what} begins with the typographic quote {quote}: use `\"` instead"))
        }
        _ => Ok(()),
    }
}

/// Whether a program is a POSIX shell.
pub(super) fn is_shell(program: &str) -> bool {
    matches!(program.rsplit('/').next(), Some("sh" | "ash" | "bash" | "dash" | "ksh" | "zsh"))
}

/// Whether a shell's argument is `-c`, alone or among other flags.
pub(crate) fn is_script_flag(word: &str) -> bool {
    word.starts_with('-') && !word.starts_with("--") && word.contains('c')
}

pub(super) fn command(command: &Command) -> Check {
    match command {
        Command::Script { script, shell } => {
            no_typographic_quote("the script", script)?;
            if script.trim().is_empty() {
                return Err("the script is empty".to_owned());
            }
            if shell.first().is_none_or(String::is_empty) {
                return Err("`shell` has no program".to_owned());
            }
            shell.iter().try_for_each(|text| arg("an argument of `shell`", text, 0))?;
            arg("the script", script, 0).map_err(|message| format!("{message}; put it into a file of the `sources`"))
        }
        Command::Argv(argv) => {
            let program = argv.first().map_or("", String::as_str);
            if program.is_empty() {
                return Err("`command` has no program".to_owned());
            }
            no_typographic_quote("the program", program)?;
            argv.iter().try_for_each(|text| arg("an argument", text, 0))
        }
    }
}

/// Checks an absolute path, such as `workdir` or the target of a source.
pub(super) fn absolute(what: &str, path: &str) -> Check {
    plain(what, path)?;
    if !path.starts_with('/') {
        return Err(format!("{what} `{path}` is not absolute: it must begin with `/`"));
    }
    if path.split('/').any(|part| part == "..") {
        return Err(format!("{what} `{path}` must not contain `..`"));
    }
    Ok(())
}

/// Checks the directory of a source on the submitter's machine.
pub(super) fn source_path(path: &str) -> Check {
    plain("the path", path)?;
    if path.starts_with('/') {
        return Err(format!("the path `{path}` is absolute: it must be relative to the pipeline file"));
    }
    Ok(())
}

pub(super) fn image(reference: &str) -> Check {
    plain("the image", reference)?;
    no_typographic_quote("the image", reference)?;
    if reference.contains(char::is_whitespace) {
        return Err(format!("the image `{reference}` contains a space"));
    }
    // Strip Docker Hub's two host names, because a reference means the same image with or without them.
    let name = ["docker.io/", "index.docker.io/"].iter().find_map(|host| reference.strip_prefix(host));
    if name.unwrap_or(reference).starts_with(SNAPSHOTS) {
        return Err(format!(
            "the image `{reference}` is reserved: Longshore keeps snapshots in `{SNAPSHOTS}`; use `from` to continue \
             with the files of a step, or `cache` to share them"
        ));
    }
    Ok(())
}

pub(super) fn user(user: &str) -> Check {
    plain("the user", user)?;
    if user.contains(char::is_whitespace) || user.split(':').count() > 2 || user.starts_with(':') {
        return Err(format!("`{user}` is not a valid user: write a name or an id, optionally with `:group`"));
    }
    Ok(())
}

pub(super) fn plain(what: &str, text: &str) -> Check {
    match text {
        "" => Err(format!("{what} is empty")),
        long if long.len() > PATH_BYTES_MAX => Err(format!("{what} has more than {PATH_BYTES_MAX} bytes")),
        odd if odd.contains(char::is_control) => Err(format!("{what} contains a control character")),
        _ => Ok(()),
    }
}

pub(super) fn retry(retry: &Retry) -> Check {
    if retry.max > RETRY_MAX {
        return Err(format!("`retry` must be 0 to {RETRY_MAX}"));
    }
    if retry.on.contains(&RetryOn::Exit(0)) {
        return Err("`retry` on exit status 0: a command that passed is not retried".to_owned());
    }
    if retry.on.len() > RETRY_ON_MAX {
        return Err(format!("`on` of `retry` has more than {RETRY_ON_MAX} entries"));
    }
    if retry.backoff_ms > BACKOFF_MS_MAX {
        return Err("`backoff` of `retry` must be at most `1h`".to_owned());
    }
    Ok(())
}

pub(super) fn timeout_ms(ms: u64) -> Check {
    duration("`timeout`", ms, 1)
}

pub(super) fn queue_timeout_ms(ms: u64) -> Check {
    duration("`queue_timeout`", ms, 1000)
}

pub(super) fn grace_ms(ms: u64) -> Check {
    duration("the grace period", ms, 1000)
}

fn duration(what: &str, ms: u64, least_ms: u64) -> Check {
    match ms {
        _ if ms < least_ms => Err(format!("{what} must be at least `{}`", crate::units::duration_text(least_ms))),
        ..=TIMEOUT_MS_MAX => Ok(()),
        _ => Err(format!("{what} must be at most `7d`")),
    }
}

pub(super) fn priority(priority: i32) -> Check {
    if !PRIORITY.contains(&priority) {
        return Err(format!("`priority` must be {} to {}", PRIORITY.start(), PRIORITY.end()));
    }
    Ok(())
}

pub(super) fn group(group: &str) -> Check {
    if group.is_empty() || group.chars().count() > GROUP_CHARS_MAX || group.contains(char::is_control) {
        return Err(format!(
            "the name of a concurrency group must have 1 to {GROUP_CHARS_MAX} characters and no line breaks"
        ));
    }
    Ok(())
}

pub(super) fn concurrency(name: &str, max: u32) -> Check {
    group(name)?;
    if max == 0 || max as usize > STEPS_MAX {
        return Err(format!("`max` of `concurrency` must be 1 to {STEPS_MAX}"));
    }
    Ok(())
}

pub(super) fn output_max(bytes: u64) -> Check {
    if !OUTPUT_MAX.contains(&bytes) {
        return Err("`output_max` must be `64KiB` to `1024GiB`".to_owned());
    }
    Ok(())
}

pub(super) fn memory(bytes: u64) -> Check {
    if bytes < MEMORY_BYTES_MIN {
        return Err("`memory` must be at least `6MiB`: Docker starts no container with less".to_owned());
    }
    Ok(())
}

pub(super) fn cpus(cpus: f64) -> Check {
    if !CPUS.contains(&cpus) {
        return Err(format!("`cpus` must be {} to {} cores", CPUS.start(), CPUS.end()));
    }
    Ok(())
}

pub(super) fn gpus(count: u32) -> Check {
    if count > GPUS_MAX {
        return Err(format!("`gpus` must be 0 to {GPUS_MAX}"));
    }
    Ok(())
}

pub(super) fn resources(resources: &Resources) -> Check {
    resources.memory_bytes.map_or(Ok(()), memory)?;
    resources.cpus.map_or(Ok(()), cpus)?;
    match resources.pids {
        Some(0) => Err("`pids` must be at least 1".to_owned()),
        _ => Ok(()),
    }
}

pub(super) fn cache_key(key: &str) -> Check {
    match key.chars().count() {
        0 => Err("the cache key is empty".to_owned()),
        1..=CACHE_KEY_CHARS_MAX if !key.contains(char::is_control) => Ok(()),
        _ => Err(format!("the cache key must have 1 to {CACHE_KEY_CHARS_MAX} characters and no line breaks")),
    }
}

pub(super) fn cache_patterns(count: usize) -> Check {
    if (1..=CACHE_PATTERNS_MAX).contains(&count) {
        Ok(())
    } else {
        Err(format!("`files` must have 1 to {CACHE_PATTERNS_MAX} patterns"))
    }
}

pub(super) fn cache_pattern(pattern: &str) -> Check {
    plain("a pattern of `files`", pattern)
}

/// The size of a step's arguments and environment.
pub(super) fn text_bytes(spec: &StepSpec) -> usize {
    let argv: usize = spec.command.argv().iter().map(String::len).sum();
    let env: usize = spec.env.iter().map(|(name, value)| name.len() + value.len()).sum();
    argv + env
}

pub(super) fn total(spec: &StepSpec) -> Check {
    let bytes = text_bytes(spec);
    if bytes > ARGS_BYTES_MAX {
        return Err(format!("the step's arguments and environment have {bytes} bytes, the limit is {ARGS_BYTES_MAX}"));
    }
    Ok(())
}

pub(super) fn sources(count: usize) -> Check {
    if count > SOURCES_MAX {
        return Err(format!("the step has {count} sources, the limit is {SOURCES_MAX}"));
    }
    Ok(())
}

/// The maximum number of entries in `outputs`, `inputs`, `secrets` and `tmpfs`. Each entry costs a directory walk, a
/// blob, or a mount.
const ENTRIES_MAX: usize = 100;

/// The maximum number of `services` and `caches`. Each entry costs a container or a volume.
const HEAVY_ENTRIES_MAX: usize = 16;

/// Checks the length of the list under a key.
pub(super) fn count(key: &str, count: usize) -> Check {
    let max = if matches!(key, "services" | "caches") { HEAVY_ENTRIES_MAX } else { ENTRIES_MAX };
    if count > max {
        return Err(format!("`{key}` has {count} entries, the limit is {max}"));
    }
    Ok(())
}

/// Checks the question of `approval`. It must be short, because every view of the step includes it.
pub(super) fn question(text: &str) -> Check {
    const CHARS_MAX: usize = 500;
    if text.chars().count() > CHARS_MAX || text.contains(char::is_control) {
        return Err(format!("the question of `approval` must be one line of at most {CHARS_MAX} characters"));
    }
    Ok(())
}

/// Checks a mount point. Some directories are ruled out, because the kernel and the supervisor have their own files
/// there.
pub(super) fn mount_point(what: &str, path: &str) -> Check {
    absolute(what, path)?;
    match path.split('/').find(|part| !matches!(*part, "" | ".")) {
        None | Some("dev" | "proc" | "sys") => {
            Err(format!("{what} `{path}` must not be `/`, or in /dev, /proc or /sys"))
        }
        Some(_) => Ok(()),
    }
}

pub(super) fn unique<'a>(sentence: &str, mut names: impl Iterator<Item = &'a str>) -> Check {
    let mut seen = HashSet::new();
    names.find(|name| !seen.insert(*name)).map_or(Ok(()), |twice| Err(format!("{sentence} `{twice}`")))
}

/// Truncates a string to a length that fits in an error message.
pub(super) fn beginning(text: &str) -> Cow<'_, str> {
    match text.floor_char_boundary(60) {
        end if end < text.len() => format!("{}…", &text[..end]).into(),
        _ => text.into(),
    }
}
