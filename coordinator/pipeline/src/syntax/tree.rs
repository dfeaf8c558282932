//! Parses YAML or JSON into a tree whose nodes carry their location in the file.
//!
//! We build the tree from the parser's events ourselves (`docs/internals/decisions/dependencies.md`). Ready-made YAML
//! readers stop at the first error, and turn `3.10` into a number without the zero.

use std::collections::{HashMap, HashSet};

use granit_parser::{Event, Parser, ScalarStyle};

use super::not_yaml;
use crate::diagnostic::{Diagnostic, Diagnostics, Span};
use crate::limits::FILE_BYTES_MAX;

/// The maximum nesting depth of a file. The schema has seven levels. Deeper nesting is a mistake, or an attempt to
/// overflow the stack.
const DEPTH_MAX: usize = 32;

/// The memory limit for copies of aliased nodes, counted as their text plus 64 bytes for each node. The limit is
/// sixteen times the largest file. It stops a "billion laughs" attack, such as nine levels of nine aliases each.
pub(crate) const ALIASED_BYTES_MAX: usize = 16 * 1024 * 1024;

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) span: Span,
    pub(crate) value: Value,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    /// The text as it is written: `3.10` stays `3.10`. `plain` means without quotes, so that it may be a number, a
    /// boolean or null.
    Scalar {
        text: String,
        plain: bool,
    },
    List(Vec<Node>),
    /// INVARIANT: no key occurs twice.
    Map(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) key_span: Span,
    pub(crate) node: Node,
}

impl Node {
    pub(crate) fn entry(&self, key: &str) -> Option<&Entry> {
        self.entries().iter().find(|entry| entry.key == key)
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Node> {
        self.entry(key).map(|entry| &entry.node)
    }

    pub(crate) fn items(&self) -> &[Node] {
        match &self.value {
            Value::List(items) => items,
            _ => &[],
        }
    }

    pub(crate) fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    /// The text of a scalar; empty for other nodes.
    pub(crate) fn text(&self) -> &str {
        match &self.value {
            Value::Scalar { text, .. } => text,
            _ => "",
        }
    }

    /// The span that an error about the whole node points at. For a mapping, this is its first key rather than all its
    /// lines.
    pub(crate) fn head(&self) -> Span {
        match &self.value {
            Value::Map(entries) => entries.first().map_or(self.span.clone(), |entry| entry.key_span.clone()),
            Value::List(items) => items.first().map_or(self.span.clone(), Node::head),
            Value::Scalar { .. } => self.span.clone(),
        }
    }

    /// The span of the value of `key`, or the span of the node itself if it has no such key.
    pub(crate) fn place(&self, key: &str) -> Span {
        self.get(key).map_or_else(|| self.head(), Node::head)
    }

    /// The node's type, in the words that error messages use.
    pub(crate) fn kind(&self) -> &'static str {
        match &self.value {
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
            Value::Scalar { text, plain: true } => match text.as_str() {
                "" | "~" | "null" | "Null" | "NULL" => "nothing",
                "true" | "True" | "TRUE" | "false" | "False" | "FALSE" => "a boolean",
                // Require a digit, because Rust also parses `inf` and `nan` as numbers, while users mean them as words.
                text if text.contains(|c: char| c.is_ascii_digit()) && text.parse::<f64>().is_ok() => "a number",
                _ => "a string",
            },
            Value::Scalar { .. } => "a string",
        }
    }

    fn height(&self) -> usize {
        1 + match &self.value {
            Value::Scalar { .. } => 0,
            Value::List(items) => items.iter().map(Node::height).max().unwrap_or(0),
            Value::Map(entries) => entries.iter().map(|entry| entry.node.height()).max().unwrap_or(0),
        }
    }

    /// Shifts the spans of the node and all its descendants by `offset`, which is where their file begins.
    pub(crate) fn move_by(&mut self, offset: usize) {
        let moved = |span: &Span| span.start + offset..span.end + offset;
        self.span = moved(&self.span);
        match &mut self.value {
            Value::Scalar { .. } => {}
            Value::List(items) => items.iter_mut().for_each(|item| item.move_by(offset)),
            Value::Map(entries) => {
                for entry in entries {
                    entry.key_span = moved(&entry.key_span);
                    entry.node.move_by(offset);
                }
            }
        }
    }

    pub(crate) fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    /// The memory that a copy of the node takes.
    pub(crate) fn bytes(&self) -> usize {
        64 + match &self.value {
            Value::Scalar { text, .. } => text.len(),
            Value::List(items) => items.iter().map(Node::bytes).sum(),
            Value::Map(entries) => entries.iter().map(|entry| entry.key.len() + entry.node.bytes()).sum(),
        }
    }
}

/// Parses YAML or JSON into a tree. Returns `None` only after reporting an error.
pub(crate) fn parse(text: &str, diagnostics: &mut Diagnostics) -> Option<Node> {
    if text.len() > FILE_BYTES_MAX {
        let message = format!("the file is too large: it has {} bytes, the limit is {FILE_BYTES_MAX}", text.len());
        diagnostics.add(Diagnostic::new(message).hint("put data and long scripts into files of the `sources`"));
        return None;
    }
    // JSON allows tabs in indentation, YAML does not. JSON strings contain no raw tabs, so replacing tabs with spaces
    // changes neither the meaning nor the offsets.
    let is_json = text.trim_start().starts_with('{') && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    let without_tabs = if is_json && text.contains('\t') { Some(text.replace('\t', " ")) } else { None };
    let mut options = granit_parser::Options::default();
    options.set_emit_comments(false);
    let parser = Parser::new_from_str_with_options(without_tabs.as_deref().unwrap_or(text), options);
    let mut reader = Reader { text, parser, anchors: HashMap::new(), aliased_bytes: 0, duplicates: Vec::new() };
    let root = reader.document();
    reader.duplicates.into_iter().for_each(|duplicate| diagnostics.add(duplicate));
    root.map_err(|error| diagnostics.add(*error)).ok()
}

/// The result of a parsing function. The error is boxed, because it is large and rare.
type Read<T> = Result<T, Box<Diagnostic>>;

struct Reader<'t> {
    text: &'t str,
    parser: Parser<'t, granit_parser::StrInput<'t>>,
    /// Complete nodes by anchor id. An unfinished node is not here, so none can contain itself.
    anchors: HashMap<usize, Node>,
    aliased_bytes: usize,
    /// Errors for duplicate keys, which do not stop the reader.
    duplicates: Vec<Diagnostic>,
}

impl<'t> Reader<'t> {
    fn document(&mut self) -> Read<Node> {
        loop {
            match self.next()? {
                (Event::DocumentStart { .. }, _) => break,
                (Event::StreamEnd { .. }, span) => {
                    let hint = "a pipeline needs at least a `name` and `steps`";
                    return Err(Box::new(Diagnostic::new("the file is empty").at(span, "nothing here").hint(hint)));
                }
                _ => {}
            }
        }
        let (first, first_span) = self.next()?;
        let root = self.node(first, first_span, 0)?;
        loop {
            match self.next()? {
                (Event::StreamEnd { .. }, _) => return Ok(root),
                (Event::DocumentStart { .. }, span) => {
                    let error = Diagnostic::new("a file can have only one pipeline");
                    return Err(Box::new(error.at(span, "a second document begins here")));
                }
                _ => {}
            }
        }
    }

    fn next(&mut self) -> Read<(Event<'t>, Span)> {
        match self.parser.next() {
            Some(Ok((event, span))) => {
                let offset = |marker: granit_parser::Marker| marker.byte_offset().unwrap_or_default();
                Ok((event, offset(span.start)..offset(span.end)))
            }
            Some(Err(error)) => {
                let at = error.marker().byte_offset().unwrap_or_default();
                // The YAML scanner looks ahead through nested brackets, so it can hit its own depth limit before ours.
                // Report that as our usual nesting error.
                if error.info() == "recursion limit exceeded" {
                    check_depth(usize::MAX, &(at..at + 1))?;
                }
                let error = Diagnostic::new(format!("invalid YAML: {}", error.info())).at(at..at + 1, "here");
                Err(Box::new(error.maybe_hint(not_yaml::hint(self.text, at))))
            }
            // Repeat the end-of-stream event if there are no more events. This cannot loop, because every caller stops
            // at that event.
            None => Ok((Event::stream_end(), 0..0)),
        }
    }

    fn node(&mut self, event: Event<'t>, span: Span, depth: usize) -> Read<Node> {
        check_depth(depth, &span)?;
        let (id, tag, node) = match event {
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                let value =
                    Value::Scalar { text: value.into_owned(), plain: matches!(style, ScalarStyle::Plain { .. }) };
                (anchor_id, tag, Node { span, value })
            }
            Event::SequenceStart { anchor_id, tag, .. } => (anchor_id, tag, self.list(span, depth)?),
            Event::MappingStart { anchor_id, tag, .. } => (anchor_id, tag, self.map(span, depth)?),
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, span, depth),
            _ => return Err(Box::new(Diagnostic::new("invalid YAML: a value is missing").at(span, "here"))),
        };
        if tag.is_some() {
            let error = Diagnostic::new("YAML tags (`!…`) are not supported").at(node.head(), "this value has a tag");
            return Err(Box::new(error.hint("put the value in quotes if it is a string")));
        }
        if id != 0 {
            self.anchors.insert(id, node.clone());
            self.count_copy(&node)?;
        }
        Ok(node)
    }

    fn list(&mut self, start: Span, depth: usize) -> Read<Node> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd { .. }, end) => {
                    return Ok(Node { span: start.start..end.end.max(start.end), value: Value::List(items) });
                }
                (event, span) => items.push(self.node(event, span, depth + 1)?),
            }
        }
    }

    fn map(&mut self, start: Span, depth: usize) -> Read<Node> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut seen: HashMap<String, Span> = HashMap::new();
        loop {
            let key = match self.next()? {
                (Event::MappingEnd { .. }, end) => {
                    return Ok(Node { span: start.start..end.end.max(start.end), value: Value::Map(merged(entries)) });
                }
                (event, span) => self.node(event, span, depth + 1)?,
            };
            let Value::Scalar { text, .. } = key.value else {
                return Err(Box::new(Diagnostic::new("a key must be a string").at(key.span, "not a string")));
            };
            let (value, value_span) = self.next()?;
            let node = self.node(value, value_span, depth + 1)?;
            if let Some(first) = seen.get(&text) {
                let error = Diagnostic::new(format!("duplicate key `{text}`"));
                self.duplicates.push(error.at(key.span, "again").at(first.clone(), "first here"));
                continue;
            }
            seen.insert(text.clone(), key.span.clone());
            entries.push(Entry { key: text, key_span: key.span, node });
        }
    }

    fn alias(&mut self, id: usize, span: Span, depth: usize) -> Read<Node> {
        let Some(node) = self.anchors.get(&id).cloned() else {
            return Err(Box::new(Diagnostic::new("an alias inside its own anchor").at(span, "would contain itself")));
        };
        // Count the depth of the aliased node too. Otherwise a chain of aliases could nest without limit.
        check_depth(depth + node.height() - 1, &span)?;
        self.count_copy(&node).map_err(|error| Box::new(error.at(span.clone(), "with this one")))?;
        Ok(Node { span, ..node })
    }

    /// Counts the memory for a copy of a node.
    fn count_copy(&mut self, node: &Node) -> Read<()> {
        self.aliased_bytes += node.bytes();
        if self.aliased_bytes > ALIASED_BYTES_MAX {
            let mib = ALIASED_BYTES_MAX / 1024 / 1024;
            return Err(Box::new(Diagnostic::new(format!("the aliases expand to more than {mib} MiB"))));
        }
        Ok(())
    }
}

/// Replaces the key `<<` by the entries of its mappings. The mapping's own keys take precedence, then those of earlier
/// mappings.
fn merged(mut own: Vec<Entry>) -> Vec<Entry> {
    let is_mappings =
        |node: &Node| node.is_map() || (!node.items().is_empty() && node.items().iter().all(Node::is_map));
    let Some(at) = own.iter().position(|entry| entry.key == "<<" && is_mappings(&entry.node)) else { return own };
    let others = own.remove(at).node;
    let mut seen: HashSet<String> = own.iter().map(|entry| entry.key.clone()).collect();
    let entries = others.items().iter().chain([&others]).flat_map(Node::entries);
    own.splice(at..at, entries.filter(|entry| seen.insert(entry.key.clone())).cloned());
    own
}

fn check_depth(depth: usize, span: &Span) -> Read<()> {
    if depth > DEPTH_MAX {
        let message = format!("the file is nested more than {DEPTH_MAX} levels deep");
        return Err(Box::new(Diagnostic::new(message).at(span.clone(), "here")));
    }
    Ok(())
}
