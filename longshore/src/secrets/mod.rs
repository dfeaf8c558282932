//! Loads secrets. A fleet's coordinator decrypts stored secrets with its key. A run on this machine reads secrets from
//! the environment and from a [`file`]. [`input`] reads secret values from standard input. Error messages never contain
//! a secret's value.

mod file;
pub(crate) mod input;

use std::collections::{BTreeMap, BTreeSet};
use std::env::{self, VarError};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use longshore_documents::secrets::{SecretSource, SecretsKey};
use longshore_pipeline::Pipeline;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode_lines};
use longshore_protocol::secret::SecretValue;

use crate::failure::Failure;

/// The size limit for a secrets file or a key file, which has room for a hundred of the largest secrets. Without a
/// limit, a device such as `/dev/urandom` would be read forever.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// The secret source of a coordinator with this `--secrets-key`.
pub(crate) fn stored(key: Option<&Path>) -> Result<SecretSource, Failure> {
    let Some(path) = unless_empty(key) else { return Ok(SecretSource::None) };
    let key = read(path).map_err(|error| error.to_string()).and_then(|bytes| SecretsKey::new(&bytes));
    key.map(SecretSource::Stored).map_err(|reason| {
        Failure::input(format!("--secrets-key {}: {reason}", path.display()))
            .hint("use the key of the fleet's other coordinators, or make the first with `head -c 32 /dev/urandom`")
    })
}

/// Looks up each secret that a pipeline uses, first in `file` and then in the environment. A missing or empty secret
/// fails only the step that needs it, because that step may never run.
pub(crate) fn given(pipeline: &Pipeline, file: Option<&Path>) -> Result<SecretSource, Failure> {
    let mut in_file = unless_empty(file).map(read_secrets).transpose()?.unwrap_or_default();
    let names: BTreeSet<_> = pipeline.secrets().filter(|it| it.is_stored()).map(|secret| &secret.name).collect();
    let mut secrets = BTreeMap::new();
    for name in names {
        let wrong = |reason: &str| Failure::input(format!("the secret {name}: {reason}"));
        let value = match in_file.remove(name).map_or_else(|| env::var(name), Ok) {
            Ok(value) if !value.is_empty() => SecretValue(value),
            Ok(_) | Err(VarError::NotPresent) => continue,
            Err(VarError::NotUnicode(_)) => return Err(wrong("the value is not UTF-8 text; encode it with base64")),
        };
        value.check().map_err(|reason| wrong(&reason))?;
        secrets.insert(name.clone(), value);
    }
    Ok(SecretSource::Given(secrets))
}

/// Drops an empty path, because an empty environment variable counts as unset.
fn unless_empty(path: Option<&Path>) -> Option<&Path> {
    path.filter(|path| !path.as_os_str().is_empty())
}

fn read_secrets(path: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let wrong = |reason: String| Failure::input(format!("--secrets-file {}: {reason}", path.display()));
    let bytes = read(path).map_err(|error| wrong(error.to_string()))?;
    let text = decode_lines(bytes).map_err(|_| wrong("it is not UTF-8 text".to_owned()).hint(SAVE_AS_UTF8))?;
    file::parse(&text).map_err(wrong)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}
