//! Turns the tar of a step's outputs into the tar of one input, while it streams.
//!
//! It reads only what a [`Packer`](longshore_supervisor::extraction::Packer) writes: GNU headers, and long names.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Component, Path, PathBuf};

use longshore_protocol::extras::SERVICE_LOGS_DIR;
use tar::{Builder, EntryType, Header};
use tokio::io::{AsyncBufRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The unit of a tar, and the size of a header.
const BLOCK: usize = 512;

/// The kernel's longest path, with its NUL.
const NAME_BYTES_MAX: u64 = 4097;

/// What [`select`] found.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Selected {
    /// The path is among the outputs.
    Found,
    /// It is not.
    Missing,
    /// This hard link was left out, because its file is not below the path.
    LinkLeadsOut(PathBuf),
}

/// Copies the file at `path`, or the content of that directory. An empty `path` selects all but the logs of services.
/// Outputs have no times, so all files get `mtime` (seconds): build tools must see them as new.
pub(crate) async fn select(
    mut from: impl AsyncBufRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    path: &str,
    mtime: u64,
) -> io::Result<Selected> {
    let path: PathBuf = Path::new(path).components().filter(|part| matches!(part, Component::Normal(_))).collect();
    let mut selected = if path.as_os_str().is_empty() { Selected::Found } else { Selected::Missing };
    while let Some(Entry { mut header, name, link }) = next_entry(&mut from).await? {
        let (kind, padded) = (header.entry_type(), padded(header.entry_size()?)?);
        let mut new_name = rename(&name, &path, kind.is_dir());
        if new_name.is_some() && selected == Selected::Missing {
            selected = Selected::Found;
        }
        let link = if kind.is_hard_link() { link.and_then(|link| rename(&link, &path, false)) } else { link };
        if kind.is_hard_link() && link.is_none() && new_name.take().is_some() {
            selected = Selected::LinkLeadsOut(name);
        }
        let mut content = (&mut from).take(padded);
        match new_name.filter(|name| !name.as_os_str().is_empty()) {
            Some(name) => {
                header.set_mtime(mtime);
                to.write_all(&encode(&header, &name, link.as_deref())?).await?;
                tokio::io::copy_buf(&mut content, &mut to).await?
            }
            None => tokio::io::copy_buf(&mut content, &mut tokio::io::sink()).await?,
        };
    }
    to.write_all(&[0; 2 * BLOCK]).await?;
    Ok(selected)
}

/// The name of an entry in the input, if it is selected. Empty for the selected directory itself.
fn rename(name: &Path, path: &Path, is_dir: bool) -> Option<PathBuf> {
    if path.as_os_str().is_empty() && name.starts_with(SERVICE_LOGS_DIR) {
        return None;
    }
    let below = name.strip_prefix(path).ok()?;
    if below.as_os_str().is_empty() && !is_dir { name.file_name().map(PathBuf::from) } else { Some(below.to_owned()) }
}

struct Entry {
    header: Header,
    name: PathBuf,
    link: Option<PathBuf>,
}

/// Reads up to an entry's content. `None` at the end mark; a tar without one is an error.
async fn next_entry(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<Entry>> {
    let (mut name, mut link) = (None, None);
    loop {
        let mut header = Header::new_gnu();
        from.read_exact(header.as_mut_bytes()).await?;
        match header.entry_type() {
            _ if *header.as_bytes() == [0; BLOCK] => return Ok(None),
            EntryType::GNULongName => name = Some(read_name(from, header.entry_size()?).await?),
            EntryType::GNULongLink => link = Some(read_name(from, header.entry_size()?).await?),
            _ => {
                let name = name.unwrap_or_else(|| path_of(&header.path_bytes()));
                let link = link.or_else(|| header.link_name_bytes().map(|link| path_of(&link)));
                return Ok(Some(Entry { header, name, link }));
            }
        }
    }
}

async fn read_name(from: &mut (impl AsyncBufRead + Unpin), size: u64) -> io::Result<PathBuf> {
    if size > NAME_BYTES_MAX {
        return Err(io::ErrorKind::InvalidFilename.into());
    }
    let mut name = Vec::new();
    from.take(padded(size)?).read_to_end(&mut name).await?;
    Ok(path_of(name.split(|byte| *byte == 0).next().unwrap_or_default()))
}

fn path_of(bytes: &[u8]) -> PathBuf {
    OsString::from_vec(bytes.to_vec()).into()
}

fn padded(size: u64) -> io::Result<u64> {
    size.checked_next_multiple_of(BLOCK as u64).ok_or_else(|| io::ErrorKind::FileTooLarge.into())
}

/// The blocks before an entry's content.
fn encode(old: &Header, name: &Path, link: Option<&Path>) -> io::Result<Vec<u8>> {
    let mut header = Header::new_gnu();
    header.set_entry_type(old.entry_type());
    header.set_mode(old.mode()?);
    header.set_size(old.entry_size()?);
    header.set_mtime(old.mtime()?);
    header.set_uid(0);
    header.set_gid(0);
    let mut builder = Builder::new(Vec::new());
    match link {
        Some(link) => builder.append_link(&mut header, name, link)?,
        None => builder.append_data(&mut header, name, io::empty())?,
    }
    Ok(std::mem::take(builder.get_mut()))
}

#[cfg(test)]
mod tests {
    use longshore_supervisor::extraction::Packer;
    use longshore_supervisor::injection::{Kind, each_entry};

    use super::*;

    fn outputs() -> Vec<u8> {
        let entries = [
            (".services/db.log".to_owned(), Kind::File, "log"),
            ("dist".to_owned(), Kind::Directory, ""),
            ("dist/app".to_owned(), Kind::File, "binary"),
            ("dist/hard".to_owned(), Kind::HardLink("dist/app".into()), ""),
            (format!("dist/{}", "n".repeat(200)), Kind::Symlink("t".repeat(200).into()), ""),
            ("distant".to_owned(), Kind::File, "far"),
        ];
        let mut tar = Vec::new();
        Packer::pack_all(&mut tar, &[".".to_owned()], u64::MAX, |packer, _| {
            let mut entries = entries.iter();
            entries.try_for_each(|(name, kind, text)| {
                packer.add(name.as_ref(), kind, 0o750, text.len() as u64, text.as_bytes())
            })
        })
        .unwrap();
        tar
    }

    async fn selected(path: &str) -> (Selected, Vec<(String, Kind, String)>) {
        let (mut tar, mut entries) = (Vec::new(), Vec::new());
        let selected = select(&outputs()[..], &mut tar, path, 77).await.unwrap();
        each_entry(&tar[..], |entry| {
            assert_eq!((entry.mode, entry.mtime), (0o750, 77));
            let text = io::read_to_string(&mut entry.content).unwrap();
            entries.push((entry.path.display().to_string(), entry.kind.clone(), text));
            Ok(())
        })
        .unwrap();
        (selected, entries)
    }

    #[tokio::test]
    async fn a_directory_gives_its_content_and_a_file_itself() {
        let file = |name: &str, text: &str| (name.to_owned(), Kind::File, text.to_owned());
        let hard = ("hard".to_owned(), Kind::HardLink("app".into()), String::new());
        let long = ("n".repeat(200), Kind::Symlink("t".repeat(200).into()), String::new());
        assert_eq!(selected("./dist/").await, (Selected::Found, vec![file("app", "binary"), hard, long]));
        assert_eq!(selected("/dist/app").await, (Selected::Found, vec![file("app", "binary")]));
        assert_eq!(selected(".services").await, (Selected::Found, vec![file("db.log", "log")]));
        assert_eq!(selected("dis").await, (Selected::Missing, vec![]));
        assert_eq!(selected("dist/hard").await, (Selected::LinkLeadsOut("dist/hard".into()), vec![]));
        let (_, all) = selected("").await;
        assert_eq!((all.len(), &*all[0].0, &all[4]), (5, "dist", &file("distant", "far")));
    }

    #[tokio::test]
    async fn a_tar_that_was_cut_is_an_error() {
        let tar = outputs();
        for cut in [0, 100, 512, 514, 1024, tar.len() - 2 * BLOCK] {
            assert!(select(&tar[..cut], Vec::new(), "", 0).await.is_err(), "{cut}");
        }
    }
}
