//! The devices that a worker gives to its steps.

/// The way in which the operator identifies a device to the Engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceKind {
    /// A name of the Container Device Interface: `nvidia.com/gpu=0`.
    Cdi,
    /// An index or UUID for the Engine's GPU driver, as in `docker run --gpus device=0`.
    Driver,
}

impl DeviceKind {
    /// Determines the kind of a device name from its syntax.
    pub fn of(name: &str) -> Self {
        if name.contains('=') { Self::Cdi } else { Self::Driver }
    }
}

/// Parses a comma-separated list of device names. Each name must identify a single device, or two steps could share a
/// device.
pub fn parse_devices(list: &str) -> Result<Vec<String>, String> {
    let mut devices: Vec<String> = Vec::new();
    for name in list.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        if name.rsplit('=').next() == Some("all") {
            return Err(format!("`{name}` stands for several devices: name each, as in `{}`", example(name)));
        }
        if !is_device(name) {
            return Err(format!("`{name}` is neither a CDI name (`nvidia.com/gpu=0`) nor an index (`0`) or a UUID"));
        }
        if devices.iter().any(|other| other == name) {
            return Err(format!("`{name}` is named twice"));
        }
        if devices.first().is_some_and(|first| DeviceKind::of(first) != DeviceKind::of(name)) {
            return Err("CDI names and indices may mean the same device: use one of the two forms".to_owned());
        }
        devices.push(name.to_owned());
    }
    Ok(devices)
}

fn example(all: &str) -> String {
    let kind = all.trim_end_matches("all");
    format!("{kind}0,{kind}1")
}

fn is_device(name: &str) -> bool {
    let is_word = |word: &str| {
        word.starts_with(|c: char| c.is_ascii_alphanumeric())
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c))
    };
    match name.split_once('=') {
        Some((kind, name)) => {
            kind.split_once('/').is_some_and(|(vendor, class)| is_word(vendor) && is_word(class)) && is_word(name)
        }
        None => is_word(name) && (name.contains('-') || name.starts_with(|c: char| c.is_ascii_digit())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_is_one_device() {
        assert_eq!(parse_devices("0, 1:0,GPU-3a23c669,").unwrap(), ["0", "1:0", "GPU-3a23c669"]);
        assert_eq!(parse_devices("amd.com/gpu=0").unwrap(), ["amd.com/gpu=0"]);
        assert_eq!(parse_devices(""), Ok(Vec::new()));
        for (list, why) in [
            ("all", "as in `0,1`"),
            ("nvidia.com/gpu=all", "as in `nvidia.com/gpu=0,nvidia.com/gpu=1`"),
            ("0,0", "twice"),
            ("0,nvidia.com/gpu=0", "one of the two forms"),
            ("device=0", "neither"),
            ("/dev/nvidia0", "neither"),
            ("true", "neither"),
        ] {
            assert!(parse_devices(list).is_err_and(|error| error.contains(why)), "{list}");
        }
    }
}
