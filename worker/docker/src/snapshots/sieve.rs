//! Removes entries from a tar stream, and leaves every other byte as it is.
//!
//! Nothing is parsed and written again, so unknown parts (extended attributes, sparse files, another writer's records)
//! stay as they are. The filter buffers only one header and the extended records before that header.

use bytes::{Bytes, BytesMut};

/// A tar consists of blocks of this size.
const BLOCK: usize = 512;

/// The maximum size of the extended records before one header. Docker writes about a kilobyte; the longest path and
/// attributes fit many times.
const RECORDS_BYTES_MAX: u64 = 1 << 20;

/// Two blocks of zeros end a tar.
const END_BLOCKS: u8 = 2;

/// The fields of a tar header that are needed to decide whether to remove its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    /// The path as in the tar, without a `/` at the end.
    pub(super) path: &'a [u8],
    /// The tar type flag, such as `b'0'` for a file, `b'2'` for a symbolic link or `b'5'` for a directory.
    pub(super) kind: u8,
    pub(super) size: u64,
    pub(super) link: &'a [u8],
    /// Permission bits.
    pub(super) mode: u64,
    /// The modification time, in seconds since the Unix epoch.
    pub(super) mtime: u64,
}

/// The reason why the input is not a valid tar.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SieveError {
    #[error("a header's number cannot be read")]
    Number,
    #[error("{0} bytes of records before one header")]
    Records(u64),
    #[error("it ends early")]
    Short,
}

/// The part of the tar that comes next.
#[derive(Debug)]
enum At {
    /// A header, with the bytes of it that have arrived so far.
    Header(BytesMut),
    /// Inside an entry that is kept, with this many bytes remaining.
    Kept(u64),
    /// Inside an entry that is removed, with this many bytes remaining.
    Removed(u64),
    /// Inside the extended records that describe the next entry, with this many bytes remaining.
    Records(u64),
}

/// A filter for a tar stream, which calls `drop` to decide whether to remove each entry. An entry whose name is in an
/// extended (PAX or GNU) record is always kept.
#[derive(Debug)]
pub(super) struct Sieve<F> {
    at: At,
    /// Extended records and their headers, buffered until the entry that they describe arrives.
    pending: BytesMut,
    /// The offset in `pending` at which the records of the latest extended header begin.
    records_from: usize,
    size: Option<u64>,
    named: bool,
    zeros: u8,
    drop: F,
}

impl<F: FnMut(Entry<'_>) -> bool> Sieve<F> {
    pub(super) fn new(drop: F) -> Self {
        let at = At::Header(BytesMut::with_capacity(BLOCK));
        Self { at, pending: BytesMut::new(), records_from: 0, size: None, named: false, zeros: 0, drop }
    }

    /// Takes the next piece of the tar, and returns what is kept of it.
    pub(super) fn pass(&mut self, mut input: Bytes) -> Result<BytesMut, SieveError> {
        let mut output = BytesMut::with_capacity(input.len() + self.pending.len() + BLOCK);
        while !input.is_empty() {
            if self.zeros == END_BLOCKS {
                // After the end marker there is only padding.
                output.extend_from_slice(&input);
                break;
            }
            match &mut self.at {
                At::Header(header) => {
                    let len = (BLOCK - header.len()).min(input.len());
                    header.extend_from_slice(&input.split_to(len));
                    if header.len() == BLOCK {
                        let header = header.split();
                        self.header(&header, &mut output)?;
                    }
                }
                At::Kept(left) => output.extend_from_slice(&take(&mut input, left)),
                At::Removed(left) => drop(take(&mut input, left)),
                At::Records(left) => self.pending.extend_from_slice(&take(&mut input, left)),
            }
            if matches!(self.at, At::Records(0)) {
                self.records()?;
            }
            if matches!(self.at, At::Kept(0) | At::Removed(0) | At::Records(0)) {
                self.at = At::Header(BytesMut::with_capacity(BLOCK));
            }
        }
        Ok(output)
    }

    /// Checks that the tar was complete. Call this when the input has ended.
    pub(super) fn finish(&self) -> Result<(), SieveError> {
        if self.zeros == END_BLOCKS { Ok(()) } else { Err(SieveError::Short) }
    }

    fn header(&mut self, header: &[u8], output: &mut BytesMut) -> Result<(), SieveError> {
        if header.iter().all(|byte| *byte == 0) {
            self.zeros += 1;
            output.extend_from_slice(header);
            return Ok(());
        }
        self.zeros = 0;
        let kind = header[156];
        let written = number(&header[124..136])?;
        if matches!(kind, b'x' | b'L' | b'K') {
            let padded = written.next_multiple_of(BLOCK as u64);
            if padded + self.pending.len() as u64 > RECORDS_BYTES_MAX {
                return Err(SieveError::Records(padded));
            }
            self.named |= kind == b'L';
            self.pending.extend_from_slice(header);
            self.records_from = self.pending.len();
            if padded > 0 {
                self.at = At::Records(padded);
            }
            return Ok(());
        }
        let size = self.size.take().unwrap_or(written);
        // Links, devices, directories and pipes have no content, whatever their size says.
        let content = if matches!(kind, b'1'..=b'6') { 0 } else { size.next_multiple_of(BLOCK as u64) };
        let entry = Entry {
            path: text(&header[..100]).strip_suffix(b"/").unwrap_or(text(&header[..100])),
            kind,
            size,
            link: text(&header[157..257]),
            mode: number(&header[100..108])? & 0o7777,
            mtime: number(&header[136..148])?,
        };
        let long = std::mem::take(&mut self.named) || header[345] != 0;
        let records = self.pending.split();
        if !long && (self.drop)(entry) {
            if content > 0 {
                self.at = At::Removed(content);
            }
        } else {
            output.extend_from_slice(&records);
            output.extend_from_slice(header);
            if content > 0 {
                self.at = At::Kept(content);
            }
        }
        Ok(())
    }

    /// Reads the records of one extended header.
    fn records(&mut self) -> Result<(), SieveError> {
        let header = &self.pending[self.records_from - BLOCK..self.records_from];
        if header[156] != b'x' {
            return Ok(());
        }
        let size = number(&header[124..136])?;
        let end = self.records_from + usize::try_from(size).map_err(|_| SieveError::Number)?;
        let mut rest = &self.pending[self.records_from..end];
        while !rest.is_empty() {
            // A PAX record has the form "<length of the whole record> <key>=<value>\n".
            let space = rest.iter().position(|byte| *byte == b' ').ok_or(SieveError::Number)?;
            let len = decimal(&rest[..space])?;
            let len = usize::try_from(len).ok().filter(|len| (space + 1..=rest.len()).contains(len));
            let len = len.ok_or(SieveError::Number)?;
            let record = &rest[space + 1..len];
            if record.starts_with(b"path=") {
                self.named = true;
            } else if let Some(value) = record.strip_prefix(b"size=") {
                self.size = Some(decimal(value.strip_suffix(b"\n").unwrap_or(value))?);
            }
            rest = &rest[len..];
        }
        Ok(())
    }
}

/// Splits up to `left` bytes off `input`, and subtracts their number from `left`.
fn take(input: &mut Bytes, left: &mut u64) -> Bytes {
    let piece = input.split_to(usize::try_from(*left).unwrap_or(usize::MAX).min(input.len()));
    *left -= piece.len() as u64;
    piece
}

/// Returns the field up to its first zero byte.
fn text(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

fn decimal(digits: &[u8]) -> Result<u64, SieveError> {
    let value: Option<u64> = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
    sane(value.ok_or(SieveError::Number)?)
}

/// Parses a numeric field of a tar header. The field has octal digits, or a marker followed by big-endian bytes (GNU's
/// encoding of large numbers).
fn number(field: &[u8]) -> Result<u64, SieveError> {
    if field[0] & 0x80 != 0 {
        let fits = field[0] == 0x80 && field[1..field.len().saturating_sub(8).max(1)].iter().all(|byte| *byte == 0);
        // Read a negative number as zero. Only a time before 1970 is negative, and such times are not needed.
        let negative = field[0] == 0xff;
        let bytes = &field[field.len().saturating_sub(8).max(1)..];
        return match (fits, negative) {
            (true, _) => sane(bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))),
            (_, true) => Ok(0),
            _ => Err(SieveError::Number),
        };
    }
    let digits = text(field).trim_ascii();
    if digits.is_empty() {
        return Ok(0);
    }
    let digits = std::str::from_utf8(digits).map_err(|_| SieveError::Number)?;
    sane(u64::from_str_radix(digits, 8).map_err(|_| SieveError::Number)?)
}

/// Rejects numbers above `i64::MAX`, so that sums cannot overflow. The kernel supports no larger file.
fn sane(value: u64) -> Result<u64, SieveError> {
    i64::try_from(value).map(|_| value).map_err(|_| SieveError::Number)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use proptest::prelude::*;

    use super::*;

    fn is(kind: tar::EntryType, size: u64, mtime: u64) -> tar::Header {
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(0o755);
        header.set_mtime(mtime);
        header.set_size(size);
        header
    }

    /// A tar with everything that Docker's writer makes: records of extended attributes, long names, links.
    fn sample() -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        let file = tar::EntryType::Regular;
        tar.append_data(&mut is(file, 0, 9), ".dockerenv", &[][..]).unwrap();
        tar.append_data(&mut is(tar::EntryType::Directory, 0, 9), "etc/", &[][..]).unwrap();
        tar.append_data(&mut is(file, 700, 9), "etc/hosts", &[b'h'; 700][..]).unwrap();
        tar.append_pax_extensions([("SCHILY.xattr.security.capability", &b"\x01\x00\x00\x02="[..])]).unwrap();
        tar.append_data(&mut is(file, 513, 5), "usr/bin/ping", &[b'p'; 513][..]).unwrap();
        let long = format!("{}/etc/hosts", "d".repeat(200));
        tar.append_data(&mut is(file, 3, 9), &long, &b"abc"[..]).unwrap();
        tar.append_link(&mut is(tar::EntryType::Link, 0, 9), "usr/bin/pong", "usr/bin/ping").unwrap();
        // A non-ASCII name is stored in a PAX record. The name in the header may then look like another file's.
        tar.append_pax_extensions([("path", "étc/hosts".as_bytes())]).unwrap();
        tar.append_data(&mut is(file, 2, 9), "etc/hosts", &b"no"[..]).unwrap();
        tar.into_inner().unwrap()
    }

    fn sieved(tar: &[u8], piece: usize, drop: impl FnMut(Entry<'_>) -> bool) -> Result<Vec<u8>, SieveError> {
        let mut sieve = Sieve::new(drop);
        let mut output = Vec::new();
        for piece in tar.chunks(piece) {
            output.extend_from_slice(&sieve.pass(Bytes::copy_from_slice(piece))?);
        }
        sieve.finish().map(|()| output)
    }

    fn paths(tar: &[u8]) -> Vec<String> {
        let mut archive = tar::Archive::new(tar);
        let entries = archive.entries().unwrap();
        entries
            .map(|entry| {
                let mut entry = entry.unwrap();
                let mut content = String::new();
                entry.read_to_string(&mut content).unwrap();
                String::from_utf8(entry.path_bytes().into_owned()).unwrap()
            })
            .collect()
    }

    #[test]
    fn kept_entries_do_not_change() {
        let tar = sample();
        for piece in [1, 7, 511, 512, 513, 4096, tar.len()] {
            assert_eq!(sieved(&tar, piece, |_| false).unwrap(), tar, "in pieces of {piece}");
        }
    }

    #[test]
    fn removed_entries_lose_their_content_and_records() {
        let tar = sample();
        let drop = |entry: Entry<'_>| matches!(entry.path, b".dockerenv" | b"etc/hosts" | b"usr/bin/ping");
        for piece in [1, 512, 1000] {
            let output = sieved(&tar, piece, drop).unwrap();
            let long = format!("{}/etc/hosts", "d".repeat(200));
            assert_eq!(paths(&output), ["etc/", &long, "usr/bin/pong", "étc/hosts"], "in pieces of {piece}");
            let attribute = b"security.capability";
            assert!(!output.windows(attribute.len()).any(|window| window == attribute));
        }
    }

    #[test]
    fn an_entry_is_described_as_it_is_in_the_tar() {
        let mut seen = Vec::new();
        let mut tar = tar::Builder::new(Vec::new());
        tar.append_link(&mut is(tar::EntryType::Symlink, 0, 77), "etc/mtab", "/proc/mounts").unwrap();
        sieved(&tar.into_inner().unwrap(), 512, |entry| {
            seen.push((entry.path.to_vec(), entry.kind, entry.size, entry.link.to_vec(), entry.mode, entry.mtime));
            false
        })
        .unwrap();
        assert_eq!(seen, [(b"etc/mtab".to_vec(), b'2', 0, b"/proc/mounts".to_vec(), 0o755, 77)]);
    }

    #[test]
    fn large_sizes_are_read_from_records_and_binary_fields() {
        // 9 GiB: in a record, as Go writes it, and in binary, as GNU does.
        let size = 9_u64 << 30;
        let mut record = tar::Builder::new(Vec::new());
        record.append_pax_extensions([("size", size.to_string().as_bytes())]).unwrap();
        let mut head = record.into_inner().unwrap();
        head.truncate(2 * BLOCK);
        let mut header = is(tar::EntryType::Regular, 0, 1);
        header.set_path("big").unwrap();
        header.set_cksum();
        head.extend_from_slice(header.as_bytes());
        let mut binary = tar::Header::new_gnu();
        binary.set_path("big").unwrap();
        binary.set_size(size);
        for head in [head, binary.as_bytes().to_vec()] {
            let mut seen = 0;
            let mut sieve = Sieve::new(|entry: Entry<'_>| {
                seen = entry.size;
                true
            });
            assert!(sieve.pass(Bytes::from(head)).unwrap().is_empty());
            assert!(matches!(sieve.at, At::Removed(left) if left == size));
            drop(sieve);
            assert_eq!(seen, size);
        }
    }

    #[test]
    fn a_tar_that_breaks_off_is_an_error() {
        let tar = sample();
        for cut in [0, 100, 512, 1024, tar.len() - 512] {
            assert_eq!(sieved(&tar[..cut], 512, |_| false), Err(SieveError::Short), "cut at {cut}");
        }
        // An Engine may write an error message after half a tar.
        let mut half = tar[..1024].to_vec();
        half.extend_from_slice(&[b'{'; 512]);
        assert_eq!(sieved(&half, 512, |_| false), Err(SieveError::Number));
    }

    #[test]
    fn records_without_end_are_refused() {
        let mut header = is(tar::EntryType::XHeader, 1 << 30, 1);
        header.set_cksum();
        assert_eq!(sieved(header.as_bytes(), 512, |_| false), Err(SieveError::Records(1 << 30)));
    }

    proptest! {
        /// Any input gives a result, and the result does not depend on how the input was split into chunks.
        #[test]
        fn noise_always_ends_in_an_answer(noise in prop::collection::vec(any::<u8>(), 0..4096), cut in 1_usize..2048) {
            let mut tar = sample();
            let at = noise.len() % tar.len();
            for (byte, other) in tar[at..].iter_mut().zip(&noise) {
                *byte ^= other;
            }
            prop_assert_eq!(sieved(&tar, cut, |_| false), sieved(&tar, 4096, |_| false));
        }
    }
}
