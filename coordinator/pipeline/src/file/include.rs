//! The key `include`: merges other files into a pipeline file.

use std::collections::HashSet;

use super::extends::{CHAIN_MAX, SHARED_PREFIX, overlaid};
use super::texts::Texts;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::limits::FILE_BYTES_MAX;
use crate::submission::Checkout;
use crate::syntax::tree::{self, ALIASED_BYTES_MAX, Node, Value};

/// The maximum number of included files. A limit is needed because each included file can include more files.
const FILES_MAX: usize = 100;

/// The keys that an included file may have. A pipeline's triggers and name are read only from its main file.
const SHARED_KEYS: [&str; 4] = ["steps", "defaults", "env", "include"];

struct Reader<'a> {
    checkout: Option<&'a dyn Checkout>,
    texts: &'a mut Texts,
    diagnostics: &'a mut Diagnostics,
    /// The files that are being read, each included by the one before.
    chain: Vec<String>,
    /// The files that have been read. A file that is included twice is merged only once.
    done: HashSet<String>,
    /// The total size of the files' parsed trees. YAML aliases can make a tree larger than its text.
    bytes: usize,
}

/// Merges the included files into `root`. Returns `None` only after reporting an error.
pub(super) fn join(
    root: Node,
    checkout: Option<&dyn Checkout>,
    texts: &mut Texts,
    diagnostics: &mut Diagnostics,
) -> Option<Node> {
    Reader { checkout, texts, diagnostics, chain: Vec::new(), done: HashSet::new(), bytes: 0 }.join(root)
}

impl Reader<'_> {
    /// A file overrides the files that it includes, and a later include overrides an earlier one.
    fn join(&mut self, mut own: Node) -> Option<Node> {
        // Values of the wrong type are skipped here, because the schema check reports them.
        let paths = own.get("include").map(|paths| paths.items().iter().chain([paths])).into_iter().flatten();
        let paths: Vec<Node> = paths.filter(|path| path.kind() == "a string").cloned().collect();
        let mut others = Vec::new();
        for path in &paths {
            others.extend(self.read(path)?);
        }
        while let Some(earlier) = others.pop() {
            own = overlaid(earlier, own);
        }
        Some(own)
    }

    #[expect(clippy::option_option, reason = "a file that was read before gives nothing, without an error")]
    fn read(&mut self, written: &Node) -> Option<Option<Node>> {
        let (path, text) = match self.text_of(written.text()) {
            Ok(Some(file)) => file,
            Ok(None) => return Some(None),
            Err(reason) => {
                let chain = self.chain.iter().map(String::as_str).chain([written.text()]);
                let chain: Vec<_> = [self.texts.name()].into_iter().chain(chain).collect();
                let error = Diagnostic::new(format!("cannot include `{}`: {reason}", written.text()));
                self.diagnostics.add(error.at(written.head(), "included here").hint(chain.join(" → ")));
                return None;
            }
        };
        let start = self.texts.add(&path, &text);
        let mut found = Diagnostics::default();
        let root = tree::parse(&self.texts.all()[start..], &mut found);
        self.diagnostics.add_moved(found, start);
        let mut root = root?;
        root.move_by(start);
        self.bytes += root.bytes();
        self.check_keys(&root)?;
        self.chain.push(path);
        let joined = self.join(root);
        self.done.extend(self.chain.pop());
        joined.map(Some)
    }

    /// Returns an included file's normalized path and its text, or `None` if the file has already been read.
    fn text_of(&self, written: &str) -> Result<Option<(String, String)>, String> {
        let parts: Vec<_> = written.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
        let path = parts.join("/");
        if written.starts_with('/') || written.contains("://") || parts.contains(&"..") {
            return Err("a path to include must be relative, and must not contain `..`".to_owned());
        } else if self.done.contains(&path) {
            return Ok(None);
        } else if self.chain.contains(&path) {
            return Err("the files include each other".to_owned());
        } else if self.chain.len() == CHAIN_MAX || self.done.len() + self.chain.len() == FILES_MAX {
            return Err(format!("a pipeline can include at most {FILES_MAX} files, {CHAIN_MAX} levels deep"));
        } else if self.bytes > ALIASED_BYTES_MAX {
            return Err(format!("the aliases of the files expand to more than {} MiB", ALIASED_BYTES_MAX >> 20));
        }
        let text = self.checkout.ok_or("this pipeline has no directory")?.text(&path)?;
        if self.texts.all().len() + text.len() > FILE_BYTES_MAX {
            return Err(format!("together the files have more than {FILE_BYTES_MAX} bytes"));
        }
        Ok(Some((path, text)))
    }

    fn check_keys(&mut self, root: &Node) -> Option<()> {
        let is_shared = |key: &str| SHARED_KEYS.contains(&key) || key.starts_with(SHARED_PREFIX);
        let place = match &root.value {
            Value::Map(entries) => entries.iter().find(|entry| !is_shared(&entry.key)).map(|it| it.key_span.clone()),
            _ => Some(root.head()),
        };
        let Some(place) = place else { return Some(()) };
        let message =
            "an included file can have only `steps`, `defaults`, `env`, `include`, and keys that begin with `x-`";
        let chain: Vec<_> = [self.texts.name()].into_iter().chain(self.chain.iter().map(String::as_str)).collect();
        let hint = format!("it is included by {}", chain.join(" → "));
        self.diagnostics.add(Diagnostic::new(message).at(place, "not here").hint(hint));
        None
    }
}
