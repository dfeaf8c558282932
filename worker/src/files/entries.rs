//! Reads the entries of a tar while it streams: GNU headers, long names, and names in PAX records.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use tar::{EntryType, Header, PaxExtensions};
use tokio::io::{AsyncBufRead, AsyncReadExt as _};

/// The unit of a tar, and the size of a header.
pub(super) const BLOCK: usize = 512;

/// The maximum size of the headers before one entry, which may hold two long names and extended attributes.
const HEADERS_BYTES_MAX: u64 = 1024 * 1024;

pub(super) struct Entry {
    pub(super) header: Header,
    pub(super) name: PathBuf,
    pub(super) link: Option<PathBuf>,
    /// All the header blocks that were read for this entry.
    pub(super) blocks: Vec<u8>,
    /// How many bytes follow until the next entry.
    pub(super) padded: u64,
}

/// Reads the headers of the next entry, and stops before its content. Returns `None` at the end-of-archive marker. A
/// tar without that marker is an error.
pub(super) async fn next_entry(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<Entry>> {
    let mut name = None;
    let mut link = None;
    let mut size = None;
    let mut blocks = Vec::new();
    loop {
        let mut header = Header::new_gnu();
        from.read_exact(header.as_mut_bytes()).await?;
        blocks.extend_from_slice(header.as_bytes());
        match header.entry_type() {
            _ if *header.as_bytes() == [0; BLOCK] => return Ok(None),
            EntryType::GNULongName => name = Some(path_of(append(from, &header, &mut blocks).await?)),
            EntryType::GNULongLink => link = Some(path_of(append(from, &header, &mut blocks).await?)),
            EntryType::XHeader => {
                for record in PaxExtensions::new(append(from, &header, &mut blocks).await?).map_while(Result::ok) {
                    match record.key_bytes() {
                        b"path" => name = Some(path_of(record.value_bytes())),
                        b"size" => size = record.value().ok().and_then(|size| size.parse().ok()),
                        _ => {}
                    }
                }
            }
            _ => {
                let name = name.unwrap_or_else(|| path_of(&header.path_bytes()));
                let link = link.or_else(|| header.link_name_bytes().map(|link| path_of(&link)));
                let padded = padded(size.map_or_else(|| header.entry_size(), Ok)?)?;
                return Ok(Some(Entry { header, name, link, blocks, padded }));
            }
        }
    }
}

/// Reads the data of an extension header, which describes the header that follows it.
async fn append<'a>(
    from: &mut (impl AsyncBufRead + Unpin),
    header: &Header,
    blocks: &'a mut Vec<u8>,
) -> io::Result<&'a [u8]> {
    let size = header.entry_size()?;
    let start = blocks.len();
    if size.saturating_add(start as u64) > HEADERS_BYTES_MAX {
        return Err(io::ErrorKind::InvalidFilename.into());
    }
    from.take(padded(size)?).read_to_end(blocks).await?;
    Ok(&blocks[start..])
}

fn path_of(bytes: &[u8]) -> PathBuf {
    OsString::from_vec(bytes.split(|byte| *byte == 0).next().unwrap_or_default().to_vec()).into()
}

fn padded(size: u64) -> io::Result<u64> {
    size.checked_next_multiple_of(BLOCK as u64).ok_or_else(|| io::ErrorKind::FileTooLarge.into())
}
