//! The features that a step can have in addition to its command. Each module defines one feature's keys, reads them,
//! and checks their limits.

pub(crate) mod builds;
pub(crate) mod caches;
pub(crate) mod datasets;
pub(crate) mod docker;
pub(crate) mod for_each;
pub(crate) mod network;
pub(crate) mod outputs;
pub(crate) mod pull;
pub(crate) mod push;
pub(crate) mod reports;
pub(crate) mod secrets;
pub(crate) mod services;
pub(crate) mod shape;
pub(crate) mod split;

use longshore_protocol::features::Features;

use crate::limits::Check;

/// Checks the features of a resolved step.
pub(crate) fn check(features: &Features) -> Check {
    let Features {
        outputs,
        junit,
        split,
        values: _,
        summary: _,
        inputs,
        unmounted,
        secrets,
        services,
        build,
        push,
        entrypoint: _,
        shape,
        fresh: _,
        pull: _,
        egress,
        disk_bytes,
        own_size: _,
        row,
        sandbox: _,
        tracked_sources,
    } = features;
    if !inputs.is_empty() {
        return Err("`spec.extras.inputs` must be empty: the coordinator fills it from `inputs`".to_owned());
    }
    if !unmounted.is_empty() {
        return Err("`spec.extras.unmounted` must be empty: the coordinator fills it".to_owned());
    }
    if tracked_sources.is_some() {
        return Err("`spec.extras.tracked_sources` must be empty: the coordinator fills it".to_owned());
    }
    if row.is_some() {
        return Err("`spec.extras.row` must be empty: the coordinator fills it from `for_each`".to_owned());
    }
    if features.uses_worker_login() && push.as_ref().is_none_or(|push| push.login.is_some()) {
        return Err("only a push without a login of its own can use its worker's login".to_owned());
    }
    egress.iter().try_for_each(network::check)?;
    disk_bytes.map_or(Ok(()), shape::disk)?;
    outputs::check("outputs", outputs)?;
    outputs::check("junit", junit)?;
    secrets::check(secrets, &shape.caches)?;
    datasets::check_writable(shape, "the secret's file", secrets.iter().filter_map(|it| it.file.as_deref()))?;
    services::check(services)?;
    features.sidecars().try_for_each(|service| services::check_name(&service.name))?;
    push.as_deref().map_or(Ok(()), push::check)?;
    build.as_deref().map_or(Ok(()), builds::check)?;
    split.as_deref().map_or(Ok(()), split::check)?;
    shape::check(shape)
}
