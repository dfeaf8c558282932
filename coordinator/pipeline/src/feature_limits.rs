//! What the [`Extras`] of a step may be, and why. Used like [`limits`].

use std::collections::HashSet;
use std::path::Path;

use longshore_protocol::features::{Build, CacheDir, Extras, Probe, SecretUse, Service, Shape};
use longshore_protocol::secret::check_secret_name;
use longshore_supervisor::extraction::Pattern;

use super::limits::{self, Check};
use super::model::PlannedInput;

/// Most entries of `outputs`, `inputs`, `secrets` and `tmpfs`: each is a walk, a blob, or a mount.
const ENTRIES_MAX: usize = 100;

/// Most `services` and `caches`: each is a container or a volume.
const HEAVY_ENTRIES_MAX: usize = 16;

/// The limits that Docker knows.
const ULIMITS: [&str; 15] = [
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// Checks the length of the list under a key.
pub(super) fn count(key: &str, count: usize) -> Check {
    let max = if matches!(key, "services" | "caches") { HEAVY_ENTRIES_MAX } else { ENTRIES_MAX };
    if count > max {
        return Err(format!("`{key}` has {count} entries, the limit is {max}"));
    }
    Ok(())
}

pub(super) fn output(pattern: &str) -> Check {
    limits::plain("an output", pattern)?;
    Pattern::parse(pattern).map(drop)
}

/// Also refuses what other tools expand, and here would match nothing once the command has run.
pub(super) fn written_output(pattern: &str) -> Check {
    output(pattern)?;
    let has_choice =
        pattern.split('{').skip(1).any(|rest| rest.split_once('}').is_some_and(|(it, _)| it.contains(',')));
    let instead = match pattern.chars().next() {
        Some('!') => "`!` excludes nothing: name what is wanted",
        Some('~') if pattern == "~" || pattern.starts_with("~/") => "`~` is not expanded: write the directory",
        Some('$') => "variables are not expanded: write the directory",
        _ if has_choice => "`{…}` is not expanded: write a pattern for each",
        _ => return Ok(()),
    };
    Err(format!("in the output `{pattern}`, {instead}. For the character itself, write `?`"))
}

pub(super) fn input_path(path: &str) -> Check {
    limits::plain("the path", path)?;
    if path.split('/').any(|part| part == "..") || path.contains('*') {
        return Err(format!("the path `{path}` must name one file or directory, without `..` and `*`"));
    }
    Ok(())
}

pub(super) fn input(input: &PlannedInput) -> Check {
    Some(&*input.path).filter(|path| !path.is_empty()).map_or(Ok(()), input_path)?;
    limits::absolute("the target", &input.target)
}

pub(super) fn secret(secret: &SecretUse) -> Check {
    check_secret_name(&secret.name)?;
    secret.file.as_deref().map_or(Ok(()), |file| mount_point("the secret's file", file))
}

/// Other steps share a cache, and would find the link to the secret in it.
pub(super) fn secrets_outside_caches(secrets: &[SecretUse], caches: &[CacheDir]) -> Check {
    for file in secrets.iter().filter_map(|secret| secret.file.as_deref()) {
        if let Some(cache) = caches.iter().find(|cache| Path::new(file).starts_with(&cache.path)) {
            return Err(format!("the secret's file `{file}` must not be in the cache `{}`", cache.path));
        }
    }
    Ok(())
}

pub(super) fn cache(cache: &CacheDir) -> Check {
    limits::cache_key(&cache.key)?;
    mount_point("the cache", &cache.path)
}

/// The kernel and the supervisor have their own files in some directories.
pub(super) fn mount_point(what: &str, path: &str) -> Check {
    limits::absolute(what, path)?;
    match path.split('/').find(|part| !matches!(*part, "" | ".")) {
        None | Some("dev" | "proc" | "sys") => {
            Err(format!("{what} `{path}` must not be `/`, or in /dev, /proc or /sys"))
        }
        Some(_) => Ok(()),
    }
}

pub(super) fn ulimit(name: &str, limit: i64) -> Check {
    if !ULIMITS.contains(&name) {
        return Err(format!("`{name}` is not a limit: known are {}", ULIMITS.join(", ")));
    }
    if limit < -1 {
        return Err(format!("`{name}` must be a whole number from 0, or `unlimited`"));
    }
    Ok(())
}

/// To the kernel, a size of 0 means no limit.
pub(super) fn memory_dir(bytes: u64) -> Check {
    if (4096..=1 << 40).contains(&bytes) { Ok(()) } else { Err("the size must be `4KiB` to `1024GiB`".to_owned()) }
}

pub(super) fn shape(shape: &Shape) -> Check {
    count("caches", shape.caches.len())?;
    count("tmpfs", shape.tmpfs.len())?;
    shape.caches.iter().try_for_each(cache)?;
    shape.shm_bytes.iter().chain(shape.tmpfs.values()).try_for_each(|bytes| memory_dir(*bytes))?;
    shape.tmpfs.keys().try_for_each(|path| mount_point("the tmpfs", path))?;
    shape.ulimits.iter().try_for_each(|(name, limit)| ulimit(name, *limit))?;
    unique("two mounts have the path", shape.mount_points().map(|path| path.trim_end_matches('/')))?;
    // The step would wait for its own lock.
    unique("two caches have the key", shape.caches.iter().map(|cache| &*cache.key))
}

pub(super) fn service_name(name: &str) -> Check {
    let is_valid = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
        && name.len() <= 63
        && name != "localhost";
    if !is_valid {
        return Err(format!("`{name}` is not a service's name: use up to 63 of `a-z`, `0-9` and `-`, a letter first"));
    }
    Ok(())
}

pub(super) fn probe(probe: &Probe) -> Check {
    match probe {
        Probe::Command(argv) => limits::command(&longshore_protocol::job::Command::Argv(argv.clone())),
        Probe::Port(0) | Probe::Http { port: 0, .. } => Err("the port must be 1 to 65535".to_owned()),
        Probe::Http { path, .. } if !path.starts_with('/') || !path.chars().all(|c| c.is_ascii_graphic()) => {
            Err("the path of `http` must begin with `/`, and have no spaces".to_owned())
        }
        Probe::Port(_) | Probe::Http { .. } => Ok(()),
    }
}

fn service(service: &Service) -> Check {
    service_name(&service.name)?;
    service.build.as_deref().map_or_else(|| limits::image(&service.image), build)?;
    service.command.iter().try_for_each(|word| limits::arg("an argument", word, 0))?;
    limits::env(&service.env)?;
    service.probe.as_ref().map_or(Ok(()), probe)?;
    limits::timeout_ms(service.ready_timeout_ms)?;
    limits::resources(&service.resources)?;
    if !service.shape.caches.is_empty() {
        return Err("a service has no caches".to_owned());
    }
    shape(&service.shape)
}

pub(super) fn services(services: &[Service]) -> Check {
    count("services", services.len())?;
    services.iter().try_for_each(service)?;
    unique("two services are called", services.iter().map(|service| &*service.name))?;
    let port = |service: &Service| match service.probe.as_ref()? {
        Probe::Port(port) | Probe::Http { port, .. } => Some(port.to_string()),
        Probe::Command(_) => None,
    };
    let ports: Vec<String> = services.iter().filter_map(port).collect();
    unique("the services of a step share one address, and two have the port", ports.iter().map(String::as_str))
}

pub(super) fn build(build: &Build) -> Check {
    let all = build.with_parents();
    if all.len() > Build::FROM_MAX + 1 {
        return Err(format!("an image begins with more than {} other built images", Build::FROM_MAX));
    }
    all.into_iter().try_for_each(one_build)
}

fn one_build(build: &Build) -> Check {
    limits::source_path(&build.path)?;
    limits::plain("`file`", &build.file)?;
    if build.file.starts_with('/') {
        return Err(format!("the file `{}` must be relative to the directory `{}`", build.file, build.path));
    }
    build.target.as_deref().map_or(Ok(()), |target| limits::plain("`target`", target))?;
    count("bases", build.bases.len())?;
    build.bases.iter().try_for_each(|image| limits::plain("a base image", image))?;
    limits::env(&build.args)
}

pub(super) fn extras(extras: &Extras) -> Check {
    let Extras { outputs, values: _, summary: _, inputs, unmounted, secrets, services, build, entrypoint: _, shape } =
        extras;
    if !inputs.is_empty() {
        return Err("`spec.extras.inputs` must be empty: the coordinator fills it from `inputs`".to_owned());
    }
    if !unmounted.is_empty() {
        return Err("`spec.extras.unmounted` must be empty: the coordinator fills it".to_owned());
    }
    count("outputs", outputs.len())?;
    outputs.iter().try_for_each(|pattern| output(pattern))?;
    count("secrets", secrets.len())?;
    secrets.iter().try_for_each(secret)?;
    unique("two secrets have the file", secrets.iter().filter_map(|secret| secret.file.as_deref()))?;
    secrets_outside_caches(secrets, &shape.caches)?;
    self::services(services)?;
    build.as_deref().map_or(Ok(()), self::build)?;
    self::shape(shape)
}

fn unique<'a>(sentence: &str, mut names: impl Iterator<Item = &'a str>) -> Check {
    let mut seen = HashSet::new();
    names.find(|name| !seen.insert(*name)).map_or(Ok(()), |twice| Err(format!("{sentence} `{twice}`")))
}
