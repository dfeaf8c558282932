//! A small image with the operator's CA certificates, which each `RUN` of a build mounts. The certificates are kept out
//! of the build context, where a `COPY` could pick them up.

use std::{fs, io};

use bollard::query_parameters::CreateImageOptionsBuilder;
use bytes::Bytes;
use futures_util::stream::{self, TryStreamExt as _};
use longshore_engine::EngineError;
use longshore_protocol::process::blocking;
use tar::{Builder, EntryType, Header};

use crate::api::{Api, QUESTION, errors};
use crate::images::sync_image;
use crate::supervised::TrustWrapper;

/// The repository of the image with the certificates. It is not under `longshore/`, where snapshots are listed. The tag
/// is a hash of the content.
pub(super) const REPOSITORY: &str = "longshore-certificates";

/// The script that a shell sources to set the environment variables for the CA certificates.
pub(super) const SCRIPT: &str = "trust.sh";

/// The sudoers file that makes sudo preserve the environment variables for the CA certificates.
pub(super) const SUDOERS: &str = "sudoers";

/// Imports the image with the CA certificates unless the Engine already has it, and returns the image's reference.
pub(super) async fn ensure(api: &Api, wrapper: TrustWrapper) -> Result<String, EngineError> {
    // Import the image under a lock. If two imports ran at once, the second would take the name and leave the first
    // image dangling.
    static IMPORTING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let packed = blocking(move || pack(&wrapper).map(|tar| (blake3::hash(&tar).to_hex(), tar))).await;
    let (hash, tar) = packed.map_err(|error| errors::refused("build", 500, format!("the CA certificates: {error}")))?;
    let tag = &hash[..16];
    let reference = format!("{REPOSITORY}:{tag}");
    let _importing = IMPORTING.lock().await;
    if api.inspect_image(&reference).await?.is_none() {
        let options = CreateImageOptionsBuilder::new().from_src("-").repo(&api.exact(REPOSITORY)).tag(tag).build();
        let body = bollard::body_try_stream(stream::once(async { Ok::<_, io::Error>(Bytes::from(tar)) }));
        let progress = api.client().create_image(Some(options), Some(body), None);
        api.limited("import", QUESTION, progress.try_collect::<Vec<_>>()).await?;
        sync_image(api, &reference).await?;
    }
    Ok(reference)
}

fn pack(wrapper: &TrustWrapper) -> io::Result<Vec<u8>> {
    let mut tar = Builder::new(Vec::new());
    let mut add = |name: &str, mode, content: &[u8]| {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, name, content)
    };
    for (name, path) in &wrapper.files {
        add(name, 0o555, &fs::read(path)?)?;
    }
    add(SCRIPT, 0o444, format!("eval \"$({} || echo exit 126)\"\n", TrustWrapper::prefix().join(" ")).as_bytes())?;
    add(SUDOERS, 0o440, include_bytes!("../../../../../supervisor/src/authorities/sudoers"))?;
    tar.into_inner()
}
