//! The keys that give a service its size.

use longshore_protocol::features::{Service, Shape};

use super::values::{Read, bytes, each_key, list, number, only, refuse, texts, wrong};
use crate::syntax::tree::{Entry, Node};

/// The size of a tmpfs that has none. The container's memory limits it anyway.
pub(super) const TMPFS_BYTES: u64 = 1 << 40;

/// Refuses any other key. For Docker, a limit of zero or less is none.
pub(super) fn read(entry: &Entry, service: &mut Service) -> Read<()> {
    let node = &entry.node;
    match &*entry.key {
        "mem_limit" | "pids_limit" | "cpus" => limit(entry, service)?,
        // Which of the host's processors a sandbox gets is not its choice, so only their number counts.
        "cpuset" => fewer_cpus(service, processors(node.text()).ok_or_else(|| refuse(entry))?),
        "shm_size" => service.shape.shm_bytes = Some(bytes(node, node.text())?).filter(|it| *it > 0),
        "tmpfs" => texts(node)?.iter().try_for_each(|mount| tmpfs(node, mount, &mut service.shape))?,
        "ulimits" => each_key(node, |one| ulimit(one, &mut service.shape))?,
        "gpus" => service.shape.gpus = gpus(entry)?,
        "deploy" => each_key(node, |part| deploy(part, service))?,
        _ => return Err(refuse(entry)),
    }
    Ok(())
}

fn deploy(entry: &Entry, service: &mut Service) -> Read<()> {
    match &*entry.key {
        "resources" => each_key(&entry.node, |part| deploy(part, service)),
        "limits" => each_key(&entry.node, |one| limit(one, service)),
        "reservations" => each_key(&entry.node, |one| match &*one.key {
            "cpus" | "memory" => Ok(()),
            "devices" => gpus(one).map(|count| service.shape.gpus = count),
            _ => Err(refuse(one)),
        }),
        "replicas" => only(entry, &["1"]),
        "labels" => Ok(()),
        _ => Err(refuse(entry)),
    }
}

fn limit(entry: &Entry, service: &mut Service) -> Read<()> {
    let node = &entry.node;
    match &*entry.key {
        "mem_limit" | "memory" => service.resources.memory_bytes = Some(bytes(node, node.text())?).filter(|it| *it > 0),
        "pids_limit" | "pids" => service.resources.pids = number::<i64>(node)?.try_into().ok().filter(|it| *it > 0),
        "cpus" => fewer_cpus(service, number(node)?),
        _ => return Err(refuse(entry)),
    }
    Ok(())
}

fn fewer_cpus(service: &mut Service, cpus: f64) {
    if cpus > 0.0 {
        service.resources.cpus = Some(cpus.min(service.resources.cpus.unwrap_or(cpus)));
    }
}

/// Counts the processors of a list such as `0-3,6`.
fn processors(list: &str) -> Option<f64> {
    let count = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(f64::from(last.parse::<u16>().ok()?.checked_sub(first.parse().ok()?)?) + 1.0)
    };
    list.split(',').map(count).sum()
}

fn gpus(entry: &Entry) -> Read<u32> {
    let [request] = list(&entry.node) else { return only(entry, &[]).map(|()| 0) };
    let count = request.get("count").and_then(|count| count.text().parse().ok());
    count.ok_or_else(|| wrong(request, format!("a sandbox cannot serve `{}` without a `count` of GPUs", entry.key)))
}

fn tmpfs(node: &Node, mount: &str, shape: &mut Shape) -> Read<()> {
    let (path, options) = mount.split_once(':').unwrap_or((mount, ""));
    let mut size = TMPFS_BYTES;
    for option in
        options.split(',').filter(|it| !["", "rw", "exec", "noexec", "nosuid", "nodev", "mode=1777"].contains(it))
    {
        let unserved = || wrong(node, format!("a sandbox cannot serve `{option}` of `tmpfs`"));
        size = bytes(node, option.strip_prefix("size=").ok_or_else(unserved)?)?;
    }
    if options.rsplit(',').find(|it| it.ends_with("exec")) != Some("exec") {
        shape.noexec.push(path.to_owned());
    }
    shape.tmpfs.insert(path.to_owned(), size);
    Ok(())
}

fn ulimit(Entry { key, node, .. }: &Entry, shape: &mut Shape) -> Read<()> {
    let hard = number(node.get("hard").unwrap_or(node))?;
    if node.get("soft").map(number).transpose()?.is_some_and(|soft: i64| soft != hard) {
        return Err(wrong(node, "a sandbox cannot serve `ulimits` whose `soft` and `hard` differ"));
    }
    shape.ulimits.insert(key.clone(), hard);
    Ok(())
}
