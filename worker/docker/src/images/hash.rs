//! Computes a hash of an image's layers and configuration that is the same on every Docker Engine.

use bollard::models::{ImageConfig, ImageInspect};
use longshore_engine::{Image, ImageId};
use longshore_protocol::ImageHash;
use serde_json::{Value, json};

/// Converts the Engine's inspect response into an [`Image`]. Returns `None` if the response has no image id.
pub(super) fn describe(found: ImageInspect) -> Option<Image> {
    Some(Image { hash: of(&found), id: ImageId(found.id?) })
}

pub(crate) fn of(image: &ImageInspect) -> ImageHash {
    let layers = image.root_fs.as_ref().and_then(|root| root.layers.as_deref()).unwrap_or_default();
    let content = json!({"layers": layers, "config": normalized(&image.config.clone().unwrap_or_default())});
    ImageHash::of(content.to_string().as_bytes())
}

/// Returns the configuration without fields that are empty or have their default value. Some Engines write such fields,
/// and others omit them.
fn normalized(config: &ImageConfig) -> Value {
    let mut config = serde_json::to_value(config).expect("what was read as JSON is JSON");
    if let Some(fields) = config.as_object_mut() {
        fields.retain(|name, value| !is_neutral(name, value));
    }
    config.sort_all_objects();
    config
}

fn is_neutral(name: &str, value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty() || (name, text.as_str()) == ("WorkingDir", "/"),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(json: Value) -> Image {
        describe(serde_json::from_value(json).unwrap()).unwrap()
    }

    #[test]
    fn an_image_has_one_hash_in_every_store() {
        let layers = json!({"Type": "layers", "Layers": ["sha256:aa", "sha256:bb"]});
        // The responses of Engine 20.10 with overlay2, and of Engine 28.5 with the containerd store.
        let old = image(json!({"Id": "sha256:1", "RootFS": layers, "Config": {
            "Hostname": "", "User": "", "Env": ["PATH=/bin", "A=1"], "Cmd": ["sh"], "Volumes": {"/b": {}, "/a": {}},
            "WorkingDir": "", "Entrypoint": null, "OnBuild": null, "Labels": {}, "ArgsEscaped": false}}));
        let new = image(json!({"Id": "sha256:2", "RootFS": layers, "Config": {
            "Cmd": ["sh"], "Env": ["PATH=/bin", "A=1"], "Volumes": {"/a": {}, "/b": {}}, "WorkingDir": "/"}}));
        assert_ne!(old.id, new.id);
        assert_eq!(old.hash, new.hash);
        let other = image(json!({"Id": "sha256:1", "RootFS": layers, "Config": {"Env": ["PATH=/bin"], "Cmd": ["sh"]}}));
        assert_ne!(other.hash, old.hash);
    }
}
