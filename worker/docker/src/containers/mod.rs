//! Configures, creates, starts, stops and removes Docker containers.

mod create;
mod devices;
mod ipv6;
mod layer;
pub(crate) mod podman;
mod shape;
mod start;
mod stop;

pub(crate) use self::create::{
    CPU_PERIOD_US, NO_PIDS_LIMIT, OOM_SCORE_OF_STEPS, cpu_quota, create, create_error, direct_body, host_config,
    own_network, supervised_body, unprivileged, unprivileged_user,
};
pub(crate) use self::ipv6::Ipv6;
pub(crate) use self::layer::{has_own_root, layer_of};
pub(crate) use self::shape::{added_paths, has_cache_at, is_wrong_shape, mount_points, read_only_bind, with_shape};
pub(crate) use self::start::{start, start_attached};
pub(crate) use self::stop::{await_end, list, names_of, remove, stop};
