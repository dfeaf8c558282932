//! Turns the tar of a step's outputs into the tar of one input, while it streams.

use std::io;
use std::path::{Component, Path, PathBuf};

use longshore_protocol::features::SERVICE_LOGS_DIR;
use tar::{Builder, Header};
use tokio::io::{AsyncBufRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::entries::{Entry, next_entry};
use super::filter::END_MARK;

/// What [`select`] found.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Selected {
    /// The path is among the outputs.
    Found,
    /// The path is not among the outputs.
    Missing,
    /// This hard link was left out, because its target is outside the selected path.
    LinkLeadsOut(PathBuf),
}

/// Copies the file at `path`, or the contents of the directory at `path`, from a tar of outputs. An empty `path`
/// selects everything except service logs. Outputs are stored without modification times, so all files get `mtime` (in
/// seconds), which makes build tools see them as new.
pub(crate) async fn select(
    mut from: impl AsyncBufRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    path: &str,
    mtime: u64,
) -> io::Result<Selected> {
    let path: PathBuf = Path::new(path).components().filter(|part| matches!(part, Component::Normal(_))).collect();
    let mut selected = if path.as_os_str().is_empty() { Selected::Found } else { Selected::Missing };
    while let Some(Entry { mut header, name, link, padded, .. }) = next_entry(&mut from).await? {
        let kind = header.entry_type();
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
    to.write_all(&END_MARK).await?;
    Ok(selected)
}

/// Returns the name that an output file gets in the receiving step's input, or `None` if the file is not selected. The
/// selected directory itself gets an empty name.
fn rename(name: &Path, path: &Path, is_dir: bool) -> Option<PathBuf> {
    if path.as_os_str().is_empty() && name.starts_with(SERVICE_LOGS_DIR) {
        return None;
    }
    let below = name.strip_prefix(path).ok()?;
    if below.as_os_str().is_empty() && !is_dir { name.file_name().map(PathBuf::from) } else { Some(below.to_owned()) }
}

/// Encodes the header blocks of an entry under its new name.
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
    use longshore_supervisor::extraction::{Extract, FileInfo, Packer};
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
        let request = Extract { patterns: vec![".".to_owned()], bytes_max: u64::MAX, ..Extract::default() };
        Packer::pack_all(&mut tar, &request, |packer, _| {
            let mut entries = entries.iter();
            entries.try_for_each(|(name, kind, text)| {
                packer.add(
                    name.as_ref(),
                    kind,
                    FileInfo { mode: 0o750, size: text.len() as u64, ..FileInfo::default() },
                    text.as_bytes(),
                )
            })
        })
        .unwrap();
        tar
    }

    async fn selected(path: &str) -> (Selected, Vec<(String, Kind, String)>) {
        let mut tar = Vec::new();
        let mut entries = Vec::new();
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
        for cut in [0, 100, 512, 514, 1024, tar.len() - END_MARK.len()] {
            assert!(select(&tar[..cut], Vec::new(), "", 0).await.is_err(), "{cut}");
        }
    }
}
