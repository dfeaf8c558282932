//! Asks the Engine for a container's devices.

use bollard::models::DeviceRequest;
use longshore_engine::DeviceKind;

/// Builds the device requests that `docker run --device VENDOR/CLASS=NAME` or `--gpus device=ID` would send. All
/// `devices` are of one kind.
pub(super) fn requests(devices: &[String]) -> Option<Vec<DeviceRequest>> {
    let request = match DeviceKind::of(devices.first()?) {
        DeviceKind::Cdi => DeviceRequest { driver: Some("cdi".to_owned()), ..Default::default() },
        DeviceKind::Driver => DeviceRequest { capabilities: Some(vec![vec!["gpu".to_owned()]]), ..Default::default() },
    };
    Some(vec![DeviceRequest { device_ids: Some(devices.to_vec()), ..request }])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn devices_are_requested_by_cdi_or_from_the_gpu_driver() {
        let sent = |names: &[&str]| json!(requests(&names.iter().map(ToString::to_string).collect::<Vec<_>>()));
        assert_eq!(sent(&[]), json!(null));
        assert_eq!(sent(&["a.com/gpu=1"]), json!([{"Driver": "cdi", "DeviceIDs": ["a.com/gpu=1"]}]));
        assert_eq!(sent(&["0", "2"]), json!([{"DeviceIDs": ["0", "2"], "Capabilities": [["gpu"]]}]));
    }
}
