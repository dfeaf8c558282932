//! Reads extended attributes, which include ACLs.

use std::collections::BTreeMap;
use std::os::fd::AsFd;

use rustix::fs::{fgetxattr, flistxattr};
use rustix::io::Errno;

/// The values of extended attributes, keyed by name.
pub type Attributes = BTreeMap<Vec<u8>, Vec<u8>>;

/// The size limit for the list of names, and for each value. It is as much as ext4 stores for one file.
const BYTES_MAX: usize = 4096;

/// Reads all extended attributes of an open file that this process is allowed to see. Fails if they exceed the size
/// limit.
pub fn read(file: impl AsFd) -> Result<Attributes, Errno> {
    let mut names = [0; BYTES_MAX];
    let mut value = [0; BYTES_MAX];
    let length = match flistxattr(&file, &mut names) {
        Err(Errno::NOTSUP) => 0,
        length => length?,
    };
    let mut attributes = Attributes::new();
    for name in names[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
        let length = fgetxattr(&file, name, &mut value)?;
        attributes.insert(name.to_vec(), value[..length].to_vec());
    }
    Ok(attributes)
}
