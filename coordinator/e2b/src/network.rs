//! Translates E2B's network settings into Longshore's: no network, `internet`, or an allow list.

use std::collections::BTreeMap;

use longshore_documents::sandboxes::Ports;
use longshore_protocol::features::{Egress, HostPattern};
use serde::Deserialize;
use serde_json::Value;

use crate::error::Refusal;

/// The address ranges that mean all traffic in E2B's API.
const EVERYWHERE: [&str; 2] = ["0.0.0.0/0", "::/0"];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Network {
    allow_out: Option<Vec<String>>,
    deny_out: Option<Vec<String>>,
    allow_public_traffic: Option<bool>,
    mask_request_host: Option<String>,
    #[serde(rename = "allow_internet_access")]
    allow_internet_access: Option<bool>,
    expose_localhost_ports: Option<bool>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

impl Network {
    /// Returns the egress rule. Settings that cannot be enforced are refused, and never replaced by a looser rule.
    pub(crate) fn egress(&self, allow_internet_access: Option<bool>) -> Result<Option<Egress>, Refusal> {
        refuse_others("network.", &self.others)?;
        let allowed = self.allow_out.as_deref().unwrap_or_default();
        let denied = self.deny_out.as_deref().unwrap_or_default();
        let has_all = |list: &[String]| list.iter().any(|it| EVERYWHERE.contains(&it.as_str()));
        let denies_all = has_all(denied) || allow_internet_access.or(self.allow_internet_access) == Some(false);
        // The allow list takes precedence over the deny list.
        if has_all(allowed) || (!denies_all && denied.is_empty()) {
            return Ok(Some(Egress::Internet));
        }
        if !denies_all {
            return Err(Refusal::invalid(
                "Longshore has no deny list: deny 0.0.0.0/0, and name the hosts to reach in allowOut",
            ));
        }
        let host = |text: &String| {
            let host = text.strip_suffix("/32").or_else(|| text.strip_suffix("/128")).unwrap_or(text);
            host.parse::<HostPattern>()
                .map(|_| host.to_owned())
                .map_err(|reason| Refusal::invalid(format!("allowOut: {reason}")))
        };
        let hosts: Vec<String> = allowed.iter().map(host).collect::<Result<_, _>>()?;
        Ok((!hosts.is_empty()).then_some(Egress::Allow(hosts)))
    }

    pub(crate) fn ports(&self) -> Ports {
        Ports {
            are_public: self.allow_public_traffic == Some(true),
            host: self.mask_request_host.clone(),
            hides_localhost: self.expose_localhost_ports == Some(false),
        }
    }
}

/// Rejects a request if any of its unknown fields is set to a non-empty value. This includes fields that future SDKs
/// add.
pub(crate) fn refuse_others(prefix: &str, others: &BTreeMap<String, Value>) -> Result<(), Refusal> {
    others.iter().try_for_each(|(name, value)| refuse_if_set(&format!("{prefix}{name}"), value))
}

/// Refuses an unsupported setting that has a value, so that it is not silently ignored.
pub(crate) fn refuse_if_set(name: &str, value: &Value) -> Result<(), Refusal> {
    let is_empty = value.is_null()
        || value.as_array().is_some_and(Vec::is_empty)
        || value.as_object().is_some_and(serde_json::Map::is_empty);
    if is_empty { Ok(()) } else { Err(Refusal::invalid(format!("Longshore does not serve `{name}`"))) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn settings_become_one_of_three_networks_or_are_refused() {
        let egress =
            |network: Value, internet| serde_json::from_value::<Network>(network).unwrap().egress(internet).ok();
        let all = ["0.0.0.0/0"];
        let list = Some(Some(Egress::Allow(vec!["*.a.test".to_owned(), "192.0.2.1".to_owned()])));
        assert_eq!(egress(json!({}), None), Some(Some(Egress::Internet)));
        assert_eq!(egress(json!({ "allowOut": ["a.test"] }), Some(true)), Some(Some(Egress::Internet)));
        assert_eq!(egress(json!({}), Some(false)), Some(None));
        assert_eq!(egress(json!({ "denyOut": all }), Some(true)), Some(None));
        assert_eq!(egress(json!({ "denyOut": all, "allowOut": ["*.a.test", "192.0.2.1/32"] }), None), list);
        for refused in [
            json!({ "denyOut": ["192.0.2.1"] }),
            json!({ "denyOut": all, "allowOut": ["10.0.0.0/8"] }),
            json!({ "rules": { "a": [] } }),
        ] {
            assert_eq!(egress(refused, None), None);
        }
    }
}
