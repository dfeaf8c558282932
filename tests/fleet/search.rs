//! Looks for words in bytes, also where they are encoded or compressed.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use memchr::memmem;

use crate::files;

const ZSTD_MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b, 0x08];

/// A search through one storage location.
pub(crate) struct Search {
    /// Pairs of an encoded word and the original word, for every encoding of every word.
    forms: Vec<(String, String)>,
    /// The words that were found, each with the name of the file or object that contained it.
    found: BTreeSet<(String, String)>,
    pub(crate) bytes: usize,
}

impl Search {
    pub(crate) fn new(words: &[&str]) -> Self {
        let forms = words.iter().flat_map(|word| forms_of(word).map(|form| (form, (*word).to_owned())));
        Self { forms: forms.collect(), found: BTreeSet::new(), bytes: 0 }
    }

    /// The names of the files or objects that contain this word.
    pub(crate) fn hits(&self, word: &str) -> Vec<&str> {
        self.found.iter().filter(|(found, _)| found == word).map(|(_, name)| name.as_str()).collect()
    }

    /// Reads every file below a directory.
    pub(crate) fn files(&mut self, dir: &Path) {
        for (path, _) in files::below(dir).into_iter().filter(|(_, metadata)| metadata.is_file()) {
            // The file may have been removed meanwhile.
            self.read(&path.display().to_string(), &std::fs::read(&path).unwrap_or_default());
        }
    }

    /// Searches the bytes, and also every compressed stream that starts at any offset in them. Database rows, for
    /// example, contain such streams.
    pub(crate) fn read(&mut self, name: &str, bytes: &[u8]) {
        self.read_plain(name, bytes);
        for at in memmem::find_iter(bytes, ZSTD_MAGIC) {
            let decoder = zstd::Decoder::with_buffer(&bytes[at..]).expect("memory for a decoder");
            self.read_plain(name, &as_far_as_it_goes(decoder.single_frame()));
        }
        for at in memmem::find_iter(bytes, GZIP_MAGIC) {
            self.read_plain(name, &as_far_as_it_goes(flate2::bufread::GzDecoder::new(&bytes[at..])));
        }
    }

    fn read_plain(&mut self, name: &str, bytes: &[u8]) {
        self.bytes += bytes.len();
        let found = self.forms.iter().filter(|(form, _)| memmem::find(bytes, form.as_bytes()).is_some());
        self.found.extend(found.map(|(_, word)| (word.clone(), name.to_owned())));
    }
}

/// The encodings to search for: the plain word, its bytes as a JSON list and as a `Debug` list, and base64 at each of
/// the three alignments.
fn forms_of(word: &str) -> [String; 6] {
    let base64 = |skipped: usize| {
        let rest = &word.as_bytes()[skipped..];
        STANDARD.encode(&rest[..rest.len() / 3 * 3])
    };
    let numbers: Vec<_> = word.bytes().map(|byte| byte.to_string()).collect();
    [word.to_owned(), numbers.join(","), numbers.join(", "), base64(0), base64(1), base64(2)]
}

fn as_far_as_it_goes(mut decoder: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    decoder.read_to_end(&mut bytes).ok(); // most magic numbers are there by chance
    bytes
}
