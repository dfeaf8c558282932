//! Points Java to a trust store with the operator's certificates.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::keystore::Keystore;
use super::{Environment, copies, value};

/// The variable from which every JVM reads options. Options given in any other way override it.
const TOOL_OPTIONS: &str = "JAVA_TOOL_OPTIONS";

/// The environment variables in which a user may configure a trust store. Some are read by the JVM, and the rest by
/// common start scripts.
const OPTIONS: [&str; 6] =
    [TOOL_OPTIONS, "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "JAVA_OPTS", "MAVEN_OPTS", "GRADLE_OPTS"];

const STORE: &str = "-Djavax.net.ssl.trustStore=";
const STORE_TYPE: &str = "-Djavax.net.ssl.trustStoreType=";

/// The paths of trust stores under a JDK's home, in the order in which Java tries them. JDK 8 has the directory `jre`.
const JDK_STORES: [&str; 4] =
    ["lib/security/jssecacerts", "lib/security/cacerts", "jre/lib/security/jssecacerts", "jre/lib/security/cacerts"];

pub(super) fn add_variables(env: &mut Environment, added: &[u8], system: &[u8]) -> io::Result<()> {
    // Check which store types the user has configured. Our trust store is a PKCS #12 file, which Java reads only if the
    // type is `jks` or `pkcs12`.
    let mut types = OPTIONS.iter().filter_map(|name| property(value(env, name)?, STORE_TYPE));
    if !types.all(|kind| kind.eq_ignore_ascii_case("jks") || kind.eq_ignore_ascii_case("pkcs12")) {
        return Ok(());
    }
    for name in OPTIONS {
        let options = value(env, name).unwrap_or_default();
        let changed = match property(options, STORE) {
            Some(own) if copies::is_stale(own) => Some(replace(options, own, &default_store(env, added, system)?)),
            Some(own) if copies::is_copy(own) => None,
            Some(own) => match extended(&[own.into()], added) {
                Some(store) => Some(replace(options, own, &copies::write(&(copies::name_for(own) + ".p12"), &store)?)),
                None => None,
            },
            None if name == TOOL_OPTIONS => {
                Some(format!("{STORE}{} {options}", default_store(env, added, system)?).trim_end().to_owned())
            }
            None => None,
        };
        env.extend(changed.map(|options| (name.to_owned(), options)));
    }
    Ok(())
}

/// Writes a trust store and returns its path. It combines `added` with the certificates of the JDKs in `JAVA_HOME` and
/// `PATH`. If there is no JDK yet, the `system` certificates are used instead, for a JDK that the command may install.
fn default_store(env: &Environment, added: &[u8], system: &[u8]) -> io::Result<String> {
    let mut directories = value(env, "PATH").unwrap_or("/usr/local/bin:/usr/bin").split(':');
    let program = directories.find_map(|directory| fs::canonicalize(Path::new(directory).join("java")).ok());
    let homes = [value(env, "JAVA_HOME").map(Path::new), program.as_deref().and_then(|java| java.ancestors().nth(2))];
    let store_of = |home: &Path| JDK_STORES.iter().find_map(|store| fs::canonicalize(home.join(store)).ok());
    let mut stores: Vec<_> = homes.into_iter().flatten().filter_map(store_of).collect();
    stores.dedup();
    let store = extended(&stores, added).unwrap_or_else(|| Keystore::encode(&[added, system].map(Keystore::from_pem)));
    // The `sudoers` file refers to this file name.
    copies::write("ca-bundle.p12", &store)
}

/// Returns a trust store with the certificates of `originals` and `added`, or `None` if no original can be read.
fn extended(originals: &[PathBuf], added: &[u8]) -> Option<Vec<u8>> {
    let read = |path: &PathBuf| Keystore::decode(&copies::read_original(path)?);
    let mut stores: Vec<_> = originals.iter().filter_map(read).collect();
    if stores.is_empty() {
        return None;
    }
    stores.push(Keystore::from_pem(added));
    Some(Keystore::encode(&stores))
}

/// Returns the last value that the JVM options give to a system property. Quotes may surround the value or the whole
/// option.
fn property<'a>(options: &'a str, prefix: &str) -> Option<&'a str> {
    const QUOTES: [char; 2] = ['"', '\''];
    let (before, rest) = options.rsplit_once(prefix)?;
    if let Some(quoted) = rest.strip_prefix(QUOTES) {
        quoted.split(QUOTES).next()
    } else if before.ends_with(QUOTES) {
        rest.split(QUOTES).next()
    } else {
        rest.split(char::is_whitespace).next()
    }
}

/// Replaces only the occurrence `old`, which is a slice of `options`. The same path may also name a key store elsewhere
/// in `options`, and must stay unchanged there.
fn replace(options: &str, old: &str, new: &str) -> String {
    let at = old.as_ptr().addr() - options.as_ptr().addr();
    [&options[..at], new, &options[at + old.len()..]].concat()
}
