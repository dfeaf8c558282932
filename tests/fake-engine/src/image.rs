//! An image: its files, and the layers that lead to them. Equal content gives equal layers on every Engine.
//!
//! A fake layer is not a tar, because only fake Engines read it. It is a list of records, each with a type letter, a
//! path and content.

use bytes::{Buf as _, BufMut as _, Bytes};
use longshore_engine::Entrypoint;
use longshore_protocol::ImageHash;

use crate::files::{Files, Node};

#[derive(Clone, Debug, Default)]
pub(crate) struct Image {
    pub(crate) files: Files,
    /// The declared volumes. The paths have no leading slash, as in [`Files`].
    pub(crate) volumes: Vec<String>,
    /// The layers, lowest first.
    pub(crate) layers: Vec<Bytes>,
}

impl Image {
    /// An image of one layer. Its name is part of the layer, so that images of different names differ.
    pub(crate) fn base(name: &str, files: Files, volumes: Vec<String>) -> Self {
        let mut layer = difference(&Files::default(), &files);
        record(&mut layer, b'#', name, &[]);
        Self { files, volumes, layers: vec![layer.into()] }
    }

    /// This image with one more layer, which leads to these files.
    pub(crate) fn child(&self, files: Files) -> Self {
        let layers = self.layers.iter().cloned().chain([difference(&self.files, &files).into()]).collect();
        Self { files, volumes: self.volumes.clone(), layers }
    }

    /// The image that these layers make.
    pub(crate) fn of_layers(layers: Vec<Bytes>, volumes: Vec<String>) -> Self {
        let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
        let mut files = Files::default();
        for mut rest in layers.iter().cloned() {
            while rest.has_remaining() {
                let kind = rest.get_u8();
                let path = text(field(&mut rest));
                let content = field(&mut rest);
                match kind {
                    b'-' => files.remove(&path),
                    b'd' => files.put(path, Node::Dir),
                    b'f' => files.put(path, Node::File(content)),
                    b'l' => files.put(path, Node::Link(text(content))),
                    _ => continue,
                };
            }
        }
        Self { files, volumes, layers }
    }

    /// The image's default command. A fake build stores it in files, so that it travels with the layers.
    pub(crate) fn entrypoint(&self) -> Entrypoint {
        let read = |instruction| match self.files.get(&Self::setting(instruction)) {
            Some(Node::File(json)) => serde_json::from_slice(json).unwrap_or_default(),
            _ => Vec::new(),
        };
        Entrypoint { program: read("ENTRYPOINT"), default_arguments: read("CMD") }
    }

    /// The file that has the argument of a Dockerfile's instruction.
    pub(crate) fn setting(instruction: &str) -> String {
        format!("etc/{instruction}")
    }

    pub(crate) fn hash(&self) -> ImageHash {
        ImageHash::of(&[self.layers.concat(), self.volumes.join("\0").into_bytes()].concat())
    }
}

fn difference(before: &Files, after: &Files) -> Vec<u8> {
    let mut layer = Vec::new();
    for (path, _) in before.entries().filter(|(path, _)| after.get(path).is_none()) {
        record(&mut layer, b'-', path, &[]);
    }
    for (path, node) in after.entries().filter(|(path, node)| before.get(path) != Some(*node)) {
        match node {
            Node::Dir => record(&mut layer, b'd', path, &[]),
            Node::File(content) => record(&mut layer, b'f', path, content),
            Node::Link(to) => record(&mut layer, b'l', path, to.as_bytes()),
        }
    }
    layer
}

fn record(layer: &mut Vec<u8>, kind: u8, path: &str, content: &[u8]) {
    layer.put_u8(kind);
    for field in [path.as_bytes(), content] {
        layer.put_u64(field.len() as u64);
        layer.put_slice(field);
    }
}

fn field(rest: &mut Bytes) -> Bytes {
    let len = usize::try_from(rest.get_u64()).expect("it was a length in memory");
    rest.split_to(len)
}
